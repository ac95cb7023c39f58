//! Starts that meet a log that was created again, a damaged file or a shortage.

use super::damage::flip_in_journal;
use super::*;
use crate::Repair;
use crate::fs::{Fault, FsOperation};

const SEGMENT: &str = "topics/t/7/0000000001.segment";

fn filled(store: &Store, term: u64) -> Log {
    let mut log = create(store, 7);
    fill(store, &mut log, 1..=3, term);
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
    set_caching(store, &mut log, true);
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

fn fill(store: &Store, log: &mut Log, indexes: std::ops::RangeInclusive<u64>, term: u64) {
    indexes.for_each(|index| append_synced(store, log, &[batch(index, term, 300)]));
    store.heartbeat_journal().unwrap();
}

/// The disk after a kill. Entries 1 to 3 are checkpointed, and 4 to `last` acknowledged.
fn killed(is_cached: bool, last: u64) -> SimFs {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    set_caching(store, &mut log, is_cached);
    fill(store, &mut log, 1..=3, 1);
    (0..2).for_each(|_| checkpoint(store, &mut [&mut log], 3));
    fill(store, &mut log, 4..=last, 1);
    crash(&fs, CrashMode::Process)
}

fn cut(fs: &SimFs, path: &str, left_bytes: usize) {
    let left = &fs.files()[path][..left_bytes];
    crate::checkpoint::write_whole(fs, Path::new(path), left).unwrap();
}

fn repair(fs: &SimFs) {
    let plan = Repair::plan(Arc::new(fs.clone()), Box::new(|| 77), config());
    plan.unwrap().execute().unwrap();
}

#[track_caller]
fn assert_tail_is_unknown(fs: &SimFs) {
    for _ in 0..2 {
        assert!(open(fs).logs.remove(0).damage.unwrap().unknown_tail);
    }
}

/// Entries 1 to 3 were only in their segment, of which `left_bytes` remain.
fn disk_with_cut_segment(left_bytes: usize) -> SimFs {
    let fs = killed(false, 3);
    cut(&fs, SEGMENT, left_bytes);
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
    repair(&fs);
    let log = open(&fs).logs.remove(0).log;
    let frames = log.read(RaftIndex(1), RaftIndex(4), u64::MAX).unwrap();
    let kinds = Vec::from_iter(frames.iter().map(|it| it.kind));
    assert_eq!(kinds, [FrameKind::Batch, FrameKind::Batch, FrameKind::Lost]);
}

#[test]
fn a_dry_run_of_a_repair_changes_no_file() {
    let fs = disk_with_cut_segment(5000);
    let before = fs.files();
    let opened = Store::dry_run(Arc::new(fs.clone()), Box::new(|| 77), config());
    let plan = opened.and_then(Repair::of).unwrap();
    assert_eq!(plan.findings()[0].missing[0].from, RaftIndex(3));
    assert!(fs.files() == before);
}

#[test]
fn the_spare_takes_the_place_of_a_damaged_identity() {
    let (fs, spare) = (SimFs::new(1), Path::new("identity.spare"));
    let store = &open(&fs).store;
    filled(store, 1);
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

/// Each start reports the loss after `last`, also one that follows a kill inside the first.
#[track_caller]
fn assert_tail_is_lost(fs: &SimFs, last: u64) {
    fs.record_images();
    drop(open(fs));
    for image in fs.take_images() {
        let log = open(&image.crash(CrashMode::Process, 1)).logs.remove(0).log;
        let lost = log.lost_tail().map(|lost| lost.from_offset);
        assert_eq!(lost, Some(Offset(2 * last)), "{image:?}");
    }
}

#[test]
fn cached_frames_that_were_cut_off_are_reported() {
    let fs = killed(true, 9);
    cut(&fs, SEGMENT, 5600);
    assert_tail_is_lost(&fs, 4);
}

#[test]
fn damage_among_cached_frames_is_not_taken_for_their_end() {
    const FIFTH: usize = 4096 + 4 * 360;
    let damages: [fn(&mut [u8]); 3] = [
        |bytes| bytes[FIFTH + 9] ^= 1,
        |bytes| bytes[FIFTH + 200] ^= 1,
        |bytes| bytes[FIFTH..FIFTH + 512].fill(0),
    ];
    for damage in damages {
        let fs = killed(true, 9);
        fs.corrupt(SEGMENT, damage);
        assert_tail_is_lost(&fs, 4);
    }
}

#[test]
fn a_cached_write_that_a_kill_has_cut_short_is_no_loss() {
    let fs = killed(true, 12);
    fs.corrupt(SEGMENT, |bytes| bytes[8192..].fill(0));
    let found = open(&fs).logs.remove(0);
    assert_eq!((found.log.lost_tail(), found.damage), (None, None));
    assert_eq!(found.log.last_index(), RaftIndex(11));
}

#[test]
fn a_missing_file_of_cached_frames_is_reported() {
    for (written, file, left) in [(9, SEGMENT, 3), (40, "topics/t/7/0000000002.segment", 34)] {
        let fs = killed(true, written);
        fs.remove_file(Path::new(file)).unwrap();
        assert_tail_is_lost(&fs, left);
    }
}

#[test]
fn a_foreign_directory_that_cannot_be_listed_stops_no_start() {
    let fs = killed(false, 3);
    fs.create_dir_all(Path::new("lost+found")).unwrap();
    fs.inject(
        Fault::new(FsOperation::List, "lost+found")
            .denied()
            .lasting(),
    );
    assert_eq!(entries(&open(&fs).logs[0].log).len(), 3);
}

#[test]
fn a_missing_identity_is_not_replaced_before_the_first_checkpoint() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    fill(store, &mut create(store, 7), 1..=3, 1);
    let fs = crash(&fs, CrashMode::Process);
    fs.remove_file(Path::new("identity")).unwrap();
    let opened = Store::open(Arc::new(fs.clone()), Box::new(|| 77), config());
    let refusal = opened.map(|it| (it.identity, it.logs.len())).unwrap_err();
    assert!(refusal.to_string().contains("identity.spare"), "{refusal}");
}

#[test]
fn a_damaged_segment_that_is_then_removed_is_one_hole() {
    let fs = killed(false, 3);
    cut(&fs, SEGMENT, 4600);
    assert!(open(&fs).logs[0].damage.is_some());
    fs.remove_file(Path::new(SEGMENT)).unwrap();
    let holes = open(&fs).logs.remove(0).damage.unwrap().missing;
    repair(&fs);
    let found = open(&fs).logs.remove(0);
    assert_eq!((entries(&found.log).len(), found.damage), (3, None));
    assert_eq!(holes.len(), 1, "{:?}", entries(&found.log));
}

#[test]
fn damage_before_a_truncation_does_not_cost_the_segment() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    fill(store, &mut log, 1..=9, 1);
    checkpoint(store, &mut [&mut log], 8);
    let mut turn = store.turn();
    log.truncate_suffix(&mut turn, RaftIndex(9)).unwrap();
    store.submit(turn);
    append_synced(store, &mut log, &[batch(9, 2, 300)]);
    let fs = crash(&fs, CrashMode::Process);
    fs.corrupt(SEGMENT, |bytes| bytes[4096 + 360 + 20] ^= 1);
    let found = open(&fs).logs.remove(0);
    assert!(fs.files().contains_key(SEGMENT), "{:?}", found.damage);
}

fn newest_journal(fs: &SimFs) -> String {
    let mut paths = fs.files().into_keys();
    paths.rfind(|path| path.starts_with("journal/")).unwrap()
}

#[test]
fn a_journal_that_is_cut_short_is_reported() {
    for left_bytes in [8192, 8200, 8300, 4096, 1] {
        let fs = killed(false, 9);
        cut(&fs, &newest_journal(&fs), left_bytes);
        assert_tail_is_unknown(&fs);
    }
}

#[test]
fn a_missing_newest_journal_file_is_reported() {
    let fs = killed(false, 9);
    fs.remove_file(Path::new(&newest_journal(&fs))).unwrap();
    assert_tail_is_unknown(&fs);
}

#[test]
fn segments_make_up_for_any_lost_group() {
    let whole = killed(false, 40);
    let expected = entries(&open(&crash(&whole, CrashMode::Process)).logs[0].log);
    for lost in 4..=40 {
        let fs = crash(&whole, CrashMode::Process);
        flip_in_journal(&fs, &batch(lost, 1, 300).payload[30..]);
        assert_eq!(entries(&open(&fs).logs[0].log), expected, "batch {lost}");
        repair(&fs);
        assert_eq!(entries(&open(&fs).logs[0].log), expected, "batch {lost}");
    }
}

fn remove_journal(fs: &SimFs) {
    for path in fs.files().keys().filter(|it| it.starts_with("journal/")) {
        fs.remove_file(Path::new(path)).unwrap();
    }
}

#[test]
fn frames_that_a_start_left_out_do_not_replace_those_of_a_lost_journal() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    append(store, &mut filled(store, 1), &[batch(4, 1, 300)]);
    let fs = crash(&fs, CrashMode::Process);
    let mut opened = open(&fs);
    let log = &mut opened.logs[0].log;
    fill(&opened.store, log, 4..=6, 2);
    let fs = crash(&fs, CrashMode::Process);
    remove_journal(&fs);
    assert_eq!(entries(&open(&fs).logs[0].log), entries(log));
}

#[test]
fn segments_make_up_for_the_whole_journal_and_no_offset_is_given_twice() {
    let fs = killed(false, 3);
    let mut opened = open(&fs);
    let (store, log) = (&opened.store, &mut opened.logs[0].log);
    append_synced(store, log, &[no_op(4, 2)]);
    checkpoint(store, &mut [log], 4);
    fill(store, log, 5..=50, 2);
    let fs = crash(&fs, CrashMode::Process);
    remove_journal(&fs);
    assert_tail_is_unknown(&fs);
    repair(&fs);
    let found = open(&crash(&fs, CrashMode::PowerDropped)).logs.remove(0);
    assert_eq!((entries(&found.log), found.damage), (entries(log), None));
    let lost = crate::LostTail::of_unknown_length(log.next_offset());
    assert_eq!(found.log.lost_tail(), Some(lost));
}

#[test]
fn a_lost_truncation_is_reported_although_the_frames_fit_together() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = filled(store, 1);
    fill(store, &mut log, 4..=4, 1);
    let (mut turn, other) = (store.turn(), batch(4, 2, 400));
    log.truncate_suffix(&mut turn, RaftIndex(4)).unwrap();
    store.submit(turn);
    append_synced(store, &mut log, std::slice::from_ref(&other));
    log.roll();
    fill(store, &mut log, 5..=5, 2);
    vote(store, &mut log, 2, 7, 5);
    let fs = crash(&fs, CrashMode::Process);
    flip_in_journal(&fs, &other.payload[30..]);
    assert_tail_is_unknown(&fs);
}

#[test]
fn cached_frames_are_not_dropped_silently_when_the_switch_to_caching_is_lost() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    append_synced(store, &mut log, &[batch(1, 1, 300)]);
    append(store, &mut log, &[batch(2, 1, 300)]);
    set_caching(store, &mut log, true);
    vote(store, &mut log, 2, 7, 2);
    append_synced(store, &mut log, &[no_op(3, 2)]);
    append_synced(store, &mut log, &[batch(4, 2, 300)]);
    let fs = crash(&fs, CrashMode::Process);
    flip_in_journal(&fs, &batch(2, 1, 300).payload[30..]);
    assert_eq!(entries(&open(&fs).logs[0].log), entries(&log));
}

#[test]
fn a_lost_truncation_does_not_commit_what_it_removed() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    (1..=2).for_each(|index| append_synced(store, &mut log, &[batch(index, 1, 300)]));
    let mut turn = store.turn();
    log.truncate_suffix(&mut turn, RaftIndex(2)).unwrap();
    store.submit(turn);
    append_synced(store, &mut log, &[no_op(2, 2), batch(3, 2, 300)]);
    vote(store, &mut log, 2, 7, 3);
    let fs = crash(&fs, CrashMode::Process);
    flip_in_journal(&fs, &batch(3, 2, 300).payload[30..]);
    repair(&fs);
    assert_eq!(entries(&open(&fs).logs[0].log), entries(&log));
}

#[test]
fn truncated_frames_of_a_cached_log_do_not_come_back_into_a_hole() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    set_caching(store, &mut log, true);
    fill(store, &mut log, 1..=2, 1);
    let mut turn = store.turn();
    log.truncate_suffix(&mut turn, RaftIndex(2)).unwrap();
    store.submit(turn);
    fill(store, &mut log, 2..=3, 2);
    checkpoint(store, &mut [&mut log], 3);
    let fs = crash(&fs, CrashMode::Process);
    fs.remove_file(Path::new("topics/t/7/0000000003.segment"))
        .unwrap();
    for _ in 0..2 {
        let log = open(&fs).logs.remove(0).log;
        let read = log.read(RaftIndex(2), RaftIndex(3), u64::MAX);
        assert!(matches!(read, Err(Error::Damaged { .. })), "{read:?}");
        assert_eq!(log.segments()[0].next_index, RaftIndex(2));
    }
}

#[test]
fn a_repair_ends_a_log_where_its_offsets_do_not_fit_together() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = filled(store, 1);
    log.roll();
    log.pretend_end(Term(1), Offset(50));
    fill(store, &mut log, 4..=5, 1);
    let fs = crash(&fs, CrashMode::Process);
    repair(&fs);
    let RecoveredLog { log, damage, .. } = open(&fs).logs.remove(0);
    assert_eq!((log.last_index(), damage), (RaftIndex(3), None));
    let lost = log.lost_tail().unwrap();
    assert_eq!((lost.from_offset, lost.to_offset), (Offset(6), Offset(54)));
    assert_eq!(lost.kind, crate::TailKind::Unbounded);
}

#[test]
fn a_missing_newest_journal_file_is_reported_after_a_power_loss() {
    let fs = crash(&killed(false, 9), CrashMode::PowerDropped);
    fs.remove_file(Path::new(&newest_journal(&fs))).unwrap();
    assert_tail_is_unknown(&fs);
}

#[test]
fn a_repair_that_is_killed_and_repeated_outlasts_a_power_loss() {
    let fs = disk_with_cut_segment(5000);
    drop(open(&fs));
    fs.record_images();
    repair(&fs);
    for image in fs.take_images() {
        let fs = image.crash(CrashMode::Process, 1);
        repair(&fs);
        let found = open(&crash(&fs, CrashMode::PowerDropped)).logs.remove(0);
        assert_eq!(entries(&found.log).len(), 3, "{image:?}");
    }
}

#[test]
fn a_truncation_among_frames_that_were_cut_off_costs_only_those() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    fill(store, &mut log, 1..=6, 1);
    checkpoint(store, &mut [&mut log], 1);
    let mut turn = store.turn();
    log.truncate_suffix(&mut turn, RaftIndex(5)).unwrap();
    store.submit(turn);
    fill(store, &mut log, 5..=5, 2);
    let fs = crash(&fs, CrashMode::Process);
    cut(&fs, SEGMENT, 5000);
    repair(&fs);
    let found = open(&fs).logs.remove(0);
    assert_eq!((entries(&found.log), found.damage), (entries(&log), None));
}

#[test]
fn cached_frames_behind_a_hole_and_a_journaled_frame_are_reported() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    set_caching(store, &mut log, true);
    fill(store, &mut log, 1..=2, 1);
    fill(store, &mut log, 3..=4, 2);
    let fs = crash(&fs, CrashMode::Process);
    fs.corrupt(SEGMENT, |bytes| bytes[4096 + 360 + 200] ^= 1);
    assert_tail_is_lost(&fs, 3);
}

#[test]
fn a_lost_truncation_behind_damaged_headers_stops_no_start() {
    let fs = SimFs::new(1);
    let store = &open(&fs).store;
    let mut log = create(store, 7);
    fill(store, &mut log, 1..=9, 1);
    (0..2).for_each(|_| checkpoint(store, &mut [&mut log], 3));
    let mut turn = store.turn();
    log.truncate_suffix(&mut turn, RaftIndex(8)).unwrap();
    store.submit(turn);
    fill(store, &mut log, 8..=9, 2);
    let fs = crash(&fs, CrashMode::Process);
    remove_journal(&fs);
    fs.corrupt(SEGMENT, |bytes| bytes[4096 + 6 * 360..][..512].fill(1));
    assert_tail_is_unknown(&fs);
    repair(&fs);
    assert!(entries(&log).starts_with(&entries(&open(&fs).logs[0].log)));
}

#[test]
fn a_later_applied_state_is_stored_before_a_hole_is_filled() {
    let fs = killed(false, 9);
    repair(&fs);
    fs.corrupt(SEGMENT, |bytes| bytes[4096 + 4 * 360 + 200] ^= 1);
    let plan = |fs: &SimFs| Repair::plan(Arc::new(fs.clone()), Box::new(|| 77), config()).unwrap();
    let mut repair = plan(&fs);
    let mut applied = repair.damaged_logs().next().unwrap().1.applied.clone();
    applied.index = RaftIndex(5);
    fs.record_images();
    repair
        .advance([(LogId(7), applied)].into(), &[].into())
        .unwrap();
    repair.execute().unwrap();
    for image in fs.take_images() {
        let fs = image.crash(CrashMode::Process, 1);
        let is_advanced = open(&fs).logs[0].applied.index == RaftIndex(5);
        assert!(is_advanced || plan(&fs).findings().len() == 1, "{image:?}");
    }
}
