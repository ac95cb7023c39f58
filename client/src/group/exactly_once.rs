//! Atomic commits of a member's input offsets and output records.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::{Offset, Reason, TopicPartition};

use super::membership::{Owned, is_removal};
use super::{GroupConsumer, MemberHandle, Offsets};
use crate::{ConsumedRecord, Error, ProducerBuilder, Record, StartOffset, TransactionalProducer};

/// How long closing waits for the markers of the last commit.
const MARKER_PATIENCE: Duration = Duration::from_secs(3);

/// The state of [`GroupConsumer::commit_and_produce`].
#[derive(Debug, Default)]
pub(super) struct ExactlyOnce {
    /// Made at the first commit after each join.
    pub(super) producer: Option<TransactionalProducer>,
    /// The settings of that producer. `None` for the defaults.
    producer_settings: Option<ProducerBuilder>,
    /// A partition went away with records that were received and not committed. Its next owner
    /// processes them again, so their results must not be committed here.
    is_stale: bool,
    /// A commit was started, and its outcome has not been seen.
    is_in_doubt: bool,
    /// The last transaction failed. A batch sent with the commit gets one attempt, so the next
    /// batches go through the producer, which backs off and reports a stall.
    has_failed: bool,
    /// The last call returned an error. Unless the program calls again with other records, its
    /// input is delivered again.
    must_redeliver: bool,
}

impl GroupConsumer {
    /// Produces `records` and commits all records received so far, in one transaction. Requires
    /// [`GroupConsumerBuilder::exactly_once`](crate::GroupConsumerBuilder::exactly_once).
    ///
    /// ```no_run
    /// # use highwater_client::{Client, Error, Record};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let group = client.consumer().group("billing").topics(["orders"]);
    /// let mut consumer = group.exactly_once().build().await?;
    /// loop {
    ///     let order = consumer.recv().await?;
    ///     let invoice = format!("invoice for order {}", order.offset);
    ///     consumer.commit_and_produce([Record::to("invoices").value(&invoice)]).await?;
    /// }
    /// # }
    /// ```
    ///
    /// Returns `true` once the transaction is committed, and `false` if a rebalance or a failover
    /// interrupted it. In both cases, discard `records` and keep receiving: any input whose results
    /// were not committed is delivered again, to this member or another.
    ///
    /// This takes one round trip if the group's coordinator leads the records' partitions. For
    /// throughput, collect many records with [`GroupConsumer::try_recv`] for each call.
    ///
    /// # Errors
    /// A record cannot be produced. Nothing is committed, and the next `recv` delivers the input
    /// again. To go past that input, repeat the call before the next `recv`, with other records or
    /// with none.
    ///
    /// After [`Error::Fenced`], or if the future is dropped before it completes, all later calls
    /// fail, because the consumer cannot tell which input is committed: close it.
    pub fn commit_and_produce<'a>(
        &mut self,
        records: impl IntoIterator<Item = Record<'a>>,
    ) -> impl Future<Output = Result<bool, Error>> {
        // Before the first poll, which may never come: the next call would commit this input.
        let state = self.exactly_once();
        let was_in_doubt = state.map(|state| std::mem::replace(&mut state.is_in_doubt, true));
        async move {
            if was_in_doubt? {
                let problem = "the outcome of an earlier call is unknown; build a new consumer";
                return Err(Error::config("commit_and_produce", problem));
            }
            self.commit_with(records.into_iter().collect()).await
        }
    }

    /// Sets up the producer of [`GroupConsumer::commit_and_produce`], before its first call.
    #[doc(hidden)] // For our own tools.
    pub fn produce_with(&mut self, settings: ProducerBuilder) {
        if let Some(state) = &mut self.exactly_once {
            state.producer_settings = Some(settings);
        }
    }

    /// Undoes the receipt of the record received last. The next
    /// [`GroupConsumer::commit_and_produce`] commits only the records before it.
    #[doc(hidden)] // For our own tools.
    pub fn put_back(&mut self, record: &ConsumedRecord) {
        let start = StartOffset::at(record.offset);
        // The seek fails only for a partition of another member, which is not committed here.
        drop(self.consumer.seek(&record.topic, record.partition, start));
    }

    /// Whether a commit would move an offset. That can be so without a record, because a position
    /// also passes transaction markers and aborted records. The input of a failed call does not
    /// count, because it will be delivered again.
    #[doc(hidden)] // For our own tools.
    #[must_use]
    pub fn has_uncommitted(&self) -> bool {
        let state = self.exactly_once.as_ref();
        let must_redeliver = state.is_some_and(|state| state.must_redeliver);
        !must_redeliver && !self.received().is_empty()
    }

    async fn commit_with(&mut self, records: Vec<Record<'_>>) -> Result<bool, Error> {
        let state = self.exactly_once()?;
        state.must_redeliver = false;
        if std::mem::take(&mut state.is_stale) {
            state.is_in_doubt = false;
            return self.rewind().map(|()| false);
        }
        let offsets = self.received();
        let committed = self.transact(records, &offsets).await;
        // After a removal, the next owners of the partitions find the outcome in the offsets.
        self.exactly_once()?.is_in_doubt =
            matches!(&committed, Err(Error::Fenced(cause)) if !is_removal(cause.reason()));
        self.exactly_once()?.has_failed = committed.is_err();
        match committed {
            Ok(()) => {
                self.note_committed(&offsets);
                for (owned, _) in &offsets {
                    self.processed.forget(&owned.topic, owned.partition);
                }
                Ok(true)
            }
            // The producer stays fenced until the member has joined again.
            Err(error) if is_removal(error.reason()) => {
                self.shared.wants_heartbeat.notify_one();
                self.rewind().map(|()| false)
            }
            // A missing output topic is named. A deleted input topic is known by its id, and the
            // next `recv` releases it.
            Err(error)
                if error.is_retriable() && error.reason() != Reason::UnknownTopicOrPartition =>
            {
                tracing::warn!(%error, "the transaction failed; its input is read again");
                self.rewind().map(|()| false)
            }
            Err(error) => {
                self.exactly_once()?.must_redeliver = true;
                Err(error)
            }
        }
    }

    /// Waits until the output of the last commit is visible. A commit in one request is answered
    /// before its markers are written, and the producer's next commit is not answered until they
    /// are.
    pub(super) async fn await_markers(&mut self) {
        let state = self.exactly_once.as_ref().filter(|it| !it.is_in_doubt);
        let Some(producer) = state.and_then(|state| state.producer.as_ref()) else {
            return;
        };
        let commit_nothing = async { producer.transaction().await?.commit().await };
        // The markers are written in any case, so a failure loses nothing.
        drop(tokio::time::timeout(MARKER_PATIENCE, commit_nothing).await);
    }

    /// Seeks back to the input of a call that failed, so that no later call commits that input
    /// without its output.
    pub(super) fn redeliver_failed_input(&mut self) -> Result<(), Error> {
        if let Some(state) = &mut self.exactly_once
            && state.must_redeliver
        {
            state.must_redeliver = false;
            self.rewind()?;
        }
        Ok(())
    }

    /// The first offset of a partition's input that a failed call will have delivered again.
    pub(super) fn failed_input(&self, topic: &str, partition: u32) -> Option<Offset> {
        if !self.exactly_once.as_ref()?.must_redeliver {
            return None;
        }
        self.processed.first_unprocessed(&topic.into(), partition)
    }

    /// Notes that a partition is about to go away.
    pub(super) fn note_release(&mut self, owned: &Owned) {
        if let Some(state) = &mut self.exactly_once {
            let first = self
                .processed
                .first_unprocessed(&owned.topic, owned.partition);
            state.is_stale |= first.is_some();
        }
    }

    fn exactly_once(&mut self) -> Result<&mut ExactlyOnce, Error> {
        let problem = "build the consumer with `exactly_once()`";
        self.exactly_once
            .as_mut()
            .ok_or_else(|| Error::config("commit_and_produce", problem))
    }

    /// The positions that differ from the committed offsets.
    fn received(&self) -> Offsets {
        let positions = self.owned.values().filter_map(|progress| {
            let owned = &progress.owned;
            let position = self.consumer.position(&owned.topic, owned.partition)?;
            let is_pending = self
                .processed
                .first_unprocessed(&owned.topic, owned.partition);
            let has_moved = is_pending.is_some() || progress.committed != Some(position);
            has_moved.then(|| (owned.clone(), position))
        });
        positions.collect()
    }

    async fn transact(&mut self, records: Vec<Record<'_>>, offsets: &Offsets) -> Result<(), Error> {
        let mut transaction = self.producer().await?.transaction().await?;
        for record in records {
            drop(transaction.send(record).await?);
        }
        let group = self.shared.membership().group().to_owned();
        let offsets = offsets.iter().map(|(owned, offset)| crate::OffsetCommit {
            partition: TopicPartition::from(owned),
            offset: *offset,
            metadata: self.shared.offset_note(owned),
        });
        transaction.commit_offsets(&group, offsets);
        match self.exactly_once()?.has_failed {
            true => transaction.commit().await,
            false => transaction.commit_in_one_request().await,
        }
    }

    async fn producer(&mut self) -> Result<TransactionalProducer, Error> {
        if let Some(producer) = &self.exactly_once()?.producer {
            return Ok(producer.clone());
        }
        let member = MemberHandle {
            cluster: Arc::clone(&self.cluster),
            shared: Arc::clone(&self.shared),
        };
        let settings = self.exactly_once()?.producer_settings.clone();
        let settings = settings.unwrap_or_else(|| ProducerBuilder::new(Arc::clone(&self.cluster)));
        let producer = member.lane(0, settings).await?;
        Ok(self.exactly_once()?.producer.insert(producer).clone())
    }

    /// Seeks back to the records that were received but not committed.
    fn rewind(&mut self) -> Result<(), Error> {
        for progress in self.owned.values() {
            let (topic, partition) = (&progress.owned.topic, progress.owned.partition);
            if let Some(first) = self.processed.first_unprocessed(topic, partition) {
                self.processed.forget(topic, partition);
                self.consumer
                    .seek(topic, partition, StartOffset::Offset(first))?;
            }
        }
        Ok(())
    }
}
