//! A bounded run after another, over partitions that have come differently far.

use highwater_client::partition_of_key;
use highwater_streams::{App, Stream, Topic, Tumbling, at};

use super::{Cluster, app};
use crate::fixture::{minutes, patient};

async fn send(cluster: &Cluster, partition: u32, value: &str, times: &[&str]) {
    let mut keys = (0..99).map(|key| key.to_string());
    let key = keys.find(|key| partition_of_key(key.as_bytes(), 2) == partition);
    for time in times {
        (cluster.send_to("in", key.as_ref().unwrap(), value, at(time))).await;
    }
}

/// An app whose steps get the events under their values as keys.
fn program(build: fn(Stream<String, String>)) -> App {
    let app = app();
    build(app.stream(&patient("in")).key_by(String::clone));
    app
}

#[tokio::test]
async fn the_next_events_of_a_slower_partition_are_not_late() {
    let totals = || {
        program(|events| {
            let minutely = events.window(Tumbling::of(minutes(1))).count();
            let all = minutely.key_by(|_| "all".to_owned());
            let windows = all.window(Tumbling::of(minutes(2)));
            let sums = windows.fold(0, |sum, it| *sum += it.value).named("sums");
            let total = sums.fold(0, |sum, it| *sum += it.value);
            total.to(&Topic::json("out"));
        })
    };
    for slower in [&[][..], &["10:01"]] {
        let cluster = Cluster::new(2).await;
        send(&cluster, 0, "a", &["10:00", "10:30"]).await;
        send(&cluster, 1, "a", slower).await;
        cluster.catch_up(totals()).await;
        send(&cluster, 1, "a", &["10:10", "10:40"]).await;
        assert_eq!(cluster.run(totals()).await.late, 0);
        let expected = format!("all={}", 4 + slower.len());
        assert_eq!(cluster.shown("out").await, expected);
    }
}

#[tokio::test]
async fn a_duplicate_in_a_slower_partition_is_dropped_in_the_next_run() {
    let distinct = || {
        program(|events| {
            let distinct = events.deduplicate(minutes(5));
            distinct.count().to(&Topic::json("out"));
        })
    };
    let cluster = Cluster::new(2).await;
    send(&cluster, 0, "a", &["10:00"]).await;
    send(&cluster, 0, "b", &["10:30"]).await;
    send(&cluster, 1, "c", &["10:01"]).await;
    cluster.catch_up(distinct()).await;
    send(&cluster, 1, "a", &["10:02"]).await;
    cluster.run(distinct()).await;
    assert_eq!(cluster.shown("out").await, "a=1 b=1 c=1");
}

#[tokio::test]
async fn rows_expire_beside_an_empty_partition_but_not_beyond_the_last_event() {
    let cluster = Cluster::new(2).await;
    send(&cluster, 0, "old", &["10:00"]).await;
    send(&cluster, 0, "new", &["10:30"]).await;
    let counts = || {
        program(|events| {
            let counts = events.count().expire_after(minutes(5));
            counts.to(&Topic::json("out"));
        })
    };
    cluster.catch_up(counts()).await;
    assert_eq!(cluster.shown("out").await, "new=1");
    cluster.run(counts()).await;
    assert_eq!(cluster.shown("out").await, "new=1");
}

fn hourly() -> App {
    program(|events| {
        let counts = events.window(Tumbling::of(minutes(60))).count();
        counts.map(|window| window.value).to(&Topic::json("out"));
    })
}

#[tokio::test]
async fn a_window_over_two_runs_of_catch_up_has_one_result() {
    let cluster = Cluster::new(2).await;
    for times in [&["10:00"][..], &["10:30", "11:00"]] {
        send(&cluster, 0, "a", times).await;
        send(&cluster, 1, "a", times).await;
        cluster.catch_up(hourly()).await;
    }
    assert_eq!(cluster.shown("out").await, "a=4");
    assert_eq!(cluster.records("out").await.len(), 1);
}

#[tokio::test]
async fn an_event_for_a_window_that_run_to_end_has_closed_stops_the_next_run() {
    let cluster = Cluster::new(2).await;
    send(&cluster, 0, "a", &["10:00"]).await;
    cluster.run(hourly()).await;
    send(&cluster, 0, "a", &["10:30"]).await;
    cluster.assert_refused(hourly(), "`App::catch_up`").await;
    let summary = cluster.run(hourly().allow_late_after_end()).await;
    assert_eq!(summary.late, 1);
    assert_eq!(cluster.records("out").await.len(), 1);
}
