//! Answers in the messages of the API.

use std::time::Duration;

use bytes::Bytes;
use highwater_net::metrics::Metrics;
use highwater_operations::{ClusterMetadata, PartitionMetadata, TopicMetadata};
use highwater_proto::description::BrokerDescription;
use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, BrokerId, PartitionIndex, TopicId, batch, v1};
use uuid::Uuid;

/// What fits a produce message by default. Producers size their batches by a topic's limit.
const LARGEST_CLIENT_BATCH_BYTES: u64 = 16 << 20;

pub(super) fn topic_id(id: TopicId) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

/// Empty while there is no cluster.
pub(super) fn cluster_id(id: Option<Uuid>) -> Bytes {
    id.map(|id| Bytes::copy_from_slice(id.as_bytes()))
        .unwrap_or_default()
}

pub(super) fn broker_ids(brokers: &[BrokerId]) -> Vec<u32> {
    brokers.iter().map(|broker| broker.0).collect()
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The error of one item of a request, counted.
pub(super) fn item_error(metrics: &Metrics, method: &str, error: ApiError) -> v1::Error {
    let requests = &metrics.requests;
    requests.failed_with(method, error.reason_name());
    error.into()
}

pub(super) fn count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

pub(super) fn record(record: batch::Record) -> v1::Record {
    let header = |header: batch::Header| v1::Header {
        key: header.key,
        value: header.value,
    };
    v1::Record {
        key: record.key,
        value: record.value,
        headers: record.headers.map(header).collect(),
        timestamp_ms: Some(record.timestamp_ms),
        offset: record.offset.0,
    }
}

/// The coordinators that other brokers lead, each with its broker if that is known.
pub(super) fn elsewhere(
    coordinators: &[(PartitionIndex, Option<u32>)],
) -> Vec<v1::ElsewhereCoordinated> {
    let encode = |&(index, broker_id): &(PartitionIndex, Option<u32>)| v1::ElsewhereCoordinated {
        coordinator: index.0,
        broker_id,
    };
    coordinators.iter().map(encode).collect()
}

pub(super) fn cluster_metadata(cluster: ClusterMetadata) -> v1::ClusterMetadata {
    let brokers = cluster.brokers.into_iter();
    let brokers = brokers.map(|broker| BrokerDescription::from(broker).encode());
    v1::ClusterMetadata {
        cluster_id: cluster_id(cluster.cluster_id),
        brokers: brokers.collect(),
        controller_broker_id: cluster.controller.map(|broker| broker.0),
        topics: cluster.topics.into_iter().map(topic_metadata).collect(),
        version: cluster.version,
        image_version: cluster.image_version,
        unauthorized_topics: cluster.unauthorized_topics,
    }
}

fn topic_metadata(topic: TopicMetadata) -> v1::TopicMetadata {
    let partition = |(number, partition): (u32, PartitionMetadata)| v1::PartitionMetadata {
        partition: number,
        leader_broker_id: partition.leader.map(|broker| broker.0),
        leader_epoch: partition.leader_epoch,
        replica_broker_ids: broker_ids(&partition.replicas),
    };
    v1::TopicMetadata {
        topic_id: topic_id(topic.id),
        partitions: (0..).zip(topic.partitions).map(partition).collect(),
        name: topic.name,
        max_message_bytes: Some(topic.max_message_bytes.min(LARGEST_CLIENT_BATCH_BYTES)),
    }
}
