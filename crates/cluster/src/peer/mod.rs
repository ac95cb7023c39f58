//! Connections to other brokers, and their liveness.
//!
//! Each broker connects to every other broker. It sends on its outgoing connection and receives on
//! the incoming one. Each connection thus has one owner, which reconnects it, and brokers need not
//! agree on which side dials. A connection has two independent lanes (streams): *control* for
//! small, urgent messages (liveness, announcements, votes, heartbeats, responses) and *data* for
//! appends. Other modules use separate connections for calls and bulk reads ([`Peers::channel`]).
//!
//! - [`Routes`] says which broker holds a replica and where each broker is.
//! - `transport` routes a shard's outgoing messages to each broker's `outbox`, which drops messages
//!   when it is full.
//! - `connection` keeps the connection to one broker and empties its outbox into it; `supervisor`
//!   keeps the links.
//! - `incoming` checks what arrives and hands it to the shards. `wire` is the form of messages on
//!   the network, and `pieces` that of large snapshots.
//! - `speaker` checks a peer's claimed identity against its certificate, if TLS is on.
//! - `duplicates` refuses a second process for a broker that is running.
//! - `log_copy` transfers whole logs over separate calls, for replicas that start from scratch.
//! - `stopping` announces this broker's stop.
//! - `strangers` remembers brokers of other clusters that were met.
//! - `liveness` detects which brokers are up; `LeaderTable` tracks the leaders.
//!
//! Nothing here is persisted, and any message may be lost. Important ones are sent again by Raft,
//! with the next heartbeat, or after reconnecting.

mod bucket;
mod connection;
mod counting;
mod deleted_topics;
mod describe;
pub mod duplicates;
mod endpoint;
mod incoming;
mod leaders;
mod listener;
mod liveness;
mod local_broker;
mod log_copy;
mod outbox;
mod pieces;
mod room;
mod routes;
mod shared;
mod speaker;
mod stopping;
mod strangers;
mod supervisor;
#[cfg(test)]
mod tests;
mod transport;
mod wire;

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
pub use bucket::BucketCheck;
pub(crate) use counting::{CountedChannel, Counting};
pub use describe::describe;
pub use duplicates::RUNNING_AT;
use duplicates::Runs;
use endpoint::Way;
use futures::future::BoxFuture;
use highwater_config::Config;
use highwater_consensus::{NoPeers, PeerTransport, Pull};
use highwater_controller::ClusterView;
use highwater_net::metrics;
use highwater_net::tls::Tls;
use highwater_net::{Methods, Owners};
use highwater_partition::Leaderships;
use highwater_proto::internal::v1;
use highwater_proto::{ApiError, BrokerId, CollectTree as _, Reason, boxed};
use highwater_storage::mutex::lock;
use incoming::Incoming;
pub use leaders::LeaderTable;
pub use listener::serve;
use liveness::Liveness;
use local_broker::Identity;
pub use local_broker::LocalBroker;
pub use log_copy::Throttle;
use log_copy::{Pulls, PullsSpec};
pub use routes::{Address, PEER_LISTENER, Routes};
pub use shared::Groups;
use shared::{Lost, Shared};
pub use speaker::{check_member, check_speaker};
pub use strangers::Stranger;
use strangers::Strangers;
use supervisor::Supervisor;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use transport::Transport;
use uuid::Uuid;

use crate::trusted_clock::{Doubt, TrustedClock};

/// Maximum number of queued log copies. Further replicas are offered a snapshot again.
const MAX_WANTED: usize = 4096;
/// Bytes allowed in a lane message in addition to the largest entry.
const MESSAGE_ROOM_BYTES: usize = 4 << 20;

/// A handle for communicating with the other brokers. Clones share their state.
#[derive(Clone, Debug)]
pub struct Peers {
    shared: Arc<Shared>,
    channels: Arc<Channels>,
    counting: Counting,
    /// Log copies requested by local replicas, until a task takes the receiver.
    wanted: Arc<Mutex<Option<mpsc::Receiver<Pull>>>>,
    /// Logs that are pulled at once.
    pulls_at_once: usize,
    /// Whether peers can connect. If not, there are no peers and no state is kept for them.
    is_reachable: bool,
    /// Whether the port is fixed, so that peers may know it from an earlier run.
    is_known: bool,
}

/// Connections for calls, made when they are first used, by broker and with the address that each
/// leads to.
pub(crate) type Channels = Mutex<HashMap<BrokerId, (Address, CountedChannel)>>;

/// A broker that is down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    pub broker: BrokerId,
    /// Milliseconds since the last contact, or since startup if there was none.
    pub unheard_ms: u64,
    /// A human-readable reason why it counts as down.
    pub cause: String,
}

/// What [`Peers::new`] needs.
pub struct PeersSpec<'a> {
    /// The seeds and the limits.
    pub config: &'a Config,
    /// This broker's identity.
    pub me: LocalBroker,
    /// The cluster that it belongs to, if it does already.
    pub cluster_id: Option<Uuid>,
    /// Whether others can connect.
    pub is_reachable: bool,
    /// TLS for outgoing connections; `None` for plaintext.
    pub tls: Option<Tls>,
    /// The clock that is reported to peers and compared with theirs.
    pub clock: Arc<TrustedClock>,
    /// Counts the changes of leaders.
    pub leaderships: Arc<Leaderships>,
    /// The peer metrics.
    pub metrics: metrics::Peers,
}

impl Peers {
    /// Creates the handle. Initially it knows only the addresses of the seeds.
    pub fn new(spec: PeersSpec<'_>) -> Self {
        let routes = Routes::new(spec.me.broker, &spec.config.cluster.seeds());
        let cluster = &spec.config.cluster;
        let liveness = Liveness::new(
            spec.me.run_id,
            liveness::Limits {
                interval_ms: u64::from(cluster.heartbeat_interval_ms),
                missed: cluster.missed_heartbeats,
                stall_ms: u64::from(cluster.stall_timeout_ms),
            },
        );
        let raft = spec.config.to_raft();
        let (wanted, to_pull) = mpsc::channel(MAX_WANTED);
        let counting = Counting::new(spec.metrics.refused.clone());
        let shared = Shared {
            wanted,
            givers: Arc::new(Semaphore::new(cluster.seedings_given)),
            giving: Throttle::new(cluster.seeding_bytes_per_second),
            taking: Throttle::new(cluster.seeding_bytes_per_second),
            identity: Identity::new(spec.me, spec.cluster_id),
            strangers: Strangers::default(),
            runs: Runs::default(),
            routes,
            tls: spec.tls,
            owners: Owners::of_peers(spec.config),
            clock: spec.clock,
            is_clock_wrong: AtomicBool::new(false),
            bucket: bucket::BucketState::default(),
            leaders: Arc::new(LeaderTable::new(spec.leaderships)),
            outboxes: ArcSwap::default(),
            outbox_limits: outbox::Limits {
                messages: cluster.send_queue_messages,
                bytes: cluster.send_queue_bytes,
            },
            message_limits: wire::Limits {
                entry_bytes: raft.entry_bytes,
                snapshot_bytes: raft.snapshot_bytes,
            },
            up: watch::Sender::default(),
            is_stopping: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            was_full: AtomicBool::new(false),
            is_peer_full: AtomicBool::new(false),
            lost: Lost::new(&spec.metrics),
            metrics: spec.metrics,
            began: Instant::now(),
            liveness: Mutex::new(liveness),
        };
        Self {
            shared: Arc::new(shared),
            channels: Arc::default(),
            counting,
            wanted: Arc::new(Mutex::new(Some(to_pull))),
            pulls_at_once: cluster.seedings,
            is_reachable: spec.is_reachable,
            is_known: spec.is_reachable && has_fixed_port(spec.config),
        }
    }

    /// This broker's identity.
    pub fn me(&self) -> &LocalBroker {
        &self.shared.identity.me
    }

    /// The cluster that this broker belongs to; `None` before it founded or joined one.
    pub fn cluster_id(&self) -> Option<Uuid> {
        self.shared.identity.cluster_id()
    }

    /// Sets this broker's cluster, after which it connects to its peers. Returns false if it
    /// belongs to another cluster. The first image also sets the cluster.
    pub fn enter_cluster(&self, cluster_id: Uuid) -> bool {
        self.shared.identity.enter(cluster_id)
    }

    /// Sets the registration that this broker requests. Peers query it to verify a forwarded
    /// registration.
    pub fn set_registration(&self, registration: v1::Broker) {
        self.shared.identity.set_registration(registration);
    }

    /// How long peers from an earlier run have been able to connect; `None` if there can be no such
    /// peers.
    pub fn has_listened_for(&self) -> Option<Duration> {
        self.is_known.then(|| self.shared.began.elapsed())
    }

    /// The brokers of other clusters that have called this one since the start, those that still do
    /// first.
    pub fn callers(&self) -> Vec<Stranger> {
        self.shared.strangers.callers()
    }

    /// Records the cluster, if any, of the process that answered at the address of `broker`.
    pub fn note_answer(&self, broker: BrokerId, cluster_id: Option<Uuid>) {
        let own = self.cluster_id();
        // A broker without a cluster may be about to join that one.
        let other = cluster_id.filter(|id| own.is_some_and(|own| own != *id));
        self.shared.strangers.answered(broker, other);
    }

    /// The brokers whose addresses are answered by another cluster, with that cluster's id.
    pub fn answering_for_others(&self) -> Vec<(BrokerId, Uuid)> {
        self.shared.strangers.answering()
    }

    /// Which broker holds a replica, and where each is reached.
    pub fn routes(&self) -> &Routes {
        &self.shared.routes
    }

    /// The leader of each group that has replicas on other brokers, including groups led here.
    pub fn leaders(&self) -> &Arc<LeaderTable> {
        &self.shared.leaders
    }

    /// Changes the rate of log copies in each direction.
    pub fn set_seeding_rate(&self, bytes_per_second: u64) {
        self.shared.giving.set_rate(bytes_per_second);
        self.shared.taking.set_rate(bytes_per_second);
    }

    /// This broker's clock, which is compared with those of its peers.
    pub fn clock(&self) -> &TrustedClock {
        &self.shared.clock
    }

    /// Whether the other brokers agree on another time than this one's clock shows at the moment.
    pub fn is_clock_outvoted(&self) -> bool {
        self.clock().doubt().is_some_and(Doubt::is_outvoted)
    }

    /// Tells the other brokers whether this one's clock is wrong, so that they hand it no
    /// leadership.
    pub fn set_clock_wrong(&self, is_wrong: bool) {
        self.shared
            .is_clock_wrong
            .store(is_wrong, Ordering::Relaxed);
    }

    /// Whether most brokers disagree with this broker's clock.
    pub fn is_clock_wrong(&self) -> bool {
        self.shared.is_clock_wrong.load(Ordering::Relaxed)
    }

    /// Whether a peer last reported that it should get no leadership.
    pub fn is_leaving(&self, broker: BrokerId) -> bool {
        self.shared.liveness().is_leaving(broker)
    }

    /// The brokers that are down, as this one sees it.
    pub fn missing(&self) -> Vec<Missing> {
        let missing = self.shared.missing().into_iter();
        missing
            .map(|(broker, cause, unheard_ms)| Missing {
                broker,
                unheard_ms,
                cause: cause.to_string(),
            })
            .collect()
    }

    /// How long neither this broker nor, by their reports, any reachable peer has heard from
    /// `broker`. Zero for a broker that is not monitored yet.
    pub fn silence(&self, broker: BrokerId) -> Duration {
        Duration::from_millis(self.shared.liveness().silence_ms(broker))
    }

    /// The same, or how long `broker` reports that its disk or a shard has been stalled.
    pub fn outage(&self, broker: BrokerId) -> Duration {
        Duration::from_millis(self.shared.liveness().outage_ms(broker))
    }

    /// How long `broker` had been ending soon after each start when it was last down.
    pub(crate) fn crash_loop(&self, broker: BrokerId) -> Duration {
        Duration::from_millis(self.shared.liveness().crash_loop_ms(broker))
    }

    /// The other brokers that are up and are heard after this call. One that has just stopped still
    /// counts as up, and is waited for during some heartbeats.
    #[boxed]
    pub async fn confirmed_up(&self) -> BTreeSet<BrokerId> {
        const HEARTBEATS: usize = 10;
        let (since_ms, mut heard) = (self.shared.now_ms(), BTreeSet::new());
        let interval = Duration::from_millis(self.shared.liveness().interval_ms());
        for _ in 0..HEARTBEATS {
            tokio::time::sleep(interval).await;
            let liveness = self.shared.liveness();
            let is_heard = |id: &BrokerId| liveness.is_heard_after(*id, since_ms);
            heard = liveness.up().filter(is_heard).collect_tree();
            if heard.len() == liveness.up().count() {
                break;
            }
        }
        heard
    }

    /// Watches the set of peers that are up.
    pub fn liveness(&self) -> watch::Receiver<Arc<BTreeSet<BrokerId>>> {
        self.shared.up.subscribe()
    }

    /// A connection for calls to `broker`, opened by the first call. Calls fail while it is down.
    ///
    /// # Errors
    /// [`Reason::BrokerNotAvailable`] when it is not known where the broker is.
    pub fn channel(&self, broker: BrokerId) -> Result<CountedChannel, ApiError> {
        self.channel_among(&self.channels, broker)
    }

    /// The same from another set of connections.
    pub(crate) fn channel_among(
        &self,
        channels: &Channels,
        broker: BrokerId,
    ) -> Result<CountedChannel, ApiError> {
        let unknown = || {
            ApiError::new(
                Reason::BrokerNotAvailable,
                format!("the peer address of broker {broker} is unknown"),
            )
            .with("broker_id", broker)
        };
        let address = self.routes().address(broker).ok_or_else(unknown)?;
        let mut channels = lock(channels);
        match channels.get(&broker) {
            Some((known, channel)) if *known == address => Ok(channel.clone()),
            _ => {
                let way = Way::to(broker, &address, &self.shared);
                let channel = way.ok_or_else(unknown)?.connect_lazy();
                let channel = CountedChannel::new(channel, self.counting.clone());
                channels.insert(broker, (address, channel.clone()));
                Ok(channel)
            }
        }
    }

    /// A short-lived connection to `broker` at an unverified address. With TLS, calls fail unless
    /// the remote end is that broker.
    ///
    /// # Errors
    /// [`Reason::InvalidRequest`] if the address is invalid.
    pub fn channel_at(
        &self,
        broker: BrokerId,
        address: &Address,
    ) -> Result<CountedChannel, ApiError> {
        let way = Way::to(broker, address, &self.shared);
        let way = way.ok_or_else(|| {
            let problem =
                format!("broker {broker} advertises {address}, which is not a valid address");
            ApiError::new(Reason::InvalidRequest, problem)
        })?;
        Ok(CountedChannel::new(
            way.connect_lazy(),
            self.counting.clone(),
        ))
    }

    /// Creates the transport for one shard's messages.
    pub fn transport(&self) -> Box<dyn PeerTransport> {
        if self.is_reachable {
            Box::new(Transport::new(Arc::clone(&self.shared)))
        } else {
            Box::new(NoPeers)
        }
    }

    /// The peer services of this module. The caller may add others.
    pub fn services(&self, groups: Arc<dyn Groups>) -> Methods {
        let incoming = Incoming {
            shared: Arc::clone(&self.shared),
            groups,
            peers: self.clone(),
        };
        incoming.into_methods(self.message_bytes())
    }

    /// Counts what is inside messages that other brokers send to those services.
    pub fn counting(&self) -> Counting {
        self.counting.clone()
    }

    /// The maximum size of an incoming message.
    fn message_bytes(&self) -> usize {
        let limits = &self.shared.message_limits;
        limits.entry_bytes.max(pieces::WHOLE_BYTES) + MESSAGE_ROOM_BYTES
    }

    /// Connects to the peers in the cluster image and the routes, and monitors them until `stop`.
    pub fn run(
        self,
        groups: Arc<dyn Groups>,
        cluster: Arc<ClusterView>,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let interval_ms = self.shared.liveness().interval_ms();
        Box::pin(async move {
            let pulling = self.pull(Arc::clone(&groups), stop.clone());
            let supervisor = Supervisor::new(Arc::clone(&self.shared), groups);
            tokio::join!(supervisor.run(&cluster, interval_ms, stop), pulling);
        })
    }

    /// Runs the log copies that local replicas request, until `stop`.
    async fn pull(&self, groups: Arc<dyn Groups>, stop: CancellationToken) {
        let Some(wanted) = highwater_storage::mutex::lock(&self.wanted).take() else {
            return;
        };
        let pulls = Pulls::new(PullsSpec {
            peers: self.clone(),
            groups,
            at_once: self.pulls_at_once,
            message_bytes: self.message_bytes(),
        });
        pulls.run(wanted, stop).await;
    }
}

/// Whether brokers find this one at the same port after each start.
fn has_fixed_port(config: &Config) -> bool {
    let address = config.server.peer.address.parse::<SocketAddr>();
    address.is_ok_and(|address| address.port() != 0)
}
