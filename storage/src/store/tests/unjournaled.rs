//! Changes that only a checkpoint makes durable, and turns that build on them.

use super::*;
use crate::StagedFrom;
use crate::fs::{Fault, FsOperation};

fn state(index: u64) -> AppliedState {
    AppliedState {
        index: RaftIndex(index),
        term: Term(1),
        conf_state: Bytes::from_static(b"c"),
        snapshot: Bytes::new(),
    }
}

fn events(index: u64, bytes: usize) -> NewFrame {
    NewFrame {
        kind: FrameKind::Events,
        payload: vec![7; bytes].into(),
        ..no_op(index, 1)
    }
}

#[track_caller]
fn assert_whole(fs: &SimFs, last: u64) {
    for mode in [CrashMode::Process, CrashMode::PowerDropped] {
        let mut disk = crash(fs, mode);
        // The second start reads what the first has put together.
        for _ in 0..2 {
            let found = open(&disk).logs.remove(0);
            assert_eq!(found.damage, None, "{mode:?}");
            let indexes = entries(&found.log).into_iter().map(|(index, ..)| index);
            assert_eq!(
                Vec::from_iter(indexes),
                Vec::from_iter(1..=last),
                "{mode:?}"
            );
            disk = crash(&disk, CrashMode::PowerDropped);
        }
    }
}

#[test]
fn a_file_follows_a_head_that_an_unfinished_checkpoint_dropped() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    append_synced(store, &mut log, &[no_op(1, 1), events(2, 100)]);
    vote(store, &mut log, 1, 7, 2);
    let mut running = store.begin_checkpoint().unwrap();
    running.sync_segments().unwrap();
    log.compact(RaftIndex(3));
    let _captured = log.capture(state(2));
    append_synced(store, &mut log, &[events(3, 2000)]);
    assert_whole(&fs, 3);
}

#[test]
fn a_file_follows_a_dropped_head_and_the_newest_checkpoint_is_lost() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    append_synced(store, &mut log, &[no_op(1, 1), events(2, 100)]);
    vote(store, &mut log, 1, 7, 2);
    log.compact(RaftIndex(3));
    checkpoint(store, &mut [&mut log], 2);
    (3..20).for_each(|index| append_synced(store, &mut log, &[events(index, 100)]));
    damage_newest_checkpoint(&fs);
    assert_whole(&fs, 19);
}

/// Entries 1 to 5 in a sealed segment, and 6 in the active one.
fn cached_log(store: &Store) -> Log {
    let mut log = create(store, 7);
    set_caching(store, &mut log, true);
    (1..=5).for_each(|index| append_synced(store, &mut log, &[batch(index, 1, 300)]));
    log.roll();
    append_synced(store, &mut log, &[batch(6, 1, 300)]);
    vote(store, &mut log, 1, 7, 6);
    log
}

fn rewrite(log: &mut Log) {
    let mut rewrite = log.begin_rewrite(RaftIndex(1)..RaftIndex(6)).unwrap();
    while !rewrite.is_complete() {
        rewrite.copy(20_000, |_| Ok::<_, Error>(true)).unwrap();
    }
    let rewritten = rewrite.finish(RaftIndex(6), Offset(10), None).unwrap();
    log.install_rewritten(rewritten).unwrap();
}

#[test]
fn caching_ends_after_a_rewrite_of_checkpointed_segments() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = cached_log(store);
    checkpoint(store, &mut [&mut log], 6);
    rewrite(&mut log);
    set_caching(store, &mut log, false);
    assert_whole(&fs, 6);
}

#[test]
fn caching_ends_after_a_rewrite_of_cached_segments() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = cached_log(store);
    rewrite(&mut log);
    set_caching(store, &mut log, false);
    assert_whole(&fs, 6);
}

#[test]
fn caching_ends_after_an_unfinished_checkpoint_dropped_a_segment() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = cached_log(store);
    log.set_log_start(Offset(10));
    let mut running = store.begin_checkpoint().unwrap();
    running.sync_segments().unwrap();
    let _captured = log.capture(state(6));
    set_caching(store, &mut log, false);
    assert_whole(&fs, 6);
}

#[test]
fn a_new_term_outlasts_the_cache_after_a_rewrite() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = cached_log(store);
    rewrite(&mut log);
    vote(store, &mut log, 2, 7, 6);
    let members = NewFrame {
        kind: FrameKind::ConfChange,
        term: Term(2),
        ..events(8, 10)
    };
    append_synced(store, &mut log, &[no_op(7, 2), members]);
    assert_whole(&fs, 8);
}

#[test]
fn trimmed_segments_leave_after_a_failed_snapshot_file() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    for index in 1..=5 {
        log.roll();
        append_synced(store, &mut log, &[batch(index, 1, 300)]);
    }
    vote(store, &mut log, 1, 7, 5);
    log.set_log_start(Offset(8));
    let mut running = store.begin_checkpoint().unwrap();
    running.sync_segments().unwrap();
    let captured = log.capture(AppliedState {
        snapshot: vec![1; 500].into(),
        ..state(5)
    });
    fs.inject(
        Fault::new(FsOperation::Write, "checkpoint")
            .no_space()
            .lasting(),
    );
    assert!(running.finish(vec![captured]).unwrap_err().is_retriable());
    fs.clear_faults();
    (0..4).for_each(|_| checkpoint(store, &mut [&mut log], 5));
    assert_eq!(files_in(&fs, "topics"), 1);
}

#[test]
fn a_lost_tail_is_not_forgotten_before_its_frames_are_back() {
    let fs = SimFs::new(1);
    let first = open(&fs);
    let _log = cached_log(&first.store);
    let fs = crash(&fs, CrashMode::PowerDropped);
    let mut opened = open(&fs);
    let (store, mut log) = (&opened.store, opened.logs.remove(0).log);
    assert!(log.lost_tail().is_some());
    set_caching(store, &mut log, false);
    let mut running = store.begin_checkpoint().unwrap();
    running.sync_segments().unwrap();
    let back = (log.last_index().0 + 1..=6).map(|index| batch(index, 1, 300));
    append(store, &mut log, &Vec::from_iter(back.chain([no_op(7, 2)])));
    log.forget_lost_tail();
    running
        .finish(vec![log.capture(AppliedState::default())])
        .unwrap();
    let log = open(&crash(&fs, CrashMode::Process)).logs.remove(0).log;
    assert_eq!((log.last_index().0, log.lost_tail()), (7, None));
}

#[test]
fn a_lost_tail_outlasts_the_checkpoint_of_the_start_that_found_it() {
    for has_head in [false, true] {
        let fs = SimFs::new(1);
        let store = &open(&fs).store;
        let mut log = cached_log(store);
        if has_head {
            log.roll();
            append_synced(store, &mut log, &[no_op(7, 1)]);
        }
        let fs = crash(&fs, CrashMode::PowerDropped);
        let lost = open(&fs).logs[0].log.lost_tail().unwrap();
        let fs = crash(&fs, CrashMode::Process);
        damage_newest_checkpoint(&fs);
        let found = open(&fs).logs.remove(0);
        assert_eq!((found.log.lost_tail(), found.damage), (Some(lost), None));
    }
}

#[test]
fn a_copy_has_none_of_the_holes_of_the_log_that_it_replaces() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    for index in 1..=3 {
        log.roll();
        append_synced(store, &mut log, &[batch(index, 1, 300)]);
    }
    vote(store, &mut log, 1, 7, 3);
    checkpoint(store, &mut [&mut log], 3);
    let fs = crash(&fs, CrashMode::Process);
    fs.remove_file(&log.segment_paths()[1]).unwrap();

    let mut opened = open(&fs);
    let (store, mut log) = (&opened.store, opened.logs.remove(0).log);
    assert!(log.resume_with_damage(&state(3)));
    let from = StagedFrom {
        index: RaftIndex(1),
        offset: Offset(0),
        term_before: Term(0),
        cleaned: log.cleaned(),
    };
    let mut staging = log.stage(from).unwrap();
    (1..=9).for_each(|index| staging.append(&[batch(index, 1, 300)]).unwrap());
    let (mut turn, staged) = (store.turn(), staging.finish().unwrap());
    log.install_staged(&mut turn, staged, state(9), Offset(0))
        .unwrap();
    store.submit(turn);
    store.sync().unwrap();
    assert_whole(&fs, 9);
}
