//! Why a partition refuses a command.

use highwater_consensus::machine::Refusal;
use highwater_proto::{ProducerEpoch, ProducerId, Reason, Sequence};
use highwater_storage::Offset;

use crate::producer_limits::NoRoom;
use crate::queue::MAX_QUEUES;

/// Why a partition refused a command. All but [`Refusal::Indefinite`] and a
/// [`Refusal::NotEnoughReplicas`] after the append are definite: the command wrote nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The batch is larger than `max.message.bytes`.
    #[error("the batch has {bytes} bytes, the topic's max.message.bytes is {limit_bytes}")]
    MessageTooLarge {
        /// Its size.
        bytes: u64,
        /// The topic's limit.
        limit_bytes: u64,
    },
    /// A record for a compacted topic has no key.
    #[error(
        "record {record} of the batch has no key, and the topic is compacted: give every record a \
         key"
    )]
    MissingKey {
        /// Which record, from 0.
        record: u64,
        /// All records without a key; empty if they are too many to list.
        all: Vec<u64>,
    },
    /// A timestamp is too far from the broker's clock.
    #[error(
        "a record is dated {timestamp_ms} ms, which is more than {limit_name} ({limit_ms} ms) from \
         the broker's clock ({now_ms} ms)"
    )]
    InvalidTimestamp {
        /// The timestamp, in milliseconds since the Unix epoch.
        timestamp_ms: i64,
        /// The broker's clock, in milliseconds since the Unix epoch.
        now_ms: i64,
        /// The topic config that was violated.
        limit_name: &'static str,
        /// Its value in milliseconds.
        limit_ms: u64,
    },
    /// The sequence neither follows the producer's last one nor was stored before.
    #[error(
        "producer {producer_id} sent sequence {found} in epoch {epoch} but {expected} was \
         expected: batches in between are missing"
    )]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The epoch of the batch.
        epoch: ProducerEpoch,
        /// The sequence that would be appended.
        expected: Sequence,
        /// The batch's sequence.
        found: Sequence,
    },
    /// The batch is in the log already, but so long ago that its offset is not remembered.
    #[error(
        "sequence {sequence} of producer {producer_id} is stored already; its offset is no longer \
         remembered"
    )]
    DuplicateSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's sequence.
        sequence: Sequence,
    },
    /// A newer epoch of this producer has written: the sender is fenced.
    #[error(
        "producer {producer_id} is fenced: it uses epoch {found}, the current epoch is {current}"
    )]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's epoch.
        found: ProducerEpoch,
        /// The newest epoch known.
        current: ProducerEpoch,
    },
    /// Nothing is remembered of the producer, and its batch is not its first.
    #[error(
        "producer {producer_id} is unknown, so sequence {sequence} cannot be checked: its state \
         expired, or an earlier batch did not arrive"
    )]
    UnknownProducerId {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's sequence.
        sequence: Sequence,
    },
    /// The partition has reached its limit of producers, and none of them can make room.
    #[error("{0}")]
    TooManyProducers(NoRoom),
    /// A batch that is not transactional, of a producer with an open transaction.
    #[error("producer {producer_id} has an open transaction: end it before writing outside of it")]
    TransactionOpen {
        /// The producer.
        producer_id: ProducerId,
    },
    /// The transaction ended after its coordinator had verified the batch.
    #[error("the transaction of producer {producer_id} ended before the batch arrived")]
    TransactionEnded {
        /// The producer.
        producer_id: ProducerId,
    },
    /// The batch would open a transaction, and its coordinator was not asked.
    #[error(
        "producer {producer_id} has no open transaction in the partition: send the batch again"
    )]
    Unverified {
        /// The producer.
        producer_id: ProducerId,
    },
    /// The aborted index is full.
    #[error(
        "the partition holds {limit} aborted transactions (transactions.max_aborted) and accepts \
         no new transaction until retention or compaction removes some: shorten its retention, or \
         see in `highwater topic describe` what compaction waits for"
    )]
    TooManyAborted {
        /// The limit.
        limit: usize,
    },
    /// The partition has [`MAX_QUEUES`].
    #[error(
        "the partition has {MAX_QUEUES} queues, which is the most: delete a share group that reads \
         it, or that group's queues in this topic"
    )]
    TooManyQueues,
    /// A step was drafted for a queue that is being opened, reset or dropped.
    #[error("the queue is being reset or deleted, and nothing was changed: try again")]
    QueueChanged,
    /// A trim beyond the high watermark.
    #[error("{}", describe_out_of_range(*offset, *log_start, *high_watermark))]
    OffsetOutOfRange {
        /// The offset asked for.
        offset: Offset,
        /// First offset held.
        log_start: Offset,
        /// First offset not committed.
        high_watermark: Offset,
    },
    /// A request to skip no offsets, or too many.
    #[error(
        "the offsets from {from} to {to} cannot be skipped: one request skips 1 to 4 * 10^12 \
         offsets, and none beyond 2^52"
    )]
    TooManySkipped {
        /// The first offset to skip.
        from: Offset,
        /// The offset at which to continue.
        to: Offset,
    },
    /// A request to skip offsets that do not follow the end of the log.
    #[error("the offsets from {from} on cannot be skipped, because the log ends at {log_end}")]
    SkipsElsewhere {
        /// The first offset to skip.
        from: Offset,
        /// The offset after everything that is applied or proposed.
        log_end: Offset,
    },
    /// The batch has no valid header: the caller did not check it.
    #[error("the batch is malformed: {reason}")]
    Malformed {
        /// What is wrong with it.
        reason: String,
    },
    /// The Raft layer turned the command away.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

fn describe_out_of_range(offset: Offset, log_start: Offset, high_watermark: Offset) -> String {
    if log_start == high_watermark {
        return format!(
            "the partition is empty and its next offset is {high_watermark}; it cannot be trimmed \
             to {offset}"
        );
    }
    format!(
        "the partition goes from offset {log_start} up to {high_watermark}, the next to be \
         written: it cannot be trimmed to {offset}, choose an offset between the two"
    )
}

impl Error {
    /// The reason reported to clients.
    pub fn reason(&self) -> Reason {
        match self {
            Self::MessageTooLarge { .. } => Reason::MessageTooLarge,
            Self::InvalidTimestamp { .. } => Reason::InvalidTimestamp,
            Self::OutOfOrderSequence { .. } => Reason::OutOfOrderSequenceNumber,
            Self::DuplicateSequence { .. } => Reason::DuplicateSequenceNumber,
            Self::InvalidProducerEpoch { .. } => Reason::InvalidProducerEpoch,
            Self::UnknownProducerId { .. } => Reason::UnknownProducerId,
            Self::TooManyProducers(_) => Reason::Throttled,
            Self::TransactionOpen { .. } | Self::TransactionEnded { .. } => Reason::InvalidTxnState,
            Self::Unverified { .. } => Reason::ConcurrentTransactions,
            Self::TooManyAborted { .. } | Self::TooManyQueues => Reason::LimitExceeded,
            Self::QueueChanged => Reason::QueueNotOpen,
            Self::TooManySkipped { .. } => Reason::InvalidRequest,
            Self::OffsetOutOfRange { .. } | Self::SkipsElsewhere { .. } => Reason::OffsetOutOfRange,
            Self::Malformed { .. } | Self::MissingKey { .. } => Reason::InvalidRecord,
            Self::Refused(refusal) => {
                refusal.reason(Reason::NotLeaderOrFollower, Reason::UnknownTopicOrPartition)
            }
        }
    }
}
