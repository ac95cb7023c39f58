//! What access rules do to share sessions.

use super::*;
use crate::kafka::share_groups::{ACCEPT, Worker, ack, acquired, open_queue};

/// A queue with one record, which `ada` and `bob` may take; and a connection of `root`.
async fn one_record(builder: BrokerBuilder) -> (Broker, Connection) {
    let broker = start_closed(builder).await;
    let rules = ["ada", "bob"].map(|user| [GROUP, TOPIC].map(|on| allow(user, Read, on)));
    set_rules(&broker, &rules.concat()).await;
    let mut root = log_in(&broker, "root").await;
    open_queue(&mut root).await;
    root.append(batch(&[1])).await.unwrap();
    (broker, root)
}

#[tokio::test]
async fn a_user_who_names_the_member_of_another_gets_neither_its_session_nor_its_locks() {
    let (broker, _root) = one_record(builder()).await;
    let mut ada = Worker::new(log_in(&broker, "ada").await, "m").await;
    assert_eq!(ada.take(1).await, [(0, 0, 1)]);
    let mut bob = Worker::new(log_in(&broker, "bob").await, "m").await;
    let accept = [ack(0, 0, &[ACCEPT])];
    assert_eq!(bob.ask(|_| ()).await.error_code, ErrorCode::None);
    assert_eq!(bob.settle(&accept).await, ErrorCode::InvalidRecordState);
    bob.epoch = -1;
    assert_eq!(bob.settle(&[]).await, ErrorCode::None);
    assert_eq!(ada.settle(&accept).await, ErrorCode::None);
}

#[tokio::test]
async fn a_session_takes_and_settles_nothing_once_its_right_is_revoked() {
    let (broker, mut root) = one_record(builder()).await;
    let mut ada = Worker::new(log_in(&broker, "ada").await, "m").await;
    assert_eq!(ada.take(1).await, [(0, 0, 1)]);
    let request = ada.long_poll();
    let waiting = ada.kafka.send(2, request).await;
    set_rules(&broker, &[allow("ada", Read, GROUP)]).await;
    root.append(batch(&[1])).await.unwrap();
    let response: ShareFetchResponse = ada.kafka.receive(&waiting).await;
    assert_eq!(acquired(&response), []);
    let accept = [ack(0, 0, &[ACCEPT])];
    let refusal = ErrorCode::TopicAuthorizationFailed;
    assert_eq!(response.responses[0].partitions[0].error_code, refusal);
    assert_eq!(ada.settle(&accept).await, refusal);
    set_rules(&broker, &[allow("ada", Read, TOPIC)]).await;
    let refusal = ErrorCode::GroupAuthorizationFailed;
    assert_eq!(ada.settle(&accept).await, refusal);
}

/// Opens sessions of a user until one is refused. Returns them, and the refusal's message.
async fn all_sessions(broker: &Broker, user: &str) -> (Vec<Worker>, String) {
    let mut workers = Vec::new();
    loop {
        let member = workers.len().to_string();
        let mut worker = Worker::new(log_in(broker, user).await, &member).await;
        let response = worker.ask(|it| it.max_records = 0).await;
        if response.error_code != ErrorCode::None {
            assert_eq!(response.error_code, ErrorCode::ShareSessionLimitReached);
            return (workers, response.error_message.unwrap());
        }
        workers.push(worker);
    }
}

#[tokio::test]
async fn a_user_leaves_places_and_memory_for_the_sessions_of_others() {
    for (places, bytes, setting) in [
        (8, 1 << 20, "fetch.max_share_sessions"),
        // A session with one partition takes a little more than 1 KiB.
        (100, 8_500, "fetch.share_session_memory_bytes"),
    ] {
        let small = builder().configure(move |config| {
            config.fetch.max_share_sessions = places;
            config.fetch.share_session_memory_bytes = bytes;
        });
        let (broker, _root) = one_record(small).await;
        let (of_ada, message) = all_sessions(&broker, "ada").await;
        assert_eq!(of_ada.len(), 6, "{message}");
        let rule = format!("three quarters of what other users leave of {setting}");
        assert!(message.contains(&rule), "{message}");
        let mut bob = Worker::new(log_in(&broker, "bob").await, "m").await;
        assert_eq!(bob.take(1).await, [(0, 0, 1)]);
    }
}
