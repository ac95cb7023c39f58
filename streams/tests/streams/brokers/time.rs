//! Watermarks on brokers.

use highwater_streams::{HoldReason, Start, Status, TaskStatus, Time, Topic, Tumbling, Within, at};

use super::{Cluster, app, until, words};
use crate::fixture::{minutes, seconds, text};

fn words_per_second() -> highwater_streams::App {
    let app = app();
    words(&app)
        .window(Tumbling::of(seconds(1)))
        .count()
        .map(|window| window.value)
        .to(&Topic::json("out"));
    app
}

#[tokio::test]
async fn the_last_window_answers_although_partitions_are_empty_and_nothing_follows() {
    let cluster = Cluster::new(3).await;
    let now = Time::from_millis(jiff::Timestamp::now().as_millisecond());
    cluster.send_to("in", "k", "a b a", now).await;
    let copy = cluster.start(words_per_second()).await;
    cluster.await_output("a=2 b=1").await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn old_events_wait_for_the_end_and_the_watermark_survives_a_restart() {
    let cluster = Cluster::new(2).await;
    cluster.send_to("in", "k", "a", at("10:00")).await;
    cluster.send_to("in", "k", "b", at("10:01")).await;
    let mut copy = cluster.start(words_per_second()).await;
    cluster.await_output("a=1").await;
    let is_still = |task: &TaskStatus| {
        let is_explained = match task.held_by.as_ref().map(|hold| &hold.reason) {
            Some(HoldReason::NoRecentEvents) => task.stage == "read.in",
            Some(HoldReason::Upstream { .. }) => task.stage == "window",
            _ => false,
        };
        is_explained && task.watermark_ms == Some(at("10:00:59").as_millis())
    };
    until(&mut copy, |status: &Status| {
        status.tasks.iter().all(is_still)
    })
    .await;
    assert!(
        copy.status()
            .prometheus()
            .contains("highwater_app_records_total{app=\"app\"} 2\n")
    );
    copy.stop().await.unwrap();
    let published: TaskStatus =
        serde_json::from_str(&cluster.table("app-plan").await["task/window/0"]).unwrap();
    assert_eq!(published.watermark_ms, Some(at("10:00:59").as_millis()));

    cluster.send_to("in", "k", "c", at("10:00")).await;
    assert_eq!(cluster.run(words_per_second()).await.late, 1);
    assert_eq!(cluster.shown("out").await, "a=1 b=1");
    assert_eq!(cluster.shown("app-late").await, "c=\"c\"");
}

#[tokio::test]
async fn a_join_continues_after_a_restart_when_one_side_has_nothing_new() {
    let checkout = || {
        let app = app();
        let payments = app.stream(&text("payments")).key_by(String::clone);
        let joined = app
            .stream(&text("in"))
            .join(&payments, Within::after(minutes(10)));
        joined
            .left(|_, payment| payment.is_some())
            .to(&Topic::json("out"));
        app
    };
    let cluster = Cluster::new(2).await;
    cluster.create("payments", 1).await;
    cluster.send(&["a", "b"]).await;
    let mut copy = cluster.start(checkout()).await;
    until(&mut copy, |status| status.summary.records == 2).await;
    copy.stop().await.unwrap();
    cluster.send_to("payments", "1", "a", at("10:05")).await;
    cluster.send_to("payments", "2", "b", at("10:20")).await;
    let copy = cluster.start(checkout()).await;
    cluster.await_output("a=true b=false").await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn ingestion_time_needs_a_topic_that_stamps_its_records() {
    let (cluster, app) = (Cluster::new(1).await, app());
    app.stream(&text("in").ingestion_time());
    cluster
        .assert_refused(app, "message.timestamp.type=LogAppendTime")
        .await;
}

#[tokio::test]
async fn a_new_app_starts_at_a_time_and_then_goes_on_from_its_offsets() {
    let cluster = Cluster::new(1).await;
    let copy_from = |name, time| {
        let app = highwater_streams::App::new(name);
        let input = text("in").from(Start::At(at(time)));
        app.stream(&input).to(&text(name));
        app
    };
    for (key, time) in [("a", "10:00"), ("b", "10:01"), ("c", "9:00")] {
        cluster.send_to("in", key, "1", at(time)).await;
    }
    cluster.run(copy_from("middle", "10:01")).await;
    assert_eq!(cluster.shown("middle").await, "b=1 c=1");
    assert_eq!(cluster.run(copy_from("end", "11:00")).await.records, 0);

    cluster.send_to("in", "d", "1", at("10:02")).await;
    assert_eq!(cluster.run(copy_from("middle", "8:00")).await.records, 1);
    cluster.run(copy_from("end", "11:00")).await;
    assert_eq!(cluster.shown("end").await, "d=1");
}
