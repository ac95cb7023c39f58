//! Lookups whose events are older than the first row of their table.

use highwater_streams::{App, Start, Time, Topic, at};

use super::past::attempt;
use super::{Cluster, app, runs, until};
use crate::fixture::text;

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
async fn a_table_that_is_loaded_after_the_start_gets_a_note() {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    let mut instance = cluster.start(lookup(&text("in"), &text("rows"))).await;
    until(&mut instance, runs(1)).await;
    cluster.send_to("rows", "a", "row", at("10:00")).await;
    cluster.send_to("in", "a", "event", at("09:00")).await;
    let is_described = async || {
        let described = attempt(&cluster, "app describe app").await.json.unwrap();
        described.contains("`Topic::load_first`")
    };
    highwater_kit::until("the note", is_described).await;
}
