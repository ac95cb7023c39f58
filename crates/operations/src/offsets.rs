//! Finding offsets: the first, the next, or that of a time.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_cluster::api_error;
use highwater_machines::{HostedPartition, PartitionName};
use highwater_net::access::{Caller, Permission};
use highwater_partition::readable_end::{may_end_in_gap, readable_end};
use highwater_partition::record_time::{self, RecordTime, record_time};
use highwater_proto::{ApiError, Reason, batch};
use highwater_storage::{Error, Frame, FrameKind, LogReader, Offset, Term};
use tokio::time::Instant;

use super::isolation::Isolation;
use super::reader::{Marks, Reader};
use super::{named, position};

/// The least timestamp that can be asked for: records without a time carry -1.
const LEAST_TIMESTAMP_MS: i64 = -1;

/// Which offset of a partition is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAt {
    /// The first that the partition holds.
    Earliest,
    /// The one up to which the reader may read.
    Latest,
    /// The one after the last record that the reader gets.
    AfterLastRecord,
    /// That of the first record at or after a time, in milliseconds since the Unix epoch.
    Timestamp(i64),
    /// That of the first record at or after an offset, for its time.
    Record(Offset),
    /// That of the first record with the largest timestamp.
    MaxTimestamp,
    /// The one after the records of this leader epoch and all earlier ones.
    EndOfEpoch(u64),
}

/// An offset that was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// `None`: no record is that recent.
    pub offset: Option<Offset>,
    /// The record's timestamp, if it was requested.
    pub timestamp_ms: Option<i64>,
    pub leader_epoch: u64,
}

/// Shared by the partitions of one request: once an election has taken too long, it waits for no
/// further ones.
#[derive(Debug, Default)]
pub struct ElectionWait {
    is_over: AtomicBool,
}

impl Reader {
    /// Finds an offset in a partition that is led here.
    ///
    /// # Errors
    /// Those of `named::partition` and `position::leader_term`; `INVALID_REQUEST` for an
    /// invalid timestamp.
    pub async fn find_offset(
        &self,
        caller: &Caller,
        partition: PartitionName<'_>,
        known_epoch: Option<u64>,
        at: OffsetAt,
        isolation: Isolation,
        wait: &ElectionWait,
    ) -> Result<FoundOffset, ApiError> {
        let partition =
            named::partition(&self.partitions, caller, Permission::Describe, partition)?;
        let leader_epoch = self.leader_epoch(&partition, known_epoch, wait).await?;
        let shared = &partition.shared;
        let end = isolation.end(Marks::of(&position::View::of(shared)));
        let timed = |(offset, timestamp_ms)| (offset < end).then_some((offset, Some(timestamp_ms)));
        let found = match at {
            OffsetAt::Earliest => Some((shared.log_start(), None)),
            OffsetAt::Latest => Some((end, None)),
            OffsetAt::AfterLastRecord => Some((
                self.after_last_record(&partition, end, isolation).await?,
                None,
            )),
            OffsetAt::Timestamp(time) => self.at_time(&partition, time).await?.and_then(timed),
            OffsetAt::Record(offset) => self.time_at(&partition, offset).await?.and_then(timed),
            OffsetAt::MaxTimestamp => self.newest(&partition).await?.and_then(timed),
            // A sole replica whose log failed serves without an epoch.
            OffsetAt::EndOfEpoch(epoch) if epoch > leader_epoch && leader_epoch > 0 => None,
            OffsetAt::EndOfEpoch(epoch) => {
                let end = move |log: &LogReader, held| end_of_term(log, held, Term(epoch));
                Some((self.search(&partition, end).await?, None))
            }
        };
        let is_stored = matches!(
            at,
            OffsetAt::Earliest | OffsetAt::Timestamp(_) | OffsetAt::Record(_)
        );
        if !is_stored || found.is_none() {
            position::check_end_is_known(shared)?;
        }
        Ok(FoundOffset {
            offset: found.map(|(offset, _)| offset),
            timestamp_ms: found.and_then(|(_, timestamp_ms)| timestamp_ms),
            leader_epoch,
        })
    }

    /// The term in which this broker leads the partition. Waits briefly if it is about to lead.
    async fn leader_epoch(
        &self,
        partition: &HostedPartition,
        known_epoch: Option<u64>,
        wait: &ElectionWait,
    ) -> Result<u64, ApiError> {
        let patience = match wait.is_over.load(Ordering::Relaxed) {
            true => Duration::ZERO,
            false => self.patience(),
        };
        let role = partition.await_leader(Instant::now() + patience).await;
        wait.is_over.fetch_or(role.is_none(), Ordering::Relaxed);
        let role = role.ok_or_else(position::still_opening)?;
        let term = position::leader_term(partition, role, known_epoch)
            .map_err(|error| self.partitions.with_leader_of(partition, error))?;
        term.map(|term| term.0).ok_or_else(position::still_opening)
    }

    /// Searches the committed offsets of a log, on a thread that may wait for the disk.
    async fn search<T: Send + 'static>(
        &self,
        partition: &HostedPartition,
        search: impl FnOnce(&LogReader, Range<Offset>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, ApiError> {
        let log = partition.reader.clone();
        let held = partition.shared.log_start()..partition.shared.high_watermark();
        let found = self.reads.run(move || search(&log, held)).await?;
        found.map_err(|error| api_error::of_read(&error, partition.is_damage_final()))
    }

    async fn after_last_record(
        &self,
        partition: &HostedPartition,
        end: Offset,
        isolation: Isolation,
    ) -> Result<Offset, ApiError> {
        if !may_end_in_gap(&partition.shared, &partition.reader, end) {
            return Ok(end);
        }
        let (shared, committed_only) = (
            Arc::clone(&partition.shared),
            isolation == Isolation::Committed,
        );
        let most = self.config.fetch.max_decompressed_bytes as usize;
        self.search(partition, move |log, _| {
            readable_end(&shared, log, committed_only, most)
        })
        .await
    }

    /// The first record with the largest timestamp, and that time.
    async fn newest(&self, partition: &HostedPartition) -> Result<Option<RecordTime>, ApiError> {
        let most = self.config.fetch.max_decompressed_bytes as usize;
        let largest = move |log: &LogReader, held| max_timestamp(log, held, most);
        match self.search(partition, largest).await? {
            Some(time) => self.at_time(partition, time).await,
            None => Ok(None),
        }
    }

    /// The first record at or after an offset, and its time.
    async fn time_at(
        &self,
        partition: &HostedPartition,
        offset: Offset,
    ) -> Result<Option<RecordTime>, ApiError> {
        let reader = partition.reader.clone();
        let from = offset.max(partition.shared.log_start());
        let upto = partition.shared.high_watermark();
        let most = self.config.fetch.max_decompressed_bytes as usize;
        let reading = self
            .reads
            .run(move || record_time(&reader, from, upto, most));
        let found = reading.await?;
        found.map_err(|error| match error {
            record_time::Error::Read(error) => {
                api_error::of_read(&error, partition.is_damage_final())
            }
            record_time::Error::Header(error) => ApiError::new(Reason::DataLoss, error.to_string()),
            record_time::Error::Batch(bad) => api_error::of_bad_batch(&bad),
        })
    }

    /// The first record at or after a time, and its time. The log finds the batch; the record is
    /// found inside.
    async fn at_time(
        &self,
        partition: &HostedPartition,
        timestamp_ms: i64,
    ) -> Result<Option<RecordTime>, ApiError> {
        if timestamp_ms < LEAST_TIMESTAMP_MS {
            return Err(ApiError::new(
                Reason::InvalidRequest,
                format!("`timestamp_ms` is {timestamp_ms}: times are milliseconds since 1970"),
            ));
        }
        let reader = partition.reader.clone();
        let log_start = partition.shared.log_start();
        let high_watermark = partition.shared.high_watermark();
        let most = self.config.fetch.max_decompressed_bytes as usize;
        let is_damage_final = partition.is_damage_final();
        self.reads
            .run(move || {
                let unreadable = |error| api_error::of_read(&error, is_damage_final);
                let found = reader.offset_for_timestamp(timestamp_ms, high_watermark);
                let Some((base_offset, _)) = found.map_err(unreadable)? else {
                    return Ok(None);
                };
                // The search continues if the records with such late timestamps are trimmed.
                let mut from = base_offset.max(log_start);
                while from < high_watermark {
                    let batches = reader.read(from, high_watermark, 1).map_err(unreadable)?;
                    let Some(frame) = batches.frames.into_iter().next() else {
                        break;
                    };
                    let next = frame.next_offset();
                    if frame.kind == FrameKind::Batch
                        && frame.max_timestamp_ms >= timestamp_ms
                        && let Some(found) =
                            record_at_time(frame.payload, timestamp_ms, from, most)?
                    {
                        return Ok(Some(found));
                    }
                    from = next;
                }
                Ok(None)
            })
            .await?
    }
}

/// The first of the offsets `held` that was written after `term`, or their end.
fn end_of_term(log: &LogReader, held: Range<Offset>, term: Term) -> Result<Offset, Error> {
    let (mut low, mut high) = (held.start, held.end);
    while low < high {
        let middle = Offset(low.0.midpoint(high.0));
        match log.read(middle, held.end, 1)?.frames.first() {
            Some(frame) if frame.term <= term => low = frame.next_offset(),
            Some(frame) => high = frame.base_offset.min(middle),
            None => high = middle,
        }
    }
    Ok(low)
}

/// The largest timestamp of the records with the offsets `held`.
fn max_timestamp(
    log: &LogReader,
    held: Range<Offset>,
    max_decompressed_bytes: usize,
) -> Result<Option<i64>, Error> {
    const READ_BYTES: u64 = 1 << 20;
    let time_of = |frame: &Frame| {
        if frame.base_offset >= held.start || frame.kind != FrameKind::Batch {
            return Some(frame.max_timestamp_ms);
        }
        // A trim went through this batch. A damaged one is reported to its readers.
        let records = batch::Records::open(frame.payload.clone(), max_decompressed_bytes).ok()?;
        let left = (records.map_while(Result::ok)).filter(|record| record.offset.0 >= held.start.0);
        left.map(|record| record.timestamp_ms).max()
    };
    let mut largest = None;
    for segment in log.segments() {
        let mut from = segment.base_offset.max(held.start);
        let upto = segment.next_offset.min(held.end);
        if from < upto && (from, upto) == (segment.base_offset, segment.next_offset) {
            largest = largest.max(Some(segment.max_timestamp_ms));
            continue;
        }
        // The segment's own maximum may be that of a trimmed or uncommitted record.
        while from < upto {
            let frames = log.read(from, upto, READ_BYTES)?.frames;
            largest = largest.max(frames.iter().filter_map(time_of).max());
            from = frames.last().map_or(upto, |frame| frame.next_offset());
        }
    }
    Ok(largest.filter(|largest| *largest >= LEAST_TIMESTAMP_MS))
}

fn record_at_time(
    batch: Bytes,
    timestamp_ms: i64,
    from: Offset,
    max_decompressed_bytes: usize,
) -> Result<Option<RecordTime>, ApiError> {
    let bad = |bad| api_error::of_bad_batch(&bad);
    for record in batch::Records::open(batch, max_decompressed_bytes).map_err(bad)? {
        let record = record.map_err(bad)?;
        if record.timestamp_ms >= timestamp_ms && record.offset.0 >= from.0 {
            return Ok(Some((Offset(record.offset.0), record.timestamp_ms)));
        }
    }
    Ok(None)
}
