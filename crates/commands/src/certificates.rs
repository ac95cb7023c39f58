//! Makes an authority and certificates for brokers, and writes them without overwriting anything.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use highwater_auth::BROKER_NAME_PREFIX;
use jiff::{Span, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, date_time_ymd,
};

use crate::failure::Failure;

pub(crate) const CANNOT_MAKE: &str = "cannot make certificates";
/// Hosts by which each broker can be reached on the machine that it runs on.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// File modes for a key and for a certificate.
pub(crate) const PRIVATE: u32 = 0o600;
pub(crate) const PUBLIC: u32 = 0o644;

/// Which brokers get certificates, and for how long.
#[derive(Debug, Args)]
pub(crate) struct Subjects {
    /// Broker ids, each with the host that clients connect to; repeat an id to add a host
    #[arg(
        long,
        value_name = "N@HOST,..",
        default_value = "1@localhost",
        value_delimiter = ',',
        value_parser = parse
    )]
    pub(crate) broker: Vec<(u32, String)>,

    /// Days until the certificates expire
    #[arg(
        long,
        value_name = "DAYS",
        default_value_t = 365,
        value_parser = clap::value_parser!(u16).range(1..=3650)
    )]
    pub(crate) days: u16,
}

impl Subjects {
    /// The hosts that were given for each broker.
    pub(crate) fn hosts(&self) -> BTreeMap<u32, Vec<String>> {
        let mut hosts: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        for (broker, host) in &self.broker {
            hosts.entry(*broker).or_default().push(host.clone());
        }
        hosts
    }

    /// The names in a broker's certificate, `broker-N` first.
    pub(crate) fn names(&self, broker: u32) -> Vec<String> {
        let mut names = vec![format!("{BROKER_NAME_PREFIX}{broker}")];
        let hosts = self.hosts().remove(&broker).unwrap_or_default();
        for host in hosts.into_iter().chain(LOCAL_HOSTS.map(str::to_owned)) {
            if !names.contains(&host) {
                names.push(host);
            }
        }
        names
    }
}

pub(crate) fn parse(text: &str) -> Result<(u32, String), String> {
    const FORM: &str = "use N@HOST, such as 1@broker-1.example.com";
    let (broker, host) = text.split_once('@').ok_or(FORM)?;
    let broker = broker.parse().ok().filter(|broker| *broker != 0);
    let broker = broker.ok_or("broker ids start at 1")?;
    if host.is_empty() || host.contains(['/', '@', ' ']) {
        return Err(FORM.into());
    }
    if host.contains(':') && host.parse::<std::net::Ipv6Addr>().is_err() {
        return Err(format!(
            "leave out the port of {host}: certificates name only hosts"
        ));
    }
    Ok((broker, host.to_owned()))
}

/// An authority that signs for as long as this process runs.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    days: u16,
}

impl Authority {
    pub(crate) fn new(subjects: &Subjects) -> Result<Self, rcgen::Error> {
        let days = subjects.days;
        let mut params = CertificateParams::new(Vec::new())?;
        // Two authorities of one name would be taken for one with a bad signature.
        let name = format!("Highwater {}", uuid::Uuid::new_v4());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        limit(&mut params, days);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        Ok(Self { issuer, days })
    }

    pub(crate) fn certificate(&self) -> String {
        self.issuer.pem()
    }

    pub(crate) fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Certificate and key, for servers and clients alike: brokers are both.
    pub(crate) fn issue(&self, names: &[String]) -> Result<(String, String), rcgen::Error> {
        let mut params = CertificateParams::new(names.to_vec())?;
        params
            .distinguished_name
            .push(DnType::CommonName, &names[0]);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        limit(&mut params, self.days);
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        Ok((certificate.pem(), key.serialize_pem()))
    }
}

/// Valid from yesterday, since clocks differ, for so many days from today.
fn limit(params: &mut CertificateParams, days: u16) {
    let day = |days: i64| {
        let today = jiff::ZonedDateTime::new(Timestamp::now(), jiff::tz::TimeZone::UTC).date();
        let day = today.saturating_add(Span::new().days(days));
        let month = day.month().unsigned_abs();
        date_time_ymd(day.year().into(), month, day.day().unsigned_abs())
    };
    params.not_before = day(-1);
    params.not_after = day(i64::from(days));
}

/// A file to be written.
pub(crate) struct Content {
    path: PathBuf,
    mode: u32,
    text: String,
}

impl Content {
    pub(crate) fn new(path: PathBuf, mode: u32, text: String) -> Self {
        Self { path, mode, text }
    }

    fn write(&self) -> io::Result<()> {
        if let Some(directory) = self.path.parent() {
            std::fs::create_dir_all(directory)?;
        }
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(self.mode)
            .open(&self.path)?;
        file.write_all(self.text.as_bytes())
    }
}

/// Writes all files, or none if one of them exists.
pub(crate) fn write_all(contents: &[Content]) -> Result<(), Failure> {
    let failed = |path: &Path, error: &dyn std::fmt::Display| {
        Failure::new(CANNOT_MAKE, format!("{}: {error}", path.display()))
    };
    if let Some(there) = contents.iter().find(|content| content.path.exists()) {
        return Err(failed(&there.path, &"it is there already")
            .remedy("choose another directory, or remove the files of this one first"));
    }
    for content in contents {
        content
            .write()
            .map_err(|error| failed(&content.path, &error))?;
    }
    Ok(())
}
