//! ShareGroupHeartbeat, and the requests that describe, set and delete a share group's offsets.
//!
//! What Kafka calls the offsets of a share group in a partition is a queue here. Members of the
//! gRPC API can be in the same group.

use std::collections::BTreeSet;

use highwater_kafka::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use highwater_net::access::{Permission, Resource};
use highwater_operations::{
    DeletedQueues, DescribedQueue, Groups, Named, ShareDialect, ShareHeartbeat,
};
use highwater_proto::queue::Start;
use highwater_proto::v1::QueueState;
use highwater_proto::{ApiError, Reason, lag};
use uuid::Uuid;

use super::call::Call;
use super::consumer_groups::assignment;
use super::items::{self, PartitionKey, invalid_request};
use super::{ids, members};

/// A partition and its queue, if the group has one there.
type Described = (PartitionKey, Result<Option<QueueState>, ApiError>);

pub(super) async fn heartbeat(
    groups: &Groups,
    call: &Call,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let answer = membership(groups, call, request).await;
    answer.unwrap_or_else(|error| ShareGroupHeartbeatResponse {
        error_code: call.code(&error),
        error_message: Some(error.message),
        ..Default::default()
    })
}

async fn membership(
    groups: &Groups,
    call: &Call,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, ApiError> {
    let beat = ShareHeartbeat {
        group: &request.group_id,
        member: &request.member_id,
        epoch: request.member_epoch.into(),
        client_id: members::label(&call.client_id),
        rack: request.rack_id.as_deref().unwrap_or_default(),
        topics: request.subscribed_topic_names.map(BTreeSet::from_iter),
        dialect: ShareDialect::Kafka,
    };
    let membership = groups.share_heartbeat(&call.caller, beat).await?;
    Ok(ShareGroupHeartbeatResponse {
        member_id: Some(request.member_id),
        member_epoch: members::epoch(membership.epoch)?,
        heartbeat_interval_ms: membership.heartbeat_interval_ms.cast_signed(),
        assignment: membership.assignment.as_deref().map(assignment),
        ..Default::default()
    })
}

pub(super) async fn describe_offsets(
    groups: &Groups,
    call: &Call,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let wanted = (request.groups.into_iter()).map(|one| (one.group_id, one.topics));
    let describe = |group, topics| queues_of(groups, call, group, topics);
    let outcomes = items::for_each(&groups.coordinators.config, wanted, describe).await;
    let described = outcomes.into_iter().map(|(group_id, outcome)| {
        let (error_code, error_message) = items::status(call, &outcome);
        let topics = items::by_topic(
            outcome.unwrap_or_default(),
            |index, state| offsets_in(call, index, state),
            |topic_name, partitions| DescribeShareGroupOffsetsResponseTopic {
                topic_id: topic_id(groups, call, &topic_name),
                topic_name,
                partitions,
            },
        );
        DescribeShareGroupOffsetsResponseGroup {
            group_id,
            topics,
            error_code,
            error_message,
        }
    });
    DescribeShareGroupOffsetsResponse {
        groups: described.collect(),
        ..Default::default()
    }
}

/// As in Kafka, a group or a partition that does not exist has no offsets, which is no error.
async fn queues_of(
    groups: &Groups,
    call: &Call,
    group: String,
    topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>>,
) -> Result<Vec<Described>, ApiError> {
    let keys = topics.map(keys_of);
    let named = keys.as_deref().map(named);
    let asking = groups.describe_queues(&call.caller, &group, named.as_deref());
    let queues = match asking.await {
        Err(error) if error.reason == Reason::GroupIdNotFound => Vec::new(),
        queues => queues?,
    };
    let mut queues = queues.into_iter();
    let Some(keys) = keys else {
        let described = |queue: DescribedQueue| -> Described {
            let (topic, index) = (queue.partition.topic, queue.partition.index.0);
            let name = groups.topic_name(topic);
            ((name.into(), index.cast_signed()), queue.state)
        };
        return Ok(queues.flatten().map(described).collect());
    };
    let described = |key: PartitionKey| -> Described {
        let state = match queues.next() {
            Some(Err(error)) if error.reason == Reason::UnknownTopicOrPartition => Ok(None),
            Some(queue) => queue.and_then(|queue| queue.state),
            None => (call
                .caller
                .may(Permission::Describe, Resource::Topic(&key.0)))
            .map(|()| None),
        };
        (key, state)
    };
    Ok(keys.into_iter().map(described).collect())
}

fn keys_of(topics: Vec<DescribeShareGroupOffsetsRequestTopic>) -> Vec<PartitionKey> {
    let partitions = topics.into_iter().flat_map(|topic| {
        items::partitions(topic.topic_name, topic.partitions, |index| (index, ()))
    });
    partitions.map(|(key, ())| key).collect()
}

fn named(keys: &[PartitionKey]) -> Vec<Named<'_>> {
    let keys = keys.iter();
    keys.map(|(topic, index)| Ok(ids::partition(topic, *index)))
        .collect()
}

fn offsets_in(
    call: &Call,
    partition_index: i32,
    state: Result<Option<QueueState>, ApiError>,
) -> DescribeShareGroupOffsetsResponsePartition {
    let (error_code, error_message) = items::status(call, &state);
    let state = state.unwrap_or_default();
    let state = state.as_ref();
    DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: state.map_or(-1, |it| it.start_offset.cast_signed()),
        leader_epoch: state.map_or(-1, |it| ids::leader_epoch(it.leader_epoch)),
        lag: state.map_or(-1, |it| lag::of_queue(it).cast_signed()),
        error_code,
        error_message,
    }
}

pub(super) async fn alter_offsets(
    groups: &Groups,
    call: &Call,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let wanted = Vec::from_iter(request.topics.into_iter().flat_map(|topic| {
        items::partitions(topic.topic_name, topic.partitions, |one| {
            (one.partition_index, one.start_offset)
        })
    }));
    let starts = starts(&wanted);
    let (caller, group) = (&call.caller, &request.group_id);
    let outcome = (groups.reset_queues(caller, group, ShareDialect::Kafka, &starts)).await;
    let (error_code, error_message) = items::status(call, &outcome);
    let keys = wanted.iter().map(|(key, _)| key.clone());
    let responses = items::by_topic(
        keys.zip(outcome.unwrap_or_default()),
        |partition_index, result| {
            let (error_code, error_message) = items::status(call, &result);
            AlterShareGroupOffsetsResponsePartition {
                partition_index,
                error_code,
                error_message,
            }
        },
        |topic_name, partitions| AlterShareGroupOffsetsResponseTopic {
            topic_id: topic_id(groups, call, &topic_name),
            topic_name,
            partitions,
        },
    );
    AlterShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses,
        ..Default::default()
    }
}

fn starts(wanted: &[(PartitionKey, i64)]) -> Vec<(Named<'_>, Start)> {
    let mut starts = Vec::with_capacity(wanted.len());
    for ((topic, index), offset) in wanted {
        let named = match *offset {
            0.. => Ok(ids::partition(topic, *index)),
            _ => Err(invalid_request("a start offset cannot be negative")),
        };
        starts.push((named, Start::Offset(offset.cast_unsigned())));
    }
    starts
}

pub(super) async fn delete_offsets(
    groups: &Groups,
    call: &Call,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let names = Vec::from_iter(request.topics.into_iter().map(|topic| topic.topic_name));
    let (caller, group) = (&call.caller, &request.group_id);
    let outcome = (groups.delete_queues(caller, group, ShareDialect::Kafka, &names)).await;
    let (error_code, error_message) = items::status(call, &outcome);
    let results = names.into_iter().zip(outcome.unwrap_or_default());
    let responses = results.map(|(topic_name, deleted)| {
        let (error_code, error_message) = items::status(call, &deleted.and_then(check_any));
        DeleteShareGroupOffsetsResponseTopic {
            topic_id: topic_id(groups, call, &topic_name),
            topic_name,
            error_code,
            error_message,
        }
    });
    DeleteShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses: responses.collect(),
        ..Default::default()
    }
}

/// Kafka's tools report a topic in which there was nothing to delete.
fn check_any(deleted: DeletedQueues) -> Result<(), ApiError> {
    if deleted.count > 0 {
        return Ok(());
    }
    let message = "the share group has no offsets in this topic";
    Err(ApiError::new(Reason::UnknownTopicOrPartition, message))
}

/// The id of a topic; zero if there is none that the caller may describe.
fn topic_id(groups: &Groups, call: &Call, name: &str) -> Uuid {
    let image = groups.coordinators.partitions.cluster.image();
    let is_visible = call.caller.can(Permission::Describe, Resource::Topic(name));
    let topic = image.topic_named(name).filter(|_| is_visible);
    topic.map_or(Uuid::nil(), |topic| topic.id.0)
}
