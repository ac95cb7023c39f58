//! Processing many records of a consumer group's member at a time, those of one key in order.

use std::future::Future;

use crate::consumer::RunningHandlers;
use crate::{ConsumedRecord, Error, GroupConsumer, Processed, ProcessingError, StartOffset};

use super::Turn;
use super::membership::Owned;

/// Processes records of a group concurrently, in order by key. Made by
/// [`GroupConsumer::process_by_key`].
///
/// Dropping it stops the running handlers. The consumer then continues at the first unprocessed
/// record of each partition.
pub struct GroupByKey<'c, H, E> {
    consumer: &'c mut GroupConsumer,
    handler: H,
    handlers: RunningHandlers<E>,
}

impl<H, E> std::fmt::Debug for GroupByKey<'_, H, E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupByKey")
            .field("handlers", &self.handlers)
            .finish_non_exhaustive()
    }
}

impl<H, E> Drop for GroupByKey<'_, H, E> {
    fn drop(&mut self) {
        for (topic, partition, offset) in self.handlers.unfinished() {
            if self.consumer.owns(topic, partition) {
                let sought = self
                    .consumer
                    .go_on(topic, partition, StartOffset::Offset(offset));
                sought.expect("what a member owns is assigned to its consumer");
            }
        }
    }
}

impl GroupConsumer {
    /// Processes records with `handler`, up to `concurrency` at a time, and records with the same
    /// key in order. See also [`Consumer::process_by_key`](crate::Consumer::process_by_key).
    ///
    /// Each partition is committed up to its first unprocessed record. After a crash the next owner
    /// continues there: it misses no record, but repeats those that were processed after that one.
    ///
    /// During a rebalance:
    /// - Before a partition is given away, its running handlers finish and their records are
    ///   committed. Records that wait are left to the next owner. If the handlers take longer than
    ///   [`rebalance_timeout`](crate::GroupConsumerBuilder::rebalance_timeout),
    ///   the member loses all its partitions.
    /// - When a partition is lost, its handlers are cancelled at their next `await`, because the
    ///   next owner may already process the same records.
    /// - Processing of all other partitions continues.
    ///
    /// ```no_run
    /// # async fn bill(
    /// #     mut consumer: highwater_client::GroupConsumer,
    /// # ) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut billing = consumer.process_by_key(50, |record| async move {
    ///     println!("{:?}", record.value);
    ///     Ok::<(), std::io::Error>(())
    /// });
    /// loop {
    ///     billing.next().await?;
    /// }
    /// # }
    /// ```
    pub fn process_by_key<H, F, E>(
        &mut self,
        concurrency: usize,
        handler: H,
    ) -> GroupByKey<'_, H, E>
    where
        H: Fn(ConsumedRecord) -> F,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        self.processed.next_is_asked();
        GroupByKey {
            consumer: self,
            handler,
            handlers: RunningHandlers::new(concurrency),
        }
    }
}

impl<H, F, E> GroupByKey<'_, H, E>
where
    H: Fn(ConsumedRecord) -> F,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Send + 'static,
{
    /// Processes records until a partition has made progress: returns the offset before which all
    /// its records are processed. Call it in a loop; between calls only heartbeats and handlers
    /// that already run continue. Dropping the future loses nothing.
    ///
    /// # Errors
    /// [`ProcessingError`]. A record whose handler failed or panicked stays unprocessed, and so do
    /// later records with its key. The next call continues with other keys, but commits nothing
    /// from that record on. When the partition cannot continue because of it, each call returns
    /// [`ProcessingError::HeldUp`] after two seconds.
    pub async fn next(&mut self) -> Result<Processed, ProcessingError<E>> {
        let Self {
            consumer,
            handler,
            handlers,
        } = self;
        loop {
            handlers.begin(&*handler);
            give_away(consumer, handlers);
            let time_to_look = handlers.time_to_look();
            let (ended, has_room) = handlers.at_work();
            tokio::select! {
                ended = ended => {
                    if let Some(processed) = handlers.follow(ended)? {
                        return Ok(processed);
                    }
                }
                turn = consumer.turn(has_room) => {
                    let turn = turn.map_err(|error| ProcessingError::Reading(error.into()))?;
                    follow(consumer, handlers, turn);
                }
                () = time_to_look => handlers.held_up()?,
            }
        }
    }

    /// Waits for running handlers without starting new ones. Call it until it returns `None`, then
    /// close the consumer. Dropping the future loses nothing.
    ///
    /// # Errors
    /// As [`GroupByKey::next`].
    pub async fn finish(&mut self) -> Result<Option<Processed>, ProcessingError<E>> {
        let Self {
            consumer, handlers, ..
        } = self;
        loop {
            give_away(consumer, handlers);
            if handlers.is_idle() {
                return Ok(None);
            }
            let (ended, _) = handlers.at_work();
            tokio::select! {
                ended = ended => {
                    if let Some(processed) = handlers.follow(ended)? {
                        return Ok(Some(processed));
                    }
                }
                turn = consumer.turn(|_, _| false) => {
                    let turn = turn.map_err(|error| ProcessingError::Reading(error.into()))?;
                    follow(consumer, handlers, turn);
                }
            }
        }
    }

    /// Commits each partition up to its first unprocessed record. Returns once the offsets are
    /// durable on a majority of replicas.
    ///
    /// # Errors
    /// As [`GroupConsumer::commit`].
    pub async fn commit(&mut self) -> Result<(), Error> {
        let handlers = &self.handlers;
        self.consumer
            .commit_below(|owned| unfinished(handlers, owned))
            .await
    }

    /// Starts [`GroupByKey::commit`] in the background. If it fails, the next commit includes the
    /// same records.
    pub fn commit_async(&mut self) {
        let handlers = &self.handlers;
        self.consumer
            .commit_async_below(|owned| unfinished(handlers, owned));
    }
}

/// Releases revoked partitions whose handlers have finished.
fn give_away<E>(consumer: &mut GroupConsumer, handlers: &mut RunningHandlers<E>) {
    let at_work = &*handlers;
    consumer.depart(
        |owned| !at_work.is_at(&owned.topic, owned.partition),
        |owned| unfinished(at_work, owned),
    );
    handlers.forget_abandoned(|topic, partition| consumer.owns(topic, partition));
}

fn follow<E>(consumer: &mut GroupConsumer, handlers: &mut RunningHandlers<E>, turn: Turn) {
    match turn {
        Turn::Received(record) => handlers.take_in(record),
        Turn::CommitIsDue => consumer.commit_async_below(|owned| unfinished(handlers, owned)),
        Turn::Revoked(leaving) => {
            for owned in leaving {
                handlers.abandon(&owned.topic, owned.partition);
            }
        }
        Turn::Lost(lost) => {
            for owned in lost {
                handlers.drop_partition(&owned.topic, owned.partition);
            }
        }
        Turn::CommitEnded => {}
    }
}

fn unfinished<E>(handlers: &RunningHandlers<E>, owned: &Owned) -> Option<highwater_proto::Offset> {
    handlers.lowest_unfinished(&owned.topic, owned.partition)
}
