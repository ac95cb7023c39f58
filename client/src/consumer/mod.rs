//! Reading records.

mod assigned;
mod batches;
mod broker_subscription;
mod builder;
mod by_key;
mod core;
mod end;
mod partition;
mod partition_quota;
mod plan;
mod prefetched;
mod receiving;
mod subscription;
mod task;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::task::AtomicWaker;
use highwater_proto::batch::{Headers, Records};
use highwater_proto::{Offset, TopicId};
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

use self::assigned::AssignedPartitions;
pub use self::batches::{BatchConsumer, BatchEvent};
pub use self::builder::ConsumerBuilder;
pub(crate) use self::by_key::RunningHandlers;
pub use self::by_key::{ByKey, Processed, ProcessingError};
use self::core::Core;
pub use self::core::OffsetReset;
use self::plan::Cursor;
use crate::cluster::Cluster;
use crate::metadata::Topic;
use crate::{Error, Isolation, StartOffset};

/// A record that a consumer received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition.
    pub partition: u32,
    /// Offset in the partition.
    pub offset: u64,
    /// When it was created, in milliseconds since 1970, or when it was stored, if the topic is
    /// configured so.
    pub timestamp_ms: i64,
    /// The key. `None` and an empty key are different.
    pub key: Option<Bytes>,
    /// The value. `None` and an empty value are different.
    pub value: Option<Bytes>,
    /// The headers, which are decoded when they are first used.
    pub headers: Headers,
}

/// A partition to read and where to start, for [`Consumer::assign`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: u32,
    /// Where to start.
    pub start: StartOffset,
}

/// What the consumer and the task that talks to brokers share.
struct Shared {
    core: Mutex<Core>,
    isolation: Isolation,
    /// Whether the consumer reports reaching the end of a partition.
    reports_end: bool,
    /// There may be something new to do for the task.
    wake: Notify,
    /// There may be something to receive.
    arrived: AtomicWaker,
    /// The task has ended, with its runtime.
    is_closed: AtomicBool,
}

impl Shared {
    fn core(&self) -> MutexGuard<'_, Core> {
        // The core is left consistent between its methods; one that panicked may have lost a batch
        // at worst.
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies fresh metadata. It is read under the core's lock, so it has every topic that was
    /// looked up for the core.
    fn learn(&self, cluster: &Cluster) {
        self.core().refreshed(&cluster.metadata());
        self.arrived.wake();
    }
}

/// A batch whose records are being received.
struct Begun {
    cursor: Cursor,
    topic: Arc<str>,
    partition: u32,
    from: Offset,
    records: Records,
    /// Whether [`Consumer::next_until_end`] has found that it reads past this batch.
    is_before_end: bool,
}

/// Reads chosen partitions, each in order.
///
/// ```no_run
/// # async fn example(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
/// use highwater_client::StartOffset;
///
/// // All partitions of a topic, from the first record that they hold.
/// let mut consumer = client.consumer().topic("orders", StartOffset::Earliest).build().await?;
/// loop {
///     let record = consumer.recv().await?;
///     println!("{}/{}: {:?}", record.partition, record.offset, record.value);
/// }
/// # }
/// ```
///
/// It keeps no offsets after the program ends; [`GroupConsumer`](crate::GroupConsumer) does, and
/// shares partitions with other processes. It is also a [`Stream`](futures::Stream) of records.
///
/// Brokers send batches ahead in the background, up to [`ConsumerBuilder::buffer_bytes`]. When a
/// broker restarts or a leader moves, reading continues exactly after the record received last.
///
/// # When a partition cannot be read
///
/// A permanent failure, such as a deleted topic or a damaged batch, is returned once. It ends the
/// reading of its partition until [`Consumer::seek`] or [`Consumer::assign`]; other partitions
/// continue. To continue after a damaged batch, seek to the end of [`Error::unreadable`], or let
/// [`ConsumerBuilder::skip_unreadable`] do so.
pub struct Consumer {
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
    assigned: AssignedPartitions,
    /// At most one open batch per partition. Several are open if the caller skips some partitions.
    begun: Vec<Begun>,
    max_decompressed_bytes: usize,
    /// If set, unreadable batches are skipped and reported to this callback.
    skipped: Option<Skipped>,
    /// The ends that [`Consumer::next_until_end`] has not reached yet.
    ends: Option<end::Ends>,
    /// Whether to warn when the program waits for records of no partition.
    pub(crate) warns_if_empty: bool,
    _task: AbortOnDropHandle<()>,
}

/// A record, or `None` after skipping offsets without records.
type Received = Result<Option<ConsumedRecord>, Error>;

/// The callback for a skipped batch.
type Skipped = Arc<dyn Fn(&Error) + Send + Sync>;

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").finish_non_exhaustive()
    }
}

impl Consumer {
    /// Replaces all partitions that are read, including those of whole topics.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`; [`Error::Config`] if a partition is listed twice. The consumer
    /// then keeps its partitions.
    pub async fn assign(&mut self, assignments: Vec<Assignment>) -> Result<(), Error> {
        let mut resolved: Vec<(Arc<str>, TopicId, u32, StartOffset)> = Vec::new();
        let mut assigned = AssignedPartitions::default();
        for assignment in assignments {
            let id = self.find(&assignment).await?;
            let topic: Arc<str> = assignment.topic.into();
            if assigned.place(&topic, assignment.partition).is_some() {
                let problem = format!("{topic} {} is listed twice", assignment.partition);
                return Err(Error::config("assignments", problem));
            }
            assigned.push(Arc::clone(&topic), assignment.partition);
            resolved.push((topic, id, assignment.partition, assignment.start));
        }
        self.begun.clear();
        self.ends = None;
        self.assigned = assigned;
        self.shared.core().assign(resolved);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// The id of the topic, if it has the partition.
    async fn find(&self, assignment: &Assignment) -> Result<TopicId, Error> {
        let topic = self.cluster.topic(&assignment.topic).await?;
        if assignment.partition < topic.partitions() {
            return Ok(topic.id);
        }
        let metadata = self
            .cluster
            .refresh(std::slice::from_ref(&assignment.topic))
            .await?;
        match metadata.topic(&assignment.topic) {
            Some(topic) if assignment.partition < topic.partitions() => Ok(topic.id),
            topic => Err(crate::producer::no_such_partition(
                &assignment.topic,
                assignment.partition,
                topic.map_or(0, Topic::partitions),
            )),
        }
    }

    /// Continues reading a partition from another position. A paused partition stays paused.
    ///
    /// # Errors
    /// [`Error::NotAssigned`].
    pub fn seek(&mut self, topic: &str, partition: u32, start: StartOffset) -> Result<(), Error> {
        let place = self.assigned_place(topic, partition)?;
        self.drop_begun_of(place);
        self.assigned[place].position = None;
        self.shared.core().start(place, start);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Adds a new or previously released partition. Other partitions are unaffected.
    pub(crate) fn add(
        &mut self,
        topic: &Arc<str>,
        id: TopicId,
        partition: u32,
        start: StartOffset,
    ) {
        let place = self
            .shared
            .core()
            .add(Arc::clone(topic), id, partition, start);
        self.drop_begun_of(place);
        self.assigned.set(place, Arc::clone(topic), partition);
        self.shared.wake.notify_one();
    }

    /// Stops reading a partition. Other partitions are unaffected.
    pub(crate) fn release(&mut self, topic: &str, partition: u32) {
        let Some(place) = self.assigned.place(topic, partition) else {
            return;
        };
        self.drop_begun_of(place);
        self.assigned[place].position = None;
        self.assigned[place].is_released = true;
        self.shared.core().release(place);
        self.shared.wake.notify_one();
    }

    /// Pauses a partition, if it is read at all.
    pub(crate) fn stop(&mut self, topic: &str, partition: u32) {
        if let Some(place) = self.assigned.place(topic, partition) {
            self.stop_place(place);
        }
    }

    /// Whether the partition's position has advanced since its start, past a record or a gap.
    pub(crate) fn has_received(&self, topic: &str, partition: u32) -> bool {
        let place = self.assigned.place(topic, partition);
        place.is_some_and(|place| self.assigned[place].position.is_some())
    }

    /// Stops reading a partition until [`Consumer::resume`]. No record is skipped.
    ///
    /// # Errors
    /// [`Error::NotAssigned`].
    pub fn pause(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let place = self.assigned_place(topic, partition)?;
        self.stop_place(place);
        Ok(())
    }

    fn stop_place(&mut self, place: usize) {
        self.drop_begun_of(place);
        let position = self.assigned[place].position;
        self.shared.core().pause(place, position);
        self.shared.wake.notify_one();
    }

    /// Continues reading a paused partition after the record received last, or from where
    /// [`Consumer::seek`] moved it.
    ///
    /// # Errors
    /// [`Error::NotAssigned`].
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let place = self.assigned_place(topic, partition)?;
        self.shared.core().resume(place);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// The offset at which reading continues: that of the next record, or one below it that holds
    /// no record. `None` if the partition is not assigned, or its start is still being looked up.
    #[must_use]
    pub fn position(&self, topic: &str, partition: u32) -> Option<Offset> {
        let place = self.assigned.place(topic, partition)?;
        let received = self.assigned[place].position;
        received.or_else(|| self.shared.core().started_at(place))
    }

    /// The bytes of the batches that it holds: those fetched ahead, and the open ones decompressed.
    /// A batch is fetched whole, so this can exceed [`ConsumerBuilder::buffer_bytes`].
    #[must_use]
    pub fn buffered_bytes(&self) -> u64 {
        let open = self.begun.iter().map(|batch| batch.records.body_bytes());
        self.shared.core().prefetched_bytes() + open.sum::<usize>() as u64
    }

    fn assigned_place(&self, topic: &str, partition: u32) -> Result<usize, Error> {
        let place = self.assigned.place(topic, partition);
        place.ok_or_else(|| Error::NotAssigned {
            topic: topic.into(),
            partition,
        })
    }

    fn drop_begun_of(&mut self, place: usize) {
        self.begun.retain(|batch| batch.cursor.place != place);
    }
}
