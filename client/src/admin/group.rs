//! Descriptions of consumer groups, independent of the protocol's messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::{Offset, v1};

use super::Admin;
use crate::groups::of_partition;
use crate::{Error, GroupPartition};

/// A consumer group in a list, from [`Admin::groups`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupSummary {
    /// Id of the group.
    pub id: String,
    /// Whether its members have their partitions.
    pub state: GroupState,
    /// Number of members.
    pub members: u32,
}

/// A consumer group in detail, from [`Admin::group`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// Id of the group.
    pub id: String,
    /// Whether its members have their partitions.
    pub state: GroupState,
    /// How the group distributes partitions: `uniform` or `range`.
    pub assignor: String,
    /// Id of the broker that coordinates the group.
    pub coordinator: u32,
    /// The members by id.
    pub members: Vec<MemberDescription>,
}

/// A member of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberDescription {
    /// Id of the member, new for each [`GroupConsumer`](crate::GroupConsumer).
    pub id: String,
    /// The instance id of a static member; see
    /// [`GroupConsumerBuilder::instance_id`](crate::GroupConsumerBuilder::instance_id).
    pub instance_id: Option<String>,
    /// The name that the program gave itself; see
    /// [`GroupConsumerBuilder::client_id`](crate::GroupConsumerBuilder::client_id).
    pub client_id: String,
    /// The partitions that the member owns.
    pub partitions: BTreeSet<GroupPartition>,
}

/// Whether the members of a group have their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupState {
    /// The group has no members. It may have committed offsets.
    Empty,
    /// Partitions are moving between members.
    Rebalancing,
    /// Each member owns the partitions assigned to it.
    Stable,
    /// The broker named a state that this version of the client does not know.
    Unknown,
}

impl Admin {
    /// Lists all consumer groups by id.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if the list is still incomplete when the request timeout has
    /// passed.
    pub async fn groups(&self) -> Result<Vec<GroupSummary>, Error> {
        let groups = self.raw().list_groups().await?;
        Ok(groups.into_iter().map(GroupSummary::from).collect())
    }

    /// Describes a consumer group: its state, its members and their partitions.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`.
    pub async fn group(&self, id: &str) -> Result<GroupDescription, Error> {
        Ok(self.raw().describe_group(id).await?.into())
    }

    /// The offset at which a group continues in each partition, for all partitions with a commit.
    /// Empty for a group that does not exist.
    ///
    /// # Errors
    /// The group's coordinator cannot be reached.
    pub async fn committed_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<GroupPartition, Offset>, Error> {
        let mut committed = BTreeMap::new();
        for found in self.raw().group_offsets(group).await? {
            of_partition(found.partition.as_ref(), found.error)?;
            if let (Some(named), Some(offset)) = (found.partition, found.offset) {
                let partition = GroupPartition {
                    topic: Arc::from(named.topic),
                    partition: named.partition,
                };
                committed.insert(partition, Offset(offset));
            }
        }
        Ok(committed)
    }
}

impl From<v1::GroupState> for GroupState {
    fn from(state: v1::GroupState) -> Self {
        match state {
            v1::GroupState::Empty => Self::Empty,
            v1::GroupState::Reconciling => Self::Rebalancing,
            v1::GroupState::Stable => Self::Stable,
            v1::GroupState::Unspecified => Self::Unknown,
        }
    }
}

impl From<v1::ListedGroup> for GroupSummary {
    fn from(group: v1::ListedGroup) -> Self {
        Self {
            state: group.state().into(),
            id: group.group_id,
            members: group.members,
        }
    }
}

impl From<v1::DescribedGroup> for GroupDescription {
    fn from(group: v1::DescribedGroup) -> Self {
        Self {
            state: group.state().into(),
            id: group.group_id,
            assignor: group.assignor,
            coordinator: group.coordinator_broker_id,
            members: group.members.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::GroupMember> for MemberDescription {
    fn from(member: v1::GroupMember) -> Self {
        let partitions = member.assigned.into_iter().flat_map(|assigned| {
            let topic: Arc<str> = assigned.topic.into();
            let partitions = assigned.partitions.into_iter();
            partitions.map(move |partition| GroupPartition {
                topic: Arc::clone(&topic),
                partition,
            })
        });
        Self {
            partitions: partitions.collect(),
            id: member.member_id,
            instance_id: Some(member.instance_id).filter(|id| !id.is_empty()),
            client_id: member.client_id,
        }
    }
}
