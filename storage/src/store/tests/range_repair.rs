//! Logs that go on with damaged ranges, find them by scrubbing, and get them from another replica.

use super::*;
use crate::{DamageKind, LogReader, Repair};

pub(super) const LAST: u64 = 30;

/// A stopped directory with `LAST` applied batches of three terms in several segments.
pub(super) fn stopped() -> SimFs {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut log = create(&store, 7);
    for index in 1..=LAST {
        append_synced(&store, &mut log, &[batch(index, 1 + index / 12, 3000)]);
    }
    vote(&store, &mut log, 3, 7, LAST);
    checkpoint(&store, &mut [&mut log], LAST);
    crash(&fs, CrashMode::PowerDropped)
}

pub(super) fn started(fs: &SimFs) -> (Arc<Store>, Log) {
    let mut opened = open(fs);
    (opened.store, opened.logs.remove(0).log)
}

/// The state of such a directory at `index`.
pub(super) fn applied(index: u64) -> AppliedState {
    AppliedState {
        index: RaftIndex(index),
        term: Term(1 + index / 12),
        conf_state: Bytes::from_static(b"c"),
        snapshot: Bytes::new(),
    }
}

/// The segment with a batch, and where the checksummed part of the batch begins.
pub(super) fn place_of(fs: &SimFs, index: u64) -> (String, usize) {
    super::damage::segment_with(fs, &batch(index, 1, 3000).payload[21..])
}

fn flip_payload(fs: &SimFs, index: u64) {
    let (path, at) = place_of(fs, index);
    fs.corrupt(path, |bytes| bytes[at + 100] ^= 1);
}

pub(super) fn flip_header(fs: &SimFs, index: u64) {
    let (path, at) = place_of(fs, index);
    fs.corrupt(path, |bytes| bytes[at - 21 - 30] ^= 1);
}

/// Scrubs in small steps, and returns the indexes of the damaged ranges.
pub(super) fn scrub(reader: &LogReader) -> Vec<(u64, u64)> {
    let mut scrub = reader.scrub(RaftIndex(0));
    while scrub.position().is_some() {
        scrub.step(5000).unwrap();
    }
    let ranges = reader.damaged_ranges().into_iter();
    ranges
        .map(|range| (range.missing.from.0, range.missing.to.0))
        .collect()
}

fn repair(reader: &LogReader, source: &LogReader) -> Result<()> {
    while let Some(range) = reader.damaged_ranges().first() {
        let Some(mut repair) = reader.begin_repair(range)? else {
            continue;
        };
        while let Some(wanted) = repair.wanted() {
            repair.take(&source.export(wanted.from..wanted.to, 1)?)?;
        }
        repair.finish()?;
    }
    Ok(())
}

pub(super) fn frames(log: &Log) -> Vec<crate::Frame> {
    log.read(RaftIndex(1), RaftIndex(LAST + 1), u64::MAX)
        .unwrap()
}

pub(super) fn compact(log: &mut Log, keeps: impl Fn(u64) -> bool) {
    let mut rewrite = log
        .begin_rewrite(RaftIndex(1)..RaftIndex(LAST + 1))
        .unwrap();
    while !rewrite.is_complete() {
        let filter = |frame: &mut crate::Frame| Ok::<_, Error>(keeps(frame.index.0));
        rewrite.copy(u64::MAX, filter).unwrap();
    }
    let rewritten = rewrite.finish(RaftIndex(LAST), Offset(2 * LAST), None);
    log.install_rewritten(rewritten.unwrap()).unwrap();
}

#[test]
fn a_scrub_finds_what_changed_after_it_was_read_and_stops_no_appends() {
    let fs = stopped();
    let (store, mut log) = started(&fs);
    assert_eq!(frames(&log).len(), 30);
    assert_eq!(scrub(&log.reader()), []);
    flip_payload(&fs, 2);
    flip_header(&fs, 20);
    assert_eq!(scrub(&log.reader()), [(2, 3), (20, 21)]);
    append_synced(&store, &mut log, &[batch(LAST + 1, 3, 100)]);
    let read = log.read(RaftIndex(2), RaftIndex(3), 1);
    assert!(matches!(read, Err(Error::Damaged { .. })), "{read:?}");
    assert!(log.damage_met().unwrap().contains("offsets 2 to 4"));
    log.tolerate_damage_below(RaftIndex(2));
    assert!(log.damage_met().is_some());
    log.tolerate_damage_below(RaftIndex(3));
    append_synced(&store, &mut log, &[batch(LAST + 2, 3, 100)]);
    let rewrite = log.begin_rewrite(RaftIndex(1)..RaftIndex(LAST + 1));
    assert!(matches!(rewrite, Err(Error::Damaged { .. })));
}

#[test]
fn old_entries_for_a_follower_are_verified_each_time() {
    let fs = stopped();
    let (_store, log) = started(&fs);
    let read = || log.reader().entries(RaftIndex(2), RaftIndex(3), 1);
    assert_eq!(read().unwrap().len(), 1);
    flip_payload(&fs, 2);
    assert!(matches!(read(), Err(Error::Damaged { .. })));
}

#[test]
fn a_crash_at_any_step_of_a_repair_leaves_the_damaged_segment_or_the_whole_one() {
    let (_source_store, source) = started(&stopped());
    let fs = stopped();
    let count = files_in(&fs, "topics");
    flip_payload(&fs, 20);
    flip_header(&fs, 22);
    flip_header(&fs, 23);
    let (_store, log) = started(&fs);
    let damaged = scrub(&log.reader());
    assert_eq!(damaged, [(20, 21), (22, 24)]);
    // The simulated disk panics if bytes change below a slice.
    let held = log.read(RaftIndex(21), RaftIndex(22), 1).unwrap();
    fs.record_images();
    repair(&log.reader(), &source.reader()).unwrap();
    assert_eq!(frames(&log), frames(&source));
    assert_eq!(held[0], frames(&source)[20]);
    let images = fs.take_images();
    assert!(images.len() > 4);
    for (seed, image) in (0..).zip(images) {
        for mode in [CrashMode::Process, CrashMode::PowerTorn] {
            let fs = image.crash(mode, seed);
            let (_store, log) = started(&fs);
            let found = scrub(&log.reader());
            assert!(found.is_empty() || found == damaged, "{found:?}");
            assert_eq!(files_in(&fs, "topics"), count);
        }
    }
    let (_store, log) = started(&crash(&fs, CrashMode::PowerDropped));
    assert_eq!(scrub(&log.reader()), []);
}

#[test]
fn a_range_that_no_replica_has_holds_up_no_other_in_its_segment() {
    let (_source_store, source) = started(&stopped());
    let fs = stopped();
    assert_eq!(place_of(&fs, 20).0, place_of(&fs, 22).0);
    flip_payload(&fs, 20);
    flip_header(&fs, 22);
    let (_store, log) = started(&fs);
    let reader = log.reader();
    assert_eq!(scrub(&reader), [(20, 21), (22, 23)]);
    let begun = reader.begin_repair(&reader.damaged_ranges()[0]);
    let mut patch = begun.unwrap().unwrap();
    patch.pass_over();
    patch.pass_over();
    assert!(!patch.can_finish());
    patch.start_over();
    assert_eq!(patch.wanted().unwrap().from, RaftIndex(20));
    patch.pass_over();
    let wanted = patch.wanted().unwrap();
    let exported = source.reader().export(wanted.from..wanted.to, 1);
    patch.take(&exported.unwrap()).unwrap();
    assert!(patch.can_finish());
    patch.finish().unwrap();
    assert_eq!(reader.damaged_ranges().len(), 1);
    let (_store, log) = started(&crash(&fs, CrashMode::PowerDropped));
    assert_eq!(scrub(&log.reader()), [(20, 21)]);
}

#[test]
fn compacted_entries_are_taken_only_if_the_own_header_vouches_for_them() {
    let (_source_store, mut source) = started(&stopped());
    compact(&mut source, |index| index % 2 == 0);
    let damaged = |damage: fn(&SimFs, u64), index| {
        let fs = stopped();
        let (store, mut log) = started(&fs);
        compact(&mut log, |index| index % 3 == 0);
        for _ in 0..2 {
            checkpoint(&store, &mut [&mut log], LAST);
        }
        damage(&fs, index);
        assert_eq!(scrub(&log.reader()).len(), 1);
        repair(&log.reader(), &source.reader())
    };
    damaged(flip_payload, 6).unwrap();
    for refused in [damaged(flip_payload, 9), damaged(flip_header, 6)] {
        let refusal = refused.unwrap_err().to_string();
        assert!(refusal.contains("compaction"), "{refusal}");
    }
}

#[test]
fn a_log_resumes_with_a_gap_and_keeps_its_terms_and_its_end_through_restarts() {
    for gone in [1, 12, LAST] {
        let mut fs = stopped();
        let (path, _) = place_of(&fs, gone);
        fs.remove_file(Path::new(&path)).unwrap();
        for _ in 0..3 {
            let (store, mut log) = started(&fs);
            assert!(!log.resume_with_damage(&applied(gone - 1)));
            assert!(log.resume_with_damage(&applied(LAST)));
            assert!(!log.is_term_in_doubt(RaftIndex(LAST)));
            assert_eq!(log.reader().damaged_ranges()[0].kind, DamageKind::Gap);
            assert_eq!(log.last_index(), RaftIndex(LAST));
            for index in 1..=LAST {
                let term = log.term_at(RaftIndex(index)).unwrap();
                assert_eq!(term, Some(Term(1 + index / 12)), "{index} without {gone}");
            }
            append_synced(&store, &mut log, &[batch(LAST + 1, 3, 100)]);
            let mut turn = store.turn();
            log.truncate_suffix(&mut turn, RaftIndex(LAST + 1)).unwrap();
            store.submit(turn);
            store.sync().unwrap();
            assert_eq!(log.next_offset(), Offset(2 * LAST));
            fs = crash(&fs, CrashMode::PowerTorn);
        }
    }
}

#[test]
fn a_preview_finds_what_a_repair_finds_and_changes_nothing() {
    type Harm = fn(&SimFs);
    let harms: [(Harm, usize); 4] = [
        (|_| (), 0),
        (|fs| flip_payload(fs, 3), 1),
        (|fs| flip_header(fs, 20), 1),
        // The journal still has this one.
        (|fs| flip_payload(fs, LAST + 1), 0),
    ];
    for (harm, count) in harms {
        let fs = stopped();
        let (store, mut log) = started(&fs);
        append_synced(&store, &mut log, &[batch(LAST + 1, 3, 3000)]);
        let fs = crash(&fs, CrashMode::Process);
        harm(&fs);
        let files = fs.files();
        let opened = Store::dry_run(Arc::new(fs.clone()), Box::new(|| 7), config());
        let found = opened.and_then(Repair::of).unwrap().findings().to_vec();
        assert!(fs.files() == files);
        let plan = Repair::plan(Arc::new(fs), Box::new(|| 7), config()).unwrap();
        assert_eq!((&found[..], found.len()), (plan.findings(), count));
    }
}
