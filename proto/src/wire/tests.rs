//! Rows of the tables, and the errors for messages that do not fit them.

use std::collections::BTreeMap;

use bytes::Bytes;
use wire::classic_event::Change as WireChange;

use super::{Wire, enumerations, records, variants};
use crate::TopicId;
use crate::internal::v1 as wire;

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
    assert_eq!(error, "a UUID has 5 bytes");
}
