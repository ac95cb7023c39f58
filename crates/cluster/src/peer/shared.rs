//! State that all parts of the peer layer share.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use futures::future::BoxFuture;
use highwater_consensus::{
    self as raft, GroupId, LogCopyProgress, PeerMessage, Pull, Pulled, ReplicaId, ShardOperation,
    Shards, Source, SourceRefusal,
};
use highwater_machines::GroupMachine;
use highwater_net::Owners;
use highwater_net::metrics;
use highwater_net::tls::Tls;
use highwater_proto::internal::v1::{DescribeResponse, Heartbeat, ShardPulse};
use highwater_proto::{BrokerId, CollectTree as _};
use highwater_storage::mutex::lock;
use highwater_storage::{Offset, RaftIndex, SlowKind, SlowLog, StagedFrom, Staging};
use prometheus::IntCounter;
use tokio::sync::{Semaphore, mpsc, watch};
use tracing::{debug, info, warn};

use super::bucket::BucketState;
use super::duplicates::Runs;
use super::leaders::LeaderTable;
use super::liveness::{Cause, Change, Liveness, Pulse};
use super::local_broker::{Identity, Sender, uuid_bytes};
use super::log_copy::Throttle;
use super::outbox::Outbox;
use super::routes::Routes;
use super::strangers::Strangers;
use super::{outbox, wire};
use crate::trusted_clock::TrustedClock;

/// The groups of this broker, as other brokers see them.
pub trait Groups: Send + Sync + 'static {
    /// Delivers a message to its group, or drops it.
    fn deliver(&self, message: PeerMessage);

    /// The broker of these replicas is down, so their followers have no leader.
    fn lose_leaders(&self, replicas: HashSet<ReplicaId>);

    /// The broker of these replicas is back.
    fn greet_members(&self, replicas: HashSet<ReplicaId>);

    /// Where a wait for another broker is recorded.
    fn slow_log(&self) -> SlowLog;

    /// Reports their progress.
    fn pulse(&self) -> Pulse;

    /// Asks a replica for the log that a peer pulls, up to `upto`.
    fn source(
        &self,
        group: GroupId,
        replica: ReplicaId,
        to: ReplicaId,
        upto: RaftIndex,
        offloaded: Offset,
    ) -> Asked<'_, Result<Source, SourceRefusal>>;

    /// Prepares to receive frames for a replica.
    fn stage(
        &self,
        group: GroupId,
        replica: ReplicaId,
        from: StagedFrom,
    ) -> Asked<'_, Result<Staging, raft::Error>>;

    /// All frames of a pull are there.
    fn pulled(&self, pulled: Pulled);

    /// Bytes of entries that were written to logs here since the start. What is copied from other
    /// brokers is not among them.
    fn written_bytes(&self) -> u64;

    /// A replica on another broker is copying the log.
    fn log_copy_progressed(&self, group: GroupId, to: ReplicaId, progress: LogCopyProgress);

    /// A replica on another broker cannot copy the log with the snapshot that it was sent.
    fn log_copy_failed(&self, group: GroupId, to: ReplicaId);
}

/// A call of [`Shards::ask`], boxed so that [`Groups`] can be a trait object.
pub(crate) type Asked<'a, T> = BoxFuture<'a, Result<T, raft::Error>>;

impl Groups for Shards<GroupMachine> {
    fn deliver(&self, message: PeerMessage) {
        self.send_message(message);
    }

    fn lose_leaders(&self, replicas: HashSet<ReplicaId>) {
        let replicas = Arc::new(replicas);
        let lost = self.broadcast(|| ShardOperation::LeadersLost {
            replicas: Arc::clone(&replicas),
        });
        if let Err(error) = lost {
            warn!(
                %error,
                "some groups wait for their election timeout before they replace a leader that is \
                 gone"
            );
        }
    }

    fn slow_log(&self) -> SlowLog {
        Self::slow_log(self).clone()
    }

    fn greet_members(&self, replicas: HashSet<ReplicaId>) {
        let replicas = Arc::new(replicas);
        let greeted = self.broadcast(|| ShardOperation::MembersBack {
            replicas: Arc::clone(&replicas),
        });
        if let Err(error) = greeted {
            warn!(%error, "some groups were not told that a broker is back");
        }
    }

    fn pulse(&self) -> Pulse {
        let shards = self.counters().iter().map(|shard| ShardPulse {
            turns: shard.turns(),
            is_ticking: shard.is_ticking(),
        });
        let sync_age = self.stalled_for().unwrap_or_default();
        Pulse {
            shards: shards.collect(),
            sync_age_ms: u64::try_from(sync_age.as_millis()).unwrap_or(u64::MAX),
            is_leaving: false,
            is_stopping: false,
            is_full: false,
            reads_bucket: false,
            time_ms: 0,
        }
    }

    fn written_bytes(&self) -> u64 {
        self.counters()
            .iter()
            .map(|shard| shard.entry_bytes())
            .sum()
    }

    fn source(
        &self,
        group: GroupId,
        replica: ReplicaId,
        to: ReplicaId,
        upto: RaftIndex,
        offloaded: Offset,
    ) -> Asked<'_, Result<Source, SourceRefusal>> {
        Box::pin(self.ask(group, move |answer| ShardOperation::Source {
            group,
            replica,
            to,
            upto,
            offloaded,
            answer,
        }))
    }

    fn stage(
        &self,
        group: GroupId,
        replica: ReplicaId,
        from: StagedFrom,
    ) -> Asked<'_, Result<Staging, raft::Error>> {
        Box::pin(self.ask(group, move |answer| ShardOperation::Stage {
            group,
            replica,
            from,
            answer,
        }))
    }

    fn pulled(&self, pulled: Pulled) {
        let group = pulled.group();
        tell(self, group, ShardOperation::LogCopied(pulled));
    }

    fn log_copy_progressed(&self, group: GroupId, to: ReplicaId, progress: LogCopyProgress) {
        let progress = ShardOperation::LogCopyProgress {
            group,
            to,
            progress,
        };
        tell(self, group, progress);
    }

    fn log_copy_failed(&self, group: GroupId, to: ReplicaId) {
        tell(self, group, ShardOperation::LogCopyFailed { group, to });
    }
}

fn tell(shards: &Shards<GroupMachine>, group: GroupId, operation: ShardOperation<GroupMachine>) {
    if let Err(error) = shards.operate(group, operation) {
        debug!(group = group.0, %error, "a replica copy lost an event and restarts");
    }
}

/// The outbox of each peer.
pub(super) type Outboxes = HashMap<BrokerId, Arc<Outbox>>;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) identity: Identity,
    pub(super) strangers: Strangers,
    pub(super) runs: Runs,
    pub(super) routes: Routes,
    pub(super) tls: Option<Tls>,
    /// The system users to whom it connects without TLS; `None`: any.
    pub(super) owners: Option<Owners>,
    pub(super) clock: Arc<TrustedClock>,
    /// Whether most brokers disagree with this broker's clock.
    pub(super) is_clock_wrong: AtomicBool,
    pub(super) bucket: BucketState,
    pub(super) leaders: Arc<LeaderTable>,
    pub(super) outboxes: ArcSwap<Outboxes>,
    pub(super) outbox_limits: outbox::Limits,
    pub(super) message_limits: wire::Limits,
    pub(super) up: watch::Sender<Arc<BTreeSet<BrokerId>>>,
    /// Whether this broker is about to stop.
    pub(super) is_stopping: AtomicBool,
    /// Whether its disk has no room for records.
    pub(super) is_full: AtomicBool,
    /// Whether it had none a moment ago.
    pub(super) was_full: AtomicBool,
    /// Whether a peer was up and had no room at the last tick.
    pub(super) is_peer_full: AtomicBool,
    pub(super) metrics: metrics::Peers,
    pub(super) lost: Lost,
    pub(super) began: Instant,
    /// Log copies requested by local replicas.
    pub(super) wanted: mpsc::Sender<Pull>,
    /// Concurrency and rate limits for log copies that peers pull from this broker.
    pub(super) givers: Arc<Semaphore>,
    pub(super) giving: Throttle,
    /// The same for the logs that this broker pulls.
    pub(super) taking: Throttle,
    pub(super) liveness: Mutex<Liveness>,
}

/// Counters of messages that were not sent.
#[derive(Debug)]
pub(super) struct Lost {
    pub(super) queue: IntCounter,
    pub(super) route: IntCounter,
    pub(super) form: IntCounter,
}

impl Lost {
    pub(super) fn new(metrics: &metrics::Peers) -> Self {
        let counter = |cause: &str| metrics.lost.with_label_values(&[cause]);
        Self {
            queue: counter("queue"),
            route: counter("route"),
            form: counter("form"),
        }
    }
}

impl Shared {
    /// This broker's identity, and whether it has heard of a cluster while it belongs to none.
    pub(super) fn describe(&self) -> DescribeResponse {
        let described = self.identity.describe();
        let callers = self.strangers.callers();
        match callers.first() {
            Some(caller) if described.cluster_id.is_empty() => DescribeResponse {
                heard_cluster_id: uuid_bytes(caller.cluster_id),
                heard_broker_id: caller.broker.0,
                is_hearing: caller.is_calling,
                ..described
            },
            _ => described,
        }
    }

    /// Handles a heartbeat.
    pub(super) fn heard(&self, sender: &Sender, beat: Heartbeat, groups: &dyn Groups) {
        let now_ms = self.now_ms();
        if beat.time_ms != 0 {
            let ahead_ms = self.clock.heard(sender.broker, beat.time_ms);
            let broker = sender.broker.to_string();
            let difference = self.metrics.clock_differences.with_label_values(&[broker]);
            difference.set(ahead_ms / 1_000);
        }
        let change = self
            .liveness()
            .heard(sender.broker, sender.run_id, beat, now_ms);
        self.tell(change, groups);
    }

    /// Sends heartbeats and detects silent peers. Call it once per interval.
    pub(super) fn tick(&self, groups: &dyn Groups) {
        let is_leaving = [
            &self.is_stopping,
            &self.is_clock_wrong,
            &self.was_full,
            &self.bucket.is_lacking,
        ];
        let pulse = Pulse {
            is_leaving: is_leaving.iter().any(|why| why.load(Ordering::Relaxed)),
            is_stopping: self.is_stopping.load(Ordering::Relaxed),
            is_full: self.is_full.load(Ordering::Relaxed),
            reads_bucket: self.bucket.is_readable.load(Ordering::Relaxed),
            time_ms: self.clock.untrusted_ms(),
            ..groups.pulse()
        };
        let now_ms = self.now_ms();
        let (beats, changes) = self.liveness().tick(&pulse, now_ms);
        let is_peer_full = self.liveness().full().next().is_some();
        self.is_peer_full.store(is_peer_full, Ordering::Relaxed);
        let outboxes = self.outboxes.load();
        for (broker, beat) in beats {
            if let Some(outbox) = outboxes.get(&broker) {
                outbox.beat(beat);
            }
        }
        self.tell(changes, groups);
    }

    /// Publishes liveness changes, first to the groups so that they can elect leaders.
    pub(super) fn tell(&self, changes: impl IntoIterator<Item = Change>, groups: &dyn Groups) {
        let mut has_changed = false;
        for change in changes {
            has_changed = true;
            let (broker, is_up) = match change {
                Change::Up(broker) => {
                    groups.greet_members(self.routes.replicas_on(broker));
                    info!(%broker, "broker is up");
                    (broker, true)
                }
                Change::Down(broker, cause) => {
                    groups.lose_leaders(self.routes.replicas_on(broker));
                    warn!(%broker, %cause, "broker is down");
                    self.record_silence(broker, &groups.slow_log());
                    let labels = [&broker.to_string(), label(cause)];
                    self.metrics.downs.with_label_values(&labels).inc();
                    (broker, false)
                }
            };
            let gauge = self.metrics.up.with_label_values(&[broker.to_string()]);
            gauge.set(i64::from(is_up));
        }
        if has_changed {
            let up = Arc::new(self.liveness().up().collect_tree());
            self.up.send_replace(up);
        }
    }

    /// Records how long the partitions of a broker that fell silent waited for their elections.
    fn record_silence(&self, broker: BrokerId, slow_log: &SlowLog) {
        let mut missing = self.missing().into_iter();
        if let Some((_, Cause::Silent, unheard_ms)) = missing.find(|(one, ..)| *one == broker) {
            let detail = || format!("broker {broker} was silent and counts as down");
            slow_log.record(SlowKind::Peer, Duration::from_millis(unheard_ms), detail);
        }
    }

    /// See [`Liveness::missing`].
    pub(super) fn missing(&self) -> Vec<(BrokerId, Cause, u64)> {
        let now_ms = self.now_ms();
        self.liveness().missing(now_ms)
    }

    /// A panic while the lock was held leaves each broker's state whole.
    pub(super) fn liveness(&self) -> MutexGuard<'_, Liveness> {
        lock(&self.liveness)
    }

    pub(super) fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

fn label(cause: Cause) -> &'static str {
    match cause {
        Cause::Silent => "silent",
        Cause::Deaf => "deaf",
        Cause::Restarted => "restarted",
        Cause::DiskStalled => "disk",
        Cause::ShardStalled => "shard",
        Cause::Gone => "gone",
    }
}
