//! `app restore --tasks`.

use std::time::Duration;

use highwater_client::{Record, partition_of_key};
use highwater_streams::{App, Calls, TableReader, Topic, Tumbling, at};

use super::past::{attempt, command};
use super::savepoints::Savepoint;
use super::{Cluster, app, until};
use crate::fixture::{minutes, patient, text};

/// A key that belongs in this one of two partitions.
pub(super) fn key(home: u32) -> String {
    let is_wanted = |key: &String| partition_of_key(key.as_bytes(), 2) == home;
    (0..99).map(|it| it.to_string()).find(is_wanted).unwrap()
}

#[tokio::test]
async fn the_entry_of_the_task_that_murmur2_gives_survives_another_of_its_key() {
    let cluster = Cluster::new(2).await;
    let send = async |partition, key: &str| {
        let record = Record::to("in").partition(partition).key(key).value("");
        cluster.producer.send(record).await.unwrap().await.unwrap();
    };
    let counting = |input: Topic<String, String>| {
        let app = app();
        app.stream(&input).count().to(&Topic::json("out"));
        app
    };
    for home in [0, 1] {
        for partition in [1 - home, home, home, home] {
            send(partition, &key(home)).await;
        }
    }
    cluster.run(counting(text("in").trust_partitioning())).await;
    let saved = Savepoint::make(&cluster).await;
    let said = attempt(&cluster, &(saved.line("restore") + " --tasks 3")).await;
    assert!(format!("{:?}", said.notes).contains("murmur2"));
    for home in [0, 1] {
        send(home, &key(home)).await;
    }
    cluster.run(counting(text("in"))).await;
    let counts = Topic::<String, u64>::json("out");
    let counts = TableReader::open(&cluster.client, &counts).await.unwrap();
    for home in [0, 1] {
        assert_eq!(counts.get(&key(home)).await.unwrap(), Some(4));
    }
}

#[tokio::test]
async fn state_does_not_return_to_the_partitions_of_its_input_before_the_app_has_run() {
    let cluster = Cluster::new(2).await;
    let counting = || {
        let app = app();
        app.stream(&text("in")).count();
        app
    };
    let restore = async |tasks: u32| {
        let saved = Savepoint::make(&cluster).await;
        let line = format!("{} --tasks {tasks}", saved.line("restore"));
        format!("{:?}", attempt(&cluster, &line).await.failures)
    };
    cluster.run(counting()).await;
    assert_eq!(restore(3).await, "[]");
    assert!(restore(2).await.contains("right after `restore --tasks`"));
    cluster.run(counting()).await;
    assert_eq!(restore(2).await, "[]");
}

#[tokio::test]
async fn no_open_call_of_two_tasks_is_late_in_one() {
    let program = |answers: bool| {
        let app = app();
        let call = move |_, value: String| async move {
            if value == "slow" && !answers {
                std::future::pending::<()>().await;
            }
            Ok::<_, String>(value)
        };
        let calls = Calls::at_most(8).timeout(Duration::from_hours(1));
        let results = app.stream(&patient("in")).map_async(calls, call);
        results.map(drop).window(Tumbling::of(minutes(1))).count();
        app
    };
    let cluster = Cluster::new(2).await;
    let mut copy = cluster.start(program(false)).await;
    // The slow call with the lower number comes at the higher watermark.
    let events = [
        (0, "10:08", "fast"),
        (0, "10:09", "slow"),
        (1, "10:00", "fast"),
        (1, "10:01", "fast"),
        (1, "10:02", "slow"),
        (1, "10:09", "fast"),
    ];
    for (count, (home, time, value)) in (1..).zip(events) {
        send_at(&cluster, "in", home, time, value).await;
        until(&mut copy, |status| status.summary.records == count).await;
    }
    copy.stop().await.unwrap();
    let saved = Savepoint::make(&cluster).await;
    command(&cluster, &(saved.line("restore") + " --tasks 1")).await;
    let summary = program(true).run_to_end_on(&cluster.client).await;
    assert_eq!(summary.unwrap().late, 0);
}

/// Counts by the minute, and merges the results with `other`.
fn minutely(grace: Duration) -> App {
    let app = app();
    let windows = app.stream(&patient("in"));
    let counts = windows
        .window(Tumbling::of(minutes(1)).grace(grace))
        .count();
    let results = counts.map(|window| window.value.to_string());
    (results.merge(&app.stream(&patient("other")))).to(&Topic::text("out"));
    app
}

async fn send_at(cluster: &Cluster, topic: &str, home: u32, time: &str, value: &str) {
    let key = key(home);
    let record = Record::to(topic).key(&key).value(value);
    let sent = cluster
        .producer
        .send(record.timestamp_ms(at(time).as_millis()));
    sent.await.unwrap().await.unwrap();
}

/// Runs [`minutely`] until its two tasks are at these times, and restores it with one.
async fn cluster_of_merged_tasks(times: [&str; 2]) -> Cluster {
    let cluster = Cluster::new(2).await;
    cluster.create("other", 2).await;
    for (home, time) in (0..).zip(times) {
        send_at(&cluster, "in", home, "10:00", "").await;
        send_at(&cluster, "in", home, time, "").await;
        send_at(&cluster, "other", home, time, "").await;
    }
    let mut copy = cluster.start(minutely(Duration::ZERO)).await;
    until(&mut copy, |status| status.summary.records == 6).await;
    copy.stop().await.unwrap();
    let saved = Savepoint::make(&cluster).await;
    command(&cluster, &(saved.line("restore") + " --tasks 1")).await;
    cluster
}

#[tokio::test]
async fn an_input_that_stays_in_its_stage_does_not_bring_the_time_of_the_fastest_task() {
    let cluster = cluster_of_merged_tasks(["10:09", "10:01"]).await;
    send_at(&cluster, "in", 1, "10:02", "").await;
    let summary = minutely(Duration::ZERO).run_to_end_on(&cluster.client);
    assert_eq!(summary.await.unwrap().late, 0);
}

#[tokio::test]
async fn a_longer_grace_opens_no_window_again_in_other_tasks() {
    let cluster = cluster_of_merged_tasks(["10:09"; 2]).await;
    send_at(&cluster, "in", 1, "10:00", "").await;
    let summary = minutely(minutes(60)).run_to_end_on(&cluster.client);
    assert_eq!(summary.await.unwrap().late, 1);
}

/// Sorts by time, and then concatenates the values and the partitions of their records.
fn sorting() -> App {
    let app = app();
    let events = app.stream(&patient("in").disorder(minutes(10)));
    let sorted = events.sort_by_time();
    let placed = sorted.map_with_metadata(|_, value, metadata| {
        format!("{value}{}", metadata.place().unwrap().partition)
    });
    placed.reduce(|all, one| all + &one).to(&Topic::text("out"));
    app
}

/// Two tasks hold the events, and have released the first of each block.
#[tokio::test]
async fn held_events_go_to_the_tasks_of_their_keys_with_their_places() {
    for tasks in [1, 3] {
        let cluster = Cluster::new(2).await;
        let send = async |value, time| {
            for key in ["a", "b", "d"] {
                cluster.send_to("in", key, value, at(time)).await;
            }
        };
        send("w", "10:00").await;
        send("y", "10:05").await;
        cluster.catch_up(sorting()).await;
        send("z", "10:11").await;
        cluster.catch_up(sorting()).await;
        assert_eq!(cluster.shown("out").await, "a=w0 b=w0 d=w1");

        let saved = Savepoint::make(&cluster).await;
        let restore = format!("{} --tasks {tasks}", saved.line("restore"));
        command(&cluster, &restore).await;
        send("x", "10:03").await;
        cluster.run(sorting()).await;
        let expected = "a=w0x0y0z0 b=w0x0y0z0 d=w1x1y1z1";
        assert_eq!(cluster.shown("out").await, expected);
    }
}
