//! What upgrades do to the time of steps.

use highwater_client::Record;
use highwater_streams::{App, OnUnreadable, Stream, Topic, Tumbling, at};

use super::{Cluster, app, until};
use crate::fixture::{Texts, minutes, patient, text};

/// The table `rows` is hours ahead of all events.
async fn cluster_with_later_row() -> Cluster {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send_to("rows", "a", "row", at("15:00")).await;
    cluster
}

fn windows(events: &Texts) -> Stream<String, u64> {
    let counts = events.window(Tumbling::of(minutes(1))).count();
    counts.map(|window| window.value)
}

#[tokio::test]
async fn a_new_lookup_does_not_give_a_window_the_time_of_its_table() {
    let cluster = cluster_with_later_row().await;
    for (key, time, has_lookup) in [("a", "10:00", false), ("b", "10:05", true)] {
        let app = app();
        let (mut events, rows) = (app.stream(&text("in")), app.table(&text("rows")));
        rows.to(&Topic::text("copy"));
        if has_lookup {
            events = events.with_table(&rows, |event, _| Some(event));
        }
        windows(&events).to(&Topic::json("out"));
        cluster.send_to("in", key, "v", at(time)).await;
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "a=1 b=1");
}

#[tokio::test]
async fn history_is_not_late_in_a_window_whose_results_look_up_an_older_table() {
    let program = |has_window: bool| -> App {
        let app = app();
        let (events, rows) = (app.stream(&text("in")), app.table(&text("rows")));
        events.to(&Topic::text("echo"));
        rows.to(&Topic::text("copy"));
        if has_window {
            let counts = events.window(Tumbling::of(minutes(1))).count();
            let found = (counts.from_history()).with_table(&rows, |window, _| Some(window.value));
            found.to(&Topic::json("out"));
        }
        app
    };
    let cluster = cluster_with_later_row().await;
    cluster.send(&["a"]).await;
    cluster.run(program(false)).await;
    cluster.run(program(true)).await;
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn the_history_of_a_faster_input_does_not_make_a_slower_one_late() {
    let program = |has_window: bool| -> App {
        let app = app();
        let slow = app.stream(&patient("slow"));
        let events = app.stream(&patient("in")).merge(&slow);
        events.to(&Topic::text("copy"));
        if has_window {
            let counts = events.window(Tumbling::of(minutes(1))).count();
            let counts = counts.from_history().map(|window| window.value);
            counts.to(&Topic::json("out"));
        }
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.create("slow", 1).await;
    cluster.send_to("in", "a", "v", at("10:05")).await;
    cluster.send_to("slow", "b", "v", at("10:00")).await;
    read(&cluster, program(false), 2).await;
    cluster.send_to("slow", "c", "v", at("10:01")).await;
    cluster.run(program(true)).await;
    assert_eq!(cluster.shown("out").await, "a=1 b=1 c=1");
}

#[tokio::test]
async fn a_table_that_comes_back_does_not_give_a_window_its_time() {
    let cluster = cluster_with_later_row().await;
    let first = app();
    first.table(&text("rows")).to(&Topic::text("copy"));
    cluster.run(first).await;
    for (key, time, has_lookup) in [("a", "10:00", false), ("b", "10:05", true)] {
        let app = app();
        let mut events = app.stream(&text("in"));
        if has_lookup {
            events = events.with_table(&app.table(&text("rows")), |event, _| Some(event));
        }
        windows(&events).to(&Topic::json("out"));
        cluster.send_to("in", key, "v", at(time)).await;
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "a=1 b=1");
}

#[tokio::test]
async fn a_window_stays_closed_when_its_input_is_replaced() {
    for has_fill in [false, true] {
        let cluster = cluster_with_later_row().await;
        let first = app();
        first.table(&text("rows")).to(&Topic::text("copy"));
        cluster.run(first).await;
        cluster.create("next", 1).await;
        let runs = [("in", ["10:00", "10:05"]), ("next", ["10:00", "10:10"])];
        for (input, times) in runs {
            let app = app();
            let mut events = app.stream(&text(input));
            if has_fill && input == "next" {
                events = events.with_table(&app.table(&text("rows")), |event, _| Some(event));
            }
            windows(&events).to(&Topic::json("out"));
            for time in times {
                cluster.send_to(input, time, "v", at(time)).await;
            }
            if input == "in" {
                read(&cluster, app, 2).await;
            } else {
                cluster.run(app).await;
            }
        }
        assert_eq!(cluster.shown("out").await, "10:00=1 10:05=1 10:10=1");
        assert_eq!(cluster.records("out").await.len(), 3);
        assert_eq!(cluster.records("app-late").await.len(), 1);
    }
}

#[tokio::test]
async fn no_step_waits_for_a_task_that_only_the_last_program_had() {
    let program = |input: &str, works: bool| {
        let app = app();
        let events = app.stream(&text(input)).rekey(|_, _| "all".to_owned());
        let counts = events
            .window(Tumbling::of(minutes(1)))
            .fold(0_u64, move |count, _| {
                assert!(works, "a bad release");
                *count += 1;
            });
        counts.map(|window| window.value).to(&Topic::json("out"));
        app.unreadable(OnUnreadable::Stop)
    };
    let cluster = Cluster::new(1).await;
    cluster.create("wide", 2).await;
    let record = Record::to("wide").partition(1).key("a").value("v");
    let sent = cluster
        .producer
        .send(record.timestamp_ms(at("10:00").as_millis()));
    sent.await.unwrap().await.unwrap();
    cluster
        .assert_refused(program("wide", false), "a bad release")
        .await;
    for time in ["10:00", "10:05"] {
        cluster.send_to("in", "a", "v", at(time)).await;
    }
    let copy = cluster.start(program("in", true)).await;
    cluster.await_output("all=2").await;
    copy.stop().await.unwrap();
}

/// Looks up the events of `in` in the versions of `rows`, once for each name. A window that only
/// the events reach keeps the table from moving time.
fn versioned_lookups(names: &[&str]) -> App {
    let app = app();
    let events = app.stream(&patient("in"));
    let rows = app.table(&patient("rows").starts_empty());
    windows(
        &events
            .with_table(&rows, |event, _| Some(event))
            .named("plain"),
    );
    let versions = rows.versioned(minutes(1));
    for name in names {
        let found = events.with_table(&versions, |_, row| row.cloned());
        found.named(name).to(&Topic::text(name));
    }
    app
}

/// Runs a program that must not reach the end of time.
async fn read(cluster: &Cluster, app: App, records: u64) {
    let mut copy = cluster.start(app).await;
    until(&mut copy, |status| status.summary.records == records).await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn a_backfill_keeps_the_versions_that_the_next_events_of_a_lookup_need() {
    for has_backlog in [true, false] {
        let cluster = Cluster::new(1).await;
        cluster.create("rows", 1).await;
        cluster.send_to("rows", "b", "first", at("09:00")).await;
        // Enough for several chunks, because old versions are dropped by an earlier watermark.
        for number in 0..100 {
            let time = at("11:00") + minutes(number);
            cluster.send_to("rows", "b", "later", time).await;
        }
        cluster.send(&["b"]).await;
        read(&cluster, versioned_lookups(&["back"]), 102).await;
        cluster.send(&["c"]).await;
        read(&cluster, versioned_lookups(&[]), 1).await;
        if !has_backlog {
            let mut instance = cluster.start(versioned_lookups(&["back", "new"])).await;
            until(&mut instance, |status| !status.tasks.is_empty()).await;
            instance.stop().await.unwrap();
        }
        cluster.send(&["b"]).await;
        cluster.run(versioned_lookups(&["back", "new"])).await;
        // A lookup that comes back begins again, without the event that waited in it.
        for output in ["back", "new"] {
            assert_eq!(cluster.records(output).await.len(), 1);
            assert_eq!(cluster.shown(output).await, "b=first");
        }
    }
}
