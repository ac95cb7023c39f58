//! What producers send, and what is stored of it.

use bytes::Bytes;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_proto::batch::{BatchBuilder, BatchHeader, Compression, Header, NewRecord};
use highwater_proto::v1;

use crate::kafka::records::*;

const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];
/// Offset, length and leader epoch, which the broker writes.
const POSITION_BYTES: usize = 16;

fn idempotent(sequence: i32, records: usize) -> Bytes {
    batch_of(
        b"value",
        &vec![1; records],
        Compression::None,
        Some(sequence),
    )
}

fn patched(batch: &[u8], change: impl FnOnce(&mut [u8])) -> Vec<u8> {
    let mut batch = batch.to_vec();
    change(&mut batch);
    let checksum = crc_fast::crc32_iscsi(&batch[21..]);
    batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    batch
}

#[tokio::test]
async fn both_protocols_read_the_bytes_that_were_sent_in_each_version_and_codec() {
    let (broker, mut client) = start(builder(), &[]).await;
    for (offset, (version, codec)) in (0..).zip((3..=12).zip(CODECS.iter().cycle())) {
        let sent = batch_of(&[7; 100_000], &[1], *codec, None);
        assert_eq!(
            produced(&client.ask(version, produce(sent.clone())).await),
            Ok(offset)
        );
        let read = fetched(client.ask(version.max(4), fetch(offset)).await);
        assert_eq!(
            read.records.0.concat()[POSITION_BYTES..],
            sent[POSITION_BYTES..]
        );
    }
    let partition = Some(v1::TopicPartition {
        topic: "t".to_owned(),
        ..Default::default()
    });
    let request = v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            partition,
            ..Default::default()
        }],
        max_bytes: 1 << 20,
        ..Default::default()
    };
    let mut service = v1::fetch_service_client::FetchServiceClient::new(grpc(&broker));
    let mut answer = service.fetch(request).await.unwrap().into_inner();
    let Some(v1::fetched_partition::Data::RecordBatches(read)) = answer.partitions.remove(0).data
    else {
        panic!("no batches");
    };
    assert_eq!(read.batches.concat(), client.batches_from(0).await);
}

#[tokio::test]
async fn requests_take_effect_and_are_answered_in_their_order() {
    let (_broker, mut client) = start(builder(), &[]).await;
    let mut headers = Vec::new();
    for sequence in 0..50 {
        headers.push(client.send(12, produce(idempotent(sequence, 1))).await);
    }
    let between = client.send(12, fetch(50)).await;
    client.send(12, produce(idempotent(50, 1))).await;
    for (offset, header) in (0..).zip(&headers) {
        assert_eq!(produced(&client.receive(header).await), Ok(offset));
    }
    assert_eq!(fetched(client.receive(&between).await).high_watermark, 50);
}

#[tokio::test]
async fn acks_0_is_not_answered_and_its_error_closes_the_connection() {
    let (_broker, mut client) = start(builder(), &[]).await;
    let with_acks = |acks, batch| ProduceRequest {
        acks,
        ..produce(batch)
    };
    client.send(12, with_acks(0, batch(&[1]))).await;
    assert_eq!(
        produced(&client.ask(12, with_acks(1, batch(&[1]))).await),
        Ok(1)
    );
    let refused = client.ask(12, with_acks(2, batch(&[1]))).await;
    assert_eq!(produced(&refused), Err(ErrorCode::InvalidRequiredAcks));
    client.send(12, with_acks(0, Bytes::new())).await;
    assert_eq!(client.frame().await, None);
}

#[tokio::test]
async fn a_forgotten_producer_goes_on_with_its_sequence_also_past_the_largest() {
    let (_broker, mut client) = start(builder(), &[]).await;
    assert_eq!(client.append(idempotent(i32::MAX - 1, 3)).await, Ok(0));
    assert_eq!(client.append(idempotent(1, 1)).await, Ok(3));
    assert_eq!(client.append(idempotent(i32::MAX - 1, 3)).await, Ok(0));
    assert_eq!(
        client.append(idempotent(5, 1)).await,
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
}

#[tokio::test]
async fn no_batch_overtakes_a_first_one_that_was_refused() {
    let broker = builder().start().await.unwrap();
    let mut client = crate::kafka::connection::Connection::to(&broker).await;
    assert_eq!(
        client.append(idempotent(7, 1)).await,
        Err(ErrorCode::UnknownTopicOrPartition)
    );
    create(&broker, &[]).await;
    assert_eq!(
        client.append(idempotent(8, 1)).await,
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
    assert_eq!(client.append(idempotent(7, 1)).await, Ok(0));
    assert_eq!(client.append(idempotent(8, 1)).await, Ok(1));
}

#[tokio::test]
async fn a_first_batch_that_was_refused_for_good_holds_up_nothing() {
    let first = |bytes, time| batch_of(&vec![7; bytes], &[time], Compression::None, Some(0));
    for (refused, code) in [
        (first(5000, 1), ErrorCode::MessageTooLarge),
        (first(5, i64::MAX / 2), ErrorCode::InvalidTimestamp),
    ] {
        let (_broker, mut client) = start(builder(), &[("max.message.bytes", "1000")]).await;
        assert_eq!(client.append(refused).await, Err(code));
        for sequence in 1..4 {
            let offset = i64::from(sequence) - 1;
            assert_eq!(client.append(idempotent(sequence, 1)).await, Ok(offset));
        }
    }
}

/// A batch of `records` records, each with such a key and so many headers of such a size.
fn with_parts(records: usize, parts: (usize, usize, usize), codec: Compression) -> Bytes {
    let (key_bytes, headers, header_bytes) = parts;
    let record = NewRecord {
        key: Some(&vec![7; key_bytes]),
        headers: &vec![Header::new("", vec![7; header_bytes]); headers],
        ..Default::default()
    };
    let mut builder = BatchBuilder::new();
    for _ in 0..records {
        builder.append(&record).unwrap();
    }
    builder.finish(codec, None).unwrap()
}

#[tokio::test]
async fn by_default_keys_and_headers_may_fill_a_batch() {
    let (_broker, mut client) = start(builder(), &[]).await;
    let mut offsets = 0..;
    for parts in [(1_048_000, 0, 0), (0, 100, 10_000), (0, 524_000, 0)] {
        for codec in [Compression::None, Compression::Snappy] {
            let stored = client.append(with_parts(1, parts, codec)).await;
            assert_eq!(stored.ok(), offsets.next(), "{parts:?}, {codec}");
        }
    }
}

#[tokio::test]
async fn limits_on_keys_and_headers_hold_with_every_codec() {
    let limited = builder().configure(|config| {
        let produce = &mut config.produce;
        (produce.max_key_bytes, produce.max_headers) = (70_000, 10);
        produce.max_header_bytes = 100;
    });
    let (_broker, mut client) = start(limited, &[]).await;
    for (offset, codec) in (0..).zip(CODECS) {
        // The first is read on another thread if it is compressed.
        for parts in [(70_001, 0, 0), (0, 11, 0), (0, 1, 100)] {
            let refused = client.append(with_parts(1, parts, codec)).await;
            assert_eq!(
                refused,
                Err(ErrorCode::MessageTooLarge),
                "{parts:?}, {codec}"
            );
        }
        let at_the_limits = with_parts(1, (70_000, 10, 8), codec);
        assert_eq!(client.append(at_the_limits).await, Ok(offset));
    }
}

#[tokio::test]
async fn compression_gives_a_batch_no_more_headers_than_its_topic_takes_without() {
    let batch = with_parts(3, (0, 350_000, 0), Compression::Snappy);
    let (_broker, mut client) = start(builder(), &[]).await;
    let response = client.ask(12, produce(batch.clone())).await;
    assert_eq!(produced(&response), Err(ErrorCode::MessageTooLarge));
    assert_eq!(
        response.responses[0].partition_responses[0]
            .error_message
            .as_deref(),
        Some("there are 1050000 headers, and one batch may have at most 1048576")
    );
    let (_broker, mut client) = start(builder(), &[("max.message.bytes", "2100000")]).await;
    assert_eq!(client.append(batch).await, Ok(0));
}

#[tokio::test]
async fn a_batch_that_a_deleted_topic_refused_does_not_hold_up_its_successor() {
    let (broker, mut client) = start(builder(), &[]).await;
    assert_eq!(client.append(idempotent(0, 1)).await, Ok(0));
    assert_eq!(
        client.append(idempotent(3, 1)).await,
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
    let request = v1::DeleteTopicRequest {
        name: "t".to_owned(),
        ..Default::default()
    };
    let mut admin = v1::admin_service_client::AdminServiceClient::new(grpc(&broker));
    admin.delete_topic(request).await.unwrap();
    create(&broker, &[]).await;
    assert_eq!(client.append(idempotent(4, 1)).await, Ok(0));
}

#[tokio::test]
async fn fields_that_a_client_leaves_open_are_filled_in_unless_the_batch_is_damaged() {
    let (_broker, mut client) = start(builder(), &[]).await;
    // The large one is read on another thread.
    for (codec, bytes) in [
        (Compression::None, 10),
        (Compression::Gzip, 1000),
        (Compression::Zstd, 50_000),
    ] {
        let normal = batch_of(&vec![7; bytes], &[5, 9, 7], codec, None);
        let mut lax = patched(&normal, |batch| {
            batch[12..16].fill(1);
            batch[35..43].fill(0xff);
            batch[51..57].fill(0);
        });
        let offset = client.append(lax.clone().into()).await.unwrap();
        assert_eq!(
            client.batches_from(offset).await[POSITION_BYTES..],
            normal[POSITION_BYTES..]
        );
        lax[30] ^= 1;
        assert_eq!(
            client.append(lax.into()).await,
            Err(ErrorCode::InvalidRecord)
        );
    }
}

#[tokio::test]
async fn bad_batches_are_refused_with_kafkas_codes() {
    let (_broker, mut client) = start(builder(), &[("max.message.bytes", "2000")]).await;
    let good = batch(&[1]);
    let mut flipped = good.to_vec();
    flipped[70] ^= 1;
    let lz4 = batch_of(&[7; 1000], &[1], Compression::Lz4, None);
    for (batch, code) in [
        (flipped, ErrorCode::CorruptMessage),
        (good.repeat(2), ErrorCode::InvalidRecord),
        (batch(&[1; 500]).into(), ErrorCode::MessageTooLarge),
        (batch(&[i64::MAX / 2]).into(), ErrorCode::InvalidTimestamp),
        (
            patched(&good, |control| control[22] |= 1 << 5),
            ErrorCode::InvalidRecord,
        ),
        (
            patched(&lz4, |linked| linked[65] &= !(1 << 5)),
            ErrorCode::InvalidRecord,
        ),
    ] {
        assert_eq!(client.append(batch.into()).await, Err(code));
    }
    assert_eq!(client.append(good).await, Ok(0));
}

#[tokio::test]
async fn a_timestamp_out_of_bounds_is_refused_anywhere_in_a_batch_and_its_record_is_named() {
    let day = [("message.timestamp.before.max.ms", "86400000")];
    let (_broker, mut client) = start(builder(), &day).await;
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let now = i64::try_from(now).unwrap();
    for (offset, codec) in [(0, Compression::None), (3, Compression::Snappy)] {
        let dated = |time| batch_of(&[7; 50_000], &[now, time, now], codec, None);
        for wrong in [0, now * 1_000_000] {
            let response = client.ask(12, produce(dated(wrong))).await;
            assert_eq!(produced(&response), Err(ErrorCode::InvalidTimestamp));
            let named = &response.responses[0].partition_responses[0].record_errors;
            let named: Vec<_> = named.iter().map(|record| record.batch_index).collect();
            assert_eq!(named, [1], "{wrong}, {codec}");
        }
        assert_eq!(client.append(dated(-1)).await, Ok(offset));
    }
}

#[tokio::test]
async fn the_time_of_the_append_is_answered_and_stored() {
    let (_broker, mut client) =
        start(builder(), &[("message.timestamp.type", "LogAppendTime")]).await;
    let response = client.ask(12, produce(batch(&[1]))).await;
    let answered = response.responses[0].partition_responses[0].log_append_time_ms;
    let stored = BatchHeader::parse(&client.batches_from(0).await).unwrap();
    assert!(answered > 1);
    assert_eq!(stored.max_timestamp_ms, answered);
}

#[tokio::test]
async fn producers_get_ids_of_their_own_and_transactions_need_a_timeout() {
    let (_broker, mut client) = start(builder(), &[]).await;
    let first = client.ask(0, InitProducerIdRequest::default()).await;
    let second = client.ask(4, InitProducerIdRequest::default()).await;
    assert!(0 <= first.producer_id && first.producer_id < second.producer_id);
    let request = InitProducerIdRequest {
        transactional_id: Some("t".to_owned()),
        ..Default::default()
    };
    assert_eq!(
        client.ask(4, request).await.error_code,
        ErrorCode::InvalidTransactionTimeout
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_names_an_id_learns_that_its_topic_was_made_again() {
    let (broker, mut client) = start(builder(), &[]).await;
    let all = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let mut request = produce(batch(&[1]));
    request.topic_data[0].name.clear();
    request.topic_data[0].topic_id = client.ask(12, all).await.topics[0].topic_id;
    assert_eq!(produced(&client.ask(13, request.clone()).await), Ok(0));
    let delete = DeleteTopicsRequest {
        topic_names: vec!["t".into()],
        ..Default::default()
    };
    client.ask(5, delete).await;
    create(&broker, &[]).await;
    assert_eq!(
        produced(&client.ask(13, request).await),
        Err(ErrorCode::UnknownTopicId)
    );
}
