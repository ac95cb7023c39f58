//! What readers see of a partition without asking its shard.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use highwater_consensus::ReplicaId;
use highwater_consensus::machine::Role;
use highwater_proto::loss::{Loss, Losses};
use highwater_storage::sync::{
    ArcSwap, ArcSwapOption, AtomicBool, AtomicU64, AtomicUsize, Mutex, Ordering,
};
use highwater_storage::{Offset, Term};
use highwater_topic::TopicConfig;
use tokio::sync::Notify;

use super::compaction::{self, DeleteHorizon};
use super::leaderless::Leaderless;
use super::leaderships::Leaderships;
use super::log::Searches;
use super::marks::TimeMarks;
use super::producer_limits::{NoRoom, ProducerCount, ProducerLimits};
use super::queue::Queues;
use super::queue_notes::QueueNotes;
use super::remote::{Object, Remote};
use super::state::State;
use super::transactions::TransactionView;
use super::watchers::{Watch, Watcher, Watchers};

/// The replica's role, as readers see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionRole {
    /// Leads `term` and serves. Fetches, produces and offset queries are answered.
    Serving {
        /// The term it leads, which is the leader epoch.
        term: Term,
    },
    /// Leads `term` but has not applied its own no-op yet: readers wait or come back.
    Opening {
        /// The term it leads.
        term: Term,
    },
    /// Follows, or looks for a leader.
    Following {
        /// The newest term it knows.
        term: Term,
        /// The leader of that term where known.
        leader: Option<ReplicaId>,
    },
    /// The log failed or is damaged. Nothing is acknowledged.
    Quarantined,
}

impl PartitionRole {
    /// Whether it leads and serves.
    #[must_use]
    pub fn is_serving(self) -> bool {
        matches!(self, Self::Serving { .. })
    }

    /// Whether it has no leader that serves but may get one: it elects, or has not needed a leader
    /// since the start.
    #[must_use]
    pub fn is_opening(self) -> bool {
        matches!(
            self,
            Self::Opening { .. } | Self::Following { leader: None, .. }
        )
    }
}

/// A recorded object that is not in the bucket, or not as it was written.
#[derive(Clone, Debug)]
pub struct LostObject {
    /// Which.
    pub object: Object,
    /// What was found.
    pub reason: String,
}

const SERVING: u64 = 0;
const OPENING: u64 = 1;
const FOLLOWING: u64 = 2;
const QUARANTINED: u64 = 3;
const KIND_BITS: u32 = 2;
/// Raft replica ids are never 0.
const NO_LEADER: u64 = 0;

/// What readers see of a partition.
///
/// Only the shard writes, at the end of a turn; readers load the role before the offsets. High
/// watermark and log start never decrease, and `log_start <= high_watermark` holds for a reader
/// that loads the log start first.
#[derive(Debug)]
pub struct PartitionShared {
    /// The role in the low bits and the term above, so that readers load both atomically.
    role: AtomicU64,
    leader: AtomicU64,
    /// Since when no leader is known. Locked only when that changes or is queried.
    leaderless: Leaderless,
    high_watermark: AtomicU64,
    last_stable_offset: AtomicU64,
    transactions: ArcSwap<TransactionView>,
    log_start: AtomicU64,
    log_end: AtomicU64,
    remembered_producers: AtomicUsize,
    evicted_producers: AtomicUsize,
    is_short: AtomicBool,
    is_deleted: AtomicBool,
    losses: ArcSwap<Losses>,
    /// The loss epoch of the state that the replica started with.
    first_loss_epoch: AtomicU64,
    marks: ArcSwap<TimeMarks>,
    delete_horizon: ArcSwap<DeleteHorizon>,
    remote: ArcSwap<Remote>,
    evicted_below: AtomicU64,
    queues: ArcSwap<Queues>,
    /// By group. Written by feeders, requests and retention.
    queue_notes: Mutex<BTreeMap<Arc<str>, QueueNotes>>,
    /// Written by those who read the bucket.
    lost_object: ArcSwapOption<LostObject>,
    /// Written by the cleaner.
    compaction: ArcSwapOption<compaction::Status>,
    pub(super) searches: Searches,
    config: ArcSwap<TopicConfig>,
    leaderships: Arc<Leaderships>,
    watchers: Arc<Watchers>,
    led_records: Arc<AtomicU64>,
}

impl PartitionShared {
    /// A partition of which nothing is known yet. `leaderships` hears of its changes of leader and
    /// term.
    pub fn new(config: Arc<TopicConfig>, leaderships: Arc<Leaderships>) -> Self {
        Self {
            role: AtomicU64::new(FOLLOWING),
            leader: AtomicU64::new(NO_LEADER),
            leaderless: Leaderless::new(),
            high_watermark: AtomicU64::new(0),
            last_stable_offset: AtomicU64::new(0),
            transactions: ArcSwap::default(),
            log_start: AtomicU64::new(0),
            log_end: AtomicU64::new(0),
            remembered_producers: AtomicUsize::new(0),
            evicted_producers: AtomicUsize::new(0),
            is_short: AtomicBool::new(false),
            is_deleted: AtomicBool::new(false),
            losses: ArcSwap::default(),
            first_loss_epoch: AtomicU64::new(0),
            marks: ArcSwap::default(),
            delete_horizon: ArcSwap::default(),
            remote: ArcSwap::default(),
            evicted_below: AtomicU64::new(0),
            queues: ArcSwap::default(),
            queue_notes: Mutex::default(),
            lost_object: ArcSwapOption::default(),
            compaction: ArcSwapOption::default(),
            searches: Searches::default(),
            config: ArcSwap::new(config),
            leaderships,
            watchers: Arc::default(),
            led_records: Arc::default(),
        }
    }

    /// Adds the records that it commits as the leader to `count`, which outlives the replica.
    #[must_use]
    pub fn counting_in(self, count: Arc<AtomicU64>) -> Self {
        Self {
            led_records: count,
            ..self
        }
    }

    /// The value of that count.
    pub fn led_records(&self) -> u64 {
        self.led_records.load(Ordering::Relaxed)
    }

    /// The replica's role. The leader is only a hint: it may belong to a newer term.
    pub fn role(&self) -> PartitionRole {
        let word = self.role.load(Ordering::SeqCst);
        let term = Term(word >> KIND_BITS);
        match word & ((1 << KIND_BITS) - 1) {
            SERVING => PartitionRole::Serving { term },
            OPENING => PartitionRole::Opening { term },
            FOLLOWING => {
                let leader = self.leader.load(Ordering::Relaxed);
                let leader = (leader != NO_LEADER).then_some(ReplicaId(leader));
                PartitionRole::Following { term, leader }
            }
            _ => PartitionRole::Quarantined,
        }
    }

    /// For how long the replica has known no leader; `None` while it leads, knows the leader, or is
    /// quarantined.
    pub fn leaderless_for(&self) -> Option<Duration> {
        self.leaderless.unknown_for()
    }

    /// Notes that something waits for a leader, if none is known.
    pub fn note_leader_wanted(&self) {
        self.leaderless.note_wanted();
    }

    /// For how long that has been in vain. An only replica becomes the leader on demand, so this
    /// tells one that cannot from one that is idle.
    pub fn leader_wanted_for(&self) -> Option<Duration> {
        self.leaderless.wanted_for()
    }

    /// First offset that is not committed and applied.
    pub fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::SeqCst))
    }

    /// The offset below which all transactions have ended. It lies between the log start and the
    /// high watermark for a reader that loads the three in that order.
    pub fn last_stable_offset(&self) -> Offset {
        Offset(self.last_stable_offset.load(Ordering::SeqCst))
    }

    /// The open and aborted transactions. They are at least as new as any offset loaded before.
    pub fn transactions(&self) -> Arc<TransactionView> {
        self.transactions.load_full()
    }

    /// How many producers the replica holds.
    pub fn producer_count(&self) -> ProducerCount {
        ProducerCount {
            remembered: self.remembered_producers.load(Ordering::Relaxed),
            evicted: self.evicted_producers.load(Ordering::Relaxed),
        }
    }

    /// Why the replica refuses new producers, if it leads and does so for longer than a write
    /// takes.
    pub fn producer_refusal(&self, limits: &ProducerLimits) -> Option<NoRoom> {
        let in_transactions = self.transactions.load().open.len();
        let refusal = limits.refusal(self.producer_count(), in_transactions);
        refusal.filter(|_| self.role().is_serving())
    }

    /// First offset held.
    pub fn log_start(&self) -> Offset {
        Offset(self.log_start.load(Ordering::SeqCst))
    }

    /// The offset after everything that this replica, as a leader, has proposed; at least the high
    /// watermark.
    pub fn log_end(&self) -> Offset {
        let log_end = Offset(self.log_end.load(Ordering::Relaxed));
        log_end.max(self.high_watermark())
    }

    /// Whether the replica has stopped before records that may be committed, so that its high
    /// watermark is not the partition's end.
    pub fn is_short(&self) -> bool {
        self.is_short.load(Ordering::SeqCst)
    }

    /// The offsets that were skipped because their records may be lost. They are at least as new as
    /// any offset loaded before.
    pub fn losses(&self) -> Arc<Losses> {
        self.losses.load_full()
    }

    /// The latest loss, if the replica has learned of it since its start.
    pub fn recent_loss(&self) -> Option<Loss> {
        let losses = self.losses.load();
        let is_recent = losses.epoch() != self.first_loss_epoch.load(Ordering::Relaxed);
        losses.latest().filter(|_| is_recent).cloned()
    }

    pub(super) fn set_first_loss_epoch(&self, epoch: u64) {
        self.first_loss_epoch.store(epoch, Ordering::Relaxed);
    }

    /// Whether its topic was deleted.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::SeqCst)
    }

    /// Notes that its topic was deleted, and tells its readers.
    pub fn set_deleted(&self) {
        self.is_deleted.store(true, Ordering::SeqCst);
        self.watchers.wake();
    }

    pub(super) fn set_short(&self) {
        self.is_short.store(true, Ordering::SeqCst);
    }

    /// When the records were in the log.
    pub fn marks(&self) -> Arc<TimeMarks> {
        self.marks.load_full()
    }

    /// Which tombstones may be removed.
    pub fn delete_horizon(&self) -> Arc<DeleteHorizon> {
        self.delete_horizon.load_full()
    }

    /// What is in object storage. It is at least as new as anything loaded before.
    pub fn remote(&self) -> Arc<Remote> {
        self.remote.load_full()
    }

    /// The offset below which this replica leaves the records to object storage.
    pub fn evicted_below(&self) -> Offset {
        Offset(self.evicted_below.load(Ordering::SeqCst))
    }

    pub(super) fn set_evicted_below(&self, offset: Offset) {
        self.evicted_below.store(offset.0, Ordering::SeqCst);
    }

    /// Whether this replica needs object storage to serve some of its records.
    pub fn needs_remote(&self) -> bool {
        let moved_below = self.transactions.load().moved_below;
        self.evicted_below().max(moved_below) > self.log_start()
    }

    /// The object that was last found lost, unless its records are trimmed.
    pub fn lost_object(&self) -> Option<Arc<LostObject>> {
        let lost = self.lost_object.load_full();
        lost.filter(|lost| lost.object.span.offsets.end > self.log_start())
    }

    /// Notes that an object is lost, or with `None` that it is back.
    pub fn set_lost_object(&self, lost: Option<LostObject>) {
        self.lost_object.store(lost.map(Arc::new));
    }

    /// Wakes the readers, because what they wait for in object storage has come or failed.
    pub fn wake_readers(&self) {
        self.watchers.wake();
    }

    /// The queues. They lie within any offsets that are loaded afterwards.
    pub fn queues(&self) -> Arc<Queues> {
        self.queues.load_full()
    }

    /// What this replica has noted about the queue of a group.
    pub fn queue_notes(&self, group: &str) -> QueueNotes {
        let notes = self.queue_notes.lock();
        let notes = notes.unwrap_or_else(PoisonError::into_inner);
        notes.get(group).cloned().unwrap_or_default()
    }

    /// Changes these notes.
    pub fn note_queue<T>(&self, group: &Arc<str>, change: impl FnOnce(&mut QueueNotes) -> T) -> T {
        let notes = self.queue_notes.lock();
        let mut notes = notes.unwrap_or_else(PoisonError::into_inner);
        change(notes.entry(Arc::clone(group)).or_default())
    }

    /// Drops the notes about queues that have been deleted.
    pub fn prune_queue_notes(&self) {
        let queues = self.queues();
        let notes = self.queue_notes.lock();
        let mut notes = notes.unwrap_or_else(PoisonError::into_inner);
        notes.retain(|group, _| queues.get(group).is_some());
    }

    /// What the cleaner last said of this replica.
    pub fn compaction(&self) -> Option<Arc<compaction::Status>> {
        self.compaction.load_full()
    }

    /// Publishes the compaction status; `None` if the replica is not compacted.
    pub fn set_compaction(&self, status: Option<compaction::Status>) {
        self.compaction.store(status.map(Arc::new));
    }

    /// The topic's configuration in force.
    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }

    /// Puts another configuration in force; decisions from the next on follow it.
    pub fn set_config(&self, config: Arc<TopicConfig>) {
        self.config.store(config);
    }

    /// Wakes `notify` after each change of role or of a published offset, until the watch is
    /// dropped. One `notify` may watch many partitions. Check the partition *after* registering:
    /// earlier changes do not wake it.
    pub fn watch(&self, notify: Arc<Notify>) -> Watch {
        self.watch_as(notify, 0)
    }

    /// The same for a watcher that tells its partitions apart by their tags.
    pub fn watch_as(&self, watcher: Arc<dyn Watcher>, tag: usize) -> Watch {
        self.watchers.add(watcher, tag)
    }

    pub(super) fn has_readers(&self) -> bool {
        self.watchers.were_there_lately()
    }

    /// Waits for a matching role and returns it; `None` at the deadline.
    pub async fn wait_until(
        &self,
        by: tokio::time::Instant,
        is_wanted: impl Fn(PartitionRole) -> bool,
    ) -> Option<PartitionRole> {
        let wanted = || Some(self.role()).filter(|role| is_wanted(*role));
        // Fast path: every fetch gets here, and most need not wait.
        if let Some(role) = wanted() {
            return Some(role);
        }
        let changed = Arc::new(Notify::new());
        let _watch = self.watch(Arc::clone(&changed));
        loop {
            if let Some(role) = wanted() {
                return Some(role);
            }
            let waited = tokio::time::timeout_at(by, changed.notified());
            waited.await.ok()?;
        }
    }

    /// Publishes the replica's role.
    pub fn set_role(&self, role: Role) {
        let (kind, term, leader) = match role {
            Role::Leader {
                term,
                serving: true,
            } => (SERVING, term, None),
            Role::Leader {
                term,
                serving: false,
            } => (OPENING, term, None),
            Role::Follower { term, leader } => (FOLLOWING, term, leader),
            Role::Quarantined => (QUARANTINED, Term(0), None),
        };
        let leader = leader.map_or(NO_LEADER, |leader| leader.0);
        let leader_before = self.leader.swap(leader, Ordering::Relaxed);
        let word = term.0 << KIND_BITS | kind;
        let word_before = self.role.swap(word, Ordering::SeqCst);
        if (word_before, leader_before) != (word, leader) {
            self.leaderless
                .set(kind == FOLLOWING && leader == NO_LEADER);
            self.watchers.wake();
            self.leaderships.changed();
        }
    }

    /// Shows readers the parts of the state that they hold by reference.
    pub(super) fn share(&self, state: &State) {
        fn update<T>(shown: &ArcSwap<T>, current: &Arc<T>) {
            if !Arc::ptr_eq(&shown.load(), current) {
                shown.store(Arc::clone(current));
            }
        }
        update(&self.losses, &state.losses);
        update(&self.marks, &state.marks);
        update(&self.remote, &state.remote);
        update(&self.transactions, state.transactions.view());
        update(&self.delete_horizon, &state.delete_horizon);
    }

    /// Shows readers the queues, after the offsets that these count on.
    pub(super) fn share_queues(&self, queues: &Arc<Queues>) {
        if !Arc::ptr_eq(&self.queues.load(), queues) {
            self.queues.store(Arc::clone(queues));
            self.watchers.tell(|it, tag| it.queues_changed(tag));
        }
    }

    pub(super) fn set_producer_count(&self, count: ProducerCount) {
        self.remembered_producers
            .store(count.remembered, Ordering::Relaxed);
        self.evicted_producers
            .store(count.evicted, Ordering::Relaxed);
    }

    pub(super) fn set_log_end(&self, log_end: Offset) {
        self.log_end.store(log_end.0, Ordering::Relaxed);
    }

    /// Shows readers what is applied. The high watermark goes first, so that the log start never
    /// passes it.
    pub(super) fn publish(&self, log_start: Offset, stable: Offset, high_watermark: Offset) {
        let before = self.high_watermark.swap(high_watermark.0, Ordering::SeqCst);
        debug_assert!(before <= high_watermark.0, "the high watermark went back");
        if before < high_watermark.0 && self.role().is_serving() {
            let records = self.losses.load().records_in(before..high_watermark.0);
            self.led_records.fetch_add(records, Ordering::Relaxed);
        }
        let stable_before = self.last_stable_offset.swap(stable.0, Ordering::SeqCst);
        debug_assert!(
            stable_before <= stable.0,
            "the last stable offset went back"
        );
        let start_before = self.log_start.swap(log_start.0, Ordering::SeqCst);
        debug_assert!(start_before <= log_start.0, "the log start went back");
        if before != high_watermark.0 || stable_before != stable.0 || start_before != log_start.0 {
            self.watchers.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::config;

    fn shared() -> PartitionShared {
        PartitionShared::new(Arc::new(config()), Arc::default())
    }

    /// Whether `notify` was woken since it was last asked.
    fn woken(notify: &Notify) -> bool {
        let mut waiting = std::pin::pin!(notify.notified());
        waiting.as_mut().enable()
    }

    #[test]
    fn the_time_without_a_leader_goes_on_over_terms_and_ends_with_a_leader() {
        let shared = shared();
        let follower = |term, leader: Option<u64>| Role::Follower {
            term: Term(term),
            leader: leader.map(ReplicaId),
        };
        let at_first = shared.leaderless_for().unwrap();
        shared.set_role(follower(3, None));
        let later = shared.leaderless_for().unwrap();
        assert!(later >= at_first);
        shared.set_role(follower(3, Some(7)));
        assert_eq!(shared.leaderless_for(), None);
        shared.set_role(follower(4, None));
        assert!(shared.leaderless_for().is_some());
        for role in [
            Role::Quarantined,
            Role::Leader {
                term: Term(5),
                serving: false,
            },
        ] {
            shared.set_role(role);
            assert_eq!(shared.leaderless_for(), None);
        }
    }

    #[test]
    fn readers_see_the_standing_with_its_term() {
        let shared = shared();
        let nobody = PartitionRole::Following {
            term: Term(0),
            leader: None,
        };
        assert_eq!(shared.role(), nobody);
        let leader = Some(ReplicaId(9));
        for (role, shown) in [
            (
                Role::Leader {
                    term: Term(3),
                    serving: false,
                },
                PartitionRole::Opening { term: Term(3) },
            ),
            (
                Role::Leader {
                    term: Term(3),
                    serving: true,
                },
                PartitionRole::Serving { term: Term(3) },
            ),
            (
                Role::Follower {
                    term: Term(4),
                    leader,
                },
                PartitionRole::Following {
                    term: Term(4),
                    leader,
                },
            ),
            (Role::Quarantined, PartitionRole::Quarantined),
        ] {
            shared.set_role(role);
            assert_eq!(shared.role(), shown);
        }
    }

    #[test]
    fn one_watcher_hears_of_many_partitions() {
        let partitions = [shared(), shared()];
        let notify = Arc::new(Notify::new());
        let watches: Vec<_> = partitions
            .iter()
            .map(|partition| partition.watch(Arc::clone(&notify)))
            .collect();
        assert!(!woken(&notify));
        for partition in &partitions {
            partition.publish(Offset(0), Offset(1), Offset(1));
            assert!(woken(&notify));
            partition.publish(Offset(0), Offset(1), Offset(1));
            assert!(!woken(&notify), "nothing changed");
            partition.publish(Offset(1), Offset(1), Offset(1));
            assert!(woken(&notify));
            partition.set_role(Role::Quarantined);
            assert!(woken(&notify));
        }
        drop(watches);
        partitions[0].publish(Offset(1), Offset(2), Offset(2));
        assert!(!woken(&notify));
    }

    #[test]
    fn dropping_one_watch_leaves_the_others() {
        let shared = shared();
        let notifies = [Arc::new(Notify::new()), Arc::new(Notify::new())];
        let first = shared.watch(Arc::clone(&notifies[0]));
        let _second = shared.watch(Arc::clone(&notifies[1]));
        drop(first);
        shared.publish(Offset(0), Offset(1), Offset(1));
        assert!(!woken(&notifies[0]));
        assert!(woken(&notifies[1]));
    }

    #[test]
    fn no_change_is_missed_by_a_reader_that_looks_after_it_registered() {
        let shared = Arc::new(shared());
        let writer = Arc::clone(&shared);
        let last = 20_000;
        let writing = std::thread::spawn(move || {
            for offset in 1..=last {
                writer.publish(Offset(0), Offset(offset), Offset(offset));
            }
        });
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        runtime.block_on(async {
            let mut seen = Offset(0);
            while seen < Offset(last) {
                let notify = Arc::new(Notify::new());
                let _watch = shared.watch(Arc::clone(&notify));
                if shared.high_watermark() == seen {
                    notify.notified().await;
                }
                seen = shared.high_watermark();
            }
        });
        writing.join().unwrap();
    }
}
