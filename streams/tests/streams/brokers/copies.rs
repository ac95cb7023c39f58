//! Copies that start, share the work and stop.

use highwater_client::Record;
use highwater_kit::PATIENCE;
use highwater_streams::{App, Delivery, Start, Topic, at};

use super::{Cluster, app, bare_word_count, runs, until, word_count};
use crate::fixture::{minutes, text};

#[tokio::test]
async fn two_copies_share_the_tasks_and_one_takes_over() {
    let cluster = Cluster::new(2).await;
    let mut first = cluster.start(word_count(app())).await;
    until(&mut first, runs(4)).await;
    cluster.send(&["a b", "c d a"]).await;
    let mut second = cluster.start(word_count(app())).await;
    cluster.send(&["a b", "c d a"]).await;
    until(&mut second, runs(2)).await;
    cluster.await_output("a=4 b=2 c=2 d=2").await;
    let records = first.stop().await.unwrap().records;
    cluster.send(&["a b c d"]).await;
    cluster.await_output("a=5 b=3 c=3 d=3").await;
    assert_eq!(records + second.stop().await.unwrap().records, 5);
}

#[tokio::test]
async fn a_standby_takes_over_without_restoring() {
    let cluster = Cluster::new(2).await;
    cluster.send(&["a b c d"]).await;
    cluster.run(bare_word_count(app())).await;
    let mut first = cluster.start(bare_word_count(app().standbys(1))).await;
    until(&mut first, runs(4)).await;
    let mut second = cluster.start(bare_word_count(app().standbys(1))).await;
    until(&mut second, |status| {
        runs(2)(status) && status.ready_standbys == 1
    })
    .await;
    assert_eq!(second.status().restored_records, 4);
    first.stop().await.unwrap();
    cluster.send(&["a b c d"]).await;
    cluster.await_output("a=2 b=2 c=2 d=2").await;
    assert_eq!(second.status().restored_records, 4);
    second.stop().await.unwrap();
}

#[tokio::test]
async fn a_task_that_restores_its_state_tells_its_lag() {
    let counter = |app: App| {
        app.stream(&text("in")).count().to(&Topic::json("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(counter(app())).await;
    cluster.send(&["a", "b", "c"]).await;
    // A restore waits for a transaction that is open in the state log.
    let topics = cluster.client.admin().topics().await.unwrap();
    let log = topics
        .iter()
        .find(|it| it.name.ends_with("-state"))
        .unwrap();
    let producer = cluster
        .client
        .producer()
        .override_owner()
        .transaction_timeout(PATIENCE * 2);
    let producer = producer.transactional("earlier").await.unwrap();
    let open = producer.transaction().await.unwrap();
    let sent = open.send(Record::to(&log.name).key("k").value("v")).await;
    sent.unwrap().await.unwrap();

    let mut copy = cluster.start(counter(app())).await;
    until(&mut copy, |status| {
        let mut tasks = status.tasks.iter();
        tasks.any(|task| task.lag == 3 && task.restore_records_left > Some(0))
    })
    .await;
    open.abort().await.unwrap();
    cluster.await_output("a=2 b=1 c=1").await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn each_run_to_the_end_continues_the_last_and_trims_what_it_moved() {
    let cluster = Cluster::new(2).await;
    for delivery in [
        Delivery::ExactlyOnce,
        Delivery::AtLeastOnce,
        Delivery::ExactlyOnce,
    ] {
        cluster.send(&["a b", "a"]).await;
        assert_eq!(
            cluster
                .run(bare_word_count(app().delivery(delivery)))
                .await
                .records,
            2
        );
    }
    assert_eq!(cluster.shown("out").await, "a=6 b=3");
    assert_eq!(cluster.records("app-count-moved").await, []);
}

#[tokio::test]
async fn a_new_app_can_skip_old_events_and_still_has_all_reference_data() {
    let cluster = Cluster::new(2).await;
    cluster.create("names", 3).await;
    for (code, name) in [("fr", "France"), ("it", "Italy")] {
        cluster.send_to("names", code, name, at("10:00")).await;
    }
    cluster.send(&["fr"]).await;
    let naming = || {
        let app = app();
        let names = app.table_everywhere(&text("names"));
        let codes = app.stream(&text("in").from(Start::Latest));
        codes
            .with_everywhere(&names, String::clone, |_, name| name.cloned())
            .to(&Topic::text("out"));
        app
    };
    cluster.start(naming()).await.stop().await.unwrap();
    cluster.send(&["it"]).await;
    cluster.run(naming()).await;
    assert_eq!(cluster.shown("out").await, "it=Italy");
}

#[tokio::test]
async fn a_run_to_the_end_does_not_wait_for_the_commit_interval() {
    let cluster = Cluster::new(3).await;
    cluster.send(&["a b", "a"]).await;
    for _ in 0..2 {
        let rare = app().commit_every(minutes(60));
        cluster.run(word_count(rare)).await;
        assert_eq!(cluster.shown("out").await, "a=2 b=1");
    }
}
