//! Searches in the records of one partition, in either cluster.

use std::ops::{ControlFlow, Range};

use highwater_proto::ProducerId;
use highwater_proto::batch::{BatchHeader, Record, Records};
use highwater_proto::loss::Losses;

use crate::repack::MAX_DECOMPRESSED_BYTES;
use crate::{Bounds, Cluster, Error, ErrorKind, Fetched, Partition, Result, Topic};

/// A partition with its cluster.
#[derive(Clone)]
pub(crate) struct Log<'a> {
    pub(crate) cluster: &'a dyn Cluster,
    pub(crate) partition: Partition,
    /// A partition that its topic does not have yet reads as empty.
    pub(crate) exists: bool,
}

/// The committed records that one batch has in a range of offsets.
pub(crate) struct Found {
    pub(crate) header: BatchHeader,
    pub(crate) first: u64,
    pub(crate) last: Record,
}

impl<'a> Log<'a> {
    pub(crate) fn new(cluster: &'a dyn Cluster, topic: &Topic, index: u32) -> Self {
        Self {
            cluster,
            partition: topic.partition(index),
            exists: index < topic.partitions,
        }
    }

    pub(crate) async fn bounds(&self) -> Result<Bounds> {
        if !self.exists {
            return Ok(Bounds::default());
        }
        self.cluster.bounds(&self.partition).await
    }

    pub(crate) async fn end(&self) -> Result<u64> {
        if !self.exists {
            return Ok(0);
        }
        self.cluster.end(&self.partition).await
    }

    pub(crate) async fn losses(&self) -> Result<Losses> {
        if !self.exists {
            return Ok(Losses::default());
        }
        self.cluster.losses(&self.partition).await
    }

    /// Fetches, and treats an empty response before the end as transient.
    pub(crate) async fn fetch(&self, offset: u64, max_bytes: u32) -> Result<Fetched> {
        let partition = &self.partition;
        let fetched = self.cluster.fetch(partition, offset, max_bytes).await?;
        if fetched.is_withheld(offset) {
            let problem = format!("{partition} returns nothing at offset {offset}");
            return Err(Error::transient(problem));
        }
        Ok(fetched)
    }

    /// Visits the committed records that the partition still has at these `offsets`, one batch at a
    /// time. It reads `fetch_bytes` at once.
    pub(crate) async fn scan(
        &self,
        offsets: Range<u64>,
        fetch_bytes: u32,
        visit: &mut dyn FnMut(&BatchHeader, Vec<Record>) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut offset = offsets.start;
        while self.exists && offset < offsets.end {
            let fetched = match self.fetch(offset, fetch_bytes).await {
                Err(error) if error.kind == ErrorKind::OffsetOutOfRange => {
                    let bounds = self.bounds().await?;
                    if offset >= bounds.end {
                        break;
                    }
                    if offset >= bounds.start {
                        return Err(Error::transient(error.message));
                    }
                    offset = bounds.start;
                    continue;
                }
                fetched => fetched?,
            };
            for batch in fetched.batches {
                let header = BatchHeader::parse(&batch)?;
                let mut records = Vec::new();
                for record in Records::open(batch, MAX_DECOMPRESSED_BYTES)? {
                    let record = record?;
                    if (offset..offsets.end).contains(&record.offset.0) {
                        records.push(record);
                    }
                }
                if !records.is_empty() && visit(&header, records).is_break() {
                    return Ok(());
                }
            }
            if fetched.next_offset >= fetched.stable_end {
                break;
            }
            offset = fetched.next_offset;
        }
        Ok(())
    }

    /// The first batch that has records at these `offsets`.
    pub(crate) async fn first_in(&self, offsets: Range<u64>) -> Result<Option<Found>> {
        self.first_not_of(None, offsets).await
    }

    /// As [`first_in`](Self::first_in), without the batches of one `producer`.
    pub(crate) async fn first_not_of(
        &self,
        producer: Option<ProducerId>,
        offsets: Range<u64>,
    ) -> Result<Option<Found>> {
        let mut found = None;
        let mut visit = |header: &BatchHeader, mut records: Vec<Record>| {
            if is_of(producer, header) {
                return ControlFlow::Continue(());
            }
            let first = records[0].offset.0;
            found = records.pop().map(|last| Found {
                header: *header,
                first,
                last,
            });
            ControlFlow::Break(())
        };
        self.scan(offsets, 1, &mut visit).await?;
        Ok(found)
    }

    /// The last batch that has records at these `offsets`.
    pub(crate) async fn last_in(&self, offsets: Range<u64>) -> Result<Option<Found>> {
        let mut unknown = offsets;
        let mut last = None;
        // Most gaps are short, so the search begins at the end.
        let mut reach = 1_u64;
        while !unknown.is_empty() {
            let middle = unknown.start.midpoint(unknown.end);
            let probe = middle.max(unknown.end.saturating_sub(reach));
            reach = reach.saturating_mul(4);
            match self.first_in(probe..unknown.end).await? {
                Some(found) => {
                    unknown.start = found.last.offset.0 + 1;
                    last = Some(found);
                }
                None => unknown.end = probe,
            }
        }
        Ok(last)
    }

    /// The offsets from the first to the last record among these `offsets`, if there is any.
    pub(crate) async fn span(&self, offsets: Range<u64>) -> Result<Option<Range<u64>>> {
        let Some(head) = self.first_in(offsets.clone()).await? else {
            return Ok(None);
        };
        let last = self.last_in(head.first..offsets.end).await?;
        Ok(last.map(|found| head.first..found.last.offset.0 + 1))
    }

    /// The offsets from the first record at or after `offset` that is not of the producer `echo` to
    /// the partition's end. Empty if only markers, aborted records and gaps follow.
    pub(crate) async fn rest(&self, echo: Option<ProducerId>, offset: u64) -> Result<Range<u64>> {
        let bounds = self.bounds().await?;
        let offsets = offset.max(bounds.start)..bounds.stable_end;
        let found = self.first_not_of(echo, offsets).await?;
        Ok(found.map_or(bounds.stable_end, |found| found.first)..bounds.end)
    }
}

/// Whether `producer` has written the batch.
pub(crate) fn is_of(producer: Option<ProducerId>, batch: &BatchHeader) -> bool {
    producer.is_some() && batch.producer.map(|stamp| stamp.id) == producer
}
