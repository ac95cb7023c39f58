//! The system users who need no credential: the broker's own, and root. Both could change the data
//! directory anyway.
//!
//! They alone get in at the local socket. While logins are enforced, they alone may be at the other
//! end of a connection between brokers without TLS, whichever side opens it, and they alone may
//! read metrics that have no token.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_config::Config;
use highwater_storage::mutex::lock;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;
use tracing::warn;

use super::listener::{ListenerName, REMINDER};
use super::socket_table::Wanted;
use crate::audit::{Audit, Event};

const ROOT: u32 = 0;
/// How often a connection is looked at until the other end has accepted it.
const ACCEPT_POLL: Duration = Duration::from_millis(5);
const REMEDY: &str = "with authentication enforced, brokers without TLS must run as one system \
     user on one machine; otherwise set `server.peer.tls = true` on all brokers, \
     without `server.peer.connect_plaintext`, or, if everybody who can reach the \
     peer port may administer the cluster, `cluster.seeds` and `insecure = true`";
/// For a broker that has TLS and still connects without it.
const REMEDY_IN_ROUNDS: &str = "with authentication enforced, `server.peer.connect_plaintext` \
     needs brokers of one system user on one machine. Remove it if all \
     brokers have `server.peer.tls`; otherwise set `insecure = true` \
     until the last round of turning TLS on. Until then, everybody who \
     can reach the peer port may administer the cluster";

/// The ids of the system users who are let in.
#[derive(Clone, Debug)]
pub struct Owners(Arc<[u32]>);

/// Who is at the other end instead of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Stranger {
    #[error("the system user {0}")]
    User(u32),
    #[error("a system user who cannot be determined")]
    Unknown,
}

impl Owners {
    /// Those of the local socket.
    pub fn of_process() -> Self {
        Self([ROOT, rustix::process::geteuid().as_raw()].into())
    }

    /// Those of connections between brokers without TLS; `None` if anybody may be a broker.
    pub fn of_peers(config: &Config) -> Option<Self> {
        config.guards_peers_by_system_user().then(Self::of_sockets)
    }

    /// Those who may read metrics and findings; `None` if the system user does not decide that.
    pub fn of_metrics(config: &Config) -> Option<Self> {
        config
            .guards_metrics_by_system_user()
            .then(Self::of_sockets)
    }

    fn of_sockets() -> Self {
        let mut users = Self::of_process().0.to_vec();
        users.retain(|user| Some(*user) != unmapped_user());
        Self(users.into())
    }

    /// Whether the other end of a connection belongs to one of them.
    pub async fn own_other_end(&self, stream: &TcpStream) -> bool {
        self.judge(user_at_other_end(stream).await).is_ok()
    }

    /// Checks that this broker, listening at `address`, can work with its seeds.
    ///
    /// # Errors
    /// It would refuse them; the message names the settings that help.
    pub async fn check_seeds(&self, config: &Config, address: SocketAddr) -> io::Result<()> {
        let peer = &config.server.peer;
        if peer.tls && !peer.connect_plaintext {
            return Ok(());
        }
        let remedy = if peer.tls { REMEDY_IN_ROUNDS } else { REMEDY };
        let refused = |problem| io::Error::other(format!("{problem}: {remedy}"));
        let seeds = config.cluster.seeds();
        for seed in seeds.iter().filter(|one| one.broker.0 != config.broker_id) {
            if self.judge(Wanted::listener(address).user().await).is_err() {
                let problem = "this system does not tell which user a connection belongs to";
                return Err(refused(problem.to_owned()));
            }
            for ip in loopback_addresses(&seed.host) {
                let user = Wanted::listener((ip, seed.port).into()).user().await;
                if let Err(stranger @ Stranger::User(_)) = self.judge(user) {
                    return Err(refused(format!("the seed {seed} belongs to {stranger}")));
                }
            }
        }
        Ok(())
    }

    /// Connects to a broker, and waits until it accepts. The port of a broker that is down is free
    /// for any user to take, who would then be sent records and passwords' verifiers.
    ///
    /// # Errors
    /// The operating system's error; `PermissionDenied` if a stranger listens on loopback.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        while stream.peer_addr()?.ip().to_canonical().is_loopback() {
            match self.judge(user_at_other_end(&stream).await) {
                Ok(()) => break,
                Err(Stranger::Unknown) => tokio::time::sleep(ACCEPT_POLL).await,
                Err(stranger) => {
                    let problem = format!("the port belongs to {stranger}: {REMEDY}");
                    return Err(io::Error::new(io::ErrorKind::PermissionDenied, problem));
                }
            }
        }
        Ok(stream)
    }

    fn judge(&self, user: Option<u32>) -> Result<(), Stranger> {
        match user {
            Some(user) if self.0.contains(&user) => Ok(()),
            Some(user) => Err(Stranger::User(user)),
            None => Err(Stranger::Unknown),
        }
    }
}

/// Lets only owners into a listener, and reports the others.
#[derive(Clone, Debug)]
pub(super) struct OwnersOnly {
    owners: Owners,
    listener: ListenerName,
    audit: Audit,
    /// When a refusal was last logged.
    told: Arc<Mutex<Option<Instant>>>,
}

impl OwnersOnly {
    pub(super) fn new(owners: Owners, listener: ListenerName, audit: Audit) -> Self {
        Self {
            owners,
            listener,
            audit,
            told: Arc::default(),
        }
    }

    /// The socket file's mode alone is not enough: it is set only after the socket exists.
    pub(super) fn admits_local(&self, stream: &UnixStream) -> bool {
        let user = stream.peer_cred().ok().map(|peer| peer.uid());
        self.admits(user, None, "only the broker's user and root may use it")
    }

    pub(super) async fn admits_peer(&self, stream: &TcpStream, from: SocketAddr) -> bool {
        let user = user_at_other_end(stream).await;
        self.admits(user, Some(from.ip().to_canonical()), REMEDY)
    }

    fn admits(&self, user: Option<u32>, from: Option<IpAddr>, rule: &str) -> bool {
        let Err(stranger) = self.owners.judge(user) else {
            return true;
        };
        let listener = self.listener.as_str();
        let event = Event::new("login_failed")
            .with_some("from", from)
            .with("listener", listener)
            .with_some("uid", user);
        self.audit
            .record_repeated(event.with("cause", "system_user"));
        let mut told = lock(&self.told);
        if told.is_none_or(|told| told.elapsed() >= REMINDER) {
            *told = Some(Instant::now());
            warn!(listener, "refused a connection of {stranger}: {rule}");
        }
        false
    }
}

async fn user_at_other_end(stream: &TcpStream) -> Option<u32> {
    let (here, there) = (stream.local_addr().ok()?, stream.peer_addr().ok()?);
    let user = Wanted::connection(there, here).user().await;
    // After a reset, the two addresses may be those of a newer connection.
    user.filter(|_| stream.peer_addr().is_ok())
}

/// The id under which all users outside this process's user namespace appear, if it has one.
fn unmapped_user() -> Option<u32> {
    let map = std::fs::read_to_string("/proc/self/uid_map").ok()?;
    if map.split_ascii_whitespace().eq(["0", "0", "4294967295"]) {
        return None;
    }
    let id = std::fs::read_to_string("/proc/sys/kernel/overflowuid").unwrap_or_default();
    Some(id.trim().parse().unwrap_or(65_534))
}

fn loopback_addresses(host: &str) -> Vec<IpAddr> {
    match host {
        "localhost" => vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()],
        _ => Vec::from_iter(host.parse().ok().filter(IpAddr::is_loopback)),
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use futures::StreamExt as _;
    use highwater_consensus::Clock;
    use prometheus::IntCounter;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::net::{HalfOpenLimits, Listener};

    /// To them, the user who runs the test is a stranger.
    fn others() -> Owners {
        Owners([rustix::process::geteuid().as_raw() + 1].into())
    }

    #[tokio::test]
    async fn a_broker_does_not_speak_to_a_stranger_who_listens_at_a_peers_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let connect = async |owners: Owners| {
            let (connected, _accepted) =
                tokio::join!(owners.connect("127.0.0.1", port), listener.accept());
            connected
        };
        connect(Owners::of_process()).await.unwrap();
        let error = connect(others()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
        assert!(error.to_string().contains("server.peer.tls"), "{error}");
    }

    #[tokio::test]
    async fn a_start_that_cannot_work_with_its_seeds_names_the_setting() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, mut config) = (listener.local_addr().unwrap(), Config::default());
        others().check_seeds(&config, address).await.unwrap();
        config.cluster.seeds = format!("2@{address},3@localhost:1");
        let owners = Owners::of_process();
        owners.check_seeds(&config, address).await.unwrap();
        let error = others().check_seeds(&config, address).await.unwrap_err();
        assert!(error.to_string().contains("server.peer.tls"), "{error}");
        config.server.peer.tls = true;
        config.server.peer.connect_plaintext = true;
        let error = others().check_seeds(&config, address).await.unwrap_err();
        assert!(
            error.to_string().contains("until the last round"),
            "{error}"
        );
    }

    #[tokio::test]
    async fn the_local_socket_refuses_and_audits_a_stranger() {
        let folder = tempfile::tempdir().unwrap();
        let (path, file) = (folder.path().join("socket"), folder.path().join("audit"));
        let dropped = IntCounter::new("dropped", "dropped").unwrap();
        let audit = Audit::open(&file, false, Clock::default(), dropped).unwrap();
        let (limits, stop) = (
            HalfOpenLimits::of(&Config::default().server),
            CancellationToken::new(),
        );
        let mut listener = Listener::new("local", 1, limits, stop.clone())
            .bind_local(&path, others(), &audit)
            .unwrap();
        let mut stranger = UnixStream::connect(&path).await.unwrap();
        let end = tokio::select! {
            _ = listener.next() => panic!("the stranger got in"),
            end = stranger.read_u8() => end,
        };
        assert_eq!(end.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        stop.cancel();
        audit.run(stop).await;
        let line: serde_json::Value = std::fs::read_to_string(file).unwrap().parse().unwrap();
        assert_eq!(line["cause"], "system_user");
        assert_eq!(line["uid"], rustix::process::geteuid().as_raw().to_string());
    }
}
