//! How far a consumer is from the end of its partitions, and reading up to there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use highwater_proto::{CollectTree as _, Offset, TopicPartition};

use super::{Consumer, Received};
use crate::{ConsumedRecord, Error, Losses, StartOffset, offsets};

/// The maximum number of concurrent offset lookups.
const LOOKUPS_AT_ONCE: usize = 32;

/// The end offsets of partitions.
pub(super) type Ends = BTreeMap<TopicPartition, Offset>;

impl Consumer {
    /// Like [`Consumer::recv`], but returns `None` once every partition is read up to where it
    /// ended at the first call. Later records are left for `recv`, or for the next call, which
    /// looks up the ends again. Paused and failed partitions are not waited for.
    ///
    /// ```no_run
    /// # use highwater_client::{Client, Error, StartOffset};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let mut views = client.consumer().topic("views", StartOffset::Earliest).build().await?;
    /// while let Some(record) = views.next_until_end().await? {
    ///     println!("{:?}", record.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Consumer::recv`], or the end of a partition cannot be looked up.
    pub async fn next_until_end(&mut self) -> Result<Option<ConsumedRecord>, Error> {
        // Looking up the end costs as much as decoding a record, so it is done once per batch.
        if let Some(at) = self.begun.iter().position(|batch| batch.is_before_end)
            && let Some(received @ (Ok(Some(_)) | Err(_))) = self.next_of(at)
        {
            return received;
        }
        if self.ends.is_none() {
            self.ends = Some(self.find_ends().await?);
        }
        std::future::poll_fn(|context| {
            let mut ends = self.ends.take().unwrap_or_default();
            let polled = self.poll_until(&mut ends, context);
            if !matches!(polled, Poll::Ready(Ok(None))) {
                self.ends = Some(ends);
            }
            polled
        })
        .await
    }

    /// The number of offsets between the position and the end, for each partition whose position
    /// is known. Offsets of compacted and aborted records count too, but not those that were
    /// skipped after a loss. This asks the brokers.
    ///
    /// # Errors
    /// A partition's leader cannot be reached.
    pub async fn lag(&self) -> Result<BTreeMap<TopicPartition, u64>, Error> {
        let ends = self.find_ends_and_losses().await?;
        let lags = ends.into_iter().filter_map(|(of, end, losses)| {
            let position = self.position(&of.topic, of.partition)?;
            Some((of, losses.records_in(position.0..end.0)))
        });
        Ok(lags.collect_tree())
    }

    /// Whether every record that the partitions hold at the moment was received. `false` while a
    /// start is still being looked up. This asks the brokers.
    ///
    /// # Errors
    /// As [`Consumer::lag`].
    pub async fn is_caught_up(&self) -> Result<bool, Error> {
        let mut ends = self.find_ends_and_losses().await?.into_iter();
        Ok(ends.all(|(of, end, losses)| {
            let position = self.position(&of.topic, of.partition);
            position.is_some_and(|position| losses.next_used(position.0) >= end.0)
        }))
    }

    async fn find_ends(&self) -> Result<Ends, Error> {
        let ends = self.find_ends_and_losses().await?.into_iter();
        Ok(ends.map(|(of, end, _)| (of, end)).collect_tree())
    }

    async fn find_ends_and_losses(&self) -> Result<Vec<(TopicPartition, Offset, Losses)>, Error> {
        let mut lookups = Vec::new();
        for (_, of) in self.partitions() {
            lookups.push(async move {
                let isolation = self.shared.isolation;
                let (end, losses) =
                    offsets::end_and_losses(&self.cluster, &of.topic, of.partition, isolation)
                        .await?;
                Ok::<_, Error>((of, end, losses))
            });
        }
        stream::iter(lookups)
            .buffered(LOOKUPS_AT_ONCE)
            .try_collect()
            .await
    }

    /// All partitions that are read, with their places. This includes those just added to a topic.
    fn partitions(&self) -> Vec<(usize, TopicPartition)> {
        let core = self.shared.core();
        let all = core.partitions_from(0).enumerate();
        all.filter(|(place, _)| self.assigned.get(*place).is_none_or(|one| !one.is_released))
            .map(|(place, (topic, partition))| (place, TopicPartition { topic, partition }))
            .collect()
    }

    /// Takes each partition out of `ends` when it has reached its end.
    fn poll_until(&mut self, ends: &mut Ends, context: &mut Context<'_>) -> Poll<Received> {
        // These count only after one more poll, which returns a failure that is still queued.
        let mut finished = Vec::new();
        while !ends.is_empty() {
            let wants = |topic: &Arc<str>, partition| ends.contains_key(&key(topic, partition));
            match self.poll_record(context, &wants)? {
                Poll::Ready(record) => {
                    let of = key(&record.topic, record.partition);
                    let end = ends[&of].0;
                    if record.offset + 1 >= end {
                        ends.remove(&of);
                    }
                    if record.offset < end {
                        self.note_end(&of, Offset(end));
                        return Poll::Ready(Ok(Some(record)));
                    }
                    self.seek(&of.topic, of.partition, StartOffset::at(record.offset))?;
                }
                Poll::Pending => {
                    for of in &finished {
                        ends.remove(of);
                    }
                    finished = self.finished(ends);
                    if finished.is_empty() && !ends.is_empty() {
                        return Poll::Pending;
                    }
                }
            }
        }
        Poll::Ready(Ok(None))
    }

    /// Records whether the partition's open batch ends before `end`.
    fn note_end(&mut self, of: &TopicPartition, end: Offset) {
        for batch in &mut self.begun {
            if batch.partition == of.partition && batch.topic == of.topic {
                batch.is_before_end = batch.records.header().next_offset() < end;
            }
        }
    }

    /// The partitions that have nothing left to fetch below their end offsets.
    fn finished(&self, ends: &Ends) -> Vec<TopicPartition> {
        let partitions = self.partitions().into_iter();
        let core = self.shared.core();
        let finished = partitions.filter(|(place, of)| {
            let received = self.assigned.get(*place).and_then(|one| one.position);
            // The start moves past what was received if retention deletes the next records.
            let position = received.max(core.started_at(*place));
            ends.get(of)
                .is_some_and(|end| position >= Some(*end) || core.is_stopped(*place))
        });
        finished.map(|(_, of)| of).collect()
    }
}

fn key(topic: &Arc<str>, partition: u32) -> TopicPartition {
    TopicPartition {
        topic: Arc::clone(topic),
        partition,
    }
}
