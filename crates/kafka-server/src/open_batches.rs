//! The batches of idempotent producers that a connection expects to see again.
//!
//! Kafka's producers continue their sequence when a partition has forgotten them, or has refused
//! their first batch for good. Only a producer's oldest open batch may do that: a later one would
//! overtake it.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::time::Duration;

use highwater_kafka::{ApiKey, ErrorCode};
use highwater_operations::{FirstSequence, PartitionName};
use highwater_proto::batch::ProducerStamp;
use highwater_proto::{REMEMBERED_BATCHES, Reason, Sequence, TopicId};
use tokio::time::Instant;

use super::codes;

/// Pairs of producer and partition whose open batches a connection remembers.
const MAX_PAIRS: usize = 16_384;
/// A refused batch that has not come again after this time went to another broker.
const RETRIED_WITHIN: Duration = Duration::from_secs(120);

/// The batches that are neither acknowledged nor refused for good, by a hash of producer, topic
/// name and partition.
#[derive(Default)]
pub(super) struct OpenBatches(HashMap<u64, Open>);

/// Those of one producer in one partition.
struct Open {
    sequences: Vec<Sequence>,
    /// When the oldest last arrived.
    arrived: Instant,
    /// `None` if the topic did not exist yet.
    topic_id: Option<TopicId>,
}

/// Names one batch.
#[derive(Clone, Copy)]
pub(super) struct BatchKey {
    pair: u64,
    sequence: Sequence,
}

impl OpenBatches {
    pub(super) fn key(&self, stamp: ProducerStamp, to: PartitionName<'_>) -> BatchKey {
        let pair = (stamp.id, stamp.epoch, to.topic, to.topic_id, to.partition);
        BatchKey {
            pair: self.0.hasher().hash_one(pair),
            sequence: stamp.sequence,
        }
    }

    /// Opens a batch, and says where its producer may begin with it.
    pub(super) fn arrive(
        &mut self,
        BatchKey { pair, sequence }: BatchKey,
        topic_id: Option<TopicId>,
        now: Instant,
    ) -> FirstSequence {
        if self.0.len() >= MAX_PAIRS {
            self.0.clear();
        }
        let open = self.0.entry(pair).or_insert_with(|| Open {
            sequences: Vec::new(),
            arrived: now,
            topic_id,
        });
        let is_topic_gone = open.topic_id.is_some() && open.topic_id != topic_id;
        if is_topic_gone || now - open.arrived > RETRIED_WITHIN {
            open.sequences.clear();
        }
        let is_held_up = open.sequences.iter().any(|one| sequence.is_after(*one));
        if !open.sequences.contains(&sequence) {
            // No producer has more in flight. The oldest is needed in any case.
            if !is_held_up {
                open.sequences.truncate(REMEMBERED_BATCHES - 1);
                open.sequences.insert(0, sequence);
            } else if open.sequences.len() < REMEMBERED_BATCHES {
                open.sequences.push(sequence);
            }
        }
        if is_held_up {
            return FirstSequence::Zero;
        }
        (open.arrived, open.topic_id) = (now, topic_id);
        FirstSequence::Any
    }

    /// The partition knows the producer from here on, and keeps its order itself.
    pub(super) fn acknowledged(&mut self, key: BatchKey) {
        self.0.remove(&key.pair);
    }

    /// Closes the batch unless its producer may send it again.
    pub(super) fn refused(&mut self, key: BatchKey, reason: Reason) {
        if is_final(reason)
            && let Some(open) = self.0.get_mut(&key.pair)
        {
            open.sequences.retain(|sequence| *sequence != key.sequence);
            if open.sequences.is_empty() {
                self.0.remove(&key.pair);
            }
        }
    }
}

/// Whether producers give a batch up when it is refused for this reason.
fn is_final(reason: Reason) -> bool {
    matches!(
        codes::of(ApiKey::Produce, reason),
        ErrorCode::InvalidRecord
            | ErrorCode::InvalidRequest
            | ErrorCode::InvalidTimestamp
            | ErrorCode::InvalidTxnState
            | ErrorCode::MessageTooLarge
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::TransactionAbortable
            | ErrorCode::TransactionalIdAuthorizationFailed
    )
}

#[cfg(test)]
mod tests {
    use FirstSequence::{Any, Zero};

    use super::*;

    fn key(sequence: i32) -> BatchKey {
        BatchKey {
            pair: 1,
            sequence: Sequence(sequence),
        }
    }

    #[test]
    fn batches_behind_one_that_was_refused_for_good_keep_their_order() {
        let (mut open, now) = (OpenBatches::default(), Instant::now());
        let places = [0, 1, 2].map(|sequence| open.arrive(key(sequence), None, now));
        assert_eq!(places, [Any, Zero, Zero]);
        open.refused(key(0), Reason::MessageTooLarge);
        open.refused(key(1), Reason::UnknownProducerId);
        assert_eq!(open.arrive(key(3), None, now), Zero);
        assert_eq!(open.arrive(key(1), None, now), Any);
        open.refused(key(1), Reason::InvalidTimestamp);
        assert_eq!(open.arrive(key(3), None, now), Zero);
        assert_eq!(open.arrive(key(2), None, now), Any);
    }

    #[test]
    fn a_batch_that_may_come_again_holds_up_later_ones_for_a_limited_time() {
        let (mut open, now) = (OpenBatches::default(), Instant::now());
        assert_eq!(open.arrive(key(0), None, now), Any);
        open.refused(key(0), Reason::NotLeaderOrFollower);
        assert_eq!(open.arrive(key(1), None, now), Zero);
        open.refused(key(1), Reason::InvalidRecord);
        assert_eq!(open.arrive(key(2), None, now + RETRIED_WITHIN), Zero);
        assert_eq!(open.arrive(key(3), None, now + 2 * RETRIED_WITHIN), Any);
    }
}
