//! Certificates, keys and trusted authorities.
//!
//! Certificates, keys and authorities are files. They are read again when they change:
//! connections made from then on use the new ones, those that are open stay as they are unless they
//! are [`Revocable`]. Brokers show each other certificates that say which broker each is
//! ([`broker_name`]).
//!
//! A certificate is validated before use, by the rules that peers apply. Otherwise an expired or
//! server-only certificate would go unnoticed until connections end.

mod dial;
mod error;
mod lists;
mod material;
mod names;
mod refusal;
mod repeats;
mod revocable;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod validity;
mod verifier;

use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
pub use dial::Dial;
use dial::Directory;
pub use error::{Age, Error, Problem, Usage};
use highwater_config::Config;
use highwater_proto::BrokerId;
use highwater_proto::task::spawn_blocking;
use lists::Lists;
pub use material::Part;
use material::{Material, Source};
pub use names::broker_name;
pub(crate) use names::brokers_named;
use prometheus::IntCounterVec;
use refusal::Recorder;
pub use refusal::Refusal;
pub(crate) use refusal::noting_certificate;
pub use revocable::Revocable;
use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::audit::Audit;

/// The TLS of a broker. Clones share it.
#[derive(Clone)]
pub struct Tls {
    source: Arc<Source>,
    current: Arc<ArcSwap<Material>>,
    /// Signals each change of `current`.
    reloads: watch::Sender<()>,
    /// The parts whose files differ from those in use, and why they are not taken up.
    unused: Arc<ArcSwap<Vec<(Part, String)>>>,
    recorder: Arc<OnceLock<Recorder>>,
    repeats: Arc<Mutex<repeats::Repeats>>,
    directory: Arc<Directory>,
    reload_interval: Duration,
    handshake_timeout: Duration,
    is_optional_for_clients: bool,
    is_optional_for_peers: bool,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

/// The kind of peer that connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Clients by gRPC, with a certificate if an authority for those is configured.
    Clients,
    /// Kafka's clients, under the same rules.
    Kafka,
    /// Other brokers, with a certificate.
    Peers,
    /// Probes by HTTP/1.
    Probes,
    /// Clients by HTTP/1, under the rules of other clients.
    Web,
}

impl Tls {
    /// Reads the files that the configuration names; `None` when no listener has TLS.
    ///
    /// # Errors
    /// What is wrong with them. A problem that may resolve itself, or that affects a certificate
    /// that only clients see, causes only a warning.
    pub fn of(config: &Config, now: UnixTime) -> Result<Option<Self>, Error> {
        if !is_wanted(config) {
            return Ok(None);
        }
        let server = &config.server;
        let source = Source::of(config);
        let material = Material::of(source.read()?, &source)?;
        if let Some(error) = judge(&material, &source, now)? {
            warn!(
                problem = %error,
                "the certificate of this broker is in use, and others may refuse it"
            );
        }
        for doubt in material.doubts_about_lists() {
            warn!("{doubt}");
        }
        let millis = |value: u32| Duration::from_millis(u64::from(value));
        Ok(Some(Self {
            source: Arc::new(source),
            current: Arc::new(ArcSwap::from_pointee(material)),
            reloads: watch::Sender::new(()),
            unused: Arc::default(),
            recorder: Arc::default(),
            repeats: Arc::default(),
            directory: Arc::default(),
            reload_interval: millis(server.tls.reload_interval_ms),
            handshake_timeout: millis(server.tls.handshake_timeout_ms),
            is_optional_for_clients: server.tls.optional,
            is_optional_for_peers: server.peer.accept_plaintext,
        }))
    }

    /// The acceptor for one side's connections.
    pub fn acceptor(&self, side: Side) -> Acceptor {
        Acceptor {
            tls: self.clone(),
            side,
        }
    }

    /// Connects to one other broker.
    pub fn dial(&self, broker: BrokerId) -> Dial {
        Dial::new(self.clone(), broker)
    }

    /// The last second in which the certificate in use is valid, since the Unix epoch.
    pub fn certificate_end(&self) -> Option<u64> {
        self.current.load().certificate_end
    }

    /// A message for each revocation list in use that should have been replaced by `now`, in the
    /// same unit.
    pub(crate) fn overdue_lists(&self, now: u64) -> Vec<String> {
        self.about_lists(|lists| lists.overdue(now))
    }

    /// A message for each trusted authority whose list the file has dropped or set back.
    pub(crate) fn kept_lists(&self) -> Vec<String> {
        self.about_lists(Lists::kept_in_force)
    }

    /// A message for each authority that is refused for want of a list that it signed.
    pub(crate) fn unverified_lists(&self) -> Vec<String> {
        self.about_lists(Lists::unverified)
    }

    fn about_lists(&self, messages: impl Fn(&Lists) -> Vec<String>) -> Vec<String> {
        self.current.load().lists().map(messages).concat()
    }

    /// The parts whose changed files are not in use, and why.
    pub(crate) fn unused(&self) -> Vec<(Part, String)> {
        self.unused.load().to_vec()
    }

    /// Has refused certificates recorded from now on; `failures` counts by method and cause. Only
    /// the first call has an effect.
    pub fn record_refusals_in(&self, audit: Audit, failures: IntCounterVec) {
        drop(self.recorder.set(Recorder { audit, failures }));
    }

    /// Records a refusal as a failed login.
    pub fn record(&self, refusal: &Refusal, listener: &str, from: IpAddr) {
        if let Some(recorder) = self.recorder.get() {
            recorder.record(refusal, listener, from);
        }
    }

    /// Counts a failed handshake. If it is to be logged, returns how many the line stands for.
    pub(crate) fn count_failure(&self, problem: &str) -> Option<u64> {
        highwater_storage::mutex::lock(&self.repeats).note(problem, std::time::Instant::now())
    }

    /// Looks for changed files until `stop`.
    pub async fn watch(self, stop: CancellationToken) {
        let mut looks = tokio::time::interval(self.reload_interval);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while stop.run_until_cancelled(looks.tick()).await.is_some() {
            let tls = self.clone();
            drop(spawn_blocking(move || tls.reload(UnixTime::now())).await);
        }
    }

    fn reload(&self, now: UnixTime) {
        let (told, mut unused) = (self.unused.load_full(), Vec::new());
        for part in Part::ALL {
            let Err(error) = self.take_up(part, now) else {
                continue;
            };
            let found = (part, error.to_string());
            if !told.contains(&found) {
                warn!(
                    problem = found.1,
                    "changed TLS files are not used; the previous ones stay in use"
                );
            }
            unused.push(found);
        }
        self.unused.store(Arc::new(unused));
    }

    /// Switches to the files of `part` if they have changed and peers would accept them.
    fn take_up(&self, part: Part, now: UnixTime) -> Result<(), Error> {
        let current = self.current.load_full();
        let files = self.source.read_part(part, current.files.clone())?;
        if current.files == files {
            return Ok(());
        }
        let material = Material::after(Some(&*current), files, &self.source)?;
        if part == Part::Own
            && let Err(error) = material.check(&self.source, now)
            && !matches!(error.problem, Problem::Authority)
        {
            return Err(error);
        }
        material.check_hosts(&current, &self.source)?;
        let mut doubts = material.doubts_about_lists();
        match part {
            Part::Revocations => doubts.extend(material.client_lists.kept()),
            Part::PeerRevocations => doubts.extend(material.peer_lists.kept()),
            Part::ClientAuthorities | Part::Own => {}
        }
        self.current.store(Arc::new(material));
        self.reloads.send_replace(());
        info!(?part, "changed TLS files are in use");
        for doubt in doubts {
            warn!("{doubt}");
        }
        Ok(())
    }
}

/// Whether a listener has TLS.
pub fn is_wanted(config: &Config) -> bool {
    let server = &config.server;
    server.client.tls || server.kafka.tls || server.peer.tls || server.http.tls || server.web.tls
}

/// Checks the configured files, if a listener has TLS. Returns any problem that does not prevent a
/// start but may make peers or clients refuse the certificate.
///
/// # Errors
/// Why a broker would not start with them.
pub fn check(config: &Config) -> Result<Option<Error>, Error> {
    if !is_wanted(config) {
        return Ok(None);
    }
    let source = Source::of(config);
    let material = Material::of(source.read()?, &source)?;
    judge(&material, &source, UnixTime::now())
}

/// What a broker would warn of in its revocation lists; nothing for files that [`check`] refuses.
pub fn doubts_about_lists(config: &Config) -> Vec<String> {
    if !is_wanted(config) {
        return Vec::new();
    }
    let source = Source::of(config);
    let material = source.read().and_then(|files| Material::of(files, &source));
    material.map_or_else(|_| Vec::new(), |material| material.doubts_about_lists())
}

/// Checks the certificate that a broker starts with. A problem is an error if it is certain and
/// other brokers must accept the certificate. Otherwise it is only returned, because serving no
/// clients at all would be worse.
fn judge(material: &Material, source: &Source, now: UnixTime) -> Result<Option<Error>, Error> {
    match material.check(source, now) {
        Ok(()) => Ok(None),
        Err(error) if material.is_for_brokers() && error.problem.is_certain() => Err(error),
        Err(error) => Ok(Some(error)),
    }
}

/// Accepts connections of one side.
#[derive(Clone, Debug)]
pub struct Acceptor {
    tls: Tls,
    side: Side,
}

impl Acceptor {
    /// The TLS configuration for the next connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        let material = self.tls.current.load();
        Arc::clone(match self.side {
            Side::Clients | Side::Kafka => &material.clients,
            Side::Peers => &material.peers,
            Side::Probes => &material.probes,
            Side::Web => &material.web,
        })
    }

    /// Lets a connection that it has accepted end when the other end's certificate is revoked.
    pub(crate) fn revocable(
        &self,
        stream: TlsStream<TcpStream>,
    ) -> Revocable<TlsStream<TcpStream>> {
        let (socket, session) = stream.get_ref();
        let chain = session.peer_certificates().unwrap_or_default().to_vec();
        let from = socket.peer_addr().ok();
        match self.side {
            Side::Peers => Revocable::of_broker(&self.tls, stream, chain),
            Side::Clients | Side::Kafka | Side::Web => {
                Revocable::of_client(&self.tls, stream, chain, from)
            }
            Side::Probes => Revocable::never(stream),
        }
    }

    /// Whether connections without TLS are accepted too.
    pub(crate) fn is_optional(&self) -> bool {
        match self.side {
            Side::Clients | Side::Kafka | Side::Web => self.tls.is_optional_for_clients,
            Side::Peers => self.tls.is_optional_for_peers,
            Side::Probes => false,
        }
    }

    pub(crate) fn side(&self) -> Side {
        self.side
    }

    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// How long a handshake may take.
    pub(crate) fn handshake_timeout(&self) -> Duration {
        self.tls.handshake_timeout
    }
}

#[cfg(test)]
mod tests;
