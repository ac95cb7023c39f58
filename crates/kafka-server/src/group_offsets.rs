//! OffsetCommit, OffsetFetch and OffsetDelete.

use std::collections::{HashMap, HashSet};

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic, OffsetFetchRequest,
    OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use highwater_operations::{
    Asker, CommittedOffset, FetchedOffsets, Groups, OffsetChange, OffsetToCommit, PartitionName,
    Stability,
};
use highwater_proto::{ApiError, Reason};

use super::call::Call;
use super::{ids, items, members};

/// The first OffsetCommit whose clients know GROUP_ID_NOT_FOUND.
const REPORTS_UNKNOWN_GROUP: i16 = 9;
/// The first OffsetFetch with an error code for the whole group.
const HAS_GROUP_ERROR: i16 = 2;
/// The first OffsetFetch that asks for several groups.
const BATCHED_FETCH: i16 = 8;

pub(super) async fn commit(
    groups: &Groups,
    call: &Call,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let mut changes = Vec::new();
    for topic in &request.topics {
        changes.extend(topic.partitions.iter().map(|one| {
            change(
                ids::partition(&topic.name, one.partition_index),
                one.committed_offset,
                one.committed_leader_epoch,
                one.committed_metadata.as_deref(),
            )
        }));
    }
    let count = changes.len();
    let identity = members::identity(&request.member_id, request.group_instance_id.as_deref());
    let group = members::offsets_group(&request.group_id);
    let generation = request.generation_id_or_member_epoch;
    let committing = groups.commit_unchecked(&call.caller, group, identity, generation, changes);
    let codes = match committing.await.map_err(|error| call.code(&error)) {
        Ok(results) => results.iter().map(|one| call.result_code(one)).collect(),
        Err(ErrorCode::GroupIdNotFound) if call.version < REPORTS_UNKNOWN_GROUP => {
            vec![ErrorCode::IllegalGeneration; count]
        }
        Err(code) => vec![code; count],
    };
    let mut codes = codes.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes);
        let partitions = partitions.map(|(asked, error_code)| OffsetCommitResponsePartition {
            partition_index: asked.partition_index,
            error_code,
        });
        OffsetCommitResponseTopic {
            partitions: partitions.collect(),
            name: topic.name,
            topic_id: topic.topic_id,
        }
    });
    OffsetCommitResponse {
        topics: topics.collect(),
        ..OffsetCommitResponse::default()
    }
}

/// Clients commit a negative offset to have `auto.offset.reset` apply again.
pub(super) fn change<'a>(
    partition: PartitionName<'a>,
    offset: i64,
    leader_epoch: i32,
    metadata: Option<&'a str>,
) -> OffsetChange<'a> {
    let partition = Ok(partition);
    let Ok(offset) = u64::try_from(offset) else {
        return OffsetChange::Clear(partition);
    };
    OffsetChange::Set(OffsetToCommit {
        partition,
        offset,
        leader_epoch: u64::try_from(leader_epoch).ok(),
        metadata: metadata.unwrap_or_default(),
    })
}

pub(super) async fn fetch(
    groups: &Groups,
    call: &Call,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let mut response = OffsetFetchResponse::default();
    let stability = if request.require_stable {
        Stability::Awaited
    } else {
        Stability::Ignored
    };
    if call.version >= BATCHED_FETCH {
        // Repeated groups and partitions are answered once, which bounds the response.
        for asked in items::distinct(request.groups, |asked| asked.group_id.clone()) {
            let group = fetch_group(groups, call, asked, stability).await;
            response.groups.push(group);
        }
        return response;
    }
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topics.collect()
    });
    let asked = OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..OffsetFetchRequestGroup::default()
    };
    let found = fetch_group(groups, call, asked, stability).await;
    response.error_code = found.error_code;
    response.topics = found.topics.into_iter().map(unbatched).collect();
    response
}

async fn fetch_group(
    groups: &Groups,
    call: &Call,
    asked: OffsetFetchRequestGroup,
    stability: Stability,
) -> OffsetFetchResponseGroup {
    // A consumer that assigns partitions itself may send a member id, but has no epoch.
    let member = asked.member_id.filter(|_| asked.member_epoch > 0);
    let asker = Asker {
        group: members::offsets_group(&asked.group_id),
        member: member.as_deref().unwrap_or_default(),
        epoch: asked.member_epoch.into(),
        bytes: 0,
    };
    let wanted = asked.topics.as_deref().map(distinct_partitions);
    let mut response = OffsetFetchResponseGroup::default();
    let found = match &wanted {
        Some(wanted) => named_offsets(groups, call, asker, stability, wanted).await,
        None => all_offsets(groups, call, asker, stability).await,
    };
    match found {
        Ok(topics) => response.topics = topics,
        Err(error) if call.version >= HAS_GROUP_ERROR => response.error_code = call.code(&error),
        Err(error) => {
            let code = call.code(&error);
            for (topic, index) in wanted.into_iter().flatten() {
                push(&mut response.topics, topic, no_offset(index, code));
            }
        }
    }
    response.group_id = asked.group_id;
    response
}

fn distinct_partitions(topics: &[OffsetFetchRequestTopics]) -> Vec<(&str, i32)> {
    let mut seen = HashMap::<&str, HashSet<i32>>::new();
    let mut partitions = Vec::new();
    for topic in topics {
        let seen = seen.entry(&topic.name).or_default();
        let new = topic
            .partition_indexes
            .iter()
            .filter(|index| seen.insert(**index));
        partitions.extend(new.map(|index| (topic.name.as_str(), *index)));
    }
    partitions
}

async fn named_offsets(
    groups: &Groups,
    call: &Call,
    asker: Asker<'_>,
    stability: Stability,
    wanted: &[(&str, i32)],
) -> Result<Vec<OffsetFetchResponseTopics>, ApiError> {
    groups.check_partition_count(wanted.len())?;
    let named: Vec<_> = wanted
        .iter()
        .map(|(topic, index)| Ok(ids::partition(topic, *index)))
        .collect();
    let asker = Asker {
        bytes: size_of_val(wanted),
        ..asker
    };
    let FetchedOffsets {
        offsets, unstable, ..
    } = groups
        .committed(&call.caller, asker, Some(&named), stability)
        .await?;
    let mut topics = Vec::new();
    for (&(topic, index), found) in wanted.iter().zip(offsets) {
        let partition = match found {
            Ok((partition, _)) if unstable.contains(&partition) => {
                no_offset(index, ErrorCode::UnstableOffsetCommit)
            }
            Ok((_, Some(committed))) => offset(index, committed),
            Err(error) if error.reason == Reason::TopicAuthorizationFailed => {
                no_offset(index, call.code(&error))
            }
            // Kafka does not check that the partition exists.
            Ok((_, None)) | Err(_) => no_offset(index, ErrorCode::None),
        };
        push(&mut topics, topic, partition);
    }
    Ok(topics)
}

async fn all_offsets(
    groups: &Groups,
    call: &Call,
    asker: Asker<'_>,
    stability: Stability,
) -> Result<Vec<OffsetFetchResponseTopics>, ApiError> {
    let FetchedOffsets {
        offsets, unstable, ..
    } = groups
        .committed(&call.caller, asker, None, stability)
        .await?;
    let mut topics = Vec::new();
    for found in offsets {
        let (partition, committed) = found?;
        let (topic, index) = (groups.topic_name(partition.topic), partition.index.0);
        // A deleted topic has no name.
        if let Some(committed) = committed.filter(|_| !topic.is_empty()) {
            let found = match unstable.contains(&partition) {
                true => no_offset(index.cast_signed(), ErrorCode::UnstableOffsetCommit),
                false => offset(index.cast_signed(), committed),
            };
            push(&mut topics, &topic, found);
        }
    }
    Ok(topics)
}

/// Adds a partition to the last topic, or to a new one if that has another name.
fn push(
    topics: &mut Vec<OffsetFetchResponseTopics>,
    name: &str,
    partition: OffsetFetchResponsePartitions,
) {
    match topics.last_mut() {
        Some(last) if last.name == name => last.partitions.push(partition),
        _ => topics.push(OffsetFetchResponseTopics {
            name: name.to_owned(),
            partitions: vec![partition],
            ..OffsetFetchResponseTopics::default()
        }),
    }
}

fn offset(partition_index: i32, committed: CommittedOffset) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: committed.offset.cast_signed(),
        committed_leader_epoch: ids::committed_epoch(committed.leader_epoch),
        metadata: Some(committed.metadata),
        error_code: ErrorCode::None,
    }
}

fn no_offset(partition_index: i32, error_code: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(String::new()),
        error_code,
    }
}

/// A topic in the form of the versions that ask for one group.
fn unbatched(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter();
    let partitions = partitions.map(|partition| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    });
    OffsetFetchResponseTopic {
        name: topic.name,
        partitions: partitions.collect(),
    }
}

pub(super) async fn delete(
    groups: &Groups,
    call: &Call,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let mut response = OffsetDeleteResponse::default();
    match delete_offsets(groups, call, &request).await {
        Ok(topics) => response.topics = topics,
        Err(error) => response.error_code = call.code(&error),
    }
    response
}

async fn delete_offsets(
    groups: &Groups,
    call: &Call,
    request: &OffsetDeleteRequest,
) -> Result<Vec<OffsetDeleteResponseTopic>, ApiError> {
    let count = request
        .topics
        .iter()
        .map(|topic| topic.partitions.len())
        .sum();
    groups.check_partition_count(count)?;
    let mut named = Vec::with_capacity(count);
    for topic in &request.topics {
        let partitions = topic.partitions.iter();
        named.extend(partitions.map(|one| Ok(ids::partition(&topic.name, one.partition_index))));
    }
    let asker = Asker {
        group: &request.group_id,
        member: "",
        epoch: 0,
        bytes: size_of_val(&named[..]),
    };
    let results = groups.delete_offsets(&call.caller, asker, &named).await?;
    let mut results = results.iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut results);
        let partitions = partitions.map(|(asked, result)| OffsetDeleteResponsePartition {
            partition_index: asked.partition_index,
            error_code: call.result_code(result),
        });
        OffsetDeleteResponseTopic {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        }
    });
    Ok(topics.collect())
}
