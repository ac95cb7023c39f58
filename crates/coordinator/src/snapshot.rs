//! The state of a coordinator as bytes: the protobuf message of `coordinator_snapshot.proto`.

use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::TopicIdPartition;
use highwater_proto::internal::v1 as wire;
use prost::Message;

use super::consumer::member::{CurrentAssignment, Member, MemberRecord};
use super::group::Group;
use super::offsets::Offsets;
use super::state::{Entry, State};
use super::wire as codec;
use super::{classic, consumer};

/// Version of a snapshot with a classic group, which older brokers would silently drop.
pub(super) const CLASSIC_VERSION: u32 = 2;
/// Version of a snapshot with state of feature level 3, likewise.
pub(super) const LEVEL_3_VERSION: u32 = 3;

/// A snapshot that is malformed or of an unknown version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the coordinator's snapshot cannot be used: {reason}")]
pub struct BadSnapshot {
    /// What is wrong with it.
    pub reason: String,
}

/// Encodes the state. Equal states give equal bytes.
pub(super) fn encode(state: &State) -> Bytes {
    let encode_record = |record: &MemberRecord| wire::CoordinatedMemberState {
        member: Some(consumer::wire::encode_member(&record.member)),
        target: Some(consumer::wire::encode_target("", record.target.iter())),
        held: Some(consumer::wire::encode_held("", &record.held)),
    };
    let encode_group = |(id, entry): (&Arc<str>, &Entry)| {
        let group = &entry.group;
        wire::CoordinatedGroup {
            group_id: id.to_string(),
            epoch: Some(codec::encode_epoch(
                group.epoch,
                group.catalog_version,
                &group.topics,
            )),
            empty_since_ms: group.empty_since_ms,
            members: group.records.values().map(encode_record).collect(),
            offsets: entry.offsets.iter().map(codec::encode_committed).collect(),
            classic: group.classic.as_ref().map(classic::wire::encode_group),
        }
    };
    let mut entries = state.groups.values();
    let has_classic = entries.any(|entry| entry.group.classic.is_some());
    let transactions: Vec<_> = state
        .transactions
        .events()
        .map(|event| codec::encode_event(&event))
        .collect();
    let snapshot = wire::CoordinatorSnapshot {
        version: if !transactions.is_empty() {
            LEVEL_3_VERSION
        } else if has_classic {
            CLASSIC_VERSION
        } else {
            codec::VERSION
        },
        groups: state.groups.iter().map(encode_group).collect(),
        transactions,
    };
    snapshot.encode_to_vec().into()
}

/// Decodes a snapshot. An empty one gives a state without groups.
pub(super) fn decode(snapshot: &[u8]) -> Result<State, BadSnapshot> {
    if snapshot.is_empty() {
        return Ok(State::default());
    }
    state_of(snapshot).map_err(|reason| BadSnapshot { reason })
}

fn state_of(snapshot: &[u8]) -> Result<State, String> {
    let snapshot =
        wire::CoordinatorSnapshot::decode(snapshot).map_err(|error| error.to_string())?;
    if ![codec::VERSION, CLASSIC_VERSION, LEVEL_3_VERSION].contains(&snapshot.version) {
        return Err(format!("version {} is not known", snapshot.version));
    }
    let mut state = State::default();
    for group in snapshot.groups {
        let id: Arc<str> = group.group_id.as_str().into();
        let entry = decode_group(group).map_err(|reason| format!("group {id}: {reason}"))?;
        state.members += entry.group.member_count();
        state.bytes += entry.bytes(&id);
        if state.groups.insert(Arc::clone(&id), entry).is_some() {
            return Err(format!("group {id} appears twice"));
        }
    }
    for event in snapshot.transactions {
        state.apply(&codec::decode_event(event)?)?;
    }
    Ok(state)
}

fn decode_group(wire: wire::CoordinatedGroup) -> Result<Entry, String> {
    let (epoch, catalog_version, topics) =
        codec::decode_epoch(wire.epoch.ok_or("it has no epoch")?)?;
    let mut group = Group {
        epoch,
        catalog_version,
        topics: Arc::new(topics),
        empty_since_ms: wire.empty_since_ms,
        classic: wire.classic.map(classic::wire::decode_group).transpose()?,
        ..Group::new(0)
    };
    for member in wire.members {
        add_member(&mut group, member)?;
    }
    if group.is_empty() != group.empty_since_ms.is_some() {
        return Err("its member list contradicts whether it is marked as empty".to_owned());
    }
    let offsets = wire.offsets.into_iter().map(codec::decode_committed);
    Ok(Entry {
        group: Arc::new(group),
        offsets: offsets.collect::<Result<Offsets, _>>()?,
    })
}

fn add_member(group: &mut Group, wire: wire::CoordinatedMemberState) -> Result<(), String> {
    let member: Member =
        consumer::wire::decode_member(wire.member.ok_or("a member's record is missing")?)?;
    let held: CurrentAssignment = consumer::wire::decode_held(wire.held.unwrap_or_default())?;
    let target = codec::decode_indexes(wire.target.unwrap_or_default().partitions)?;
    let id = Arc::clone(&member.id);
    let mut own = |partition: TopicIdPartition| {
        let before = group.owners.insert(partition, Arc::clone(&id));
        before.map_or(Ok(()), |other| {
            Err(format!("{partition:?} belongs to {other} and {id}"))
        })
    };
    held.partitions().try_for_each(&mut own)?;
    if let Some(instance) = &member.instance {
        group
            .instances
            .insert(Arc::clone(instance), Arc::clone(&id));
    }
    let record = MemberRecord {
        member: Arc::new(member),
        held: Arc::new(held),
        target: Arc::new(target.into_iter().collect()),
    };
    if group.records.insert(Arc::clone(&id), record).is_some() {
        return Err(format!("member {id} appears twice"));
    }
    Ok(())
}
