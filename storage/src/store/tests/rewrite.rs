//! Sealed segments are replaced by copies with fewer records.

use std::collections::BTreeSet;

use super::*;
use crate::fs::{Fault, FsOperation};
use crate::{Repair, Rewritten};

const LAST: u64 = 60;
const ALL: std::ops::Range<RaftIndex> = RaftIndex(1)..RaftIndex(LAST + 1);

/// A log with `LAST` committed batches of three terms in sealed segments.
fn filled(fs: &SimFs) -> (Arc<Store>, Log) {
    let store = open(fs).store;
    let mut log = create(&store, 7);
    let frames: Vec<_> = (1..=LAST)
        .map(|index| batch(index, 1 + index / 25, 1500))
        .collect();
    append_synced(&store, &mut log, &frames);
    vote(&store, &mut log, 3, 7, LAST);
    log.roll();
    (store, log)
}

fn keep_multiples(log: &mut Log, of: u64) -> Result<Rewritten> {
    let mut rewrite = log.begin_rewrite(ALL)?;
    while !rewrite.is_complete() {
        rewrite.copy(20_000, |frame| {
            Ok::<_, Error>(frame.index.0.is_multiple_of(of))
        })?;
    }
    rewrite.finish(RaftIndex(LAST), Offset(2 * LAST), None)
}

fn clean(log: &mut Log, of: u64) {
    let rewritten = keep_multiples(log, of).unwrap();
    log.install_rewritten(rewritten).unwrap();
}

fn multiples(of: u64) -> Vec<u64> {
    (1..=LAST)
        .filter(|index| index.is_multiple_of(of))
        .collect()
}

/// The indexes of the batches up to `LAST`, each checked against what was appended.
fn batches(log: &Log) -> Vec<u64> {
    let mut frames = log
        .reader()
        .read(Offset(0), Offset(2 * LAST), u64::MAX)
        .unwrap()
        .frames;
    assert_eq!(frames.last().unwrap().next_offset(), Offset(2 * LAST));
    frames.retain(|frame| frame.kind == FrameKind::Batch);
    for frame in &frames {
        assert_eq!(frame.base_offset.0, 2 * (frame.index.0 - 1));
        assert_eq!(
            frame.payload[21..],
            batch(frame.index.0, 1, 1500).payload[21..]
        );
    }
    for index in 1..=LAST {
        assert_eq!(
            log.term_at(RaftIndex(index)).unwrap(),
            Some(Term(1 + index / 25))
        );
    }
    frames.iter().map(|frame| frame.index.0).collect()
}

#[test]
fn a_crash_at_any_step_leaves_the_originals_or_the_copies() {
    let fs = SimFs::new(1);
    let (store, mut log) = filled(&fs);
    append_synced(&store, &mut log, &[batch(LAST + 1, 3, 100)]);
    fs.record_images();
    clean(&mut log, 4);
    let mut seen = BTreeSet::new();
    for acknowledged in LAST + 1..LAST + 4 {
        checkpoint(&store, &mut [&mut log], LAST);
        // The active segment, which is older than the copies, goes on.
        append_synced(&store, &mut log, &[batch(acknowledged + 1, 3, 100)]);
        for (image, seed) in fs.take_images().iter().zip(0..) {
            for mode in [
                CrashMode::Process,
                CrashMode::PowerDropped,
                CrashMode::PowerTorn,
            ] {
                let crashed = image.crash(mode, seed);
                let opened = open(&crashed);
                let RecoveredLog {
                    log,
                    applied,
                    damage,
                } = &opened.logs[0];
                assert_eq!(*damage, None, "{mode:?} at step {seed}");
                assert_eq!(opened.quarantined_files, [""; 0], "{mode:?} at step {seed}");
                assert!(log.last_index().0 >= acknowledged);
                assert_eq!(files_in(&crashed, "topics"), log.segments().len());
                if log.cleaned().is_rewritten() {
                    assert_eq!(batches(log), multiples(4));
                    assert_eq!(applied.index.0, LAST);
                } else {
                    assert_eq!(batches(log), multiples(1));
                }
                seen.insert(log.cleaned().is_rewritten());
            }
        }
    }
    assert_eq!(seen.len(), 2);
    assert_eq!(files_in(&fs, "topics"), log.segments().len());
}

#[test]
fn cleaning_is_durable_only_when_both_checkpoints_have_it() {
    let fs = SimFs::new(1);
    let (store, mut log) = filled(&fs);
    clean(&mut log, 4);
    for (durable, kept) in [(0, 1), (2 * LAST, 4)] {
        checkpoint(&store, &mut [&mut log], LAST);
        assert_eq!(log.reader().durable_clean_offset(), Offset(durable));
        let crashed = crash(&fs, CrashMode::PowerDropped);
        let newest = crashed
            .files()
            .into_keys()
            .rfind(|path| path.ends_with(".checkpoint"));
        crashed.corrupt(newest.unwrap(), |bytes| bytes[20] ^= 1);
        assert_eq!(batches(&open(&crashed).logs[0].log), multiples(kept));
    }
}

#[test]
fn a_failing_disk_costs_only_the_copies() {
    let write = || Fault::new(FsOperation::Write, "topics").after(2);
    for fault in [
        write(),
        write().no_space(),
        Fault::new(FsOperation::SyncData, "topics"),
    ] {
        let fs = SimFs::new(1);
        let (store, mut log) = filled(&fs);
        fs.inject(fault);
        keep_multiples(&mut log, 4).unwrap_err();
        assert_eq!(files_in(&fs, "topics"), log.segments().len());
        append_synced(&store, &mut log, &[batch(LAST + 1, 3, 100)]);
        clean(&mut log, 4);
        assert_eq!(batches(&log), multiples(4));
    }
}

#[test]
fn readers_keep_their_bytes_while_files_are_recycled() {
    let fs = SimFs::new(1);
    let (store, mut log) = filled(&fs);
    let held = log.read(ALL.start, ALL.end, u64::MAX).unwrap();
    for of in [2, 4, 8] {
        clean(&mut log, of);
        checkpoint(&store, &mut [&mut log], LAST);
        checkpoint(&store, &mut [&mut log], LAST);
        assert_eq!(batches(&log), multiples(of));
    }
    for frame in held {
        assert_eq!(
            frame.payload[21..],
            batch(frame.index.0, 1, 1500).payload[21..]
        );
    }
}

#[test]
fn copies_of_segments_that_changed_or_are_not_committed_are_refused() {
    let (store, mut log) = filled(&SimFs::new(1));
    append_synced(&store, &mut log, &[batch(LAST + 1, 3, 100)]);
    log.roll();
    log.begin_rewrite(ALL.start..ALL.end.next()).unwrap_err();
    log.begin_rewrite(RaftIndex(2)..ALL.end).unwrap_err();

    let overtaken = keep_multiples(&mut log, 3).unwrap();
    clean(&mut log, 2);
    log.install_rewritten(overtaken).unwrap_err();
    assert_eq!(batches(&log), multiples(2));

    let trimmed = keep_multiples(&mut log, 4).unwrap();
    log.set_log_start(Offset(100));
    checkpoint(&store, &mut [&mut log], LAST);
    log.install_rewritten(trimmed).unwrap_err();
}

#[test]
fn a_copy_of_a_compacted_log_has_its_terms_and_its_format() {
    let (_store, mut source) = filled(&SimFs::new(1));
    clean(&mut source, 7);
    let fs = SimFs::new(2);
    let store = open(&fs).store;
    let mut log = create(&store, 8);
    let mut staging = log.stage(source.begins()).unwrap();
    for frame in source.read(ALL.start, ALL.end, u64::MAX).unwrap() {
        staging.append(&[frame.into()]).unwrap();
    }
    let applied = AppliedState {
        index: RaftIndex(LAST),
        term: Term(3),
        ..AppliedState::default()
    };
    let mut turn = store.turn();
    log.install_staged(&mut turn, staging.finish().unwrap(), applied, Offset(0))
        .unwrap();
    store.submit(turn);
    store.sync().unwrap();

    let opened = open(&crash(&fs, CrashMode::PowerDropped));
    assert_eq!(batches(&opened.logs[0].log), multiples(7));
    assert_eq!(opened.logs[0].log.cleaned(), source.cleaned());
}

#[test]
fn a_damaged_filler_and_a_missing_compacted_file_can_be_repaired() {
    for is_missing in [false, true] {
        let fs = SimFs::new(1);
        let (store, mut log) = filled(&fs);
        clean(&mut log, 20);
        checkpoint(&store, &mut [&mut log], LAST);
        let fs = crash(&fs, CrashMode::Process);
        let path = &log.segment_paths()[0];
        match is_missing {
            true => fs.remove_file(path).unwrap(),
            false => fs.corrupt(path, |bytes| bytes[4096 + 20] ^= 1),
        }
        let repair = Repair::plan(Arc::new(fs.clone()), Box::new(|| 5), config()).unwrap();
        assert_eq!(repair.findings().len(), 1);
        repair.execute().unwrap();

        let opened = open(&fs);
        let RecoveredLog { log, damage, .. } = &opened.logs[0];
        assert_eq!(*damage, None);
        let frames = log.read(ALL.start, ALL.end, u64::MAX).unwrap();
        assert_eq!(frames.last().unwrap().next_offset(), Offset(2 * LAST));
        let kept = frames.iter().filter(|frame| frame.kind == FrameKind::Batch);
        assert_eq!(kept.count(), if is_missing { 0 } else { 3 });
    }
}

/// A store whose journal has lost the creation of its compacted log.
fn compacted_without_creation(of: u64) -> (SimFs, Vec<String>) {
    let fs = SimFs::new(1);
    let (store, mut log) = filled(&fs);
    let originals = fs.files().into_keys().filter(|it| it.starts_with("topics"));
    clean(&mut log, of);
    append_synced(&store, &mut log, &[batch(LAST + 1, 3, 100)]);
    drop((store, log));
    super::damage::flip_in_journal(&fs, b"topics/t/7");
    assert!(open(&fs).logs.is_empty());
    (fs, originals.collect())
}

#[test]
fn copies_that_nothing_names_cut_off_no_original() {
    for of in [1, 2, 4] {
        let (fs, originals) = compacted_without_creation(of);
        let log = &super::repair::adopting(&fs).logs[0].log;
        assert_eq!((batches(log), log.last_index().0), (multiples(1), LAST + 1));
        assert!(originals.iter().all(|it| fs.files().contains_key(it)));
    }
}

#[test]
fn copies_without_their_originals_are_not_adopted_in_part() {
    let (fs, originals) = compacted_without_creation(4);
    for path in originals {
        fs.remove_file(Path::new(&path)).unwrap();
    }
    let log = &super::repair::adopting(&fs).logs[0].log;
    assert_eq!(log.last_index(), RaftIndex(0));
}
