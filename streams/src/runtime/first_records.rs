//! Reads the first records of an input's partitions, for the checks that precede a first read.

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use highwater_client::{BatchEvent, GroupCommits, StartOffset};
use highwater_proto::batch::Record;
use highwater_streams_plan as stored;

use super::Instance;
use crate::error::Result;
use crate::task::read_records;

/// How many partitions are read at a time.
const CONCURRENCY: usize = 16;

/// Where the app will go on reading each partition. `None` is the earliest record.
pub(super) fn next_offsets(input: &stored::Input, commits: &GroupCommits) -> Vec<Option<u64>> {
    let mut offsets: Vec<_> = (0..input.partitions).map(|it| input.start(it)).collect();
    for (at, commit) in &commits.offsets {
        if *at.topic == *input.topic
            && let Some(offset) = offsets.get_mut(at.partition as usize)
        {
            *offset = Some(commit.offset.0);
        }
    }
    offsets
}

/// Each partition with up to `limit` committed records from its start on. Does not wait for records
/// to arrive.
pub(super) fn read<'a>(
    instance: &'a Instance,
    topic: &'a str,
    starts: &[Option<u64>],
    limit: usize,
) -> BoxStream<'a, Result<(u32, Vec<Record>)>> {
    let mut readings = Vec::new();
    for (partition, start) in (0..).zip(starts) {
        readings.push(read_partition(instance, topic, partition, *start, limit).boxed());
    }
    stream::iter(readings).buffered(CONCURRENCY).boxed()
}

async fn read_partition(
    instance: &Instance,
    topic: &str,
    partition: u32,
    offset: Option<u64>,
    limit: usize,
) -> Result<(u32, Vec<Record>)> {
    let start = offset.map_or(StartOffset::Earliest, StartOffset::at);
    let consumer = instance.client.consumer().skip_deleted();
    let consumer = consumer.assign(topic, partition, start);
    let mut consumer = consumer.build_batches().await?;
    let mut records = Vec::new();
    while records.len() < limit
        && let BatchEvent::Batch { from, bytes, .. } = consumer.recv_batch().await?
    {
        read_records(topic, bytes, |record| {
            if record.offset >= from && records.len() < limit {
                records.push(record);
            }
            Ok(())
        })?;
    }
    Ok((partition, records))
}
