//! `highwater cluster init`

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use highwater_auth::Secret;
use serde_json::json;

use crate::certificates::{Authority, CANNOT_MAKE, Content, PRIVATE, PUBLIC, Subjects, write_all};
use crate::context::CommandContext;
use crate::failure::Failure;

const CLIENT_PORT: usize = 7410;
const PEER_PORT: usize = 7411;
const HTTP_PORT: usize = 7412;
const KAFKA_PORT: usize = 9092;
/// Between the ports of brokers that share a host.
const PORT_STEP: usize = 100;
/// Written last, so it shows that the directory is complete.
const ADMIN_PASSWORD: &str = "admin/password";

/// Options of `highwater cluster init`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # One broker on this machine
  highwater cluster init secure
  # Three brokers on the hosts b1, b2 and b3
  highwater cluster init secure --broker 1@b1,2@b2,3@b3")]
pub(crate) struct Options {
    /// Directory to write the files to; existing files are never overwritten
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    directory: PathBuf,

    #[command(flatten)]
    subjects: Subjects,

    /// Succeed without changes if an earlier run has written the files
    #[arg(long)]
    if_not_exists: bool,
}

struct Broker {
    id: u32,
    /// The first host that was given for it.
    host: String,
    port_offset: usize,
}

/// Writes a directory for each broker and one for the administrator.
pub(super) fn run(options: &Options, context: &CommandContext) -> Result<(), Failure> {
    let (directory, brokers) = (&options.directory, brokers(&options.subjects));
    if !(options.if_not_exists && directory.join(ADMIN_PASSWORD).exists()) {
        write_all(&files(options, &brokers).map_err(|error| Failure::new(CANNOT_MAKE, error))?)?;
    }
    let addresses = Vec::from_iter(brokers.iter().map(|broker| broker.advertised(CLIENT_PORT)));
    let (ca, password) = (
        directory.join("admin/ca.pem"),
        directory.join(ADMIN_PASSWORD),
    );
    let (ca, password) = (ca.to_string_lossy(), password.to_string_lossy());
    let text = || {
        let start = |broker: &Broker| {
            let (host, home) = (&broker.host, broker.home(directory));
            format!(
                "  on {host}: cd {} && highwater-broker --config broker.toml\n",
                home.display()
            )
        };
        format!(
            "Copy each broker's directory to its host, and start it there:\n{}\n\
             Then log in as the administrator:\n  highwater profile create secure --brokers {} \
             --tls-ca {ca} --user admin --password-file {password}\n\n\
             Keep ca.key away from the brokers: anyone who reads it can pose as one.\n",
            String::from_iter(brokers.iter().map(start)),
            addresses.join(","),
        )
    };
    let json =
        || json!({"brokers": addresses, "tls_ca": ca, "user": "admin", "password_file": password});
    context.answer(text, json)
}

fn brokers(subjects: &Subjects) -> Vec<Broker> {
    let mut brokers: Vec<Broker> = Vec::new();
    for (id, mut hosts) in subjects.hosts() {
        let host = hosts.swap_remove(0);
        let port_offset = PORT_STEP * brokers.iter().filter(|other| other.host == host).count();
        brokers.push(Broker {
            id,
            host,
            port_offset,
        });
    }
    brokers
}

fn files(options: &Options, brokers: &[Broker]) -> Result<Vec<Content>, rcgen::Error> {
    let directory = &options.directory;
    let authority = Authority::new(&options.subjects)?;
    let [password, metrics_token] = [(); 2].map(|()| format!("{}\n", Secret::random().expose()));
    let seed = |broker: &Broker| format!("{}@{}", broker.id, broker.advertised(PEER_PORT));
    let seeds = Vec::from_iter(brokers.iter().map(seed)).join(",");
    let mut files = Vec::new();
    let mut add =
        |home: &Path, name: &str, mode, text| files.push(Content::new(home.join(name), mode, text));
    for broker in brokers {
        let (home, names) = (&broker.home(directory), options.subjects.names(broker.id));
        let (certificate, key) = authority.issue(&names)?;
        add(home, "broker.toml", PUBLIC, broker.configuration(&seeds));
        add(home, "broker.pem", PUBLIC, certificate);
        add(home, "broker.key", PRIVATE, key);
        add(home, "ca.pem", PUBLIC, authority.certificate());
        add(home, "first-admin", PRIVATE, format!("admin:{password}"));
        add(home, "metrics-token", PRIVATE, metrics_token.clone());
    }
    add(directory, "ca.key", PRIVATE, authority.key());
    add(directory, "admin/ca.pem", PUBLIC, authority.certificate());
    add(directory, "admin/metrics-token", PRIVATE, metrics_token);
    add(directory, ADMIN_PASSWORD, PRIVATE, password);
    Ok(files)
}

impl Broker {
    fn home(&self, directory: &Path) -> PathBuf {
        directory.join(format!("broker-{}", self.id))
    }

    fn advertised(&self, port: usize) -> String {
        self.address(&self.host, port)
    }

    fn bound(&self, port: usize) -> String {
        let ip = match self.host.parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() => &self.host,
            Ok(IpAddr::V6(_)) => "::",
            _ if self.host == "localhost" => "127.0.0.1",
            _ => "0.0.0.0",
        };
        self.address(ip, port)
    }

    fn address(&self, host: &str, port: usize) -> String {
        let port = port + self.port_offset;
        if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    }

    fn configuration(&self, seeds: &str) -> String {
        let listeners = [
            ("client", CLIENT_PORT),
            ("kafka", KAFKA_PORT),
            ("peer", PEER_PORT),
        ];
        let listeners = listeners.map(|(name, port)| {
            let (bound, advertised) = (self.bound(port), self.advertised(port));
            format!(
                "[server.{name}]\naddress = {bound:?}\nadvertised = {advertised:?}\ntls = true\n"
            )
        });
        let (id, listeners, http) = (self.id, listeners.join("\n"), self.bound(HTTP_PORT));
        format!(
            r#"# Paths are relative to the directory in which the broker is started.
broker_id = {id}
cluster.seeds = {seeds:?}

{listeners}
[server.http]
address = {http:?}
tls = true
token_file = "metrics-token"

[server.tls]
certificate = "broker.pem"
key = "broker.key"
peer_ca = "ca.pem"

[auth]
methods = "scram,plain"
first_admin_file = "first-admin"
"#
        )
    }
}
