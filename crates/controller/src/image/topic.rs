//! A topic's metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_proto::{BrokerId, PartitionIndex, TopicId};
use highwater_topic::TopicConfig;
use highwater_topic::config_keys::{self, Overrides};

use crate::partition::Partition;

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its identity.
    pub id: TopicId,
    /// Its name.
    pub name: String,
    /// Replicas of each partition.
    pub replication_factor: u32,
    /// Its partitions, by number.
    pub partitions: Vec<Partition>,
    /// The configs that it sets itself.
    pub overrides: Overrides,
    /// The configuration in force.
    pub config: Arc<TopicConfig>,
}

impl Topic {
    /// The configuration in force. As in Kafka, `min.insync.replicas` counts only up to the number
    /// of replicas.
    pub(crate) fn config_of(overrides: &Overrides, replication_factor: u32) -> Arc<TopicConfig> {
        let mut config = config_keys::resolve(overrides);
        config.min_insync_replicas = config.min_insync_replicas.min(replication_factor.max(1));
        Arc::new(config)
    }

    /// The partition of this number.
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index.0).ok()?)
    }

    /// The partitions with their numbers.
    pub fn numbered(&self) -> impl Iterator<Item = (PartitionIndex, &Partition)> {
        (0..).map(PartitionIndex).zip(&self.partitions)
    }
}

/// A topic that is deleted while some broker may still hold records of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The topic as it was.
    pub topic: Arc<Topic>,
    /// Brokers that have not reported the deletion of their replicas yet.
    pub waiting: BTreeSet<BrokerId>,
}
