//! What a queue can deliver, and why it cannot.

use highwater_proto::v1::{QueueObstacle, QueueState};
use highwater_storage::Offset;
use highwater_topic::ShareConfig;

use super::Queues;
use super::progress::Queue;
use super::run::{Run, count};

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

    /// How many more records it may look at. When order by key is switched on, the records go first
    /// whose keys are not known.
    pub(super) fn room_ahead(&self, config: &ShareConfig, capacity: u64) -> u64 {
        match config.orders_by_key && self.unfinished.counts().of_unknown_keys > 0 {
            true => 0,
            false => capacity.saturating_sub(self.weight()),
        }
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
            let room = queue.room_ahead(config, self.capacity_of(queue));
            records += count(&(queue.next..end)).min(room);
        }
        if !config.orders_by_key {
            records += counts.blocked;
        }
        let mut due_ms = queue.unfinished.waiting().next().map(|(due_ms, _)| due_ms);
        if queue.unfinished.paused().next().is_some() {
            // Only the leader's deadlines know when a pause without a time of day is over.
            (records, due_ms) = (records + counts.waiting, Some(i64::MAX));
        } else if due_ms.take_if(|due_ms| Some(*due_ms) <= now_ms()).is_some() {
            records += counts.waiting;
        }
        Supply {
            records: records.min(queue.free_locks(config)),
            due_ms,
        }
    }

    /// Where `queue` stands, as far as the state says. `is_dead_letter_failing` is the leader's
    /// word.
    pub fn describe(
        &self,
        queue: &Queue,
        config: &ShareConfig,
        (end, now_ms): (Offset, Option<i64>),
        is_dead_letter_failing: bool,
    ) -> QueueState {
        let (counts, totals) = (queue.unfinished.counts(), queue.totals);
        let is_due = |(due_ms, _): &(i64, &Run)| Some(*due_ms) <= now_ms;
        let due = queue.unfinished.waiting().take_while(is_due);
        let due: u64 = due.map(|(_, run)| run.records()).sum();
        let next_due = queue.unfinished.waiting().find(|it| !is_due(it));
        let (ready, unread) = (counts.ready + due, count(&(queue.next..end)));
        let is_full = queue.room_ahead(config, self.capacity_of(queue)) == 0;
        let obstacle = if is_dead_letter_failing && counts.dead > 0 {
            QueueObstacle::DeadLetterBlocked
        } else if ready + unread > 0 && queue.free_locks(config) == 0 {
            QueueObstacle::LocksFull
        } else if ready > 0 || (unread > 0 && !is_full) {
            QueueObstacle::Unspecified
        } else if counts.blocked > counts.waiting - due {
            QueueObstacle::KeyBlocked
        } else if unread > 0 {
            QueueObstacle::QueueFull
        } else if counts.waiting > due {
            QueueObstacle::BackingOff
        } else {
            QueueObstacle::Unspecified
        };
        let oldest = queue.unfinished.first();
        QueueState {
            start_offset: queue.start().0,
            next_offset: queue.next.0,
            available: ready + unread,
            locked: counts.locked,
            waiting: counts.waiting - due,
            blocked: counts.blocked,
            dead: counts.dead,
            lost: totals.lost,
            accepted: totals.accepted,
            rejected: totals.rejected,
            exhausted: totals.exhausted,
            oldest_delivery_count: oldest.map_or(0, |run| run.state.deliveries),
            obstacle: obstacle.into(),
            blocking_offset: queue.unfinished.blocking().map_or(0, |offset| offset.0),
            next_due_ms: next_due.map(|(due_ms, _)| due_ms),
            reads_committed: config.reads_committed(queue.is_native),
            ..QueueState::default()
        }
    }
}
