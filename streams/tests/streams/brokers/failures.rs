//! Bad records, lost input and lost brokers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_broker::Broker;
use highwater_client::{ConfigChanges, NewTopic, Record};
use highwater_kit::embedded::start_brokers;
use highwater_streams::aggregate::{max, sum};
use highwater_streams::{Client, Delivery, Topic, Tumbling, at};
use highwater_streams_plan::headers;

use super::past::command;
use super::{Cluster, app, in_time, runs, send_numbers, until, word_count};
use crate::fixture::{minutes, patient, seconds, text};

#[tokio::test]
async fn poison_records_and_results_that_are_too_large_are_dead() {
    let (cluster, app) = (Cluster::new(1).await, app());
    cluster.send(&["1", "x", "2", "2000000", "y", "3"]).await;
    let numbers = app.stream(&text("in"));
    numbers
        .map(|count| "*".repeat(count.parse().unwrap()))
        .to(&text("out"));
    let summary = cluster.run(app).await;
    assert_eq!((summary.records, summary.dead), (6, 3));
    assert_eq!(cluster.records("out").await.len(), 3);
    assert_eq!(cluster.shown("app-dead").await, "2000000=2000000 x=x y=y");
    let first = &cluster.records("app-dead").await[0];
    let offset = first
        .headers
        .iter()
        .find(|header| header.key == headers::OFFSET);
    assert_eq!(offset.unwrap().value.unwrap(), "1");
}

#[tokio::test]
async fn a_late_record_that_is_too_large_to_copy_leaves_a_note_with_its_offset() {
    let cluster = Cluster::new(1).await;
    let roomy = NewTopic::new("large").partitions(1);
    let roomy = roomy.config("max.message.bytes", 10 << 20);
    cluster.client.admin().create_topic(roomy).await.unwrap();
    let producer = cluster.client.producer().max_batch_bytes(10 << 20);
    let producer = producer.build().unwrap();
    for (bytes, time) in [(1, "10:05"), (9 << 20, "10:00"), (1, "10:05")] {
        let value = "x".repeat(bytes);
        let record = Record::to("large").key("k").value(&value);
        let sent = producer.send(record.timestamp_ms(at(time).as_millis()));
        sent.await.unwrap().await.unwrap();
    }
    let program = || {
        let app = app();
        let windows = app.stream(&text("large")).window(Tumbling::of(minutes(1)));
        let counts = windows.count().map(|window| window.value);
        counts.to(&Topic::json("out"));
        app
    };
    let summary = cluster.run(program()).await;
    assert_eq!((summary.records, summary.late), (3, 1));
    assert_eq!(cluster.shown("out").await, "k=2");
    assert_eq!(cluster.run(program()).await.records, 0);

    let [note] = cluster.records("app-late").await.try_into().unwrap();
    let expected = "\"too large to copy: offset 1 of large/0\"";
    assert_eq!((note.key, note.value), (None, Some(expected.into())));
    let header = |name| note.headers.iter().find(|header| header.key == name);
    assert_eq!(
        header(headers::REASON).unwrap().value.unwrap(),
        "window_closed"
    );
    // That header would say that the note is the record.
    assert_eq!(header(headers::OFFSET), None);
}

#[tokio::test]
async fn a_computed_late_event_that_is_too_large_ends_the_app_until_the_program_takes_it() {
    let cluster = Cluster::new(1).await;
    let program = |takes_late_events: bool| {
        let app = app();
        // JSON doubles quotes, so the event fits into the moved topic and not into the late one.
        let quotes = app
            .stream(&text("in"))
            .map(|count| "\"".repeat(count.parse().unwrap()));
        let windows = quotes
            .key_by(|_| "all".to_owned())
            .window(Tumbling::of(minutes(1)));
        if takes_late_events {
            let sizes = windows.late().map(|late| late.value.len());
            sizes.to(&Topic::json("sizes"));
        }
        let counts = windows.count().map(|window| window.value);
        counts.to(&Topic::json("out"));
        app
    };
    cluster.send_to("in", "k", "1", at("10:05")).await;
    cluster.run(program(false)).await;
    cluster.send_to("in", "k", "5000000", at("10:00")).await;
    for _ in 0..2 {
        let expected = "an event cannot be kept in app-late (window_closed)";
        cluster.assert_refused(program(false), expected).await;
    }
    assert_eq!(cluster.run(program(true)).await.late, 1);
    assert_eq!(cluster.shown("sizes").await, "all=5000000");
    assert_eq!(cluster.records("sizes").await.len(), 1);
    assert_eq!(cluster.shown("out").await, "all=1");
}

#[tokio::test]
async fn the_corrected_program_gives_the_result_that_a_function_panicked_on() {
    let cluster = Cluster::new(1).await;
    for (key, time) in [
        ("a", "10:00"),
        ("b", "10:00"),
        ("b", "10:00"),
        ("c", "10:05"),
    ] {
        cluster.send_to("in", key, "x", at(time)).await;
    }
    let program = |has_bug: bool| {
        let app = app();
        let windows = app.stream(&text("in")).window(Tumbling::of(minutes(1)));
        let counts = windows.count().map(move |window| {
            assert!(!has_bug || window.value != 2, "a bug");
            window.value
        });
        counts.to(&Topic::json("out"));
        app
    };
    cluster
        .assert_refused(program(true), "a bug. The event (key \"b\"")
        .await;
    assert_eq!(cluster.run(program(false)).await.dead, 0);
    assert_eq!(cluster.shown("out").await, "a=1 b=2 c=1");
    assert_eq!(cluster.records("out").await.len(), 3);
}

#[tokio::test]
async fn lost_records_offsets_and_topics_end_the_app_with_the_reason() {
    let cluster = Cluster::new(1).await;
    let admin = cluster.client.admin();
    cluster.send(&["a"]).await;
    cluster.run(word_count(app())).await;
    cluster.send(&["b", "c"]).await;
    admin.trim_partition("in", 0, None).await.unwrap();
    cluster
        .assert_refused(word_count(app()), "2 records of in/0 were deleted")
        .await;
    admin.delete_topic("in", None).await.unwrap();
    cluster
        .assert_refused(word_count(app()), "its input topic in does not exist")
        .await;
    cluster.create("in", 1).await;
    cluster
        .assert_refused(word_count(app()), "was deleted and created again")
        .await;
    admin.delete_group("app").await.unwrap();
    for delivery in [Delivery::ExactlyOnce, Delivery::AtLeastOnce] {
        let app = word_count(app().delivery(delivery));
        cluster
            .assert_refused(app, "the offsets of its group were deleted")
            .await;
    }
}

#[tokio::test]
async fn a_running_app_ends_when_its_input_is_deleted() {
    let cluster = Cluster::new(1).await;
    let mut copy = cluster.start(word_count(app())).await;
    until(&mut copy, runs(2)).await;
    cluster
        .client
        .admin()
        .delete_topic("in", None)
        .await
        .unwrap();
    let error = in_time(copy.wait()).await.unwrap_err();
    assert!(
        error
            .to_string()
            .contains("its input topic in does not exist"),
        "{error}"
    );
}

#[tokio::test]
async fn a_second_copy_with_the_same_instance_id_ends() {
    let cluster = Cluster::new(1).await;
    let mut first = cluster.start(word_count(app().instance_id("host-7"))).await;
    until(&mut first, runs(2)).await;
    let second = word_count(app().instance_id("host-7").session_timeout(seconds(1)));
    let client = Client::connect(cluster.brokers[0].address()).await.unwrap();
    let mut second = second.start(&client).await.unwrap();
    let error = in_time(second.wait()).await.unwrap_err();
    assert!(error.to_string().contains("host-7"), "{error}");
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn counts_are_right_after_one_of_three_brokers_is_lost() {
    count_on_three_brokers(Broker::shutdown).await;
}

/// A broker that is dropped hands no leadership over, and answers no request that is in flight.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn counts_are_right_after_one_of_three_brokers_is_lost_abruptly() {
    count_on_three_brokers(async |broker| drop(broker)).await;
}

/// Two copies count words, and `lose` ends a broker in the middle.
async fn count_on_three_brokers(lose: impl AsyncFnOnce(Broker)) {
    let broker = |_| {
        Broker::builder()
            .in_memory()
            .configure(|config| config.cluster.missed_heartbeats = 20)
    };
    let mut cluster = Cluster::of(start_brokers(3, broker).await, 3).await;
    let (first, mut second) = tokio::join!(
        cluster.start(word_count(app())),
        cluster.start(word_count(app()))
    );
    until(&mut second, runs(3)).await;
    cluster.send(&["a b", "c a", "b", "a"]).await;
    lose(cluster.brokers.remove(0)).await;
    cluster.send(&["a b", "c a", "b", "a"]).await;
    cluster.await_output("a=6 b=4 c=2").await;
    first.stop().await.unwrap();
    second.stop().await.unwrap();
    cluster.run(word_count(app())).await;
    assert_eq!(cluster.shown("out").await, "a=6 b=4 c=2");
}

#[tokio::test]
async fn keys_that_are_too_long_for_state_are_dead() {
    let cluster = Cluster::new(1).await;
    let line = format!("a {} {}", "y".repeat(65_535), "z".repeat(70_000));
    cluster.send_to("in", "k", &line, at("10:00")).await;
    assert_eq!(cluster.run(word_count(app())).await.dead, 2);
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn an_output_takes_a_key_that_is_too_long_for_state() {
    let cluster = Cluster::new(1).await;
    let key = "k".repeat(70_000);
    cluster.send_to("in", &key, "value", at("10:00")).await;
    let app = app();
    app.stream(&text("in")).to(&text("out"));
    assert_eq!(cluster.run(app).await.dead, 0);
    let [record] = cluster.records("out").await.try_into().unwrap();
    assert_eq!(record.key, Some(key.into()));
}

#[tokio::test]
async fn a_row_whose_key_and_foreign_key_are_too_long_together_is_dead() {
    let (cluster, app) = (Cluster::new(1).await, app());
    let (rows, long) = (app.table(&text("in")), ",".repeat(16 << 10));
    let joined = rows.join_on(&rows, String::clone, |left, _| Some(left.len()));
    joined.to(&Topic::json("out"));
    cluster.send_to("in", &long, &long, at("10:00")).await;
    cluster.send_to("in", "k", &long, at("10:00")).await;
    assert_eq!(cluster.run(app).await.dead, 1);
    assert_eq!(cluster.shown("out").await, "k=16384");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_app_waits_while_there_is_no_broker() {
    let folder = tempfile::tempdir().unwrap();
    let broker = || Broker::builder().data_dir(folder.path());
    let mut cluster = Cluster::of(vec![broker().start().await.unwrap()], 1).await;
    let address = cluster.brokers[0].address().to_owned();
    let mut copy = cluster
        .start(word_count(app().session_timeout(seconds(2))))
        .await;
    until(&mut copy, runs(2)).await;
    cluster.send(&["a b"]).await;
    cluster.brokers.remove(0).shutdown().await;
    until(&mut copy, runs(0)).await;
    cluster
        .brokers
        .push(broker().address(address).start().await.unwrap());
    cluster.send(&["a"]).await;
    cluster.await_output("a=2 b=1").await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn a_result_without_a_key_for_a_compacted_topic_is_dead() {
    let (cluster, app) = (Cluster::new(1).await, app());
    let compacted = NewTopic::new("out").config("cleanup.policy", "compact");
    cluster
        .client
        .admin()
        .create_topic(compacted)
        .await
        .unwrap();
    cluster.send(&["x", "7"]).await;
    app.stream(&text("in"))
        .key_by(|text| text.parse::<u8>().ok())
        .to(&Topic::text("out"));
    assert_eq!(cluster.run(app).await.dead, 1);
    assert_eq!(cluster.shown("out").await, "7=7");
}

#[tokio::test]
async fn the_state_of_a_key_may_be_larger_than_a_record() {
    let cluster = Cluster::new(1).await;
    for (letter, expected) in [("b", "k=9000000"), ("a", "k=9000000"), ("c", "k=1")] {
        cluster.send_to("in", "k", letter, at("10:00")).await;
        let app = app();
        let greatest =
            max(|letter: &String| letter.repeat(if letter == "b" { 9_000_000 } else { 1 }));
        app.stream(&text("in"))
            .aggregate(greatest)
            .map(|_, text| text.len())
            .to(&Topic::json("out"));
        cluster.run(app).await;
        assert_eq!(cluster.shown("out").await, expected);
    }
    assert_eq!(cluster.table("app-aggregate-state").await.len(), 1);
}

#[tokio::test]
async fn a_group_is_right_once_the_program_can_take_each_of_its_rows() {
    #[derive(Clone, Copy, PartialEq)]
    enum Bug {
        Panic,
        LargeValue,
        LongKey,
    }
    let program = |bug: Option<Bug>| {
        let app = app();
        let groups = app.table(&text("in")).regroup(move |_, row| {
            let size = |of, size| {
                if bug == Some(of) && row == "500" {
                    size
                } else {
                    1
                }
            };
            let padding = " ".repeat(size(Bug::LargeValue, 9 << 20));
            let group = "g".repeat(size(Bug::LongKey, 20_000));
            (group, (row.parse::<i64>().unwrap(), padding))
        });
        let sums = groups.aggregate(sum(move |(number, _): &(i64, String)| {
            assert!(bug != Some(Bug::Panic) || *number != 500, "a bug");
            *number
        }));
        sums.to(&Topic::json("out"));
        app
    };
    for (bug, expected) in [
        (Bug::Panic, "a bug. The event (key \"g\", offset"),
        (Bug::LargeValue, "max.message.bytes of app-regroup-moved"),
        (Bug::LongKey, "keys of up to 16384 bytes"),
    ] {
        let cluster = Cluster::new(1).await;
        cluster.send_to("in", "a", "70", at("10:00")).await;
        cluster.send_to("in", "c", "500", at("10:00")).await;
        cluster.assert_refused(program(Some(bug)), expected).await;
        assert_eq!(cluster.run(program(None)).await.dead, 0);
        assert_eq!(cluster.shown("out").await, "g=570");
        cluster.send_to("in", "c", "1", at("10:00")).await;
        cluster.run(program(None)).await;
        assert_eq!(cluster.shown("out").await, "g=71");
    }
}

#[tokio::test]
async fn replayed_records_that_fail_again_do_not_count_towards_the_limit() {
    let cluster = Cluster::new(1).await;
    let program = || {
        let app = app().max_dead_per_thousand(1);
        app.stream(&text("in")).try_map(|text| text.parse::<u8>());
        app
    };
    cluster.send(&["x", "x", "x"]).await;
    cluster.run(program().max_dead_per_thousand(3)).await;
    command(&cluster, "app dead app --replay").await;
    assert_eq!(cluster.run(program()).await.dead, 3);
    cluster.send(&["x", "y"]).await;
    cluster
        .assert_refused(program(), "1,000 records up to offset 4 of in/0")
        .await;
}

#[tokio::test]
async fn frequent_panics_hold_back_neither_commits_nor_the_lag() {
    let (cluster, app) = (Cluster::new(1).await, app());
    send_numbers(&cluster.producer, 0..100).await;
    let calls = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&calls);
    let numbers = app.stream(&Topic::<String, u64>::json("in"));
    let checked = numbers.map(move |number| {
        counted.fetch_add(1, Ordering::Relaxed);
        assert!(number % 5 != 4, "a bug");
        number
    });
    checked.to(&Topic::json("out"));
    let mut copy = cluster.start(app).await;
    until(&mut copy, |status| {
        let is_behind = runs(1)(status) && calls.load(Ordering::Relaxed) < 100;
        assert!(!is_behind || status.tasks[0].lag > 0, "{status:#?}");
        status.summary.records == 100
    })
    .await;
    assert_eq!(copy.status().summary.dead, 20);
    assert!(copy.status().commits >= 20, "{:#?}", copy.status());
    copy.stop().await.unwrap();
    assert_eq!(cluster.records("out").await.len(), 80);
    // Each good record runs before the panic that follows it, and once more after the rollback.
    let calls = calls.load(Ordering::Relaxed);
    assert!(calls <= 2 * 80 + 20, "{calls}");
}

#[tokio::test]
async fn a_commit_that_ends_halfway_leaves_no_state_also_with_at_least_once() {
    let cluster = Cluster::new(1).await;
    let collecting = || {
        let app = app().delivery(Delivery::AtLeastOnce);
        app.stream(&patient("in"))
            .deduplicate(minutes(10))
            .fold(String::new(), |state, _| *state += &"x".repeat(1 << 20))
            .map(|_, state| state.len() >> 20)
            .to(&Topic::json("out"));
        app
    };
    let mut copy = cluster.start(collecting()).await;
    until(&mut copy, runs(1)).await;
    let (admin, stage) = (cluster.client.admin(), &copy.status().tasks[0].stage);
    let limit_state_log = async |bytes: u32| {
        let limit = ConfigChanges::new().set("max.message.bytes", bytes);
        let (admin, log) = (admin.override_owner(), format!("app-{stage}-state"));
        admin.alter_topic(&log, limit).await.unwrap();
    };

    // The log takes the entry of the first step, and not that of the second.
    limit_state_log(1 << 20).await;
    cluster.send_to("in", "a", "x", at("10:00")).await;
    in_time(copy.wait()).await.unwrap_err();
    limit_state_log(8 << 20).await;
    cluster.send_to("in", "a", "x", at("11:00")).await;
    cluster.run(collecting()).await;
    assert_eq!(cluster.shown("out").await, "a=2");
}
