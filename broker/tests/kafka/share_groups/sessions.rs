//! Share sessions: their epochs, their partitions, their ends, and the waits of their fetches.

use std::time::{Duration, Instant};

use highwater_proto::batch::Compression;

use super::*;
use crate::kafka::replicas::cluster;

#[tokio::test]
async fn a_session_takes_the_next_epoch_on_its_own_connection() {
    let (broker, _kafka) = start(builder()).await;
    let mut worker = Worker::at(&broker, "m").await;
    let opening = worker.fetch(&[ack(0, 0, &[ACCEPT])]);
    let refused = worker.kafka.ask(1, opening).await;
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest);
    for (is_fetch, epoch, expected) in [
        (true, 1, ErrorCode::ShareSessionNotFound),
        (false, -1, ErrorCode::ShareSessionNotFound),
        (true, 0, ErrorCode::None),
        (false, 0, ErrorCode::InvalidShareSessionEpoch),
        (true, 2, ErrorCode::InvalidShareSessionEpoch),
        (false, -2, ErrorCode::InvalidShareSessionEpoch),
        (false, 1, ErrorCode::None),
        (true, 1, ErrorCode::InvalidShareSessionEpoch),
        (true, 2, ErrorCode::None),
        (false, -1, ErrorCode::None),
        (true, 3, ErrorCode::ShareSessionNotFound),
        (true, 0, ErrorCode::None),
    ] {
        worker.epoch = epoch;
        let code = match is_fetch {
            true => worker.ask(|_| ()).await.error_code,
            false => worker.settle(&[]).await,
        };
        assert_eq!(code, expected, "{is_fetch} {epoch}");
    }
    let mut twin = Worker::at(&broker, "m").await;
    twin.epoch = worker.epoch;
    assert_eq!(twin.settle(&[]).await, ErrorCode::ShareSessionNotFound);
}

#[tokio::test]
async fn a_session_that_replaces_another_keeps_its_locks() {
    let (broker, mut kafka) = start(builder()).await;
    append(&mut kafka, 1).await;
    let mut older = Worker::at(&broker, "m").await;
    assert_eq!(older.take(1).await, [(0, 0, 1)]);
    let mut newer = Worker::at(&broker, "m").await;
    assert_eq!(acquired(&newer.ask(|_| ()).await), []);
    assert_eq!(older.settle(&[]).await, ErrorCode::ShareSessionNotFound);
    drop(older);
    append(&mut kafka, 1).await;
    assert_eq!(newer.take(9).await, [(1, 1, 1)]);
    assert_eq!(newer.settle(&[ack(0, 1, &[ACCEPT])]).await, ErrorCode::None);
}

#[tokio::test]
async fn a_partition_is_fetched_from_until_it_is_forgotten() {
    let (broker, mut kafka) = start(builder()).await;
    let mut worker = Worker::at(&broker, "m").await;
    assert_eq!(worker.ask(|_| ()).await.responses.len(), 1);
    assert_eq!(worker.ask(|it| it.topics.clear()).await.responses, []);
    append(&mut kafka, 2).await;
    let unnamed = worker.ask(|it| it.topics.clear()).await;
    assert_eq!(acquired(&unnamed), [(0, 1, 1)]);

    append(&mut kafka, 1).await;
    let mut forgetting = worker.fetch(&[ack(0, 0, &[ACCEPT])]);
    forgetting.forgotten_topics_data.push(ForgottenShareTopic {
        topic_id: worker.topic.topic_id,
        partitions: vec![0],
    });
    let response = worker.kafka.ask(2, forgetting).await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.acknowledge_error_code, ErrorCode::None);
    assert_eq!(acquired(&response), []);
    assert_eq!(worker.ask(|it| it.topics.clear()).await.responses, []);

    // Its end releases what it holds in a forgotten partition too.
    let mut other = Worker::at(&broker, "other").await;
    assert_eq!(other.take(9).await, [(2, 2, 1)]);
    drop(worker);
    assert_eq!(other.take(9).await, [(1, 1, 2)]);
}

#[tokio::test]
async fn each_end_of_a_session_releases_the_rest_and_the_delivery_has_counted() {
    let (broker, mut kafka) = start(builder()).await;
    configure(&mut kafka, "share.delivery.count.limit", "100").await;
    append(&mut kafka, 3).await;
    let mut worker = Worker::at(&broker, "acknowledges").await;
    assert_eq!(worker.take(9).await, [(0, 2, 1)]);
    worker.epoch = -1;
    assert_eq!(
        worker.settle(&[ack(0, 0, &[ACCEPT])]).await,
        ErrorCode::None
    );

    let mut worker = Worker::at(&broker, "fetches").await;
    assert_eq!(worker.take(9).await, [(1, 2, 2)]);
    worker.epoch = -1;
    let closing = worker.fetch(&[ack(1, 1, &[ACCEPT])]);
    assert_eq!(acquired(&worker.kafka.ask(2, closing).await), []);

    let mut worker = Worker::at(&broker, "leaves").await;
    assert_eq!(worker.take(9).await, [(2, 2, 3)]);
    drop(worker);

    let mut worker = Worker::at(&broker, "leaves while it waits").await;
    assert_eq!(worker.take(9).await, [(2, 2, 4)]);
    for request in [worker.long_poll(), worker.long_poll()] {
        worker.kafka.send(2, request).await;
    }
    drop(worker);
    let mut last = Worker::at(&broker, "last").await;
    assert_eq!(last.take(9).await, [(2, 2, 5)]);
}

#[tokio::test]
async fn a_wait_ends_with_a_record_or_with_the_next_request() {
    let (broker, mut kafka) = start(builder()).await;
    let mut worker = Worker::at(&broker, "m").await;
    let request = worker.long_poll();
    let waiting = worker.kafka.send(2, request).await;
    append(&mut kafka, 1).await;
    let response: ShareFetchResponse = in_time(worker.kafka.receive(&waiting)).await;
    assert_eq!(acquired(&response), [(0, 0, 1)]);
    assert_eq!(response.acquisition_lock_timeout_ms, LONG_MS);

    let mut request = worker.fetch(&[ack(5, 5, &[ACCEPT])]);
    request.max_wait_ms = LONG_MS;
    let waiting = worker.kafka.send(2, request).await;
    let behind = worker.kafka.send(12, MetadataRequest::default()).await;
    let response: ShareFetchResponse = in_time(worker.kafka.receive(&waiting)).await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.acknowledge_error_code, ErrorCode::InvalidRequest);
    let metadata: MetadataResponse = worker.kafka.receive(&behind).await;
    assert_eq!(metadata.brokers.len(), 1);
}

#[tokio::test]
async fn a_session_without_room_is_refused_after_its_wait() {
    let small = builder().configure(|config| {
        config.fetch.max_share_sessions = 1;
        config.fetch.share_session_memory_bytes = 2_000;
    });
    let (broker, _kafka) = start(small).await;
    let mut first = Worker::at(&broker, "first").await;
    assert_eq!(first.ask(|_| ()).await.error_code, ErrorCode::None);
    let (mut second, began) = (Worker::at(&broker, "second").await, Instant::now());
    let refused = second.ask(|it| it.max_wait_ms = 200).await;
    assert_eq!(refused.error_code, ErrorCode::ShareSessionLimitReached);
    assert!(began.elapsed() >= Duration::from_millis(200));

    let more = (1..10).map(|partition_index| SharePartition {
        partition_index,
        ..Default::default()
    });
    let grown = first.ask(|it| it.topics[0].partitions.extend(more)).await;
    assert_eq!(grown.error_code, ErrorCode::ShareSessionLimitReached);
    let message = grown.error_message.unwrap();
    assert!(message.contains("share_session_memory_bytes"), "{message}");
    second.epoch = 0;
    assert_eq!(second.ask(|_| ()).await.error_code, ErrorCode::None);
}

#[tokio::test]
async fn clients_without_a_login_get_every_place() {
    let small = builder().configure(|config| config.fetch.max_share_sessions = 4);
    let (broker, _kafka) = start(small).await;
    let (mut workers, mut codes) = (Vec::new(), Vec::new());
    for member in ["a", "b", "c", "d", "e"] {
        let mut worker = Worker::at(&broker, member).await;
        codes.push(worker.ask(|_| ()).await.error_code);
        workers.push(worker);
    }
    assert_eq!(codes[..4], [ErrorCode::None; 4]);
    assert_eq!(codes[4], ErrorCode::ShareSessionLimitReached);
}

/// Takes the record from the broker that leads its partition.
async fn take_anywhere(brokers: &[Broker]) -> (usize, Worker, Acquired) {
    eventually(async || {
        for (place, broker) in brokers.iter().enumerate() {
            let mut worker = Worker::at(broker, "m").await;
            if let [taken] = acquired(&worker.ask(|_| ()).await)[..] {
                return Some((place, worker, taken));
            }
        }
        None
    })
    .await
}

/// Whether a worker's fetch and acknowledgement both fail there, with the address of the leader.
async fn is_sent_to_the_leader(broker: &Broker) -> bool {
    let mut worker = Worker::at(broker, "misled").await;
    worker.ask(|it| it.max_records = 0).await;
    let mut request = worker.fetch(&[ack(0, 0, &[ACCEPT])]);
    request.max_records = 0;
    let response = worker.kafka.ask(2, request).await;
    let partition = &response.responses[0].partitions[0];
    let codes = [partition.error_code, partition.acknowledge_error_code];
    let named = response.node_endpoints.first().map(|it| it.node_id);
    codes == [ErrorCode::NotLeaderOrFollower; 2]
        && named == Some(partition.current_leader.leader_id)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_names_the_leader_and_a_new_leader_releases_the_locks_of_sessions() {
    let mut brokers = cluster().await;
    let mut kafka = Connection::to(&brokers[0]).await;
    prolong(&mut kafka).await;
    configure(&mut kafka, "share.delivery.count.limit", "100").await;
    let once = records::batch_of(b"value", &[1], Compression::None, Some(0));
    let (mut is_open, mut is_stored) = (false, false);
    eventually(async || {
        for broker in &brokers {
            let mut kafka = Connection::to(broker).await;
            is_open |= reset(&mut kafka, "t", 0).await == ErrorCode::None;
            is_stored |= kafka.append(once.clone()).await.is_ok();
        }
        (is_open && is_stored).then_some(())
    })
    .await;

    let (leader, _holder, (.., before)) = take_anywhere(&brokers).await;
    eventually(async || {
        for broker in &brokers {
            if is_sent_to_the_leader(broker).await {
                return Some(());
            }
        }
        None
    })
    .await;

    drop(brokers.remove(leader));
    let (.., (first, last, after)) = take_anywhere(&brokers).await;
    assert_eq!((first, last), (0, 0));
    assert!(after > before, "{after} after {before}");
}
