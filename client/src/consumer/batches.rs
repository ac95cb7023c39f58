//! Reading whole batches, for programs that decode records themselves.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use bytes::Bytes;
use highwater_proto::Offset;

use super::prefetched::Content;
use super::{Assignment, Consumer};
use crate::{Error, StartOffset};

/// What a [`BatchConsumer`] receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchEvent {
    /// The next batch of a partition.
    Batch {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// The first offset that is wanted. Skip the batch's records below it.
        from: Offset,
        /// A Kafka record batch v2. Its checksum is not verified yet.
        bytes: Bytes,
    },
    /// The broker had nothing more to read after the batches received so far. This event occurs
    /// whenever reading reaches the end, reading starts at the end, or a transaction opens at the
    /// end. May be repeated.
    AtEnd {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: u32,
        /// The offset to read next.
        offset: Offset,
        /// Whether an open transaction holds back further records.
        has_open_transaction: bool,
    },
}

/// Reads chosen partitions as [`Consumer`] does, but returns batches without decoding or copying
/// them. Made by [`ConsumerBuilder::build_batches`](crate::ConsumerBuilder::build_batches).
#[derive(Debug)]
pub struct BatchConsumer(pub(super) Consumer);

impl BatchConsumer {
    /// Starts reading a partition, or moves to another position in one that is being read.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn add(&mut self, assignment: Assignment) -> Result<(), Error> {
        let id = self.0.find(&assignment).await?;
        self.0.add(
            &assignment.topic.into(),
            id,
            assignment.partition,
            assignment.start,
        );
        Ok(())
    }

    /// Stops reading a partition and drops its prefetched batches.
    pub fn remove(&mut self, topic: &str, partition: u32) {
        self.0.release(topic, partition);
    }

    /// Continues reading a partition from another position.
    ///
    /// # Errors
    /// [`Error::NotAssigned`].
    pub fn seek(&mut self, topic: &str, partition: u32, start: StartOffset) -> Result<(), Error> {
        self.0.seek(topic, partition, start)
    }

    /// Whether a partition is subscribed to at a broker that has answered since the last failure.
    #[must_use]
    pub fn is_connected(&self, topic: &str, partition: u32) -> bool {
        let place = self.0.assigned.place(topic, partition);
        place.is_some_and(|place| self.0.shared.core().is_connected(place))
    }

    /// Waits for the next event of any partition. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The failure that ended the reading of a partition; see [`Consumer`].
    pub async fn recv_batch(&mut self) -> Result<BatchEvent, Error> {
        self.recv_batch_of(|_, _| true).await
    }

    /// The same for the partitions that `wants` accepts. The others fill their share of the buffer,
    /// and then wait on their brokers.
    ///
    /// # Errors
    /// As [`BatchConsumer::recv_batch`].
    pub async fn recv_batch_of(
        &mut self,
        wants: impl Fn(&str, u32) -> bool,
    ) -> Result<BatchEvent, Error> {
        std::future::poll_fn(move |context| {
            self.0.shared.arrived.register(context.waker());
            match self.take(&wants) {
                Some(event) => Poll::Ready(event),
                None if self.0.shared.is_closed.load(Ordering::Acquire) => {
                    Poll::Ready(Err(Error::Closed))
                }
                None => Poll::Pending,
            }
        })
        .await
    }

    fn take(&mut self, wants: &impl Fn(&str, u32) -> bool) -> Option<Result<BatchEvent, Error>> {
        loop {
            let item = self.0.take(|topic, partition| wants(topic, partition))?;
            let assigned = &self.0.assigned[item.cursor.place];
            let (topic, partition) = (Arc::clone(&assigned.topic), assigned.partition);
            return Some(match item.content {
                Content::Batch(batch) => Ok(BatchEvent::Batch {
                    topic,
                    partition,
                    from: batch.from,
                    bytes: batch.bytes,
                }),
                Content::End {
                    offset,
                    has_open_transaction,
                } => Ok(BatchEvent::AtEnd {
                    topic,
                    partition,
                    offset,
                    has_open_transaction,
                }),
                Content::Gap(_) => continue,
                Content::Failure(error) => Err(error),
            });
        }
    }
}
