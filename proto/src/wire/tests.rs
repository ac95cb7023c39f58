//! Rows of the tables, and the errors for messages that do not fit them.

use std::collections::BTreeMap;

use bytes::Bytes;
use wire::classic_event::Change as WireChange;

use super::{Wire, enumerations, flat_partition, records, variants};
use crate::internal::v1 as wire;
use crate::{PartitionIndex, TopicId, TopicIdPartition};

#[derive(Debug, PartialEq)]
enum Phase {
    Idle,
    Stable,
}

#[derive(Debug, PartialEq)]
struct Generation {
    id: i32,
    phase: Phase,
    cache: Vec<u32>,
}

#[derive(Debug, PartialEq)]
struct Group {
    generation: Generation,
    pending: BTreeMap<String, u32>,
}

#[derive(Debug, PartialEq)]
struct Held {
    place: TopicIdPartition,
    since_epoch: u64,
}

#[derive(Debug, PartialEq)]
enum Change {
    PendingAdded(String, u32),
    Arrived(String),
    Local,
}

enumerations! {
    Phase as wire::ClassicPhase { Idle: Empty, Stable } else |phase| Err(format!("phase {phase}"));
}

records! {
    Generation as wire::ClassicGeneration {
        id, phase;
        without cache;
        ignoring protocol_type, protocol, leader, is_assigned, active_since_ms
    }
    Group as wire::ClassicGroup { generation else "no generation", pending; ignoring members }
    Held as wire::HeldPartition { since_epoch; (place): (topic_id, partition) with flat_partition }
}

variants! {
    Change as WireChange {
        PendingAdded(member_id, session_timeout_ms) as wire::ClassicPendingId;
        Arrived(id) => ArrivedMemberId;
        !Local;
        _ => "another type";
    } else "no change"
}

#[test]
fn a_struct_keeps_all_fields_that_are_written() {
    let group = |cache| Group {
        generation: Generation {
            id: 3,
            phase: Phase::Idle,
            cache,
        },
        pending: BTreeMap::from([("a".to_owned(), 1), ("b".to_owned(), 2)]),
    };
    let message: wire::ClassicGroup = group(vec![7]).encode();
    assert_eq!(Group::decode(message), Ok(group(Vec::new())));
}

#[test]
fn a_missing_message_and_an_unknown_number_are_errors() {
    let mut message = wire::ClassicGroup::default();
    assert_eq!(Group::decode(message.clone()).unwrap_err(), "no generation");
    message.generation = Some(wire::ClassicGeneration {
        phase: 99,
        ..Default::default()
    });
    assert_eq!(Group::decode(message).unwrap_err(), "phase 99");
}

#[test]
fn an_enum_maps_only_its_own_cases() {
    let added = Change::PendingAdded("a".to_owned(), 5);
    assert_eq!(Change::decode(added.encode()), Ok(added));
    let arrived = Some(WireChange::ArrivedMemberId("a".to_owned()));
    assert_eq!(Change::Arrived("a".to_owned()).encode(), arrived);
    assert_eq!(Change::Local.encode(), None);
    assert_eq!(Change::decode(None).unwrap_err(), "no change");
    let removed = Some(WireChange::RemovedMemberId("a".to_owned()));
    assert_eq!(Change::decode(removed).unwrap_err(), "another type");
}

#[test]
fn a_malformed_element_fails_the_list() {
    let ids = vec![Bytes::from_static(&[0; 16]), Bytes::from_static(b"short")];
    let error = Vec::<TopicId>::decode(ids).unwrap_err();
    assert_eq!(error, "a topic id has 5 bytes");
}

#[test]
fn an_adapter_spreads_a_value_over_several_fields() {
    let held = Held {
        place: TopicIdPartition {
            topic: TopicId::from_slice(&[1; 16]).unwrap(),
            index: PartitionIndex(4),
        },
        since_epoch: 9,
    };
    let message = wire::HeldPartition {
        topic_id: Bytes::from_static(&[1; 16]),
        partition: 4,
        since_epoch: 9,
    };
    assert_eq!(held.encode(), message);
    assert_eq!(Held::decode(message), Ok(held));
}
