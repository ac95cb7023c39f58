//! Sending records.

mod accumulator;
mod builder;
mod core;
mod failures;
mod gathering;
mod look_up;
mod outcome;
mod partitioner;
mod pipeline;
mod plan;
mod queue;
mod task;
mod transactional;

use std::borrow::Cow;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use highwater_proto::batch::{self, BatchBuilder, Header, Headers, NewRecord};
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

pub use self::builder::{Acks, ProducerBuilder};
use self::core::Core;
pub(crate) use self::core::no_such_partition;
use self::failures::Report;
pub use self::outcome::{Delivery, RecordMetadata};
pub use self::partitioner::partition_of_key;
pub(crate) use self::pipeline::Identity;
use self::plan::{NotAppended, Resolutions};
use self::queue::Queue;
use crate::cluster::Cluster;
use crate::monitor::{Buffer, Monitor};
use crate::{ConsumedRecord, Error, Problem, ProblemKind, Reason};

/// A record to send, borrowed from the caller: its bytes are copied once, into the batch.
///
/// ```
/// # use highwater_client::Record;
/// let record = Record::to("flights").key("AA").value("EWR,IAH");
/// ```
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Record<'a> {
    topic: &'a str,
    partition: Option<u32>,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    copied_headers: Option<&'a Headers>,
    headers: &'a [Header],
    timestamp_ms: Option<i64>,
}

impl<'a> Record<'a> {
    /// A record for a topic, with neither key nor value yet.
    pub fn to(topic: &'a str) -> Self {
        Self {
            topic,
            partition: None,
            key: None,
            value: None,
            copied_headers: None,
            headers: &[],
            timestamp_ms: None,
        }
    }

    /// Takes the key, value, headers and timestamp of a record that was received.
    ///
    /// ```
    /// # use highwater_client::{ConsumedRecord, Record};
    /// # fn example(received: ConsumedRecord) {
    /// let copy = Record::to("orders-copy").copy_of(&received);
    /// # }
    /// ```
    pub fn copy_of(mut self, record: &'a ConsumedRecord) -> Self {
        self.key = record.key.as_deref();
        self.value = record.value.as_deref();
        self.copied_headers = Some(&record.headers);
        self.timestamp_ms = Some(record.timestamp_ms).filter(|time| *time >= 0);
        self
    }

    /// Sets the partition. Without it, records with equal keys go to the partition that Kafka's
    /// clients choose. Records without a key fill a batch of one partition at a time.
    pub fn partition(mut self, partition: u32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Sets the key.
    pub fn key<B: AsRef<[u8]> + ?Sized>(mut self, key: &'a B) -> Self {
        self.key = Some(key.as_ref());
        self
    }

    /// Sets the value.
    pub fn value<B: AsRef<[u8]> + ?Sized>(mut self, value: &'a B) -> Self {
        self.value = Some(value.as_ref());
        self
    }

    /// Sets the headers. They follow those taken by [`Record::copy_of`].
    ///
    /// ```
    /// # use highwater_client::{Header, Record};
    /// let headers = [Header::new("trace", "4bf92f35")];
    /// let record = Record::to("orders").value("1250").headers(&headers);
    /// ```
    pub fn headers(mut self, headers: &'a [Header]) -> Self {
        self.headers = headers;
        self
    }

    /// Sets the time of the record, in milliseconds since 1970. Without it, the time of `send` is
    /// taken.
    pub fn timestamp_ms(mut self, timestamp_ms: i64) -> Self {
        self.timestamp_ms = Some(timestamp_ms);
        self
    }

    /// Its size in a batch of its own.
    fn bytes(&self) -> usize {
        BatchBuilder::new().batch_bytes_with(&NewRecord {
            timestamp_ms: 0,
            key: self.key,
            value: self.value,
            // A record with too many is refused when it is appended.
            headers: &self.all_headers().unwrap_or_default(),
        })
    }

    fn all_headers(&self) -> Result<Cow<'a, [Header]>, batch::Error> {
        let Some(copied) = self.copied_headers else {
            return Ok(Cow::Borrowed(self.headers));
        };
        let mut all = copied.try_to_vec()?;
        all.reserve_exact(self.headers.len());
        all.extend_from_slice(self.headers);
        Ok(Cow::Owned(all))
    }
}

/// What callers of `send` and the task that talks to brokers share.
struct Shared {
    core: Mutex<Core>,
    /// There may be something new to do for the task.
    wake: Notify,
    /// Signals that buffer space may be free.
    room: Notify,
    queue: Queue,
    monitor: Arc<Monitor>,
}

impl Shared {
    fn new(core: Core, monitor: &Arc<Monitor>) -> Arc<Self> {
        let shared = Arc::new(Self {
            core: Mutex::new(core),
            wake: Notify::new(),
            room: Notify::new(),
            queue: Queue::default(),
            monitor: Arc::clone(monitor),
        });
        monitor.add_buffer(Arc::downgrade(&shared));
        shared
    }

    fn core(&self) -> MutexGuard<'_, Core> {
        // A panic in the core is a bug, but its state is still needed to fail the batches.
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the core, then resolves what is finished, outside the lock.
    fn settle(&self, change: impl FnOnce(&mut Core) -> Resolutions) {
        let resolutions = change(&mut self.core());
        self.resolve(resolutions);
    }

    fn resolve(&self, resolutions: Resolutions) {
        if resolutions.is_empty() {
            return;
        }
        let (monitor, (acknowledged, failed)) = (&self.monitor, resolutions.records());
        monitor
            .records_acknowledged
            .fetch_add(acknowledged, Ordering::Relaxed);
        monitor.records_failed.fetch_add(failed, Ordering::Relaxed);
        resolutions.resolve();
        self.room.notify_waiters();
    }

    /// Closes the producer, and fails all records that are not acknowledged.
    fn abandon(&self) {
        let mut records = 0;
        self.settle(|core| {
            let before = core.failed_records();
            let resolutions = core.close(Error::Closed);
            records = core.failed_records() - before;
            resolutions
        });
        if records > 0 {
            let message = format!(
                "it was dropped, or its runtime ended, with {records} unacknowledged records, \
                 which may not be stored; call `close` or `flush` first"
            );
            let kind = ProblemKind::RecordsAbandoned;
            self.monitor.report(Problem::new(
                kind,
                "producer",
                Reason::ShuttingDown,
                message,
            ));
        }
    }
}

impl Buffer for Shared {
    fn buffered_bytes(&self) -> usize {
        self.core().buffered_bytes()
    }
}

/// Ends the producer when its last clone is dropped.
struct Running {
    shared: Arc<Shared>,
    task: AbortOnDropHandle<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.shared.abandon();
    }
}

/// Sends records to topics, in batches, each record once.
///
/// ```no_run
/// # async fn example(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
/// use highwater_client::Record;
///
/// let producer = client.producer().build()?;
/// let mut deliveries = Vec::new();
/// for cents in ["1250", "399", "8000"] {
///     deliveries.push(producer.send(Record::to("orders").value(cents)).await?);
/// }
/// for delivery in deliveries {
///     println!("stored at offset {}", delivery.await?.offset);
/// }
/// producer.close().await
/// # }
/// ```
///
/// A record is acknowledged when it is on disk on a majority of its partition's replicas. The
/// producer numbers its batches, so brokers recognise a batch that is sent again: no record is lost
/// or stored twice when a connection breaks, a broker restarts or a leader moves, as long as that
/// ends within the delivery timeout. The records of a partition are stored in the order of their
/// `send` calls, except around a record that fails permanently. Both promises need idempotence,
/// which is on unless [`ProducerBuilder::enable_idempotence`] turns it off.
///
/// If a topic is deleted, its unacknowledged records fail. If it is created again immediately, they
/// go to the new topic.
///
/// Clones share one buffer and its connections, so a web service can keep a producer in its state.
/// Dropping the last clone abandons all records that are not acknowledged, with a warning. Call
/// [`Producer::close`] or [`Producer::shut_down`] first.
#[derive(Clone)]
pub struct Producer {
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
    running: Arc<Running>,
}

impl std::fmt::Debug for Producer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Producer").finish_non_exhaustive()
    }
}

impl Producer {
    /// Adds a record to a batch, and returns a future that waits for its acknowledgement.
    ///
    /// Waits while the buffer is full, which slows the program down to the speed of the cluster.
    /// Senders get space in arrival order. To send quickly, do not wait for each delivery before
    /// the next `send`.
    ///
    /// # Errors
    /// The topic or partition does not exist, the record is too large, or the producer is closed.
    /// Later failures come from the [`Delivery`] and from [`Producer::flush`].
    pub async fn send(&self, record: Record<'_>) -> Result<Delivery, Error> {
        loop {
            let mut appended = self.append_unless_others_wait(&record);
            if matches!(appended, Err(NotAppended::Full { .. })) {
                appended = self
                    .when_it_fits(record.bytes(), || self.append(&record))
                    .await;
            }
            match appended {
                Ok(delivery) => return Ok(delivery),
                Err(refusal) => self.overcome(refusal, record.topic).await?,
            }
        }
    }

    /// Sends a batch that the program has filled, without copying its records. The delivery
    /// gives the offset of the first one. Waits while the buffer is full.
    ///
    /// # Errors
    /// As [`Producer::send`]; the batch is empty.
    pub async fn send_batch(
        &self,
        topic: &str,
        partition: u32,
        mut batch: BatchBuilder,
    ) -> Result<Delivery, Error> {
        let (timestamp_ms, bytes) = (batch.first_timestamp_ms(), batch.batch_bytes());
        loop {
            let append = || {
                let outcome = self.shared.core().append_batch(
                    Instant::now(),
                    topic,
                    partition,
                    &mut batch,
                )?;
                self.shared.wake.notify_one();
                Ok(Delivery::new(outcome, 0, timestamp_ms))
            };
            match self.when_it_fits(bytes, append).await {
                Ok(delivery) => return Ok(delivery),
                Err(refusal) => self.overcome(refusal, topic).await?,
            }
        }
    }

    /// Like [`Producer::send`], but fails instead of waiting for buffer space. It waits only to
    /// look up a topic or a partition that the client does not know yet.
    ///
    /// ```no_run
    /// # use highwater_client::{Error, Producer, Record};
    /// /// A handler of a web service; returns the HTTP status.
    /// async fn post_order(producer: Producer, body: &[u8]) -> u16 {
    ///     let record = Record::to("orders").value(body);
    ///     match async { producer.try_send(record).await?.await }.await {
    ///         Ok(_) => 201,
    ///         Err(Error::BufferFull) => 503,
    ///         Err(_) => 500,
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Error::BufferFull`], and those of [`Producer::send`].
    pub async fn try_send(&self, record: Record<'_>) -> Result<Delivery, Error> {
        loop {
            match self.append_unless_others_wait(&record) {
                Ok(delivery) => return Ok(delivery),
                Err(refusal) => self.overcome(refusal, record.topic).await?,
            }
        }
    }

    fn append_unless_others_wait(&self, record: &Record<'_>) -> Result<Delivery, NotAppended> {
        let reserved = self.shared.queue.waiting_bytes();
        match reserved == 0 || reserved + record.bytes() <= self.shared.core().free_bytes() {
            true => self.append(record),
            false => Err(NotAppended::Full { completed: false }),
        }
    }

    async fn when_it_fits(
        &self,
        bytes: usize,
        mut append: impl FnMut() -> Result<Delivery, NotAppended>,
    ) -> Result<Delivery, NotAppended> {
        let attempts = async {
            loop {
                // Created before the attempt, so that no wake-up is missed.
                let room = self.shared.room.notified();
                match append() {
                    Err(NotAppended::Full { .. }) => room.await,
                    appended => return appended,
                }
            }
        };
        let is_empty = || self.buffered_bytes() == 0;
        self.shared.queue.in_turn(bytes, is_empty, attempts).await
    }

    fn append(&self, record: &Record<'_>) -> Result<Delivery, NotAppended> {
        let refused = |error| NotAppended::Failed(Box::new(Error::Record(Arc::new(error))));
        let headers = record.all_headers().map_err(refused)?;
        let new_record = NewRecord {
            timestamp_ms: record.timestamp_ms.unwrap_or_else(now_ms),
            key: record.key,
            value: record.value,
            headers: &headers,
        };
        let appended =
            self.shared
                .core()
                .append(Instant::now, record.topic, record.partition, &new_record);
        let wake = match &appended {
            Ok(appended) => appended.opened || appended.completed,
            Err(NotAppended::Full { completed }) => *completed,
            Err(_) => false,
        };
        if wake {
            self.shared.wake.notify_one();
        }
        let appended = appended?;
        Ok(Delivery::new(
            appended.outcome,
            appended.place,
            new_record.timestamp_ms,
        ))
    }

    /// Sends all batches without lingering, and waits until each record sent so far is acknowledged
    /// or has failed.
    ///
    /// # Errors
    /// The first failure of a record since the last flush, even if its [`Delivery`] has returned
    /// it too. So after `Ok` it is safe to commit the input of those records.
    pub async fn flush(&self) -> Result<(), Error> {
        self.drain(Report::Any).await
    }

    async fn drain(&self, report: Report) -> Result<(), Error> {
        let outcomes = self.shared.core().flush();
        self.shared.wake.notify_one();
        for outcome in outcomes {
            // Failures are reported once, below, including those of batches that were over before
            // this call.
            let _ = outcome.done().await;
        }
        match self.shared.core().take_failure(report) {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Flushes, and drops this clone. The producer stops if it was the last one.
    ///
    /// # Errors
    /// The first failure since the last flush that no [`Delivery`] has returned.
    pub async fn close(self) -> Result<(), Error> {
        self.drain(Report::Unseen).await
    }

    /// Stops the producer for all clones: further records are refused with [`Error::Closed`], and
    /// those sent so far are flushed.
    ///
    /// # Errors
    /// As [`Producer::close`].
    pub async fn shut_down(&self) -> Result<(), Error> {
        self.shared.core().refuse_records();
        self.shared.room.notify_waiters();
        let flushed = self.drain(Report::Unseen).await;
        self.running.task.abort();
        flushed
    }

    /// The size of all records that are not acknowledged yet, in bytes.
    #[must_use]
    pub fn buffered_bytes(&self) -> usize {
        self.shared.core().buffered_bytes()
    }
}

pub(crate) fn now_ms() -> i64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
    since_1970.map_or(0, |elapsed| {
        i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX)
    })
}
