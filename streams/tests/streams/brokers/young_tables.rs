//! Lookups whose events are older than the first row of their table.

use std::sync::Arc;
use std::time::Duration;

use highwater_kit::in_time;
use highwater_streams::{App, Start, Time, Topic, at};
use tokio::sync::Notify;

use super::past::attempt;
use super::{Cluster, app, runs, until};
use crate::fixture::{minutes, seconds, text};

fn lookup(events: &Topic<String, String>, rows: &Topic<String, String>) -> App {
    let app = app();
    let rows = app.table(rows);
    let found = app.stream(events).with_table(&rows, |_, row| {
        Some(row.cloned().unwrap_or_else(|| "none".to_owned()))
    });
    found.to(&text("out"));
    app
}

async fn cluster_with(event_time: Time, row_time: Time) -> Cluster {
    let cluster = Cluster::new(2).await;
    cluster.create("rows", 2).await;
    cluster.send_to("in", "a", "09:00", event_time).await;
    cluster.send_to("rows", "a", "row", row_time).await;
    cluster
}

#[tokio::test]
async fn the_program_must_say_what_events_before_the_first_row_find() {
    for (rows, expected) in [
        (text("rows").load_first(), "a=row"),
        (text("rows").starts_empty(), "a=none"),
    ] {
        let cluster = cluster_with(at("09:00"), at("10:00")).await;
        for remedy in ["`Topic::load_first`", "`Topic::starts_empty`"] {
            let undecided = lookup(&text("in"), &text("rows"));
            cluster.assert_refused(undecided, remedy).await;
        }
        cluster.run(lookup(&text("in"), &rows)).await;
        assert_eq!(cluster.shown("out").await, expected);
        // The table is read now.
        cluster.run(lookup(&text("in"), &text("rows"))).await;
    }
}

#[tokio::test]
async fn the_event_times_of_the_records_that_the_app_will_read_decide() {
    let cluster = cluster_with(at("10:00:01"), at("10:00:02")).await;
    let timed = text("in").event_time(|value| at(value));
    let refused = lookup(&timed, &text("rows"));
    cluster.assert_refused(refused, "load_first").await;
    cluster.run(lookup(&text("in"), &text("rows"))).await;

    for events in [text("in").from(Start::Latest), text("in").processing_time()] {
        let cluster = cluster_with(at("09:00"), at("10:00")).await;
        cluster.run(lookup(&events, &text("rows"))).await;
    }
}

#[tokio::test]
async fn old_events_are_refused_while_their_table_is_empty() {
    for rows in [text("rows"), text("rows").load_first()] {
        let cluster = Cluster::new(2).await;
        cluster.create("rows", 2).await;
        cluster.send_to("in", "a", "event", at("09:00")).await;
        let undecided = lookup(&text("in"), &rows);
        cluster.assert_refused(undecided, "rows is empty").await;
        cluster.run(lookup(&text("in"), &rows.starts_empty())).await;
        assert_eq!(cluster.shown("out").await, "a=none");
    }
}

#[tokio::test]
async fn a_running_app_commits_no_old_event_that_finds_a_table_to_load_first_empty() {
    let cluster = Cluster::new(2).await;
    cluster.create("rows", 2).await;
    let rows = text("rows").load_first();
    let mut instance = cluster.start(lookup(&text("in"), &rows)).await;
    until(&mut instance, runs(2)).await;
    cluster.send_to("in", "a", "event", at("09:00")).await;
    let error = in_time(instance.wait()).await.unwrap_err().to_string();
    assert!(error.contains("rows is empty"), "{error}");
    assert_eq!(cluster.shown("out").await, "");
}

#[tokio::test]
async fn first_events_are_looked_up_again_if_a_table_to_load_first_gets_rows_before_their_commit() {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    let rows = text("rows").load_first();
    let looked_up = Arc::new(Notify::new());
    let notifier = Arc::clone(&looked_up);
    // Only its stop commits.
    let first = app().commit_every(minutes(60));
    let events = first.stream(&text("in"));
    let found = events.with_table(&first.table(&rows), move |_, row| {
        notifier.notify_one();
        Some(row.cloned().unwrap_or_else(|| "none".to_owned()))
    });
    found.to(&text("out"));
    let instance = cluster.start(first).await;
    cluster.send_to("in", "a", "event", at("09:00")).await;
    in_time(looked_up.notified()).await;
    cluster.send_to("rows", "a", "row", at("10:00")).await;
    instance.stop().await.unwrap();

    cluster.run(lookup(&text("in"), &rows)).await;
    assert_eq!(cluster.shown("out").await, "a=row");
}

#[tokio::test]
async fn a_running_app_commits_no_old_event_that_comes_before_its_table() {
    for has_row in [false, true] {
        let cluster = Cluster::new(2).await;
        cluster.create("rows", 2).await;
        let mut instance = cluster.start(lookup(&text("in"), &text("rows"))).await;
        until(&mut instance, runs(2)).await;
        if has_row {
            cluster.send_to("rows", "a", "row", at("10:00")).await;
            until(&mut instance, |status| status.summary.records > 0).await;
        }
        cluster.send_to("in", "a", "event", at("09:00")).await;
        let error = in_time(instance.wait()).await.unwrap_err().to_string();
        assert!(error.contains("`Topic::load_first`"), "{error}");
        assert_eq!(cluster.shown("out").await, "");

        cluster.send_to("rows", "a", "row", at("10:00")).await;
        cluster
            .run(lookup(&text("in"), &text("rows").load_first()))
            .await;
        assert_eq!(cluster.shown("out").await, "a=row");
    }
}

#[tokio::test]
async fn old_events_wait_for_a_table_without_a_limit_on_its_delay() {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send_to("in", "a", "event", at("10:00")).await;
    let rows = text("rows").max_delay(Duration::MAX);
    let mut instance = cluster.start(lookup(&text("in"), &rows)).await;
    until(&mut instance, |status| status.summary.records > 0).await;
    cluster.send_to("rows", "a", "row", at("09:00")).await;
    cluster.send_to("rows", "a", "later", at("11:00")).await;
    cluster.await_output("a=row").await;
}

#[tokio::test]
async fn live_events_may_find_an_empty_table_and_its_first_row_brings_a_note() {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    let now = Time::from_millis(jiff::Timestamp::now().as_millisecond());
    let mut instance = cluster.start(lookup(&text("in"), &text("rows"))).await;
    until(&mut instance, runs(1)).await;
    cluster.send_to("in", "a", "event", now).await;
    cluster.await_output("a=none").await;

    cluster.send_to("rows", "a", "row", now + seconds(2)).await;
    let is_described = async || {
        let described = attempt(&cluster, "app describe app").await.json.unwrap();
        described.contains("`Topic::load_first`")
    };
    highwater_kit::until("the note", is_described).await;
    instance.stop().await.unwrap();
}

#[tokio::test]
async fn an_app_that_has_passed_the_check_starts_again_after_any_pause() {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send_to("in", "a", "event", at("09:00")).await;
    let rows = text("rows").starts_empty();
    cluster.catch_up(lookup(&text("in"), &rows)).await;

    cluster.send_to("in", "b", "event", at("09:30")).await;
    cluster.send_to("rows", "b", "row", at("10:00")).await;
    cluster.run(lookup(&text("in"), &text("rows"))).await;
    assert_eq!(cluster.shown("out").await, "a=none b=none");
}
