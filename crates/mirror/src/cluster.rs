//! What a mirror needs from its source and its target.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_proto::loss::Losses;
use highwater_proto::{TopicId, TopicPartition};

use crate::{Access, Commit, Producer, Result};

/// A cluster to copy from or to. Callers repeat what fails with a
/// [transient](crate::ErrorKind::Transient) error.
#[async_trait(?Send)]
pub trait Cluster {
    /// Its cluster id, as Highwater prints one if it has that form.
    async fn id(&self) -> Result<String>;

    /// Whether it is Highwater over its own protocol. Only such a target keeps offsets, skips them
    /// and refuses other writers.
    fn is_native(&self) -> bool;

    /// The names of all topics.
    async fn topic_names(&self) -> Result<Vec<String>>;

    /// The topic with this name, if it exists.
    async fn topic(&self, name: &str) -> Result<Option<Topic>>;

    /// The configs in force for a topic, by name.
    async fn configs(&self, name: &str) -> Result<BTreeMap<String, Config>>;

    /// Creates a topic. If it exists already, the error is transient: the caller looks again.
    async fn create_topic(&self, topic: &NewTopic) -> Result<()>;

    /// Sets configs of a topic in one step. `None` returns one to its default.
    async fn set_configs(&self, topic: &str, changes: &[(&str, Option<&str>)]) -> Result<()>;

    /// Increases the number of partitions of a topic to `total`.
    async fn add_partitions(&self, name: &str, total: u32) -> Result<()>;

    /// Where a partition starts and ends.
    async fn bounds(&self, partition: &Partition) -> Result<Bounds>;

    /// The `end` of its [`bounds`](Self::bounds), for clusters that tell it with fewer requests.
    async fn end(&self, partition: &Partition) -> Result<u64> {
        Ok(self.bounds(partition).await?.end)
    }

    /// The offsets that a partition has skipped after losses, if the cluster tells them.
    async fn losses(&self, _partition: &Partition) -> Result<Losses> {
        Ok(Losses::default())
    }

    /// Has a partition that ends at the first of `offsets` continue after them. Returns false if
    /// the cluster cannot do that. If the partition ends elsewhere, the error is transient.
    async fn skip(&self, _partition: &Partition, _offsets: Range<u64>) -> Result<bool> {
        Ok(false)
    }

    /// Reads about `max_bytes` from `offset` on, at least one batch if there is any. Does not wait.
    async fn fetch(&self, partition: &Partition, offset: u64, max_bytes: u32) -> Result<Fetched>;

    /// Gets a new identity for an idempotent producer.
    async fn new_producer(&self) -> Result<Producer>;

    /// Appends a batch and returns its base offset. A sequence number that does not fit is a
    /// transient error.
    async fn append(&self, partition: &Partition, batch: Bytes) -> Result<u64>;

    /// Deletes the records before an offset.
    async fn trim(&self, partition: &Partition, before: u64) -> Result<()>;

    /// The ids of all consumer groups.
    async fn groups(&self) -> Result<Vec<String>>;

    /// The committed offsets of a group; none if the group does not exist.
    async fn commits(&self, group: &str) -> Result<Commits>;

    /// Sets offsets of a group without members.
    async fn commit(&self, group: &str, commits: &Commits) -> Result<()>;

    /// Its access rules, quotas and users, as far as it tells them.
    async fn access(&self) -> Result<Access>;
}

/// An existing topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: Arc<str>,
    /// The [id](Cluster::id) of its cluster.
    pub cluster: String,
    /// Its id; nil before Kafka 2.8.
    pub id: TopicId,
    /// Its number of partitions.
    pub partitions: u32,
}

impl Topic {
    /// Stands for a topic that does not exist yet. It has no partitions.
    pub(crate) fn missing(name: &str, cluster: &str) -> Self {
        Self {
            name: name.into(),
            cluster: cluster.to_owned(),
            id: TopicId::default(),
            partitions: 0,
        }
    }

    /// One of its partitions.
    pub fn partition(&self, index: u32) -> Partition {
        Partition {
            topic: Arc::clone(&self.name),
            topic_id: self.id,
            index,
        }
    }
}

/// A partition of an existing topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition's number, from 0.
    pub index: u32,
}

impl Partition {
    pub(crate) fn name(&self) -> TopicPartition {
        TopicPartition {
            topic: Arc::clone(&self.topic),
            partition: self.index,
        }
    }
}

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "partition {} of \"{}\"", self.index, self.topic)
    }
}

/// A config of a topic.
#[derive(Clone, Debug)]
pub struct Config {
    /// The value in force.
    pub value: String,
    /// Whether the topic sets it, rather than inheriting a default.
    pub is_override: bool,
}

/// A topic to create.
#[derive(Clone, Debug)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Its number of partitions.
    pub partitions: u32,
    /// Replicas of each partition; `None` for the cluster's default.
    pub replicas: Option<u32>,
    /// Its configs, by name.
    pub configs: BTreeMap<String, String>,
    /// Only checks whether it could be created.
    pub validate_only: bool,
}

/// Where a partition starts and ends.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bounds {
    /// The log start offset.
    pub start: u64,
    /// The last stable offset: where the oldest open transaction begins, or else `end`.
    pub stable_end: u64,
    /// The high watermark.
    pub end: u64,
}

/// What a fetch returned.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// Whole batches, without aborted ones. The first may begin before the requested offset.
    pub batches: Vec<Bytes>,
    /// Where to fetch next.
    pub next_offset: u64,
    /// The partition's last stable offset.
    pub stable_end: u64,
    /// Its high watermark.
    pub end: u64,
}

impl Fetched {
    /// Whether the fetch at `offset` has returned nothing although the partition goes on.
    pub(crate) fn is_withheld(&self, offset: u64) -> bool {
        self.next_offset <= offset && offset < self.stable_end
    }
}

/// The committed offsets of one group.
pub type Commits = BTreeMap<TopicPartition, Commit>;
