//! Applied states in files of their own.

use super::*;
use crate::fs::{Fault, FsOperation};

fn large_state() -> AppliedState {
    AppliedState {
        snapshot: vec![1; 500].into(),
        ..AppliedState::default()
    }
}

/// A disk whose two checkpoints name the same snapshot.
fn disk_with_idle_log() -> SimFs {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    store.sync().unwrap();
    let first = store.begin_checkpoint().unwrap();
    first.finish(vec![log.capture(large_state())]).unwrap();
    checkpoint(store, &mut [], 0);
    crash(&fs, CrashMode::PowerDropped)
}

#[test]
fn a_start_replaces_a_damaged_snapshot_or_its_spare() {
    let mut fs = disk_with_idle_log();
    let mut paths = Vec::from_iter(fs.files().into_keys());
    paths.retain(|path| path.ends_with(".snapshot"));
    assert_eq!(paths.len(), 2);
    for (round, path) in paths.iter().cycle().take(3).enumerate() {
        fs.corrupt(path, |bytes| bytes[round] ^= 1);
        assert_eq!(open(&fs).logs[0].applied, large_state(), "{path}");
        fs = crash(&fs, CrashMode::Process);
    }
}

#[test]
fn a_snapshot_that_cannot_be_opened_now_is_not_taken_for_damaged() {
    let fs = disk_with_idle_log();
    let files = files_in(&fs, "checkpoint");
    let fault = Fault::new(FsOperation::Open, ".snapshot").no_handles();
    fs.inject(fault.lasting());
    assert!(try_open(&fs).unwrap_err().is_retriable());
    assert_eq!(files_in(&fs, "checkpoint"), files);
    assert!(!fs.files().keys().any(|path| path.ends_with(".damaged")));
}

#[test]
fn a_spare_that_could_not_be_written_is_written_by_the_next_capture() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    fs.inject(Fault::new(FsOperation::Write, "spare.snapshot").no_space());
    for _ in 0..2 {
        let running = store.begin_checkpoint().unwrap();
        running.finish(vec![log.capture(large_state())]).unwrap();
    }
    let mut files = fs.files();
    files.retain(|path, bytes| path.ends_with(".snapshot") && *bytes == large_state().snapshot);
    assert_eq!(files.len(), 2);
}
