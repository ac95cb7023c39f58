//! A complete worker in one call: it handles records, retries failures, moves hopeless records to
//! another topic, and stops cleanly.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio_util::sync::CancellationToken;

use super::{GroupConsumer, GroupConsumerBuilder};
use crate::cluster::Cluster;
use crate::producer::{ProducerBuilder, now_ms};
use crate::{ConsumedRecord, Error, Header, ProcessingError, Producer, Record};

/// The longest wait between two tries of a record.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

type Boxed = Box<dyn std::error::Error + Send + Sync>;

/// The error with which the last attempt to handle a record failed.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct HandlerError(Boxed);

impl HandlerError {
    /// The error as the handler returned it.
    #[must_use]
    pub fn into_inner(self) -> Box<dyn std::error::Error + Send + Sync> {
        self.0
    }
}

impl<E> ProcessingError<E> {
    /// Makes this a standard error, which `?` accepts, if the handler's error is not one, such as
    /// an `anyhow::Error`, a boxed error or a string.
    ///
    /// ```no_run
    /// # use highwater_client::{GroupConsumer, ProcessingError};
    /// # async fn example(mut consumer: GroupConsumer) -> anyhow::Result<()> {
    /// let mut work = consumer.process_by_key(10, |record| async move { anyhow::Ok(()) });
    /// loop {
    ///     work.next().await.map_err(ProcessingError::boxed)?;
    /// }
    /// # }
    /// ```
    pub fn boxed(self) -> ProcessingError<HandlerError>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let boxed = self.filter_map(|error| Some(HandlerError(error.into())));
        boxed.expect("every error is kept")
    }

    /// Converts the handler's error, if this is one. `None` if `convert` discards it.
    fn filter_map<T>(self, convert: impl FnOnce(E) -> Option<T>) -> Option<ProcessingError<T>> {
        Some(match self {
            Self::Reading(error) => ProcessingError::Reading(error),
            Self::Handler {
                topic,
                partition,
                offset,
                source,
            } => ProcessingError::Handler {
                topic,
                partition,
                offset,
                source: convert(source)?,
            },
            Self::Panicked {
                topic,
                partition,
                offset,
            } => ProcessingError::Panicked {
                topic,
                partition,
                offset,
            },
            Self::HeldUp {
                topic,
                partition,
                offset,
            } => ProcessingError::HeldUp {
                topic,
                partition,
                offset,
            },
        })
    }
}

/// Handles the records of a consumer group until it is stopped. Made by
/// [`GroupConsumerBuilder::run`].
#[must_use = "nothing runs until `until` is waited for"]
pub struct Worker<H> {
    consumer: GroupConsumerBuilder,
    concurrency: usize,
    handler: H,
    retries: u32,
    first_wait: Duration,
    dead_letters: Option<String>,
}

impl<H> std::fmt::Debug for Worker<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker")
            .field("consumer", &self.consumer)
            .finish_non_exhaustive()
    }
}

impl GroupConsumerBuilder {
    /// Makes a worker that handles records until it is stopped: up to `concurrency` at a time, and
    /// records with the same key in order.
    ///
    /// This is [`GroupConsumer::process_by_key`] with retries, a dead-letter topic and a clean end.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use highwater_client::ConsumedRecord;
    /// # async fn work(
    /// #     client: highwater_client::Client,
    /// # ) -> Result<(), Box<dyn std::error::Error>> {
    /// let group = client.consumer().group("billing").topics(["orders"]);
    /// let billing = group.run(50, |order: ConsumedRecord| async move {
    ///     let text = std::str::from_utf8(order.value.as_deref().unwrap_or_default())?;
    ///     println!("{} cents", text.parse::<u64>()?);
    ///     Ok::<_, Box<dyn std::error::Error + Send + Sync>>(())
    /// });
    /// billing
    ///     .retry(5, Duration::from_millis(200))
    ///     .dead_letter("orders-failed")
    ///     .until(tokio::signal::ctrl_c())
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn run<H, F, E>(self, concurrency: usize, handler: H) -> Worker<H>
    where
        H: Fn(ConsumedRecord) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn std::error::Error + Send + Sync>> + 'static,
    {
        Worker {
            consumer: self,
            concurrency,
            handler,
            retries: 0,
            first_wait: Duration::ZERO,
            dead_letters: None,
        }
    }
}

impl<H, F, E> Worker<H>
where
    H: Fn(ConsumedRecord) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<Box<dyn std::error::Error + Send + Sync>> + 'static,
{
    /// Retries a failed record up to `times` times: first after `wait`, then after twice as long
    /// each time, at most a minute. Later records with its key wait. A handler that panics counts
    /// as failed. Without this call nothing is retried.
    pub fn retry(mut self, times: u32, wait: Duration) -> Self {
        (self.retries, self.first_wait) = (times, wait);
        self
    }

    /// Copies a record whose last attempt failed to this topic, which must exist, and continues.
    /// The copy has the record's key, value and headers, and the additional headers `failed.topic`,
    /// `failed.partition`, `failed.offset` and `failed.error`. Without this call the worker ends
    /// with the first such failure.
    pub fn dead_letter(mut self, topic: &str) -> Self {
        self.dead_letters = Some(topic.to_owned());
        self
    }

    /// Works until the future `stop` completes, for example because of a signal. Then the running
    /// handlers finish, all processed records are committed, and the member leaves the group.
    /// Records that wait for a retry are left to the next owner of their partition. There is no
    /// time limit for handlers: one that may hang needs its own.
    ///
    /// # Errors
    /// Reading failed, the dead-letter topic does not exist, or a record failed and could not be
    /// copied there. Other running handlers finish and are committed first.
    pub async fn until(self, stop: impl Future) -> Result<(), ProcessingError<HandlerError>> {
        let reading = |error: Error| ProcessingError::Reading(error.into());
        let cluster = Arc::clone(self.consumer.cluster());
        let shift = Arc::new(Shift {
            handler: self.handler,
            retries: self.retries,
            first_wait: self.first_wait,
            dead_letters: match self.dead_letters {
                Some(topic) => Some(DeadLetters::open(cluster, topic).await.map_err(reading)?),
                None => None,
            },
            is_ending: CancellationToken::new(),
        });
        let mut consumer = self.consumer.build().await.map_err(reading)?;
        let ended = work(&mut consumer, self.concurrency, &shift, stop).await;
        let closed = consumer.close().await.map_err(reading);
        ended.and(closed)
    }
}

/// Why a record was not processed.
enum Left {
    /// It failed for the last time.
    Failed(HandlerError),
    /// It was not tried again because the worker ends.
    Waiting,
}

async fn work<H, F, E>(
    consumer: &mut GroupConsumer,
    concurrency: usize,
    shift: &Arc<Shift<H>>,
    stop: impl Future,
) -> Result<(), ProcessingError<HandlerError>>
where
    H: Fn(ConsumedRecord) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<Boxed> + 'static,
{
    let mut records = consumer.process_by_key(concurrency, |record| {
        let shift = Arc::clone(shift);
        async move { shift.process(record).await }
    });
    let mut stop = pin!(stop);
    let mut result = loop {
        tokio::select! {
            processed = records.next() => if let Err(error) = processed {
                break what_failed(error);
            },
            _ = &mut stop => break Ok(()),
        }
    };
    shift.is_ending.cancel();
    loop {
        match records.finish().await {
            Ok(Some(_)) => {}
            Ok(None) => return result,
            Err(error) => {
                let is_over = matches!(error, ProcessingError::Reading(_));
                result = result.and(what_failed(error));
                if is_over {
                    return result;
                }
            }
        }
    }
}

/// Converts a failure to the error to report.
fn what_failed(error: ProcessingError<Left>) -> Result<(), ProcessingError<HandlerError>> {
    let failure = error.filter_map(|left| match left {
        Left::Failed(error) => Some(error),
        Left::Waiting => None,
    });
    failure.map_or(Ok(()), Err)
}

/// What handlers of one worker share.
struct Shift<H> {
    handler: H,
    retries: u32,
    first_wait: Duration,
    dead_letters: Option<DeadLetters>,
    is_ending: CancellationToken,
}

impl<H> Shift<H> {
    /// Handles a record, retrying up to the limit, and sets it aside if every attempt fails.
    async fn process<F, E>(&self, record: ConsumedRecord) -> Result<(), Left>
    where
        H: Fn(ConsumedRecord) -> F + Send + Sync,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Boxed> + 'static,
    {
        let (mut retries, mut wait) = (self.retries, self.first_wait);
        loop {
            let error = match self.attempt(record.clone()).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            if retries == 0 {
                return self.put_aside(&record, error).await;
            }
            retries -= 1;
            tracing::warn!(
                topic = &*record.topic,
                partition = record.partition,
                offset = record.offset,
                %error,
                "the handler failed; the record is tried again"
            );
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = self.is_ending.cancelled() => return Err(Left::Waiting),
            }
            wait = wait.saturating_mul(2).min(LONGEST_WAIT);
        }
    }

    async fn attempt<F, E>(&self, record: ConsumedRecord) -> Result<(), Boxed>
    where
        H: Fn(ConsumedRecord) -> F + Send + Sync,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Boxed> + 'static,
    {
        // As with any task that panics, the caller must keep shared state consistent.
        let handled = AssertUnwindSafe(async { (self.handler)(record).await.map_err(Into::into) });
        match handled.catch_unwind().await {
            Ok(handled) => handled,
            Err(_) => Err("the handler panicked".into()),
        }
    }

    async fn put_aside(&self, record: &ConsumedRecord, error: Boxed) -> Result<(), Left> {
        let Some(dead_letters) = &self.dead_letters else {
            return Err(Left::Failed(HandlerError(error)));
        };
        let put = dead_letters.put(record, &error).await;
        put.map_err(|error| Left::Failed(HandlerError(error.into())))
    }
}

/// The topic for records that fail permanently.
struct DeadLetters {
    topic: String,
    producer: Producer,
}

impl DeadLetters {
    async fn open(cluster: Arc<Cluster>, topic: String) -> Result<Self, Error> {
        // Detect a missing topic before the first record fails.
        cluster.topic(&topic).await?;
        let producer = ProducerBuilder::new(cluster).build()?;
        Ok(Self { topic, producer })
    }

    /// Returns once the dead-letter topic has acknowledged the record.
    async fn put(&self, record: &ConsumedRecord, error: &Boxed) -> Result<(), Error> {
        let headers = [
            Header::new("failed.topic", &*record.topic),
            Header::new("failed.partition", record.partition.to_string()),
            Header::new("failed.offset", record.offset.to_string()),
            Header::new("failed.error", error.to_string()),
        ];
        let copy = Record::to(&self.topic).copy_of(record);
        let dead = copy.headers(&headers).timestamp_ms(now_ms());
        self.producer.send(dead).await?.await?;
        tracing::warn!(
            topic = &*record.topic,
            partition = record.partition,
            offset = record.offset,
            %error,
            "it was put into {}",
            self.topic
        );
        Ok(())
    }
}
