//! Requests about the records of a partition.

use bytes::Bytes;
use highwater_kafka::ApiKey;
use highwater_kafka::messages::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic, FetchPartition, FetchRequest,
    FetchTopic, InitProducerIdRequest, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
    PartitionProduceData, ProduceRequest, TopicProduceData,
};

use super::brokers::Brokers;
use super::committed::committed_batches;
use super::connection::{BROKER_TIMEOUT_MS, Connection};
use super::response::{check, known_offset, only};
use crate::{Bounds, Fetched, Partition, Producer, Result};

const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const NOT_A_REPLICA: i32 = -1;
const ACKS_ALL: i16 = -1;
/// The version from which Fetch names a topic by id, and so cannot read its successor by mistake.
const FETCH_BY_ID: i16 = 13;

pub(super) async fn bounds(brokers: &Brokers, partition: &Partition) -> Result<Bounds> {
    let call = async |leader: &mut Connection| {
        let start = list_offset(leader, partition, EARLIEST, READ_UNCOMMITTED).await?;
        // In this order, records that arrive in between do not look like an open transaction.
        let end = list_offset(leader, partition, LATEST, READ_UNCOMMITTED).await?;
        let stable_end = list_offset(leader, partition, LATEST, READ_COMMITTED).await?;
        Ok(Bounds {
            start,
            stable_end: stable_end.min(end),
            end,
        })
    };
    brokers.at_leader(partition, call).await
}

async fn list_offset(
    leader: &mut Connection,
    partition: &Partition,
    timestamp: i64,
    isolation_level: i8,
) -> Result<u64> {
    let request = ListOffsetsRequest {
        replica_id: NOT_A_REPLICA,
        isolation_level,
        topics: vec![ListOffsetsTopic {
            name: partition.topic.to_string(),
            partitions: vec![ListOffsetsPartition {
                partition_index: partition.index.cast_signed(),
                timestamp,
                ..Default::default()
            }],
        }],
        ..Default::default()
    };
    let response = leader.ask(2..=7, &request).await?;
    let result = only(only(response.topics)?.partitions)?;
    check(result.error_code, None)?;
    known_offset(result.offset)
}

pub(super) async fn fetch(
    brokers: &Brokers,
    partition: &Partition,
    offset: u64,
    max_bytes: u32,
) -> Result<Fetched> {
    let call = async |leader: &mut Connection| {
        let mut topic = FetchTopic {
            partitions: vec![FetchPartition {
                partition: partition.index.cast_signed(),
                fetch_offset: offset.cast_signed(),
                partition_max_bytes: max_bytes.cast_signed(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut version = leader.version(ApiKey::Fetch, 4..=FETCH_BY_ID)?;
        if version == FETCH_BY_ID && !partition.topic_id.0.is_nil() {
            topic.topic_id = partition.topic_id.0;
        } else {
            topic.topic = partition.topic.to_string();
            version = version.min(FETCH_BY_ID - 1);
        }
        let request = FetchRequest {
            max_bytes: max_bytes.cast_signed(),
            isolation_level: READ_COMMITTED,
            topics: vec![topic],
            ..Default::default()
        };
        let response = leader.send(version, &request).await?;
        check(response.error_code, None)?;
        let result = only(only(response.responses)?.partitions)?;
        check(result.error_code, None).map(|()| result)
    };
    let mut result = brokers.at_leader(partition, call).await?;
    let (batches, next_offset) = committed_batches(
        result.records.0.pop().unwrap_or_default(),
        result.aborted_transactions.unwrap_or_default(),
    )?;
    Ok(Fetched {
        batches,
        next_offset: next_offset.unwrap_or(offset),
        stable_end: known_offset(result.last_stable_offset)?,
    })
}

pub(super) async fn new_producer(brokers: &Brokers) -> Result<Producer> {
    let request = InitProducerIdRequest::default();
    let response = brokers.ask_any(0..=4, &request).await?;
    check(response.error_code, None)?;
    Ok(Producer {
        id: response.producer_id.into(),
        epoch: response.producer_epoch.into(),
    })
}

pub(super) async fn append(brokers: &Brokers, partition: &Partition, batch: Bytes) -> Result<u64> {
    let request = ProduceRequest {
        transactional_id: None,
        acks: ACKS_ALL,
        timeout_ms: BROKER_TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: partition.topic.to_string(),
            partition_data: vec![PartitionProduceData {
                index: partition.index.cast_signed(),
                records: Some(batch),
            }],
            ..Default::default()
        }],
    };
    let call = async |leader: &mut Connection| {
        let response = leader.ask(3..=9, &request).await?;
        let result = only(only(response.responses)?.partition_responses)?;
        check(result.error_code, result.error_message.as_deref())?;
        known_offset(result.base_offset)
    };
    brokers.at_leader(partition, call).await
}

pub(super) async fn trim(brokers: &Brokers, partition: &Partition, before: u64) -> Result<()> {
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: partition.topic.to_string(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: partition.index.cast_signed(),
                offset: before.cast_signed(),
            }],
        }],
        timeout_ms: BROKER_TIMEOUT_MS,
    };
    let call = async |leader: &mut Connection| {
        let response = leader.ask(0..=2, &request).await?;
        check(only(only(response.topics)?.partitions)?.error_code, None)
    };
    brokers.at_leader(partition, call).await
}
