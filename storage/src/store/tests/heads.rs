//! Frames without a file, while a checkpoint runs.

use super::*;
use crate::fs::{Fault, FsOperation};

/// A log whose only frame is in a head, durable and committed.
fn idle_log(store: &Store) -> Log {
    let mut log = create(store, 7);
    append_synced(store, &mut log, &[no_op(1, 1)]);
    vote(store, &mut log, 1, 7, 1);
    log
}

/// Makes a checkpoint, with `change` between the sync of the segments and the capture.
fn checkpoint_around(store: &Store, log: &mut Log, change: impl FnOnce(&mut Log)) -> Result<()> {
    let mut checkpoint = store.begin_checkpoint()?;
    checkpoint.sync_segments()?;
    change(log);
    checkpoint.finish(vec![log.capture(AppliedState::default())])
}

#[track_caller]
fn assert_any_crash_leaves(fs: &SimFs, expected: &[(u64, u64, u64)]) {
    for mode in [CrashMode::Process, CrashMode::PowerDropped] {
        let found = open(&crash(fs, mode)).logs.remove(0);
        assert_eq!(found.damage, None, "{mode:?}");
        assert_eq!(entries(&found.log), expected, "{mode:?}");
        assert_eq!(found.log.hard_state().commit, RaftIndex(1), "{mode:?}");
    }
}

#[test]
fn a_head_and_its_commit_index_stay_while_the_first_batch_opens_a_file() {
    for (is_synced, is_cached) in [(true, false), (false, false), (true, true), (false, true)] {
        let fs = SimFs::new(1);
        let store = &open(&fs).store;
        let first_batch = |log: &mut Log| {
            set_caching(store, log, is_cached);
            append(store, log, &[batch(2, 1, 300)]);
            if is_synced {
                store.sync().unwrap();
            }
        };
        checkpoint_around(store, &mut idle_log(store), first_batch).unwrap();
        assert_any_crash_leaves(&fs, &[(1, 1, 0), (2, 1, 0)]);
    }
}

#[test]
fn no_hole_opens_between_a_file_and_the_head_behind_it() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = idle_log(store);
    append_synced(store, &mut log, &[batch(2, 1, 300)]);
    let roll = |log: &mut Log| {
        append(store, log, &[batch(3, 1, 300)]);
        log.roll();
        append(store, log, &[no_op(4, 1)]);
    };
    checkpoint_around(store, &mut log, roll).unwrap();
    assert_any_crash_leaves(&fs, &[(1, 1, 0), (2, 1, 0), (3, 1, 2), (4, 1, 4)]);
}

#[test]
fn a_journal_without_room_holds_up_one_checkpoint_only() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = idle_log(store);
    let refused = checkpoint_around(store, &mut log, |log| {
        let full = Fault::new(FsOperation::Write, "journal").no_space();
        fs.inject(full.lasting());
        append(store, log, &[batch(2, 1, 300)]);
    });
    assert!(refused.unwrap_err().is_retriable());
    assert_any_crash_leaves(&fs, &[(1, 1, 0)]);

    let next_batch = |log: &mut Log| {
        append(store, log, &[batch(3, 1, 300)]);
    };
    checkpoint_around(store, &mut log, next_batch).unwrap();
    assert_any_crash_leaves(&fs, &[(1, 1, 0), (2, 1, 0)]);
}
