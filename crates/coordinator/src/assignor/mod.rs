//! Assigns a group's partitions to its members.
//!
//! Assignors are pure and deterministic: they compute the target from subscriptions, previous
//! targets and topics. Each partition of a subscribed topic goes to exactly one subscriber.

mod range;
mod task;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};

use super::catalog::Catalog;
use super::tasks::{TaskId, Tasks};

/// An assignment strategy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Assignor {
    /// Balances the partition counts of the members, and moves as few partitions as possible.
    #[default]
    Uniform,
    /// Contiguous ranges: the first members get the first partitions of each topic.
    Range,
    /// For stateful programs: assigns whole tasks, and moves one when its next owner has caught up.
    Task,
}

impl Assignor {
    /// Its name in requests.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
            Self::Task => "task",
        }
    }

    /// Computes each member's target.
    pub(super) fn assign(self, input: &AssignmentInput<'_>) -> (Targets, Standbys) {
        match self {
            Self::Uniform => (uniform::assign(input), Standbys::new()),
            Self::Range => (range::assign(input), Standbys::new()),
            Self::Task => task::assign(input),
        }
    }
}

impl fmt::Display for Assignor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Assignor {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        let all = [Self::Uniform, Self::Range, Self::Task];
        all.into_iter()
            .find(|assignor| assignor.name() == name)
            .ok_or(())
    }
}

/// Each member's target assignment.
pub(super) type Targets = BTreeMap<Arc<str>, BTreeSet<TopicIdPartition>>;

/// Each member's standby tasks: it keeps their state up to date without running them.
pub(super) type Standbys = BTreeMap<Arc<str>, BTreeSet<TaskId>>;

/// A member as an assignor sees it.
#[derive(Clone, Debug)]
pub(super) struct MemberSubscription<'a> {
    /// The topics that it subscribes to.
    pub(super) topics: &'a BTreeSet<TopicId>,
    /// Its previous target.
    pub(super) target: &'a BTreeSet<TopicIdPartition>,
    /// The instance id of a static member.
    pub(super) instance: Option<&'a str>,
    pub(super) rack: Option<&'a str>,
    pub(super) tasks: &'a Tasks,
}

/// An assignor's input.
pub(super) struct AssignmentInput<'a> {
    pub(super) subscriptions: BTreeMap<Arc<str>, MemberSubscription<'a>>,
    /// The subscribed topics that exist, with their partition counts.
    pub(super) topics: &'a BTreeMap<TopicId, u32>,
    /// The metadata with the racks of the replicas, if available.
    pub(super) catalog: Option<&'a Catalog>,
}

impl AssignmentInput<'_> {
    /// The partitions of a topic.
    fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = TopicIdPartition> + use<> {
        let count = self.topics.get(&topic).copied().unwrap_or(0);
        (0..count).map(move |index| TopicIdPartition {
            topic,
            index: PartitionIndex(index),
        })
    }

    /// Whether the partition has a replica in the member's rack.
    fn is_near(&self, subscription: &MemberSubscription<'_>, partition: TopicIdPartition) -> bool {
        let (Some(catalog), Some(rack)) = (self.catalog, subscription.rack) else {
            return false;
        };
        catalog.is_in_rack(partition.topic, partition.index, rack)
    }
}

#[cfg(test)]
mod tests;
