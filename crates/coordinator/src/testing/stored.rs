//! The bytes of every kind of event, and of the snapshots of a group that changes its kind.

use crate::state::State;
use crate::{snapshot, wire};

fn unhex(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

#[test]
fn a_stored_log_gives_the_stored_snapshots() {
    let mut state = State::default();
    for (line, number) in include_str!("../testdata/log.hex").lines().zip(1..) {
        if let Some(entry) = line.strip_prefix("entry ").map(unhex) {
            let events = wire::decode(&entry).unwrap();
            assert_eq!(wire::encode(&events), entry, "line {number}");
            for event in &events {
                state.apply(event).unwrap();
            }
        } else if let Some(stored) = line.strip_prefix("snapshot ").map(unhex) {
            assert_eq!(snapshot::encode(&state), stored, "line {number}");
            assert_eq!(snapshot::decode(&stored).unwrap(), state, "line {number}");
        }
    }
}
