//! Batches that enter or leave a producer as a whole, and the start of a transaction.

use std::sync::Arc;
use std::time::Instant;

use highwater_proto::batch::{BatchBuilder, ProducerStamp};
use highwater_proto::{Sequence, v1};

use super::Core;
use crate::Error;
use crate::producer::accumulator::{Lane, Refused};
use crate::producer::outcome::Outcome;
use crate::producer::pipeline::Identity;
use crate::producer::plan::NotAppended;

/// The maximum batches sent with a commit. Sending more would take longer than a round trip.
const MAX_COMMIT_BATCHES: usize = 64;
/// The same limit in bytes.
const MAX_COMMIT_BYTES: usize = 1 << 20;

impl Core {
    /// Queues a batch after the partition's earlier records. On success, `batch` is left empty.
    pub(crate) fn append_batch(
        &mut self,
        now: Instant,
        topic: &str,
        partition: u32,
        batch: &mut BatchBuilder,
    ) -> Result<Arc<Outcome>, NotAppended> {
        let failed = |error| NotAppended::Failed(Box::new(error));
        if let Some(error) = &self.closed {
            return Err(failed(error.clone()));
        }
        let place = self.place(topic).ok_or(NotAppended::UnknownTopic)?;
        match self.topics[place].partitions {
            0 => return Err(NotAppended::UnknownTopic),
            count if partition >= count => return Err(NotAppended::UnknownPartition(partition)),
            _ => {}
        }
        let lane = Lane {
            topic: place,
            partition,
        };
        let outcome = Outcome::new(Arc::clone(&self.topics[place].name), partition);
        let appended = self.accumulator.append_batch(now, lane, batch, &outcome);
        appended.map_err(|refused| match refused {
            Refused::Full { completed } => NotAppended::Full { completed },
            Refused::Record(error) => failed(Error::Record(Arc::new(error))),
        })?;
        self.active.insert(lane);
        Ok(outcome)
    }

    /// Accepts records again, numbered from 0 under `identity`. No batch may be outstanding.
    pub(crate) fn begin_transaction(&mut self, identity: Identity) {
        debug_assert_eq!(self.buffered_bytes(), 0);
        self.identity = Some(identity);
        // Any other cause is permanent.
        self.closed
            .take_if(|cause| matches!(cause, Error::Aborted(_)));
        self.failures.first = None;
        for pipeline in self
            .topics
            .iter_mut()
            .flat_map(|topic| &mut topic.pipelines)
        {
            pipeline.reset();
        }
    }

    /// The first failure of a batch since the transaction began.
    pub(crate) fn transaction_failure(&self) -> Option<Error> {
        self.failures.first.clone()
    }

    /// Takes out unsent batches that are the transaction's only ones for a wanted partition. Their
    /// deliveries never resolve.
    pub(crate) fn take_unsent(
        &mut self,
        wants: impl Fn(&str, u32) -> bool,
    ) -> Vec<(v1::TopicPartition, BatchBuilder, ProducerStamp)> {
        let mut taken = Vec::new();
        let is_small =
            self.active.len() <= MAX_COMMIT_BATCHES && self.buffered_bytes() <= MAX_COMMIT_BYTES;
        let Some(identity) = self.identity.filter(|_| is_small) else {
            return taken;
        };
        for lane in &self.active {
            let topic = &self.topics[lane.topic];
            if topic.pipelines[lane.partition as usize].is_unused()
                && wants(&topic.name, lane.partition)
                && let Some(batch) = self.accumulator.take_only(*lane)
            {
                self.accumulator.release(batch.buffered_bytes);
                let partition = v1::TopicPartition {
                    topic: topic.name.to_string(),
                    topic_id: topic.id.as_bytes().to_vec().into(),
                    partition: lane.partition,
                };
                taken.push((partition, batch.builder, identity.stamp(Sequence(0))));
            }
        }
        taken
    }
}
