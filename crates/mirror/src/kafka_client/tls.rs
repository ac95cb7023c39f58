//! TLS for connections to Kafka.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_auth::file::Content;
use highwater_auth::tls::{self, Flaw, Form, Identity};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::{Error, Result};

/// The authorities that the client trusts, and its own certificate.
pub struct KafkaTls(TlsConnector);

impl KafkaTls {
    /// Reads PEM or DER files. Without `authorities`, those of the machine are trusted. `identity`
    /// is a certificate chain and its key.
    ///
    /// # Errors
    /// If a file cannot be read or does not hold what it should.
    pub fn load(authorities: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match authorities {
            Some(path) => tls::certificates(&read(path)?).map_err(|why| unusable(path, why))?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let provider = highwater_auth::tls::crypto_provider();
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_root_certificates(roots);
        let config = match identity {
            Some((chain, key)) => {
                let identity =
                    Identity::parse(&read(chain)?, &read(key)?).map_err(|(form, why)| {
                        unusable(if form == Form::PrivateKey { key } else { chain }, why)
                    })?;
                let config = builder.with_client_auth_cert(identity.chain, identity.key);
                config.map_err(|why| unusable(key, why))?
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
        let connecting = self.0.connect(name.map_err(io::Error::other)?, stream);
        connecting.await.map_err(explain)
    }
}

/// Puts cause and cure in place of the library's name for a certificate that it cannot use.
fn explain(error: io::Error) -> io::Error {
    let flaw = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(problem)) => Flaw::of(problem),
        _ => None,
    };
    match flaw {
        Some(flaw) => io::Error::new(error.kind(), flaw),
        None => error,
    }
}

fn read(path: &Path) -> Result<Content> {
    tls::read(path).map_err(|why| unusable(path, why))
}

fn unusable(path: &Path, why: impl Display) -> Error {
    Error::permanent(format!("cannot use {}: {why}", path.display()))
}
