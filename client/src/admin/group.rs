//! Lists and describes groups, and reads their committed offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::description::{BrokerDescription, GroupDescription, GroupSummary};
use highwater_proto::{CollectTree as _, Offset, boxed, v1};

use super::{Admin, decode};
use crate::groups::of_partition;
use crate::rpc::Route;
use crate::{Error, GroupPartition};

/// The groups that one broker coordinates, from [`Admin::groups_on`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CoordinatedGroups {
    /// The groups by id.
    pub groups: Vec<GroupSummary>,
    /// Numbers of the coordinators that the broker does not lead. Their groups are left out.
    pub other_coordinators: BTreeSet<u32>,
}

/// What a group has committed, from [`Admin::commits`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupCommits {
    /// The last commit in each partition that has one.
    pub offsets: BTreeMap<GroupPartition, CommittedOffset>,
    /// Number of further offsets, whose topics are deleted.
    pub of_deleted_topics: usize,
    /// The partitions for which a transaction has staged a newer offset and does not end at once.
    pub unstable: BTreeSet<GroupPartition>,
    /// Changes whenever a recovery or a repair may have undone commits of the group's coordinator.
    /// It is 0 if none has.
    pub loss_epoch: u64,
}

/// A group's last commit in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedOffset {
    /// Offset of the next record to read.
    pub offset: Offset,
    /// The text that was committed with it.
    pub metadata: String,
    /// When it was committed, in milliseconds since the Unix epoch.
    pub committed_at_ms: i64,
}

impl GroupCommits {
    /// Number of offsets that the group keeps, including those of deleted topics.
    #[must_use]
    pub fn count(&self) -> usize {
        self.offsets.len() + self.of_deleted_topics
    }
}

impl Admin {
    /// Lists all groups by id.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if the list is still incomplete when the request timeout has
    /// passed.
    #[boxed]
    pub async fn groups(&self) -> Result<Vec<GroupSummary>, Error> {
        decode(self.list_groups().await?)
    }

    /// Lists the groups that one broker coordinates. It works while other coordinators have no
    /// leader.
    ///
    /// # Errors
    /// The broker cannot be reached.
    #[cfg(feature = "tools")]
    #[boxed]
    pub async fn groups_on(&self, broker: &BrokerDescription) -> Result<CoordinatedGroups, Error> {
        let route = Route::Broker(&broker.address);
        let answer = self.call(route, &v1::ListGroupsRequest {}).await?;
        Ok(CoordinatedGroups {
            groups: decode(answer.groups)?,
            other_coordinators: answer
                .elsewhere
                .iter()
                .map(|one| one.coordinator)
                .collect_tree(),
        })
    }

    /// Describes a group: its state, its members and their partitions.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`.
    #[boxed]
    pub async fn group(&self, id: &str) -> Result<GroupDescription, Error> {
        decode(self.describe_group(id).await?)
    }

    /// The offset at which a group continues in each partition, for all partitions with a commit.
    /// Empty for a share group, and for a group that does not exist.
    ///
    /// # Errors
    /// The group's coordinator cannot be reached.
    #[boxed]
    pub async fn committed_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<GroupPartition, Offset>, Error> {
        let offsets = self.commits(group).await?.offsets.into_iter();
        Ok(offsets
            .map(|(at, commit)| (at, commit.offset))
            .collect_tree())
    }

    /// As [`Admin::committed_offsets`], with the metadata and time of each commit.
    ///
    /// # Errors
    /// The group's coordinator cannot be reached.
    #[boxed]
    pub async fn commits(&self, group: &str) -> Result<GroupCommits, Error> {
        let answer = self.fetch_all_offsets(group).await?;
        let mut commits = GroupCommits {
            unstable: places(answer.unstable),
            loss_epoch: answer.loss_epoch,
            ..GroupCommits::default()
        };
        for found in answer.offsets {
            of_partition(found.partition.as_ref(), found.error)?;
            let (Some(named), Some(offset)) = (found.partition, found.offset) else {
                continue;
            };
            if named.topic.is_empty() {
                commits.of_deleted_topics += 1;
                continue;
            }
            let commit = CommittedOffset {
                offset: Offset(offset),
                metadata: found.metadata,
                committed_at_ms: found.committed_at_ms,
            };
            commits.offsets.insert(place(named), commit);
        }
        Ok(commits)
    }
}

fn place(named: v1::TopicPartition) -> GroupPartition {
    GroupPartition {
        topic: named.topic.into(),
        partition: named.partition,
    }
}

fn places(topics: Vec<v1::TopicPartitions>) -> BTreeSet<GroupPartition> {
    let places = topics.into_iter().flat_map(|named| {
        let topic: Arc<str> = named.topic.into();
        let partitions = named.partitions.into_iter();
        partitions.map(move |partition| GroupPartition {
            topic: Arc::clone(&topic),
            partition,
        })
    });
    places.collect_tree()
}
