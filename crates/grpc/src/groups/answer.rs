//! Encodes group responses as API messages.

use std::sync::Arc;

use highwater_operations::{
    CommittedOffset, Expiry, GroupKind, GroupState, GroupSummary, GroupView, MemberClock,
    MemberState, MemberView, PausedPartition, RemovedMember,
};
use highwater_proto::{TopicIdPartition, v1};

use super::Groups;
use crate::encode::{count, millis, topic_id};

fn epoch(epoch: u64) -> i64 {
    i64::try_from(epoch).unwrap_or(i64::MAX)
}

/// A committed offset, or its absence.
pub(super) fn offset(
    partition: v1::TopicPartition,
    found: Option<CommittedOffset>,
) -> v1::CommittedOffset {
    let (offset, leader_epoch, metadata, committed_at_ms) = match found {
        Some(found) => (
            Some(found.offset),
            found.leader_epoch,
            found.metadata,
            found.committed_at_ms,
        ),
        None => (None, None, String::new(), 0),
    };
    v1::CommittedOffset {
        partition: Some(partition),
        error: None,
        offset,
        leader_epoch,
        metadata,
        committed_at_ms,
    }
}

fn state(state: GroupState) -> i32 {
    match state {
        GroupState::Empty => v1::GroupState::Empty,
        GroupState::Reconciling => v1::GroupState::Reconciling,
        GroupState::Stable => v1::GroupState::Stable,
    }
    .into()
}

fn classic_protocol_type(kind: GroupKind) -> Option<String> {
    match kind {
        GroupKind::Classic(generation) => Some(generation.protocol_type),
        GroupKind::Simple | GroupKind::Consumer | GroupKind::Share { .. } => None,
    }
}

/// A group in a list.
pub(super) fn listed(group: GroupSummary) -> v1::ListedGroup {
    v1::ListedGroup {
        group_id: group.id.to_string(),
        state: state(group.state),
        members: count(group.members),
        committed_partitions: count(group.committed_partitions),
        is_share: matches!(group.kind, GroupKind::Share { .. }),
        queues: count(group.queues),
        classic_protocol_type: classic_protocol_type(group.kind),
    }
}

impl Groups {
    pub(crate) fn name_partition(&self, partition: TopicIdPartition) -> v1::TopicPartition {
        v1::TopicPartition {
            topic: self.groups.topic_name(partition.topic),
            topic_id: topic_id(partition.topic),
            partition: partition.index.0,
        }
    }

    /// Partitions by topic; they come sorted.
    pub(crate) fn name_partitions(
        &self,
        partitions: &[TopicIdPartition],
    ) -> Vec<v1::TopicPartitions> {
        let of_topics = partitions.chunk_by(|a, b| a.topic == b.topic);
        let named = of_topics.map(|of_topic| v1::TopicPartitions {
            topic: self.groups.topic_name(of_topic[0].topic),
            topic_id: topic_id(of_topic[0].topic),
            partitions: of_topic.iter().map(|partition| partition.index.0).collect(),
        });
        named.collect()
    }

    pub(super) fn describe(&self, group: GroupView) -> v1::DescribedGroup {
        v1::DescribedGroup {
            group_id: group.id.to_string(),
            error: None,
            state: state(group.state),
            epoch: epoch(group.epoch.0),
            assignor: group.assignor,
            is_share: matches!(group.kind, GroupKind::Share { .. }),
            is_native: matches!(group.kind, GroupKind::Share { is_native: true }),
            classic_protocol_type: classic_protocol_type(group.kind),
            members: group
                .members
                .into_iter()
                .map(|member| self.describe_member(&group.id, member))
                .collect(),
            coordinator_broker_id: self.groups.coordinators.partitions.me().0,
            empty_since_ms: group.empty_since_ms,
            fenced: group
                .removed
                .into_iter()
                .map(|removed| self.describe_removed(removed))
                .collect(),
        }
    }

    fn describe_removed(&self, removed: RemovedMember) -> v1::FencedMember {
        let reason = match removed.expiry {
            Expiry::Session => v1::RemovalReason::Session,
            Expiry::Rebalance => v1::RemovalReason::Rebalance,
        };
        v1::FencedMember {
            member_id: removed.id.to_string(),
            instance_id: removed
                .instance
                .map(|instance| instance.to_string())
                .unwrap_or_default(),
            client_id: removed.client_id,
            reason: reason.into(),
            fenced_at_ms: removed.at_ms,
            had: self.name_partitions(&removed.had),
        }
    }

    fn describe_member(&self, group: &Arc<str>, member: MemberView) -> v1::GroupMember {
        let state = match member.state {
            MemberState::Stable => v1::MemberState::Stable,
            MemberState::Revoking => v1::MemberState::Revoking,
            MemberState::Waiting => v1::MemberState::Waiting,
            MemberState::Away => v1::MemberState::Away,
        };
        let paused: Vec<_> = member.paused.iter().map(|one| one.partition).collect();
        v1::GroupMember {
            id_is_shared: self.groups.is_id_shared(group, &member.id),
            member_id: member.id.to_string(),
            instance_id: member
                .instance
                .map(|instance| instance.to_string())
                .unwrap_or_default(),
            client_id: member.client_id,
            client_host: member.client_host,
            rack: member.rack.unwrap_or_default(),
            member_epoch: epoch(member.epoch.0),
            state: state.into(),
            subscription: Some(v1::Subscription {
                topics: member.subscription.names.into_iter().collect(),
                topic_regex: member.subscription.regex.unwrap_or_default(),
                ..Default::default()
            }),
            assigned: self.name_partitions(&member.assigned),
            revoking: self.name_partitions(&member.revoking),
            target: self.name_partitions(&member.target),
            session_timeout_ms: member.session_timeout_ms,
            assignor: member
                .assignor
                .map(|assignor| assignor.name().to_owned())
                .unwrap_or_default(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            clock: member
                .clock
                .map(|clock| member_clock(&clock, member.session_timeout_ms)),
            paused: self.name_partitions(&paused),
            paused_for: self.paused_for(&member.paused),
        }
    }

    fn paused_for(&self, paused: &[PausedPartition]) -> Vec<v1::PausedPartition> {
        let paused = paused.iter().map(|paused| v1::PausedPartition {
            partition: Some(self.name_partition(paused.partition)),
            told_ms_ago: millis(paused.told_ago),
        });
        paused.collect()
    }
}

fn member_clock(clock: &MemberClock, session_timeout_ms: u32) -> v1::MemberClock {
    let session_ends_in_ms = millis(clock.session_ends_in);
    v1::MemberClock {
        heard_ms_ago: u64::from(session_timeout_ms).saturating_sub(session_ends_in_ms),
        session_ends_in_ms,
        revoke_ends_in_ms: clock.revoke_ends_in.map(millis),
    }
}
