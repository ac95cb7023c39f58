//! A group member and its assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use highwater_proto::{TopicId, TopicIdPartition};

use super::assignor::Assignor;
use super::subscription::Subscription;
use super::tasks::Tasks;

/// A counter of a group's changes, starting at 0. A member's epoch is the group epoch at which it
/// was last assigned partitions or, over Kafka's protocol, finished revoking some.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The next epoch.
    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The metadata that a member reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    /// Its self-generated id.
    pub(super) id: Arc<str>,
    /// The instance id of a static member.
    pub(super) instance: Option<Arc<str>>,
    pub(super) rack: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout_ms: u32,
    pub(super) session_timeout_ms: u32,
    pub(super) subscription: Subscription,
    pub(super) assignor: Option<Assignor>,
    /// The topics that the subscription matches at the group's catalog version.
    pub(super) topics: BTreeSet<TopicId>,
    pub(super) tasks: Tasks,
}

/// A member's current assignment.
///
/// Invariant: `assigned` and `revoking` have no partition in common, and no other member of the
/// group has any of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CurrentAssignment {
    /// The epoch last sent to the member.
    pub(super) epoch: Epoch,
    /// The epoch that it has confirmed; a response with a newer one may have been lost.
    pub(super) known_epoch: Epoch,
    /// Whether it is a static member that has left temporarily.
    pub(super) is_away: bool,
    /// The partitions it may read, each with the epoch of its assignment.
    pub(super) assigned: BTreeMap<TopicIdPartition, Epoch>,
    /// The partitions whose revocation it has yet to confirm, with the same epochs.
    pub(super) revoking: BTreeMap<TopicIdPartition, Epoch>,
}

impl CurrentAssignment {
    /// The epoch since which it owns the partition, if it does.
    pub(super) fn since(&self, partition: TopicIdPartition) -> Option<Epoch> {
        let since = self
            .assigned
            .get(&partition)
            .or_else(|| self.revoking.get(&partition));
        since.copied()
    }

    /// The partitions that cannot be assigned to another member.
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.assigned.keys().chain(self.revoking.keys()).copied()
    }
}

/// A member with its current and target assignments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberRecord {
    pub(super) member: Arc<Member>,
    pub(super) held: Arc<CurrentAssignment>,
    pub(super) target: Arc<BTreeSet<TopicIdPartition>>,
}

impl MemberRecord {
    /// Whether the member has reached its target.
    pub(super) fn is_settled(&self) -> bool {
        self.held.revoking.is_empty()
            && self.held.assigned.len() == self.target.len()
            && self.held.assigned.keys().eq(self.target.iter())
    }
}
