//! A client that sends a record a message, and reads no answers meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_proto::{ApiError, Reason, v1};
use tokio::sync::Notify;
use tokio_stream::StreamExt as _;

use crate::grpc::good_traffic::GoodTraffic;
use crate::grpc::test_broker::{TestBroker, named};

/// More than HTTP/2 lets wait unread on a connection, and than a stream may have waiting.
const MESSAGES: usize = 40_000;

#[tokio::test(flavor = "multi_thread")]
async fn many_tiny_messages_end_their_own_stream_at_most() {
    let broker = TestBroker::start().await;
    let traffic = GoodTraffic::start(&broker).await;
    let (sent, all_sent) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
    let (counted, told) = (Arc::clone(&sent), Arc::clone(&all_sent));
    let tiny = move |correlation_id| {
        if counted.fetch_add(1, Ordering::SeqCst) + 1 == MESSAGES {
            told.notify_one();
        }
        v1::ProduceStreamRequest {
            items: vec![v1::ProduceStreamItem {
                correlation_id,
                item: Some(v1::ProduceItem {
                    partition: Some(named("none", 0)),
                    payload: None,
                }),
            }],
            ..Default::default()
        }
    };
    let messages = tokio_stream::iter((0..MESSAGES as u64).map(tiny));
    let answers = broker.producer().produce_stream(messages).await.unwrap();
    all_sent.notified().await;
    // The connection and its other streams live on.
    traffic.end(&broker).await;

    let mut answers = answers.into_inner();
    let (mut answered, mut end) = (0, None);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(answer) => answered += answer.outcomes.len(),
            Err(status) => end = Some(ApiError::from(status)),
        }
    }
    // How many wait at once depends on the machine: a broker that keeps up answers them all.
    match end {
        None => assert_eq!(answered, MESSAGES),
        Some(end) => {
            assert_eq!(end.reason, Reason::Throttled, "{end}");
            assert!((1..MESSAGES).contains(&answered), "{answered}");
        }
    }
}
