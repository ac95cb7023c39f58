//! A group member and its assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::{TopicId, TopicIdPartition};

use crate::assignor::Assignor;
use crate::group::Epoch;
use crate::subscription::Subscription;
use crate::tasks::Tasks;

/// The metadata that a member reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    /// Its self-generated id.
    pub(crate) id: Arc<str>,
    /// The instance id of a static member.
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) rack: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) rebalance_timeout_ms: u32,
    pub(crate) session_timeout_ms: u32,
    pub(crate) subscription: Subscription,
    pub(crate) assignor: Option<Assignor>,
    /// The topics that the subscription matches at the group's catalog version.
    pub(crate) topics: BTreeSet<TopicId>,
    pub(crate) tasks: Tasks,
    /// The protocols that it offers if it speaks the classic protocol; see [`crate::mixed`].
    pub(crate) classic_protocols: Vec<String>,
    /// Since when the group has had members, if it knew that when this one joined.
    pub(crate) active_since_ms: Option<i64>,
}

impl Member {
    pub(crate) fn is_classic(&self) -> bool {
        !self.classic_protocols.is_empty()
    }
}

/// A member's current assignment.
///
/// Invariant: `assigned` and `revoking` have no partition in common, and no other member of the
/// group has any of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CurrentAssignment {
    /// The epoch last sent to the member.
    pub(crate) epoch: Epoch,
    /// The epoch that it has confirmed; a response with a newer one may have been lost.
    pub(crate) known_epoch: Epoch,
    /// Whether it is a static member that has left temporarily.
    pub(crate) is_away: bool,
    /// The partitions it may read, each with the epoch of its assignment.
    pub(crate) assigned: BTreeMap<TopicIdPartition, Epoch>,
    /// The partitions whose revocation it has yet to confirm, with the same epochs.
    pub(crate) revoking: BTreeMap<TopicIdPartition, Epoch>,
}

impl CurrentAssignment {
    /// The epoch since which it owns the partition, if it does.
    pub(crate) fn since(&self, partition: TopicIdPartition) -> Option<Epoch> {
        let since = self
            .assigned
            .get(&partition)
            .or_else(|| self.revoking.get(&partition));
        since.copied()
    }

    /// Asks for the partitions that are not in `target`, unless others are being revoked.
    pub(crate) fn begin_revoking(&mut self, target: &BTreeSet<TopicIdPartition>) {
        if self.revoking.is_empty() {
            let leaving = self.assigned.extract_if(.., |one, _| !target.contains(one));
            self.revoking = leaving.collect();
        }
    }

    /// The partitions that cannot be assigned to another member.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.assigned.keys().chain(self.revoking.keys()).copied()
    }
}

/// A member with its current and target assignments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberRecord {
    pub(crate) member: Arc<Member>,
    pub(crate) held: Arc<CurrentAssignment>,
    pub(crate) target: Arc<BTreeSet<TopicIdPartition>>,
}

impl MemberRecord {
    /// Whether the member has reached its target.
    pub(crate) fn is_settled(&self) -> bool {
        self.held.revoking.is_empty()
            && self.held.assigned.len() == self.target.len()
            && self.held.assigned.keys().eq(self.target.iter())
    }
}
