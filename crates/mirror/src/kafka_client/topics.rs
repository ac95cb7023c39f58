//! Requests about topics.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    CreatableTopic, CreatableTopicConfig, CreatePartitionsRequest, CreatePartitionsTopic,
    CreateTopicsRequest, DescribeConfigsRequest, DescribeConfigsResource,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource, IncrementallyAlterableConfig,
};
use highwater_proto::CollectTree as _;
use uuid::Uuid;

use super::brokers::Brokers;
use super::connection::BROKER_TIMEOUT_MS;
use super::response::{check, only};
use crate::{Config, Error, NewTopic, Result, Topic};

const TOPIC_RESOURCE: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
const SET: i8 = 0;
const UNSET: i8 = 1;
const DEFAULT_REPLICAS: i16 = -1;

/// Kafka prints a UUID in base64. As a UUID, the id of a Highwater cluster is the same over both
/// protocols.
pub(super) fn cluster_id(id: Option<String>) -> String {
    let id = id.unwrap_or_default();
    let bytes = URL_SAFE_NO_PAD.decode(&id).unwrap_or_default();
    Uuid::from_slice(&bytes).map_or(id, |uuid| uuid.to_string())
}

pub(super) async fn names(brokers: &Brokers) -> Result<Vec<String>> {
    let topics = brokers.metadata(None).await?.topics;
    Ok(topics.into_iter().filter_map(|topic| topic.name).collect())
}

pub(super) async fn describe(brokers: &Brokers, name: &str) -> Result<Option<Topic>> {
    let metadata = brokers.metadata(Some(&[name])).await?;
    let topic = only(metadata.topics)?;
    if topic.error_code == ErrorCode::UnknownTopicOrPartition {
        return Ok(None);
    }
    check(topic.error_code, None)?;
    Ok(Some(Topic {
        name: name.into(),
        cluster: cluster_id(metadata.cluster_id),
        id: topic.topic_id.into(),
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
    }))
}

pub(super) async fn configs(brokers: &Brokers, name: &str) -> Result<BTreeMap<String, Config>> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.into(),
            configuration_keys: None,
        }],
        ..Default::default()
    };
    let result = only(brokers.ask_any(1..=4, &request).await?.results)?;
    check(result.error_code, result.error_message.as_deref())?;
    let configs = result.configs.into_iter().filter_map(|config| {
        let (value, is_override) = (config.value?, config.config_source == SET_ON_TOPIC);
        Some((config.name, Config { value, is_override }))
    });
    Ok(configs.collect_tree())
}

pub(super) async fn set_configs(
    brokers: &Brokers,
    topic: &str,
    changes: &[(&str, Option<&str>)],
) -> Result<()> {
    let configs = changes
        .iter()
        .map(|&(name, value)| IncrementallyAlterableConfig {
            name: name.into(),
            config_operation: value.map_or(UNSET, |_| SET),
            value: value.map(str::to_owned),
        });
    let request = IncrementalAlterConfigsRequest {
        resources: vec![IncrementalAlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: topic.into(),
            configs: configs.collect(),
        }],
        validate_only: false,
    };
    let result = only(brokers.ask_any(0..=1, &request).await?.responses)?;
    check(result.error_code, result.error_message.as_deref())
}

pub(super) async fn create(brokers: &Brokers, topic: &NewTopic) -> Result<()> {
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
    };
    let replicas = |count| i16::try_from(count).unwrap_or(i16::MAX);
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.name.clone(),
            num_partitions: topic.partitions.cast_signed(),
            replication_factor: topic.replicas.map_or(DEFAULT_REPLICAS, replicas),
            assignments: Vec::new(),
            configs: topic.configs.iter().map(config).collect(),
        }],
        timeout_ms: BROKER_TIMEOUT_MS,
        validate_only: topic.validate_only,
    };
    let controller = brokers.controller().await?;
    let result = only(brokers.ask(&controller, 4..=7, &request).await?.topics)?;
    check(result.error_code, result.error_message.as_deref())
}

pub(super) async fn add_partitions(brokers: &Brokers, name: &str, total: u32) -> Result<()> {
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: name.into(),
            count: total.cast_signed(),
            assignments: None,
        }],
        timeout_ms: BROKER_TIMEOUT_MS,
        validate_only: false,
    };
    let controller = brokers.controller().await?;
    let result = only(brokers.ask(&controller, 0..=3, &request).await?.results)?;
    let checked = check(result.error_code, result.error_message.as_deref());
    checked.map_err(|error| match result.error_code {
        // An earlier attempt added them, and the metadata did not show it yet.
        ErrorCode::InvalidPartitions => Error::transient(error.message),
        _ => error,
    })
}
