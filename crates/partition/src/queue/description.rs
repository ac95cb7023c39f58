//! What a queue can deliver, and why it cannot.

use highwater_proto::v1::{QueueObstacle, QueueState};
use highwater_storage::Offset;
use highwater_topic::ShareConfig;

use super::Queues;
use super::progress::Queue;
use super::run::{Run, count};

const NO_ROOM_FOR_DEAD_LETTERS: &str = "the queue keeps as many dead letters as it may: replay or \
                                        discard them with `highwater queue dead`";

/// What a take may get from a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Supply {
    /// At most so many records. With 0, asking is of no use.
    pub records: u64,
    /// When the next waiting record is due, if that is still to come. `i64::MAX`: not known.
    pub due_ms: Option<i64>,
}

impl Queue {
    pub(super) fn free_locks(&self, config: &ShareConfig) -> u64 {
        u64::from(config.max_locks).saturating_sub(self.unfinished.counts().locked)
    }

    /// Whether it must read the keys of unfinished records before it can deliver in key order.
    pub(super) fn lacks_keys(&self, config: &ShareConfig) -> bool {
        config.orders_by_key && self.unfinished.counts().of_unknown_keys > 0
    }

    /// When the first waiting or deferred record is due that is not due at `now_ms`.
    fn next_due_ms(&self, now_ms: Option<i64>) -> Option<i64> {
        let is_later = |due_ms: &i64| Some(*due_ms) > now_ms;
        let mut waiting = self.unfinished.waiting().map(|(due_ms, _)| due_ms);
        let deferred = self.deferred.due_times().find(is_later);
        waiting.find(is_later).into_iter().chain(deferred).min()
    }
}

impl Queues {
    /// What `queue` has for a group that reads up to `end`. It is cheap, and may promise too much.
    pub fn supply(
        &self,
        queue: &Queue,
        config: &ShareConfig,
        end: Offset,
        now_ms: impl FnOnce() -> Option<i64>,
    ) -> Supply {
        let counts = queue.unfinished.counts();
        let mut records = counts.ready;
        if queue.next < end {
            let room = self.capacity_of(queue).saturating_sub(queue.weight());
            records += count(&(queue.next..end)).min(room);
        }
        if !config.orders_by_key {
            records += counts.blocked;
        }
        if queue.lacks_keys(config) {
            records += counts.of_unknown_keys;
        }
        let waiting = counts.waiting + queue.deferred.records();
        let mut due_ms = queue.next_due_ms(None);
        if queue.unfinished.paused().next().is_some() {
            // Only the leader's deadlines know when a pause without a time of day is over.
            (records, due_ms) = (records + waiting, Some(i64::MAX));
        } else if due_ms.take_if(|due_ms| Some(*due_ms) <= now_ms()).is_some() {
            records += waiting;
        }
        Supply {
            records: records.min(queue.free_locks(config)),
            due_ms,
        }
    }

    /// Where `queue` stands, with so many `unread` records after those that it has looked at.
    /// `is_dead_letter_failing` is the leader's word, and `max_entries` that of its last
    /// [`Moment`](super::Moment).
    pub fn describe(
        &self,
        queue: &Queue,
        config: &ShareConfig,
        (unread, now_ms): (u64, Option<i64>),
        is_dead_letter_failing: bool,
        max_entries: u64,
    ) -> QueueState {
        let (counts, totals) = (queue.unfinished.counts(), queue.totals);
        let is_due = |(due_ms, _): &(i64, &Run)| Some(*due_ms) <= now_ms;
        let due = queue.unfinished.waiting().take_while(is_due);
        let due: u64 = due.map(|(_, run)| run.records()).sum();
        // Of a block that is due, one record at least is.
        let due_blocks = (queue.deferred.due_times()).take_while(|it| Some(*it) <= now_ms);
        let due = due + due_blocks.count() as u64;
        let waiting = counts.waiting + queue.deferred.records() - due;
        let ready = counts.ready + due;
        let is_full =
            queue.weight() >= self.capacity_of(queue) || queue.entries(config) >= max_entries;
        let lacks_room = counts.dead > 0
            && config.dead_letter_topic.is_none()
            && queue.dead_letters.weight() >= self.room_of(queue).dead_letters;
        let obstacle = if lacks_room || (is_dead_letter_failing && counts.dead > 0) {
            QueueObstacle::DeadLetterBlocked
        } else if ready + unread > 0 && queue.free_locks(config) == 0 {
            QueueObstacle::LocksFull
        } else if ready > 0 || (unread > 0 && !is_full) {
            QueueObstacle::Unspecified
        } else if unread > 0 {
            QueueObstacle::QueueFull
        } else if counts.blocked > waiting {
            QueueObstacle::KeyBlocked
        } else if waiting > 0 {
            QueueObstacle::BackingOff
        } else {
            QueueObstacle::Unspecified
        };
        let oldest = queue.unfinished.first();
        QueueState {
            start_offset: queue.start().0,
            next_offset: queue.next.0,
            initial_offset: queue.initial.0,
            available: ready + unread,
            locked: counts.locked,
            waiting,
            blocked: counts.blocked,
            dead: counts.dead,
            lost: totals.lost,
            accepted: totals.accepted,
            rejected: totals.rejected,
            exhausted: totals.exhausted,
            oldest_delivery_count: oldest.map_or(0, |run| run.state.deliveries),
            obstacle: obstacle.into(),
            blocking_offset: queue.unfinished.blocking().map_or(0, |offset| offset.0),
            next_due_ms: queue.next_due_ms(now_ms),
            dead_letters: queue.dead_letter_count(),
            dead_letter_error: if lacks_room {
                NO_ROOM_FOR_DEAD_LETTERS.to_owned()
            } else {
                String::new()
            },
            reads_committed: config.reads_committed(queue.is_native),
            ..QueueState::default()
        }
    }
}
