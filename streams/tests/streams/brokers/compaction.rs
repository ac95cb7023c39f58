//! State logs and tables that the broker has cleaned.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_broker::Broker;
use highwater_client::{ConfigChanges, Record};
use highwater_streams::aggregate::count;
use highwater_streams::{App, Backend, Topic, at};

use super::past::{attempt, command, reset};
use super::savepoints::Savepoint;
use super::{Cluster, app, in_time, pair};
use crate::fixture::text;

/// Counts the people of each city.
fn census(backend: Backend) -> App {
    let app = app().state(backend);
    app.table(&text("in"))
        .regroup(|_, city| (city.clone(), ()))
        .aggregate(count())
        .to(&Topic::json("out"));
    app
}

/// Waits until each state log has lost records, and has one for each key.
async fn await_cleaning(cluster: &Cluster) {
    let admin = cluster.client.admin().override_owner();
    let mut logs = admin.topics().await.unwrap();
    logs.retain(|topic| topic.name.ends_with("-state"));
    assert_eq!(logs.len(), 2);
    let mut polls = tokio::time::interval(Duration::from_millis(50));
    for log in logs {
        let always = ConfigChanges::default().set("min.cleanable.dirty.ratio", "0");
        admin.alter_topic(&log.name, always).await.unwrap();
        let end = admin.high_watermark(&log.name, 0).await.unwrap().0;
        loop {
            let records = cluster.records(&log.name).await;
            let keys = BTreeMap::from_iter(records.iter().map(pair)).len();
            if keys == records.len() && (keys as u64) < end {
                break;
            }
            polls.tick().await;
        }
    }
}

async fn cleaning_cluster() -> Cluster {
    let broker = Broker::builder().in_memory().configure(|config| {
        config.compaction.check_ms = 50;
        config.compaction.active_segment_ms = 1;
    });
    Cluster::of(vec![broker.start().await.unwrap()], 1).await
}

#[tokio::test]
async fn a_cleaned_state_log_restores_a_new_store_and_one_with_an_old_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let on_disk = Backend::Disk(folder.path().into());
    let cluster = cleaning_cluster().await;
    let moves = async |person, city| cluster.send_to("in", person, city, at("10:00")).await;
    for person in ["ada", "bob", "eve"] {
        moves(person, "oslo").await;
    }
    cluster.run(census(on_disk.clone())).await;

    // The records that follow the checkpoint are overwritten, and one of its keys is deleted.
    moves("ada", "rome").await;
    cluster.run(census(Backend::Memory)).await;
    moves("ada", "bern").await;
    let deleted = cluster.producer.send(Record::to("in").key("bob")).await;
    deleted.unwrap().await.unwrap();
    cluster.run(census(Backend::Memory)).await;
    in_time(await_cleaning(&cluster)).await;

    moves("ada", "oslo").await;
    cluster.run(census(Backend::Memory)).await;
    assert_eq!(cluster.shown("out").await, "oslo=2");
    moves("bob", "rome").await;
    moves("eve", "rome").await;
    cluster.run(census(on_disk)).await;
    assert_eq!(cluster.shown("out").await, "oslo=1 rome=2");
}

#[tokio::test]
async fn unread_deletes_that_may_have_expired_halt_the_app_until_it_is_resumed_or_reset() {
    const CAUSE: &str = "is behind in in/0 by more than that topic's delete.retention.ms";
    let cluster = cleaning_cluster().await;
    let changes = ConfigChanges::default()
        .set("cleanup.policy", "compact")
        .set("min.cleanable.dirty.ratio", "0")
        .set("delete.retention.ms", 0);
    cluster
        .client
        .admin()
        .alter_topic("in", changes)
        .await
        .unwrap();
    cluster.send_to("in", "ada", "oslo", at("10:00")).await;
    cluster.run(census(Backend::Memory)).await;
    // No pause is too long while nothing is unread.
    cluster.run(census(Backend::Memory)).await;
    let saved = Savepoint::make(&cluster).await;

    let deleted = cluster.producer.send(Record::to("in").key("ada")).await;
    deleted.unwrap().await.unwrap();
    cluster.send_to("in", "bob", "rome", at("10:00")).await;
    let is_cleaned = async || cluster.records("in").await.len() <= 1;
    highwater_kit::until("the delete to expire", is_cleaned).await;
    cluster.assert_refused(census(Backend::Memory), CAUSE).await;
    cluster.assert_refused(census(Backend::Memory), CAUSE).await;
    command(&cluster, "app resume app").await;
    cluster.run(census(Backend::Memory)).await;
    assert_eq!(cluster.shown("out").await, "oslo=1 rome=1");

    let restored = attempt(&cluster, &saved.line("restore")).await;
    assert!(restored.failures.is_empty(), "{:?}", restored.failures);
    assert!(restored.notes.concat().contains(CAUSE));
    cluster.assert_refused(census(Backend::Memory), CAUSE).await;
    reset(&cluster, "earliest").await;
    assert_eq!(cluster.run(census(Backend::Memory)).await.records, 1);
}
