//! DescribeLogDirs and AlterReplicaLogDirs. A broker's data directory is its only log directory.

use std::collections::BTreeMap;

use highwater_config::Config;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse, DescribableLogDirTopic, DescribeLogDirsPartition,
    DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use highwater_net::access::{Permission, Resource};
use highwater_operations::Topics;
use highwater_proto::PartitionIndex;

use super::call::Call;

pub(super) async fn describe(
    topics: &Topics,
    call: &Call,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let mut sizes = match topics.log_sizes(&call.caller) {
        Ok(sizes) => sizes,
        Err(error) => {
            return DescribeLogDirsResponse {
                error_code: call.code(&error),
                ..Default::default()
            };
        }
    };
    if let Some(wanted) = request.topics {
        let all = std::mem::take(&mut sizes);
        for DescribableLogDirTopic { topic, partitions } in wanted {
            let Some(here) = all.get(&topic) else {
                continue;
            };
            let indexes = partitions
                .iter()
                .map(|index| PartitionIndex(index.cast_unsigned()));
            sizes
                .entry(topic)
                .or_default()
                .extend(indexes.filter_map(|index| here.get_key_value(&index)));
        }
    }
    let partition = |(index, bytes): (PartitionIndex, u64)| DescribeLogDirsPartition {
        partition_index: index.0.cast_signed(),
        partition_size: bytes.cast_signed(),
        ..Default::default()
    };
    let topic = |(name, partitions): (_, BTreeMap<_, _>)| DescribeLogDirsTopic {
        name,
        partitions: partitions.into_iter().map(partition).collect(),
    };
    let directory = DescribeLogDirsResult {
        log_dir: log_dir(&topics.config),
        topics: sizes.into_iter().map(topic).collect(),
        usable_bytes: i64::try_from(topics.health.free_bytes()).unwrap_or(i64::MAX),
        ..Default::default()
    };
    DescribeLogDirsResponse {
        results: vec![directory],
        ..Default::default()
    }
}

/// Succeeds for the data directory, where a replica is or will be anyway. The rollback plan that
/// `kafka-reassign-partitions` prints names that directory.
pub(super) async fn alter(
    topics: &Topics,
    call: &Call,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let own = log_dir(&topics.config);
    let allowed = call.result_code(&call.caller.may(Permission::Alter, Resource::Cluster));
    let mut results = Vec::new();
    for directory in request.dirs {
        for wanted in directory.topics {
            let count = topics.partition_count(&wanted.name);
            let result = |partition_index| AlterReplicaLogDirPartitionResult {
                partition_index,
                error_code: match u64::try_from(partition_index) {
                    _ if allowed != ErrorCode::None => allowed,
                    _ if directory.path != own => ErrorCode::LogDirNotFound,
                    Ok(index) if index < count => ErrorCode::None,
                    _ => ErrorCode::ReplicaNotAvailable,
                },
            };
            results.push(AlterReplicaLogDirTopicResult {
                topic_name: wanted.name,
                partitions: wanted.partitions.into_iter().map(result).collect(),
            });
        }
    }
    AlterReplicaLogDirsResponse {
        results,
        ..Default::default()
    }
}

fn log_dir(config: &Config) -> String {
    let absolute = std::path::absolute(&config.data_dir);
    absolute
        .as_ref()
        .unwrap_or(&config.data_dir)
        .display()
        .to_string()
}
