//! Turns a coordinator's view of a group into the description that clients get.

use std::sync::Arc;
use std::time::Duration;

use highwater_coordinator::{self as coordinator, Expiry, GroupView, MemberView, RemovedMember};
use highwater_proto::description::{
    FencedMember, GroupDescription, GroupKind, GroupSummary, MemberClock, MemberDescription,
    PartitionSet, PausedPartition,
};
use highwater_proto::{TopicIdPartition, TopicPartition};

use super::Groups;

/// A group as clients get it in a list.
pub fn group_summary(group: coordinator::GroupSummary) -> GroupSummary {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    GroupSummary {
        id: group.id.to_string(),
        kind: kind(&group.kind),
        state: group.state,
        members: count(group.members),
        committed_partitions: count(group.committed_partitions),
        queues: count(group.queues),
        classic_protocol_type: classic_protocol_type(group.kind),
    }
}

impl Groups {
    /// Adds what the coordinator does not know: the names of topics, and shared member ids.
    pub fn description(&self, group: GroupView) -> GroupDescription {
        let mut members = Vec::with_capacity(group.members.len());
        for member in group.members {
            members.push(self.member_description(&group.id, member));
        }
        let mut fenced = Vec::with_capacity(group.removed.len());
        for member in group.removed {
            fenced.push(self.fenced_member(member));
        }
        GroupDescription {
            id: group.id.to_string(),
            kind: kind(&group.kind),
            is_native: matches!(
                group.kind,
                coordinator::GroupKind::Share { is_native: true }
            ),
            state: group.state,
            assignor: group.assignor,
            coordinator: self.coordinators.partitions.me().0,
            members,
            epoch: epoch(group.epoch),
            classic_protocol_type: classic_protocol_type(group.kind),
            empty_since_ms: group.empty_since_ms,
            fenced,
        }
    }

    fn member_description(&self, group: &Arc<str>, member: MemberView) -> MemberDescription {
        let session_timeout = Duration::from_millis(member.session_timeout_ms.into());
        let clock = member.clock.map(|clock| MemberClock {
            unheard_for: session_timeout.saturating_sub(clock.session_ends_in),
            session_ends_in: clock.session_ends_in,
            revoke_ends_in: clock.revoke_ends_in,
        });
        let mut paused = Vec::with_capacity(member.paused.len());
        for pause in member.paused {
            paused.push(PausedPartition {
                partition: TopicPartition {
                    topic: self.topic_name(pause.partition.topic).into(),
                    partition: pause.partition.index.0,
                },
                topic_id: pause.partition.topic,
                known_for: pause.told_ago,
            });
        }
        MemberDescription {
            id: member.id.to_string(),
            instance_id: member.instance.as_deref().map(str::to_owned),
            client_id: member.client_id,
            host: Some(member.client_host).filter(|host| !host.is_empty()),
            rack: member.rack,
            assignor: member.assignor.map(|assignor| assignor.name().to_owned()),
            partitions: self.partition_set(&member.assigned),
            revoking: self.partition_set(&member.revoking),
            target: self.partition_set(&member.target),
            paused,
            state: member.state,
            epoch: epoch(member.epoch),
            topics: member.subscription.names,
            topic_regex: member.subscription.regex,
            id_is_shared: self.is_id_shared(group, &member.id),
            session_timeout,
            rebalance_timeout: Duration::from_millis(member.rebalance_timeout_ms.into()),
            clock,
        }
    }

    fn fenced_member(&self, member: RemovedMember) -> FencedMember {
        FencedMember {
            id: member.id.to_string(),
            instance_id: member.instance.as_deref().map(str::to_owned),
            client_id: member.client_id,
            was_slow_to_revoke: member.expiry == Expiry::Rebalance,
            fenced_at_ms: member.at_ms,
            partitions: self.partition_set(&member.had),
        }
    }

    fn partition_set(&self, partitions: &[TopicIdPartition]) -> PartitionSet {
        let mut set = PartitionSet::default();
        for of_topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
            let id = of_topic[0].topic;
            let numbers: Vec<u32> = of_topic.iter().map(|partition| partition.index.0).collect();
            set.insert(&self.topic_name(id), id, &numbers);
        }
        set
    }
}

fn kind(kind: &coordinator::GroupKind) -> GroupKind {
    match kind {
        coordinator::GroupKind::Share { .. } => GroupKind::Share,
        _ => GroupKind::Consumer,
    }
}

fn classic_protocol_type(kind: coordinator::GroupKind) -> Option<String> {
    match kind {
        coordinator::GroupKind::Classic(generation) => Some(generation.protocol_type),
        _ => None,
    }
}

fn epoch(epoch: coordinator::Epoch) -> i64 {
    i64::try_from(epoch.0).unwrap_or(i64::MAX)
}
