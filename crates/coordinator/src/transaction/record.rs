//! What a coordinator stores about the owner of transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use highwater_proto::description::{TransactionOwner, TransactionState};
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::{Sequence, TopicIdPartition};

/// The identity that a series of transactions belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Owner {
    /// A transactional id.
    Id(Arc<str>),
    /// One of a group member's independent series of transactions.
    Member {
        /// The group.
        group: Arc<str>,
        /// The member.
        member: Arc<str>,
        /// Which series.
        lane: u32,
    },
}

/// The state of a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The producer has not begun one.
    #[default]
    Empty,
    /// It is open.
    Ongoing,
    /// It is committed if all awaited batches are stored.
    Staging,
    /// It is decided, and markers are being delivered.
    Prepare(Outcome),
    /// All participants have their marker.
    Complete(Outcome),
}

impl From<&Owner> for TransactionOwner {
    fn from(owner: &Owner) -> Self {
        match owner {
            Owner::Id(id) => Self::Id(id.to_string()),
            Owner::Member {
                group,
                member,
                lane,
            } => Self::Member {
                group: group.to_string(),
                member_id: member.to_string(),
                lane: *lane,
            },
        }
    }
}

impl From<Phase> for TransactionState {
    fn from(phase: Phase) -> Self {
        match phase {
            Phase::Empty => Self::Empty,
            Phase::Ongoing => Self::Open,
            Phase::Staging => Self::Staging,
            Phase::Prepare(Outcome::Commit) => Self::Committing,
            Phase::Prepare(Outcome::Abort) => Self::Aborting,
            Phase::Complete(Outcome::Commit) => Self::Committed,
            Phase::Complete(Outcome::Abort) => Self::Aborted,
        }
    }
}

/// The partitions and groups in a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Participants {
    /// Partitions that it may write to.
    pub partitions: BTreeSet<TopicIdPartition>,
    /// Groups in which it may stage offsets.
    pub groups: BTreeSet<Arc<str>>,
}

/// An owner's producer, and its current or last transaction.
///
/// Invariants: only an unfinished transaction has participants, and only a staging one awaits
/// batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer id and epoch.
    pub producer: Producer,
    /// The previous producer id and epoch, while their holder may still ask for the current ones.
    pub(crate) previous: Option<Producer>,
    /// The producer id and epoch in the batches of the most recently ended transaction.
    pub(crate) writer: Producer,
    /// Whether the producer uses the gRPC API, which has empty and parallel commits.
    pub(crate) is_native: bool,
    /// How long a transaction may stay open.
    pub timeout_ms: u32,
    /// How many transactions are complete, which is the number of the unfinished or next one.
    pub number: u64,
    /// The state.
    pub phase: Phase,
    /// The partitions and groups that need a marker.
    pub participants: Participants,
    /// For a parallel commit, the sequence number that follows the last batch in each partition.
    pub awaited: BTreeMap<TopicIdPartition, Sequence>,
    /// When the transaction began or, if none is unfinished, when the owner became idle, in
    /// milliseconds since the Unix epoch.
    pub since_ms: i64,
    /// No [loss](super::Losses) up to this number has hit the open transaction.
    pub known_loss: u64,
}

impl Owner {
    /// The name whose hash selects the coordinator.
    pub fn name(&self) -> &Arc<str> {
        match self {
            Self::Id(name) | Self::Member { group: name, .. } => name,
        }
    }

    /// The key under which to [watch](crate::CoordinatorView::watch) for the completion of its
    /// transactions. No group has such an id.
    pub fn watch_key(&self) -> Arc<str> {
        format!("\0{self}").into()
    }

    /// The key under which to watch for the delivery of all markers of transaction `number`.
    pub fn delivery_key(&self, number: u64) -> Arc<str> {
        format!("\0{self}\0{number}").into()
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Member {
                group,
                member,
                lane,
            } => write!(f, "{group}/{member}/{lane}"),
        }
    }
}

impl Phase {
    /// Whether a transaction has begun and is not complete.
    pub fn is_unfinished(self) -> bool {
        self == Self::Ongoing || self.is_ending()
    }

    /// Whether the transaction accepts no more requests and is not complete.
    pub fn is_ending(self) -> bool {
        matches!(self, Self::Staging | Self::Prepare(_))
    }
}

impl Participants {
    /// Only this partition.
    pub fn partition(partition: TopicIdPartition) -> Self {
        Self {
            partitions: [partition].into(),
            ..Self::default()
        }
    }

    /// Only this group.
    pub fn group(group: Arc<str>) -> Self {
        Self {
            groups: [group].into(),
            ..Self::default()
        }
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.partitions.len() + self.groups.len()
    }

    pub(crate) fn includes(&self, other: &Self) -> bool {
        self.partitions.is_superset(&other.partitions) && self.groups.is_superset(&other.groups)
    }
}

impl Transaction {
    /// The marker of a transaction that is ending.
    pub fn marker(&self, outcome: Outcome) -> Marker {
        Marker {
            producer: self.writer,
            number: self.number,
            outcome,
            ends_epoch: self.writer != self.producer,
        }
    }
}
