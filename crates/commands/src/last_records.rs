//! Where the last N records of a partition begin, for an offset that is given as `-N`.
//!
//! Some offsets hold no record, and only reading shows which. So the last N offsets are read and
//! their records counted. While records are missing, a window twice as long before them is read.

use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt, stream};
use highwater_client::{ConsumerBuilder, Offset, StartOffset};
use highwater_proto::boxed;

use crate::positions::Position;

/// Partitions that are counted at once. Each takes a stream of the connection.
const CONCURRENT_PARTITIONS: usize = 16;
/// How long counting waits for the next record.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Moves each position back until `count` records follow it, or to the start of its partition.
/// `consumer` has no partitions assigned.
///
/// Returns the partitions that cannot be read. They keep their positions.
#[boxed]
pub async fn extend_over_gaps(
    consumer: &ConsumerBuilder,
    topic: &str,
    positions: &mut [Position],
    count: u64,
) -> Vec<u32> {
    // The very last record is found without reading.
    if count < 2 {
        return Vec::new();
    }
    let mut searches = Vec::new();
    for position in positions {
        searches.push(extend(consumer, topic, position, count));
    }
    let searches = stream::iter(searches).buffered(CONCURRENT_PARTITIONS);
    let results: Vec<_> = searches.collect().await;
    results.into_iter().filter_map(Result::err).collect()
}

/// The error is the partition's number.
async fn extend(
    consumer: &ConsumerBuilder,
    topic: &str,
    position: &mut Position,
    count: u64,
) -> Result<(), u32> {
    let partition = position.partition;
    let read = |window, most| read(consumer, topic, partition, window, most);
    position.offset = search(position, count, read).await.ok_or(partition)?;
    Ok(())
}

/// The records that were read of a window.
struct Counted {
    records: u64,
    /// The offset after the last of them, or the start of the window.
    next_offset: u64,
}

/// An offset that `missing` records follow. `read` counts a window's records up to a limit.
async fn search<F: Future<Output = Option<Counted>>>(
    position: &Position,
    mut missing: u64,
    read: impl Fn(Range<u64>, u64) -> F,
) -> Option<u64> {
    let start = position.held.start;
    let mut window = position.offset..position.held.end;
    while missing > 0 {
        if window.end.saturating_sub(start) <= missing {
            return Some(start);
        }
        let records = read(window.clone(), u64::MAX).await?.records;
        if records > missing {
            return Some(read(window, records - missing).await?.next_offset);
        }
        missing -= records;
        let length = (window.end - window.start).saturating_mul(2).max(missing);
        window = window.start.saturating_sub(length).max(start)..window.start;
    }
    Some(window.end)
}

async fn read(
    consumer: &ConsumerBuilder,
    topic: &str,
    partition: u32,
    window: Range<u64>,
    most: u64,
) -> Option<Counted> {
    let start = StartOffset::Offset(Offset(window.start));
    let assigned = consumer.clone().assign(topic, partition, start);
    let mut consumer = assigned.build().await.ok()?;
    let mut counted = Counted {
        records: 0,
        next_offset: window.start,
    };
    let mut reached = window.start;
    while reached < window.end && counted.records < most {
        let received = tokio::time::timeout(RECORD_TIMEOUT, consumer.recv_or_gap());
        if let Some(record) = received.await.ok()?.ok()?
            && window.contains(&record.offset)
        {
            counted.records += 1;
            counted.next_offset = record.offset + 1;
        }
        reached = consumer.position(topic, partition)?.0;
    }
    Some(counted)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;

    use super::*;
    use crate::offset_spec::HeldOffsets;

    /// The records that are shown of a partition with records at `offsets`, and the reads needed.
    fn last(count: u64, offsets: &[u64], Range { start, end }: Range<u64>) -> (Vec<u64>, u32) {
        let within = |window: Range<u64>| {
            offsets
                .iter()
                .copied()
                .filter(move |at| window.contains(at))
        };
        let reads = Cell::new(0);
        let read = async |window: Range<u64>, most| {
            reads.set(reads.get() + 1);
            let last = (1..=most).zip(within(window.clone())).last();
            let (records, next_offset) = last.map_or((0, window.start), |(n, at)| (n, at + 1));
            Some(Counted {
                records,
                next_offset,
            })
        };
        let position = Position {
            partition: 0,
            held: HeldOffsets { start, end },
            losses: highwater_client::Losses::default(),
            offset: end.saturating_sub(count).max(start),
        };
        let found = search(&position, count, read).now_or_never().flatten();
        (within(found.unwrap()..end).collect(), reads.get())
    }

    #[test]
    fn the_last_records_are_found_wherever_the_gaps_are() {
        for pattern in 0..1_u32 << 10 {
            let offsets: Vec<u64> = (5..15)
                .filter(|at| pattern & (1 << (at - 5)) != 0)
                .collect();
            for count in 0..12 {
                let expected = &offsets[offsets.len().saturating_sub(count)..];
                assert_eq!(last(count as u64, &offsets, 5..15).0, expected);
            }
        }
    }

    #[test]
    fn few_reads_are_needed() {
        assert_eq!(last(9, &[0, 1, 2], 0..3), (vec![0, 1, 2], 0));
        assert_eq!(last(2, &[0, 1, 2], 0..3), (vec![1, 2], 1));
        assert_eq!(
            last(2, &[0, 1, 999_999], 0..1_000_000),
            (vec![1, 999_999], 20)
        );
    }
}
