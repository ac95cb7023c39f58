//! Transactions and their owners.

use std::time::Duration;

use v1::transaction_owner::Owner as WireOwner;

use super::PartitionSet;
use crate::v1;
use crate::wire::{Wire, or_default, records, variants};

/// The owner of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionOwner {
    /// The producer with this transactional id.
    Id(String),
    /// A member of a consumer group.
    Member {
        /// The group.
        group: String,
        /// The member.
        member_id: String,
        /// Which of the member's producers.
        lane: u32,
    },
}

impl TransactionOwner {
    /// The name by which the owner's coordinator is found.
    #[must_use]
    pub fn coordinator_key(&self) -> &str {
        match self {
            Self::Id(key) | Self::Member { group: key, .. } => key,
        }
    }
}

/// Writes the transactional id, or `GROUP/MEMBER/LANE`.
impl std::fmt::Display for TransactionOwner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Id(id) => f.write_str(id),
            Self::Member {
                group,
                member_id,
                lane,
            } => write!(f, "{group}/{member_id}/{lane}"),
        }
    }
}

/// The state of an owner's current or last transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionState {
    /// The producer has not begun a transaction.
    Empty,
    /// It has records and no decision yet.
    Open,
    /// The commit is decided, and the partitions are being notified.
    Committing,
    /// The abort is decided, and the partitions are being notified.
    Aborting,
    /// It is committed in all partitions.
    Committed,
    /// It is aborted in all partitions.
    Aborted,
    /// Its commit came together with its last batches. It is committed if all of those are stored,
    /// and aborted otherwise; neither its timeout nor an operator ends it.
    Staging,
}

impl std::fmt::Display for TransactionState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Empty => "empty",
            Self::Open => "open",
            Self::Staging => "staging",
            Self::Committing => "committing",
            Self::Aborting => "aborting",
            Self::Committed => "committed",
            Self::Aborted => "aborted",
        })
    }
}

/// An owner's current or last transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The owner of the transaction.
    pub owner: TransactionOwner,
    /// The owner's producer id.
    pub producer_id: i64,
    /// The owner's producer epoch.
    pub producer_epoch: i32,
    /// The producer id in its batches. It is not the owner's if its end has used up the epochs.
    pub writer_id: i64,
    /// Its state.
    pub state: TransactionState,
    /// How long it may stay open.
    pub timeout: Duration,
    /// The time since it began; `None` if it is empty or complete.
    pub age: Option<Duration>,
    /// The partitions whose readers it holds back.
    pub partitions: PartitionSet,
    /// The broker that coordinates it.
    pub coordinator: u32,
}

records! {
    TransactionDescription as v1::DescribedTransaction {
        owner with or_default, timeout: timeout_ms, age: age_ms, partitions,
        coordinator: coordinator_broker_id;
        (state): (state, is_staging) with state;
        (producer_id, producer_epoch, writer_id): (producer, former_producer_id) with producer
    }
}

variants! {
    TransactionOwner as WireOwner {
        Id(id) => TransactionalId;
        Member { group: group_id, member_id, lane } as v1::MemberLane;
    } else "the owner of a transaction is of an unknown kind"
}

/// An owner of an unknown kind is read as the empty id, so that it does not fail a whole list.
impl Wire<v1::TransactionOwner> for TransactionOwner {
    fn encode(&self) -> v1::TransactionOwner {
        v1::TransactionOwner {
            owner: Wire::encode(self),
        }
    }

    fn decode(message: v1::TransactionOwner) -> Result<Self, String> {
        Ok(Wire::decode(message.owner).unwrap_or(Self::Id(String::new())))
    }
}

/// An adapter for the state. The message calls a staging transaction ongoing, and sets a flag.
mod state {
    use super::TransactionState as State;
    use crate::v1::TransactionState as WireState;

    pub(super) fn encode(state: &State) -> (i32, bool) {
        let number = match state {
            State::Empty => WireState::Empty,
            State::Open | State::Staging => WireState::Ongoing,
            State::Committing => WireState::PrepareCommit,
            State::Aborting => WireState::PrepareAbort,
            State::Committed => WireState::CompleteCommit,
            State::Aborted => WireState::CompleteAbort,
        };
        (number.into(), *state == State::Staging)
    }

    pub(super) fn decode(number: i32, is_staging: bool) -> Result<State, String> {
        Ok(match WireState::try_from(number).unwrap_or_default() {
            WireState::Unspecified | WireState::Empty => State::Empty,
            WireState::Ongoing if is_staging => State::Staging,
            WireState::Ongoing => State::Open,
            WireState::PrepareCommit => State::Committing,
            WireState::PrepareAbort => State::Aborting,
            WireState::CompleteCommit => State::Committed,
            WireState::CompleteAbort => State::Aborted,
        })
    }
}

/// An adapter for the producer. The message names the writer only if that has another id.
mod producer {
    use crate::v1::ProducerIdentity;

    pub(super) fn encode(
        id: &i64,
        epoch: &i32,
        writer_id: &i64,
    ) -> (Option<ProducerIdentity>, Option<i64>) {
        let producer = ProducerIdentity {
            producer_id: *id,
            producer_epoch: *epoch,
        };
        let former_id = if writer_id == id {
            None
        } else {
            Some(*writer_id)
        };
        (Some(producer), former_id)
    }

    pub(super) fn decode(
        producer: Option<ProducerIdentity>,
        former_id: Option<i64>,
    ) -> Result<(i64, i32, i64), String> {
        let producer = producer.unwrap_or_default();
        let writer_id = former_id.unwrap_or(producer.producer_id);
        Ok((producer.producer_id, producer.producer_epoch, writer_id))
    }
}
