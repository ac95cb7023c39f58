//! What consumers read, and how they find their offsets.

use std::time::Duration;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_proto::batch::{BatchHeader, Compression};
use uuid::Uuid;

use crate::kafka::connection::Connection;
use crate::kafka::records::*;

/// Offset and timestamp.
pub(super) async fn offset_at(client: &mut Connection, timestamp: i64) -> (i64, i64) {
    let partitions = vec![ListOffsetsPartition {
        timestamp,
        ..Default::default()
    }];
    let response = client.ask(9, list_offsets(partitions)).await;
    let found = &response.topics[0].partitions[0];
    assert_eq!(found.error_code, ErrorCode::None);
    (found.offset, found.timestamp)
}

async fn trim(client: &mut Connection, offset: i64) {
    let partitions = vec![DeleteRecordsPartition {
        partition_index: 0,
        offset,
    }];
    let topics = vec![DeleteRecordsTopic {
        name: "t".to_owned(),
        partitions,
    }];
    let request = DeleteRecordsRequest {
        topics,
        timeout_ms: 60_000,
    };
    client.ask(2, request).await;
}

#[tokio::test]
async fn a_fetch_waits_for_its_minimum_or_its_time() {
    let (broker, mut consumer) = start(builder(), &[]).await;
    let brief = FetchRequest {
        max_wait_ms: 10,
        ..long_poll(0, 1)
    };
    let empty = fetched(consumer.ask(12, brief).await);
    assert_eq!(
        (empty.error_code, empty.high_watermark),
        (ErrorCode::None, 0)
    );

    let one = batch(&[1]);
    let waiting = consumer.send(12, long_poll(0, 3 * one.len())).await;
    let mut producer = Connection::to(&broker).await;
    for _ in 0..3 {
        producer.append(one.clone()).await.unwrap();
    }
    assert_eq!(
        fetched(consumer.receive(&waiting).await)
            .records
            .0
            .concat()
            .len(),
        3 * one.len()
    );
}

#[tokio::test]
async fn a_partition_at_its_limit_gives_one_batch_at_least_and_is_not_waited_for() {
    let patient = builder().configure(|config| {
        (config.requests.timeout_ms, config.fetch.max_wait_ms) = (3_600_000, 1_800_000);
    });
    let (_broker, mut client) = start(patient, &[]).await;
    let one = batch(&[1]);
    for _ in 0..2 {
        client.append(one.clone()).await.unwrap();
    }
    for limit in [0, 1, one.len() + 1] {
        let mut request = long_poll(0, limit);
        request.topics[0].partitions[0].partition_max_bytes = limit.try_into().unwrap();
        let answer = tokio::time::timeout(Duration::from_secs(60), client.ask(12, request)).await;
        assert_eq!(fetched(answer.unwrap()).records.0.concat().len(), one.len());
    }
}

#[tokio::test]
async fn topics_are_fetched_by_id() {
    let (_broker, mut client) = start(builder(), &[]).await;
    let id = client.all_metadata().await.topics[0].topic_id;
    for (id, offset, code) in [
        (id, 0, ErrorCode::None),
        (id, 1, ErrorCode::OffsetOutOfRange),
        (id, -1, ErrorCode::OffsetOutOfRange),
        (Uuid::max(), 0, ErrorCode::UnknownTopicId),
    ] {
        let mut request = FetchRequest {
            session_epoch: 0,
            ..fetch(offset)
        };
        (request.topics[0].topic, request.topics[0].topic_id) = (String::new(), id);
        let response = client.ask(17, request).await;
        assert_eq!(response.responses[0].topic_id, id);
        assert_eq!(fetched(response).error_code, code);
    }
    let in_session = FetchRequest {
        session_id: 5,
        session_epoch: 1,
        ..fetch(0)
    };
    assert_eq!(
        client.ask(12, in_session).await.error_code,
        ErrorCode::FetchSessionIdNotFound
    );
}

#[tokio::test]
async fn offsets_are_found_by_time_among_the_records_that_are_held() {
    let (_broker, mut client) = start(builder(), &[]).await;
    assert_eq!(offset_at(&mut client, 0).await, (-1, -1));
    assert_eq!(offset_at(&mut client, -3).await, (-1, -1));
    for times in [[10, 90], [20, 30], [50, 40]] {
        client.append(batch(&times)).await.unwrap();
    }
    for (asked, found) in [
        (-1, (6, -1)),
        (-2, (0, -1)),
        (-3, (1, 90)),
        (-4, (0, -1)),
        (-5, (-1, -1)),
        (35, (1, 90)),
        (91, (-1, -1)),
    ] {
        assert_eq!(offset_at(&mut client, asked).await, found, "{asked}");
    }
    trim(&mut client, 2).await;
    for (asked, found) in [(-2, (2, -1)), (-3, (4, 50)), (35, (4, 50)), (60, (-1, -1))] {
        assert_eq!(offset_at(&mut client, asked).await, found, "{asked}");
    }
    // Through a batch, behind its latest record.
    trim(&mut client, 5).await;
    assert_eq!(offset_at(&mut client, -3).await, (5, 40));
}

#[tokio::test]
async fn each_epoch_ends_where_the_next_leader_began() {
    let directory = tempfile::tempdir().unwrap();
    let on_disk = || builder().data_dir(directory.path());
    let (mut broker, mut client) = start(on_disk(), &[]).await;
    let mut ends = Vec::new();
    for _ in 0..3 {
        broker.shutdown().await;
        broker = on_disk().start().await.unwrap();
        client = Connection::to(&broker).await;
        client.append(batch(&[1, 1])).await.unwrap();
        let last = client.append(batch(&[1])).await.unwrap();
        let header = BatchHeader::parse(&client.batches_from(last).await).unwrap();
        ends.push((header.leader_epoch, last + 1));
    }
    let current = ends[2].0;
    assert_eq!(
        client.all_metadata().await.topics[0].partitions[0].leader_epoch,
        current
    );
    for (leader_epoch, end) in ends.into_iter().chain([(0, 0), (current + 1, -1)]) {
        let partitions = vec![OffsetForLeaderPartition {
            leader_epoch,
            ..Default::default()
        }];
        let topics = vec![OffsetForLeaderTopic {
            topic: "t".to_owned(),
            partitions,
        }];
        let response = client
            .ask(
                4,
                OffsetForLeaderEpochRequest {
                    topics,
                    ..Default::default()
                },
            )
            .await;
        assert_eq!(response.topics[0].partitions[0].end_offset, end);
    }
    let mut stale = fetch(0);
    stale.topics[0].partitions[0].current_leader_epoch = current - 1;
    assert_eq!(
        fetched(client.ask(12, stale).await).error_code,
        ErrorCode::FencedLeaderEpoch
    );
}

/// The large ones leave by `sendfile`, between others that are copied.
#[tokio::test]
async fn large_and_small_batches_from_files_arrive_unchanged() {
    /// The broker fills in the offset and the leader epoch before this byte.
    const UNCHANGED_FROM: usize = 16;
    let directory = tempfile::tempdir().unwrap();
    let (_broker, mut client) = start(builder().data_dir(directory.path()), &[]).await;
    let batches = [140_000, 10, 5000, 300_000, 200_000].map(|bytes| {
        let value: Vec<u8> = (0..251).cycle().take(bytes).collect();
        batch_of(&value, &[1], Compression::None, None)
    });
    for batch in &batches {
        client.append(batch.clone()).await.unwrap();
    }
    let mut received = Vec::new();
    for (offset, sent) in (0..).zip(&batches) {
        if received.is_empty() {
            received = client.batches_from(offset).await;
        }
        assert!(received[UNCHANGED_FROM..].starts_with(&sent[UNCHANGED_FROM..]));
        received = received.split_off(sent.len());
    }
    assert!(received.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_poll_ends_when_its_topic_is_deleted() {
    let (broker, mut client) = start(builder(), &[]).await;
    let waiting = client.send(12, long_poll(0, 1)).await;
    let delete = DeleteTopicsRequest {
        topic_names: vec!["t".into()],
        ..Default::default()
    };
    Connection::to(&broker).await.ask(5, delete).await;
    let answer = fetched(client.receive(&waiting).await);
    assert_eq!(answer.error_code, ErrorCode::UnknownTopicOrPartition);
}
