//! Requests about the records of a partition.

use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_kafka::ApiKey;
use highwater_kafka::messages::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic, FetchPartition, FetchRequest,
    FetchResponse, FetchTopic, InitProducerIdRequest, ListOffsetsPartition, ListOffsetsRequest,
    ListOffsetsTopic, PartitionProduceData, ProduceRequest, TopicProduceData,
};

use super::brokers::Brokers;
use super::committed::committed_batches;
use super::connection::{BROKER_TIMEOUT_MS, Connection};
use super::response::{check, known_offset, only};
use crate::{Bounds, Error, Fetched, Partition, Producer, Result};

const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const NOT_A_REPLICA: i32 = -1;
const ACKS_ALL: i16 = -1;
/// The version from which Fetch names a topic by id, and so cannot read its successor by mistake.
const FETCH_BY_ID: i16 = 13;
/// How long a fetch waits for its turn under a quota. By default Kafka measures over 11 s.
const QUOTA_PATIENCE: Duration = Duration::from_secs(60);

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

pub(super) async fn end(brokers: &Brokers, partition: &Partition) -> Result<u64> {
    let call = async |leader: &mut Connection| {
        list_offset(leader, partition, LATEST, READ_UNCOMMITTED).await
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
    let fetched = fetch_within(brokers, partition, offset, max_bytes, 0).await?;
    // Kafka before 3.8 gives a read from tiered storage only the time that the request allows.
    match fetched.is_withheld(offset) {
        true => fetch_within(brokers, partition, offset, max_bytes, BROKER_TIMEOUT_MS).await,
        false => Ok(fetched),
    }
}

async fn fetch_within(
    brokers: &Brokers,
    partition: &Partition,
    offset: u64,
    max_bytes: u32,
    max_wait_ms: i32,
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
            max_wait_ms,
            max_bytes: max_bytes.cast_signed(),
            isolation_level: READ_COMMITTED,
            topics: vec![topic],
            ..Default::default()
        };
        let response = send_within_quota(leader, version, request).await?;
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
        end: known_offset(result.high_watermark)?,
    })
}

/// Kafka drops the whole answer to a fetch that would exceed a quota, and one that is as large as
/// the quota's window never passes. So each repetition asks for less.
async fn send_within_quota(
    leader: &mut Connection,
    version: i16,
    mut request: FetchRequest,
) -> Result<FetchResponse> {
    let started = Instant::now();
    while started.elapsed() < QUOTA_PATIENCE {
        let response = leader.send(version, &request).await?;
        if response.throttle_time_ms <= 0 || !response.responses.is_empty() {
            return Ok(response);
        }
        let pause = Duration::from_millis(response.throttle_time_ms.unsigned_abs().into());
        tokio::time::sleep(pause.min(QUOTA_PATIENCE)).await;
        request.max_bytes = (request.max_bytes / 2).max(1);
    }
    Err(Error::transient("a quota in Kafka lets no batch through")
        .remedy("raise this user's consumer_byte_rate there, or lower --parallel"))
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

#[cfg(test)]
mod tests {
    use highwater_kafka::messages::{
        ApiVersion, ApiVersionsResponse, FetchResponsePartition, FetchableTopicResponse,
        MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };
    use highwater_kafka::{RecordBatches, RequestHeader};
    use highwater_proto::{Offset, TopicId, batch};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::KafkaConfig;

    fn metadata(port: u16) -> MetadataResponse {
        MetadataResponse {
            brokers: vec![MetadataResponseBroker {
                host: "127.0.0.1".into(),
                port: port.into(),
                ..Default::default()
            }],
            topics: vec![MetadataResponseTopic {
                name: Some("orders".into()),
                partitions: vec![MetadataResponsePartition::default()],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// A partition with one offset, which is read only if the request allows time for that.
    fn tiered(request: &FetchRequest) -> FetchResponse {
        let read = (request.max_wait_ms > 0).then(|| batch::empty(Offset(0), 1, 0));
        FetchResponse {
            responses: vec![FetchableTopicResponse {
                partitions: vec![FetchResponsePartition {
                    last_stable_offset: 1,
                    records: RecordBatches(Vec::from_iter(read)),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// The same partition under a quota that has room for 1,000 bytes.
    fn throttled(request: &FetchRequest) -> FetchResponse {
        match request.max_bytes > 1000 {
            true => FetchResponse {
                throttle_time_ms: 1,
                ..Default::default()
            },
            false => tiered(request),
        }
    }

    /// Answers one connection until it is closed.
    async fn serve(listener: TcpListener, answer: fn(&FetchRequest) -> FetchResponse) {
        let port = listener.local_addr().unwrap().port();
        let (mut stream, _) = listener.accept().await.unwrap();
        while let Ok(size) = stream.read_u32().await {
            let mut frame = vec![0; size as usize];
            stream.read_exact(&mut frame).await.unwrap();
            let (header, body) = RequestHeader::decode(frame.into()).unwrap();
            let response = match header.api {
                ApiKey::Fetch => header.response(&answer(&header.request(body, 1 << 16).unwrap())),
                ApiKey::Metadata => header.response(&metadata(port)),
                _ => header.response(&ApiVersionsResponse {
                    api_keys: ApiVersion::advertised([ApiKey::Metadata, ApiKey::Fetch]),
                    ..Default::default()
                }),
            };
            stream.write_all(&response.unwrap().concat()).await.unwrap();
        }
    }

    /// Reads the one batch of a partition, and then nothing at its end.
    async fn read_all(answer: fn(&FetchRequest) -> FetchResponse, max_bytes: u32) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = KafkaConfig {
            bootstrap: vec![listener.local_addr().unwrap().to_string()],
            ..KafkaConfig::default()
        };
        let partition = Partition {
            topic: "orders".into(),
            topic_id: TopicId::default(),
            index: 0,
        };
        let read = async {
            let brokers = Brokers::new(config);
            for (offset, batches) in [(0, 1), (1, 0)] {
                let fetched = fetch(&brokers, &partition, offset, max_bytes)
                    .await
                    .unwrap();
                assert_eq!(fetched.batches.len(), batches);
            }
        };
        tokio::join!(serve(listener, answer), read);
    }

    #[tokio::test]
    async fn only_a_fetch_before_the_end_waits_for_tiered_storage() {
        read_all(tiered, 1).await;
    }

    #[tokio::test]
    async fn a_throttled_fetch_asks_for_less() {
        read_all(throttled, 4000).await;
    }
}
