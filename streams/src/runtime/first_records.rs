//! Reads the first records of an input's partitions, for the checks that precede a first read.

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use highwater_client::{BatchEvent, StartOffset};
use highwater_proto::batch::Record;

use super::Instance;
use crate::error::Result;
use crate::task::read_records;

/// How many partitions are read at a time.
const CONCURRENCY: usize = 16;

/// Which records of a partition a check wants to see.
#[derive(Clone, Copy)]
pub(super) struct Search<'a> {
    /// The most committed records that are read.
    pub(super) read: usize,
    /// The most of those that are returned.
    pub(super) kept: usize,
    /// Gets the number of the partition and a record.
    pub(super) is_wanted: &'a (dyn Fn(u32, &Record) -> bool + Sync),
}

/// Each partition with the wanted records from its start on. Does not wait for records to arrive.
pub(super) fn read<'a>(
    instance: &'a Instance,
    topic: &'a str,
    starts: &[Option<u64>],
    search: Search<'a>,
) -> BoxStream<'a, Result<(u32, Vec<Record>)>> {
    let mut readings = Vec::new();
    for (partition, start) in (0..).zip(starts) {
        readings.push(read_partition(instance, topic, partition, *start, search).boxed());
    }
    stream::iter(readings).buffered(CONCURRENCY).boxed()
}

async fn read_partition(
    instance: &Instance,
    topic: &str,
    partition: u32,
    offset: Option<u64>,
    search: Search<'_>,
) -> Result<(u32, Vec<Record>)> {
    let start = offset.map_or(StartOffset::Earliest, StartOffset::at);
    let consumer = instance.client.consumer().skip_deleted();
    let consumer = consumer.assign(topic, partition, start);
    let mut consumer = consumer.build_batches().await?;
    let mut records = Vec::new();
    let mut read = 0;
    let is_done =
        |read: usize, records: &[Record]| read >= search.read || records.len() >= search.kept;
    while !is_done(read, &records)
        && let BatchEvent::Batch { from, bytes, .. } = consumer.recv_batch().await?
    {
        read_records(topic, bytes, |record| {
            if record.offset >= from && !is_done(read, &records) {
                read += 1;
                if (search.is_wanted)(partition, &record) {
                    records.push(record);
                }
            }
            Ok(())
        })?;
    }
    Ok((partition, records))
}
