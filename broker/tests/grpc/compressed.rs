//! Compressed batches: what is acknowledged can be read, and order stays while large ones are
//! looked into.

use bytes::{Bytes, BytesMut};
use highwater_proto::batch::{
    BatchBuilder, Compression, HEADER_BYTES, NewRecord, ProducerStamp, set_producer,
};
use highwater_proto::{ProducerEpoch, ProducerId, Reason, Sequence, v1};
use tokio_stream::StreamExt as _;
use v1::produce_item::Payload;

use crate::grpc::test_broker::{Outcome, TestBroker, batch, named, outcome};

/// More than is looked into where it arrives.
const LARGE: usize = 300 << 10;

/// A batch of one record, `bytes` long, that does not get smaller.
fn compressed(codec: Compression, bytes: usize) -> Bytes {
    let mut seed = 88_172_645_463_325_252_u64;
    let value: Vec<u8> = std::iter::repeat_with(|| {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        seed.to_be_bytes()[3]
    })
    .take(bytes)
    .collect();
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        timestamp_ms: 1_000,
        value: Some(&value),
        ..NewRecord::default()
    };
    builder.append(&record).unwrap();
    builder.finish(codec, None).unwrap()
}

/// The batch with its last compressed bytes turned around, and a checksum that fits.
fn garbled(batch: &Bytes) -> Bytes {
    let mut garbled = BytesMut::from(&batch[..]);
    let at = HEADER_BYTES + (garbled.len() - HEADER_BYTES) / 2;
    garbled.truncate(at);
    let length = u32::try_from(garbled.len() - 12).unwrap();
    garbled[8..12].copy_from_slice(&length.to_be_bytes());
    // Whatever sets a field below the checksum computes it anew.
    set_producer(&mut garbled, None).unwrap();
    garbled.freeze()
}

fn item(batch: Bytes) -> v1::ProduceItem {
    v1::ProduceItem {
        partition: Some(named("t", 0)),
        payload: Some(Payload::RecordBatch(batch)),
    }
}

/// What becomes of batches that come in one request, and in one message of a stream.
async fn appended(broker: &TestBroker, batches: Vec<Bytes>, is_stream: bool) -> Vec<Outcome> {
    let items: Vec<_> = batches.into_iter().map(item).collect();
    if !is_stream {
        let request = v1::ProduceRequest {
            items,
            ..Default::default()
        };
        let answered = broker.producer().produce(request).await.unwrap();
        let outcomes = answered.into_inner().outcomes.into_iter();
        return outcomes.map(outcome).collect();
    }
    let items = (0..).zip(items).map(|(correlation_id, item)| {
        let item = Some(item);
        v1::ProduceStreamItem {
            correlation_id,
            item,
        }
    });
    let message = v1::ProduceStreamRequest {
        items: items.collect(),
        ..Default::default()
    };
    let mut producer = broker.producer();
    let answers = producer.produce_stream(tokio_stream::iter([message])).await;
    let mut answers = answers.unwrap().into_inner();
    let mut outcomes = Vec::new();
    while let Some(answer) = answers.next().await {
        for one in answer.unwrap().outcomes {
            assert_eq!(one.correlation_id, outcomes.len() as u64, "in order");
            outcomes.push(outcome(one.outcome.unwrap()));
        }
    }
    outcomes
}

#[tokio::test(flavor = "multi_thread")]
async fn what_no_consumer_could_read_is_refused_and_what_is_around_it_is_stored() {
    let broker = TestBroker::start().await;
    broker.create("t", 1).await;
    let mut stored = 0;
    for codec in &Compression::ALL[1..] {
        for (bytes, is_stream) in [(100, false), (LARGE, false), (100, true), (LARGE, true)] {
            let good = compressed(*codec, bytes);
            let batches = vec![good.clone(), garbled(&good), good, batch(&["x"])];
            let outcomes = appended(&broker, batches, is_stream).await;
            let refused = outcomes[1].as_ref().unwrap_err();
            assert_eq!(refused.reason, Reason::InvalidRecord, "{codec}: {refused}");
            let offsets = [0, 2, 3].map(|at| outcomes[at].as_ref().unwrap().base_offset);
            assert_eq!(offsets, [stored, stored + 1, stored + 2], "{codec}");
            stored += 3;
        }
    }
    broker.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_of_a_producer_stay_in_order_behind_one_that_takes_long_to_look_into() {
    let broker = TestBroker::start().await;
    broker.create("t", 1).await;
    let mut producer = broker.producer();
    for is_stream in [false, true] {
        let request = v1::InitProducerIdRequest::default();
        let producer_id = producer.init_producer_id(request).await.unwrap();
        let stamped = |batch: Bytes, sequence| {
            let mut batch = BytesMut::from(&batch[..]);
            let stamp = ProducerStamp {
                id: ProducerId(producer_id.get_ref().producer_id),
                epoch: ProducerEpoch(0),
                sequence: Sequence(sequence),
            };
            set_producer(&mut batch, Some(stamp)).unwrap();
            batch.freeze()
        };
        // What need not be looked into could overtake.
        let batches = (0..12).map(|sequence| match sequence % 4 {
            0 => stamped(compressed(Compression::Gzip, LARGE), sequence),
            _ => stamped(batch(&["x"]), sequence),
        });
        for outcome in appended(&broker, batches.collect(), is_stream).await {
            outcome.unwrap();
        }
    }
    assert_eq!(broker.high_watermark("t", 0).await, 24);
    broker.broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_consumers_would_not_decompress_are_refused() {
    let mut config = crate::grpc::test_broker::config();
    (
        config.produce.max_decompressed_bytes,
        config.fetch.max_decompressed_bytes,
    ) = (200 << 10, 100 << 10);
    let broker = TestBroker::start_with(config).await;
    broker.create("t", 1).await;
    let refused = broker
        .append("t", 0, compressed(Compression::Zstd, LARGE))
        .await;
    let refused = refused.unwrap_err();
    assert_eq!(refused.reason, Reason::MessageTooLarge);
    assert_eq!(refused.metadata["limit"], "produce.max_decompressed_bytes");
    let fits = compressed(Compression::Zstd, 150 << 10);
    broker.append("t", 0, fits).await.unwrap();
    broker.broker.shutdown().await;
}
