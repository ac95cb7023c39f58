//! Certificates that tests make, and the files of a broker that shows them.

#![allow(
    clippy::unwrap_used,
    clippy::new_without_default,
    reason = "only tests use it"
)]

use highwater_config::Config;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::UnixTime;

use super::Tls;

/// Who signs certificates.
pub struct Authority(pub(crate) CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Self(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    /// Certificate and key as PEM.
    pub(crate) fn issue(
        &self,
        names: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> (String, String) {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(names).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        (certificate.pem(), key.serialize_pem())
    }
}

/// The files of one broker.
pub struct CertificateFolder {
    directory: tempfile::TempDir,
    pub config: Config,
}

impl CertificateFolder {
    /// With a certificate for `names`, among brokers with those of `authority`.
    pub fn new(broker: u32, names: &[&str], authority: &Authority) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| directory.path().join(name);
        let mut config = Config {
            broker_id: broker,
            ..Config::default()
        };
        let server = &mut config.server;
        (server.client.tls, server.peer.tls, server.http.tls) = (true, true, true);
        server.tls.certificate = file("broker.pem");
        server.tls.key = file("broker.key");
        server.tls.peer_ca = file("ca.pem");
        server.tls.reload_interval_ms = 10;
        let place = Self { directory, config };
        place.write("ca.pem", &authority.0.pem());
        place.show(authority.issue(names, |_| {}));
        place
    }

    pub(crate) fn show(&self, (certificate, key): (String, String)) {
        self.write("broker.pem", &certificate);
        self.write("broker.key", &key);
    }

    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).unwrap();
    }

    pub fn tls(&self) -> Tls {
        self.config.validate().unwrap();
        Tls::of(&self.config, UnixTime::now()).unwrap().unwrap()
    }

    pub fn problem(&self) -> String {
        let error = Tls::of(&self.config, UnixTime::now()).err().unwrap();
        error
            .to_string()
            .replace(self.directory.path().to_str().unwrap(), "DIR")
    }
}
