//! What an app knows of the past of its inputs.

use highwater_client::{Client, Record, partition_of_key};
use highwater_commands::embedded::{self, Parser};
use highwater_streams::{App, Start, Topic, at};
use highwater_streams_plan::{PLAN_KEY, Plan};

use super::{Cluster, app};
use crate::fixture::text;

const KEYS: [&str; 4] = ["a", "b", "c", "d"];

pub(super) async fn reset(cluster: &Cluster, to: &str) {
    command(cluster, &format!("app reset app --to {to}")).await;
}

pub(super) async fn command(cluster: &Cluster, line: &str) {
    let outcome = attempt(cluster, line).await;
    assert!(outcome.failures.is_empty(), "{:?}", outcome.failures);
}

pub(super) async fn attempt(cluster: &Cluster, line: &str) -> embedded::Outcome {
    attempt_as(cluster, &cluster.client, line).await
}

pub(super) async fn attempt_as(
    cluster: &Cluster,
    client: &Client,
    line: &str,
) -> embedded::Outcome {
    let words = Vec::from_iter(line.split(' ').map(String::from));
    let command = Parser::default().parse(&words).unwrap();
    let address = cluster.brokers[0].address().to_owned();
    embedded::run(command, client.clone(), address).await
}

pub(super) async fn change_plan(cluster: &Cluster, change: impl FnOnce(&mut Plan)) {
    let stored = cluster.table("app-plan").await;
    let mut plan: Plan = serde_json::from_str(&stored[PLAN_KEY]).unwrap();
    change(&mut plan);
    let json = serde_json::to_string(&plan).unwrap();
    let producer = cluster.client.producer().override_owner().build().unwrap();
    let record = Record::to("app-plan").key(PLAN_KEY).value(&json);
    producer.send(record).await.unwrap().await.unwrap();
}

/// Gives `in` four partitions, and sends each key once.
async fn grow(cluster: &Cluster) {
    let admin = cluster.client.admin();
    admin.add_partitions("in", 4).await.unwrap();
    for key in KEYS {
        let partition = partition_of_key(key.as_bytes(), 4);
        let record = Record::to("in").partition(partition).key(key).value(key);
        cluster.producer.send(record).await.unwrap().await.unwrap();
    }
}

fn counting(input: &Topic<String, String>) -> App {
    let app = app();
    app.stream(input).count().to(&Topic::json("out"));
    app
}

/// Looks up the events of `in` in `rows`, if the step has a name.
fn lookup(name: Option<&str>) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    events.to(&Topic::text("copy"));
    if let Some(name) = name {
        let found = events.with_table(&app.table(&text("rows")), |_, row| row.cloned());
        found.named(name).to(&Topic::text(name));
    }
    app
}

async fn cluster_with_former_table() -> Cluster {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send_to("rows", "a", "row", at("09:00")).await;
    cluster.run(lookup(Some("first"))).await;
    cluster.run(lookup(None)).await;
    cluster
}

#[tokio::test]
async fn an_input_that_has_grown_is_moved_after_a_reset_too() {
    for grows_first in [true, false] {
        let cluster = Cluster::new(1).await;
        cluster.send(&KEYS).await;
        cluster.run(counting(&text("in"))).await;
        if grows_first {
            grow(&cluster).await;
            cluster.run(counting(&text("in"))).await;
            reset(&cluster, "latest").await;
        }
        reset(&cluster, "earliest").await;
        if !grows_first {
            grow(&cluster).await;
        }
        cluster.run(counting(&text("in"))).await;
        assert_eq!(cluster.shown("out").await, "a=2 b=2 c=2 d=2");
    }
}

#[tokio::test]
async fn no_reset_skips_the_rows_of_a_former_table() {
    let cluster = cluster_with_former_table().await;
    for _ in 0..2 {
        reset(&cluster, "latest").await;
        cluster.run(lookup(None)).await;
    }
    cluster.send(&["a"]).await;
    cluster.run(lookup(Some("second"))).await;
    assert_eq!(cluster.shown("second").await, "a=row");
}

#[tokio::test]
async fn a_new_lookup_gets_the_rows_of_a_table_that_only_the_offsets_name() {
    let cluster = cluster_with_former_table().await;
    // A plan of 0.1.1 has none.
    change_plan(&cluster, |plan| plan.former_inputs.clear()).await;
    cluster.send(&["a"]).await;
    cluster.run(lookup(Some("second"))).await;
    assert_eq!(cluster.shown("second").await, "a=row");
}

#[tokio::test]
async fn an_input_that_comes_back_is_read_from_the_start_of_its_new_partitions() {
    let (cluster, latest) = (Cluster::new(1).await, text("in").from(Start::Latest));
    cluster.create("other", 1).await;
    cluster.run(counting(&latest)).await;
    cluster.run(counting(&text("other"))).await;
    grow(&cluster).await;
    cluster.run(counting(&latest)).await;
    assert_eq!(cluster.shown("out").await, "a=1 b=1 c=1 d=1");
}

#[tokio::test]
async fn a_stream_that_becomes_a_table_after_a_reset_is_read_from_its_start() {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send_to("rows", "a", "row", at("09:00")).await;
    cluster.run(counting(&text("rows"))).await;
    reset(&cluster, "latest").await;
    cluster.send(&["a"]).await;
    let seek = "group seek app --topics rows --to start";
    cluster.assert_refused(lookup(Some("found")), seek).await;
    command(&cluster, seek).await;
    cluster.run(lookup(Some("found"))).await;
    assert_eq!(cluster.shown("found").await, "a=row");
}

#[tokio::test]
async fn nothing_is_skipped_in_a_partition_or_a_topic_that_comes_after_a_reset() {
    let (cluster, latest) = (Cluster::new(1).await, text("in*").from(Start::Latest));
    cluster.run(counting(&latest)).await;
    reset(&cluster, "earliest").await;
    grow(&cluster).await;
    cluster.create("in-2", 1).await;
    cluster.send_to("in-2", "e", "e", at("10:00")).await;
    cluster.run(counting(&latest)).await;
    assert_eq!(cluster.shown("out").await, "a=1 b=1 c=1 d=1 e=1");
}

/// The count of `a` is in another task than murmur2 gives for that key.
async fn cluster_with_misplaced_state() -> Cluster {
    let cluster = Cluster::new(2).await;
    let elsewhere = 1 - partition_of_key(b"a", 2);
    let record = Record::to("in").partition(elsewhere).key("a").value("a");
    cluster.producer.send(record).await.unwrap().await.unwrap();
    cluster
        .run(counting(&text("in").trust_partitioning()))
        .await;
    cluster
}

const MISPLACED: &str = "stage `count` has keys in other tasks than murmur2 gives";

#[tokio::test]
async fn events_are_not_moved_away_from_misplaced_state_of_the_last_release() {
    let cluster = cluster_with_misplaced_state().await;
    // A plan of 0.1.1 has none.
    change_plan(&cluster, |plan| {
        plan.state.get_mut("count").unwrap().paired_stores = None;
    })
    .await;
    let moved = counting(&text("in").repartition());
    cluster.assert_refused(moved, MISPLACED).await;
}

#[tokio::test]
async fn events_are_not_moved_away_from_the_misplaced_state_of_a_step_that_comes_back() {
    let cluster = cluster_with_misplaced_state().await;
    cluster.run(lookup(None)).await;
    let moved = || counting(&text("in").repartition());
    cluster.assert_refused(moved(), MISPLACED).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("savepoint");
    let file = file.display();
    command(&cluster, &format!("app savepoint app {file}")).await;
    command(&cluster, &format!("app restore app {file} --tasks 3")).await;
    cluster.send(&["a"]).await;
    cluster.run(moved()).await;
    assert_eq!(cluster.shown("out").await, "a=2");
}
