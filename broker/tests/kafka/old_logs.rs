//! Logs of a shape that only version 0.1.1 wrote. `tests/kafka-clients/harness/odd_logs.py`
//! describes them, and made the archive with that version.

use std::process::Command;

use highwater_broker::Broker;
use highwater_kafka::ErrorCode;
use highwater_kit::eventually;
use highwater_proto::batch::Records;
use highwater_proto::{ApiError, Reason, v1};
use tempfile::TempDir;

use crate::kafka::connection::Connection;
use crate::kafka::records::*;

async fn start() -> (TempDir, Broker) {
    let data = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/old_logs.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["-xzf", archive, "-C"]).arg(data.path());
    assert!(tar.status().unwrap().success());
    let builder = Broker::builder().data_dir(data.path());
    let builder = builder.kafka_address("127.0.0.1:0").configure(|config| {
        config.storage.min_free_bytes = 64 << 20;
        config.storage.reserve_bytes = 1 << 20;
        config.storage.journal_file_bytes = 4 << 20;
    });
    let broker = builder.start().await.unwrap();
    (data, broker)
}

/// For each batch of the answer, the offsets of its records and the offset after it.
async fn read(
    client: &mut Connection,
    version: i16,
    topic: &str,
    offset: i64,
) -> Vec<(Vec<u64>, u64)> {
    let mut request = fetch(offset);
    topic.clone_into(&mut request.topics[0].topic);
    request.topics[0].partitions[0].partition_max_bytes = 1000;
    let answer = eventually(async || {
        let answer = fetched(client.ask(version, request.clone()).await);
        (answer.error_code == ErrorCode::None).then_some(answer)
    });
    let mut bytes = answer.await.records.0.concat().into();
    let mut batches = Vec::new();
    while let Some((header, batch)) = highwater_proto::batch::split_first(&mut bytes).unwrap() {
        let records = Records::open(batch, 1 << 20).unwrap();
        let offsets = records.map(|record| record.unwrap().offset.0).collect();
        batches.push((offsets, header.next_offset().0));
    }
    batches
}

fn partition_of(topic: &str) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: topic.to_owned(),
        ..Default::default()
    }
}

async fn fetch_over_grpc(
    broker: &Broker,
    topic: &str,
    offset: u64,
    format: v1::RecordFormat,
) -> v1::FetchedPartition {
    let request = v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            partition: Some(partition_of(topic)),
            offset,
            ..Default::default()
        }],
        min_bytes: 1,
        max_bytes: 1 << 20,
        max_wait_ms: 30_000,
        format: format.into(),
        ..Default::default()
    };
    let mut service = v1::fetch_service_client::FetchServiceClient::new(grpc(broker));
    let answer = service.fetch(request).await.unwrap();
    answer.into_inner().partitions.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_version_of_fetch_gets_past_a_gap_in_a_way_that_its_clients_survive() {
    let (_data, broker) = start().await;
    let mut client = Connection::to(&broker).await;
    for (version, topic, offset, expected) in [
        (12, "middle", 2, vec![(vec![4], 5)]),
        (4, "middle", 3, vec![(vec![4], 5)]),
        (11, "tombstones", 2, vec![(vec![], 6)]),
        (10, "tombstones", 2, vec![(vec![1], 6)]),
        (4, "abort", 1, vec![(vec![0], 3)]),
        (10, "emptied", 0, vec![(vec![], 4)]),
        (4, "emptied", 0, vec![]),
    ] {
        let batches = read(&mut client, version, topic, offset).await;
        assert_eq!(batches, expected, "version {version}, {topic} at {offset}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_client_that_accepts_no_gaps_gets_an_end_that_it_reaches() {
    let (_data, broker) = start().await;
    let gap = fetch_over_grpc(&broker, "tombstones", 2, v1::RecordFormat::Batches).await;
    assert_eq!((gap.data, gap.next_offset), (None, 6));
    for (accepts_gaps, end) in [(true, 6), (false, 2)] {
        let spec = Some(v1::offset_spec::Spec::Latest(Default::default()));
        let request = v1::ListOffsetsRequest {
            items: vec![v1::ListOffsetsItem {
                partition: Some(partition_of("tombstones")),
                spec: Some(v1::OffsetSpec { spec }),
            }],
            accepts_gaps,
            ..Default::default()
        };
        let mut service = v1::offsets_service_client::OffsetsServiceClient::new(grpc(&broker));
        let listed = service.list_offsets(request).await.unwrap();
        assert_eq!(listed.into_inner().offsets[0].offset, Some(end));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_record_beyond_all_memory_is_refused_for_good_and_the_next_is_served() {
    let (_data, broker) = start().await;
    let refused = fetch_over_grpc(&broker, "headers", 1, v1::RecordFormat::Records).await;
    let error = ApiError::from(refused.error.unwrap());
    assert_eq!(error.reason, Reason::LimitExceeded);
    assert!(
        error.message.contains("offset 1 has 9000000 headers"),
        "{error}"
    );
    let next = fetch_over_grpc(&broker, "headers", 2, v1::RecordFormat::Records).await;
    assert_eq!((next.error, next.next_offset), (None, 3));
}
