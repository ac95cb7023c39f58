//! Queues: the progress of share groups, whose members take single records and acknowledge each.
//!
//! A [`Queue`] knows the first offset that was never looked at, and the records below it that are
//! not done. What is done is not stored, so one record that is held keeps no other back.
//!
//! The leader works on a [`Draft`], a copy of the queue: it settles acknowledgements, ends locks
//! and grants records. The draft's [`Step`] goes into the partition's log, and callers are answered
//! when it is applied. A step names the version that it changes, and the partition refuses one for
//! another version. So **a queue has one entry in flight**, and needs no projected state.
//!
//! A step lists the new states of records. Applying it reads no clock and no config. The deadlines
//! of locks are the leader's alone: see [`Deadlines`].

mod dead_letters;
mod deadlines;
mod deferred;
mod description;
mod draft;
mod due_time;
mod event_bytes;
mod progress;
mod run;
mod settle;
mod take;
#[cfg(test)]
mod tests;
mod unfinished;
mod wire;

use std::sync::Arc;

use highwater_proto::loss::Losses;
use highwater_proto::queue::{Action, Control, Start};
use highwater_storage::Offset;
use rpds::RedBlackTreeMapSync;

pub use dead_letters::{Cause, Resolution, Resolved};
pub use deadlines::Deadlines;
pub use description::Supply;
pub use draft::{Draft, Moment};
pub use event_bytes::EventBytes;
pub use progress::{Courier, Queue, Step, Totals};
pub use run::{Holder, Key, Lock, RecordState, Run, Status};
pub use settle::{Acknowledgement, Unsettled, Verdict};
pub use take::{Demand, Granted, Offer, Offered, Take};

/// About the memory of a run with its indexes, of a run of dead letters, or of a deferred block.
pub const ENTRY_BYTES: u64 = 400;
/// The most queues of a partition.
pub const MAX_QUEUES: usize = 256;
/// A queue with so many unfinished records looks at no further one.
pub const MAX_UNFINISHED: u64 = 100_000;
/// The same for all queues of a partition together, which are about 8 MiB of its snapshot.
const MAX_UNFINISHED_TOGETHER: u64 = 250_000;
/// What a queue may have unfinished whatever the others have.
const MIN_UNFINISHED: u64 = 500;
/// How long, and how many, dropped queues are remembered.
const DROPPED_MS: i64 = 24 * 3_600_000;
const MAX_DROPPED: usize = 1_024;

/// The queues of a partition. A clone shares all that has not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Queues {
    by_group: RedBlackTreeMapSync<Arc<str>, Queue>,
    dropped: RedBlackTreeMapSync<Arc<str>, Dropped>,
    event_bytes: EventBytes,
}

/// What a queue may hold, given what the other queues of its partition hold.
#[derive(Clone, Copy, Debug)]
struct Room {
    /// The weight of unfinished records at which it stops looking ahead.
    unfinished: u64,
    /// The weight of dead letters at which it keeps no further one.
    dead_letters: u64,
    deferred_blocks: u64,
}

/// A queue that a late control must not bring back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Dropped {
    generation: u64,
    at_ms: i64,
}

/// What the log says about a queue.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The control's start is an offset.
    Controlled {
        control: Control,
        at_ms: i64,
    },
    Stepped(Step),
}

impl Event {
    pub(crate) fn group(&self) -> &Arc<str> {
        match self {
            Self::Controlled { control, .. } => &control.group,
            Self::Stepped(step) => &step.group,
        }
    }

    /// Checks that it fits a log that ends at `end`.
    pub(crate) fn check(&self, end: Offset) -> Result<(), String> {
        match self {
            Self::Controlled { .. } => Ok(()),
            Self::Stepped(step) => step.check(end),
        }
    }
}

impl Queues {
    /// The queue of a group.
    pub fn get(&self, group: &str) -> Option<&Queue> {
        self.by_group.get(group)
    }

    /// All queues, by group.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Queue)> {
        self.by_group.iter()
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.by_group.size()
    }

    /// What the events of queues take in the log.
    pub fn event_bytes(&self) -> &EventBytes {
        &self.event_bytes
    }

    /// The generation of the last control of a group; 0 if none is remembered.
    pub fn generation(&self, group: &str) -> u64 {
        let dropped = || self.dropped.get(group).map(|it| it.generation);
        let open = self.get(group).map(|queue| queue.generation);
        open.or_else(dropped).unwrap_or(0)
    }

    /// The weight at which `queue` stops looking ahead.
    fn capacity_of(&self, queue: &Queue) -> u64 {
        let weights = self.by_group.values().map(Queue::weight);
        share_of(weights.fold(0, u64::saturating_add), queue.weight())
    }

    /// All limits of `queue`, from one pass over the partition's queues.
    fn room_of(&self, queue: &Queue) -> Room {
        let mut unfinished = 0_u64;
        let mut dead_letters = 0_u64;
        let mut deferred_blocks = 0_u64;
        for each in self.by_group.values() {
            unfinished = unfinished.saturating_add(each.weight());
            dead_letters = dead_letters.saturating_add(each.dead_letters.weight());
            deferred_blocks = deferred_blocks.saturating_add(each.deferred.block_count());
        }
        Room {
            unfinished: share_of(unfinished, queue.weight()),
            dead_letters: share_of(dead_letters, queue.dead_letters.weight()),
            deferred_blocks: share_of(deferred_blocks, queue.deferred.block_count()),
        }
    }

    /// Whether `queue` has used half of its room for dead letters.
    pub fn has_many_dead_letters(&self, queue: &Queue) -> bool {
        queue.dead_letters.weight() >= self.room_of(queue).dead_letters / 2
    }

    /// Applies a checked event, whose frame takes `bytes` in a log that holds `log_start..end`.
    pub(crate) fn apply(&mut self, event: Event, bytes: u64, log_start: Offset, end: Offset) {
        self.event_bytes.add(end, bytes);
        match event {
            Event::Controlled { control, at_ms } => self.control(control, at_ms, log_start, end),
            // Only a repair that gave up entries leaves a step without its queue.
            Event::Stepped(step) => {
                if let Some(queue) = self.by_group.get_mut(&step.group) {
                    queue.apply(&step, log_start);
                }
            }
        }
    }

    fn control(&mut self, control: Control, at_ms: i64, log_start: Offset, end: Offset) {
        let (group, generation) = (control.group, control.generation);
        if generation <= self.generation(&group) {
            return;
        }
        self.dropped.remove_mut(&group);
        match (control.action, self.by_group.get_mut(&group)) {
            (Action::Open(_), Some(queue)) => queue.generation = generation,
            (Action::Open(start) | Action::Reset(start), before) => {
                let next = match start {
                    Start::Offset(offset) => Offset(offset).clamp(log_start, end),
                    Start::Time(_) | Start::Latest => end,
                };
                // No step or acknowledgement for an earlier queue of the group fits this one.
                let after = before.as_ref().map_or(0, |it| it.version.saturating_add(1));
                let version = after.max(generation);
                let mut queue = Queue::new(generation, control.is_native, version, next);
                if let Some(before) = before {
                    // The records from `next` on are delivered again anyway.
                    queue.dead_letters = before.dead_letters.clone();
                    queue.dead_letters.set(next..Offset(u64::MAX), None);
                }
                self.by_group.insert_mut(group, queue);
            }
            (Action::Drop, _) => {
                self.by_group.remove_mut(&group);
                let dropped = Dropped { generation, at_ms };
                self.dropped.insert_mut(group, dropped);
            }
        }
        self.forget_dropped(at_ms);
    }

    fn forget_dropped(&mut self, now_ms: i64) {
        while let Some((group, oldest)) = self.dropped.iter().min_by_key(|(_, it)| it.at_ms) {
            let is_old = now_ms.saturating_sub(oldest.at_ms) > DROPPED_MS;
            if !is_old && self.dropped.size() <= MAX_DROPPED {
                return;
            }
            let group = Arc::clone(group);
            self.dropped.remove_mut(&group);
        }
    }

    /// Whether the partition has never had a queue.
    pub(crate) fn is_unused(&self) -> bool {
        self.event_bytes.is_empty()
    }

    /// Drops the unfinished records and dead letters below `log_start`, and counts them as lost.
    pub(crate) fn trim(&mut self, log_start: Offset, losses: &Losses) {
        self.event_bytes.forget_below(log_start);
        let behind = self.iter().filter(|(_, it)| it.first_needed() < log_start);
        for group in Vec::from_iter(behind.map(|(group, _)| Arc::clone(group))) {
            if let Some(queue) = self.by_group.get_mut(&group) {
                queue.trim(log_start, losses);
            }
        }
    }

    /// Takes each queue back to what it was `earlier`, unless it was opened or reset meanwhile.
    pub(crate) fn go_back(&mut self, earlier: &Self, log_start: Offset, losses: &Losses) {
        for (group, then) in earlier.iter() {
            let now = self.by_group.get_mut(group);
            if let Some(now) = now.filter(|now| now.generation == then.generation) {
                now.clone_from(then);
            }
        }
        self.trim(log_start, losses);
    }

    /// The queues with which a restored partition begins. No worker holds their records.
    pub(crate) fn restored(&self) -> Self {
        let queues = self
            .iter()
            .map(|(group, it)| (Arc::clone(group), it.restored()));
        Self {
            by_group: queues.collect(),
            dropped: self.dropped.clone(),
            event_bytes: self.event_bytes.without_log(),
        }
    }

    /// Checks what holds after any log that holds `log_start..end`.
    pub(crate) fn check(&self, log_start: Offset, end: Offset) -> Result<(), String> {
        if (self.event_bytes.marks.last()).is_some_and(|(offset, _)| *offset > end) {
            return Err("the events of its queues lie beyond the log".to_owned());
        }
        let is_outside = |queue: &Queue| queue.first_needed() < log_start || queue.next() > end;
        match self.iter().find(|(_, queue)| is_outside(queue)) {
            Some((group, _)) => Err(format!("the queue of group {group} lies outside the log")),
            None => Ok(()),
        }
    }
}

/// A queue's limit for something that all queues of a partition share, given how much they use in
/// `total` and how much of that is the queue's `own`.
fn share_of(total: u64, own: u64) -> u64 {
    let left = MAX_UNFINISHED_TOGETHER.saturating_sub(total - own);
    left.clamp(MIN_UNFINISHED, MAX_UNFINISHED)
}
