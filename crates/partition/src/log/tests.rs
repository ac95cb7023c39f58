//! A log whose oldest records are only in a tier answers as one that has them all.

use std::sync::Arc;

use highwater_proto::transaction::Outcome;
use highwater_storage::fs::SimFs;
use highwater_storage::{Error, Frame, Offset, SplitMix64, Term};
use highwater_topic::TopicConfig;

use super::{PartitionLog, Purpose, ReadError, TierError};
use crate::remote::SimBucket;
use crate::testing::{self, Replica};
use crate::{Command, FirstSequence, Limits, TrimTo};

const MOST: usize = 1 << 20;
const CHUNK_BYTES: u64 = 1 << 10;

fn replica() -> Replica {
    Replica::new(|config| *config = testing::config())
}

/// Appends a batch of two records.
fn write(replica: &mut Replica, timestamp_ms: i64) {
    let (batch, header) = testing::batch(None, 2, timestamp_ms);
    replica.execute(Command::Produce {
        batch,
        header,
        first_sequence: FirstSequence::Zero,
        transaction: None,
    });
}

fn trim(replica: &mut Replica, to: u64) {
    let to = TrimTo::Offset(Offset(to));
    replica.execute(Command::Trim { to });
}

/// Uploads and evicts all that is stable.
fn offload(replica: &mut Replica, bucket: &Arc<SimBucket>) -> PartitionLog {
    replica.upload(bucket, CHUNK_BYTES);
    replica.evict();
    replica.partition_log(Some(bucket.clone()))
}

/// A replica with the offsets 0 to 399 in its bucket, and 400 to 403 on its disk.
fn offloaded() -> (Replica, Arc<SimBucket>, PartitionLog) {
    let (mut replica, bucket) = (replica(), Arc::default());
    (0..200).for_each(|at| write(&mut replica, at));
    let log = offload(&mut replica, &bucket);
    (200..202).for_each(|at| write(&mut replica, at));
    assert_eq!((log.start(), log.start_on_disk()), (Offset(0), Offset(400)));
    (replica, bucket, log)
}

/// The frames that take offsets, without their indexes, which recording objects shifts.
fn contents(log: &PartitionLog, mut from: Offset) -> Vec<(Offset, Term, bytes::Bytes)> {
    let (mut all, end) = (Vec::new(), log.committed().end);
    while from < end {
        let frames = log.read(from, end, 500).unwrap().frames;
        from = frames.last().map(Frame::next_offset).unwrap();
        all.extend(frames.into_iter().filter(|it| it.offset_count > 0));
    }
    let part = |it: Frame| (it.base_offset, it.term, it.payload);
    all.into_iter().map(part).collect()
}

#[test]
fn reads_and_searches_find_the_same_in_both_tiers() {
    for seed in 0..2 {
        let (mut random, bucket) = (SplitMix64::new(seed), Arc::default());
        let (mut whole, mut tiered, mut term) = (replica(), replica(), 1);
        for at in 0..150 {
            let (choice, time) = (random.next_u64() % 30, random.next_u64() % 60);
            term += u64::from(choice == 0) * 2;
            for replica in [&mut whole, &mut tiered] {
                replica.lead(Term(term));
                write(replica, at + time.cast_signed());
                if choice == 1 {
                    replica.skip(5);
                }
            }
            if choice == 2 || at == 120 {
                offload(&mut tiered, &bucket);
            }
        }
        let start = seed * 21;
        trim(&mut whole, start);
        trim(&mut tiered, start);
        let logs = [
            whole.partition_log(None),
            tiered.partition_log(Some(bucket)),
        ];
        let held = logs[0].committed();
        assert!(logs[1].start_on_disk() > Offset(240));
        let answers = logs.each_ref().map(|log| {
            let times = (0..215).map(|time| log.find_time(held.clone(), time, MOST).unwrap());
            let ends = (0..=term).map(|it| log.end_of_term(held.clone(), Term(it)).unwrap());
            let at_offsets = (start..held.end.0).map(Offset).map(|offset| {
                let term = log.term_at(held.clone(), offset).unwrap();
                let time = log.record_time(offset..held.end, MOST).unwrap();
                (
                    term,
                    time,
                    log.max_timestamp(held.start..offset, MOST).unwrap(),
                )
            });
            let searched = (Vec::from_iter(times), Vec::from_iter(ends));
            (
                contents(log, held.start),
                searched,
                Vec::from_iter(at_offsets),
            )
        });
        assert!(answers[0] == answers[1], "seed {seed}");
    }
}

#[test]
fn a_search_by_time_descends_through_the_pages_once() {
    let (replica, bucket, log) = offloaded();
    assert_eq!(replica.shared.remote().objects()[0].level, 2);
    let before = bucket.reads();
    let found = log.find_time(log.committed(), 76, MOST).unwrap();
    assert_eq!(found, Some((Offset(152), 76)));
    // Two pages and a footer, to find the block and to read it. A cache keeps them in between.
    assert_eq!(bucket.reads() - before, 2 * 3 + 1);
}

#[test]
fn a_term_ends_no_later_than_the_offsets_that_are_searched() {
    let (_replica, _bucket, log) = offloaded();
    // Each batch has two records.
    for end in [0, 1, 152, 153, 402, 403].map(Offset) {
        assert_eq!(log.end_of_term(Offset(0)..end, Term(1)).unwrap(), end);
    }
}

#[test]
fn what_concerns_the_tail_needs_no_bucket() {
    let (_replica, bucket, log) = offloaded();
    bucket.set_down(true);
    assert_eq!(contents(&log, Offset(400)).len(), 2);
    let held = log.committed();
    assert_eq!(log.end_of_term(held.clone(), Term(1)).unwrap(), held.end);
    let found = log.find_time(held.clone(), 201, MOST).unwrap();
    assert_eq!(found, Some((Offset(402), 201)));
    assert_eq!(log.max_timestamp(held, MOST).unwrap(), Some(201));
}

#[test]
fn a_fault_of_the_bucket_is_neither_out_of_range_nor_empty() {
    let (mut replica, bucket, log) = offloaded();
    let fault = |log: &PartitionLog| match log.read(Offset(3), Offset(404), 1) {
        Err(ReadError::Tier(fault)) => fault,
        other => panic!("{other:?}"),
    };
    assert_eq!(fault(&log.without_tier()), TierError::Unavailable);
    bucket.set_down(true);
    assert_eq!(fault(&log), TierError::Unavailable);
    bucket.set_down(false);
    let first = replica.shared.remote().objects()[0].clone();
    bucket.set(&first, None);
    assert_eq!(fault(&log), TierError::Lost(first.span.offsets.clone()));
    assert!(log.find_time(log.committed(), 3, MOST).is_err());

    let end = first.span.offsets.end;
    trim(&mut replica, end.0);
    let trimmed = log.read(Offset(3), Offset(404), 1).unwrap_err();
    let ReadError::Local(Error::OffsetOutOfRange { start, .. }) = trimmed else {
        panic!("{trimmed}");
    };
    assert_eq!((start, contents(&log, end)[0].0), (end, end));
}

#[test]
fn a_restart_does_not_take_an_eviction_for_a_trim() {
    let (replica, bucket, log) = offloaded();
    let (before, fs) = (contents(&log, Offset(0)), replica.fs.clone());
    drop((replica, log));
    let replica = Replica::open(fs, Arc::new(testing::config()), 1);
    assert!(replica.shared.needs_remote());
    let log = replica.partition_log(Some(bucket));
    assert_eq!(contents(&log, log.start()), before);
}

#[test]
fn the_last_record_is_found_in_the_tier() {
    let (mut replica, bucket, _) = offloaded();
    let log = offload(&mut replica, &bucket);
    replica.skip(100);
    assert_eq!(log.committed().end, Offset(504));
    assert_eq!(log.readable_end(true, MOST).unwrap(), Offset(404));
}

#[test]
fn a_size_limit_counts_both_tiers_and_waits_for_the_bucket() {
    let (replica, bucket, log) = offloaded();
    let batch_bytes = replica.shared.remote().bytes(Offset(0)) / 200;
    let config = TopicConfig {
        retention_bytes: Some(100 * batch_bytes),
        ..testing::config()
    };
    let start = log.start_by_retention(&config, None).unwrap();
    assert!((Offset(196)..=Offset(204)).contains(&start), "{start}");
    assert_eq!(log.start_by_retention(&testing::config(), None), None);
    bucket.set_down(true);
    assert_eq!(log.start_by_retention(&config, None), None);
}

#[test]
fn chunks_take_over_aborted_transactions_before_the_state_is_full() {
    let limits = Limits {
        max_aborted: 8,
        ..Limits::default()
    };
    let config = Arc::new(testing::config());
    let mut replica = Replica::open_with(SimFs::new(1), config, 0, limits);
    let (bucket, mut expected) = (Arc::<SimBucket>::default(), Vec::new());
    // Each transaction is open while the next begins, so chunks end in the middle of one.
    for producer in 0..60 {
        replica.write_in_transaction(producer, "k=v");
        if producer % 3 != 0 {
            expected.push(replica.shared.high_watermark().0 - 1);
        }
        let is_aborted = (producer - 1) % 3 != 0;
        if producer > 0 {
            let outcome = [Outcome::Commit, Outcome::Abort][usize::from(is_aborted)];
            replica.end(producer - 1, outcome);
        }
        replica.upload(&bucket, CHUNK_BYTES);
    }
    replica.end(59, Outcome::Abort);
    assert!(replica.shared.transactions().aborted.len() < 8);
    let log = replica.partition_log(Some(bucket));
    let is_aborted = |(offset, _, batch): &(Offset, Term, bytes::Bytes)| {
        let header = highwater_proto::batch::BatchHeader::parse(batch).unwrap();
        let (aborted, upto) = log.aborted_from(*offset).unwrap().unwrap();
        assert!(upto > *offset);
        !header.control && aborted.overlapping(*offset..upto).contains(&header)
    };
    let found = contents(&log, Offset(0)).into_iter().filter(is_aborted);
    assert_eq!(Vec::from_iter(found.map(|(offset, ..)| offset.0)), expected);
}

#[test]
fn the_tier_stands_in_for_damaged_and_lost_records_unless_the_log_is_compacted() {
    let (mut replica, bucket) = (Replica::new(|_| ()), Arc::<SimBucket>::default());
    (0..40).for_each(|at| replica.write(&format!("{}=value", at % 5)));
    replica.upload(&bucket, CHUNK_BYTES);
    replica.roll();
    let log = replica.partition_log(Some(bucket.clone()));
    let damaged = || Error::Damaged {
        log: replica.log.id(),
        from: highwater_storage::RaftIndex(1),
        from_offset: Offset(0),
        reason: String::new(),
    };
    let (first, second, third) = (damaged(), damaged(), damaged());
    let read = |error| log.read_elsewhere(error, Offset(0)..Offset(9), 1, Purpose::Fetch);
    let whole = log.read(Offset(0), Offset(3), u64::MAX).unwrap();
    assert_eq!(read(first).unwrap().frames, whole.frames[..1]);
    let mut repaired = whole.clone();
    repaired.frames[1].kind = highwater_storage::FrameKind::Lost;
    let fill = |from| log.fill_lost(repaired.clone(), Offset(from), u64::MAX);
    assert_eq!(fill(0).unwrap().frames, whole.frames[..1]);
    assert_eq!(fill(1).unwrap().frames, whole.frames[1..2]);

    bucket.set_down(true);
    assert!(matches!(read(second), Err(ReadError::Tier(_))));
    replica.clean();
    assert!(matches!(read(third), Err(ReadError::Local(_))));
}
