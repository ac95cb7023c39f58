//! What a client waits for.

use std::fmt;

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_machines::Command;
use highwater_partition::{self as partition, TrimTo};
use highwater_proto::batch::BatchHeader;
use highwater_storage::Offset;

use super::committer;
use super::ledger::BatchNumber;
use super::link::Step;
use super::schedule::Time;

/// One request on its way to a broker, and the client that gets the answer.
#[derive(Clone, Debug)]
pub(super) enum Attempt {
    /// Of a producer.
    Produce {
        /// Its place among the producers.
        producer: usize,
        group: GroupId,
        number: BatchNumber,
        batch: Bytes,
        header: BatchHeader,
        /// No offset below this is possible.
        floor: u64,
        /// Whether the client stopped waiting. An acknowledgement still counts.
        is_given_up: bool,
    },
    /// From a client that trims a partition.
    Trim { group: GroupId, to: Offset },
    /// From a client that commits a consumer group's offset.
    Commit { group: GroupId, offset: u64 },
    /// The same, to see what is committed.
    Committed { group: GroupId },
    /// Of an actor.
    Step(Step),
}

impl Attempt {
    pub(super) fn group(&self) -> GroupId {
        match self {
            Self::Produce { group, .. }
            | Self::Trim { group, .. }
            | Self::Commit { group, .. }
            | Self::Committed { group } => *group,
            Self::Step(step) => step.group(),
        }
    }

    /// Whether the client stopped waiting for it.
    pub(super) fn is_given_up(&self) -> bool {
        matches!(
            self,
            Self::Produce {
                is_given_up: true,
                ..
            }
        )
    }

    /// The command that arrives `now`, and the memory that it holds.
    pub(super) fn command(&self, now: Time) -> (Command, usize) {
        match self {
            Self::Produce { batch, header, .. } => {
                let produce = partition::Command::Produce {
                    batch: batch.clone(),
                    header: *header,
                    first_sequence: partition::FirstSequence::Zero,
                    transaction: None,
                };
                (Command::Partition(produce), batch.len())
            }
            Self::Trim { to, .. } => {
                let to = TrimTo::Offset(*to);
                (Command::Partition(partition::Command::Trim { to }), 0)
            }
            Self::Commit { offset, .. } => committer::commit(*offset),
            Self::Committed { .. } => committer::fetch(),
            Self::Step(step) => (step.clone().command(now), 0),
        }
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Produce {
                producer,
                number,
                header,
                is_given_up,
                ..
            } => {
                let number = number.0;
                let waits = if *is_given_up { ", given up" } else { "" };
                write!(
                    f,
                    "batch {number} of producer {producer}{waits}: {header:?}"
                )
            }
            Self::Trim { group, to } => write!(f, "a trim of group {} to {to}", group.0),
            Self::Commit { offset, .. } => write!(f, "a commit of offset {offset}"),
            Self::Committed { .. } => f.write_str("a question for the committed offset"),
            Self::Step(step) => step.fmt(f),
        }
    }
}
