//! Certificates and keys.

use std::path::PathBuf;

use super::check::Check;
use super::setting::settings;

settings! {
    /// Certificates and keys, for the listeners that have `tls = true`. `highwater tls dev-ca`
    /// creates a set for testing.
    pub struct TlsConfig {
        /// PEM file with this broker's certificate, followed by any intermediate certificates. It
        /// must be valid for the advertised hosts, and for `broker-N`, the name by which other
        /// brokers identify broker N.
        pub certificate: PathBuf = PathBuf::new();
        /// PEM file with the private key of the certificate.
        pub key: PathBuf = PathBuf::new();
        /// PEM file with the authorities that issue broker certificates. They must issue names such
        /// as `broker-1` to brokers only: the holder of such a certificate is trusted as that
        /// broker.
        pub peer_ca: PathBuf = PathBuf::new();
        /// PEM file with revocation lists (CRLs) of those authorities; empty: none. Open
        /// connections with a broker end when its certificate is revoked.
        pub peer_revoked: PathBuf = PathBuf::new();
        /// PEM file with the authorities that issue client certificates; empty: clients need none.
        pub client_ca: PathBuf = PathBuf::new();
        /// PEM file with revocation lists (CRLs) of those authorities; empty: none.
        pub client_revoked: PathBuf = PathBuf::new();
        /// The listeners for clients also accept connections without TLS or without a certificate:
        /// for the time in which clients move to TLS.
        pub optional: bool = false;
        /// Time that a client has to complete its handshake. It has the same time again to send its
        /// first bytes, counted from connecting if there is no TLS. Slower clients are
        /// disconnected.
        pub handshake_timeout_ms: u32 = 5_000, in 10..=600_000;
        /// How often the files are checked for changes. Connections made after a change use the new
        /// ones, without a restart.
        pub reload_interval_ms: u32 = 30_000, in 10..=86_400_000;
    }
}

impl TlsConfig {
    pub(super) fn check(&self, check: &mut Check) {
        for (key, path) in [
            ("server.tls.certificate", &self.certificate),
            ("server.tls.key", &self.key),
            ("server.tls.peer_ca", &self.peer_ca),
            ("server.tls.client_ca", &self.client_ca),
        ] {
            // Whether the file is there is found out when it is read: at the start, and again when
            // it changes.
            let is_file = path.as_os_str().is_empty() || path.file_name().is_some();
            check.that(key, path.display(), is_file, "empty, or the path of a file");
        }
        check.that(
            "server.tls.peer_revoked",
            self.peer_revoked.display(),
            self.peer_revoked.as_os_str().is_empty() || !self.peer_ca.as_os_str().is_empty(),
            "empty unless `server.tls.peer_ca` is set",
        );
        check.that(
            "server.tls.client_revoked",
            self.client_revoked.display(),
            self.client_revoked.as_os_str().is_empty() || !self.client_ca.as_os_str().is_empty(),
            "empty unless `server.tls.client_ca` is set",
        );
    }
}
