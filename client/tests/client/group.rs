//! A member of a consumer group, against a coordinator that does what a test wants.

use std::time::Duration;

use crate::fake_broker::FakeBroker;
use highwater_client::{Client, GroupConsumer, Offset, Rebalance, Record};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// A member that received the only record of its partition, is asked to give it back, and is
/// removed before it commits; and what it is told.
async fn removed_member() -> (FakeBroker, GroupConsumer, UnboundedReceiver<Rebalance>) {
    let broker = FakeBroker::start().await;
    broker.add_topic("t", 1);
    broker.assign("t", &[0]);
    let client = Client::connect(&broker.address()).await.unwrap();
    let producer = client.producer().build().unwrap();
    drop(producer.send(Record::to("t").value("x")).await.unwrap());
    producer.close().await.unwrap();

    let (tell, told) = unbounded_channel();
    let consumer = client.consumer().group("g").topics(["t"]);
    let consumer = consumer
        .auto_commit(Duration::from_secs(3_600))
        .on_rebalance(move |rebalance, _| tell.send(rebalance.clone()).unwrap());
    let mut consumer = consumer.build().await.unwrap();
    consumer.recv().await.unwrap();
    broker.change(|state| state.group.removes_member = true);
    broker.assign("t", &[]);
    (broker, consumer, told)
}

/// What the member is told next.
async fn next(consumer: &mut GroupConsumer, told: &mut UnboundedReceiver<Rebalance>) -> Rebalance {
    tokio::select! {
        received = consumer.recv() => panic!("there is one record: {received:?}"),
        rebalance = told.recv() => rebalance.unwrap(),
    }
}

#[tokio::test]
async fn what_a_removed_member_could_not_give_back_is_told_to_be_lost() {
    let (_broker, mut consumer, mut told) = removed_member().await;
    let Rebalance::Assigned(assigned) = next(&mut consumer, &mut told).await else {
        panic!("it is assigned first");
    };
    assert_eq!(assigned.len(), 1);
    let revoked = next(&mut consumer, &mut told).await;
    assert_eq!(revoked, Rebalance::Revoked(assigned.clone()));
    let lost = next(&mut consumer, &mut told).await;
    assert_eq!(lost, Rebalance::Lost(assigned));
}

#[tokio::test]
async fn a_removed_member_that_is_closed_is_not_told_again_what_is_revoked() {
    let (_broker, mut consumer, mut told) = removed_member().await;
    next(&mut consumer, &mut told).await;
    let revoked = next(&mut consumer, &mut told).await;
    assert!(matches!(revoked, Rebalance::Revoked(_)), "{revoked:?}");
    consumer.close().await.unwrap_err();
    // It may have learned of its removal before it was closed.
    while let Some(later) = told.recv().await {
        assert!(matches!(later, Rebalance::Lost(_)), "{later:?}");
    }
}

#[tokio::test]
async fn a_member_that_is_closed_while_it_joins_has_left_afterwards() {
    let broker = FakeBroker::start().await;
    broker.add_topic("t", 1);
    broker.change(|state| state.group.holds_joins = true);
    let client = Client::connect(&broker.address()).await.unwrap();
    let member = client.consumer().group("g").topics(["t"]).join().unwrap();
    broker.until(|state| !state.group.members.is_empty()).await;
    member.close().await;
    assert!(broker.state().group.members.is_empty());
}

#[tokio::test]
async fn a_member_that_has_changed_its_id_leaves_under_both() {
    let broker = FakeBroker::start().await;
    broker.add_topic("t", 1);
    broker.assign("t", &[0]);
    let client = Client::connect(&broker.address()).await.unwrap();
    let mut member = client.consumer().group("g").topics(["t"]).join().unwrap();
    member.next().await.unwrap();
    broker.change(|state| state.group.is_removed = true);
    broker.until(|state| state.group.members.len() == 2).await;
    member.close().await;
    assert!(broker.state().group.members.is_empty());
}

#[tokio::test]
async fn a_commit_waits_for_a_partition_that_has_no_leader_at_the_moment() {
    let broker = FakeBroker::start().await;
    broker.add_topic("t", 2);
    let client = Client::connect(&broker.address()).await.unwrap();
    broker.change(|state| state.group.commits_without_leader = 2);
    let offsets = [0, 1].map(|partition| ("t".to_owned(), partition, Offset(0)));
    client
        .admin()
        .set_group_offsets("g", &offsets)
        .await
        .unwrap();
    broker.change(|state| assert_eq!(state.group.commits_without_leader, 0));
}
