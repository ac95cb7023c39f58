//! Appends on the condition that nobody else has written.

use bytes::Bytes;
use highwater_proto::batch::ProducerStamp;
use highwater_proto::{ApiError, ProducerEpoch, ProducerId, Reason, Sequence, v1};

use crate::grpc::test_broker::{TestBroker, batch, batch_of, named, outcome};

async fn append_at(broker: &TestBroker, offset: u64, batches: &[Bytes]) -> Result<u64, Reason> {
    let item = |batch: &Bytes| v1::ProduceItem {
        partition: Some(named("t", 0)),
        payload: Some(v1::produce_item::Payload::RecordBatch(batch.clone())),
    };
    let request = v1::ProduceRequest {
        items: batches.iter().map(item).collect(),
        expected_offset: Some(offset),
        ..Default::default()
    };
    let response = broker.producer().produce(request).await;
    let mut response = response.map_err(|status| ApiError::from(status).reason)?;
    let appended = outcome(response.get_mut().outcomes.remove(0));
    appended.map(|ack| ack.base_offset).map_err(|it| it.reason)
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_batches_for_one_offset_one_is_stored() {
    let broker = TestBroker::start().await;
    broker.create("t", 1).await;
    assert_eq!(append_at(&broker, 0, &[batch(&["a", "b"])]).await, Ok(0));
    let (one, other) = ([batch(&["one"])], [batch(&["other"])]);
    let both = tokio::join!(append_at(&broker, 2, &one), append_at(&broker, 2, &other));
    let winner = match both {
        (Ok(2), Err(Reason::OffsetOutOfRange)) => "one",
        (Err(Reason::OffsetOutOfRange), Ok(2)) => "other",
        _ => panic!("{both:?}"),
    };
    let beyond = append_at(&broker, 4, &one).await;
    assert_eq!(beyond, Err(Reason::OffsetOutOfRange));
    assert_eq!(broker.values("t", 0, 0).await, ["a", "b", winner]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_is_expected_only_for_one_batch_without_a_producer() {
    let broker = TestBroker::start().await;
    broker.create("t", 1).await;
    let stamp = ProducerStamp {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
        sequence: Sequence(0),
    };
    for batches in [
        vec![batch(&["a"]), batch(&["b"])],
        vec![batch_of(&["a"], Some(stamp))],
    ] {
        let refused = append_at(&broker, 0, &batches).await;
        assert_eq!(refused, Err(Reason::InvalidRequest));
    }
    assert_eq!(broker.high_watermark("t", 0).await, 0);
}
