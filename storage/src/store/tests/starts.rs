//! Starts that meet a log that was created again, a damaged file or a shortage.

use super::*;
use crate::Repair;
use crate::fs::{Fault, FsOperation};

const SEGMENT: &str = "topics/t/7/0000000001.segment";

fn filled(store: &Store, term: u64) -> Log {
    let mut log = create(store, 7);
    (1..=3).for_each(|index| append_synced(store, &mut log, &[batch(index, term, 300)]));
    vote(store, &mut log, term, 7, 3);
    log
}

fn delete(store: &Store, log: Log) {
    let mut turn = store.turn();
    store.delete_log(&mut turn, log);
    store.submit(turn);
    store.sync().unwrap();
}

/// Either checkpoint must lead to the log as it is.
#[track_caller]
fn assert_found(fs: &SimFs, log: &Log) {
    for falls_back in [false, true] {
        let fs = crash(fs, CrashMode::Process);
        if falls_back {
            damage_newest_checkpoint(&fs);
        }
        let logs = open(&fs).logs;
        let found = logs.iter().map(|it| (entries(&it.log), it.damage.clone()));
        assert_eq!(
            Vec::from_iter(found),
            [(entries(log), None)],
            "{falls_back}"
        );
    }
}

#[test]
fn a_log_that_is_created_again_outlasts_a_kill() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    delete(store, filled(store, 1));
    (0..2).for_each(|_| checkpoint(store, &mut [], 0));
    let mut log = filled(store, 2);
    assert_found(&fs, &log);
    checkpoint(store, &mut [&mut log], 3);
    assert_found(&fs, &log);
}

#[test]
fn a_log_that_is_created_again_after_a_start_outlasts_a_kill() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    delete(store, filled(store, 1));
    let fs = crash(&fs, CrashMode::Process);
    let store = &open(&fs).store;
    assert_found(&fs, &filled(store, 2));
}

#[test]
fn a_log_that_came_and_went_during_a_checkpoint_stays_deleted() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let running = store.begin_checkpoint().unwrap();
    let log = filled(store, 1);
    let mut turn = store.turn();
    store.delete_log(&mut turn, log);
    store.submit(turn);
    running.finish(vec![]).unwrap();
    store.sync().unwrap();
    assert!(open(&crash(&fs, CrashMode::Process)).logs.is_empty());
}

#[test]
fn a_checkpoint_that_cannot_be_opened_now_is_not_taken_for_damaged() {
    let fs = SimFs::new(1);
    filled(&open(&fs).store, 1);
    let fs = crash(&fs, CrashMode::Process);
    let fault = Fault::new(FsOperation::Open, ".checkpoint").no_handles();
    fs.inject(fault.lasting());
    let error = try_open(&fs).unwrap_err();
    assert!(!fs.files().keys().any(|path| path.ends_with(".damaged")));
    assert!(error.is_retriable());
}

#[test]
fn a_start_with_a_lost_tail_on_a_full_disk_can_crash_at_each_step() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = filled(store, 1);
    let mut turn = store.turn();
    log.set_write_caching(&mut turn, true).unwrap();
    store.submit(turn);
    let state = AppliedState {
        snapshot: vec![1; 500].into(),
        ..AppliedState::default()
    };
    let mut running = store.begin_checkpoint().unwrap();
    running.sync_segments().unwrap();
    running.finish(vec![log.capture(state.clone())]).unwrap();
    append_synced(store, &mut log, &[batch(4, 1, 300)]);
    let used = fs.files().values().map(|it| it.len() as u64).sum();
    let fs = crash(&fs, CrashMode::PowerDropped);
    fs.set_capacity_bytes(used);
    fs.record_images();
    let lost = open(&fs).logs[0].log.lost_tail().unwrap();
    for image in fs.take_images() {
        for mode in [CrashMode::Process, CrashMode::PowerDropped] {
            let found = open(&image.crash(mode, 1)).logs.remove(0);
            assert_eq!((found.log.lost_tail(), found.damage), (Some(lost), None));
            assert_eq!((entries(&found.log).len(), &found.applied), (3, &state));
        }
    }
}

/// Entries 1 to 3 were only in their segment, of which `left_bytes` remain.
fn disk_with_cut_segment(left_bytes: usize) -> SimFs {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = filled(store, 1);
    (0..2).for_each(|_| checkpoint(store, &mut [&mut log], 3));
    let fs = crash(&fs, CrashMode::Process);
    let left = &fs.files()[SEGMENT][..left_bytes];
    crate::checkpoint::write_whole(&fs, Path::new(SEGMENT), left).unwrap();
    fs
}

#[test]
fn a_segment_without_its_unused_tail_has_lost_nothing() {
    let fs = disk_with_cut_segment(8192);
    for _ in 0..2 {
        let found = open(&fs).logs.remove(0);
        assert_eq!((entries(&found.log).len(), found.damage), (3, None));
    }
}

#[test]
fn a_repair_loses_only_what_was_cut_off() {
    let fs = disk_with_cut_segment(5000);
    (0..2).for_each(|_| assert!(open(&fs).logs[0].damage.is_some()));
    let plan = Repair::plan(Arc::new(fs.clone()), Box::new(|| 77), config());
    plan.unwrap().execute().unwrap();
    let log = open(&fs).logs.remove(0).log;
    let frames = log.read(RaftIndex(1), RaftIndex(4), u64::MAX).unwrap();
    let kinds = Vec::from_iter(frames.iter().map(|it| it.kind));
    assert_eq!(kinds, [FrameKind::Batch, FrameKind::Batch, FrameKind::Lost]);
}

#[test]
fn a_dry_run_of_a_repair_changes_no_file() {
    let fs = disk_with_cut_segment(5000);
    let before = fs.files();
    let plan = Repair::dry_run(Arc::new(fs.clone()), Box::new(|| 77), config()).unwrap();
    assert_eq!(plan.findings()[0].missing[0].from, RaftIndex(3));
    assert!(fs.files() == before);
}

#[test]
fn the_spare_takes_the_place_of_a_damaged_identity() {
    let (fs, spare) = (SimFs::new(1), Path::new("identity.spare"));
    let store = &open(&fs).store;
    filled(store, 1);
    store.require_format(Format::V2).unwrap();
    let fs = crash(&fs, CrashMode::Process);
    // The second spare is written by a start, as in the directory of an older release.
    for _ in 0..2 {
        fs.corrupt("identity", |bytes| bytes[20] ^= 1);
        let refusal = try_open(&fs).unwrap_err().to_string();
        assert!(refusal.contains("copy identity.spare"), "{refusal}");
        fs.rename(spare, Path::new("identity")).unwrap();
        let opened = open(&fs);
        assert_eq!(opened.identity, store.identity());
        assert_eq!(entries(&opened.logs[0].log).len(), 3);
    }
}
