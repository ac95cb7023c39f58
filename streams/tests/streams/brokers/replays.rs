//! A replay gives the app no record a second time.

use highwater_client::{ConsumedRecord, Header, NewTopic, Record};
use highwater_streams::{App, Stream, Topic, at};
use highwater_streams_plan::{Input, headers, moved_format};

use super::past::{attempt, change_plan, command, reset};
use super::savepoints::Savepoint;
use super::{Cluster, app, in_time};
use crate::fixture::{minutes, text};

const REPLAY: &str = "app dead app --replay";
const REPLAY_UNVERIFIED: &str = "app dead app --replay --unverified send";

/// Each record of `in` fails three times, and each of `rows` once.
fn failing() -> App {
    let app = app();
    let fail = |_| Err::<String, _>("not yet");
    let thrice = app.stream(&text("in")).flat_map(|value| vec![value; 3]);
    let all = thrice.merge(&app.stream(&text("rows")));
    all.try_map(fail).to(&text("out"));
    app
}

#[tokio::test]
async fn a_record_with_several_failures_goes_back_once_if_the_replay_is_interrupted() {
    // The first transaction ends among the failures of the last record.
    const RECORDS: usize = 334;
    let cluster = Cluster::new(1).await;
    let rows = NewTopic::new("rows").config("cleanup.policy", "compact");
    let admin = cluster.client.admin();
    admin.create_topic(rows.partitions(1)).await.unwrap();
    super::send_numbers(&cluster.producer, 0..RECORDS as u64).await;
    cluster.run(failing()).await;
    let row = || Record::to("rows").key("a").value("row");
    cluster.producer.send(row()).await.unwrap().await.unwrap();
    cluster.run(failing()).await;
    assert_eq!(cluster.records("app-dead").await.len(), 3 * RECORDS + 1);

    // The second one fails, because another producer writes the row.
    let other = cluster.client.producer().transactional("other");
    let other = other.await.unwrap();
    let open = other.transaction().await.unwrap();
    open.send(row()).await.unwrap().await.unwrap();
    assert_eq!(attempt(&cluster, REPLAY).await.failures.len(), 1);
    open.abort().await.unwrap();
    assert_eq!(cluster.records("rows").await.len(), 1);
    command(&cluster, REPLAY).await;
    assert_eq!(cluster.records("in").await.len(), 2 * RECORDS);
    assert_eq!(cluster.records("rows").await.len(), 2);
}

/// An app with one real dead record, whose team then makes `orders` an input in its plan.
async fn with_a_false_plan(format: Option<u32>) -> Cluster {
    let cluster = Cluster::new(1).await;
    let admin = cluster.client.admin();
    for topic in ["rows", "orders"] {
        admin
            .create_topic(NewTopic::new(topic).partitions(1))
            .await
            .unwrap();
    }
    cluster.send(&["a"]).await;
    cluster.send_to("orders", "k", "real", at("10:00")).await;
    cluster.run(failing()).await;
    change_plan(&cluster, |plan| {
        plan.stages[0].inputs.push(Input {
            topic: "orders".to_owned(),
            moved_format: format,
            ..Input::default()
        });
    })
    .await;
    cluster
}

/// Writes a dead record that claims to come from `orders`.
async fn make_up(cluster: &Cluster, offset: &str, value: &str, own_header: Option<&str>) {
    let mut all = Vec::from_iter(own_header.map(|name| Header::new(name, "1")));
    all.extend([
        Header::new(headers::TOPIC, "orders"),
        Header::new(headers::PARTITION, "0"),
        Header::new(headers::OFFSET, offset),
    ]);
    let producer = cluster.client.producer().override_owner().build().unwrap();
    let record = Record::to("app-dead").key("k").value(value).headers(&all);
    producer.send(record).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn a_replay_stops_at_a_record_that_its_input_does_not_have() {
    for (offset, value, own_header) in [
        ("0", "false", None),
        ("0", "real", Some("approved")),
        ("9", "real", None),
    ] {
        let cluster = with_a_false_plan(None).await;
        make_up(&cluster, offset, value, own_header).await;
        for _ in 0..2 {
            let failures = format!("{:?}", attempt(&cluster, REPLAY).await.failures);
            let claim = format!("claims to be a copy of orders/0@{offset}");
            assert!(failures.contains(&claim), "{failures}");
            assert_eq!(cluster.records("in").await.len(), 2);
        }
        command(&cluster, &format!("{REPLAY} --unverified skip")).await;
        command(&cluster, REPLAY).await;
        assert_eq!(cluster.records("orders").await.len(), 1);
    }
}

#[tokio::test]
async fn a_record_that_its_input_has_lost_is_replayed_on_request() {
    let cluster = Cluster::new(1).await;
    let rows = NewTopic::new("rows").partitions(1);
    cluster.client.admin().create_topic(rows).await.unwrap();
    cluster.send(&["a"]).await;
    cluster.run(failing()).await;
    command(&cluster, "topic trim in --before end").await;
    assert_eq!(attempt(&cluster, REPLAY).await.failures.len(), 1);
    assert_eq!(cluster.records("in").await.len(), 0);
    command(&cluster, REPLAY_UNVERIFIED).await;
    assert_eq!(cluster.records("in").await.len(), 1);
}

#[tokio::test]
async fn a_plan_cannot_pass_off_a_foreign_topic_as_a_moved_one() {
    let value = "\0\0anything";
    let format = moved_format(value.as_bytes()).unwrap();
    let cluster = with_a_false_plan(Some(format)).await;
    make_up(&cluster, "0", value, None).await;
    let notes = attempt(&cluster, REPLAY).await.notes.concat();
    assert!(notes.contains("belongs to another app"), "{notes}");
    assert_eq!(cluster.records("orders").await.len(), 1);
}

/// Counts the changes of a table by their values. The bug is behind the moved topic.
fn counting_changes(has_bug: bool) -> App {
    let app = app();
    let changes = app.table(&text("in")).changes();
    changes
        .key_by(|value| value.clone().unwrap_or_default())
        .fold(0_u64, move |count, _| {
            assert!(!has_bug);
            *count += 1;
        })
        .to(&Topic::json("out"));
    app
}

#[tokio::test]
async fn a_change_of_a_table_that_a_reset_reads_again_is_not_replayed() {
    for resets in [1, 2] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        cluster.run(counting_changes(true)).await;
        for _ in 0..resets {
            reset(&cluster, "earliest").await;
        }
        cluster.run(counting_changes(false)).await;
        command(&cluster, REPLAY).await;
        cluster.run(counting_changes(false)).await;
        assert_eq!(cluster.shown("out").await, "a=1");
    }
}

/// Copies `in`, and the table `rows` if it `has_rows`, whose values must be numbers.
fn copying(has_rows: bool) -> App {
    let app = app();
    app.stream(&text("in")).to(&text("copy"));
    if has_rows {
        let rows = app.table(&Topic::<String, u64>::json("rows"));
        rows.to(&Topic::json("out"));
    }
    app
}

#[tokio::test]
async fn a_record_of_an_input_that_the_program_has_dropped_waits_until_it_is_read_again() {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    for (key, value) in [("a", "old"), ("a", "2"), ("b", "only")] {
        cluster.send_to("rows", key, value, at("10:00")).await;
    }
    cluster.run(copying(true)).await;
    cluster.run(copying(false)).await;
    let notes = attempt(&cluster, REPLAY).await.notes.concat();
    assert_eq!(cluster.shown("rows").await, "a=2 b=only");
    assert!(notes.contains("does not read the topic"), "{notes}");

    cluster.run(copying(true)).await;
    command(&cluster, REPLAY).await;
    assert_eq!(cluster.shown("rows").await, "a=2 b=only");
    assert_eq!(cluster.records("rows").await.len(), 4);
}

#[tokio::test]
async fn a_replay_sends_nothing_once_a_reset_has_begun() {
    let cluster = Cluster::new(1).await;
    let rows = NewTopic::new("rows").config("cleanup.policy", "compact");
    let admin = cluster.client.admin();
    admin.create_topic(rows.partitions(1)).await.unwrap();
    let row = || Record::to("rows").key("a").value("row");
    cluster.producer.send(row()).await.unwrap().await.unwrap();
    cluster.send(&["a"]).await;
    cluster.run(failing()).await;

    // The replay tries again and again while another producer writes the row.
    let other = cluster.client.producer().transactional("other");
    let other = other.await.unwrap();
    let open = other.transaction().await.unwrap();
    open.send(row()).await.unwrap().await.unwrap();
    let (replay, ()) = tokio::join!(attempt(&cluster, REPLAY), async {
        let end = async || admin.high_watermark("in", 0).await.unwrap().0;
        in_time(async { while end().await == 1 {} }).await;
        reset(&cluster, "earliest").await;
        open.abort().await.unwrap();
    });
    assert_eq!(cluster.records("in").await.len(), 1);
    assert_eq!(replay.failures.len(), 1);
}

const DROPPED: &str = "skipped 1 record (in/0@0): the step that failed is behind `deduplicate`";

/// Gives the first event of each key in `in` to `rest`.
fn firsts(rest: impl FnOnce(Stream<String, String>) -> Stream<String, String>) -> App {
    let app = app();
    rest(app.stream(&text("in")).deduplicate(minutes(9))).to(&text("out"));
    app
}

fn fail(events: Stream<String, String>) -> Stream<String, String> {
    events.try_map(|_| Err::<String, _>("a bug"))
}

#[tokio::test]
async fn a_record_that_deduplicate_has_seen_is_named_if_its_step_is_gone_or_in_another_stage() {
    for grows in [false, true] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        cluster.run(firsts(fail)).await;
        if grows {
            cluster
                .client
                .admin()
                .add_partitions("in", 2)
                .await
                .unwrap();
            cluster.run(firsts(fail)).await;
        } else {
            cluster.run(firsts(|events| events)).await;
        }
        let notes = attempt(&cluster, REPLAY).await.notes.concat();
        assert!(notes.contains(DROPPED), "{notes}");
    }
}

#[tokio::test]
async fn a_record_that_deduplicate_has_seen_is_named_if_it_goes_back_for_another_step() {
    let (cluster, app) = (Cluster::new(1).await, app());
    let events = app.stream(&text("in"));
    fail(events.clone()).named("before").to(&text("copy"));
    fail(events.deduplicate(minutes(9))).to(&text("out"));
    cluster.send(&["a"]).await;
    cluster.run(app).await;
    let notes = attempt(&cluster, REPLAY).await.notes.concat();
    assert!(notes.contains(DROPPED), "{notes}");
}

#[tokio::test]
async fn a_record_that_has_panicked_behind_deduplicate_passes_it_in_a_replay() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    let mapping = |has_bug: bool| firsts(|events| events.inspect(move |_, _, _| assert!(!has_bug)));
    cluster.run(mapping(true)).await;
    command(&cluster, REPLAY).await;
    cluster.run(mapping(false)).await;
    assert_eq!(cluster.shown("out").await, "a=a");
}

#[tokio::test]
async fn a_record_that_has_panicked_goes_back_only_if_no_other_branch_has_kept_it() {
    for branch in ["map", "count", "to"] {
        let program = |has_bug: bool| {
            let app = app();
            let events = app.stream(&text("in"));
            match branch {
                "map" => drop(events.map(|value| value.len())),
                "count" => drop(events.count()),
                _ => events.to(&text("copy")),
            }
            let counts = events.fold(0_u64, move |count, _| {
                assert!(!has_bug);
                *count += 1;
            });
            counts.to(&Topic::json("out"));
            app
        };
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        cluster.run(program(true)).await;
        let notes = attempt(&cluster, REPLAY).await.notes.concat();
        if branch != "map" {
            assert_eq!(cluster.records("in").await.len(), 1);
            assert!(notes.contains("may have kept the record"), "{notes}");
            assert!(notes.contains("app reset app --to earliest"), "{notes}");
            reset(&cluster, "earliest").await;
        }
        cluster.run(program(false)).await;
        assert_eq!(cluster.shown("out").await, "a=1");
    }
}

/// Takes the records out of the dead topic.
async fn take_dead(cluster: &Cluster) -> Vec<ConsumedRecord> {
    let dead = cluster.records("app-dead").await;
    let admin = cluster.client.admin().override_owner();
    admin.trim_partition("app-dead", 0, None).await.unwrap();
    dead
}

fn dead_record<'a>(like: &ConsumedRecord, headers: &'a [Header]) -> Record<'a> {
    let record = Record::to("app-dead").key("a").value("a");
    record.timestamp_ms(like.timestamp_ms).headers(headers)
}

#[tokio::test]
async fn an_older_record_that_deduplicate_has_seen_is_known_by_its_step() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(firsts(fail)).await;
    let [dead] = take_dead(&cluster).await.try_into().unwrap();
    let headers = dead.headers.iter();
    let headers = Vec::from_iter(headers.filter(|it| !it.key.ends_with("deduplicated")));
    let producer = cluster.client.producer().override_owner().build().unwrap();
    let sent = producer.send(dead_record(&dead, &headers)).await;
    sent.unwrap().await.unwrap();
    let notes = attempt(&cluster, REPLAY).await.notes.concat();
    assert!(notes.contains(DROPPED), "{notes}");
}

#[tokio::test]
async fn a_record_that_fails_before_deduplicate_goes_back_if_a_step_behind_it_has_that_name() {
    let (cluster, app) = (Cluster::new(1).await, app());
    fail(fail(app.stream(&text("in"))).deduplicate(minutes(9))).to(&text("out"));
    cluster.send(&["a"]).await;
    cluster.run(app).await;
    command(&cluster, REPLAY).await;
    assert_eq!(cluster.records("in").await.len(), 2);
}

#[tokio::test]
async fn a_record_goes_back_once_if_an_open_transaction_lies_between_its_failures() {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send(&["a"]).await;
    cluster.run(failing()).await;
    let dead = take_dead(&cluster).await.remove(0);
    let headers = Vec::from_iter(dead.headers.iter());

    // As two workers write: the first needs two batches, and the second has yet to commit.
    let worker = async |name| {
        let producer = cluster.client.producer().override_owner();
        producer.transactional(name).await.unwrap()
    };
    let (first, second) = (worker("first").await, worker("second").await);
    let done = first.transaction().await.unwrap();
    let open = second.transaction().await.unwrap();
    for (transaction, headers) in [(&done, &headers[..]), (&open, &[]), (&done, &headers)] {
        let sent = transaction.send(dead_record(&dead, headers)).await;
        sent.unwrap().await.unwrap();
    }
    done.commit().await.unwrap();
    let admin = cluster.client.admin();
    in_time(async {
        while admin.high_watermark("in", 0).await.unwrap().0 == 1 {
            command(&cluster, REPLAY).await;
        }
    })
    .await;
    open.commit().await.unwrap();
    assert_eq!(cluster.records("app-dead").await.len(), 3);
    command(&cluster, REPLAY).await;
    assert_eq!(cluster.records("in").await.len(), 2);
}

#[tokio::test]
async fn the_records_in_a_dead_topic_that_a_user_has_made_are_not_passed_over() {
    let cluster = Cluster::new(1).await;
    cluster.create("app-dead", 1).await;
    cluster.send(&["a"]).await;
    cluster
        .run(firsts(|events| events.inspect(|_, _, _| panic!("a bug"))))
        .await;
    assert_eq!(cluster.records("app-dead").await.len(), 1);
    let shown = attempt(&cluster, "app dead app").await.json.unwrap();
    assert!(shown.contains("a bug"), "{shown}");
    let failures = format!("{:?}", attempt(&cluster, REPLAY).await.failures);
    assert!(failures.contains("does not own app-dead"), "{failures}");
    command(&cluster, "topic alter app-dead -c owner=app").await;
    command(&cluster, REPLAY).await;
    assert_eq!(cluster.records("in").await.len(), 2);
}

/// The bug is behind the moved topic, which holds no watermarks.
fn counting(has_bug: bool) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    events
        .key_by(String::clone)
        .fold(0_u64, move |count, _| {
            assert!(!has_bug);
            *count += 1;
        })
        .in_arrival_order()
        .to(&Topic::json("out").publish_watermark(false));
    app
}

#[tokio::test]
async fn equal_events_at_one_offset_of_a_moved_topic_both_go_back_if_a_restore_lies_between() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(counting(true)).await;
    let saved = Savepoint::make(&cluster).await;
    command(&cluster, &saved.line("restore")).await;
    cluster.send(&["a"]).await;
    cluster.run(counting(true)).await;
    let [first, second] = cluster.records("app-dead").await.try_into().unwrap();
    let offsets = [first, second].map(|dead| {
        let offset = dead.headers.iter().find(|it| it.key == headers::OFFSET);
        offset.unwrap().value
    });
    assert_eq!(offsets[0], offsets[1]);

    command(&cluster, REPLAY).await;
    cluster.run(counting(false)).await;
    assert_eq!(cluster.shown("out").await, "a=2");
}

/// Lets one record fail, and returns its dead record.
async fn fail_once(cluster: &Cluster) -> ConsumedRecord {
    cluster.send(&["a"]).await;
    let panicking = firsts(|events| events.inspect(|_, _, _| panic!("a bug")));
    cluster.run(panicking).await;
    cluster.records("app-dead").await.remove(0)
}

/// Adds a dead record with the origin and the timestamp of another, as if the input were a new one.
async fn add_dead(cluster: &Cluster, like: &ConsumedRecord, key: &str, value: &str) {
    let headers = Vec::from_iter(like.headers.iter());
    let record = dead_record(like, &headers).key(key).value(value);
    let producer = cluster.client.producer().override_owner().build().unwrap();
    producer.send(record).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn records_with_one_origin_and_timestamp_are_told_apart_by_key_and_value() {
    let cluster = Cluster::new(1).await;
    let dead = fail_once(&cluster).await;
    for (key, value) in [("a", "b"), ("b", "a"), ("a", "a")] {
        add_dead(&cluster, &dead, key, value).await;
    }
    command(&cluster, REPLAY_UNVERIFIED).await;
    assert_eq!(cluster.records("in").await.len(), 1 + 3);
}

#[tokio::test]
async fn the_copy_of_another_record_with_its_origin_holds_no_record_back_after_a_restore() {
    let cluster = Cluster::new(1).await;
    let dead = fail_once(&cluster).await;
    command(&cluster, REPLAY).await;
    add_dead(&cluster, &dead, "a", "b").await;
    let saved = Savepoint::make(&cluster).await;
    // The second round finds the record's own copy.
    for _ in 0..2 {
        command(&cluster, &saved.line("restore")).await;
        command(&cluster, REPLAY_UNVERIFIED).await;
        assert_eq!(cluster.records("in").await.len(), 1 + 2);
    }
}
