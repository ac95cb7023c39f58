//! A log whose oldest records are only in a tier.

use highwater_storage::{Batches, Error, Frame, Offset, Term};

use super::{PartitionLog, Tier};
use crate::testing::{self, Replica};
use crate::{Command, FirstSequence};

const MOST: usize = 1 << 20;

/// Returns one frame for each read.
#[derive(Debug)]
struct FakeTier(Vec<Frame>);

impl Tier for FakeTier {
    fn read(&self, from: Offset, upto: Offset, _: u64) -> Result<Batches, Error> {
        let is_wanted = |frame: &&Frame| from < frame.next_offset() && frame.base_offset < upto;
        let frames = self.0.iter().filter(is_wanted).take(1).cloned().collect();
        Ok(Batches { frames })
    }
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

/// A replica that has moved the offsets 0 to 3, dated 10 and 30, to a tier.
fn offloaded() -> (Replica, PartitionLog) {
    let mut replica = Replica::new(|config| *config = testing::config());
    write(&mut replica, 10);
    write(&mut replica, 30);
    replica.roll();
    let stored = replica.log.reader().read(Offset(0), Offset(4), u64::MAX);
    let copy = |frame: Frame| Frame {
        payload: frame.payload.to_vec().into(),
        ..frame
    };
    let tier = FakeTier(stored.unwrap().frames.into_iter().map(copy).collect());
    replica.log.set_log_start(Offset(4));
    replica.checkpoint();
    let log = replica.partition_log(Some(Box::new(tier)));
    (replica, log)
}

fn base_offsets(found: &Batches) -> Vec<u64> {
    found.frames.iter().map(|one| one.base_offset.0).collect()
}

#[test]
fn records_below_the_local_start_are_read_from_the_tier() {
    let (mut replica, log) = offloaded();
    write(&mut replica, 20);
    assert_eq!((log.start(), log.local_start()), (Offset(0), Offset(4)));
    let read = |from| base_offsets(&log.read(Offset(from), Offset(6), u64::MAX).unwrap());
    assert_eq!([read(0), read(3), read(4)], [[0], [2], [4]]);
    assert_eq!(log.read_cached(Offset(3), Offset(6), 1).unwrap(), None);
}

#[test]
fn without_a_tier_offsets_below_the_local_start_are_out_of_range() {
    let (mut replica, _) = offloaded();
    write(&mut replica, 20);
    let log = replica.partition_log(None);
    for error in [
        log.read(Offset(3), Offset(6), 1).unwrap_err(),
        log.read_cached(Offset(3), Offset(6), 1).unwrap_err(),
    ] {
        let Error::OffsetOutOfRange { start, .. } = error else {
            panic!("{error}");
        };
        assert_eq!(start, Offset(4));
    }
}

#[test]
fn searches_cover_the_tier_and_the_local_segments() {
    let (mut replica, log) = offloaded();
    write(&mut replica, 20);
    assert_eq!(log.max_timestamp(log.committed(), MOST).unwrap(), Some(30));
    write(&mut replica, 40);
    assert_eq!(log.max_timestamp(log.committed(), MOST).unwrap(), Some(40));
    let find = |time| log.find_time(log.committed(), time, MOST).unwrap();
    assert_eq!(find(15), Some((Offset(2), 30)));
    assert_eq!(find(31), Some((Offset(6), 40)));
    assert_eq!(find(41), None);
    let time = log.record_time(Offset(1)..Offset(8), MOST).unwrap();
    assert_eq!(time, Some((Offset(1), 10)));
    let end_of = |term| log.end_of_term(log.committed(), Term(term)).unwrap();
    assert_eq!([end_of(0), end_of(1)], [Offset(0), Offset(8)]);
}

#[test]
fn the_last_record_is_found_in_the_tier() {
    let (mut replica, log) = offloaded();
    replica.skip(100);
    assert_eq!(log.committed().end, Offset(104));
    assert_eq!(log.readable_end(true, MOST).unwrap(), Offset(4));
}
