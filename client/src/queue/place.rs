//! How a worker names queues and deliveries.

use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::{ApiError, TopicId, v1};

use crate::Error;

/// The partition of a queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Queue {
    pub(super) topic_id: TopicId,
    pub(super) partition: u32,
    pub(super) topic: Arc<str>,
}

/// One delivery of a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) offset: u64,
    pub(super) grant: u64,
    pub(super) queue: Queue,
}

impl Queue {
    /// With the topic's id, so that no verdict applies to a topic that was created anew.
    pub(super) fn named(&self) -> v1::TopicPartition {
        v1::TopicPartition {
            topic: self.topic.to_string(),
            topic_id: Bytes::copy_from_slice(self.topic_id.as_bytes()),
            partition: self.partition,
        }
    }

    pub(super) fn error(&self, source: ApiError) -> Error {
        Error::Partition {
            topic: Arc::clone(&self.topic),
            partition: self.partition,
            source,
        }
    }
}

#[cfg(test)]
impl Place {
    /// In the first partition of a topic.
    pub(super) fn at(offset: u64, grant: u64) -> Self {
        Self {
            offset,
            grant,
            queue: Queue {
                topic_id: TopicId::default(),
                partition: 0,
                topic: "t".into(),
            },
        }
    }
}
