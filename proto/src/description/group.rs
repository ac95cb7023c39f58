//! Groups and their members.

use std::collections::BTreeSet;
use std::time::Duration;

use super::PartitionSet;
use crate::wire::{Wire, enumerations, records, zero_as_none};
use crate::{TopicId, TopicPartition, v1};

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// A group in detail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Id of the group.
    pub id: String,
    /// Whether it has offsets or queues.
    pub kind: GroupKind,
    /// Whether it is a share group that was created over gRPC. Unless its configs say otherwise,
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
    /// Members take single records from the queue of each partition.
    Share,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberDescription {
    /// Id of the member, new for each consumer.
    pub id: String,
    /// The instance id of a static member.
    pub instance_id: Option<String>,
    /// The name that the program gave itself.
    pub client_id: String,
    /// The IP address that it joined from, if the broker says.
    pub host: Option<String>,
    /// The rack that the member named.
    pub rack: Option<String>,
    /// The assignor that the member prefers.
    pub assignor: Option<String>,
    /// The partitions that the member owns.
    pub partitions: PartitionSet,
    /// The partitions that it has yet to give up.
    pub revoking: PartitionSet,
    /// The partitions that it owns once the group is stable.
    pub target: PartitionSet,
    /// The partitions that it has paused.
    pub paused: Vec<PausedPartition>,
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
    /// Its timers. `None` if the coordinator has only just been elected.
    pub clock: Option<MemberClock>,
}

/// The timers of a member. A new coordinator restarts them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberClock {
    /// Time since the member's last heartbeat.
    pub unheard_for: Duration,
    /// Time until the member is removed unless it sends a heartbeat.
    pub session_ends_in: Duration,
    /// While the member must give up partitions, the time until it is removed unless it does.
    pub revoke_ends_in: Option<Duration>,
}

/// A partition that a member has paused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PausedPartition {
    /// The partition. The name is empty if the topic was deleted.
    pub partition: TopicPartition,
    /// Id of its topic.
    pub topic_id: TopicId,
    /// How long the coordinator has known of the pause.
    pub known_for: Duration,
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
    pub partitions: PartitionSet,
}

/// Whether the members of a group have their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupState {
    /// The group has no members. It may have committed offsets.
    Empty,
    /// Partitions are moving between members.
    Reconciling,
    /// Each member owns the partitions assigned to it.
    Stable,
    /// The broker named a state that this version of the client does not know.
    Unknown,
}

impl GroupKind {
    /// The kind as one word, as the command line prints it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Share => "share",
        }
    }
}

impl GroupState {
    /// The state as one word, as the command line prints it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Reconciling => "reconciling",
            Self::Stable => "stable",
            Self::Unknown => "unknown",
        }
    }
}

impl MemberState {
    /// The state as one word, as the command line prints it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Stable => "stable",
            Self::Revoking => "revoking",
            Self::Waiting => "waiting",
            Self::Away => "away",
            Self::Unknown => "unknown",
        }
    }
}

records! {
    GroupSummary as v1::ListedGroup {
        id: group_id, kind: is_share, state, members, committed_partitions, queues,
        classic_protocol_type
    }
    GroupDescription as v1::DescribedGroup {
        id: group_id, kind: is_share, is_native, state, assignor,
        coordinator: coordinator_broker_id, members, epoch, classic_protocol_type, empty_since_ms,
        fenced;
        ignoring error
    }
    MemberDescription as v1::GroupMember {
        id: member_id, instance_id with zero_as_none, client_id,
        host: client_host with zero_as_none, rack with zero_as_none, assignor with zero_as_none,
        partitions: assigned, revoking, target, state, epoch: member_epoch, id_is_shared,
        session_timeout: session_timeout_ms, rebalance_timeout: rebalance_timeout_ms, clock;
        (topics, topic_regex): (subscription) with subscription;
        (paused): (paused, paused_for) with paused_partitions
    }
    MemberClock as v1::MemberClock {
        unheard_for: heard_ms_ago, session_ends_in: session_ends_in_ms,
        revoke_ends_in: revoke_ends_in_ms
    }
    PausedPartition as v1::PausedPartition {
        known_for: told_ms_ago;
        (partition, topic_id): (partition) with named_partition
    }
    FencedMember as v1::FencedMember {
        id: member_id, instance_id with zero_as_none, client_id,
        was_slow_to_revoke: reason with removal_reason, fenced_at_ms, partitions: had
    }
}

enumerations! {
    GroupState as v1::GroupState { Empty, Reconciling, Stable, Unknown: Unspecified }
        else |_| Ok(GroupState::Unknown);
    MemberState as v1::MemberState { Stable, Revoking, Waiting, Away, Unknown: Unspecified }
        else |_| Ok(MemberState::Unknown);
}

/// The messages say whether the group is a share group.
impl Wire<bool> for GroupKind {
    fn encode(&self) -> bool {
        *self == Self::Share
    }

    fn decode(is_share: bool) -> Result<Self, String> {
        Ok(if is_share {
            Self::Share
        } else {
            Self::Consumer
        })
    }
}

/// An adapter for the topics and the expression of a member, which are a nested message.
mod subscription {
    use super::{BTreeSet, Wire, v1, zero_as_none};

    pub(super) fn encode(
        topics: &BTreeSet<String>,
        regex: &Option<String>,
    ) -> Option<v1::Subscription> {
        Some(v1::Subscription {
            topics: topics.encode(),
            topic_regex: zero_as_none::encode(regex),
            ..v1::Subscription::default()
        })
    }

    pub(super) fn decode(
        message: Option<v1::Subscription>,
    ) -> Result<(BTreeSet<String>, Option<String>), String> {
        let message = message.unwrap_or_default();
        let topics = Wire::decode(message.topics)?;
        Ok((topics, zero_as_none::decode(message.topic_regex)?))
    }
}

/// An adapter for the paused partitions, which the message lists twice: by topic, and with times.
mod paused_partitions {
    use super::{PartitionSet, PausedPartition, Wire, v1};

    pub(super) fn encode(
        paused: &[PausedPartition],
    ) -> (Vec<v1::TopicPartitions>, Vec<v1::PausedPartition>) {
        let mut partitions = PartitionSet::default();
        let mut with_times = Vec::with_capacity(paused.len());
        for pause in paused {
            let place = &pause.partition;
            partitions.insert(&place.topic, pause.topic_id, &[place.partition]);
            with_times.push(pause.encode());
        }
        (partitions.encode(), with_times)
    }

    pub(super) fn decode(
        _by_topic: Vec<v1::TopicPartitions>,
        with_times: Vec<v1::PausedPartition>,
    ) -> Result<Vec<PausedPartition>, String> {
        Wire::decode(with_times)
    }
}

/// An adapter for a partition and its topic id, which are one nested message.
mod named_partition {
    use super::{TopicId, TopicPartition, Wire, v1};

    pub(super) fn encode(partition: &TopicPartition, id: &TopicId) -> Option<v1::TopicPartition> {
        Some(v1::TopicPartition {
            topic: partition.topic.encode(),
            topic_id: id.encode(),
            partition: partition.partition,
        })
    }

    pub(super) fn decode(
        message: Option<v1::TopicPartition>,
    ) -> Result<(TopicPartition, TopicId), String> {
        let message = message.ok_or("a pause names no partition")?;
        let partition = TopicPartition {
            topic: message.topic.into(),
            partition: message.partition,
        };
        Ok((partition, TopicId::decode(message.topic_id)?))
    }
}

/// A field adapter for the timeout that removed a member.
mod removal_reason {
    use crate::v1::RemovalReason;

    pub(super) fn encode(was_slow_to_revoke: &bool) -> i32 {
        if *was_slow_to_revoke {
            RemovalReason::Rebalance.into()
        } else {
            RemovalReason::Session.into()
        }
    }

    pub(super) fn decode(reason: i32) -> Result<bool, String> {
        Ok(reason == i32::from(RemovalReason::Rebalance))
    }
}
