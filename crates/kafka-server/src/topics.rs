//! CreateTopics, CreatePartitions, DeleteTopics and DeleteRecords.

use std::collections::BTreeSet;

use futures::FutureExt as _;
use highwater_cluster::api_error::COLLIDING_TOPIC;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreatePartitionsRequest,
    CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
    CreateTopicsRequest, CreateTopicsResponse, DeletableTopicResult, DeleteRecordsPartitionResult,
    DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopicResult, DeleteTopicsRequest,
    DeleteTopicsResponse,
};
use highwater_net::access::{Permission, Resource};
use highwater_operations::{AddPartitions, DeleteTopic, NewTopic, Ownership, Topics};
use highwater_proto::{ApiError, Reason, SortIndirect as _};
use highwater_storage::Offset;
use highwater_topic::config_keys;
use uuid::Uuid;

use super::call::Call;
use super::items::{self, PartitionKey, invalid_request};
use super::reassignments::broker_ids;
use super::{config_entries, configs, ids};

/// Leaves the number of partitions or replicas to the broker.
const DEFAULT_COUNT: i32 = -1;
/// Deletes the records up to the high watermark.
const HIGH_WATERMARK: i64 = -1;

pub(super) async fn create(
    topics: &Topics,
    call: &Call,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let call = &call.within(request.timeout_ms);
    let wanted = request
        .topics
        .into_iter()
        .map(|topic| (topic.name.clone(), topic));
    let create = |_, topic| call.in_time(create_one(topics, call, topic, request.validate_only));
    let outcomes = items::for_each(&topics.config, wanted, create).await;
    let results = outcomes.into_iter().map(|(name, outcome)| {
        let (error_code, error_message) = items::status(call, &outcome);
        CreatableTopicResult {
            name,
            error_code,
            error_message,
            ..outcome.unwrap_or_default()
        }
    });
    CreateTopicsResponse {
        topics: results.collect(),
        ..Default::default()
    }
}

async fn create_one(
    topics: &Topics,
    call: &Call,
    topic: CreatableTopic,
    validate_only: bool,
) -> Result<CreatableTopicResult, ApiError> {
    let topic = new_topic(topic, validate_only)?;
    let overrides = config_keys::check(&topic.configs).unwrap_or_default();
    let may_see = call
        .caller
        .can(Permission::DescribeConfigs, Resource::Topic(&topic.name));
    let created = topics.create(&call.caller, topic).await.map_err(|error| {
        // After TOPIC_ALREADY_EXISTS, programs use the name that they asked for.
        match error.metadata.contains_key(COLLIDING_TOPIC) {
            true => ApiError::new(Reason::InvalidTopic, error.message),
            false => error,
        }
    })?;
    let topic_id = created.id.map_or(Uuid::nil(), |id| id.0);
    if !may_see {
        return Ok(CreatableTopicResult {
            topic_id,
            topic_config_error_code: ErrorCode::TopicAuthorizationFailed,
            ..Default::default()
        });
    }
    let configs = config_entries::of_topic(&topics.config, &overrides)
        .into_iter()
        .map(|entry| CreatableTopicConfigs {
            name: entry.name,
            value: entry.value,
            config_source: entry.config_source,
            ..Default::default()
        });
    Ok(CreatableTopicResult {
        topic_id,
        num_partitions: created.partitions.cast_signed(),
        replication_factor: i16::try_from(created.replication_factor).unwrap_or(i16::MAX),
        configs: Some(configs.collect()),
        ..Default::default()
    })
}

fn new_topic(mut topic: CreatableTopic, validate_only: bool) -> Result<NewTopic, ApiError> {
    let mut partitions = count(
        topic.num_partitions,
        "partitions",
        Reason::InvalidPartitions,
    )?;
    let replicas = topic.replication_factor.into();
    let mut replication_factor = count(replicas, "replicas", Reason::InvalidReplicationFactor)?;
    topic
        .assignments
        .sort_indirect_by_key(|one| one.partition_index);
    if let Some(first) = topic.assignments.first() {
        if partitions.or(replication_factor).is_some() {
            return Err(invalid_request(
                "with a replica assignment, the numbers of partitions and replicas must be -1",
            ));
        }
        partitions = u32::try_from(topic.assignments.len()).ok();
        replication_factor = u32::try_from(first.broker_ids.len()).ok();
    }
    let assignments = (0..).zip(&topic.assignments).map(|(index, one)| {
        if one.partition_index != index {
            let problem = "the replica assignment must name each partition once, starting at 0";
            return Err(ApiError::new(Reason::InvalidReplicaAssignment, problem));
        }
        broker_ids(&one.broker_ids)
    });
    let configs = topic
        .configs
        .into_iter()
        .map(|one| Ok((one.name, configs::required(one.value)?)));
    Ok(NewTopic {
        name: topic.name,
        partitions,
        replication_factor,
        assignments: assignments.collect::<Result<_, _>>()?,
        configs: configs.collect::<Result<_, ApiError>>()?,
        validate_only,
    })
}

/// A number of partitions or replicas; `None` for the default.
fn count(asked: i32, what: &str, reason: Reason) -> Result<Option<u32>, ApiError> {
    match asked {
        DEFAULT_COUNT => Ok(None),
        1.. => Ok(Some(asked.cast_unsigned())),
        _ => Err(ApiError::new(
            reason,
            format!(
                "a topic cannot have {asked} {what}: ask for at least 1, or -1 for the default"
            ),
        )),
    }
}

pub(super) async fn add_partitions(
    topics: &Topics,
    call: &Call,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let call = &call.within(request.timeout_ms);
    let wanted = request
        .topics
        .into_iter()
        .map(|topic| (topic.name.clone(), topic));
    let add = |name, topic: CreatePartitionsTopic| async move {
        let total = u32::try_from(topic.count).map_err(|_| {
            ApiError::new(
                Reason::InvalidPartitions,
                "the number of partitions is negative",
            )
        })?;
        let mut assignments = Vec::new();
        for assignment in topic.assignments.unwrap_or_default() {
            assignments.push(broker_ids(&assignment.broker_ids)?);
        }
        let add = AddPartitions {
            name,
            topic_id: None,
            total,
            assignments,
            avoid: BTreeSet::new(),
            validate_only: request.validate_only,
        };
        let adding = topics.add_partitions(&call.caller, add, Ownership::Respect);
        call.in_time(adding).await
    };
    let outcomes = items::for_each(&topics.config, wanted, add).await;
    let results = outcomes.into_iter().map(|(name, outcome)| {
        let (error_code, error_message) = items::status(call, &outcome);
        CreatePartitionsTopicResult {
            name,
            error_code,
            error_message,
        }
    });
    CreatePartitionsResponse {
        results: results.collect(),
        ..Default::default()
    }
}

pub(super) async fn delete(
    topics: &Topics,
    call: &Call,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let call = &call.within(request.timeout_ms);
    // After the deadline, each item reports it.
    let _ = call.in_time(topics.catch_up().map(Ok)).await;
    let names = request
        .topic_names
        .into_iter()
        .map(|name| (Some(name), Uuid::nil()));
    let names_or_ids = request
        .topics
        .into_iter()
        .map(|topic| (topic.name, topic.topic_id));
    let wanted = names.chain(names_or_ids).map(|key| (key, ()));
    let delete = |(name, id): (Option<String>, Uuid), ()| async move {
        let topic_id = ids::topic_id(id);
        let name = match (name, topic_id) {
            (Some(name), None) => name,
            (None, Some(id)) => topics.name_to_delete(&call.caller, id)?,
            _ => return Err(invalid_request("give either the topic's name or its id")),
        };
        let topic = DeleteTopic {
            name: name.clone(),
            topic_id,
        };
        let deleting = topics.delete(&call.caller, topic, Ownership::Respect);
        Ok((Some(name), call.in_time(deleting).await?.id.0))
    };
    let outcomes = items::for_each(&topics.config, wanted, delete).await;
    let results = outcomes.into_iter().map(|(asked, outcome)| {
        let (error_code, error_message) = items::status(call, &outcome);
        let (name, topic_id) = outcome.unwrap_or(asked);
        DeletableTopicResult {
            name,
            topic_id,
            error_code,
            error_message,
        }
    });
    DeleteTopicsResponse {
        responses: results.collect(),
        ..Default::default()
    }
}

pub(super) async fn delete_records(
    topics: &Topics,
    call: &Call,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let call = &call.within(request.timeout_ms);
    let wanted = request.topics.into_iter().flat_map(|topic| {
        items::partitions(topic.name, topic.partitions, |one| {
            (one.partition_index, one.offset)
        })
    });
    let trim = |key, offset| call.in_time(trim(topics, call, key, offset));
    let topics = items::by_topic(
        items::for_each(&topics.config, wanted, trim).await,
        |partition_index, outcome| DeleteRecordsPartitionResult {
            partition_index,
            error_code: items::status(call, &outcome).0,
            low_watermark: outcome.map_or(-1, ids::offset),
        },
        |name, partitions| DeleteRecordsTopicResult { name, partitions },
    );
    DeleteRecordsResponse {
        topics,
        ..Default::default()
    }
}

async fn trim(
    topics: &Topics,
    call: &Call,
    (name, index): PartitionKey,
    offset: i64,
) -> Result<Offset, ApiError> {
    let policy = topics
        .find(&call.caller, Permission::Delete, &name)?
        .config
        .cleanup;
    if policy.compact && !policy.delete {
        let problem = "records of a topic with cleanup.policy=compact cannot be deleted";
        return Err(ApiError::new(Reason::PolicyViolation, problem));
    }
    let before = match offset {
        HIGH_WATERMARK => None,
        0.. => Some(Offset(offset.cast_unsigned())),
        _ => {
            return Err(ApiError::new(
                Reason::OffsetOutOfRange,
                "the offset is negative",
            ));
        }
    };
    let item = (Ok(ids::partition(&name, index)), before);
    let mut outcomes = topics
        .trim(&call.caller, &[item], Ownership::Respect)
        .await?;
    outcomes.pop().expect("there is one outcome for each item")
}
