//! TLS for connections to Kafka.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::{Error, Result};

/// The authorities that the client trusts, and its own certificate.
pub struct KafkaTls(TlsConnector);

impl KafkaTls {
    /// Reads PEM files. Without `authorities`, those of the machine are trusted. `identity` is a
    /// certificate chain and its key.
    ///
    /// # Errors
    /// If a file cannot be read or does not hold what it should.
    pub fn load(authorities: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match authorities {
            Some(path) => certificates(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_root_certificates(roots);
        let config = match identity {
            Some((chain, path)) => {
                let key = PrivateKeyDer::from_pem_file(path).map_err(|why| unusable(path, why))?;
                let config = builder.with_client_auth_cert(certificates(chain)?, key);
                config.map_err(|why| unusable(path, why))?
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Self(Arc::new(config).into()))
    }

    pub(super) async fn handshake(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        self.0
            .connect(name.map_err(io::Error::other)?, stream)
            .await
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let found: Vec<_> = CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .map_err(|why| unusable(path, why))?;
    if found.is_empty() {
        return Err(unusable(path, "it holds no certificate"));
    }
    Ok(found)
}

fn unusable(path: &Path, why: impl Display) -> Error {
    Error::permanent(format!("cannot use {}: {why}", path.display()))
        .remedy("certificates and keys must be PEM files; convert JKS and PKCS #12 stores first")
}
