//! What `cluster health` says about late events and dead letters.

use highwater_broker::{Broker, Clock};
use highwater_client::{FindingReason, NewTopic, Record};
use highwater_kit::until;
use highwater_streams::{App, Topic, Tumbling, at};

use super::past::command;
use super::{Cluster, app};
use crate::fixture::{minutes, text};

const DEAD: FindingReason = FindingReason::AppDeadLetters;
const LATE: FindingReason = FindingReason::AppLateEvents;
const HOUR_MS: u32 = 3_600_000;

/// Counts numbers by minute. Any other value is a dead letter.
fn counting() -> App {
    let app = app();
    let numbers = app.stream(&text("in")).try_map(|it| it.parse::<u64>());
    let counts = numbers.window(Tumbling::of(minutes(1))).count();
    counts.map(|window| window.value).to(&Topic::json("out"));
    app
}

async fn finding(cluster: &Cluster, reason: FindingReason) -> Option<String> {
    let health = cluster.client.admin().health().await.unwrap();
    let mut findings = health.findings.into_iter();
    findings.find(|it| it.is(reason)).map(|it| it.message)
}

/// Runs the command that a finding gives for discarding the records.
async fn discard(cluster: &Cluster, message: &str) {
    let (_, line) = message.split_once("To discard them: highwater ").unwrap();
    command(cluster, line).await;
}

#[tokio::test]
async fn late_events_and_dead_letters_are_findings_until_they_are_discarded() {
    let cluster = Cluster::new(1).await;
    cluster.send_to("in", "k", "1", at("10:05")).await;
    cluster.send_to("in", "k", "x", at("10:05")).await;
    assert_eq!(cluster.catch_up(counting()).await.dead, 1);
    let dead = finding(&cluster, DEAD).await.unwrap();
    assert!(dead.contains("`highwater app dead app`"), "{dead}");
    assert_eq!(finding(&cluster, LATE).await, None);

    cluster.send_to("in", "k", "2", at("10:00")).await;
    assert_eq!(cluster.catch_up(counting()).await.late, 1);
    let late = finding(&cluster, LATE).await.unwrap();
    assert!(late.contains("`highwater app late app`"), "{late}");

    for (topic, reason, message) in [("app-dead", DEAD, dead), ("app-late", LATE, late)] {
        // Waits for the transaction's marker, so that the trim removes it too.
        assert_eq!(cluster.records(topic).await.len(), 1);
        discard(&cluster, &message).await;
        assert_eq!(finding(&cluster, reason).await, None);
    }
}

#[tokio::test]
async fn old_records_are_a_finding_only_in_large_numbers() {
    let clock = Clock::default();
    let broker = Broker::builder().in_memory().clock(clock.clone());
    let broker = broker.configure(|config| config.upkeep.retention_check_ms = 20);
    let cluster = Cluster::of(vec![broker.start().await.unwrap()], 1).await;
    let producer = cluster.client.producer().override_owner().build().unwrap();
    for (topic, owner, records) in [
        ("few-dead", "few", 9_999),
        ("many-dead", "many", 10_000),
        ("mail-dead", "another", 1),
    ] {
        let new = NewTopic::new(topic).partitions(1).config("owner", owner);
        let new = new.config("retention.ms", -1);
        cluster.client.admin().create_topic(new).await.unwrap();
        for _ in 0..records {
            let record = Record::to(topic).value("x");
            drop(producer.send(record).await.unwrap());
        }
    }
    producer.flush().await.unwrap();
    let both = finding(&cluster, DEAD).await.unwrap();
    let expected = "the largest of 2 such topics on this broker: app many keeps up to 10000 dead";
    assert!(both.starts_with(expected), "{both}");

    until("the few dead letters to be old", async || {
        clock.pass_ms(HOUR_MS);
        let message = finding(&cluster, DEAD).await.unwrap();
        message.starts_with("app many keeps up to 10000 dead letters")
    })
    .await;
}
