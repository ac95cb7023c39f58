//! Making a consumer.

use std::sync::{Arc, Mutex};

use futures::task::AtomicWaker;
use highwater_proto::boxed;
use tokio::sync::Notify;

use super::assigned::AssignedPartitions;
use super::batches::BatchConsumer;
use super::core::{Core, OffsetReset, Rules};
use super::task::Task;
use super::{Assignment, Consumer, Shared, Skipped};
use crate::cluster::Cluster;
use crate::group::GroupConsumerBuilder;
use crate::metadata::Topic;
use crate::{Error, Isolation, StartOffset};

/// Sets up a [`Consumer`], or with [`ConsumerBuilder::group`] a
/// [`GroupConsumer`](crate::GroupConsumer). Made by
/// [`Client::consumer`](crate::Client::consumer).
///
/// ```no_run
/// # use highwater_client::{Client, Error, StartOffset};
/// # async fn example(client: Client) -> Result<(), Error> {
/// let new_orders = client.consumer().topic("orders", StartOffset::Latest).build().await?;
/// let replay = client.consumer().assign("orders", 3, StartOffset::at(1_000)).build().await?;
/// let member = client.consumer().group("billing").topics(["orders"]).build().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[must_use]
pub struct ConsumerBuilder {
    cluster: Arc<Cluster>,
    assignments: Vec<Assignment>,
    rules: Rules,
    /// Topics that are read whole, and where to start in the partitions that they have.
    topics: Vec<(String, StartOffset)>,
    /// Topics whose unassigned partitions are read too.
    followed: Vec<String>,
    rack: Option<Arc<str>>,
    max_decompressed_bytes: usize,
    skipped: Option<Skipped>,
    isolation: Isolation,
    reports_end: bool,
}

impl std::fmt::Debug for ConsumerBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsumerBuilder")
            .field("assignments", &self.assignments)
            .field("rules", &self.rules)
            .finish_non_exhaustive()
    }
}

impl ConsumerBuilder {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        let rules = Rules {
            buffer_bytes: 32 << 20,
            partition_buffer_bytes: 16 << 20,
            partition_fetch_bytes: 1 << 20,
            reset: OffsetReset::default(),
            skips_deleted: false,
            backoff: cluster.settings.backoff,
        };
        Self {
            cluster,
            assignments: Vec::new(),
            rules,
            topics: Vec::new(),
            followed: Vec::new(),
            rack: None,
            max_decompressed_bytes: 64 << 20,
            skipped: None,
            isolation: Isolation::Committed,
            reports_end: false,
        }
    }

    /// Adds a partition to read.
    pub fn assign(mut self, topic: &str, partition: u32, start: StartOffset) -> Self {
        self.assignments.push(Assignment {
            topic: topic.to_owned(),
            partition,
            start,
        });
        self
    }

    /// Adds a topic to read completely: its present partitions from `start` on, and partitions that
    /// are added later from their first record. With [`StartOffset::Latest`], the consumer receives
    /// every record stored from now on.
    pub fn topic(mut self, name: &str, start: StartOffset) -> Self {
        self.topics.push((name.to_owned(), start));
        self
    }

    /// Also reads partitions that are added to a topic later, from their first record. This
    /// completes [`ConsumerBuilder::assign`] for a program that starts each present partition at
    /// its own offset; otherwise [`ConsumerBuilder::topic`] is simpler.
    pub fn follow(mut self, topic: &str) -> Self {
        self.followed.push(topic.to_owned());
        self
    }

    /// Reads as a member of a consumer group, which distributes partitions among its members and
    /// keeps their offsets. Topics are named on the returned builder; partitions and topics added
    /// to this one are ignored.
    pub fn group(mut self, id: &str) -> GroupConsumerBuilder {
        self.assignments.clear();
        self.topics.clear();
        self.followed.clear();
        let (cluster, reset) = (Arc::clone(&self.cluster), self.rules.reset);
        let rack = self.rack.clone();
        GroupConsumerBuilder::new(self, cluster, id, rack.as_deref(), reset)
    }

    /// Where a group starts in a topic for which it has no committed offset.
    /// [`OffsetReset::Earliest`] unless set.
    pub fn offset_reset(mut self, reset: OffsetReset) -> Self {
        self.rules.reset = reset;
        self
    }

    /// Continues at the first record that is left if retention or a trim has deleted the next ones
    /// to read, and reports that as an [event](crate::ProblemKind::OffsetReset).
    /// Without this, the consumer returns an error with the reason `OFFSET_OUT_OF_RANGE`, and stops
    /// reading the partition until a seek.
    pub fn skip_deleted(mut self) -> Self {
        self.rules.skips_deleted = true;
        self
    }

    /// Reads from a replica in this rack if there is one, and otherwise from the leader. That saves
    /// traffic between racks; records arrive slightly later, once the replica knows that they are
    /// committed. Unless set, all reads go to leaders.
    pub fn rack(mut self, rack: &str) -> Self {
        self.rack = Some(rack.into());
        self
    }

    /// How many bytes of batches are fetched ahead in total; 32 MiB unless set. One batch may
    /// exceed it. If [`Consumer::process_by_key`] holds up some partitions, up to twice as much is
    /// kept, so that others continue, plus [`ConsumerBuilder::partition_fetch_bytes`] for each.
    pub fn buffer_bytes(mut self, bytes: u32) -> Self {
        self.rules.buffer_bytes = bytes;
        self
    }

    /// How many of these bytes one partition may use; 16 MiB unless set. One batch may exceed it.
    /// Further records of a busy or slowly handled partition wait on its broker, while other
    /// partitions continue. Up to half of this may be in flight in addition.
    pub fn partition_buffer_bytes(mut self, bytes: u32) -> Self {
        self.rules.partition_buffer_bytes = bytes;
        self
    }

    /// How many bytes of one partition a broker sends in one message; 1 MiB unless set. One batch
    /// may exceed it. With smaller messages, partitions take turns more often. Kafka calls this
    /// `max.partition.fetch.bytes`.
    pub fn partition_fetch_bytes(mut self, bytes: u32) -> Self {
        self.rules.partition_fetch_bytes = bytes;
        self
    }

    /// How many bytes a batch may take after decompression; 64 MiB unless set. A larger one is
    /// reported as
    /// [`Error::BadBatch`].
    pub fn max_decompressed_bytes(mut self, bytes: usize) -> Self {
        self.max_decompressed_bytes = bytes;
        self
    }

    /// Skips batches that cannot be read, and calls `report` with an [`Error::BadBatch`] for each.
    /// Without this, the consumer returns the error and stops reading the partition. Skipped
    /// records count as received, so groups commit them. They stay in the partition.
    ///
    /// ```no_run
    /// # async fn read(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
    /// let consumer = client.consumer().skip_unreadable(|error| eprintln!("lost: {error}"));
    /// let mut consumer = consumer.group("billing").topics(["orders"]).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn skip_unreadable(mut self, report: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.skipped = Some(Arc::new(report));
        self
    }

    /// Which records of transactions are received; [`Isolation::Committed`] unless set.
    pub fn isolation(mut self, isolation: Isolation) -> Self {
        self.isolation = isolation;
        self
    }

    /// Makes a consumer that returns whole batches, and says when a partition is read to its end.
    ///
    /// # Errors
    /// As [`ConsumerBuilder::build`].
    pub async fn build_batches(mut self) -> Result<BatchConsumer, Error> {
        self.reports_end = true;
        self.build().await.map(BatchConsumer)
    }

    /// Makes the consumer, which starts to fetch records. Must be called inside a Tokio runtime,
    /// which then runs it.
    ///
    /// # Errors
    /// [`Error::Config`] names a setting that is out of range; `UNKNOWN_TOPIC_OR_PARTITION`.
    #[boxed]
    pub async fn build(mut self) -> Result<Consumer, Error> {
        for (name, bytes) in [
            ("buffer_bytes", self.rules.buffer_bytes),
            ("partition_buffer_bytes", self.rules.partition_buffer_bytes),
            ("partition_fetch_bytes", self.rules.partition_fetch_bytes),
        ] {
            if bytes == 0 {
                return Err(Error::config(name, "must not be 0"));
            }
        }
        let mut core = Core::new(self.rules, Box::new(crate::random::number));
        if let Some(rack) = self.rack {
            core.stand_in(rack);
        }
        let shared = Arc::new(Shared {
            core: Mutex::new(core),
            isolation: self.isolation,
            reports_end: self.reports_end,
            wake: Notify::new(),
            arrived: AtomicWaker::new(),
            is_closed: false.into(),
        });
        let task = Task::new(Arc::clone(&shared), Arc::clone(&self.cluster));
        let mut consumer = Consumer {
            shared,
            cluster: self.cluster,
            assigned: AssignedPartitions::default(),
            begun: Vec::new(),
            max_decompressed_bytes: self.max_decompressed_bytes,
            skipped: self.skipped,
            ends: None,
            warns_if_empty: true,
            _task: task.spawn()?,
        };
        for (topic, start) in self.topics {
            let names = std::slice::from_ref(&topic);
            // Wait for a newly created topic; the partition count must be current.
            consumer.cluster.topic(&topic).await?;
            let metadata = consumer.cluster.refresh(names).await?;
            let partitions = metadata.topic(&topic).map_or(0, Topic::partitions);
            let assigned = (0..partitions).map(|partition| Assignment {
                topic: topic.clone(),
                partition,
                start,
            });
            self.assignments.extend(assigned);
            self.followed.push(topic);
        }
        consumer.assign(self.assignments).await?;
        for topic in self.followed {
            let id = consumer.cluster.topic(&topic).await?.id;
            consumer.shared.core().follow(topic.into(), id);
            consumer.shared.learn(&consumer.cluster);
            consumer.shared.wake.notify_one();
        }
        Ok(consumer)
    }
}
