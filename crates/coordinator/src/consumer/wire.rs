//! Consumer groups and their changes as the protobuf messages of `coordinator_events.proto`.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_access::Scope;
use highwater_access::wire::Wire as _;
use highwater_proto::TopicIdPartition;
use highwater_proto::internal::v1 as wire;
use wire::coordinator_event::Event as WireEvent;

use super::group::{Change, ConsumerGroup};
use super::member::{CurrentAssignment, Member, MemberRecord};
use crate::assignor::Assignor;
use crate::group::Epoch;
use crate::subscription::Subscription;
use crate::tasks::Tasks;
use crate::wire::{decode_indexes, decode_topic, encode_indexes, encode_topic, partition};

pub(crate) fn encode_change(change: &Change) -> WireEvent {
    match change {
        Change::MemberSet(member) => WireEvent::MemberSet(encode_member(member)),
        Change::MemberRemoved { member, at_ms } => WireEvent::MemberRemoved(wire::MemberRemoved {
            member_id: member.to_string(),
            at_ms: *at_ms,
        }),
        Change::TargetSet { member, target } => {
            WireEvent::MemberTargetSet(encode_target(member, target.iter()))
        }
        Change::HeldSet { member, held } => WireEvent::MemberHeldSet(encode_held(member, held)),
    }
}

pub(crate) fn decode_change(event: WireEvent) -> Result<Change, String> {
    Ok(match event {
        WireEvent::MemberSet(member) => Change::MemberSet(Arc::new(decode_member(member)?)),
        WireEvent::MemberRemoved(removed) => Change::MemberRemoved {
            member: removed.member_id.into(),
            at_ms: removed.at_ms,
        },
        WireEvent::MemberTargetSet(set) => Change::TargetSet {
            target: Arc::new(decode_indexes(set.partitions)?.into_iter().collect()),
            member: set.member_id.into(),
        },
        WireEvent::MemberHeldSet(set) => Change::HeldSet {
            member: set.member_id.as_str().into(),
            held: Arc::new(decode_held(set)?),
        },
        _ => return Err("the event is not about a consumer".to_owned()),
    })
}

pub(crate) fn encode_group(group: &ConsumerGroup) -> Vec<wire::CoordinatedMemberState> {
    let encode = |record: &MemberRecord| wire::CoordinatedMemberState {
        member: Some(encode_member(&record.member)),
        target: Some(encode_target("", record.target.iter())),
        held: Some(encode_held("", &record.held)),
    };
    group.records.values().map(encode).collect()
}

pub(crate) fn decode_group(
    members: Vec<wire::CoordinatedMemberState>,
) -> Result<ConsumerGroup, String> {
    let mut group = ConsumerGroup::default();
    for state in members {
        let member = state.member.ok_or("a member's record is missing")?;
        let target = decode_indexes(state.target.unwrap_or_default().partitions)?;
        group.restore(MemberRecord {
            member: Arc::new(decode_member(member)?),
            held: Arc::new(decode_held(state.held.unwrap_or_default())?),
            target: Arc::new(target.into_iter().collect()),
        })?;
    }
    Ok(group)
}

fn encode_member(member: &Member) -> wire::CoordinatedMember {
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    wire::CoordinatedMember {
        member_id: member.id.to_string(),
        instance_id: member.instance.as_deref().unwrap_or_default().to_owned(),
        rack: text(&member.rack),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        session_timeout_ms: member.session_timeout_ms,
        topic_names: member.subscription.names.iter().cloned().collect(),
        readable: member.subscription.readable.as_deref().map(Scope::encode),
        topic_regex: text(&member.subscription.regex),
        assignor: member
            .assignor
            .map(|assignor| assignor.name().to_owned())
            .unwrap_or_default(),
        // Older brokers refuse such a member, because they do not know its assignor.
        tasks: member.tasks.encode(),
        classic_protocols: member.classic_protocols.clone(),
        active_since_ms: member.active_since_ms.unwrap_or(0),
        topic_ids: member.topics.iter().map(|id| encode_topic(*id)).collect(),
    }
}

fn decode_member(member: wire::CoordinatedMember) -> Result<Member, String> {
    let text = |text: String| (!text.is_empty()).then_some(text);
    let assignor = text(member.assignor).map(|name| {
        let unknown = |()| format!("there is no assignor {name}");
        name.parse::<Assignor>().map_err(unknown)
    });
    let readable = member.readable.map(Scope::decode).transpose();
    Ok(Member {
        id: member.member_id.into(),
        instance: text(member.instance_id).map(Arc::from),
        rack: text(member.rack),
        client_id: member.client_id,
        client_host: member.client_host,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        session_timeout_ms: member.session_timeout_ms,
        subscription: Subscription {
            readable: readable.map_err(|error| error.to_string())?.map(Arc::new),
            names: member.topic_names.into_iter().collect(),
            regex: text(member.topic_regex),
        },
        assignor: assignor.transpose()?,
        tasks: Tasks::decode(member.tasks.unwrap_or_default())?,
        classic_protocols: member.classic_protocols,
        active_since_ms: Some(member.active_since_ms).filter(|ms| *ms != 0),
        topics: member
            .topic_ids
            .iter()
            .map(|id| decode_topic(id))
            .collect::<Result<_, _>>()?,
    })
}

fn encode_target<'a>(
    member: &str,
    target: impl Iterator<Item = &'a TopicIdPartition>,
) -> wire::MemberTargetSet {
    wire::MemberTargetSet {
        member_id: member.to_owned(),
        partitions: encode_indexes(target),
    }
}

fn encode_held(member: &str, held: &CurrentAssignment) -> wire::MemberHeldSet {
    let encode = |held: &BTreeMap<TopicIdPartition, Epoch>| {
        let one = |(partition, since): (&TopicIdPartition, &Epoch)| wire::HeldPartition {
            topic_id: encode_topic(partition.topic),
            partition: partition.index.0,
            since_epoch: since.0,
        };
        held.iter().map(one).collect()
    };
    wire::MemberHeldSet {
        member_id: member.to_owned(),
        epoch: held.epoch.0,
        known_epoch: held.known_epoch.0,
        is_away: held.is_away,
        assigned: encode(&held.assigned),
        revoking: encode(&held.revoking),
    }
}

fn decode_held(set: wire::MemberHeldSet) -> Result<CurrentAssignment, String> {
    let decode = |held: Vec<wire::HeldPartition>| {
        let one = |held: wire::HeldPartition| {
            let partition = partition(&held.topic_id, held.partition)?;
            Ok((partition, Epoch(held.since_epoch)))
        };
        held.into_iter().map(one).collect::<Result<_, String>>()
    };
    Ok(CurrentAssignment {
        epoch: Epoch(set.epoch),
        known_epoch: Epoch(set.known_epoch),
        is_away: set.is_away,
        assigned: decode(set.assigned)?,
        revoking: decode(set.revoking)?,
    })
}
