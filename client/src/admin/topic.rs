//! Descriptions of topics, independent of the protocol's messages.

use std::collections::BTreeMap;

use highwater_proto::{ApiError, Offset, Reason, TopicId, v1};

use super::{Admin, BrokerDescription};
use crate::Error;

/// A topic in a list, from [`Admin::topics`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicSummary {
    /// Name.
    pub name: String,
    /// Id of the topic. A topic that is recreated under the same name gets a new id.
    pub id: TopicId,
    /// Number of partitions.
    pub partitions: u32,
}

/// A topic in detail, from [`Admin::topic`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicDescription {
    /// Name.
    pub name: String,
    /// Id of the topic. A topic that is recreated under the same name gets a new id.
    pub id: TopicId,
    /// Number of replicas that each partition should have.
    pub replication_factor: u32,
    /// The effective configs, by their Kafka names.
    pub configs: BTreeMap<String, String>,
    /// The partitions by number.
    pub partitions: Vec<PartitionDescription>,
}

/// A partition in detail.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionDescription {
    /// Number of the partition, from 0.
    pub partition: u32,
    /// Id of the broker that leads it. `None` during an election, and while too few replicas are
    /// up.
    pub leader: Option<u32>,
    /// Ids of the brokers with a replica.
    pub replicas: Vec<u32>,
    /// Ids of the brokers whose replica keeps up with the leader, including the leader. Empty if
    /// the leader is unknown.
    pub in_sync_replicas: Vec<u32>,
    /// Offset of the first record that the partition still holds.
    pub start: Offset,
    /// Offset after the last committed record, which the next record gets.
    pub end: Offset,
    /// Size of the partition's log in bytes, on one broker.
    pub log_bytes: u64,
}

impl Admin {
    /// Lists all topics by name, including every change acknowledged before the call.
    ///
    /// # Errors
    /// The broker cannot be reached; `NOT_CONTROLLER` while the controller has no leader.
    pub async fn topics(&self) -> Result<Vec<TopicSummary>, Error> {
        let topics = self.raw().list_topics().await?;
        topics.into_iter().map(TopicSummary::try_from).collect()
    }

    /// Describes a topic: its configs and, for each partition, leader, replicas, offsets and size.
    /// Each partition is described by its leader, or by another broker if the leader does not
    /// answer.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn topic(&self, name: &str) -> Result<TopicDescription, Error> {
        self.raw().describe_topic(name).await?.try_into()
    }

    /// Describes a topic from the view of one broker. Answers or fails quickly, even while
    /// partitions or the controller have no leader.
    ///
    /// # Errors
    /// The broker cannot be reached; `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn topic_on(
        &self,
        broker: &BrokerDescription,
        name: &str,
    ) -> Result<TopicDescription, Error> {
        self.raw()
            .describe_topic_at(&broker.address, name)
            .await?
            .try_into()
    }
}

impl TryFrom<v1::TopicMetadata> for TopicSummary {
    type Error = Error;

    fn try_from(topic: v1::TopicMetadata) -> Result<Self, Error> {
        Ok(Self {
            id: id(&topic.topic_id)?,
            name: topic.name,
            partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        })
    }
}

impl TryFrom<v1::DescribeTopicResponse> for TopicDescription {
    type Error = Error;

    fn try_from(topic: v1::DescribeTopicResponse) -> Result<Self, Error> {
        let configs = topic.configs.into_iter();
        Ok(Self {
            id: id(&topic.topic_id)?,
            name: topic.name,
            replication_factor: topic.replication_factor,
            configs: configs.map(|config| (config.name, config.value)).collect(),
            partitions: topic.partitions.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<v1::PartitionDescription> for PartitionDescription {
    fn from(partition: v1::PartitionDescription) -> Self {
        Self {
            partition: partition.partition,
            leader: partition.leader_broker_id,
            replicas: partition.replica_broker_ids,
            in_sync_replicas: partition.in_sync_broker_ids,
            start: Offset(partition.log_start_offset),
            end: Offset(partition.high_watermark),
            log_bytes: partition.log_bytes,
        }
    }
}

pub(super) fn id(bytes: &[u8]) -> Result<TopicId, Error> {
    TopicId::from_slice(bytes).ok_or_else(|| {
        let problem = "the broker described a topic without an id";
        Error::Api(ApiError::new(Reason::UnknownServerError, problem))
    })
}
