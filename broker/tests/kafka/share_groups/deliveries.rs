//! What a fetch delivers, and what acknowledgements do.

use bytes::Bytes;
use highwater_proto::batch::{Records, split_first};

use super::*;

/// A worker that holds so many records, which are all that there are.
async fn holding(count: usize) -> (Broker, Connection, Worker) {
    let (broker, mut kafka) = start(builder()).await;
    append(&mut kafka, count).await;
    let mut worker = Worker::at(&broker, "m").await;
    let last = i64::try_from(count).unwrap() - 1;
    assert_eq!(worker.take(1_000).await, [(0, last, 1)]);
    (broker, kafka, worker)
}

/// The offsets of the records in the batches of a response.
fn sent(response: &ShareFetchResponse) -> Vec<u64> {
    let mut bytes = Bytes::from(response.responses[0].partitions[0].records.0.concat());
    let mut offsets = Vec::new();
    while let Some((_, batch)) = split_first(&mut bytes).unwrap() {
        let records = Records::open(batch, 1 << 20).unwrap();
        offsets.extend(records.map(|record| record.unwrap().offset.0));
    }
    offsets
}

#[tokio::test]
async fn only_the_record_limit_splits_a_batch() {
    let (broker, mut kafka) = start(builder()).await;
    for _ in 0..3 {
        append(&mut kafka, 5).await;
    }
    let mut worker = Worker::at(&broker, "m").await;
    // Version 1 has no modes.
    for (version, share_acquire_mode, first, last) in [(1, 1, 0, 4), (2, 0, 5, 9), (2, 1, 10, 11)] {
        let request = ShareFetchRequest {
            max_records: 2,
            share_acquire_mode,
            ..worker.long_poll()
        };
        let response = worker.kafka.ask(version, request).await;
        assert_eq!(acquired(&response), [(first, last, 1)]);
        let offsets = (first..=last).map(i64::cast_unsigned);
        assert_eq!(sent(&response), Vec::from_iter(offsets));
    }
}

#[tokio::test]
async fn types_hold_for_a_range_or_for_each_offset() {
    let (_broker, _kafka, mut worker) = holding(8).await;
    let batches = [
        ack(0, 1, &[RELEASE]),
        ack(2, 6, &[ACCEPT, RELEASE, REJECT, GAP, RELEASE]),
    ];
    let request = worker.fetch(&batches);
    let response = worker.kafka.ask(2, request).await;
    assert_eq!(acquired(&response), [(0, 1, 2), (3, 3, 2), (6, 6, 2)]);
}

#[tokio::test]
async fn acknowledgements_that_fail_change_nothing_of_their_partition() {
    let (broker, _kafka, mut worker) = holding(6).await;
    let first = [ack(0, 0, &[ACCEPT]), ack(4, 5, &[ACCEPT, RELEASE])];
    assert_eq!(worker.settle(&first).await, ErrorCode::None);
    let mut other = Worker::at(&broker, "other").await;
    assert_eq!(other.take(9).await, [(5, 5, 2)]);
    for (bad, expected) in [
        (ack(4, 4, &[ACCEPT]), ErrorCode::InvalidRecordState),
        (ack(5, 5, &[ACCEPT]), ErrorCode::InvalidRecordState),
        (ack(6, 6, &[ACCEPT]), ErrorCode::InvalidRequest),
        (ack(2, i64::MAX, &[ACCEPT]), ErrorCode::InvalidRequest),
        (ack(1, 2, &[ACCEPT]), ErrorCode::InvalidRequest),
        (ack(3, 2, &[ACCEPT]), ErrorCode::InvalidRequest),
        (ack(-1, 2, &[ACCEPT]), ErrorCode::InvalidRequest),
        (ack(2, 2, &[]), ErrorCode::InvalidRequest),
        (ack(2, 3, &[ACCEPT; 3]), ErrorCode::InvalidRequest),
        (ack(2, 2, &[5]), ErrorCode::InvalidRequest),
        (ack(2, 2, &[RENEW]), ErrorCode::InvalidRequest),
    ] {
        let batches = [ack(1, 1, &[RELEASE]), bad];
        assert_eq!(worker.settle(&batches).await, expected, "{batches:?}");
        let request = worker.fetch(&batches);
        let response = worker.kafka.ask(2, request).await;
        let partition = &response.responses[0].partitions[0];
        let codes = (partition.error_code, partition.acknowledge_error_code);
        assert_eq!(codes, (ErrorCode::None, expected), "{batches:?}");
        assert_eq!(acquired(&response), []);
    }
    // Offset 0 is below the start.
    assert_eq!(
        worker.settle(&[ack(0, 3, &[ACCEPT])]).await,
        ErrorCode::None
    );
}

#[tokio::test]
async fn a_lock_that_has_expired_cannot_be_acknowledged() {
    let (broker, mut kafka) = start(builder()).await;
    configure(&mut kafka, LOCK_DURATION, "1000").await;
    append(&mut kafka, 1).await;
    let (mut slow, mut other) = (
        Worker::at(&broker, "slow").await,
        Worker::at(&broker, "other").await,
    );
    assert_eq!(slow.take(1).await, [(0, 0, 1)]);
    assert_eq!(other.take(1).await, [(0, 0, 2)]);
    let late = slow.settle(&[ack(0, 0, &[ACCEPT])]).await;
    assert_eq!(late, ErrorCode::InvalidRecordState);
}

#[tokio::test]
async fn a_fetch_that_renews_takes_nothing() {
    let (_broker, mut kafka, mut worker) = holding(2).await;
    append(&mut kafka, 1).await;
    let renewal = ShareFetchRequest {
        is_renew_ack: true,
        max_bytes: 0,
        max_records: 0,
        ..worker.fetch(&[ack(0, 1, &[RENEW, ACCEPT])])
    };
    let with_limit = ShareFetchRequest {
        max_records: 1,
        ..renewal.clone()
    };
    let refused = worker.kafka.ask(2, with_limit).await;
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest);
    let response = worker.kafka.ask(2, renewal).await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.acknowledge_error_code, ErrorCode::None);
    assert_eq!(acquired(&response), []);

    for (is_enabled, expected) in [
        ("true", ErrorCode::None),
        ("false", ErrorCode::InvalidRecordState),
    ] {
        configure(&mut kafka, "share.renew.acknowledge.enable", is_enabled).await;
        let mut request = worker.acknowledge(&[ack(0, 0, &[RENEW])]);
        request.is_renew_ack = true;
        let response = worker.kafka.ask(2, request).await;
        assert_eq!(settled(&response), expected);
        assert_eq!(response.acquisition_lock_timeout_ms, LONG_MS);
    }
}

#[tokio::test]
async fn ever_fewer_records_go_together_from_half_the_delivery_limit_on() {
    let (_broker, _kafka, mut worker) = holding(20).await;
    let mut held = 19;
    for (last, count) in [(19, 2), (19, 3), (9, 4), (0, 5)] {
        let release = [ack(0, held, &[RELEASE])];
        assert_eq!(worker.settle(&release).await, ErrorCode::None);
        assert_eq!(worker.take(1_000).await, [(0, last, count)]);
        held = last;
    }
}

#[tokio::test]
async fn one_held_record_keeps_none_of_100_000_back() {
    let (broker, mut kafka, _holder) = holding(1).await;
    let mut other = Worker::at(&broker, "other").await;
    for first in (1..=100_000).step_by(1_000) {
        append(&mut kafka, 1_000).await;
        assert_eq!(other.take(1_000).await, [(first, first + 999, 1)]);
        let all = [ack(first, first + 999, &[ACCEPT; 1_000])];
        assert_eq!(other.settle(&all).await, ErrorCode::None);
    }
}

#[tokio::test]
async fn a_partition_that_cannot_be_served_has_an_error_that_clients_expect() {
    let (broker, _kafka) = start(builder()).await;
    let mut worker = Worker::at(&broker, "m").await;
    type Change = fn(&mut ShareFetchRequest);
    let cases: [(Change, ErrorCode); 3] = [
        (
            |it| it.group_id = Some("without a queue".into()),
            ErrorCode::NotLeaderOrFollower,
        ),
        (
            |it| it.topics[0].topic_id = Default::default(),
            ErrorCode::UnknownTopicId,
        ),
        (
            |it| it.topics[0].partitions[0].partition_index = -1,
            ErrorCode::UnknownTopicOrPartition,
        ),
    ];
    for (change, expected) in cases {
        let mut request = worker.long_poll();
        request.share_session_epoch = 0;
        change(&mut request);
        let response = in_time(worker.kafka.ask(2, request)).await;
        let partition = &response.responses[0].partitions[0];
        let codes = (partition.error_code, partition.acknowledge_error_code);
        assert_eq!(codes, (expected, ErrorCode::None));
    }
}

#[tokio::test]
async fn a_malformed_or_oversized_request_changes_nothing() {
    let few = builder().configure(|config| {
        (config.fetch.max_partitions, config.requests.max_elements) = (2, 100);
    });
    let (broker, mut kafka) = start(few).await;
    append(&mut kafka, 200).await;
    let mut worker = Worker::at(&broker, "m").await;
    assert_eq!(worker.take(200).await, [(0, 199, 1)]);
    let good = worker.fetch(&[ack(0, 199, &[ACCEPT])]);
    let changes: [fn(&mut ShareFetchRequest); 7] = [
        |it| it.group_id = None,
        |it| it.group_id = Some("g".repeat(5_000)),
        |it| it.member_id = None,
        |it| it.member_id = Some("m".repeat(250)),
        |it| it.share_acquire_mode = 2,
        |it| it.topics.extend_from_within(..),
        |it| {
            let more = [1, 2].map(|partition_index| SharePartition {
                partition_index,
                ..Default::default()
            });
            it.topics[0].partitions.extend(more);
        },
    ];
    for (place, change) in changes.into_iter().enumerate() {
        let mut request = good.clone();
        change(&mut request);
        let response = worker.kafka.ask(2, request).await;
        assert_eq!(response.error_code, ErrorCode::InvalidRequest, "{place}");
    }
    worker.epoch = good.share_session_epoch;
    assert_eq!(worker.settle(&[]).await, ErrorCode::None);

    let too_long = worker.acknowledge(&[ack(0, 199, &[ACCEPT; 200])]);
    worker.kafka.send(2, too_long).await;
    assert_eq!(worker.kafka.frame().await, None);
    let mut other = Worker::at(&broker, "other").await;
    assert_eq!(other.take(200).await, [(0, 199, 2)]);
}
