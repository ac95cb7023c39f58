//! Fetch sessions, over a topic `t` with three partitions, and implicit ones over twenty.

use highwater_broker::{Broker, BrokerBuilder};
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;

use crate::kafka::connection::Connection;
use crate::kafka::records::{self, batch, produce, produced};

async fn start(builder: BrokerBuilder) -> (Broker, Connection) {
    let builder = builder.configure(|config| config.topics.default_partitions = 3);
    records::start(builder, &[]).await
}

async fn append(broker: &Broker, index: i32) {
    let mut request = produce(batch(&[1]));
    request.topic_data[0].partition_data[0].index = index;
    produced(&Connection::to(broker).await.ask(12, request).await).unwrap();
}

/// Names partitions with their offsets.
fn fetch(session_id: i32, session_epoch: i32, named: &[(i32, i64)]) -> FetchRequest {
    let mut request = FetchRequest {
        session_id,
        session_epoch,
        ..records::fetch(0)
    };
    let first = request.topics[0].partitions.remove(0);
    let at = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
        partition,
        fetch_offset,
        ..first.clone()
    };
    request.topics[0].partitions = named.iter().map(at).collect();
    request
}

/// The partitions of a response, each with 1 if it has records.
#[track_caller]
fn told(response: &FetchResponse) -> Vec<(i32, usize)> {
    assert_eq!(response.error_code, ErrorCode::None);
    let partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    partitions
        .map(|it| {
            (
                it.partition_index,
                usize::from(!it.records.0.concat().is_empty()),
            )
        })
        .collect()
}

const ALL: [(i32, i64); 3] = [(0, 0), (1, 0), (2, 0)];

#[tokio::test(flavor = "multi_thread")]
async fn a_session_tells_only_what_has_changed() {
    let (broker, mut client) = start(records::builder()).await;
    let first = client.ask(12, fetch(0, 0, &ALL)).await;
    assert_eq!(told(&first), [(0, 0), (1, 0), (2, 0)]);
    let id = first.session_id;
    assert_eq!(told(&client.ask(12, fetch(id, 1, &[])).await), []);

    let waiting = FetchRequest {
        max_wait_ms: i32::MAX,
        min_bytes: 1,
        ..fetch(id, 2, &[])
    };
    let waiting = client.send(12, waiting).await;
    append(&broker, 1).await;
    assert_eq!(told(&client.receive(&waiting).await), [(1, 1)]);
    // The client has not moved on, so it gets the batch again.
    assert_eq!(told(&client.ask(12, fetch(id, 3, &[])).await), [(1, 1)]);
    assert_eq!(told(&client.ask(12, fetch(id, 4, &[(1, 1)])).await), []);

    append(&broker, 2).await;
    let mut forgetting = fetch(id, 5, &[]);
    forgetting.forgotten_topics_data = vec![ForgottenTopic {
        topic: "t".into(),
        partitions: vec![2],
        ..Default::default()
    }];
    assert_eq!(told(&client.ask(12, forgetting).await), []);
    assert_eq!(
        told(&client.ask(12, fetch(id, 6, &[(2, 0)])).await),
        [(2, 1)]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_take_turns_when_a_response_holds_only_one() {
    let (broker, mut client) = start(records::builder()).await;
    for index in 0..3 {
        append(&broker, index).await;
    }
    let (mut id, mut served) = (0, Vec::new());
    for epoch in 0..4 {
        let named = if epoch == 0 { &ALL[..] } else { &[] };
        let response = client
            .ask(
                12,
                FetchRequest {
                    max_bytes: 1,
                    ..fetch(id, epoch, named)
                },
            )
            .await;
        id = response.session_id;
        served.extend(
            told(&response)
                .into_iter()
                .filter(|it| it.1 > 0)
                .map(|it| it.0),
        );
    }
    assert_eq!(served, [0, 1, 2, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_belongs_to_its_connection_and_counts_its_requests() {
    let (broker, mut client) = start(records::builder()).await;
    let id = client.ask(12, fetch(0, 0, &ALL)).await.session_id;
    let stranger = Connection::to(&broker)
        .await
        .ask(12, fetch(id, 1, &[]))
        .await;
    assert_eq!(stranger.error_code, ErrorCode::FetchSessionIdNotFound);
    let skipping = client.ask(12, fetch(id, 2, &[])).await;
    assert_eq!(skipping.error_code, ErrorCode::InvalidFetchSessionEpoch);
    assert_eq!(client.ask(12, fetch(id, -1, &ALL)).await.session_id, 0);
    let closed = client.ask(12, fetch(id, 1, &[])).await;
    assert_eq!(closed.error_code, ErrorCode::FetchSessionIdNotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_session_leaves_room_for_a_small_one() {
    let small = records::builder().configure(|config| config.fetch.session_memory_bytes = 2_000);
    let (_broker, mut client) = start(small).await;
    let declined = client.ask(12, fetch(0, 0, &ALL)).await;
    assert_eq!((declined.session_id, told(&declined).len()), (0, 3));
    assert_ne!(client.ask(12, fetch(0, 0, &ALL[..1])).await.session_id, 0);
}

/// A full fetch without a session, of these partitions from offset 0.
fn full(partitions: impl IntoIterator<Item = i32>) -> FetchRequest {
    fetch(0, -1, &Vec::from_iter(partitions.into_iter().zip([0; 99])))
}

fn with_partitions(count: u32) -> BrokerBuilder {
    records::builder().configure(move |config| config.topics.default_partitions = count)
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_full_fetches_are_answered_as_on_a_new_connection() {
    let (broker, mut client) = records::start(with_partitions(20), &[]).await;
    let moved = [
        &[(7, 1)][..],
        &Vec::from_iter((0..20).filter(|at| *at != 7).zip([0; 19])),
    ];
    let committed = FetchRequest {
        isolation_level: 1,
        ..full(0..20)
    };
    let one_batch = |request| FetchRequest {
        max_bytes: 1,
        ..request
    };
    // Each after an append to its partition.
    let requests = [
        (7, full(0..20)),
        (3, fetch(0, -1, &moved.concat())),
        (19, one_batch(full((0..20).rev()))),
        (4, one_batch(full((4..20).chain(0..4)))),
        (1, full(2..20)),
        (2, full(0..21)),
        (5, full((0..20).chain([6]))),
        (6, committed),
        (8, full(0..20)),
    ];
    for (appended, request) in requests {
        append(&broker, appended).await;
        let mut new = Connection::to(&broker).await;
        // A connection with a session has no implicit one.
        assert_ne!(new.ask(12, fetch(0, 0, &ALL)).await.session_id, 0);
        let expected = new.ask(12, request.clone()).await;
        for _ in 0..2 {
            assert_eq!(
                client.ask(12, request.clone()).await,
                expected,
                "{appended}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_full_fetch_waits_for_any_of_its_partitions() {
    let (broker, mut client) = records::start(with_partitions(20), &[]).await;
    client.ask(12, full(0..20)).await;
    let waiting = FetchRequest {
        max_wait_ms: i32::MAX,
        min_bytes: 1,
        ..full(0..20)
    };
    let waiting = client.send(12, waiting).await;
    append(&broker, 11).await;
    let expected = (0..20).map(|partition| (partition, usize::from(partition == 11)));
    assert_eq!(
        told(&client.receive(&waiting).await),
        Vec::from_iter(expected)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_forgets_most_partitions_still_hears_of_the_rest() {
    let (broker, mut client) = records::start(with_partitions(20), &[]).await;
    let all = FetchRequest {
        session_epoch: 0,
        ..full(0..20)
    };
    let id = client.ask(12, all).await.session_id;
    let mut forgetting = fetch(id, 1, &[]);
    forgetting.forgotten_topics_data = vec![ForgottenTopic {
        topic: "t".into(),
        partitions: (0..19).collect(),
        ..Default::default()
    }];
    assert_eq!(told(&client.ask(12, forgetting).await), []);
    append(&broker, 19).await;
    assert_eq!(told(&client.ask(12, fetch(id, 2, &[])).await), [(19, 1)]);
}
