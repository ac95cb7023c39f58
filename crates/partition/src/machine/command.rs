//! A partition's commands and responses.

use std::ops::Range;

use bytes::Bytes;
use highwater_consensus::machine::Timestamp;
use highwater_proto::batch::BatchHeader;
use highwater_proto::queue::{Confirmation, Control};
use highwater_proto::transaction::Marker;
use highwater_storage::Offset;

use crate::point_state::PointState;
use crate::producers::ProducerSummary;
use crate::queue::Step;
use crate::remote::{ErasureChecked, Object, Replacement};
use crate::transactions::OpenTransaction;

/// A request to a partition's leader.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Append a batch.
    Produce {
        /// The batch, checked: its bytes and records are what its header says.
        batch: Bytes,
        /// Its header. Where the topic bounds how old a record may be, the least timestamp of the
        /// records stands in place of the base timestamp.
        header: BatchHeader,
        /// Where its producer may begin if the partition does not know it.
        first_sequence: FirstSequence,
        /// What the coordinator said of the batch's transaction. Without that, a transactional
        /// batch can only continue a transaction that is open here.
        transaction: Option<Verification>,
    },
    /// Append a batch without a producer, if nothing was appended since its sender read the log.
    ProduceAt {
        /// The batch, checked.
        batch: Bytes,
        /// Its header.
        header: BatchHeader,
        /// The offset that its first record must get.
        offset: Offset,
    },
    /// End a transaction, unless it has ended.
    EndTransaction(Marker),
    /// Find out whether the last batch of a parallel commit is stored. If it is not, abort the
    /// transaction, so that it never will be.
    Probe {
        /// The abort.
        abort: Marker,
        /// The sequence after the batch.
        next_sequence: highwater_proto::Sequence,
    },
    /// Abort a transaction that no coordinator is going to end, if it is still open.
    AbortOrphan(OpenTransaction),
    /// Commit a transaction whose marker was lost, if it is still open.
    CommitOrphan(OpenTransaction, Marker),
    /// Continue after these offsets, if the log ends at the first of them.
    Skip(Range<Offset>),
    /// Skip one offset, so that the loss epoch changes: a repair has given up earlier records.
    NoteLoss,
    /// Drop records.
    Trim {
        /// Up to where.
        to: TrimTo,
    },
    /// Note the time where that is needed, and forget producers that were silent for too long.
    ExpireProducers {
        /// When the clock was verified.
        trusted: Timestamp,
    },
    /// Note the time, if there are records since the last note: their age counts from there.
    NoteTime {
        /// When the clock was verified.
        trusted: Timestamp,
    },
    /// Advance the delete horizon, and let the tombstones expire that are due.
    NoteCleaned {
        /// Every member has durably cleaned its log below this offset.
        clean_offset: Offset,
        /// When the clock was verified.
        trusted: Timestamp,
    },
    /// Record an object that this term's leader has written and read back. One that does not fit
    /// the recorded ones changes nothing.
    RecordObject(Box<Object>),
    /// The same for an object that takes the place of a recorded one. Needs feature level 10.
    ReplaceObject(Box<Replacement>),
    /// Note that no recorded chunk holds a record that an erasure removes. Needs feature level 10.
    NoteErasureChecked(ErasureChecked),
    /// Open, reset or drop a queue. One that is to begin at a time begins at the end of the log.
    ControlQueue(Control),
    /// Apply a step, if its queue is as it was when the step was drafted.
    StepQueue(Box<Step>),
    /// Give the applied state, for a point of the backup.
    Capture,
    /// List the producers that are remembered.
    ListProducers,
}

/// A coordinator's word that a batch belongs to a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verification {
    /// The number of the transaction.
    pub number: u64,
    /// Whether other transactions may have the same epoch, as in version 1 of Kafka's protocol.
    pub shares_epoch: bool,
}

/// The sequence with which a producer may begin in a partition that does not remember it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstSequence {
    /// Only 0: any other batch might overtake an earlier one.
    Zero,
    /// Any: the sender knows of no earlier batch that is still to come.
    Any,
}

/// The log start that a trim asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimTo {
    /// This offset becomes the first one held.
    Offset(Offset),
    /// Drop all committed records.
    HighWatermark,
}

/// The answer to a command that was carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The batch is stored.
    Produced {
        /// Offset of its first record.
        base_offset: Offset,
        /// The time that the leader gave it, where the topic is configured so.
        log_append_time: Option<Timestamp>,
        /// First offset held when it was decided.
        log_start: Offset,
    },
    /// The batch would not get the offset that it asks for, and is not stored.
    LogEndsElsewhere,
    /// The transaction has ended, now or earlier.
    TransactionEnded,
    /// The batch that a probe asks about is stored.
    BatchStored,
    /// The orphan was still open.
    OrphanAborted,
    /// The same, and it is committed.
    OrphanCommitted,
    /// The offsets are skipped.
    Skipped,
    /// Records below `log_start` are gone.
    Trimmed {
        /// First offset held.
        log_start: Offset,
    },
    /// Silent producers are forgotten.
    ProducersExpired {
        /// How many.
        count: usize,
    },
    /// The time is noted, or need not be.
    TimeNoted,
    /// The object is recorded, or never will be. The state says which.
    ObjectSettled,
    /// The control is applied, or was ignored.
    QueueControlled(Confirmation),
    /// The step is applied.
    QueueStepped,
    /// The applied state.
    Captured(Box<PointState>),
    /// The producers of committed batches, by id.
    Producers(Vec<ProducerSummary>),
}
