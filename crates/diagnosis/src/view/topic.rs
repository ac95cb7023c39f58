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
    pub partitions: Vec<Partition>,
    /// Changes of replicas that are under way.
    pub moves: Vec<Moving>,
}

#[derive(Debug, Serialize)]
pub struct Config {
    pub name: String,
    pub value: String,
    pub source: &'static str,
    pub documentation: String,
}

#[derive(Debug, Serialize)]
pub struct Partition {
    pub partition: u32,
    pub leader: Option<u32>,
    pub leader_epoch: u64,
    pub replicas: Vec<u32>,
    pub in_sync: Vec<u32>,
    pub log_start_offset: u64,
    pub high_watermark: u64,
    pub log_bytes: u64,
    pub error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Compaction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote: Option<Remote>,
}

/// What object storage holds of a partition.
#[derive(Debug, Serialize)]
pub struct Remote {
    pub end_offset: u64,
    pub bytes: u64,
    pub local_start_offset: u64,
}

/// What the cleaner of a partition's leader says.
#[derive(Debug, Serialize)]
pub struct Compaction {
    pub code: String,
    pub message: String,
    pub clean_offset: u64,
    pub dirty_bytes: u64,
}

/// A move that is under way.
#[derive(Debug, Serialize)]
pub struct Moving {
    pub topic: String,
    pub partition: u32,
    pub from: Vec<u32>,
    pub to: Vec<u32>,
    pub adding: Vec<u32>,
    pub removing: Vec<u32>,
    pub cancelled: bool,
    pub entries_copied: Option<u64>,
    pub entries: Option<u64>,
}

/// The topic without its moves.
impl From<TopicDescription> for Topic {
    fn from(topic: TopicDescription) -> Self {
        let records = topic.records();
        let held = topic.partitions.iter().map(Held::of);
        let records_accuracy = Accuracy::of_sum(held.map(|held| Held::accuracy(held, None)));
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
            partitions: topic.partitions.into_iter().map(Partition::from).collect(),
            moves: Vec::new(),
        }
    }
}

impl From<PartitionDescription> for Partition {
    fn from(partition: PartitionDescription) -> Self {
        let compaction = partition.replica.and_then(|replica| replica.compaction);
        Self {
            partition: partition.partition,
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas,
            in_sync: partition.in_sync_replicas,
            log_start_offset: partition.start.0,
            high_watermark: partition.end.0,
            log_bytes: partition.log_bytes,
            error: partition.error.map(|error| error.message),
            remote: partition.remote.map(|remote| Remote {
                end_offset: remote.end.0,
                bytes: remote.bytes,
                local_start_offset: remote.local_start.0,
            }),
            compaction: compaction.map(|status| Compaction {
                code: status.code,
                message: status.message,
                clean_offset: status.clean_offset.0,
                dirty_bytes: status.dirty_bytes,
            }),
        }
    }
}

impl From<OngoingMove> for Moving {
    fn from(moving: OngoingMove) -> Self {
        Self {
            topic: moving.plan.topic,
            partition: moving.plan.partition,
            from: moving.plan.from,
            to: moving.plan.to,
            adding: moving.adding,
            removing: moving.removing,
            cancelled: moving.is_cancelled,
            entries_copied: moving.progress.map(|progress| progress.entries_copied),
            entries: moving.progress.map(|progress| progress.entries),
        }
    }
}
