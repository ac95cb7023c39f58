//! A member of a group, and what it has.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use highwater_proto::{TopicId, TopicIdPartition};

use super::assignor::Assignor;
use super::subscription::Subscription;
use super::tasks::Tasks;

/// A count of a group's changes. A member's epoch is that of the last change which gave it
/// anything; 0 is before the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The one after it.
    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What a member says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    /// Its id, drawn by itself.
    pub(super) id: Arc<str>,
    /// The name under which it comes back with another id.
    pub(super) instance: Option<Arc<str>>,
    pub(super) rack: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout_ms: u32,
    pub(super) session_timeout_ms: u32,
    pub(super) subscription: Subscription,
    pub(super) assignor: Option<Assignor>,
    /// The topics that the subscription means, by the group's catalog version.
    pub(super) topics: BTreeSet<TopicId>,
    pub(super) tasks: Tasks,
}

/// What a member has.
///
/// Invariant: `assigned` and `revoking` have no partition in common, and no other member of the
/// group has any of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CurrentAssignment {
    /// The epoch with which it was told last.
    pub(super) epoch: Epoch,
    /// The epoch that it is known to know: an answer with a newer one may have been lost.
    pub(super) known_epoch: Epoch,
    /// It is a static member that left and may be back.
    pub(super) is_away: bool,
    /// What it may read, each with the epoch that it was given with.
    pub(super) assigned: BTreeMap<TopicIdPartition, Epoch>,
    /// What it is to let go and has not said to have, likewise.
    pub(super) revoking: BTreeMap<TopicIdPartition, Epoch>,
}

impl CurrentAssignment {
    /// The epoch since which it has the partition, if it has.
    pub(super) fn since(&self, partition: TopicIdPartition) -> Option<Epoch> {
        let since = self
            .assigned
            .get(&partition)
            .or_else(|| self.revoking.get(&partition));
        since.copied()
    }

    /// Everything that nobody else may be given.
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.assigned.keys().chain(self.revoking.keys()).copied()
    }
}

/// A member, what it has, and what it is to have in the end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberRecord {
    pub(super) member: Arc<Member>,
    pub(super) held: Arc<CurrentAssignment>,
    pub(super) target: Arc<BTreeSet<TopicIdPartition>>,
}

impl MemberRecord {
    /// Whether the member has what it is to have.
    pub(super) fn is_settled(&self) -> bool {
        self.held.revoking.is_empty()
            && self.held.assigned.len() == self.target.len()
            && self.held.assigned.keys().eq(self.target.iter())
    }
}
