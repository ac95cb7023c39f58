//! Builds the TLS configurations from the configured files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_auth::file::Content;
use highwater_auth::revocation::{Refusal, RevocationLists};
use highwater_auth::tls::{Form, Identity, certificates};
use highwater_config::{AuthMethod, Config};
use highwater_proto::BrokerId;
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoClientAuth;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

use super::error::{Error, Problem};
use super::lists::{Lists, OF_BROKERS, OF_CLIENTS};
use super::names::{broker_name, dns_names, is_valid_for};
use super::validity;
use super::verifier::{self, Verifier};

const CERTIFICATE: &str = "server.tls.certificate";
const KEY: &str = "server.tls.key";
const CLIENT_CA: &str = OF_CLIENTS.authorities;
const CLIENT_REVOKED: &str = OF_CLIENTS.revoked;
const PEER_CA: &str = OF_BROKERS.authorities;
const PEER_REVOKED: &str = OF_BROKERS.revoked;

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
    peer_revoked: Option<PathBuf>,
    broker: BrokerId,
    /// The hosts that clients with TLS are sent to.
    hosts: Vec<String>,
}

/// The contents of the files.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Files {
    certificate: Content,
    key: Content,
    client_ca: Option<Content>,
    client_revoked: Option<Content>,
    peer_ca: Option<Content>,
    peer_revoked: Option<Content>,
}

/// Files that must fit each other, and are taken up together. A bad file holds back only its part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The revocation lists for clients.
    Revocations,
    /// Those for brokers.
    PeerRevocations,
    /// The authorities of clients.
    ClientAuthorities,
    /// This broker's certificate and key, and the authorities of brokers.
    Own,
}

impl Part {
    /// Lists come first, so that a new authority and its list take effect together.
    pub(super) const ALL: [Self; 4] = [
        Self::Revocations,
        Self::PeerRevocations,
        Self::ClientAuthorities,
        Self::Own,
    ];
}

/// The TLS configurations for new connections.
pub(super) struct Material {
    pub(super) files: Files,
    pub(super) clients: Arc<ServerConfig>,
    pub(super) peers: Arc<ServerConfig>,
    pub(super) probes: Arc<ServerConfig>,
    pub(super) web: Arc<ServerConfig>,
    pub(super) dial: Arc<ClientConfig>,
    pub(super) client_lists: Lists,
    pub(super) peer_lists: Lists,
    /// The last second in which the whole chain is valid, since the Unix epoch.
    pub(super) certificate_end: Option<u64>,
    /// The certificate of this broker, followed by those between it and its authority.
    chain: Vec<CertificateDer<'static>>,
    /// The authorities trusted for brokers; `None` if the peer listener has no TLS.
    of_brokers: Option<RootCertStore>,
    /// The authorities trusted for clients; `None` if clients show no certificates.
    of_clients: Option<RootCertStore>,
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
            peer_revoked: named(&tls.peer_revoked).filter(|_| config.server.peer.tls),
            broker: BrokerId(config.broker_id),
            hosts: config.server.hosts_advertised_with_tls(),
        }
    }

    pub(super) fn has_lists_of_brokers(&self) -> bool {
        self.peer_revoked.is_some()
    }

    pub(super) fn has_lists_of_clients(&self) -> bool {
        self.client_revoked.is_some()
    }

    /// Reads all files.
    pub(super) fn read(&self) -> Result<Files, Error> {
        let mut parts = Part::ALL.into_iter().rev();
        parts.try_fold(Files::default(), |files, part| self.read_part(part, files))
    }

    /// Replaces one part of `files` by what is there now.
    pub(super) fn read_part(&self, part: Part, mut files: Files) -> Result<Files, Error> {
        let optional = |key, path: &Option<PathBuf>| {
            let read = path.as_deref().map(|path| read(key, path));
            read.transpose()
        };
        match part {
            Part::Revocations => {
                files.client_revoked = optional(CLIENT_REVOKED, &self.client_revoked)?;
            }
            Part::PeerRevocations => {
                files.peer_revoked = optional(PEER_REVOKED, &self.peer_revoked)?;
            }
            Part::ClientAuthorities => files.client_ca = optional(CLIENT_CA, &self.client_ca)?,
            Part::Own => {
                files.certificate = read(CERTIFICATE, &self.certificate)?;
                files.key = read(KEY, &self.key)?;
                files.peer_ca = optional(PEER_CA, &self.peer_ca)?;
            }
        }
        Ok(files)
    }

    fn wrong(&self, key: &'static str, problem: Problem) -> Error {
        let path = match key {
            KEY => Some(&self.key),
            CLIENT_CA => self.client_ca.as_ref(),
            CLIENT_REVOKED => self.client_revoked.as_ref(),
            PEER_CA => self.peer_ca.as_ref(),
            PEER_REVOKED => self.peer_revoked.as_ref(),
            _ => Some(&self.certificate),
        };
        let path = path.cloned().unwrap_or_default();
        Error { key, path, problem }
    }
}

fn read(key: &'static str, path: &Path) -> Result<Content, Error> {
    highwater_auth::tls::read(path).map_err(|error| Error {
        key,
        path: path.to_owned(),
        problem: Problem::Unreadable(error),
    })
}

impl Material {
    /// Builds the TLS configurations from the files.
    pub(super) fn of(files: Files, source: &Source) -> Result<Self, Error> {
        Self::after(None, files, source)
    }

    /// Likewise, with the revocation lists of `previous` that the files drop or set back.
    pub(super) fn after(
        previous: Option<&Self>,
        files: Files,
        source: &Source,
    ) -> Result<Self, Error> {
        let wrong = |key| move |problem| source.wrong(key, problem);
        let identity =
            Identity::parse(&files.certificate, &files.key).map_err(|(form, error)| {
                let key = if form == Form::PrivateKey {
                    KEY
                } else {
                    CERTIFICATE
                };
                source.wrong(key, error.into())
            })?;
        let (client_lists, peer_lists) = lists(previous, &files, source)?;
        let clients = files
            .client_ca
            .as_ref()
            .map(|pem| authorities(pem, &client_lists.all))
            .transpose();
        let clients = clients.map_err(wrong(CLIENT_CA))?;
        let of_brokers = files
            .peer_ca
            .as_ref()
            .map(|pem| authorities(pem, &peer_lists.all))
            .transpose();
        let of_brokers = of_brokers.map_err(wrong(PEER_CA))?;
        if of_brokers.is_some() {
            check_name(&identity, source.broker).map_err(wrong(CERTIFICATE))?;
        }
        let of_clients = verifier(
            clients.clone(),
            &client_lists,
            source.is_certificate_optional,
        );
        let of_clients = of_clients.map_err(wrong(CLIENT_CA))?;
        let of_peers = verifier(of_brokers.clone(), &peer_lists, false);
        let server = |versions, verifier, protocol| {
            let config = server_config(&identity, versions, verifier, protocol);
            config.map(Arc::new).map_err(wrong(CERTIFICATE))
        };
        // Without a CA for brokers there is no TLS listener for them, and no peer is trusted.
        let trusted = of_brokers.clone().unwrap_or_else(RootCertStore::empty);
        Ok(Self {
            clients: server(WITH_OTHERS, Arc::clone(&of_clients), HTTP_2)?,
            web: server(WITH_OTHERS, of_clients, HTTP_1)?,
            peers: server(BETWEEN_BROKERS, of_peers.map_err(wrong(PEER_CA))?, HTTP_2)?,
            probes: server(WITH_OTHERS, nobody(), HTTP_1)?,
            dial: Arc::new(client_config(&identity, trusted).map_err(wrong(CERTIFICATE))?),
            client_lists,
            peer_lists,
            certificate_end: match previous.filter(|it| it.chain == identity.chain) {
                Some(same) => same.certificate_end,
                None => validity::end_of(&identity.chain, UnixTime::now()),
            },
            chain: identity.chain,
            of_brokers,
            of_clients: clients,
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

    /// Checks that the certificate is for each advertised host that the `previous` one is for.
    pub(super) fn check_hosts(&self, previous: &Self, source: &Source) -> Result<(), Error> {
        let (old, new) = (&previous.chain[0], &self.chain[0]);
        let is_lost = |host: &&String| is_valid_for(old, host) && !is_valid_for(new, host);
        match source.hosts.iter().find(is_lost) {
            Some(host) => Err(source.wrong(CERTIFICATE, Problem::LostHost(host.clone()))),
            None => Ok(()),
        }
    }

    /// Whether other brokers are shown the certificate.
    pub(super) fn is_for_brokers(&self) -> bool {
        self.of_brokers.is_some()
    }

    /// The lists for clients, and those for brokers.
    pub(super) fn lists(&self) -> [&Lists; 2] {
        [&self.client_lists, &self.peer_lists]
    }

    /// What may be a mistake in the revocation lists.
    pub(super) fn doubts_about_lists(&self) -> Vec<String> {
        let mut doubts = self.lists().map(Lists::doubts).concat();
        if self.revocation_of_broker(&self.chain, UnixTime::now()) == Some(Err(Refusal::Revoked)) {
            doubts.push(format!(
                "{PEER_REVOKED} revokes the certificate of this broker, so other brokers refuse \
                 it. Replace the files that {CERTIFICATE} and {KEY} name"
            ));
        }
        doubts
    }

    /// Checks the certificate of a broker that was dialled against the lists.
    pub(super) fn check_broker(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        verifier::check(self.revocation_of_broker(chain, UnixTime::now()))
    }

    /// Whether a certificate that was accepted `then` has been revoked, or has lost its authority.
    /// A list that cannot be verified ends no connection: all brokers would lose theirs at once.
    pub(super) fn disowns_broker(&self, chain: &[CertificateDer<'_>], then: UnixTime) -> bool {
        is_disowned(self.revocation_of_broker(chain, then))
    }

    /// The same for the certificate of a client.
    pub(super) fn disowns_client(&self, chain: &[CertificateDer<'_>], then: UnixTime) -> bool {
        let authorities = self.of_clients.as_ref();
        is_disowned(revocation(authorities, &self.client_lists, chain, then))
    }

    fn revocation_of_broker(
        &self,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Option<Result<(), Refusal>> {
        revocation(self.of_brokers.as_ref(), &self.peer_lists, chain, now)
    }
}

/// What `lists` say of a chain; `None` if it is from none of the authorities.
fn revocation(
    authorities: Option<&RootCertStore>,
    lists: &Lists,
    chain: &[CertificateDer<'_>],
    now: UnixTime,
) -> Option<Result<(), Refusal>> {
    let (certificate, intermediates) = chain.split_first()?;
    verifier::revocation_of((authorities?, &*lists.all), certificate, intermediates, now)
}

fn is_disowned(revocation: Option<Result<(), Refusal>>) -> bool {
    matches!(revocation, None | Some(Err(Refusal::Revoked)))
}

/// The revocation lists for clients, and those for brokers.
fn lists(
    previous: Option<&Material>,
    files: &Files,
    source: &Source,
) -> Result<(Lists, Lists), Error> {
    if let Some(previous) = previous {
        if previous.files.client_ca != files.client_ca {
            previous.client_lists.all.forget_signers();
        }
        if previous.files.peer_ca != files.peer_ca {
            previous.peer_lists.all.forget_signers();
        }
    }
    let read = |previous, keys, revoked: &Option<Content>, trusted: &Option<Content>| {
        let [revoked, trusted] = [revoked, trusted].map(|file| file.as_ref().map(|it| &it[..]));
        let lists = Lists::after(previous, keys, revoked, trusted);
        lists.map_err(|(key, problem)| source.wrong(key, problem))
    };
    let [of_clients, of_brokers] = previous.map_or([None; 2], |it| it.lists().map(Some));
    Ok((
        read(
            of_clients,
            OF_CLIENTS,
            &files.client_revoked,
            &files.client_ca,
        )?,
        read(of_brokers, OF_BROKERS, &files.peer_revoked, &files.peer_ca)?,
    ))
}

/// Checks that other brokers would accept the certificate as that of `broker`.
fn check_name(identity: &Identity, broker: BrokerId) -> Result<(), Problem> {
    let (wanted, names) = (broker_name(broker), dns_names(&identity.chain[0]));
    if names.contains(&wanted) {
        return Ok(());
    }
    Err(Problem::OtherBroker { wanted, names })
}

fn server_config(
    identity: &Identity,
    versions: &[&'static SupportedProtocolVersion],
    verifier: Arc<dyn ClientCertVerifier>,
    protocol: &[u8],
) -> Result<ServerConfig, Problem> {
    let checks_clients = verifier.offer_client_auth();
    let mut config = ServerConfig::builder_with_provider(highwater_auth::tls::crypto_provider())
        .with_protocol_versions(versions)
        .map_err(unusable)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(identity.chain.clone(), identity.key.clone_key())
        .map_err(unusable)?;
    config.alpn_protocols = vec![protocol.to_vec()];
    // A resumed session shows no certificate and gets new tickets, so it would outlast any.
    if checks_clients {
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

fn client_config(identity: &Identity, trusted: RootCertStore) -> Result<ClientConfig, Problem> {
    let mut config = ClientConfig::builder_with_provider(highwater_auth::tls::crypto_provider())
        .with_protocol_versions(BETWEEN_BROKERS)
        .map_err(unusable)?
        .with_root_certificates(trusted)
        .with_client_auth_cert(identity.chain.clone(), identity.key.clone_key())
        .map_err(unusable)?;
    config.alpn_protocols = vec![HTTP_2.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn unusable(error: rustls::Error) -> Problem {
    Problem::Unusable(error.to_string())
}

/// The authorities of a file, without those that `lists` revoke.
fn authorities(content: &[u8], lists: &RevocationLists) -> Result<RootCertStore, Problem> {
    let mut roots = RootCertStore::empty();
    for certificate in lists.unrevoked(&certificates(content)?) {
        roots.add(certificate).map_err(unusable)?;
    }
    Ok(roots)
}

/// Without authorities, no certificate is asked for.
fn verifier(
    authorities: Option<RootCertStore>,
    lists: &Lists,
    is_optional: bool,
) -> Result<Arc<dyn ClientCertVerifier>, Problem> {
    Ok(match authorities {
        Some(authorities) => Arc::new(Verifier::new(
            authorities,
            Arc::clone(&lists.all),
            is_optional,
        )?),
        None => nobody(),
    })
}

fn nobody() -> Arc<dyn ClientCertVerifier> {
    Arc::new(NoClientAuth)
}
