//! Encodes the offsets and partitions in group responses.

use highwater_operations::CommittedOffset;
use highwater_proto::{TopicIdPartition, v1};

use super::Groups;
use crate::encode::topic_id;

/// A committed offset, or its absence.
pub(super) fn offset(
    partition: v1::TopicPartition,
    found: Option<CommittedOffset>,
) -> v1::CommittedOffset {
    let (offset, leader_epoch, metadata, committed_at_ms) = match found {
        Some(found) => (
            Some(found.offset),
            found.leader_epoch,
            found.metadata,
            found.committed_at_ms,
        ),
        None => (None, None, String::new(), 0),
    };
    v1::CommittedOffset {
        partition: Some(partition),
        error: None,
        offset,
        leader_epoch,
        metadata,
        committed_at_ms,
    }
}

impl Groups {
    pub(crate) fn name_partition(&self, partition: TopicIdPartition) -> v1::TopicPartition {
        v1::TopicPartition {
            topic: self.groups.topic_name(partition.topic),
            topic_id: topic_id(partition.topic),
            partition: partition.index.0,
        }
    }

    /// Partitions by topic; they come sorted.
    pub(crate) fn name_partitions(
        &self,
        partitions: &[TopicIdPartition],
    ) -> Vec<v1::TopicPartitions> {
        let of_topics = partitions.chunk_by(|a, b| a.topic == b.topic);
        let named = of_topics.map(|of_topic| v1::TopicPartitions {
            topic: self.groups.topic_name(of_topic[0].topic),
            topic_id: topic_id(of_topic[0].topic),
            partitions: of_topic.iter().map(|partition| partition.index.0).collect(),
        });
        named.collect()
    }
}
