//! Finding offsets: the first, the next, or that of a time.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_cluster::api_error;
use highwater_machines::{HostedPartition, PartitionName};
use highwater_net::access::{Caller, Permission};
use highwater_partition::{PartitionLog, ReadError, RecordTime, SearchError, TierError};
use highwater_proto::loss::Losses;
use highwater_proto::{ApiError, Reason, boxed};
use highwater_storage::{Offset, Term};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::isolation::Isolation;
use super::reader::{Marks, Reader};
use super::{named, position};

/// The least timestamp that can be asked for: records without a time carry -1.
const LEAST_TIMESTAMP_MS: i64 = -1;
/// How long a search waits for object storage. Its loads go on, so a retry gets further.
const LOAD_PATIENCE: Duration = Duration::from_secs(5);

/// Which offset of a partition is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAt {
    /// The first that the partition holds.
    Earliest,
    /// The first that this broker has on its own disk.
    EarliestLocal,
    /// The last that is in object storage.
    LastUploaded,
    /// The one after that.
    AfterUploaded,
    /// The one up to which the reader may read.
    Latest,
    /// The one after the last record that the reader gets.
    AfterLastRecord,
    /// That of the first record at or after a time, in milliseconds since the Unix epoch.
    Timestamp(i64),
    /// That of the first record at or after an offset, for its time.
    Record(Offset),
    /// The one after the last record that may have been appended more than so many milliseconds
    /// ago.
    OlderThan(u64),
    /// That of the first record with the largest timestamp.
    MaxTimestamp,
    /// The one after the records of this leader epoch and all earlier ones.
    EndOfEpoch(u64),
    /// This one, with the leader epoch in which the first record from there on was appended.
    EpochOf(Offset),
}

/// An offset that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// `None`: no record is that recent.
    pub offset: Option<Offset>,
    /// The record's timestamp, if it was requested.
    pub timestamp_ms: Option<i64>,
    pub leader_epoch: u64,
    /// The offsets that the partition has skipped.
    pub losses: Arc<Losses>,
}

/// Shared by the partitions of one request: once an election has taken too long, it waits for no
/// further ones.
#[derive(Debug, Default)]
pub struct ElectionWait {
    is_over: AtomicBool,
}

/// Partitions of one request that are searched or trimmed at once. Each may have to elect or
/// confirm its leader, or read from disk.
pub const LOOKUPS_AT_ONCE: usize = 64;

impl Reader {
    /// Finds an offset in a partition that is led here. Whatever depends on the partition's end
    /// takes all records into account that were acknowledged before the call.
    ///
    /// # Errors
    /// Those of `named::partition`, `position::leader_term` and `position::check_not_replaced`;
    /// `INVALID_REQUEST` for an invalid timestamp.
    #[boxed]
    pub async fn find_offset<'a>(
        &'a self,
        caller: &Caller,
        partition: PartitionName<'a>,
        known_epoch: Option<u64>,
        at: OffsetAt,
        isolation: Isolation,
        wait: &ElectionWait,
    ) -> Result<FoundOffset, ApiError> {
        let partition =
            named::partition(&self.partitions, caller, Permission::Describe, partition)?;
        let mut leader_epoch = self.leader_epoch(&partition, known_epoch, wait).await?;
        if !matches!(
            at,
            OffsetAt::Earliest | OffsetAt::EarliestLocal | OffsetAt::EpochOf(_)
        ) {
            position::check_not_replaced(&self.partitions, &partition, None).await?;
        }
        let shared = &partition.shared;
        let end = isolation.end(Marks::of(&position::View::of(shared)));
        let timed = |(offset, timestamp_ms)| (offset < end).then_some((offset, Some(timestamp_ms)));
        let uploaded = || Some(shared.remote().end()).filter(|end| *end > shared.log_start());
        let found = match at {
            OffsetAt::Earliest => Some((partition.log.start(), None)),
            OffsetAt::EarliestLocal => Some((partition.log.start_on_disk(), None)),
            OffsetAt::LastUploaded => uploaded().map(|end| (Offset(end.0 - 1), None)),
            OffsetAt::AfterUploaded => uploaded().map(|end| (end, None)),
            OffsetAt::Latest => Some((end, None)),
            OffsetAt::AfterLastRecord => Some((
                self.after_last_record(&partition, end, isolation).await?,
                None,
            )),
            OffsetAt::Timestamp(time) => self.at_time(&partition, time).await?.and_then(timed),
            OffsetAt::Record(offset) => self.time_at(&partition, offset).await?.and_then(timed),
            OffsetAt::OlderThan(age_ms) => Some((self.end_of_older(&partition, age_ms), None)),
            OffsetAt::MaxTimestamp => self.newest(&partition).await?.and_then(timed),
            // A sole replica whose log failed serves without an epoch.
            OffsetAt::EndOfEpoch(epoch) if epoch > leader_epoch && leader_epoch > 0 => None,
            OffsetAt::EndOfEpoch(epoch) => {
                let end = move |log: &PartitionLog, held| log.end_of_term(held, Term(epoch));
                let end = self.search(&partition, end).await?;
                // A reader that is among lost records has nothing to take back, since no other
                // record gets their offsets. Kafka's clients would report a truncated log.
                Some((Offset(shared.losses().next_used(end.0)), None))
            }
            OffsetAt::EpochOf(offset) => {
                let term = move |log: &PartitionLog, held| log.term_at(held, offset);
                // A client can do without it, so it is not worth waiting for the bucket.
                let term = self.search_until(&partition, term, Instant::now()).await?;
                leader_epoch = term.map_or(leader_epoch, |term| term.0);
                Some((offset, None))
            }
        };
        let is_stored = matches!(
            at,
            OffsetAt::Earliest
                | OffsetAt::EarliestLocal
                | OffsetAt::Timestamp(_)
                | OffsetAt::Record(_)
                | OffsetAt::EpochOf(_)
        );
        if !is_stored || found.is_none() {
            position::check_end_is_known(shared)?;
        }
        Ok(FoundOffset {
            offset: found.map(|(offset, _)| offset),
            timestamp_ms: found.and_then(|(_, timestamp_ms)| timestamp_ms),
            leader_epoch,
            losses: shared.losses(),
        })
    }

    /// The term in which this broker leads the partition. Waits briefly if it is about to lead.
    pub(super) async fn leader_epoch(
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
    async fn search<T: Send + 'static, E: Into<SearchError>>(
        &self,
        partition: &HostedPartition,
        search: impl Fn(&PartitionLog, Range<Offset>) -> Result<T, E> + Copy + Send + 'static,
    ) -> Result<T, ApiError> {
        (self.search_until(partition, search, Instant::now() + LOAD_PATIENCE)).await
    }

    /// The same, which begins again whenever it has had to load from object storage, until `by`.
    async fn search_until<T: Send + 'static, E: Into<SearchError>>(
        &self,
        partition: &HostedPartition,
        search: impl Fn(&PartitionLog, Range<Offset>) -> Result<T, E> + Copy + Send + 'static,
        by: Instant,
    ) -> Result<T, ApiError> {
        let loaded = Arc::new(Notify::new());
        let _watch = partition.shared.watch(Arc::clone(&loaded));
        let found = loop {
            let log = Arc::clone(&partition.log);
            let searching = move || search(&log, log.committed()).map_err(Into::into);
            let found = self.reads.run(searching).await?;
            let is_loading = matches!(
                found,
                Err(SearchError::Read(ReadError::Tier(TierError::Loading)))
            );
            let waiting = self
                .stop
                .run_until_cancelled(tokio::time::timeout_at(by, loaded.notified()));
            if !is_loading || Instant::now() >= by || waiting.await.is_none() {
                break found;
            }
        };
        found.map_err(|error| api_error::of_search(&error, partition.is_damage_final()))
    }

    async fn after_last_record(
        &self,
        partition: &HostedPartition,
        end: Offset,
        isolation: Isolation,
    ) -> Result<Offset, ApiError> {
        if !partition.log.may_end_in_gap(end) {
            return Ok(end);
        }
        let committed_only = isolation == Isolation::Committed;
        let most = self.config.fetch.max_decompressed_bytes as usize;
        let end = move |log: &PartitionLog, _| log.readable_end(committed_only, most);
        self.search(partition, end).await
    }

    /// The offset below which records may be older than `age_ms`, as retention counts age.
    fn end_of_older(&self, partition: &HostedPartition, age_ms: u64) -> Offset {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now_ms = i64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(i64::MAX);
        let check_ms = u64::from(self.config.upkeep.retention_check_ms);
        partition.log.end_of_older(age_ms, now_ms, check_ms)
    }

    /// The first record with the largest timestamp, and that time.
    async fn newest(&self, partition: &HostedPartition) -> Result<Option<RecordTime>, ApiError> {
        let most = self.config.fetch.max_decompressed_bytes as usize;
        let largest = move |log: &PartitionLog, held| log.max_timestamp(held, most);
        match self.search(partition, largest).await? {
            Some(time) if time >= LEAST_TIMESTAMP_MS => self.at_time(partition, time).await,
            _ => Ok(None),
        }
    }

    /// The first record at or after an offset, and its time.
    async fn time_at(
        &self,
        partition: &HostedPartition,
        offset: Offset,
    ) -> Result<Option<RecordTime>, ApiError> {
        let most = self.config.fetch.max_decompressed_bytes as usize;
        let time = move |log: &PartitionLog, held: Range<Offset>| {
            log.record_time(offset.max(held.start)..held.end, most)
        };
        self.search(partition, time).await
    }

    /// The first record at or after a time, and its time.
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
        let most = self.config.fetch.max_decompressed_bytes as usize;
        let first = move |log: &PartitionLog, held| log.find_time(held, timestamp_ms, most);
        self.search(partition, first).await
    }
}
