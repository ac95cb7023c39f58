//! Logs that get a missing segment, or a compacted one that is damaged, whole from another replica.

use super::range_repair::{
    LAST, applied, compact, flip_header, frames, place_of, scrub, started, stopped,
};
use super::*;
use crate::{DamageKind, Refill};

/// A running log without the file that holds entry `gone`.
fn without(fs: &SimFs, gone: u64) -> (Arc<Store>, Log) {
    fs.remove_file(Path::new(&place_of(fs, gone).0)).unwrap();
    let (store, mut log) = started(fs);
    assert!(log.resume_with_damage(&applied(LAST)));
    (store, log)
}

fn begin(log: &mut Log) -> Refill {
    let range = log.reader().damaged_ranges().remove(0);
    log.begin_refill(&range, log.last_index()).unwrap()
}

fn refill(log: &mut Log, source: &Log) {
    let mut refill = begin(log);
    while let Some(wanted) = refill.wanted() {
        let exported = source.reader().export(wanted.from..wanted.to, 1).unwrap();
        refill.take(&exported).unwrap();
    }
    let refilled = refill.finish().unwrap();
    log.install_refilled(refilled, log.last_index()).unwrap();
}

fn kinds(log: &Log) -> Vec<DamageKind> {
    let ranges = log.reader().damaged_ranges().into_iter();
    ranges.map(|range| range.kind).collect()
}

fn batches(log: &Log) -> Vec<u64> {
    let frames = frames(log).into_iter();
    let batches = frames.filter(|frame| frame.kind == FrameKind::Batch);
    batches.map(|frame| frame.index.0).collect()
}

#[test]
fn a_crash_at_any_step_of_a_refill_leaves_the_gap_or_the_whole_log() {
    let (_source_store, source) = started(&stopped());
    for gone in [1, 12, LAST] {
        let fs = stopped();
        let (store, mut log) = without(&fs, gone);
        let gap = log.reader().damaged_ranges()[0].missing;
        let count = files_in(&fs, "topics");
        fs.record_images();
        refill(&mut log, &source);
        assert_eq!(frames(&log), frames(&source));
        assert_eq!(kinds(&log), [DamageKind::Refilled]);
        assert_eq!(store.checkpoint_pressure(), Pressure::Due);
        checkpoint(&store, &mut [&mut log], LAST);
        assert_eq!(kinds(&log), []);
        assert_eq!(store.checkpoint_pressure(), Pressure::None);
        for (seed, image) in (0..).zip(fs.take_images()) {
            for mode in [CrashMode::Process, CrashMode::PowerTorn] {
                let fs = image.crash(mode, seed);
                let (_store, log) = started(&fs);
                if let Some(damage) = log.damage() {
                    assert_eq!(damage.missing, [gap]);
                    assert_eq!(files_in(&fs, "topics"), count);
                } else {
                    assert_eq!(frames(&log), frames(&source));
                }
            }
        }
        append_synced(&store, &mut log, &[batch(LAST + 1, 3, 100)]);
        let (_store, log) = started(&crash(&fs, CrashMode::PowerDropped));
        assert_eq!((log.damage(), log.last_index().0), (None, LAST + 1));
        assert_eq!(frames(&log), frames(&source));
    }
}

#[test]
fn a_checkpoint_that_captured_the_gap_does_not_end_its_repair() {
    let (_source_store, source) = started(&stopped());
    let (store, mut log) = without(&stopped(), 12);
    let mut running = store.begin_checkpoint().unwrap();
    running.sync_segments().unwrap();
    let captured = log.capture(applied(LAST));
    refill(&mut log, &source);
    running.finish(vec![captured]).unwrap();
    assert_eq!(kinds(&log), [DamageKind::Refilled]);
    assert_eq!(store.checkpoint_pressure(), Pressure::Due);
}

#[test]
fn fillers_that_reach_beyond_a_gap_are_cut_to_it() {
    let (_source_store, mut source) = started(&stopped());
    compact(&mut source, |index| index == LAST);
    let fs = stopped();
    let (store, mut log) = without(&fs, 12);
    let gap = log.reader().damaged_ranges()[0].missing;
    refill(&mut log, &source);
    checkpoint(&store, &mut [&mut log], LAST);
    let (_store, log) = started(&crash(&fs, CrashMode::PowerDropped));
    let kept: Vec<_> = (1..gap.from.0).chain(gap.to.0..=LAST).collect();
    assert_eq!((batches(&log), scrub(&log.reader())), (kept, vec![]));
    let cleaned = log.cleaned();
    assert_eq!(
        (cleaned.rewritten_below, cleaned.clean_offset),
        (gap.to, Offset(0))
    );
}

#[test]
fn a_log_that_takes_frames_which_are_less_clean_has_to_clean_them_again() {
    let (_source_store, source) = started(&stopped());
    let fs = stopped();
    let (store, mut log) = started(&fs);
    compact(&mut log, |index| index % 3 == 0);
    for _ in 0..2 {
        checkpoint(&store, &mut [&mut log], LAST);
    }
    assert_eq!(log.reader().durable_clean_offset(), Offset(2 * LAST));
    flip_header(&fs, LAST);
    assert_eq!(scrub(&log.reader()).len(), 1);
    let (before, damaged) = (log.cleaned(), log.segments().pop().unwrap());
    refill(&mut log, &source);
    assert_eq!(log.cleaned().clean_offset, damaged.base_offset);
    assert_eq!(log.reader().durable_clean_offset(), Offset(0));
    assert_ne!(log.cleaned().version, before.version);
    let is_kept = |index: &u64| index.is_multiple_of(3) || *index >= damaged.first_index.0;
    assert_eq!(
        batches(&log),
        (1..=LAST).filter(is_kept).collect::<Vec<_>>()
    );
}

fn trim(store: &Store, log: &mut Log, offset: Offset) {
    log.set_log_start(offset);
    checkpoint(store, &mut [log], LAST);
}

#[test]
fn a_gap_leaves_with_a_trim() {
    let (store, mut log) = without(&stopped(), 1);
    let gap = log.reader().damaged_ranges()[0].missing;
    trim(&store, &mut log, Offset(gap.to_offset.0 - 1));
    assert_eq!(kinds(&log), [DamageKind::Gap]);
    trim(&store, &mut log, gap.to_offset);
    assert_eq!((kinds(&log), log.first_index()), (vec![], gap.to));
}

#[test]
fn a_gap_whose_front_the_other_replica_has_dropped_is_filled_from_where_that_begins() {
    let (store, mut log) = without(&stopped(), 1);
    let gap = log.reader().damaged_ranges()[0].missing;
    // The other replica's first segment ends in the gap.
    let source_store = open(&SimFs::new(2)).store;
    let mut source = create(&source_store, 7);
    for index in 1..=LAST {
        append_synced(
            &source_store,
            &mut source,
            &[batch(index, 1 + index / 12, 3000)],
        );
        if index == 1 {
            source.roll();
        }
    }
    vote(&source_store, &mut source, 3, 7, LAST);
    trim(&source_store, &mut source, Offset(2));
    assert!(source.first_index() == RaftIndex(2) && gap.to > RaftIndex(2));
    refill(&mut log, &source);
    assert_eq!(kinds(&log), [DamageKind::Gap, DamageKind::Refilled]);
    trim(&store, &mut log, Offset(2));
    assert_eq!((kinds(&log), log.first_index()), (vec![], RaftIndex(2)));
    let rest = |log: &Log| log.read(RaftIndex(2), RaftIndex(LAST + 1), u64::MAX);
    assert_eq!(rest(&log).unwrap(), rest(&source).unwrap());
}

#[test]
fn frames_of_another_place_are_refused_and_the_right_ones_still_taken() {
    let (_source_store, source) = started(&stopped());
    let (_store, mut log) = without(&stopped(), 12);
    let mut refill = begin(&mut log);
    let wanted = refill.wanted().unwrap();
    let export = |from| source.reader().export(from..wanted.to, 1).unwrap();
    let refusal = refill.take(&export(wanted.from.next())).unwrap_err();
    assert!(refusal.to_string().contains("not those"), "{refusal}");
    assert_eq!(refill.wanted(), Some(wanted));
    refill.take(&export(wanted.from)).unwrap();
    assert_eq!(refill.wanted().unwrap().from, wanted.from.next());
}

#[test]
fn offsets_that_were_skipped_after_a_power_loss_are_fetched_like_any_entry() {
    let skipped = NewFrame {
        kind: FrameKind::Lost,
        offset_count: 500,
        ..no_op(LAST + 1, 3)
    };
    let with_skipped = || {
        let fs = stopped();
        let (store, mut log) = started(&fs);
        append_synced(
            &store,
            &mut log,
            &[skipped.clone(), batch(LAST + 2, 3, 3000)],
        );
        vote(&store, &mut log, 3, 7, LAST + 2);
        checkpoint(&store, &mut [&mut log], LAST + 2);
        crash(&fs, CrashMode::PowerDropped)
    };
    let ((_source_store, source), fs) = (started(&with_skipped()), with_skipped());
    fs.remove_file(Path::new(&place_of(&fs, LAST + 2).0))
        .unwrap();
    let (_store, mut log) = started(&fs);
    assert!(log.resume_with_damage(&applied(LAST + 2)));
    refill(&mut log, &source);
    let last = |log: &Log| log.read(RaftIndex(LAST + 1), RaftIndex(LAST + 3), u64::MAX);
    assert_eq!(last(&log).unwrap(), last(&source).unwrap());
}
