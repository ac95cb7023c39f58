//! Requests about consumer groups.

use std::collections::BTreeMap;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    FindCoordinatorRequest, ListGroupsRequest, OffsetCommitRequest, OffsetCommitRequestPartition,
    OffsetCommitRequestTopic, OffsetFetchRequest,
};
use highwater_proto::TopicPartition;

use super::brokers::{Brokers, address};
use super::response::check;
use crate::{Commit, Commits, Result};

/// Each broker lists only the groups that it coordinates.
pub(super) async fn list(brokers: &Brokers) -> Result<Vec<String>> {
    let request = ListGroupsRequest::default();
    let mut ids = Vec::new();
    for broker in brokers.metadata(Some(&[])).await?.brokers {
        let address = address(&broker.host, broker.port);
        let response = brokers.ask(&address, 0..=4, &request).await?;
        check(response.error_code, None)?;
        ids.extend(response.groups.into_iter().map(|group| group.group_id));
    }
    Ok(ids)
}

pub(super) async fn commits(brokers: &Brokers, group: &str) -> Result<Commits> {
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: None,
        ..Default::default()
    };
    let coordinator = coordinator(brokers, group).await?;
    let response = brokers.ask(&coordinator, 2..=7, &request).await?;
    if response.error_code != ErrorCode::GroupIdNotFound {
        check(response.error_code, None)?;
    }
    let mut commits = Commits::new();
    for topic in response.topics {
        let name: std::sync::Arc<str> = topic.name.into();
        for found in topic.partitions {
            check(found.error_code, None)?;
            if let Ok(offset) = u64::try_from(found.committed_offset) {
                let partition = TopicPartition {
                    topic: name.clone(),
                    partition: found.partition_index.cast_unsigned(),
                };
                let metadata = found.metadata.unwrap_or_default();
                commits.insert(partition, Commit { offset, metadata });
            }
        }
    }
    Ok(commits)
}

pub(super) async fn commit(brokers: &Brokers, group: &str, commits: &Commits) -> Result<()> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (name, commit) in commits {
        let partitions = topics.entry(name.topic.to_string()).or_default();
        partitions.push(OffsetCommitRequestPartition {
            partition_index: name.partition.cast_signed(),
            committed_offset: commit.offset.cast_signed(),
            committed_metadata: Some(commit.metadata.clone()),
            ..Default::default()
        });
    }
    let topic = |(name, partitions)| OffsetCommitRequestTopic {
        name,
        partitions,
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: group.into(),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    let coordinator = coordinator(brokers, group).await?;
    let response = brokers.ask(&coordinator, 2..=9, &request).await?;
    let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
    results.try_for_each(|result| check(result.error_code, None))
}

async fn coordinator(brokers: &Brokers, group: &str) -> Result<String> {
    let request = FindCoordinatorRequest {
        key: group.into(),
        ..Default::default()
    };
    let response = brokers.ask_any(0..=3, &request).await?;
    check(response.error_code, response.error_message.as_deref())?;
    Ok(address(&response.host, response.port))
}
