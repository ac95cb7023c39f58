//! The rules of compaction, one by one and against a model.

mod model;

use highwater_proto::transaction::Outcome;
use highwater_storage::Offset;
use highwater_storage::fs::CrashMode;

use super::Activity;
use crate::retention::{Appended, new_log_start};
use crate::testing::Replica;

#[test]
fn the_last_record_of_each_key_and_records_without_a_key_stay() {
    let mut replica = Replica::new(|_| {});
    replica.write("a=1 b=1 =x");
    replica.write("a=2");
    replica.write("c=1 = a=3 c=");
    replica.roll();
    replica.write("b=2");
    assert_eq!(replica.clean(), Activity::ActiveSegment);
    assert_eq!(replica.stored(), "1:b=1 2:=x 5:= 6:a=3 7:c= 8:b=2");
}

#[test]
fn a_tombstone_goes_one_retention_after_all_replicas_have_cleaned_it() {
    let mut replica = Replica::new(|config| config.compaction.delete_retention_ms = 100);
    replica.write("a=1 b=1 a= c=1");
    replica.roll();
    for (now_ms, everywhere) in [(0, 0), (1000, 2), (2000, 2), (2000, 3), (2099, 3)] {
        replica.now_ms = now_ms;
        replica.note_cleaned(everywhere);
        assert_eq!(replica.clean(), Activity::Clean);
        assert_eq!(replica.stored(), "1:b=1 2:a= 3:c=1");
    }
    replica.now_ms = 2100;
    replica.note_cleaned(0);
    replica.clean();
    assert_eq!(replica.stored(), "1:b=1 3:c=1");
}

#[test]
fn an_expired_tombstone_at_the_end_stays_until_a_committed_record_follows() {
    let mut replica = Replica::new(|config| config.compaction.delete_retention_ms = 0);
    replica.write("a=1 b=1 c=1");
    replica.write("b= c=");
    replica.roll();
    for _ in 0..3 {
        assert_eq!(replica.clean(), Activity::Clean);
        replica.note_cleaned(5);
    }
    assert_eq!(replica.stored(), "0:a=1 4:c=");
    replica.write_in_transaction(1, "d=1");
    replica.clean();
    assert_eq!(replica.stored(), "0:a=1 4:c= 5:d=1");
    replica.end(1, Outcome::Commit);
    replica.clean();
    assert_eq!(replica.stored(), "0:a=1 5:d=1");
}

#[test]
fn expired_tombstones_go_without_cleaning_a_log_that_is_not_dirty_enough() {
    let mut replica = Replica::new(|config| {
        config.compaction.delete_retention_ms = 0;
        config.compaction.min_dirty_ratio = 0.9;
    });
    for records in ["a=1 b=", "a=2"] {
        replica.write(records);
        replica.roll();
        replica.clean();
        replica.note_cleaned(2);
    }
    assert_eq!(replica.clean(), Activity::DirtyRatio);
    assert_eq!(replica.stored(), "0:a=1 2:a=2");
}

#[test]
fn open_and_aborted_records_replace_nothing() {
    let mut replica = Replica::new(|config| config.compaction.delete_retention_ms = 0);
    replica.write("a=1 b=1 c=1");
    replica.write_in_transaction(1, "a=2 b=");
    replica.write_in_transaction(2, "c=2");
    replica.end(2, Outcome::Commit);
    replica.roll();
    assert_eq!(replica.clean(), Activity::OpenTransaction(Offset(3)));
    assert_eq!(replica.stored(), "0:a=1 1:b=1 2:c=1 3:a=2 4:b= 5:c=2");

    replica.end(1, Outcome::Abort);
    replica.roll();
    let is_indexed = |replica: &Replica| {
        !replica
            .shared
            .transactions()
            .aborted
            .overlapping(Offset(0)..Offset(7))
            .is_empty()
    };
    for indexed in [true, false, false] {
        replica.clean();
        assert_eq!(replica.stored(), "0:a=1 1:b=1 5:c=2 6:abort");
        assert_eq!(is_indexed(&replica), indexed);
        replica.note_cleaned(7);
    }
    // The marker has expired, and stayed only because it was the end of the log.
    replica.write("d=1");
    replica.clean();
    assert_eq!(replica.stored(), "0:a=1 1:b=1 5:c=2 7:d=1");
}

#[test]
fn a_key_map_with_one_key_gets_there_in_many_passes() {
    let mut replica = Replica::new(|_| {});
    replica.limits.key_map_bytes = 0;
    replica.write("a=1 b=1 c=1 a=2 b=2 a=3");
    replica.roll();
    assert_eq!(replica.clean(), Activity::Clean);
    assert_eq!(replica.stored(), "2:c=1 4:b=2 5:a=3");
}

#[test]
fn with_room_for_a_bitmap_one_pass_cleans_more_keys_than_the_map_holds() {
    let mut replica = Replica::new(|_| {});
    replica.limits.key_map_bytes = 64;
    for (records, left) in [
        (
            "a=1 a=2 b=1 c=1 a=3 d=1 e=1 b=2",
            "3:c=1 4:a=3 5:d=1 6:e=1 7:b=2",
        ),
        (
            "c=2 f=1 d= f=2 c=3",
            "4:a=3 6:e=1 7:b=2 10:d= 11:f=2 12:c=3",
        ),
    ] {
        replica.write(records);
        replica.roll();
        let mut pass = replica.begin_pass().unwrap();
        while replica.step(&mut pass) {}
        assert_eq!(replica.stored(), left);
    }
}

#[test]
fn many_aborted_transactions_make_cleaning_due_whatever_the_ratio() {
    let mut replica = Replica::new(|config| config.compaction.min_dirty_ratio = 1.0);
    replica.write("a=1 b=1");
    replica.roll();
    assert_eq!(replica.clean(), Activity::Clean);
    for (producer, is_due) in [(1, false), (2, true)] {
        replica.write_in_transaction(producer, "a=2");
        replica.end(producer, Outcome::Abort);
        let survey = replica.survey().with_max_aborted(4);
        assert_eq!(survey.should_roll(u64::MAX), is_due);
    }
    replica.roll();
    assert_eq!(replica.survey().activity(), Activity::DirtyRatio);
    let survey = replica.survey().with_max_aborted(4);
    assert_eq!(survey.activity(), Activity::Queued);
}

#[test]
fn cleaning_waits_for_the_minimum_lag_and_the_ratio_but_not_beyond_the_maximum_lag() {
    let mut replica = Replica::new(|config| {
        let policy = &mut config.compaction;
        (policy.min_dirty_ratio, policy.min_lag_ms, policy.max_lag_ms) = (0.9, 10, 1000);
    });
    replica.write("a=1 a=2 b=1");
    assert!(!replica.survey().should_roll(5));
    replica.now_ms = 6;
    assert!(replica.survey().should_roll(5));
    replica.roll();
    assert_eq!(replica.clean(), Activity::MinLag);
    replica.now_ms = 17;
    replica.is_clock_trusted = false;
    assert_eq!(replica.clean(), Activity::ClockInDoubt);
    replica.is_clock_trusted = true;
    assert_eq!(replica.clean(), Activity::Clean);

    replica.write("a=3");
    assert_eq!(replica.clean(), Activity::DirtyRatio);
    replica.now_ms += 1000;
    assert!(!replica.survey().should_roll(5));
    replica.now_ms += 1;
    assert!(replica.survey().should_roll(5));
    replica.roll();
    assert_eq!(replica.clean(), Activity::MinLag);
    replica.now_ms += 11;
    assert_eq!(replica.clean(), Activity::Clean);
    assert_eq!(replica.stored(), "2:b=1 3:a=3");
}

#[test]
fn joined_segments_leave_neither_early_nor_never() {
    let mut replica =
        Replica::new(|config| (config.cleanup.delete, config.retention_ms) = (true, Some(1000)));
    for (now_ms, record) in [(0, "a=1"), (200, "b=1"), (900, "c=1")] {
        replica.now_ms = now_ms;
        replica.write(record);
        replica.roll();
        replica.clean();
    }
    for (now_ms, expected) in [(1200, None), (1201, Some(Offset(2)))] {
        replica.now_ms = now_ms;
        let appended = Appended {
            ages: &replica.ages,
            marks: &replica.shared.marks(),
        };
        let (segments, config) = (replica.log.segments(), replica.shared.config());
        assert_eq!(
            new_log_start(
                &segments,
                appended,
                &config,
                Some(replica.now()),
                Offset(0),
                Offset(3)
            ),
            expected
        );
    }
}

#[test]
fn skipped_offsets_at_the_end_are_a_gap_whatever_the_configuration_says() {
    let ends = |replica: &Replica| {
        let log = replica.partition_log(None);
        let end = log.readable_end(true, 1 << 20).unwrap();
        (end.0, log.may_end_in_gap(log.committed().end))
    };
    let mut replica = Replica::new(|config| config.write_caching = false);
    replica.write("a=1 b=1");
    assert_eq!(ends(&replica), (2, false));
    replica.skip(1000);
    assert_eq!(ends(&replica), (2, true));

    replica.checkpoint();
    let fs = replica.fs.crash(CrashMode::Process, 0);
    let mut replica = Replica::open(fs, replica.shared.config(), 1);
    assert_eq!(replica.shared.high_watermark(), Offset(1002));
    assert_eq!(ends(&replica), (2, true));
    replica.write("c=1");
    assert_eq!(ends(&replica), (1003, false));
}
