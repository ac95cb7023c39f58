//! Processing many records at a time, those of one key in order.

mod key_queues;
mod running;

use std::future::Future;
use std::sync::Arc;

use highwater_proto::Offset;

pub(crate) use self::running::RunningHandlers;
use super::{ConsumedRecord, Consumer};
use crate::{Error, StartOffset};

/// The progress of a partition, from [`ByKey::next`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Processed {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition.
    pub partition: u32,
    /// All records before this offset are processed. A program that starts here after a crash
    /// misses none, but repeats those after it that were processed already.
    pub offset: Offset,
}

/// Why [`ByKey::next`] or [`GroupByKey::next`](crate::GroupByKey::next) failed. The next call
/// continues with everything that can still be processed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessingError<E> {
    /// Reading failed; see [`Consumer::recv`].
    #[error(transparent)]
    Reading(Box<Error>),
    /// The handler returned an error.
    #[error(
        "the record at offset {offset} of partition {partition} of topic {topic} was not \
         processed: {source}"
    )]
    Handler {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// Its offset.
        offset: u64,
        /// The handler's error.
        source: E,
    },
    /// The handler panicked.
    #[error("the handler panicked at offset {offset} of partition {partition} of topic {topic}")]
    Panicked {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// The offset of the record.
        offset: u64,
    },
    /// A partition cannot continue, because too many records wait behind one whose handler failed.
    /// That failure was returned before, as [`ProcessingError::Handler`] or
    /// [`ProcessingError::Panicked`]; this error is repeated. The record is tried again by a new
    /// `process_by_key`, or by the next owner of the partition.
    #[error(
        "partition {partition} of topic {topic} is held up by the record at offset {offset}, which \
         was not processed"
    )]
    HeldUp {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// The offset of the record.
        offset: u64,
    },
}

/// Processes records concurrently, in order by key. Made by [`Consumer::process_by_key`].
///
/// Dropping it stops the running handlers. The consumer then continues at the first unprocessed
/// record of each partition.
pub struct ByKey<'c, H, E> {
    consumer: &'c mut Consumer,
    handler: H,
    handlers: RunningHandlers<E>,
}

impl<H, E> std::fmt::Debug for ByKey<'_, H, E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ByKey")
            .field("handlers", &self.handlers)
            .finish_non_exhaustive()
    }
}

impl<H, E> Drop for ByKey<'_, H, E> {
    fn drop(&mut self) {
        for (topic, partition, offset) in self.handlers.unfinished() {
            let sought = self
                .consumer
                .seek(topic, partition, StartOffset::Offset(offset));
            sought.expect("what was received is assigned as long as the consumer is borrowed");
        }
    }
}

impl Consumer {
    /// Processes records with `handler`, up to `concurrency` at a time. Records of a partition with
    /// the same key are processed in order, one after the other; records without a key in any
    /// order. Handlers run as tasks of the Tokio runtime.
    ///
    /// A slow handler at first delays only the records with its key. When 64 records for each of
    /// the `concurrency` handlers wait, it holds up its whole partition. Other partitions continue
    /// as long as a handler is free, each with up to 64 waiting records. Prefetched records of a
    /// held-up partition stay in memory, within
    /// [`ConsumerBuilder::partition_buffer_bytes`](crate::ConsumerBuilder::partition_buffer_bytes),
    /// and do not keep others from being fetched.
    ///
    /// ```no_run
    /// # async fn bill(
    /// #     mut consumer: highwater_client::Consumer,
    /// # ) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut billing = consumer.process_by_key(50, |record| async move {
    ///     println!("{:?}", record.value);
    ///     Ok::<(), std::io::Error>(())
    /// });
    /// loop {
    ///     let processed = billing.next().await?;
    ///     println!("{} is done below {}", processed.partition, processed.offset);
    /// }
    /// # }
    /// ```
    pub fn process_by_key<H, F, E>(&mut self, concurrency: usize, handler: H) -> ByKey<'_, H, E>
    where
        H: Fn(ConsumedRecord) -> F,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        ByKey {
            consumer: self,
            handler,
            handlers: RunningHandlers::new(concurrency),
        }
    }
}

impl<H, F, E> ByKey<'_, H, E>
where
    H: Fn(ConsumedRecord) -> F,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Send + 'static,
{
    /// Processes records until a partition has made progress: returns the offset before which all
    /// its records are processed. Store that offset to continue there after a crash. Call this in a
    /// loop; between calls only handlers that already run continue. Dropping the future loses
    /// nothing.
    ///
    /// # Errors
    /// [`ProcessingError`]. A record whose handler failed or panicked stays unprocessed, and so do
    /// later records with its key. The next call continues with other keys, but reports no offset
    /// after that record. When the partition cannot continue because of it, each call returns
    /// [`ProcessingError::HeldUp`] after two seconds.
    pub async fn next(&mut self) -> Result<Processed, ProcessingError<E>> {
        loop {
            self.handlers.begin(&self.handler);
            let time_to_look = self.handlers.time_to_look();
            let (ended, has_room) = self.handlers.at_work();
            tokio::select! {
                ended = ended => {
                    if let Some(processed) = self.handlers.follow(ended)? {
                        return Ok(processed);
                    }
                }
                record = self.consumer.recv_of(has_room) => {
                    let record = record.map_err(|error| ProcessingError::Reading(error.into()))?;
                    self.handlers.take_in(record);
                }
                () = time_to_look => self.handlers.held_up()?,
            }
        }
    }
}
