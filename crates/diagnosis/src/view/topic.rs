//! A topic with its partitions, and the moves of their replicas.

use highwater_client::{OngoingMove, PartitionDescription, TopicDescription};
use serde::Serialize;

use crate::count::{Accuracy, Held};

/// A topic.
#[derive(Debug, Serialize)]
pub struct Topic {
    pub topic: String,
    pub topic_id: String,
    pub replicas: u32,
    pub records: u64,
    #[serde(skip_serializing_if = "Accuracy::is_exact")]
    pub records_accuracy: Accuracy,
    pub configs: Vec<Config>,
    pub partitions: Vec<PartitionDescription>,
    /// Changes of replicas that are under way.
    pub moves: Vec<OngoingMove>,
}

#[derive(Debug, Serialize)]
pub struct Config {
    pub name: String,
    pub value: String,
    pub source: &'static str,
    pub documentation: String,
}

/// The topic without its moves.
impl From<TopicDescription> for Topic {
    fn from(topic: TopicDescription) -> Self {
        let records = topic.records();
        let held = topic.partitions.iter().map(Held::of);
        let records_accuracy =
            Accuracy::of_sum(held.map(|held| Held::accuracy(held.as_ref(), None)));
        let configs = topic
            .configs
            .into_iter()
            .zip(topic.config_details.into_values());
        let configs = configs.map(|((name, value), details)| Config {
            name,
            value,
            source: if details.is_override {
                "topic"
            } else {
                "default"
            },
            documentation: details.documentation,
        });
        Self {
            topic: topic.name,
            topic_id: topic.id.to_string(),
            replicas: topic.replication_factor,
            records,
            records_accuracy,
            configs: configs.collect(),
            partitions: topic.partitions,
            moves: Vec::new(),
        }
    }
}
