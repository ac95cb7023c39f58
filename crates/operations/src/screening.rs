//! Screens compressed batches before they are appended: one unreadable batch would stop every
//! consumer.
//!
//! Small batches are checked inline, in microseconds ([`batch_intake`](super::batch_intake)). This
//! module handles the others: blocking threads decompress a few at a time. Later batches from the
//! same client to the same partition queue behind them to preserve order. Other traffic does not
//! wait.
//!
//! So do batches that their topic's `compression.type` gives another codec. The first batches of a
//! transaction in a partition wait in the same way, until the transaction's coordinator has
//! enlisted the partition.
//!
//! A topic may have its records validated against schemas. Their ids are checked inline, if the
//! batch is readable and this broker knows them. All else goes the same way as large batches. A
//! check of the data that turns out long begins again on other threads, so that no short one waits
//! for it.
//!
//! Screening 1 MB of JSON-like records takes about 0.5 to 1 ms of CPU with lz4, and 1.5 to 2 ms
//! with zstd.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use highwater_cluster::TransactionSteps;
use highwater_config::Config;
use highwater_consensus::{Acks, GroupId, Reply, Request, SenderId};
use highwater_coordinator::transaction::{Participants, Protocol};
use highwater_machines::{self as replica, GroupMachine, HostedPartition};
use highwater_net::budget::Charge;
use highwater_net::metrics::Metrics;
use highwater_partition::{self as partition, PartitionRole, Verification};
use highwater_proto::batch::{self, Records};
use highwater_proto::task::spawn_blocking;
use highwater_proto::{ApiError, ProducerEpoch, ProducerId};
use highwater_storage::mutex::lock;
use highwater_topic::{TopicConfig, Validation};
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

use super::batch_intake::{self, CheckedBatch};
use super::schemas::{Refusal, SchemaStore, Validator};
use super::timestamps;

/// Pairs of partition and producer whose enlistment one stream remembers.
const MAX_ENLISTED: usize = 16_384;
/// Maximum invalid records listed in the error for a batch.
pub(crate) const MAX_LISTED_RECORDS: usize = 64;

/// Decompressed bytes and time of a short validation, and the time of a long one.
const SHORT_BYTES: usize = 256 << 10;
const SHORT_TIME: Duration = Duration::from_millis(50);
const LONG_TIME: Duration = Duration::from_secs(20);
/// Long validations at once.
const LONG_THREADS: usize = 2;

/// A batch on its way to its partition.
#[derive(Debug)]
pub struct Sending {
    pub partition: Arc<HostedPartition>,
    pub topic: Arc<TopicConfig>,
    pub checked: CheckedBatch,
    pub acks: Acks,
    pub reply: Reply<GroupMachine>,
    /// The memory of its message, held even if its client has stopped waiting.
    pub charge: Option<Arc<Charge>>,
}

/// Screens batches.
pub struct Screening {
    pub(super) steps: TransactionSteps,
    /// Permits for the threads that decompress.
    pub threads: Arc<Semaphore>,
    long_threads: Arc<Semaphore>,
    schemas: Arc<SchemaStore>,
    limits: batch::Limits,
    max_decompressed_bytes: usize,
    metrics: Arc<Metrics>,
    lanes: TaskTracker,
}

/// The batches of one stream or request that wait behind batches being screened, by partition.
#[derive(Clone, Debug, Default)]
pub struct Lanes {
    held: Arc<Mutex<Held>>,
    sender: SenderId,
}

#[derive(Debug, Default)]
struct Held {
    waiting: HashMap<GroupId, VecDeque<Sending>>,
    /// The last transaction in which a coordinator has enlisted the partition.
    enlisted: HashMap<(GroupId, ProducerId), Enlisted>,
}

#[derive(Debug)]
struct Enlisted {
    epoch: ProducerEpoch,
    number: u64,
    /// That of the partition when the coordinator was asked.
    role: PartitionRole,
}

impl Screening {
    pub fn new(
        config: &Config,
        steps: TransactionSteps,
        schemas: Arc<SchemaStore>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            threads: Arc::new(Semaphore::new(config.produce.check_threads)),
            long_threads: Arc::new(Semaphore::new(LONG_THREADS)),
            limits: batch_intake::limits(&config.requests, &config.produce),
            max_decompressed_bytes: batch_intake::max_decompressed_bytes(config),
            metrics,
            steps,
            schemas,
            lanes: TaskTracker::new(),
        })
    }

    /// Hands a batch to its partition, after those that were sent to it before by the same `lanes`.
    /// It is refused if no consumer could read it.
    pub fn send(self: &Arc<Self>, lanes: &Lanes, mut sending: Sending) {
        if sending.is_ready()
            && let Err(error) = sending.check_for_topic(self.max_decompressed_bytes)
        {
            return sending.reply.answer(Err(error));
        }
        let is_ready = sending.is_ready() && self.passes_at_once(&mut sending);
        let group = sending.partition.group;
        let mut held = lanes.held();
        if let Some(waiting) = held.waiting.get_mut(&group) {
            waiting.push_back(sending);
        } else if is_ready && !held.must_enlist(&sending) {
            drop(held);
            self.deliver(lanes, sending);
        } else {
            held.waiting.insert(group, VecDeque::from([sending]));
            drop(held);
            // The task answers each waiting batch, and ends after the last.
            let (screening, lanes) = (Arc::clone(self), lanes.clone());
            self.lanes
                .spawn(async move { screening.empty(&lanes, group).await });
        }
    }

    /// Checks a batch that may have gaps, with all its records.
    pub(super) async fn check_with_gaps(&self, batch: Bytes) -> Result<CheckedBatch, ApiError> {
        let (limits, most) = (self.limits.clone(), self.max_decompressed_bytes);
        let checking = on_thread(&self.threads, move || {
            batch_intake::check_with_gaps(batch, &limits, most)
        });
        checking
            .await
            .unwrap_or_else(|| Err(highwater_cluster::unexpected()))
    }

    /// The records whose timestamps the topic refuses; none if they are too many to list.
    pub(super) async fn mistimed_records(
        &self,
        topic: Arc<TopicConfig>,
        batch: Bytes,
        now_ms: i64,
    ) -> Box<[u64]> {
        let most = self.max_decompressed_bytes;
        let listing = on_thread(&self.threads, move || {
            let all = timestamps::out_of_bounds(&topic, batch, now_ms, most);
            all.take(MAX_LISTED_RECORDS + 1).collect::<Vec<_>>()
        });
        match listing.await {
            Some(all) if all.len() <= MAX_LISTED_RECORDS => all.into(),
            _ => Box::default(),
        }
    }

    /// Sends a partition's waiting batches, and releases the lane when it is empty.
    async fn empty(&self, lanes: &Lanes, group: GroupId) {
        while let Some(mut sending) = lanes.next(group) {
            if let Err(error) = self.enlist(lanes, &mut sending).await {
                sending
                    .reply
                    .answer(Err(replica::Error::Enlistment(Box::new(error))));
                continue;
            }
            if sending.is_ready() && self.passes_at_once(&mut sending) {
                self.deliver(lanes, sending);
                continue;
            }
            match self.screen(sending).await {
                Some((sending, Ok(()))) => self.deliver(lanes, sending),
                Some((sending, Err(error))) => sending.reply.answer(Err(error)),
                // Only a panic, which has been logged: the reply was dropped, and so answered.
                None => {}
            }
        }
    }

    /// Whether a readable batch needs no validation, or passes one that takes no time.
    fn passes_at_once(&self, sending: &mut Sending) -> bool {
        match sending.topic.validation() {
            Validation::None => true,
            Validation::Id if self.schemas.is_recent() && !sending.topic.has_record_subjects() => {
                let most = sending.checked.inline_limit(self.max_decompressed_bytes);
                let validator = sending.validator(&self.schemas, SHORT_TIME);
                let read = most.map(|most| sending.read(validator, &self.limits, most));
                matches!(read, Some(Ok(Ok(()))))
            }
            _ => false,
        }
    }

    /// Checks a batch on a thread. If it names a schema that is not known here, asks for news of
    /// the registry, and checks it again.
    async fn screen(&self, mut sending: Sending) -> Option<(Sending, Result<(), replica::Error>)> {
        let (validation, mut refreshed) = (sending.topic.validation(), None);
        if validation != Validation::None && !self.schemas.is_recent() {
            refreshed = Some(self.schemas.refresh().await);
        }
        let is_full = validation == Validation::Full;
        let mut is_short = is_full && sending.checked.batch.len() <= SHORT_BYTES;
        loop {
            let (schemas, limits) = (Arc::clone(&self.schemas), self.limits.clone());
            let most = self.max_decompressed_bytes;
            let (threads, most, time) = match (is_short, is_full) {
                (true, _) => (&self.threads, most.min(SHORT_BYTES), SHORT_TIME),
                (_, true) => (&self.long_threads, most, LONG_TIME),
                _ => (&self.threads, most, LONG_TIME),
            };
            let checking = on_thread(threads, move || {
                let checked = sending.check(sending.validator(&schemas, time), &limits, most);
                (sending, checked)
            });
            let checked;
            (sending, checked) = checking.await?;
            let (error, records) = match (checked, &refreshed) {
                (Err(replica::Error::Batch(batch::Error::DecompressedTooLarge { .. })), _)
                | (
                    Ok(Err(Refusal {
                        is_for_time: true, ..
                    })),
                    _,
                ) if is_short => {
                    is_short = false;
                    continue;
                }
                (Ok(Err(refusal)), None) if refusal.is_for_unknown_schema => {
                    refreshed = Some(self.schemas.refresh().await);
                    continue;
                }
                (Ok(Err(refusal)), Some(Err(unavailable))) if refusal.is_for_unknown_schema => {
                    (Box::new(unavailable.clone()), Box::default())
                }
                (Ok(Err(refusal)), _) => (refusal.error, refusal.records.into()),
                (checked, _) => return Some((sending, checked.map(drop))),
            };
            return Some((sending, Err(replica::Error::Schema { error, records })));
        }
    }

    /// Asks the coordinator of the batch's transaction, if that is needed.
    async fn enlist(&self, lanes: &Lanes, sending: &mut Sending) -> Result<(), ApiError> {
        let is_needed = lanes.held().must_enlist(sending);
        let Some(of) = sending.checked.transaction.as_mut().filter(|_| is_needed) else {
            return Ok(());
        };
        let added = Participants::partition(sending.partition.id());
        let (role, client) = (sending.partition.shared.role(), of.client.as_ref());
        let enlisting = (self.steps).enlist(&of.owner, of.producer, &added, of.protocol, client);
        let (number, epoch) = (enlisting.await?, of.producer.epoch);
        of.number = Some(number);
        let enlisted = &mut lanes.held().enlisted;
        if enlisted.len() >= MAX_ENLISTED {
            enlisted.clear();
        }
        let key = (sending.partition.group, of.producer.id);
        enlisted.insert(
            key,
            Enlisted {
                epoch,
                number,
                role,
            },
        );
        Ok(())
    }

    fn deliver(&self, lanes: &Lanes, sending: Sending) {
        let Sending {
            partition,
            checked:
                CheckedBatch {
                    batch,
                    header,
                    first_sequence,
                    transaction,
                    expected_offset,
                    ..
                },
            acks,
            reply,
            charge,
            ..
        } = sending;
        let bytes = batch.len();
        self.metrics.records.produced(header.record_count, bytes);
        let command = match expected_offset {
            Some(offset) => partition::Command::ProduceAt {
                batch,
                header,
                offset,
            },
            None => partition::Command::Produce {
                batch,
                header,
                first_sequence,
                transaction: transaction.and_then(|enlistment| {
                    Some(Verification {
                        number: enlistment.number?,
                        shares_epoch: enlistment.protocol == Protocol::V1,
                    })
                }),
            },
        };
        partition.shards.send(Request {
            group: partition.group,
            command: replica::Command::Partition(command),
            bytes,
            sender: Some(lanes.sender),
            acks,
            reply,
        });
        // From here on the shard's mailbox counts the batch.
        drop(charge);
    }
}

/// Does work that decompresses, when one of `threads` is free. `None` after a panic.
async fn on_thread<T: Send + 'static>(
    threads: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    // The semaphore is never closed.
    let permit = Arc::clone(threads).acquire_owned().await;
    let working = spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    working.await.ok()
}

impl Held {
    /// An open transaction alone proves nothing: it may be the orphan of a parallel commit, or one
    /// whose end was written in another term and lost in a recovery.
    fn must_enlist(
        &self,
        Sending {
            partition, checked, ..
        }: &Sending,
    ) -> bool {
        let Some(enlistment) = checked
            .transaction
            .as_ref()
            .filter(|one| one.number.is_none())
        else {
            return false;
        };
        let producer = enlistment.producer;
        let open = partition.shared.transactions().open_of(producer.id);
        let last = self.enlisted.get(&(partition.group, producer.id));
        !open.zip(last).is_some_and(|(open, last)| {
            // Only an announced transaction can be followed by another of its epoch.
            let may_have_ended = open.number.is_some() && last.role != partition.shared.role();
            last.epoch == producer.epoch && open.may_be(producer, last.number) && !may_have_ended
        })
    }
}

impl Sending {
    /// Whether its records are known to be readable, and it has the codec of its topic.
    fn is_ready(&self) -> bool {
        self.checked.is_readable && self.checked.new_codec(self.topic.recompression).is_none()
    }

    fn validator(&self, schemas: &Arc<SchemaStore>, time: Duration) -> Option<Validator> {
        schemas.validator(&self.partition.topic.name, &self.topic, time)
    }

    /// Reads the records, and validates them if there is a validator.
    fn read(
        &mut self,
        mut validator: Option<Validator>,
        limits: &batch::Limits,
        max_decompressed_bytes: usize,
    ) -> Result<Result<(), Refusal>, batch::Error> {
        (self.checked).read(limits, max_decompressed_bytes, validator.as_mut())?;
        Ok(validator.map_or(Ok(()), Validator::finish))
    }

    /// All checks, and the change of codec. Blocks.
    fn check(
        &mut self,
        validator: Option<Validator>,
        limits: &batch::Limits,
        most: usize,
    ) -> Result<Result<(), Refusal>, replica::Error> {
        let validated = self.read(validator, limits, most);
        if let Err(refusal) = validated.map_err(replica::Error::Batch)? {
            return Ok(Err(refusal));
        }
        let recompressed = self.checked.recompress(self.topic.recompression, most);
        recompressed.map_err(replica::Error::Batch)?;
        self.check_for_topic(most).map(Ok)
    }

    /// Checks the records against the configs of their topic, and finds the timestamp that the
    /// partition needs for its own check. The batch must be readable.
    fn check_for_topic(&mut self, max_decompressed_bytes: usize) -> Result<(), replica::Error> {
        let headers = self.checked.check_headers(self.topic.max_message_bytes);
        headers.map_err(replica::Error::Batch)?;
        let CheckedBatch { batch, header, .. } = &mut self.checked;
        if let Some(least) =
            timestamps::least_if_bounded(&self.topic, batch, max_decompressed_bytes)
        {
            header.base_timestamp_ms = least;
        }
        self.check_keys(max_decompressed_bytes)
    }

    /// Refuses records without a key if the topic is compacted, and the positions of named
    /// producers that the sender may not write.
    fn check_keys(&self, max_decompressed_bytes: usize) -> Result<(), replica::Error> {
        let position_writer = self.checked.position_writer.as_ref();
        if !self.topic.cleanup.compact && position_writer.is_none() {
            return Ok(());
        }
        let batch = &self.checked.batch;
        let opened = Records::open(batch.clone(), max_decompressed_bytes.max(batch.len()));
        let mut records = opened.map_err(|bad| replica::Error::Batch(bad.source))?;
        let mut all = Vec::new();
        while all.len() <= MAX_LISTED_RECORDS
            && let Some(record) = records.next_keyed().map_err(replica::Error::Batch)?
        {
            if let Some(writer) = position_writer {
                let allowed = writer.check(record.key);
                allowed.map_err(|error| replica::Error::Forbidden(Box::new(error)))?;
            }
            if record.key.is_none() {
                all.push(record.offset.0);
            }
        }
        let Some(&record) = all.first() else {
            return Ok(());
        };
        // Clients treat a record that the list omits as valid.
        if all.len() > MAX_LISTED_RECORDS {
            all.clear();
        }
        Err(replica::Error::Partition(partition::Error::MissingKey {
            record,
            all,
        }))
    }
}

impl Lanes {
    /// A panic while the lock was held leaves the queues whole.
    fn held(&self) -> MutexGuard<'_, Held> {
        lock(&self.held)
    }

    /// The next batch that waits for a partition. If there is none, later ones need not wait any
    /// more.
    fn next(&self, group: GroupId) -> Option<Sending> {
        let held = &mut self.held().waiting;
        let next = held.get_mut(&group).and_then(VecDeque::pop_front);
        if next.is_none() {
            held.remove(&group);
        }
        next
    }
}
