//! Descriptions of groups, independent of the protocol's messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::description::BrokerDescription;
use highwater_proto::{CollectTree as _, Offset, boxed, v1};

use super::Admin;
use crate::groups::of_partition;
use crate::rpc::Route;
use crate::{Error, GroupPartition};

/// A group in a list, from [`Admin::groups`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupSummary {
    /// Id of the group.
    pub id: String,
    /// Whether it has offsets or queues.
    pub kind: GroupKind,
    /// Whether its members have their partitions.
    pub state: GroupState,
    /// Number of members.
    pub members: u32,
    /// Number of partitions with a committed offset.
    pub committed_partitions: u32,
    /// Number of partitions with a queue.
    pub queues: u32,
    /// As [`GroupDescription::classic_protocol_type`].
    pub classic_protocol_type: Option<String>,
}

/// The groups that one broker coordinates, from [`Admin::groups_on`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CoordinatedGroups {
    /// The groups by id.
    pub groups: Vec<GroupSummary>,
    /// Numbers of the coordinators that the broker does not lead. Their groups are left out.
    pub other_coordinators: BTreeSet<u32>,
}

/// A group in detail, from [`Admin::group`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// Id of the group.
    pub id: String,
    /// Whether it has offsets or queues.
    pub kind: GroupKind,
    /// Whether it is a share group that was founded over gRPC. Unless its configs say otherwise,
    /// the queues of such a group begin at the first record and leave out uncommitted ones; those
    /// of others begin at the end and deliver all.
    pub is_native: bool,
    /// Whether its members have their partitions.
    pub state: GroupState,
    /// How the group distributes partitions: `uniform` or `range`.
    pub assignor: String,
    /// Id of the broker that coordinates the group.
    pub coordinator: u32,
    /// The members by id.
    pub members: Vec<MemberDescription>,
    /// Grows with each change of members, subscriptions or topics.
    pub epoch: i64,
    /// For a group of Kafka's classic protocol, its protocol type, such as `consumer`. `epoch` is
    /// then its generation, and `assignor` the protocol that its members chose.
    pub classic_protocol_type: Option<String>,
    /// When it became empty, in milliseconds since the Unix epoch. `None` while it has members.
    pub empty_since_ms: Option<i64>,
    /// The members that its current coordinator has removed recently, the last one first.
    pub fenced: Vec<FencedMember>,
}

/// How a group shares records among its members. An id names a group of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupKind {
    /// Each partition has one member and a committed offset.
    Consumer,
    /// Members take single records from the queue of each partition; see
    /// [`Admin::describe_queues`].
    Share,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// The IP address that it joined from, if the broker says.
    pub host: Option<String>,
    /// The partitions that the member owns.
    pub partitions: BTreeSet<GroupPartition>,
    /// The partitions that it has yet to give up.
    pub revoking: BTreeSet<GroupPartition>,
    /// The partitions that it owns once the group is stable.
    pub target: BTreeSet<GroupPartition>,
    /// The partitions that it has paused, each with how long the coordinator has known that.
    pub paused: BTreeMap<GroupPartition, Option<Duration>>,
    /// Whether it has its partitions.
    pub state: MemberState,
    /// The epoch of the group that it has reached.
    pub epoch: i64,
    /// The topics that it subscribes to by name.
    pub topics: BTreeSet<String>,
    /// The expression by which it subscribes to topics.
    pub topic_regex: Option<String>,
    /// Whether several connections use its id. Each of them reads all of its partitions.
    pub id_is_shared: bool,
    /// How long it may send no heartbeat.
    pub session_timeout: Duration,
    /// How long it may take to give up partitions.
    pub rebalance_timeout: Duration,
    /// Time since its last heartbeat. `None` if the coordinator has only just been elected.
    pub unheard_for: Option<Duration>,
    /// Time until it is removed unless it sends a heartbeat. `None` in the same case.
    pub session_ends_in: Option<Duration>,
    /// While it must give up partitions, the time until it is removed unless it does.
    pub revoke_ends_in: Option<Duration>,
}

/// Whether a member has its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberState {
    /// It owns what it is assigned.
    #[default]
    Stable,
    /// It must give up partitions and has not confirmed that yet.
    Revoking,
    /// It waits for partitions that other members have not given up yet.
    Waiting,
    /// It is a static member that left and may be back.
    Away,
    /// The broker named a state that this version of the client does not know.
    Unknown,
}

/// A member that the coordinator has removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FencedMember {
    /// Id of the member.
    pub id: String,
    /// The instance id of a static member.
    pub instance_id: Option<String>,
    /// The name that the program gave itself.
    pub client_id: String,
    /// Whether it exceeded its rebalance timeout. Otherwise it was its session timeout.
    pub was_slow_to_revoke: bool,
    /// When it was removed, in milliseconds since the Unix epoch.
    pub fenced_at_ms: i64,
    /// The partitions that it had then.
    pub partitions: BTreeSet<GroupPartition>,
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
    /// Lists all groups by id.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if the list is still incomplete when the request timeout has
    /// passed.
    #[boxed]
    pub async fn groups(&self) -> Result<Vec<GroupSummary>, Error> {
        let groups = self.list_groups().await?;
        Ok(groups.into_iter().map(GroupSummary::from).collect())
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
            groups: answer.groups.into_iter().map(Into::into).collect(),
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
        Ok(self.describe_group(id).await?.into())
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
            kind: kind(group.is_share),
            members: group.members,
            committed_partitions: group.committed_partitions,
            queues: group.queues,
            classic_protocol_type: group.classic_protocol_type,
        }
    }
}

impl From<v1::DescribedGroup> for GroupDescription {
    fn from(group: v1::DescribedGroup) -> Self {
        Self {
            state: group.state().into(),
            id: group.group_id,
            kind: kind(group.is_share),
            is_native: group.is_native,
            assignor: group.assignor,
            coordinator: group.coordinator_broker_id,
            members: group.members.into_iter().map(Into::into).collect(),
            epoch: group.epoch,
            classic_protocol_type: group.classic_protocol_type,
            empty_since_ms: group.empty_since_ms,
            fenced: group.fenced.into_iter().map(fenced).collect(),
        }
    }
}

impl From<v1::GroupMember> for MemberDescription {
    fn from(member: v1::GroupMember) -> Self {
        let state = match member.state() {
            v1::MemberState::Stable => MemberState::Stable,
            v1::MemberState::Revoking => MemberState::Revoking,
            v1::MemberState::Waiting => MemberState::Waiting,
            v1::MemberState::Away => MemberState::Away,
            v1::MemberState::Unspecified => MemberState::Unknown,
        };
        let (clock, time) = (member.clock, Duration::from_millis);
        // Older brokers name the partitions without times.
        let untimed = places(member.paused).into_iter().map(|at| (at, None));
        let timed = member.paused_for.into_iter();
        let timed =
            timed.filter_map(|one| Some((place(one.partition?), Some(time(one.told_ms_ago)))));
        let mut paused: BTreeMap<_, _> = untimed.collect_tree();
        paused.extend(timed);
        let subscription = member.subscription.unwrap_or_default();
        Self {
            id: member.member_id,
            instance_id: non_empty(member.instance_id),
            client_id: member.client_id,
            host: non_empty(member.client_host),
            partitions: places(member.assigned),
            revoking: places(member.revoking),
            target: places(member.target),
            paused,
            state,
            epoch: member.member_epoch,
            topics: subscription.topics.into_iter().collect_tree(),
            topic_regex: non_empty(subscription.topic_regex),
            id_is_shared: member.id_is_shared,
            session_timeout: time(member.session_timeout_ms.into()),
            rebalance_timeout: time(member.rebalance_timeout_ms.into()),
            unheard_for: clock.map(|clock| time(clock.heard_ms_ago)),
            session_ends_in: clock.map(|clock| time(clock.session_ends_in_ms)),
            revoke_ends_in: clock.and_then(|clock| clock.revoke_ends_in_ms).map(time),
        }
    }
}

fn kind(is_share: bool) -> GroupKind {
    match is_share {
        true => GroupKind::Share,
        false => GroupKind::Consumer,
    }
}

fn fenced(member: v1::FencedMember) -> FencedMember {
    FencedMember {
        was_slow_to_revoke: member.reason() == v1::RemovalReason::Rebalance,
        id: member.member_id,
        instance_id: non_empty(member.instance_id),
        client_id: member.client_id,
        fenced_at_ms: member.fenced_at_ms,
        partitions: places(member.had),
    }
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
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
