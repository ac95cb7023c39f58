//! A log by itself, for the checks that look at one.

use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::fs::SimFs;
use highwater_storage::{
    AppliedState, Config, FrameKind, HardState, Log, LogId, LogSpec, NewFrame, RaftIndex, Store,
    Term,
};

/// A frame that takes one offset.
pub(crate) fn frame(index: u64, term: u64) -> NewFrame {
    NewFrame {
        index: RaftIndex(index),
        term: Term(term),
        kind: FrameKind::Lost,
        offset_count: 1,
        max_timestamp_ms: -1,
        payload: Bytes::new(),
    }
}

/// A log with a frame of each of these terms, which is in the last of them.
pub(crate) fn log_of(terms: &[u64]) -> Log {
    let config = Config {
        journal_file_bytes: 64 << 10,
        min_free_bytes: 0,
        reserve_bytes: 0,
        ..Config::default()
    };
    let opened = Store::open(Arc::new(SimFs::new(1)), Box::new(|| 1), config);
    let store = opened.unwrap().store;
    let spec = LogSpec {
        directory: "topics/t".to_owned(),
        max_segment_bytes: 64 << 10,
        write_caching: false,
    };
    let turn = &mut store.turn();
    let created = store.create_log(turn, LogId(1), spec, AppliedState::default());
    let mut log = created.unwrap();
    for (index, term) in (1..).zip(terms) {
        let hard_state = HardState {
            term: Term(*term),
            ..HardState::default()
        };
        log.advance_hard_state(turn, hard_state).unwrap();
        log.append(turn, &[frame(index, *term)]).unwrap();
    }
    log
}
