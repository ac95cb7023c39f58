//! Certificates and keys.

use std::path::PathBuf;

use super::check::Check;
use super::setting::settings;

settings! {
    /// Certificates and keys, for the listeners that have `tls = true`. `highwater tls dev-ca`
    /// creates a set for testing.
    pub struct TlsConfig {
        /// PEM file with this broker's certificate, followed by any intermediate certificates. The
        /// certificate must be valid for the advertised hosts, and for `broker-N`, the name by
        /// which other brokers identify broker N.
        pub certificate: PathBuf = PathBuf::new();
        /// PEM file with the private key of the certificate.
        pub key: PathBuf = PathBuf::new();
        /// PEM file with the CAs that issue broker certificates. These CAs must issue names such as
        /// `broker-1` only to brokers, because the holder of such a certificate is trusted as that
        /// broker.
        pub peer_ca: PathBuf = PathBuf::new();
        /// Optional PEM file with the certificate revocation lists (CRLs) of the CAs in `peer_ca`.
        /// When a broker's certificate is revoked, open connections with that broker are closed.
        pub peer_revoked: PathBuf = PathBuf::new();
        /// PEM file with the CAs that issue client certificates. If empty, clients need no
        /// certificate.
        pub client_ca: PathBuf = PathBuf::new();
        /// Optional PEM file with the certificate revocation lists (CRLs) of the CAs in
        /// `client_ca`.
        pub client_revoked: PathBuf = PathBuf::new();
        /// Makes the client listeners also accept connections without TLS or without a certificate.
        /// Use this while you migrate clients to TLS.
        pub optional: bool = false;
        /// Time that a client has to complete its TLS handshake. The client then has the same time
        /// again to send its first bytes, counted from connecting if there is no TLS. Slower
        /// clients are disconnected.
        pub handshake_timeout_ms: u32 = 5_000, in 10..=600_000;
        /// Interval between checks of these files for changes. Connections made after a change use
        /// the new files, without a restart.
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
