//! Copies the dead records of a queue to its group's dead-letter topic, beside the deliveries.
//!
//! A batch takes two errands, and a step after each. The first chooses its records, and the step
//! logs them with the producer's id and sequence. The second appends it, and the step finishes the
//! records. After a failure at any point the same batch is sent again, and is stored once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use highwater_machines::HostedPartition;
use highwater_partition::PartitionRole;
use highwater_partition::queue::{Courier, Draft, Queue, Status};
use highwater_proto::batch::{BatchBuilder, Compression, Header, NewRecord, ProducerStamp, Record};
use highwater_proto::queue::DEAD_LETTER_PREFIX;
use highwater_proto::{
    ApiError, PartitionIndex, ProducerEpoch, ProducerId, Reason, Sequence, TopicIdPartition,
};
use highwater_storage::Offset;
use highwater_storage::mutex::lock;
use highwater_topic::{ShareConfig, Validation};
use tokio::time::sleep;
use tracing::warn;

use super::stock::{Purpose, Stock};
use super::{FeederId, Queues, feeder_id};
use crate::isolation::Isolation;

/// The most records of a batch, and the bytes from which it takes no further one.
const LETTERS_AT_ONCE: usize = 500;
const BATCH_BYTES: u64 = 256 << 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// With more, a broker forgets its couriers. That costs each queue a producer id.
const MAX_OWN_COURIERS: usize = 1 << 16;

/// The producer id that this broker has drawn for each queue, with its term as the leader.
pub(super) type OwnCouriers = Mutex<HashMap<FeederId, (PartitionRole, ProducerId)>>;

/// The dead letters of one feeder. Dropping it ends the errand that is under way.
pub(super) struct Post {
    origin: Origin,
    errand: Option<BoxFuture<'static, Result<Report, ApiError>>>,
    report: Option<Report>,
    /// A courier whose sequence the target does not take, because its log has gone back.
    refused: Option<Arc<Courier>>,
    is_failing: bool,
}

/// What an errand has done, for the queue's next step.
enum Report {
    Addressed {
        before: Option<Arc<Courier>>,
        courier: Courier,
    },
    Posted(Arc<Courier>),
    Refused(Arc<Courier>),
}

/// The queue whose records are dead.
#[derive(Clone)]
struct Origin {
    queues: Arc<Queues>,
    here: Arc<HostedPartition>,
    group: Arc<str>,
}

/// The partition that takes them.
struct Target {
    partition: TopicIdPartition,
    max_batch_bytes: u64,
}

impl Post {
    pub(super) fn new(queues: Arc<Queues>, here: Arc<HostedPartition>, group: Arc<str>) -> Self {
        Self {
            origin: Origin {
                queues,
                here,
                group,
            },
            errand: None,
            report: None,
            refused: None,
            is_failing: false,
        }
    }

    /// Begins the next errand if the queue has dead records. `None`: it is not led here.
    pub(super) fn send(&mut self, queue: Option<&Queue>) {
        let Some(queue) = queue.filter(|queue| queue.dead().next().is_some()) else {
            self.errand = None;
            return self.note(None);
        };
        if self.errand.is_none() {
            let (origin, queue, refused) =
                (self.origin.clone(), queue.clone(), self.refused.clone());
            let pause = RETRY_PAUSE * u32::from(self.is_failing);
            let errand = tokio::spawn(async move {
                sleep(pause).await;
                origin.run(&queue, refused).await
            });
            let errand = tokio_util::task::AbortOnDropHandle::new(errand);
            let failed = |_| Err(highwater_cluster::unexpected());
            self.errand = Some(
                errand
                    .map(move |ended| ended.unwrap_or_else(failed))
                    .boxed(),
            );
        }
    }

    /// Waits until an errand has ended. It may be dropped at any time.
    pub(super) async fn returned(&mut self) {
        let Some(errand) = &mut self.errand else {
            return std::future::pending().await;
        };
        let ended = errand.await;
        self.errand = None;
        match ended {
            Ok(report) => self.report = Some(report),
            Err(error) => self.note(Some(error)),
        }
    }

    /// Tells the draft what the last errand has done.
    pub(super) fn report(&mut self, draft: &mut Draft<'_>) {
        // A feeder that always has calls never waits.
        self.returned().now_or_never();
        match self.report.take() {
            Some(Report::Addressed { before, courier }) => draft.address(before.as_ref(), courier),
            Some(Report::Posted(courier)) => {
                draft.posted(&courier);
                self.note(None);
            }
            Some(Report::Refused(courier)) => self.refused = Some(courier),
            None => {}
        }
    }

    fn note(&mut self, error: Option<ApiError>) {
        let (Origin { here, group, .. }, was_failing) = (&self.origin, self.is_failing);
        self.is_failing = error.is_some();
        if let Some(error) = error.as_ref().filter(|_| !was_failing) {
            warn!(partition = ?here, %group, %error, "dead letters cannot be written, and wait");
        }
        if was_failing || self.is_failing {
            (here.shared).set_dead_letter_error(group, error.map(|it| it.message));
        }
    }
}

impl Origin {
    async fn run(&self, queue: &Queue, refused: Option<Arc<Courier>>) -> Result<Report, ApiError> {
        let config = (self.queues.reader.partitions.cluster.image()).share_config(&self.group);
        let (target, before) = (self.target(&config)?, queue.courier().cloned());
        let is_usable = |it: &Arc<Courier>| it.target == target.partition && before != refused;
        let usable = before.clone().filter(is_usable);
        if let Some(courier) = usable.clone().filter(|it| !it.offsets.is_empty()) {
            return self.post(queue, courier, &config, &target).await;
        }
        let mut offsets = Vec::from_iter(queue.dead().take(LETTERS_AT_ONCE));
        let most = BATCH_BYTES.min(target.max_batch_bytes);
        let chosen = self.write(queue, &offsets, &config, most).await?;
        offsets.truncate(chosen.record_count() as usize);
        let (producer, sequence) = self.next_stamp(usable.as_deref()).await?;
        let courier = Courier {
            producer,
            target: target.partition,
            sequence,
            offsets,
        };
        Ok(Report::Addressed { before, courier })
    }

    /// A courier of an earlier term gets no new batch. The log may have gone back since, and the
    /// target would take a sequence that it has seen for a retry.
    async fn next_stamp(&self, last: Option<&Courier>) -> Result<(ProducerId, Sequence), ApiError> {
        let (id, role) = (feeder_id(&self.here, &self.group), self.here.shared.role());
        let own = lock(&self.queues.couriers).get(&id).copied();
        if let Some(last) = last.filter(|last| own == Some((role, last.producer))) {
            return Ok((last.producer, last.sequence));
        }
        let producer = self.queues.producer_ids.next().await?;
        let mut couriers = lock(&self.queues.couriers);
        if couriers.len() >= MAX_OWN_COURIERS {
            couriers.clear();
        }
        couriers.insert(id, (role, producer));
        Ok((producer, Sequence(0)))
    }

    async fn post(
        &self,
        queue: &Queue,
        courier: Arc<Courier>,
        config: &Arc<ShareConfig>,
        target: &Target,
    ) -> Result<Report, ApiError> {
        let mut letters = self
            .write(queue, &courier.offsets, config, u64::MAX)
            .await?;
        let stamp = ProducerStamp {
            id: courier.producer,
            epoch: ProducerEpoch(0),
            sequence: courier.sequence,
        };
        // The record may have fitted its own topic only compressed. Every reader knows gzip.
        let codec = match letters.batch_bytes() as u64 > target.max_batch_bytes {
            true => Compression::Gzip,
            false => Compression::None,
        };
        let finishing = self
            .queues
            .reader
            .reads
            .run(move || letters.finish(codec, Some(stamp)));
        let batch = finishing.await?.map_err(|error| ApiError::from(&error))?;
        match self.queues.leaders.append(courier.target, &batch).await {
            Ok(()) => Ok(Report::Posted(courier)),
            Err(error) if error.reason == Reason::OutOfOrderSequenceNumber => {
                Ok(Report::Refused(courier))
            }
            Err(error) => Err(error),
        }
    }

    fn target(&self, config: &ShareConfig) -> Result<Target, ApiError> {
        let image = self.queues.reader.partitions.cluster.image();
        let name = config.dead_letter_topic.as_deref().unwrap_or_default();
        let unusable = |problem: &str| {
            let message = format!("the dead-letter topic {name} {problem}");
            Err(ApiError::new(Reason::InvalidConfig, message))
        };
        let Some(topic) = image.topic_named(name).filter(|it| !it.is_internal()) else {
            return unusable(
                "does not exist: create it with errors.deadletterqueue.group.enable=true",
            );
        };
        if topic.id == self.here.topic.id {
            return unusable("is the topic that the records come from: name another");
        } else if !topic.config.takes_dead_letters {
            return unusable("takes none: set its errors.deadletterqueue.group.enable to true");
        } else if topic.config.validation() != Validation::None || topic.config.owner.is_some() {
            return unusable("validates its records, or belongs to an app: name another");
        }
        let partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        Ok(Target {
            partition: TopicIdPartition {
                topic: topic.id,
                index: PartitionIndex(self.here.index.0 % partitions.max(1)),
            },
            max_batch_bytes: topic.config.max_message_bytes,
        })
    }

    /// The letters for the first of `offsets` that fit into `most` bytes, and one at least.
    async fn write(
        &self,
        queue: &Queue,
        offsets: &[Offset],
        config: &Arc<ShareConfig>,
        most: u64,
    ) -> Result<BatchBuilder, ApiError> {
        // Nothing depends on it, so a clock in doubt will do.
        let timestamp_ms = self.queues.clock.now_ms();
        let (mut batch, mut stock) = (BatchBuilder::new(), None);
        for offset in offsets {
            let record = match config.copies_dead_records {
                true => self.read(&mut stock, *offset, config).await?,
                false => None,
            };
            let headers = self.headers(queue, *offset, record.as_ref());
            let letter = NewRecord {
                timestamp_ms,
                key: record.as_ref().and_then(|it| it.key.as_deref()),
                value: record.as_ref().and_then(|it| it.value.as_deref()),
                headers: &headers,
            };
            if !batch.is_empty() && batch.batch_bytes_with(&letter) as u64 > most {
                break;
            }
            batch.append(&letter).map_err(|it| ApiError::from(&it))?;
        }
        Ok(batch)
    }

    /// `None` if retention or compaction has removed the record.
    async fn read(
        &self,
        stock: &mut Option<Stock>,
        offset: Offset,
        config: &Arc<ShareConfig>,
    ) -> Result<Option<Record>, ApiError> {
        let purpose = Purpose {
            config: Arc::clone(config),
            isolation: Isolation::Uncommitted,
            decodes: true,
        };
        if (stock.as_ref()).is_none_or(|it| it.shelf(offset, &purpose).is_none()) {
            let (reader, offsets) = (
                &self.queues.reader,
                offset..self.here.shared.high_watermark(),
            );
            *stock = None;
            *stock = Stock::read(reader, &self.here, offsets, purpose.clone()).await?;
        }
        let Some(shelf) = stock.as_ref().and_then(|it| it.shelf(offset, &purpose)) else {
            let message = "the record is being loaded from object storage";
            let loading = ApiError::new(Reason::OffsetNotAvailable, message);
            return if offset < self.here.log.start() {
                Ok(None)
            } else {
                Err(loading)
            };
        };
        let at = (shelf.records).binary_search_by_key(&offset.0, |it| it.offset.0);
        Ok(at.ok().map(|at| shelf.records[at].clone()))
    }

    /// The record's own headers without those of an earlier death, and where it comes from.
    fn headers(&self, queue: &Queue, offset: Offset, record: Option<&Record>) -> Vec<Header> {
        let state = queue.state_of(offset);
        let message = match state.map(|it| &it.status) {
            Some(Status::Dead(message)) => message,
            _ => "removed from the log",
        };
        let facts = [
            ("topic", self.here.topic.name.clone()),
            ("partition", self.here.index.to_string()),
            ("offset", offset.to_string()),
            ("group", self.group.to_string()),
            (
                "delivery.count",
                state.map_or(0, |it| it.deliveries).to_string(),
            ),
            ("message", message.to_owned()),
        ];
        let own = record.into_iter().flat_map(|it| it.headers.iter());
        let own = own.filter(|header| !header.key.starts_with(DEAD_LETTER_PREFIX));
        let room = highwater_proto::batch::MAX_HEADERS as usize - facts.len();
        let facts = facts.map(|(name, value)| Header {
            key: format!("{DEAD_LETTER_PREFIX}{name}"),
            value: Some(Bytes::from(value)),
        });
        own.take(room).chain(facts).collect()
    }
}
