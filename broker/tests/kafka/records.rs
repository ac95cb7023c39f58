//! Short ways to write and read partition 0 of the topic `t`.

use bytes::Bytes;
use highwater_broker::{Broker, BrokerBuilder};
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence, v1};
use tonic::transport::{Channel, Endpoint};

use crate::kafka::connection::Connection;

pub(crate) fn builder() -> BrokerBuilder {
    Broker::builder().in_memory().kafka_address("127.0.0.1:0")
}

/// A broker with the topic, and a connection to it.
pub(crate) async fn start(
    builder: BrokerBuilder,
    configs: &[(&str, &str)],
) -> (Broker, Connection) {
    let broker = builder.start().await.unwrap();
    create(&broker, configs).await;
    let connection = Connection::to(&broker).await;
    (broker, connection)
}

pub(crate) async fn create(broker: &Broker, configs: &[(&str, &str)]) {
    let request = v1::CreateTopicRequest {
        name: "t".to_owned(),
        configs: configs
            .iter()
            .map(|&(name, value)| (name.into(), value.into()))
            .collect(),
        ..Default::default()
    };
    let mut admin = v1::admin_service_client::AdminServiceClient::new(grpc(broker));
    admin.create_topic(request).await.unwrap();
}

pub(crate) fn grpc(broker: &Broker) -> Channel {
    Endpoint::from_shared(format!("http://{}", broker.address()))
        .unwrap()
        .connect_lazy()
}

/// A batch with `value` at each of these times, of an idempotent producer if it has a `sequence`.
pub(crate) fn batch_of(
    value: &[u8],
    times: &[i64],
    compression: Compression,
    sequence: Option<i32>,
) -> Bytes {
    let mut builder = BatchBuilder::new();
    for &timestamp_ms in times {
        builder
            .append(&NewRecord {
                timestamp_ms,
                value: Some(value),
                ..Default::default()
            })
            .unwrap();
    }
    let stamp = sequence.map(|sequence| ProducerStamp {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
        sequence: Sequence(sequence),
    });
    builder.finish(compression, stamp).unwrap()
}

pub(crate) fn batch(times: &[i64]) -> Bytes {
    batch_of(b"value", times, Compression::None, None)
}

pub(crate) fn produce(batch: Bytes) -> ProduceRequest {
    ProduceRequest {
        acks: -1,
        timeout_ms: i32::MAX,
        topic_data: vec![TopicProduceData {
            name: "t".to_owned(),
            partition_data: vec![PartitionProduceData {
                index: 0,
                records: Some(batch),
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// The offset that a batch got.
pub(crate) fn produced(response: &ProduceResponse) -> Result<i64, ErrorCode> {
    let partition = &response.responses[0].partition_responses[0];
    match partition.error_code {
        ErrorCode::None => Ok(partition.base_offset),
        code => Err(code),
    }
}

pub(crate) fn fetch(fetch_offset: i64) -> FetchRequest {
    let partition = FetchPartition {
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    FetchRequest {
        topics: vec![FetchTopic {
            topic: "t".to_owned(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A fetch that waits as long as the broker lets it.
pub(crate) fn long_poll(offset: i64, min_bytes: usize) -> FetchRequest {
    FetchRequest {
        max_wait_ms: i32::MAX,
        min_bytes: min_bytes.try_into().unwrap(),
        ..fetch(offset)
    }
}

pub(crate) fn fetched(mut response: FetchResponse) -> FetchResponsePartition {
    response.responses.remove(0).partitions.remove(0)
}

pub(crate) fn list_offsets(partitions: Vec<ListOffsetsPartition>) -> ListOffsetsRequest {
    ListOffsetsRequest {
        topics: vec![ListOffsetsTopic {
            name: "t".to_owned(),
            partitions,
        }],
        ..Default::default()
    }
}

impl Connection {
    pub(crate) async fn append(&mut self, batch: Bytes) -> Result<i64, ErrorCode> {
        produced(&self.ask(12, produce(batch)).await)
    }

    pub(crate) async fn batches_from(&mut self, offset: i64) -> Vec<u8> {
        fetched(self.ask(12, fetch(offset)).await)
            .records
            .0
            .concat()
    }

    pub(crate) async fn all_metadata(&mut self) -> MetadataResponse {
        self.ask(12, MetadataRequest::default()).await
    }
}
