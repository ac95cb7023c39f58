//! Appends batches for single requests and for pipelined streams.

use std::sync::{Arc, Mutex, Weak};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use futures::task::AtomicWaker;
use highwater_cluster::api_error;
use highwater_cluster::peer::Peers;
use highwater_cluster::{Partitions, ProducerIds, TransactionSteps};
use highwater_config::Config;
use highwater_consensus::Clock;
use highwater_consensus::machine::Refusal;
use highwater_consensus::{self as raft, GroupId, Reply, ReplySink};
use highwater_machines::{self as replica, GroupMachine, HostedPartition, PartitionName};
use highwater_net::access::{Caller, Permission};
use highwater_net::budget::Charge;
use highwater_net::metrics::Metrics;
use highwater_partition::{self as partition, PartitionRole};
use highwater_proto::transaction::Producer;
use highwater_proto::{ApiError, Reason, TopicId, TopicIdPartition, batch, boxed};
use highwater_storage::Offset;
use highwater_storage::mutex::lock;
use highwater_topic::TopicConfig;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::admission::AdmittedBatch;
use super::schemas::SchemaStore;
use super::screening::{Lanes, Screening, Sending};
use super::{batch_intake, named};

/// Appends batches to the partitions that are led here.
pub struct Appender {
    pub config: Arc<Config>,
    pub metrics: Arc<Metrics>,
    /// Cancelled when the broker stops: streams end.
    pub stop: CancellationToken,
    pub(super) batch_limits: batch::Limits,
    pub(super) screening: Arc<Screening>,
    partitions: Partitions,
    peers: Peers,
    pub(super) producer_ids: ProducerIds,
    /// Supplies timestamps for records that have none.
    clock: Clock,
}

/// A partition that its caller may write a batch to.
#[derive(Clone, Debug)]
pub struct Writable {
    pub(super) partition: Arc<HostedPartition>,
    /// Loaded once for all checks of the batch.
    pub(super) config: Arc<TopicConfig>,
}

impl Writable {
    pub fn topic_id(&self) -> TopicId {
        self.partition.topic.id
    }

    pub(super) fn id(&self) -> TopicIdPartition {
        self.partition.id()
    }

    /// The Raft group, which identifies the partition.
    pub fn group(&self) -> GroupId {
        self.partition.group
    }

    /// A weak handle for streams, which must not keep a deleted partition alive.
    pub fn downgrade(&self) -> Written {
        Written(Arc::downgrade(&self.partition))
    }
}

/// A partition that was written to, if it is still there.
#[derive(Clone, Debug, Default)]
pub struct Written(Weak<HostedPartition>);

impl Written {
    pub fn is_gone(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// When a batch counts as acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// As soon as it is submitted. Losses are not reported.
    None,
    /// When the leader has it on its disk.
    Leader,
    /// When a majority of the replicas has it on their disks, and at least as many as the topic's
    /// `min.insync.replicas`.
    All,
}

/// A batch that was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The append time, if the topic uses log append time.
    pub log_append_time_ms: Option<i64>,
    /// The first offset that the partition holds.
    pub log_start: Offset,
}

/// Why a batch was not appended.
#[derive(Clone, Debug)]
pub struct AppendError {
    pub error: ApiError,
    /// The records at fault, counted from 0: all of them, or none.
    pub records: Box<[u64]>,
}

impl From<ApiError> for AppendError {
    fn from(error: ApiError) -> Self {
        let records = Box::default();
        Self { error, records }
    }
}

impl From<replica::Error> for AppendError {
    fn from(error: replica::Error) -> Self {
        let records = match &error {
            replica::Error::Partition(partition::Error::MissingKey { all, .. }) => all[..].into(),
            replica::Error::Schema { records, .. } => records.clone(),
            _ => Box::default(),
        };
        let error = api_error::of_replica(error);
        Self { error, records }
    }
}

impl From<AppendError> for ApiError {
    fn from(AppendError { error, records }: AppendError) -> Self {
        if records.is_empty() {
            return error;
        }
        let numbers: Vec<_> = records.iter().map(u64::to_string).collect();
        error.with("records", numbers.join(","))
    }
}

/// The result of an append.
pub type Outcome = Result<Appended, AppendError>;

/// The shard's raw result of an append, for [`Appender::conclude`].
#[derive(Debug)]
pub struct ShardOutcome(raft::Outcome<GroupMachine>);

/// Where shards put the outcomes of a stream's batches, by the tag that each was sent with.
#[derive(Debug, Default)]
pub struct OutcomeQueue {
    outcomes: Mutex<Vec<(u64, ShardOutcome)>>,
    waker: AtomicWaker,
}

impl OutcomeQueue {
    /// Drains the queue.
    pub fn take(&self) -> Vec<(u64, ShardOutcome)> {
        std::mem::take(&mut *lock(&self.outcomes))
    }

    /// Registers a waker for the next outcome, replacing the previous waker.
    pub fn register(&self, waker: &Waker) {
        self.waker.register(waker);
    }
}

impl ReplySink<GroupMachine> for OutcomeQueue {
    fn answer(&self, tag: u64, outcome: raft::Outcome<GroupMachine>) {
        lock(&self.outcomes).push((tag, ShardOutcome(outcome)));
        self.waker.wake();
    }
}

/// A batch whose outcome is not known yet.
pub struct Pending {
    to: Writable,
    /// Read again if it is refused for its timestamps.
    batch: Bytes,
    answer: oneshot::Receiver<raft::Outcome<GroupMachine>>,
}

impl Appender {
    pub fn new(
        config: Arc<Config>,
        steps: TransactionSteps,
        producer_ids: ProducerIds,
        schemas: Arc<SchemaStore>,
        metrics: Arc<Metrics>,
        clock: Clock,
        stop: CancellationToken,
    ) -> Self {
        Self {
            batch_limits: batch_intake::limits(&config.requests, &config.produce),
            screening: Screening::new(&config, steps.clone(), schemas, Arc::clone(&metrics)),
            config,
            partitions: steps.partitions,
            peers: steps.peers,
            producer_ids,
            metrics,
            clock,
            stop,
        }
    }

    /// The time now, in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// Gives a producer the id by which its batches are recognised when they are sent again. Its
    /// epoch is 0.
    ///
    /// # Errors
    /// The controller's error, if more ids had to be allocated.
    #[boxed]
    pub async fn init_producer(&self, caller: &Caller) -> Result<Producer, ApiError> {
        caller.may_get_producer_id()?;
        Ok(Producer::new(self.producer_ids.next().await?.0, 0))
    }

    /// A partition to append to.
    ///
    /// # Errors
    /// Those of `named::partition`.
    pub fn open(&self, caller: &Caller, named: PartitionName<'_>) -> Result<Writable, ApiError> {
        let partition = named::partition(&self.partitions, caller, Permission::Write, named)?;
        let config = partition.shared.config();
        Ok(Writable { partition, config })
    }

    /// The id of a partition's topic, if it exists, wherever the partition is.
    pub fn topic_id(&self, named: PartitionName<'_>) -> Option<TopicId> {
        Some(self.partitions.identify(named).ok()?.topic)
    }

    /// Appends a batch and answers `reply`. Batches that come by the same `lanes` keep their order
    /// within a partition. `charge` is the memory of the message that it came in.
    fn send(
        &self,
        lanes: &Lanes,
        AdmittedBatch { to, checked }: AdmittedBatch,
        acks: Acks,
        charge: Option<Arc<Charge>>,
        reply: Reply<GroupMachine>,
    ) {
        if self.followers_lack_room(&to.partition) {
            return reply.refuse(Refusal::DiskFull);
        }
        // A commit must not count on a batch that can still be lost.
        let acks = if checked.header.transactional {
            Acks::All
        } else {
            acks
        };
        let acks = match acks {
            Acks::None => raft::Acks::None,
            Acks::Leader => raft::Acks::Leader,
            Acks::All => raft::Acks::Quorum {
                min_in_sync: to.config.min_insync_replicas as usize,
            },
        };
        let sending = Sending {
            partition: to.partition,
            topic: to.config,
            checked,
            acks,
            reply,
            charge,
        };
        self.screening.send(lanes, sending);
    }

    /// Whether this broker leads a partition that has no majority without replicas on full disks.
    /// These would answer nothing from the first record that they cannot store, so the partition
    /// could no longer be read, trimmed or moved.
    fn followers_lack_room(&self, here: &HostedPartition) -> bool {
        let mut unable = self.peers.full();
        if unable.is_empty() {
            return false;
        }
        let image = self.partitions.cluster.image();
        let Some(placed) = image.partition(here.topic.id, here.index) else {
            return false;
        };
        let brokers = || placed.replicas.iter().map(|at| at.broker);
        let has_full = brokers().any(|id| unable.contains(&id));
        unable.extend(brokers().filter(|id| !self.partitions.leaders.is_up(*id)));
        let leads = matches!(
            here.shared.role(),
            PartitionRole::Serving { .. } | PartitionRole::Opening { .. }
        );
        leads && has_full && !placed.keeps_majority(&placed.replicas, &unable)
    }

    /// Appends a batch whose outcome is waited for.
    pub fn append(
        &self,
        lanes: &Lanes,
        batch: AdmittedBatch,
        acks: Acks,
        charge: Option<Arc<Charge>>,
    ) -> Pending {
        let (reply, answer) = Reply::once();
        let pending = Pending {
            to: batch.to.clone(),
            batch: batch.checked.batch.clone(),
            answer,
        };
        self.send(lanes, batch, acks, charge, reply);
        pending
    }

    /// Appends a batch whose outcome goes to `queue` under `tag`.
    pub fn append_tagged(
        &self,
        lanes: &Lanes,
        batch: AdmittedBatch,
        acks: Acks,
        charge: Option<Arc<Charge>>,
        (queue, tag): (&Arc<OutcomeQueue>, u64),
    ) {
        let queue = Arc::clone(queue) as Arc<dyn ReplySink<GroupMachine>>;
        self.send(lanes, batch, acks, charge, Reply::tagged(queue, tag));
    }

    /// Converts the shard's outcome to an API result. Adds a leader hint if another broker leads. A
    /// timestamp rejection is not final if the other brokers disagree with the local clock. `None`
    /// means that the partition no longer exists.
    pub fn conclude(&self, to: Option<&Written>, ShardOutcome(outcome): ShardOutcome) -> Outcome {
        let AppendError { error, records } = match outcome {
            Ok(replica::Response::Partition(partition::Response::Produced {
                base_offset,
                log_append_time,
                log_start,
            })) => {
                return Ok(Appended {
                    base_offset,
                    log_append_time_ms: log_append_time.map(|time| time.0),
                    log_start,
                });
            }
            Ok(replica::Response::Partition(partition::Response::LogEndsElsewhere)) => {
                let message = "the partition does not end at `expected_offset`: nothing was \
                               written; read on to its end, and decide again";
                ApiError::new(Reason::OffsetOutOfRange, message).into()
            }
            Ok(_) => ApiError::new(
                Reason::UnknownServerError,
                "the partition responded to another request",
            )
            .into(),
            Err(error) => error.into(),
        };
        if error.reason == Reason::InvalidTimestamp && self.peers.is_clock_outvoted() {
            return Err(api_error::wrong_clock().into());
        }
        let error = match to.and_then(|to| to.0.upgrade()) {
            Some(to) => self.partitions.with_leader_of(&to, error),
            None => error,
        };
        Err(AppendError { error, records })
    }

    /// Records the outcome and latency of a batch received through `method`.
    pub fn count(&self, method: &str, outcome: &Outcome, after: Duration) {
        self.metrics.records.acknowledged(after);
        if let Err(AppendError { error, .. }) = outcome {
            let requests = &self.metrics.requests;
            requests.failed_with(method, error.reason_name());
        }
    }
}

impl Pending {
    /// Waits for the result of the append.
    pub async fn outcome(self, appender: &Appender, by: Instant) -> Outcome {
        let Self { to, batch, answer } = self;
        let Ok(Ok(outcome)) = tokio::time::timeout_at(by, answer).await else {
            return Err(not_in_time().into());
        };
        match appender.conclude(Some(&to.downgrade()), ShardOutcome(outcome)) {
            Err(AppendError { error, .. }) if error.reason == Reason::InvalidTimestamp => {
                let (screening, now_ms) = (&appender.screening, appender.now_ms());
                let records = screening.mistimed_records(to.config, batch, now_ms).await;
                Err(AppendError { error, records })
            }
            outcome => outcome,
        }
    }
}

/// The error for a batch whose outcome is unknown at its deadline.
pub fn not_in_time() -> ApiError {
    ApiError::new(
        Reason::RequestTimedOut,
        "the batch was not acknowledged in time: it may have been stored, or may yet be",
    )
}
