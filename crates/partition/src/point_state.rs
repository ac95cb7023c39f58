//! What a point of the backup keeps of a partition's state, and what a restore makes of it.
//!
//! A point is taken while no transaction is being committed. So a restore aborts every one that is
//! open, and needs to know no producer.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::BatchFacts;
use highwater_proto::batch::{self, BatchHeader};
use highwater_proto::loss::{LossCause, Losses, offset_after_unknown_end};
use highwater_storage::{Offset, Term};

use crate::queue::Queues;
use crate::remote::Remote;
use crate::{AbortedIndex, BadSnapshot, State};

/// A leader's applied state without its producers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PointState {
    /// The term of that leader.
    pub term: Term,
    state: State,
}

/// What decides the offsets that a restored partition skips. The original may have used any number
/// of offsets after the point.
#[derive(Clone, Copy, Debug)]
pub struct RestoreGap {
    /// When the restore was begun, in milliseconds since the Unix epoch.
    pub started_ms: i64,
    /// What readers are told of the loss.
    pub cause: LossCause,
}

/// The state with which a restored partition begins.
#[derive(Debug)]
pub struct RestoredState {
    /// The control batches that follow the point's records, one for each open transaction.
    pub aborts: Vec<Bytes>,
    /// The number of offsets that are skipped after them.
    pub skipped: u64,
    /// The offsets of the log with both.
    pub offsets: Range<Offset>,
    /// The machine's snapshot after them.
    pub snapshot: Bytes,
}

impl PointState {
    /// The replica has trimmed the records below `log_start`.
    pub(crate) fn of(applied: &State, term: Term, log_start: Offset) -> Self {
        let mut state = State {
            next_offset: applied.next_offset,
            log_start: applied.log_start,
            transactions: applied.transactions.without_fences(),
            marks: Arc::clone(&applied.marks),
            delete_horizon: Arc::clone(&applied.delete_horizon),
            remote: Arc::clone(&applied.remote),
            queues: Arc::clone(&applied.queues),
            losses: Arc::clone(&applied.losses),
            ..State::default()
        };
        if log_start > state.log_start {
            state.trim(log_start.min(state.next_offset));
        }
        Self { term, state }
    }

    /// The state of a log that has these offsets, and no history before them.
    pub fn of_offsets(term: Term, offsets: Range<Offset>) -> Self {
        let mut state = State {
            next_offset: offsets.end,
            ..State::default()
        };
        state.trim(offsets.start);
        Self { term, state }
    }

    /// Decodes what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote it.
    pub fn decode(term: Term, bytes: &[u8]) -> Result<Self, BadSnapshot> {
        State::decode(bytes).map(|state| Self { term, state })
    }

    /// Its bytes, without the term.
    pub fn encode(&self) -> Bytes {
        self.state.encode()
    }

    /// The offsets from the log start to the high watermark.
    pub fn offsets(&self) -> Range<Offset> {
        self.state.log_start..self.state.next_offset
    }

    /// The offsets that the partition had skipped.
    pub fn losses(&self) -> &Losses {
        &self.state.losses
    }

    /// The offset below which all transactions had ended.
    pub fn last_stable_offset(&self) -> Offset {
        self.state.last_stable_offset()
    }

    /// The objects that the partition had recorded.
    pub fn remote(&self) -> &Remote {
        &self.state.remote
    }

    /// The term and number up to which no further name can be recorded. A leader records only
    /// names of its own term, and had applied all entries of earlier ones.
    pub fn past_names(&self) -> (Term, u64) {
        let of_earlier_terms = (Term(self.term.0.saturating_sub(1)), u64::MAX);
        self.state.remote.watermark().max(of_earlier_terms)
    }

    /// The aborted transactions that the state had not forgotten.
    pub fn aborted(&self) -> &AbortedIndex {
        &self.state.transactions.view().aborted
    }

    /// Compaction may have removed the tombstones below this offset, and no others.
    pub fn tombstones_expired_below(&self) -> Offset {
        self.state.delete_horizon.expired_below()
    }

    /// The state of a partition of which only the recorded objects are kept.
    #[must_use]
    pub fn without_tail(mut self) -> Self {
        self.state.transactions.forget_open();
        if self.state.remote.objects().is_empty() {
            self.state.trim(self.state.next_offset);
        }
        self
    }

    /// Takes the queues back to what they were before any partition was captured. Otherwise a
    /// record could be done whose result or dead letter the point lacks.
    pub fn set_queues(&mut self, earlier: &Queues) {
        let state = &mut self.state;
        Arc::make_mut(&mut state.queues).go_back(earlier, state.log_start, &state.losses);
    }

    /// The share groups that have a queue.
    pub fn queue_groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.state.queues.iter().map(|(group, _)| group)
    }

    /// For a partition that comes back as one of another topic, in which no group has a queue.
    pub fn forget_queues(&mut self) {
        self.state.queues = Arc::default();
    }

    /// Aborts the open transactions, and skips the `gap`. `aborted` are the transactions of frames
    /// that were written to the bucket earlier: compaction may have removed them from the log and
    /// the state since.
    ///
    /// # Errors
    /// Why no partition can have such a state.
    pub fn restored(
        self,
        aborted: &[Arc<AbortedIndex>],
        gap: Option<RestoreGap>,
    ) -> Result<RestoredState, String> {
        let mut state = self.state;
        // The restored log is compacted anew.
        state.delete_horizon = Arc::default();
        state.queues = Arc::new(state.queues.restored());
        state.transactions.remember(aborted);
        let mut aborts = Vec::new();
        for open in state.transactions.view().open.clone() {
            let marker = batch::abort_marker(open.producer);
            let header = BatchHeader::parse(&marker).map_err(|error| error.to_string())?;
            state.apply_batch(state.next_offset, &BatchFacts::from(&header))?;
            aborts.push(marker);
        }
        let end = state.next_offset.0;
        if let Some(gap) = gap {
            let next = offset_after_unknown_end(end, gap.started_ms);
            state.skip_to(Offset(next), gap.cause);
        }
        state.check()?;
        Ok(RestoredState {
            aborts,
            skipped: state.next_offset.0 - end,
            offsets: state.log_start..state.next_offset,
            snapshot: state.encode(),
        })
    }
}
