//! One queue, and the steps that change it.

use std::ops::Range;
use std::sync::Arc;

use highwater_proto::loss::Losses;
use highwater_proto::{ProducerId, Sequence, TopicIdPartition};
use highwater_storage::Offset;
use highwater_topic::ShareConfig;

use super::dead_letters::{Cause, DeadLetters};
use super::deferred::{Block, Deferred};
use super::run::{Key, RecordState, Run, Status};
use super::unfinished::Unfinished;

/// About what a run takes in a snapshot.
pub(super) const RUN_BYTES: u64 = 32;

/// The progress of a share group in a partition. A clone shares all that has not changed.
///
/// Invariant: the unfinished and deferred records and the dead letters lie between the log start
/// and `next`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    pub(super) generation: u64,
    pub(super) is_native: bool,
    /// Rises with each step and each reset.
    pub(super) version: u64,
    /// Where it was opened or last reset.
    pub(super) initial: Offset,
    pub(super) next: Offset,
    pub(super) unfinished: Unfinished,
    pub(super) deferred: Deferred,
    pub(super) dead_letters: DeadLetters,
    pub(super) totals: Totals,
    pub(super) courier: Option<Arc<Courier>>,
}

/// What has become of records since a queue was opened or reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Accepted by their holders.
    pub accepted: u64,
    /// Rejected by them.
    pub rejected: u64,
    /// Not accepted within the delivery limit.
    pub exhausted: u64,
    /// Offsets that left the log before they were done.
    pub lost: u64,
}

/// The idempotent producer of a queue's dead letters.
///
/// Its next batch is in the queue's log before it is sent. So a new leader sends the same, and the
/// dead-letter topic stores it once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Courier {
    /// Its id.
    pub producer: ProducerId,
    /// Where it writes.
    pub target: TopicIdPartition,
    /// The sequence of its next batch.
    pub sequence: Sequence,
    /// The records of that batch; empty until it is chosen.
    pub offsets: Vec<Offset>,
}

/// What a [`Draft`](super::Draft) has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub(crate) group: Arc<str>,
    /// The version that it changes.
    pub(crate) version: u64,
    pub(super) next: Offset,
    pub(super) forgets_keys: bool,
    /// New states of records, in the order of their change. `None`: done.
    pub(super) changes: Vec<(Range<Offset>, Option<RecordState>)>,
    /// Changes of the dead letters, in order. `None`: replayed or discarded.
    pub(super) dead_letters: Vec<(Range<Offset>, Option<Cause>)>,
    /// New contents of blocks, in order.
    pub(super) deferred: Vec<Block>,
    /// What is added to the queue's.
    pub(super) totals: Totals,
    pub(super) courier: Option<Arc<Courier>>,
}

impl Step {
    /// What the locks that it grants are called.
    pub fn grant(&self) -> u64 {
        self.version
    }

    /// About the memory that it takes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(self.changes.as_slice())
            + size_of_val(self.dead_letters.as_slice())
            + size_of_val(self.deferred.as_slice())
    }

    /// What it adds to the totals of its queue.
    pub fn totals(&self) -> Totals {
        self.totals
    }

    pub(crate) fn check(&self, end: Offset) -> Result<(), String> {
        let mut ends = (self.changes.iter().map(|(offsets, _)| offsets.end))
            .chain(self.dead_letters.iter().map(|(offsets, _)| offsets.end))
            .chain(self.deferred.iter().map(|block| block.end()));
        if self.next > end || ends.any(|end| end > self.next) {
            return Err(format!("a step of group {} passes the log", self.group));
        }
        Ok(())
    }
}

impl Queue {
    pub(super) fn new(generation: u64, is_native: bool, version: u64, next: Offset) -> Self {
        Self {
            generation,
            is_native,
            version,
            initial: next,
            next,
            unfinished: Unfinished::default(),
            deferred: Deferred::default(),
            dead_letters: DeadLetters::default(),
            totals: Totals::default(),
            courier: None,
        }
    }

    /// The first offset that is not done.
    pub fn start(&self) -> Offset {
        let first = self.unfinished.first();
        let start = first.map_or(self.next, |run| run.offsets.start);
        self.deferred.first().map_or(start, |it| it.min(start))
    }

    /// The first offset that is not done, or that is kept as a dead letter.
    pub fn first_needed(&self) -> Offset {
        let start = self.start();
        self.dead_letters.first().map_or(start, |it| it.min(start))
    }

    /// Its size in memory, in units of [`ENTRY_BYTES`](super::ENTRY_BYTES).
    ///
    /// Giving up or replaying a job does not raise it, so limiting the look-ahead limits the
    /// memory. For that, dead letters count singly if each would get its own run in a replay.
    pub fn entries(&self, config: &ShareConfig) -> u64 {
        let dead_letters = if config.orders_by_key {
            self.dead_letters.records()
        } else {
            self.dead_letters.run_count()
        };
        self.unfinished.run_count() + self.deferred.block_count() + dead_letters
    }

    /// How many dead letters it keeps.
    pub fn dead_letter_count(&self) -> u64 {
        self.dead_letters.records()
    }

    /// The dead letters that it keeps before `end`, the highest offset first.
    pub fn dead_letters_before(&self, end: Offset) -> impl Iterator<Item = (Offset, &Cause)> {
        self.dead_letters.before(end)
    }

    /// Whether a worker holds one of its records.
    pub fn has_locks(&self) -> bool {
        self.unfinished.counts().locked > 0
    }

    /// The first offset that was never looked at.
    pub fn next(&self) -> Offset {
        self.next
    }

    /// The version that its next step must name.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether its group was created over gRPC.
    pub fn is_native(&self) -> bool {
        self.is_native
    }

    /// What has become of its records.
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// The records that are not done, in order, without the deferred ones.
    pub fn unfinished(&self) -> impl Iterator<Item = &Run> {
        self.unfinished.iter()
    }

    /// The state of a record below [`next`](Self::next); `None` if it is done or deferred.
    pub fn state_of(&self, offset: Offset) -> Option<&RecordState> {
        self.unfinished.at(offset).map(|run| &run.state)
    }

    /// The records that wait for their dead letters, in order.
    pub fn dead(&self) -> impl Iterator<Item = Offset> {
        let offsets = |run: &Run| (run.offsets.start.0..run.offsets.end.0).map(Offset);
        self.unfinished.dead().flat_map(offsets)
    }

    /// The producer of its dead letters.
    pub fn courier(&self) -> Option<&Arc<Courier>> {
        self.courier.as_ref()
    }

    /// Whether its leader has work to do even if nobody calls: locks to end, or dead letters.
    pub fn needs_upkeep(&self) -> bool {
        let counts = self.unfinished.counts();
        counts.locked + counts.dead > 0
    }

    /// Its unfinished records, and as many more as its messages take the room of.
    pub(super) fn weight(&self) -> u64 {
        let counts = self.unfinished.counts();
        (counts.records()).saturating_add(counts.message_bytes / RUN_BYTES)
    }

    /// A trim may have passed records since the step was drafted. They stay lost.
    pub(super) fn apply(&mut self, step: &Step, log_start: Offset) {
        if step.version != self.version {
            // A repair has given up steps. What they may have granted is delivered again.
            let unknown = RecordState::fresh(Key::Unknown);
            let next = step.next.max(log_start);
            match next < self.next {
                // A seek back was among them.
                true => self.unfinished.set(next..self.next, None),
                false => self.unfinished.set(self.next..next, Some(&unknown)),
            }
            self.deferred.keep_only(log_start..next);
            self.dead_letters.set(next..Offset(u64::MAX), None);
            self.next = next;
        }
        if step.forgets_keys {
            self.forget_keys();
        }
        for (offsets, state) in &step.changes {
            let held = offsets.start.max(log_start)..offsets.end;
            self.unfinished.set(held, state.as_ref());
        }
        for (offsets, cause) in &step.dead_letters {
            let held = offsets.start.max(log_start)..offsets.end;
            self.dead_letters.set(held, cause.as_ref());
        }
        for block in &step.deferred {
            self.deferred.set(block.within(log_start..step.next));
        }
        self.next = self.next.max(step.next);
        self.version = step.version.saturating_add(1);
        let add = |total: &mut u64, more| *total = total.saturating_add(more);
        add(&mut self.totals.accepted, step.totals.accepted);
        add(&mut self.totals.rejected, step.totals.rejected);
        add(&mut self.totals.exhausted, step.totals.exhausted);
        if step.courier.is_some() {
            self.courier.clone_from(&step.courier);
        }
    }

    pub(super) fn forget_keys(&mut self) {
        self.unfinished = self.unfinished.map(|state| RecordState {
            key: Key::Unknown,
            ..state.clone()
        });
    }

    pub(super) fn trim(&mut self, log_start: Offset, losses: &Losses) {
        let before = self.needed_records();
        self.unfinished.set(Offset(0)..log_start, None);
        self.deferred.keep_only(log_start..self.next);
        self.dead_letters.set(Offset(0)..log_start, None);
        let lost = before - self.needed_records() + losses.records_in(self.next.0..log_start.0);
        self.totals.lost = self.totals.lost.saturating_add(lost);
        self.next = self.next.max(log_start);
    }

    fn needed_records(&self) -> u64 {
        (self.unfinished.counts().records())
            .saturating_add(self.deferred.records())
            .saturating_add(self.dead_letters.records())
    }

    pub(super) fn restored(&self) -> Self {
        let unfinished = self.unfinished.map(|state| match state.status {
            Status::Locked(_) => state.with(Status::Available),
            _ => state.clone(),
        });
        Self {
            unfinished,
            courier: None,
            ..self.clone()
        }
    }
}
