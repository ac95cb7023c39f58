//! Which brokers hold and lead the partitions of topics.

use highwater_proto::description::{BrokerDescription, PartitionDescription};
use highwater_proto::{TopicId, boxed, v1};

use super::{Admin, decode};
use crate::{Error, metadata};

/// The brokers of a cluster and where its partitions are, from [`Admin::topology`].
///
/// ```no_run
/// # async fn example(admin: highwater_client::Admin) -> Result<(), highwater_client::Error> {
/// for topic in admin.topology(&[]).await?.topics {
///     let offline = topic.partitions.iter().filter(|partition| partition.leader.is_none());
///     println!("{}: {} partitions have no leader", topic.name, offline.count());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Topology {
    /// The brokers by id.
    pub brokers: Vec<BrokerDescription>,
    /// Id of the broker that leads the controller, if one does.
    pub controller: Option<u32>,
    /// The requested topics that exist, by name.
    pub topics: Vec<TopicPlacement>,
    /// The requested topics that this user may not describe, whether they exist or not.
    pub unauthorized_topics: Vec<String>,
    /// UUID of the cluster, as text.
    pub cluster_id: String,
}

/// Where the partitions of a topic are.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicPlacement {
    /// Name.
    pub name: String,
    /// Id of the topic. A topic that is recreated under the same name gets a new id.
    pub id: TopicId,
    /// The partitions by number.
    pub partitions: Vec<PartitionPlacement>,
    /// Size of the largest batch that it takes (`max.message.bytes`). Older brokers leave it out.
    pub max_message_bytes: Option<u64>,
}

/// Where the replicas of a partition are.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionPlacement {
    /// Number of the partition, from 0.
    pub partition: u32,
    /// Id of the broker that leads it, if one does.
    pub leader: Option<u32>,
    /// Grows with each election of a leader.
    pub leader_epoch: u64,
    /// Ids of the brokers with a replica.
    pub replicas: Vec<u32>,
}

impl Topology {
    /// Whether the cluster has this broker, and it is up.
    #[must_use]
    pub fn is_up(&self, broker: u32) -> bool {
        self.brokers.iter().any(|one| one.id == broker && one.is_up)
    }
}

impl Admin {
    /// The brokers and the named topics, or all topics if none is named, as one broker knows them.
    /// Recent changes may be missing; [`Admin::linearizable_topology`] includes them.
    ///
    /// # Errors
    /// The broker cannot be reached.
    #[boxed]
    pub async fn topology(&self, topics: &[String]) -> Result<Topology, Error> {
        self.metadata(topics).await?.try_into()
    }

    /// As [`Admin::topology`], including every change acknowledged before the call.
    ///
    /// # Errors
    /// The broker cannot be reached; `NOT_CONTROLLER` while the controller has no leader.
    #[boxed]
    pub async fn linearizable_topology(&self, topics: &[String]) -> Result<Topology, Error> {
        self.linearizable_metadata(topics).await?.try_into()
    }
}

impl TryFrom<v1::ClusterMetadata> for Topology {
    type Error = Error;

    fn try_from(metadata: v1::ClusterMetadata) -> Result<Self, Error> {
        let topics = metadata.topics.into_iter().map(TopicPlacement::try_from);
        Ok(Self {
            brokers: decode(metadata.brokers)?,
            controller: metadata.controller_broker_id,
            topics: topics.collect::<Result<_, _>>()?,
            unauthorized_topics: metadata.unauthorized_topics,
            cluster_id: metadata::name_of(&metadata.cluster_id),
        })
    }
}

impl TryFrom<v1::TopicMetadata> for TopicPlacement {
    type Error = Error;

    fn try_from(topic: v1::TopicMetadata) -> Result<Self, Error> {
        Ok(Self {
            id: decode(topic.topic_id)?,
            name: topic.name,
            partitions: topic.partitions.into_iter().map(Into::into).collect(),
            max_message_bytes: topic.max_message_bytes,
        })
    }
}

impl From<v1::PartitionMetadata> for PartitionPlacement {
    fn from(partition: v1::PartitionMetadata) -> Self {
        Self {
            partition: partition.partition,
            leader: partition.leader_broker_id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_broker_ids,
        }
    }
}

/// A partition of which only the placement is known: its offsets and size are 0.
impl From<PartitionPlacement> for PartitionDescription {
    fn from(placed: PartitionPlacement) -> Self {
        Self {
            partition: placed.partition,
            leader: placed.leader,
            leader_epoch: placed.leader_epoch,
            replicas: placed.replicas,
            ..Self::default()
        }
    }
}
