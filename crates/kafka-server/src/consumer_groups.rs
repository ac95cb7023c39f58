//! ConsumerGroupHeartbeat: the group protocol of KIP-848. Its members share groups with those of
//! the gRPC API.

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    AssignedTopicPartitions, Assignment, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
};
use highwater_operations::{Dialect, Groups, Heartbeat, Omitted, Subscription, is_about_regex};
use highwater_proto::{ApiError, CollectTree as _, Reason, TopicId, TopicIdPartition};

use super::call::Call;
use super::{ids, members};

/// The heartbeat interval of a member that waits for partitions. Its heartbeat cannot be held
/// until there is news, because its commits would queue behind it.
const UNSETTLED_INTERVAL_MS: u32 = 250;

pub(super) async fn heartbeat(
    groups: &Groups,
    call: &Call,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    // From version 1 on, clients generate their ids (KIP-1082).
    if call.version == 0 && request.member_epoch == 0 && request.member_id.is_empty() {
        request.member_id = members::new_id(&call.client_id);
    }
    answer(groups, call, request).await.unwrap_or_else(|error| {
        let code = call.code(&error);
        ConsumerGroupHeartbeatResponse {
            error_code: if is_about_regex(&error) {
                ErrorCode::InvalidRegularExpression
            } else {
                code
            },
            error_message: Some(error.message),
            ..ConsumerGroupHeartbeatResponse::default()
        }
    })
}

async fn answer(
    groups: &Groups,
    call: &Call,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, ApiError> {
    let omitted = Omitted {
        names: request.subscribed_topic_names.is_none(),
        regex: request.subscribed_topic_regex.is_none(),
        owned: request.topic_partitions.is_none(),
    };
    if request.member_epoch == 0 && (omitted.owned || request.rebalance_timeout_ms < 0) {
        let message = "a joining member must send a rebalance timeout and an empty partition list";
        return Err(ApiError::new(Reason::InvalidRequest, message));
    }
    let owned = owned(&request);
    let subscription = Subscription {
        readable: None,
        names: request
            .subscribed_topic_names
            .into_iter()
            .flatten()
            .collect_tree(),
        regex: request
            .subscribed_topic_regex
            .filter(|regex| !regex.is_empty()),
    };
    let rebalance_timeout_ms = members::rebalance_timeout_ms(groups, request.rebalance_timeout_ms);
    let beat = Heartbeat {
        bytes: size_of_val(&owned[..]) + subscription.names.iter().map(String::len).sum::<usize>(),
        group: &request.group_id,
        member: &request.member_id,
        epoch: request.member_epoch.into(),
        instance: request.instance_id.as_deref().unwrap_or_default(),
        client_id: members::label(&call.client_id),
        dialect: Dialect::Kafka(omitted),
        rack: request.rack_id.as_deref().unwrap_or_default(),
        session_timeout_ms: 0,
        rebalance_timeout_ms: rebalance_timeout_ms.unwrap_or(0),
        subscription: (!(omitted.names && omitted.regex)).then_some(subscription),
        assignor: request.server_assignor.as_deref().unwrap_or_default(),
        owned,
        tasks: highwater_operations::TaskReport::default(),
        paused: Vec::new(),
        max_wait_ms: 0,
    };
    let membership = groups.heartbeat(&call.caller, beat).await?;
    let configured_ms = groups.config().kafka_heartbeat_interval_ms;
    let mut interval_ms = membership.heartbeat_interval_ms.min(configured_ms);
    if !membership.is_settled {
        interval_ms = interval_ms.min(UNSETTLED_INTERVAL_MS);
    }
    Ok(ConsumerGroupHeartbeatResponse {
        member_id: Some(request.member_id),
        member_epoch: members::epoch(membership.epoch)?,
        heartbeat_interval_ms: interval_ms.cast_signed(),
        assignment: membership.assignment.as_deref().map(assignment),
        ..ConsumerGroupHeartbeatResponse::default()
    })
}

fn owned(request: &ConsumerGroupHeartbeatRequest) -> Vec<TopicIdPartition> {
    let topics = request.topic_partitions.iter().flatten();
    let partitions = topics.flat_map(|owned| {
        let indexes = owned.partitions.iter();
        indexes.map(move |index| ids::identity(owned.topic_id, *index))
    });
    partitions.collect()
}

pub(super) fn assignment(partitions: &[TopicIdPartition]) -> Assignment {
    let topics = by_topic(partitions).map(|(topic, partitions)| AssignedTopicPartitions {
        topic_id: topic.0,
        partitions,
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}

/// The numbers of sorted partitions, by topic.
pub(super) fn by_topic(sorted: &[TopicIdPartition]) -> impl Iterator<Item = (TopicId, Vec<i32>)> {
    sorted
        .chunk_by(|a, b| a.topic == b.topic)
        .map(|partitions| {
            let numbers = partitions.iter().map(|one| one.index.0.cast_signed());
            (partitions[0].topic, numbers.collect())
        })
}
