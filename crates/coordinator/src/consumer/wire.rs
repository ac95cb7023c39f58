//! Consumer groups and their changes as the protobuf messages of `coordinator_events.proto`.

use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, omit_default, or_default, records, variants, zero_as_none};
use wire::coordinator_event::Event as WireEvent;

use super::group::{Change, ConsumerGroup};
use super::member::{CurrentAssignment, Member, MemberRecord};
use crate::assignor::Assignor;
use crate::tasks::{Stage, Tasks};

variants! {
    Change as WireEvent {
        MemberSet(member);
        MemberRemoved { member: member_id, at_ms } as wire::MemberRemoved;
        TargetSet {
            member: member_id,
            target: partitions with target
        } as wire::MemberTargetSet => MemberTargetSet;
        HeldSet(member, held) => MemberHeldSet;
        _ => "the event is not about a consumer";
    } else "it holds an event of an unknown kind"
}

records! {
    Member as wire::CoordinatedMember {
        id: member_id,
        instance: instance_id with zero_as_none,
        rack with zero_as_none,
        client_id,
        client_host,
        rebalance_timeout_ms,
        session_timeout_ms,
        assignor with zero_as_none,
        tasks with omit_default,
        classic_protocols,
        active_since_ms with zero_as_none,
        topics: topic_ids;
        (subscription): (topic_names, topic_regex, readable) with subscription
    }
    CurrentAssignment as wire::MemberHeldSet {
        epoch, known_epoch, is_away, assigned, revoking;
        ignoring member_id
    }
    Tasks as wire::MemberTasks { stages, standbys }
    Stage as wire::MemberStage {
        names: topic_names,
        format,
        keeps_state,
        topics: topic_ids,
        copies,
        standbys: standby_partitions;
        ignoring name
    }
}

pub(crate) fn encode_group(group: &ConsumerGroup) -> Vec<wire::CoordinatedMemberState> {
    let encode = |record: &MemberRecord| wire::CoordinatedMemberState {
        member: Some(record.member.encode()),
        target: Some(wire::MemberTargetSet {
            member_id: String::new(),
            partitions: target::encode(&record.target),
        }),
        held: Some(record.held.encode()),
    };
    group.records.values().map(encode).collect()
}

pub(crate) fn decode_group(
    members: Vec<wire::CoordinatedMemberState>,
) -> Result<ConsumerGroup, String> {
    let mut group = ConsumerGroup::default();
    for state in members {
        let member = state.member.ok_or("a member's record is missing")?;
        group.restore(MemberRecord {
            member: Wire::decode(member)?,
            held: or_default::decode(state.held)?,
            target: target::decode(state.target.unwrap_or_default().partitions)?,
        })?;
    }
    Ok(group)
}

impl Wire<String> for Assignor {
    fn encode(&self) -> String {
        self.name().to_owned()
    }

    fn decode(name: String) -> Result<Self, String> {
        name.parse()
            .map_err(|()| format!("there is no assignor {name}"))
    }
}

/// A field adapter for the target assignment of a member.
mod target {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use highwater_proto::TopicIdPartition;

    use super::wire;
    use crate::wire::partition_set;
    pub(super) use crate::wire::partition_set::encode;

    pub(super) fn decode(
        topics: Vec<wire::IndexesOfTopic>,
    ) -> Result<Arc<BTreeSet<TopicIdPartition>>, String> {
        partition_set::decode(topics).map(Arc::new)
    }
}

/// An adapter for a subscription, whose fields the member's message holds directly.
mod subscription {
    use super::{Wire, wire, zero_as_none};
    use crate::subscription::Subscription;

    pub(super) fn encode(
        subscription: &Subscription,
    ) -> (Vec<String>, String, Option<wire::NameScope>) {
        (
            subscription.names.encode(),
            zero_as_none::encode(&subscription.regex),
            subscription.readable.encode(),
        )
    }

    pub(super) fn decode(
        names: Vec<String>,
        regex: String,
        readable: Option<wire::NameScope>,
    ) -> Result<Subscription, String> {
        Ok(Subscription {
            names: Wire::decode(names)?,
            regex: zero_as_none::decode(regex)?,
            readable: Wire::decode(readable)?,
        })
    }
}
