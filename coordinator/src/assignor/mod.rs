//! Sharing the partitions of a group out among its members.
//!
//! Pure: who wants what, who has what, and what there is go in; the target comes out. Every
//! partition that somebody wants has exactly one member that wants it, and the same question has
//! the same answer.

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

/// How partitions are shared out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Assignor {
    /// Each member has as many as any other, and as few as possible move.
    #[default]
    Uniform,
    /// Neighbours together: the first members have the first partitions of each topic.
    Range,
    /// For programs with state: whole tasks, which move when their next owner has caught up.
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

    /// What each member is to have.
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

/// What each member is to have.
pub(super) type Targets = BTreeMap<Arc<str>, BTreeSet<TopicIdPartition>>;

/// The tasks whose state each member is to keep without running them.
pub(super) type Standbys = BTreeMap<Arc<str>, BTreeSet<TaskId>>;

/// A member as an assignor sees it.
#[derive(Clone, Debug)]
pub(super) struct MemberSubscription<'a> {
    /// The topics that it wants.
    pub(super) topics: &'a BTreeSet<TopicId>,
    /// What it was to have so far.
    pub(super) target: &'a BTreeSet<TopicIdPartition>,
    /// Its name among those that come back under another id.
    pub(super) instance: Option<&'a str>,
    pub(super) rack: Option<&'a str>,
    pub(super) tasks: &'a Tasks,
}

/// What an assignor is asked.
pub(super) struct AssignmentInput<'a> {
    pub(super) subscriptions: BTreeMap<Arc<str>, MemberSubscription<'a>>,
    /// The topics that there are, with their numbers of partitions.
    pub(super) topics: &'a BTreeMap<TopicId, u32>,
    /// Where replicas are, if that is known.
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

    /// Whether a replica of the partition is where the member is.
    fn is_near(&self, subscription: &MemberSubscription<'_>, partition: TopicIdPartition) -> bool {
        let (Some(catalog), Some(rack)) = (self.catalog, subscription.rack) else {
            return false;
        };
        catalog.is_in_rack(partition.topic, partition.index, rack)
    }
}

#[cfg(test)]
mod tests;
