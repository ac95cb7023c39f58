//! The read path shared by fetches and subscriptions of all protocols. Reads bypass the shards: a
//! shard publishes the committed offsets, and readers access the log directly.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_cluster::Partitions;
use highwater_cluster::api_error;
use highwater_config::Config;
use highwater_machines::{HostedPartition, PartitionName};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::budget::Budget;
use highwater_net::metrics::Metrics;
use highwater_partition::{
    AbortedTransaction, PartitionRole, ReadError, TierError, Watch, Watcher,
};
use highwater_proto::{
    ApiError, BrokerId, PartitionIndex, Reason, TopicId, TopicIdPartition, batch,
};
use highwater_storage::{Batches, Offset};
use tokio_util::sync::CancellationToken;

use super::isolation::{FilteredBy, Isolation};
use super::metadata::reached_by;
use super::position::{self, Position, ReadPosition, View};
use super::read_pool::ReadPool;
use super::stored_batches::StoredBatches;
use super::{named, records};

/// Reads the partitions that are here.
pub struct Reader {
    pub config: Arc<Config>,
    pub budget: Budget,
    pub metrics: Arc<Metrics>,
    /// Cancelled when the broker stops: streams end.
    pub stop: CancellationToken,
    pub(super) reads: ReadPool,
    pub(super) partitions: Partitions,
}

/// From where a partition is to be read.
#[derive(Clone, Copy, Debug)]
pub struct ReadFrom<'a> {
    pub partition: PartitionName<'a>,
    pub offset: u64,
    /// Byte limit per response, but at least one batch; 0: `fetch.default_partition_bytes`.
    pub max_bytes: u32,
    /// The leader epoch that the client knows.
    pub known_epoch: Option<u64>,
    /// Whether the client accepts follower reads.
    pub allow_follower: bool,
    pub isolation: Isolation,
    pub filtered_by: FilteredBy,
}

/// A read position in a partition that the caller is authorized to read.
#[derive(Debug)]
pub struct PartitionReader {
    pub(super) caller: Caller,
    pub(super) partition: Arc<HostedPartition>,
    place: ReadPosition,
    isolation: Isolation,
    filtered_by: FilteredBy,
    pub(super) max_bytes: u64,
    /// Another broker whose replica is nearer to the client.
    nearer: Option<BrokerId>,
    /// Whether it reads this follower because of the client's rack.
    is_sent_here: bool,
    /// Whether a poll waits for records even if it has passed offsets without any.
    pub waits_in_gaps: bool,
}

/// The format in which records are returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Batches as they are stored.
    Batches,
    /// Batches with a record at each of their offsets.
    DenseBatches,
    /// Decompressed and decoded.
    Records,
}

/// A snapshot of a partition's leader epoch and offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks {
    /// 0 if the log failed.
    pub leader_epoch: u64,
    pub log_start: Offset,
    pub last_stable_offset: Offset,
    pub high_watermark: Offset,
}

/// The result of one read.
#[derive(Debug)]
pub struct Read {
    pub marks: Marks,
    pub found: Found,
    /// The aborted transactions among the batches, for a client that filters them itself.
    pub aborted: Vec<AbortedTransaction>,
    /// The offset after the returned data, or the same offset if nothing was read.
    pub next_offset: Offset,
    /// Memory that the data takes.
    pub bytes: u64,
}

/// What there is at an offset.
#[derive(Debug)]
pub enum Found {
    /// No record yet, or none that fits in the response.
    Nothing,
    /// Whole batches; the first may begin below the offset.
    Batches(Vec<Bytes>),
    /// The records from the offset on.
    Records(Vec<batch::Record>),
    /// The read must wait for this event.
    Awaits(Awaited),
    /// The records are on their way from object storage. The partition's watchers hear when they
    /// have come.
    Loading,
    /// The client should read the replica on this broker: see [`Reader::prefer_rack`].
    Nearer(BrokerId),
}

/// What a reader waits for, other than records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// A leader that serves.
    Leader,
    /// The commit of the records at the offset.
    Commit,
}

/// The remaining capacity of a response.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// Bytes that are left.
    pub bytes: u64,
    /// Whether the response is still empty. If so, it accepts one batch of any size.
    pub is_empty: bool,
}

impl Room {
    fn fits(self, bytes: u64) -> bool {
        self.is_empty || bytes <= self.bytes
    }
}

impl Reader {
    pub fn new(
        config: Arc<Config>,
        budget: Budget,
        partitions: Partitions,
        metrics: Arc<Metrics>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            reads: ReadPool::new(config.fetch.read_threads, config.fetch.max_queued_reads),
            config,
            budget,
            partitions,
            metrics,
            stop,
        }
    }

    /// Opens a partition for a caller.
    ///
    /// # Errors
    /// Those of `named::partition`.
    pub fn open(&self, caller: &Caller, from: ReadFrom<'_>) -> Result<PartitionReader, ApiError> {
        let config = &self.config.fetch;
        let partition =
            named::partition(&self.partitions, caller, Permission::Read, from.partition)?;
        let max_bytes = match from.max_bytes {
            0 => config.default_partition_bytes,
            max_bytes => max_bytes.min(config.max_bytes),
        };
        Ok(PartitionReader {
            caller: caller.clone(),
            partition,
            place: ReadPosition {
                offset: Offset(from.offset),
                known_epoch: from.known_epoch,
                allow_follower: from.allow_follower,
            },
            max_bytes: u64::from(max_bytes),
            nearer: None,
            is_sent_here: false,
            waits_in_gaps: false,
            isolation: from.isolation,
            filtered_by: from.filtered_by,
        })
    }

    /// Lets a client in `rack` read from a replica there that is in sync (KIP-392). The leader
    /// sends the client to that replica, and the replica serves it as long as it knows a leader.
    pub fn prefer_rack(&self, caller: &Caller, reader: &mut PartitionReader, rack: &str) {
        let (image, leaders) = (self.partitions.cluster.image(), &self.partitions.leaders);
        let topic = image.topic(reader.topic_id());
        let Some(placed) = topic.and_then(|topic| topic.partition(reader.index())) else {
            return;
        };
        let (Some(leader), _) = leaders.of(placed, Some(&reader.partition)) else {
            return;
        };
        let is_near = |id: &BrokerId| {
            image.broker(*id).is_some_and(|broker| {
                broker.rack.as_deref() == Some(rack)
                    && leaders.is_up(*id)
                    && reached_by(&broker.listeners, caller.listener()).is_some()
            })
        };
        match [leader]
            .into_iter()
            .chain(leaders.in_sync(placed))
            .find(is_near)
        {
            Some(near) if near == leader => {}
            Some(near) if near == leaders.me => {
                (reader.place.allow_follower, reader.is_sent_here) = (true, true);
            }
            near => reader.nearer = near,
        }
    }

    /// Refuses to read more partitions at once than `fetch.max_partitions` allows.
    ///
    /// # Errors
    /// `LIMIT_EXCEEDED`.
    pub fn check_count(&self, count: usize) -> Result<(), ApiError> {
        let most = self.config.fetch.max_partitions;
        if count <= most {
            return Ok(());
        }
        Err(ApiError::new(
            Reason::LimitExceeded,
            format!("{count} partitions are asked for, fetch.max_partitions allows {most}"),
        )
        .with("limit", "fetch.max_partitions")
        .with("most", most))
    }

    /// How long a reader waits for a leader or a commit before it gets an error.
    pub fn patience(&self) -> Duration {
        self.config.fetch.leader_wait()
    }

    /// Reads at the reader's position without advancing it.
    ///
    /// # Errors
    /// Those of `position::position`, with a leader hint if another broker leads; `DATA_LOSS` if
    /// the only replica is corrupt or the first batch does not match its header;
    /// `NOT_LEADER_OR_FOLLOWER` if one of several replicas is corrupt.
    pub async fn read(
        &self,
        from: &PartitionReader,
        room: Room,
        form: Form,
    ) -> Result<Read, ApiError> {
        let partition = &from.partition;
        let view = View::of(&partition.shared);
        let place = &from.place.past_trimmed_gap(&partition.shared, &view);
        let position = position::position(&self.partitions, partition, &view, place).await?;
        let nothing = |found| Read {
            marks: Marks::of(&view),
            found,
            aborted: Vec::new(),
            next_offset: place.offset,
            bytes: 0,
        };
        if let (Some(broker), Position::Data | Position::End) = (from.nearer, &position) {
            return Ok(nothing(Found::Nearer(broker)));
        }
        let end = from.end(Marks::of(&view));
        match position {
            Position::Data if room.bytes > 0 && place.offset < end => {}
            Position::Data | Position::End => return Ok(nothing(Found::Nothing)),
            Position::Opening => return Ok(nothing(Found::Awaits(Awaited::Leader))),
            Position::Uncommitted => return Ok(nothing(Found::Awaits(Awaited::Commit))),
        }
        // The permission may have been revoked since the partition was opened.
        from.caller
            .may(Permission::Read, Resource::Topic(from.topic()))?;
        let max_bytes = from.max_bytes.min(room.bytes);
        let seen = (from.isolation, from.filtered_by);
        let reading = self.read_isolated(partition, place.offset..end, max_bytes, seen);
        let Some((mut stored, aborted)) = reading.await? else {
            return Ok(nothing(Found::Loading));
        };
        if form == Form::DenseBatches {
            stored = self.without_gaps(stored, place.offset, max_bytes).await?;
        }
        if !room.fits(stored.bytes) {
            return Ok(nothing(Found::Nothing));
        }
        let read = match form {
            Form::Batches | Form::DenseBatches => Read {
                marks: Marks::of(&view),
                aborted,
                next_offset: stored.next_offset,
                bytes: stored.bytes,
                found: match stored.batches.is_empty() {
                    true => Found::Nothing,
                    false => Found::Batches(stored.batches),
                },
            },
            Form::Records => {
                let (offset, limits) = (place.offset, self.decoding_limits(max_bytes));
                let decoding = self
                    .reads
                    .run(move || records::decode(stored, offset, limits));
                let decoded = decoding.await??;
                Read {
                    marks: Marks::of(&view),
                    aborted,
                    next_offset: decoded.next_offset,
                    bytes: decoded.bytes,
                    found: match decoded.records.is_empty() {
                        true => Found::Nothing,
                        false => Found::Records(decoded.records),
                    },
                }
            }
        };
        Ok(match room.fits(read.bytes) {
            true => read,
            false => nothing(Found::Nothing),
        })
    }

    /// Reads the batches among some offsets that a reader may see. `None` while they are being
    /// loaded.
    pub(super) async fn read_isolated(
        &self,
        partition: &HostedPartition,
        Range { start: offset, end }: Range<Offset>,
        max_bytes: u64,
        (isolation, filtered_by): (Isolation, FilteredBy),
    ) -> Result<Option<(StoredBatches, Vec<AbortedTransaction>)>, ApiError> {
        let (known, end) = match partition.log.aborted_from(offset) {
            Ok(Some((known, complete_below))) => (known, end.min(complete_below)),
            // A trim just dropped these records' transaction state. The next read reports the trim.
            Ok(None) => {
                return Ok(Some((
                    StoredBatches::of(Batches::default(), offset),
                    Vec::new(),
                )));
            }
            Err(_) if isolation == Isolation::Uncommitted => (Arc::default(), end),
            Err(TierError::Loading) => return Ok(None),
            Err(error) => return Err(api_error::of_tier(&error)),
        };
        let stored = self.read_past_gaps(partition, offset, end, max_bytes);
        Ok(stored.await?.map(|mut stored| {
            let aborted = stored.isolate(offset, &known, isolation, filtered_by);
            (stored, aborted)
        }))
    }

    /// Reads whole batches from `offset` on, below `high_watermark`: from memory where that is
    /// possible, otherwise on a thread that may wait for the disk. `None` while they are being
    /// loaded from object storage.
    pub(super) async fn read_batches(
        &self,
        partition: &HostedPartition,
        offset: Offset,
        high_watermark: Offset,
        max_bytes: u64,
    ) -> Result<Option<StoredBatches>, ApiError> {
        let log = &partition.log;
        let found = match log.read_cached(offset, high_watermark, max_bytes) {
            Ok(Some(found)) => Ok(found),
            Ok(None) => {
                let log = Arc::clone(log);
                self.reads
                    .run(move || log.read(offset, high_watermark, max_bytes))
                    .await?
            }
            Err(error) => Err(error),
        };
        match found {
            Ok(found) => Ok(Some(StoredBatches::of(found, offset))),
            Err(ReadError::Tier(TierError::Loading)) => Ok(None),
            Err(error) => Err(api_error::of_read(&error, partition.is_damage_final())),
        }
    }
}

impl PartitionReader {
    /// The partition's identity.
    pub fn partition(&self) -> TopicIdPartition {
        self.partition.id()
    }

    /// Its topic's name.
    pub fn topic(&self) -> &str {
        &self.partition.topic.name
    }

    /// Its topic's id.
    pub fn topic_id(&self) -> TopicId {
        self.partition.topic.id
    }

    /// Its number.
    pub fn index(&self) -> PartitionIndex {
        self.partition.index
    }

    /// Where it is read next.
    pub fn offset(&self) -> Offset {
        self.place.offset
    }

    /// The offset up to which it may read.
    pub fn end(&self, marks: Marks) -> Offset {
        self.isolation.end(marks)
    }

    /// Moves the read position.
    pub fn seek(&mut self, offset: Offset) {
        self.place.offset = offset;
    }

    /// The partition's current leader epoch and offsets.
    pub fn marks(&self) -> Marks {
        Marks::of(&View::of(&self.partition.shared))
    }

    /// Tells `watcher` of `tag` when there may be more to read. Triggers an election if the
    /// partition has not needed a leader since startup.
    pub fn watch(&self, watcher: Arc<dyn Watcher>, tag: usize) -> Watch {
        let watch = self.partition.shared.watch_as(watcher, tag);
        self.partition.elect_if_needed();
        watch
    }

    /// Whether the partition has a leader, and records for this reader.
    pub(super) fn has_records(&self) -> bool {
        let view = View::of(&self.partition.shared);
        !view.role.is_opening() && self.offset() < self.end(Marks::of(&view))
    }

    /// Whether the partition has no leader, and may get one.
    pub(super) fn is_opening(&self) -> bool {
        self.partition.shared.role().is_opening()
    }

    /// Waits until the partition has a leader, at most until `by`.
    pub(super) async fn await_leader(&self, by: tokio::time::Instant) {
        self.partition.await_leader(by).await;
    }

    /// The error for a wait that timed out.
    pub fn give_up(&self, awaited: Awaited) -> ApiError {
        match awaited {
            Awaited::Leader => position::still_opening(),
            // Only the leader knows whether the offset is out of range.
            Awaited::Commit if self.is_sent_here => ApiError::new(
                Reason::NotLeaderOrFollower,
                "this follower does not have the offset: ask the leader",
            ),
            Awaited::Commit => {
                position::still_uncommitted(self.place.offset, &self.partition.shared)
            }
        }
    }
}

impl Marks {
    pub(super) fn of(view: &View) -> Self {
        let leader_epoch = match view.role {
            PartitionRole::Serving { term }
            | PartitionRole::Opening { term }
            | PartitionRole::Following { term, .. } => term.0,
            PartitionRole::Quarantined => 0,
        };
        Self {
            leader_epoch,
            log_start: view.log_start,
            last_stable_offset: view.last_stable_offset,
            high_watermark: view.high_watermark,
        }
    }
}
