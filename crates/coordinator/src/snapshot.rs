//! The state of a coordinator as bytes: the protobuf message of `coordinator_snapshot.proto`.

use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::Wire;
use prost::Message;

use super::group::{Epoch, Group, Kind};
use super::state::{Entry, State};
use super::{consumer, share};

/// The version that this program writes.
pub(super) const VERSION: u32 = 9;
/// The versions that this program reads. Each has the fields of those before it.
const KNOWN_VERSIONS: [u32; 4] = [1, 2, 3, VERSION];

/// A snapshot that is malformed or of an unknown version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the coordinator's snapshot cannot be used: {reason}")]
pub struct BadSnapshot {
    /// What is wrong with it.
    pub reason: String,
}

/// Encodes the state. Equal states give equal bytes.
pub(super) fn encode(state: &State) -> Bytes {
    let transactions: Vec<_> = state
        .transactions
        .events()
        .map(|event| event.encode())
        .collect();
    let snapshot = wire::CoordinatorSnapshot {
        version: VERSION,
        groups: state.groups.iter().map(encode_group).collect(),
        transactions,
        repair_id: state.repair_id,
    };
    snapshot.encode_to_vec().into()
}

fn encode_group((id, entry): (&Arc<str>, &Entry)) -> wire::CoordinatedGroup {
    let group = &entry.group;
    let mut members = Vec::new();
    let mut classic = None;
    let mut share = Vec::new();
    match &group.kind {
        Kind::Consumer(group) => members = consumer::wire::encode_group(group),
        Kind::Classic(group) => classic = Some(group.encode()),
        Kind::Share(group) => share = share::wire::encode_group(group),
    }
    wire::CoordinatedGroup {
        group_id: id.to_string(),
        epoch: Some(wire::GroupEpochSet {
            epoch: group.epoch.0,
            catalog_version: group.catalog_version,
            topics: group.topics.encode(),
        }),
        empty_since_ms: group.empty_since_ms,
        members,
        offsets: entry.offsets.encode(),
        classic,
        share,
    }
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
    if !KNOWN_VERSIONS.contains(&snapshot.version) {
        return Err(format!("version {} is not known", snapshot.version));
    }
    let mut state = State {
        repair_id: snapshot.repair_id,
        ..State::default()
    };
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
        state.apply(&Wire::decode(event)?)?;
    }
    Ok(state)
}

fn decode_group(wire: wire::CoordinatedGroup) -> Result<Entry, String> {
    let epoch_set = wire.epoch.ok_or("it has no epoch")?;
    let kind = match (wire.classic, wire.members.is_empty(), wire.share.is_empty()) {
        (None, _, true) => Kind::Consumer(consumer::wire::decode_group(wire.members)?),
        (Some(group), true, true) => Kind::Classic(Wire::decode(group)?),
        (None, true, false) => Kind::Share(share::wire::decode_group(wire.share)?),
        _ => return Err("it is of two kinds".to_owned()),
    };
    let group = Group {
        epoch: Epoch(epoch_set.epoch),
        catalog_version: epoch_set.catalog_version,
        topics: Wire::decode(epoch_set.topics)?,
        empty_since_ms: wire.empty_since_ms,
        kind,
    };
    group.check()?;
    Ok(Entry {
        group: Arc::new(group),
        offsets: Wire::decode(wire.offsets)?,
    })
}
