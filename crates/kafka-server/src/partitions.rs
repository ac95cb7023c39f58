//! DescribeTopicPartitions and DescribeProducers.

use std::collections::BTreeSet;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    DescribeProducersPartitionResponse, DescribeProducersRequest, DescribeProducersResponse,
    DescribeProducersTopicResponse, DescribeTopicPartitionsNextCursor,
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
    MetadataResponsePartition, ProducerState,
};
use highwater_net::access::Resource;
use highwater_operations::{Cluster, Topics};
use highwater_proto::CollectTree as _;
use uuid::Uuid;

use super::call::Call;
use super::items::{self, PartitionKey};
use super::{ids, metadata, offsets_topic};

/// Partitions on one page at most, as in Kafka.
const PAGE_PARTITIONS: i32 = 2_000;

/// One page of partitions, ordered by topic name and number (KIP-966).
pub(super) async fn describe(
    cluster: &Cluster,
    topics: &Topics,
    call: &Call,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    topics.catch_up().await;
    let mut names: BTreeSet<_> = request
        .topics
        .into_iter()
        .map(|topic| topic.name)
        .collect_tree();
    if names.is_empty() {
        names.extend(
            offsets_topic::all_topics(cluster, call)
                .into_iter()
                .map(|topic| topic.name),
        );
    }
    let mut brokers = cluster.overview(&call.caller).brokers;
    brokers.retain(|broker| metadata::answers(cluster, broker));
    let cursor = request.cursor.unwrap_or_default();
    let mut room = request.response_partition_limit.clamp(1, PAGE_PARTITIONS);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names.split_off(&cursor.topic_name) {
        let mut described = DescribeTopicPartitionsResponseTopic {
            name: Some(name.clone()),
            ..Default::default()
        };
        let topic = match offsets_topic::find(cluster, call, &name, Uuid::nil()) {
            Ok(topic) => topic,
            Err(error) => {
                described.error_code = call.code(&error);
                response.topics.push(described);
                continue;
            }
        };
        described.topic_id = topic.id.0;
        described.is_internal = topic.is_internal();
        described.topic_authorized_operations =
            call.authorized_operations(true, Resource::Topic(&name));
        for (index, partition) in (0..).zip(&topic.partitions) {
            if name == cursor.topic_name && index < cursor.partition_index {
                continue;
            }
            if room == 0 {
                if !described.partitions.is_empty() {
                    response.topics.push(described);
                }
                response.next_cursor = Some(DescribeTopicPartitionsNextCursor {
                    topic_name: name,
                    partition_index: index,
                });
                return response;
            }
            room -= 1;
            described
                .partitions
                .push(paged(metadata::partition(&brokers, index, partition)));
        }
        response.topics.push(described);
    }
    response
}

fn paged(partition: MetadataResponsePartition) -> DescribeTopicPartitionsResponsePartition {
    DescribeTopicPartitionsResponsePartition {
        // Unlike Metadata, this API reports a missing leader by its id alone.
        error_code: ErrorCode::None,
        partition_index: partition.partition_index,
        leader_id: partition.leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replica_nodes,
        isr_nodes: partition.isr_nodes,
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
        offline_replicas: partition.offline_replicas,
    }
}

pub(super) async fn producers(
    topics: &Topics,
    call: &Call,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let wanted = request.topics.into_iter().flat_map(|topic| {
        items::partitions(topic.name, topic.partition_indexes, |index| (index, ()))
    });
    let list = |(name, index): PartitionKey, ()| async move {
        let producers = topics
            .producers(&call.caller, ids::partition(&name, index))
            .await?;
        let states = producers.into_iter().map(|producer| ProducerState {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0.into(),
            last_sequence: producer.last_sequence.0,
            last_timestamp: producer.last_seen.0,
            coordinator_epoch: -1,
            current_txn_start_offset: producer.transaction_start.map_or(-1, ids::offset),
        });
        Ok(states.collect::<Vec<_>>())
    };
    let topics = items::by_topic(
        items::for_each(&topics.config, wanted, list).await,
        |partition_index, outcome| {
            let (error_code, error_message) = items::status(call, &outcome);
            DescribeProducersPartitionResponse {
                partition_index,
                error_code,
                error_message,
                active_producers: outcome.unwrap_or_default(),
            }
        },
        |name, partitions| DescribeProducersTopicResponse { name, partitions },
    );
    DescribeProducersResponse {
        topics,
        ..Default::default()
    }
}
