//! Consumer groups and their changes as the protobuf messages of `coordinator_events.proto`.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_proto::TopicIdPartition;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, omit_default, or_default, records, zero_as_none};
use wire::coordinator_event::Event as WireEvent;

use super::group::{Change, ConsumerGroup};
use super::member::{CurrentAssignment, Member, MemberRecord};
use crate::assignor::Assignor;
use crate::subscription::Subscription;
use crate::tasks::{Stage, Tasks};
use crate::wire::{partition_set, topic_ids};

records! {
    CurrentAssignment as wire::MemberHeldSet {
        epoch,
        known_epoch,
        is_away,
        assigned with held_partitions,
        revoking with held_partitions;
        ignoring member_id
    }
    Tasks as wire::MemberTasks { stages, standbys }
    Stage as wire::MemberStage {
        names: topic_names,
        format,
        keeps_state,
        topics: topic_ids with topic_ids,
        copies,
        standbys: standby_partitions;
        ignoring name
    }
}

pub(crate) fn encode_change(change: &Change) -> WireEvent {
    match change {
        Change::MemberSet(member) => WireEvent::MemberSet(member.encode()),
        Change::MemberRemoved { member, at_ms } => WireEvent::MemberRemoved(wire::MemberRemoved {
            member_id: member.encode(),
            at_ms: *at_ms,
        }),
        Change::TargetSet { member, target } => {
            WireEvent::MemberTargetSet(encode_target(member, target))
        }
        Change::HeldSet { member, held } => WireEvent::MemberHeldSet(wire::MemberHeldSet {
            member_id: member.encode(),
            ..held.encode()
        }),
    }
}

pub(crate) fn decode_change(event: WireEvent) -> Result<Change, String> {
    Ok(match event {
        WireEvent::MemberSet(member) => Change::MemberSet(Wire::decode(member)?),
        WireEvent::MemberRemoved(removed) => Change::MemberRemoved {
            member: removed.member_id.into(),
            at_ms: removed.at_ms,
        },
        WireEvent::MemberTargetSet(set) => Change::TargetSet {
            member: set.member_id.into(),
            target: Arc::new(partition_set::decode(set.partitions)?),
        },
        WireEvent::MemberHeldSet(set) => Change::HeldSet {
            member: set.member_id.as_str().into(),
            held: Wire::decode(set)?,
        },
        _ => return Err("the event is not about a consumer".to_owned()),
    })
}

pub(crate) fn encode_group(group: &ConsumerGroup) -> Vec<wire::CoordinatedMemberState> {
    let encode = |record: &MemberRecord| wire::CoordinatedMemberState {
        member: Some(record.member.encode()),
        target: Some(encode_target("", &record.target)),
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
        let target = partition_set::decode(state.target.unwrap_or_default().partitions)?;
        group.restore(MemberRecord {
            member: Wire::decode(member)?,
            held: or_default::decode(state.held)?,
            target: Arc::new(target),
        })?;
    }
    Ok(group)
}

fn encode_target(member: &str, target: &BTreeSet<TopicIdPartition>) -> wire::MemberTargetSet {
    wire::MemberTargetSet {
        member_id: member.to_owned(),
        partitions: partition_set::encode(target),
    }
}

impl Wire<wire::CoordinatedMember> for Member {
    fn encode(&self) -> wire::CoordinatedMember {
        wire::CoordinatedMember {
            member_id: self.id.encode(),
            instance_id: zero_as_none::encode(&self.instance),
            rack: zero_as_none::encode(&self.rack),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            topic_names: self.subscription.names.encode(),
            readable: self.subscription.readable.encode(),
            topic_regex: zero_as_none::encode(&self.subscription.regex),
            assignor: zero_as_none::encode(&self.assignor),
            tasks: omit_default::encode(&self.tasks),
            classic_protocols: self.classic_protocols.clone(),
            active_since_ms: zero_as_none::encode(&self.active_since_ms),
            topic_ids: topic_ids::encode(&self.topics),
        }
    }

    fn decode(member: wire::CoordinatedMember) -> Result<Self, String> {
        Ok(Self {
            id: member.member_id.into(),
            instance: zero_as_none::decode(member.instance_id)?,
            rack: zero_as_none::decode(member.rack)?,
            client_id: member.client_id,
            client_host: member.client_host,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            subscription: Subscription {
                readable: Wire::decode(member.readable)?,
                names: Wire::decode(member.topic_names)?,
                regex: zero_as_none::decode(member.topic_regex)?,
            },
            assignor: zero_as_none::decode(member.assignor)?,
            tasks: omit_default::decode(member.tasks)?,
            classic_protocols: member.classic_protocols,
            active_since_ms: zero_as_none::decode(member.active_since_ms)?,
            topics: topic_ids::decode(member.topic_ids)?,
        })
    }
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

/// A field adapter for the partitions of a member, each with the epoch in which it was assigned.
mod held_partitions {
    use std::collections::BTreeMap;

    use super::{TopicIdPartition, Wire, wire};
    use crate::group::Epoch;
    use crate::wire::partition;

    pub(super) fn encode(held: &BTreeMap<TopicIdPartition, Epoch>) -> Vec<wire::HeldPartition> {
        let encode = |(partition, since): (&TopicIdPartition, &Epoch)| wire::HeldPartition {
            topic_id: partition.topic.encode(),
            partition: partition.index.0,
            since_epoch: since.0,
        };
        held.iter().map(encode).collect()
    }

    pub(super) fn decode(
        messages: Vec<wire::HeldPartition>,
    ) -> Result<BTreeMap<TopicIdPartition, Epoch>, String> {
        let mut held = BTreeMap::new();
        for message in messages {
            let partition = partition(&message.topic_id, message.partition)?;
            held.insert(partition, Epoch(message.since_epoch));
        }
        Ok(held)
    }
}
