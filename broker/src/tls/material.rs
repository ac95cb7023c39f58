//! Builds the TLS configurations from the configured files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_proto::BrokerId;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, WebPkiClientVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

use super::error::{Error, Problem};
use super::names::{broker_name, dns_names};
use super::validity;
use crate::config::{AuthMethod, Config};

const CERTIFICATE: &str = "server.tls.certificate";
const KEY: &str = "server.tls.key";
const CLIENT_CA: &str = "server.tls.client_ca";
const CLIENT_REVOKED: &str = "server.tls.client_revoked";
const PEER_CA: &str = "server.tls.peer_ca";

const HTTP_2: &[u8] = b"h2";
const HTTP_1: &[u8] = b"http/1.1";
/// All peers are Highwater brokers, so none needs an older TLS version.
const BETWEEN_BROKERS: &[&SupportedProtocolVersion] = &[&TLS13];
const WITH_OTHERS: &[&SupportedProtocolVersion] = &[&TLS13, &TLS12];

/// Where the files are.
pub(super) struct Source {
    certificate: PathBuf,
    key: PathBuf,
    client_ca: Option<PathBuf>,
    client_revoked: Option<PathBuf>,
    /// Whether clients may connect without a certificate.
    is_certificate_optional: bool,
    /// Present where other brokers come in with TLS.
    peer_ca: Option<PathBuf>,
    broker: BrokerId,
}

/// The contents of the files.
#[derive(PartialEq, Eq)]
pub(super) struct Files {
    certificate: Vec<u8>,
    key: Vec<u8>,
    client_ca: Option<Vec<u8>>,
    client_revoked: Option<Vec<u8>>,
    peer_ca: Option<Vec<u8>>,
}

/// The TLS configurations for new connections.
pub(super) struct Material {
    pub(super) files: Files,
    pub(super) clients: Arc<ServerConfig>,
    pub(super) peers: Arc<ServerConfig>,
    pub(super) probes: Arc<ServerConfig>,
    pub(super) dial: Arc<ClientConfig>,
    /// The certificate of this broker, followed by those between it and its authority.
    chain: Vec<CertificateDer<'static>>,
    /// The authorities trusted for brokers; `None` if the peer listener has no TLS.
    of_brokers: Option<RootCertStore>,
}

impl Source {
    pub(super) fn of(config: &Config) -> Self {
        let (tls, auth) = (&config.server.tls, &config.auth);
        // Unless logins are enforced, the certificate is all that keeps strangers out.
        let is_one_of_several =
            auth.enforce && auth.has(AuthMethod::Certificate) && auth.methods().len() > 1;
        let named = |path: &PathBuf| (!path.as_os_str().is_empty()).then(|| path.clone());
        Self {
            certificate: tls.certificate.clone(),
            key: tls.key.clone(),
            client_ca: named(&tls.client_ca),
            client_revoked: named(&tls.client_revoked),
            is_certificate_optional: tls.optional || is_one_of_several,
            peer_ca: named(&tls.peer_ca).filter(|_| config.server.peer.tls),
            broker: BrokerId(config.broker_id),
        }
    }

    /// Reads all files.
    pub(super) fn read(&self) -> Result<Files, Error> {
        let optional = |key, path: &Option<PathBuf>| {
            let read = path.as_deref().map(|path| read(key, path));
            read.transpose()
        };
        Ok(Files {
            certificate: read(CERTIFICATE, &self.certificate)?,
            key: read(KEY, &self.key)?,
            client_ca: optional(CLIENT_CA, &self.client_ca)?,
            client_revoked: optional(CLIENT_REVOKED, &self.client_revoked)?,
            peer_ca: optional(PEER_CA, &self.peer_ca)?,
        })
    }

    fn wrong(&self, key: &'static str, problem: Problem) -> Error {
        let path = match key {
            KEY => Some(&self.key),
            CLIENT_CA => self.client_ca.as_ref(),
            CLIENT_REVOKED => self.client_revoked.as_ref(),
            PEER_CA => self.peer_ca.as_ref(),
            _ => Some(&self.certificate),
        };
        let path = path.cloned().unwrap_or_default();
        Error { key, path, problem }
    }
}

fn read(key: &'static str, path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error: io::Error| Error {
        key,
        path: path.to_owned(),
        problem: Problem::Unreadable(error),
    })
}

impl Material {
    /// Builds the TLS configurations from the files.
    pub(super) fn of(files: Files, source: &Source) -> Result<Self, Error> {
        let wrong = |key| move |problem| source.wrong(key, problem);
        let chain = all_of(&files.certificate, "certificate").map_err(wrong(CERTIFICATE))?;
        let key = PrivateKeyDer::from_pem_slice(&files.key)
            .map_err(|error| match error {
                rustls::pki_types::pem::Error::NoItemsFound => Problem::Missing("private key"),
                error => Problem::Pem(error),
            })
            .map_err(wrong(KEY))?;
        let identity = Identity { chain, key };
        let (clients, peers) = (&files.client_ca, &files.peer_ca);
        let clients = clients.as_deref().map(authority).transpose();
        let clients = clients.map_err(wrong(CLIENT_CA))?;
        let peers = peers.as_deref().map(authority).transpose();
        let peers = peers.map_err(wrong(PEER_CA))?;
        if peers.is_some() {
            identity.check(source.broker).map_err(wrong(CERTIFICATE))?;
        }
        let of_brokers = peers.clone();
        // Without a CA for brokers there is no TLS listener for them, and no peer is trusted.
        let peers = peers.unwrap_or_else(RootCertStore::empty);
        let server = |versions, verifier, protocol| {
            let config = identity.server(versions, verifier, protocol);
            config.map(Arc::new).map_err(wrong(CERTIFICATE))
        };
        let nobody: Verifier = Arc::new(NoClientAuth);
        let of_clients = clients.map_or(Ok(Arc::clone(&nobody)), |authority| {
            verifier(
                authority,
                files.client_revoked.as_deref(),
                source.is_certificate_optional,
            )
        });
        let of_peers = if peers.is_empty() {
            Ok(Arc::clone(&nobody))
        } else {
            verifier(peers.clone(), None, false)
        };
        Ok(Self {
            clients: server(
                WITH_OTHERS,
                of_clients.map_err(wrong(CLIENT_REVOKED))?,
                HTTP_2,
            )?,
            peers: server(BETWEEN_BROKERS, of_peers.map_err(wrong(PEER_CA))?, HTTP_2)?,
            probes: server(WITH_OTHERS, nobody, HTTP_1)?,
            dial: Arc::new(identity.client(peers).map_err(wrong(CERTIFICATE))?),
            chain: identity.chain,
            of_brokers,
            files,
        })
    }

    /// Checks that clients and other brokers accept the certificate at `now`.
    pub(super) fn check(&self, source: &Source, now: UnixTime) -> Result<(), Error> {
        let checked = match &self.of_brokers {
            Some(trusted) => validity::check_between_brokers(&self.chain, &trusted.roots, now),
            None => validity::check_for_clients(&self.chain, now),
        };
        checked.map_err(|problem| source.wrong(CERTIFICATE, problem))
    }

    /// Whether other brokers are shown the certificate.
    pub(super) fn is_for_brokers(&self) -> bool {
        self.of_brokers.is_some()
    }

    /// The last second in which the certificate is valid.
    pub(super) fn certificate_end(&self) -> Option<UnixTime> {
        validity::end_of(self.chain.first()?)
    }
}

type Verifier = Arc<dyn ClientCertVerifier>;

/// The certificate that this broker presents.
struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Identity {
    /// Checks that other brokers would accept it as the certificate of `broker`.
    fn check(&self, broker: BrokerId) -> Result<(), Problem> {
        let (wanted, names) = (broker_name(broker), dns_names(&self.chain[0]));
        if names.contains(&wanted) {
            return Ok(());
        }
        Err(Problem::OtherBroker { wanted, names })
    }

    fn server(
        &self,
        versions: &[&'static SupportedProtocolVersion],
        verifier: Verifier,
        protocol: &[u8],
    ) -> Result<ServerConfig, Problem> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .map_err(unusable)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(unusable)?;
        config.alpn_protocols = vec![protocol.to_vec()];
        Ok(config)
    }

    fn client(&self, trusted: RootCertStore) -> Result<ClientConfig, Problem> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(BETWEEN_BROKERS)
            .map_err(unusable)?
            .with_root_certificates(trusted)
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(unusable)?;
        config.alpn_protocols = vec![HTTP_2.to_vec()];
        Ok(config)
    }
}

fn unusable(error: rustls::Error) -> Problem {
    match error {
        rustls::Error::InconsistentKeys(_) => Problem::OtherKey,
        error => Problem::Unusable(error.to_string()),
    }
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// The items of one kind in a file; at least one.
fn all_of<T: PemObject>(pem: &[u8], kind: &'static str) -> Result<Vec<T>, Problem> {
    let found: Result<Vec<_>, _> = T::pem_slice_iter(pem).collect();
    let found = found.map_err(Problem::Pem)?;
    if found.is_empty() {
        return Err(Problem::Missing(kind));
    }
    Ok(found)
}

/// The authorities of a file.
fn authority(pem: &[u8]) -> Result<RootCertStore, Problem> {
    let mut roots = RootCertStore::empty();
    for certificate in all_of(pem, "certificate")? {
        roots.add(certificate).map_err(unusable)?;
    }
    Ok(roots)
}

/// Accepts clients with an unrevoked certificate from the authority. With `is_optional`, also
/// accepts clients without a certificate.
fn verifier(
    authority: RootCertStore,
    revoked: Option<&[u8]>,
    is_optional: bool,
) -> Result<Verifier, Problem> {
    let mut builder = WebPkiClientVerifier::builder_with_provider(Arc::new(authority), provider());
    if let Some(pem) = revoked {
        // Not every authority needs to have a list.
        builder = builder
            .with_crls(all_of(pem, "revocation list")?)
            .allow_unknown_revocation_status();
    }
    if is_optional {
        builder = builder.allow_unauthenticated();
    }
    builder
        .build()
        .map_err(|error| Problem::Unusable(error.to_string()))
}
