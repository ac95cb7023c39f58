//! What a coordinator can tell about records and staged offsets that wait for a marker.
//!
//! A recovery can lose the marker at a participant, or the transaction at its coordinator. The
//! coordinator keeps the outcome of an owner's last transaction until the next one begins.

use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::{ProducerId, TopicIdPartition};

use super::{Owner, Phase, Transaction};

/// Records or staged offsets that wait for the end of their transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remnant {
    /// Their producer. The epoch of staged offsets is not known.
    pub producer: Producer,
    /// The partition of the records; `None` for staged offsets.
    pub partition: Option<TopicIdPartition>,
    /// The number of the transaction; for records, the lowest that it can be.
    pub number: u64,
    /// Whether records are known to have exactly that number.
    pub is_announced: bool,
}

impl Remnant {
    /// The offsets that a producer's transaction of this number has staged.
    pub fn staged(producer_id: ProducerId, number: u64) -> Self {
        Self {
            producer: Producer::new(producer_id.0, 0),
            partition: None,
            number,
            is_announced: false,
        }
    }

    /// The marker that aborts it, and leaves its producer's epoch alone.
    pub fn abort(&self) -> Marker {
        Marker {
            producer: self.producer,
            number: self.number,
            outcome: Outcome::Abort,
            ends_epoch: false,
        }
    }
}

/// What a coordinator knows of a remnant whose producer id belongs to one of its owners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Traced {
    /// The position of the remnant in the question.
    pub position: usize,
    /// The owner.
    pub owner: Owner,
    /// Whether the coordinator has yet to complete the transaction.
    pub is_unfinished: bool,
    /// The end of the transaction, if it is decided and still known.
    pub marker: Option<Marker>,
    /// Whether a recovery of the coordinator has aborted it, and may have lost its commit.
    pub is_given_up: bool,
    /// Whether it is a parallel commit, which its last batches decide.
    pub is_staging: bool,
}

impl Traced {
    /// The marker of a commit that is complete, and that nobody delivers again.
    pub fn lost_commit(&self) -> Option<Marker> {
        let commits = |marker: &Marker| marker.outcome == Outcome::Commit;
        self.marker.filter(commits).filter(|_| !self.is_unfinished)
    }
}

impl Transaction {
    /// The producer id and epoch in the batches of the current or last transaction.
    pub fn last_writer(&self) -> Producer {
        match self.phase {
            Phase::Empty | Phase::Ongoing => self.producer,
            Phase::Staging | Phase::Prepare(_) | Phase::Complete(_) => self.writer,
        }
    }

    /// Whether the remnant is part of the unfinished transaction.
    pub fn is_going_to_end(&self, remnant: &Remnant) -> bool {
        let writer = self.last_writer();
        let has_number = self.number == remnant.number;
        let is_part = match &remnant.partition {
            None => writer.id == remnant.producer.id && has_number,
            Some(_) if remnant.is_announced && !has_number => false,
            Some(at) => writer == remnant.producer && self.participants.partitions.contains(at),
        };
        self.phase.is_unfinished() && is_part
    }

    /// The marker of the last decided transaction, if the remnant is certain to be part of it.
    pub(crate) fn marker_for(&self, remnant: &Remnant) -> Option<Marker> {
        let marker = match self.phase {
            // It is about to get this marker, whatever a recovery has left of its producer.
            Phase::Prepare(outcome) if self.is_going_to_end(remnant) => {
                return Some(self.marker(outcome));
            }
            Phase::Prepare(outcome) => self.marker(outcome),
            Phase::Complete(outcome) => Marker {
                number: self.number.checked_sub(1)?,
                ..self.marker(outcome)
            },
            Phase::Empty | Phase::Ongoing | Phase::Staging => return None,
        };
        let has_number = marker.number == remnant.number;
        if remnant.partition.is_none() {
            return (has_number && self.writer.id == remnant.producer.id).then_some(marker);
        }
        // With version 1 of Kafka's protocol, transactions share an epoch. Even their lowest
        // number tells them apart, unless a recovery has retired the producer and lost later ones.
        let ended_epoch = marker.outcome == Outcome::Commit && self.previous == Some(self.writer);
        let is_certain = match remnant.is_announced {
            true => has_number,
            false => self.is_native || ended_epoch || has_number && !self.producer.is_exhausted(),
        };
        (is_certain && self.writer == remnant.producer).then_some(marker)
    }
}
