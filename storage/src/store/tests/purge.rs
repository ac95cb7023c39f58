//! A purge takes the bytes of removed records off the disk, at little cost.

use std::ops::RangeInclusive;

use super::*;
use crate::fs::{Fault, FsOperation, Image};
use crate::{Purge, PurgeStatus};

const COMPLETE: PurgeStatus = PurgeStatus::Complete { kept_segments: 0 };
const BATCH_BYTES: usize = 1500;

fn fill(store: &Store, log: &mut Log, indexes: RangeInclusive<u64>) {
    let last = *indexes.end();
    for index in indexes {
        append(store, log, &[batch(index, 1, BATCH_BYTES)]);
    }
    vote(store, log, 1, 0, last);
}

/// Trims the batches up to `index`.
fn trim(log: &mut Log, index: u64) {
    log.set_log_start(Offset(2 * index));
}

/// The files that hold a part of one of these batches.
fn files_with(fs: &SimFs, indexes: RangeInclusive<u8>) -> Vec<String> {
    let is_payload = |run: &[u8]| indexes.contains(&run[0]) && run.iter().all(|it| *it == run[0]);
    let mut files = fs.files();
    files.retain(|_, bytes| bytes.as_chunks::<32>().0.iter().any(|run| is_payload(run)));
    files.into_keys().collect()
}

/// Takes the checkpoints that the purge needs.
fn finish(store: &Store, purge: &mut Purge, logs: &mut [&mut Log]) -> Result<PurgeStatus> {
    for _ in 0..12 {
        match store.advance_purge(purge, &|| false)? {
            PurgeStatus::NeedsCheckpoint => checkpoint(store, logs, u64::MAX),
            status => return Ok(status),
        }
    }
    panic!("the purge asks for checkpoints without end");
}

fn purge(store: &Store, logs: &mut [&mut Log]) -> PurgeStatus {
    finish(store, &mut store.begin_purge(u64::MAX), logs).unwrap()
}

fn with_log(fs: &SimFs, last: u64) -> (Arc<Store>, Log) {
    let store = open(fs).store;
    let mut log = create(&store, 1);
    fill(&store, &mut log, 1..=last);
    (store, log)
}

fn create_in_other_topic(store: &Store) -> Log {
    let mut turn = store.turn();
    let log = store.create_log(
        &mut turn,
        LogId(2),
        spec("other/2"),
        AppliedState::default(),
    );
    store.submit(turn);
    log.unwrap()
}

#[test]
fn a_store_without_removals_needs_no_purge() {
    let fs = SimFs::new(1);
    let (store, mut log) = with_log(&fs, 100);
    for _ in 0..3 {
        checkpoint(&store, &mut [&mut log], 100);
    }
    assert!(!store.needs_purge());
    trim(&mut log, 50);
    assert!(store.needs_purge());
    assert_eq!(purge(&store, &mut [&mut log]), COMPLETE);
    assert!(!store.needs_purge());
    assert!(!store.is_behind());
}

#[test]
fn a_trim_within_the_active_segment_leaves_only_the_live_batches() {
    let fs = SimFs::new(1);
    let (store, mut log) = with_log(&fs, 6);
    // The fourth batch keeps one of its two records.
    log.set_log_start(Offset(7));
    let live = entries(&log)[3..].to_vec();
    fs.record_images();
    assert_eq!(purge(&store, &mut [&mut log]), COMPLETE);
    assert_eq!(files_with(&fs, 1..=3), [""; 0]);
    assert_eq!(entries(&log), live);

    for image in fs.take_images() {
        for mode in [CrashMode::Process, CrashMode::PowerTorn] {
            let disk = image.crash(mode, image.step);
            let mut opened = open(&disk);
            let recovered = &mut opened.logs[0];
            assert_eq!(recovered.damage, None, "{image:?}");
            assert!(entries(&recovered.log).ends_with(&live), "{image:?}");
            recovered.log.set_log_start(Offset(7));
            assert_eq!(purge(&opened.store, &mut [&mut recovered.log]), COMPLETE);
            assert_eq!(files_with(&disk, 1..=3), [""; 0], "{image:?}");
        }
    }
}

#[test]
fn a_segment_with_too_many_live_bytes_is_kept_and_reported() {
    let fs = SimFs::new(1);
    let (store, mut log) = with_log(&fs, 6);
    trim(&mut log, 1);
    let status = finish(&store, &mut store.begin_purge(4000), &mut [&mut log]);
    assert_eq!(status.unwrap(), PurgeStatus::Complete { kept_segments: 1 });
    assert_eq!(files_with(&fs, 1..=1), ["topics/t/1/0000000001.segment"]);

    assert_eq!(purge(&store, &mut [&mut log]), COMPLETE);
    assert_eq!(files_with(&fs, 1..=1), [""; 0]);
}

#[test]
fn a_file_is_reused_only_by_its_own_topic_and_then_purged() {
    let fs = SimFs::new(1);
    let (store, mut log) = with_log(&fs, 6);
    log.roll();
    trim(&mut log, 6);
    for _ in 0..2 {
        checkpoint(&store, &mut [&mut log], 6);
    }
    assert_eq!(files_in(&fs, "recycled"), 1);

    let mut other = create_in_other_topic(&store);
    append_synced(&store, &mut other, &[no_op(1, 1)]);
    fill(&store, &mut other, 2..=2);
    assert_eq!(files_in(&fs, "recycled"), 1);

    fill(&store, &mut log, 7..=7);
    let reused = "topics/t/1/0000000002.segment".to_owned();
    assert!(files_with(&fs, 3..=6).contains(&reused));
    assert_eq!(purge(&store, &mut [&mut log, &mut other]), COMPLETE);
    assert_eq!(files_with(&fs, 3..=6), [""; 0]);
    fill(&store, &mut log, 8..=8);
    assert_eq!(log.segments().len(), 1, "the segment stays active");
}

#[test]
fn a_purge_waits_for_a_reader_of_a_truncated_batch() {
    let fs = SimFs::new(1);
    let (store, mut log) = with_log(&fs, 2);
    append_synced(&store, &mut log, &[batch(3, 1, BATCH_BYTES)]);
    let held = log.read(RaftIndex(3), RaftIndex(4), 1).unwrap();
    let mut turn = store.turn();
    log.truncate_suffix(&mut turn, RaftIndex(3)).unwrap();
    store.submit(turn);

    let mut purge = store.begin_purge(0);
    let status = finish(&store, &mut purge, &mut [&mut log]);
    assert_eq!(status.unwrap(), PurgeStatus::Waiting);
    drop(held);
    let status = finish(&store, &mut purge, &mut [&mut log]);
    assert_eq!(status.unwrap(), COMPLETE);
    assert_eq!(files_with(&fs, 3..=3), [""; 0]);
}

#[test]
fn a_purge_waits_for_a_pinned_log_but_not_for_a_slice() {
    let fs = SimFs::new(1);
    let (store, log) = with_log(&fs, 6);
    let pinned = log.reader().pinned();
    let mut turn = store.turn();
    store.delete_log(&mut turn, log);
    store.submit(turn);

    let mut purge = store.begin_purge(0);
    let status = finish(&store, &mut purge, &mut []);
    assert_eq!(status.unwrap(), PurgeStatus::Waiting);
    let held = pinned.read(Offset(0), Offset(12), u64::MAX).unwrap();
    drop(pinned);
    assert_eq!(finish(&store, &mut purge, &mut []).unwrap(), COMPLETE);
    assert_eq!(files_with(&fs, 1..=6), [""; 0]);
    assert_eq!(held.frames.len(), 6);
}

#[test]
fn a_log_without_an_owner_delays_the_purge_and_fails_no_checkpoint() {
    let fs = SimFs::new(1);
    let (store, mut log) = with_log(&fs, 6);
    trim(&mut log, 3);
    checkpoint(&store, &mut [&mut log], 6);
    let mut purge = store.begin_purge(u64::MAX);
    let status = finish(&store, &mut purge, &mut []);
    assert_eq!(status.unwrap(), PurgeStatus::Waiting);
    let status = finish(&store, &mut purge, &mut [&mut log]);
    assert_eq!(status.unwrap(), COMPLETE);
}

#[test]
fn a_purge_that_cannot_write_or_remove_a_file_says_so_and_can_be_retried() {
    let faults = [
        Fault::new(FsOperation::Write, "pool/").no_space(),
        Fault::new(FsOperation::RemoveFile, "recycled/"),
        Fault::new(FsOperation::Write, "topics/").no_space(),
    ];
    for fault in faults {
        let fs = SimFs::new(1);
        let (store, mut log) = with_log(&fs, 20);
        trim(&mut log, 18);
        fs.inject(fault.lasting());
        let mut purge = store.begin_purge(u64::MAX);
        let error = finish(&store, &mut purge, &mut [&mut log]).unwrap_err();
        assert!(matches!(error, Error::Io(_) | Error::NoSpace { .. }));
        assert_eq!(store.health(), Health::default());

        fs.clear_faults();
        let status = finish(&store, &mut purge, &mut [&mut log]);
        assert_eq!(status.unwrap(), COMPLETE);
        assert_eq!(files_with(&fs, 1..=18), [""; 0]);
    }
}

/// The file operations of a log that is written and trimmed by whole segments, with a purge for
/// every ten checkpoints if `purges` is set.
fn steps_under_retention(purges: bool) -> Vec<Image> {
    let fs = SimFs::new(1);
    let (store, mut log) = with_log(&fs, 1);
    let mut pending: Option<Purge> = None;
    for round in 0..120 {
        if round == 20 {
            fs.record_images();
        }
        for _ in 0..20 {
            let next = log.last_index().0 + 1;
            fill(&store, &mut log, next..=next + 2);
        }
        let segments = log.segments();
        log.set_log_start(segments[segments.len().saturating_sub(3)].base_offset);
        checkpoint(&store, &mut [&mut log], u64::MAX);
        if let Some(purge) = &mut pending {
            store.prepare_purge(purge).unwrap();
        }
        if purges
            && round % 10 == 0
            && let Some(mut due) = pending.replace(store.begin_purge(u64::MAX))
        {
            assert_eq!(store.advance_purge(&mut due, &|| false).unwrap(), COMPLETE);
        }
    }
    fs.take_images()
}

#[test]
fn purges_add_no_checkpoint_and_few_file_operations_to_a_busy_store() {
    let without = steps_under_retention(false).len();
    let with = steps_under_retention(true).len();
    assert!(with * 100 <= without * 103, "{with} instead of {without}");
}
