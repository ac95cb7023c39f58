//! A replay gives each record once to what has missed it, and to nothing else.

use highwater_client::{ConsumedRecord, Header, Record, partition_of_key};
use highwater_streams::aggregate::sum;
use highwater_streams::{App, Stream, Topic, Tumbling, at};
use highwater_streams_plan::{headers, topics};
use serde_json::Value;

use super::past::{attempt, change_plan, command, reset};
use super::savepoints::Savepoint;
use super::{Cluster, app, pair, runs, until};
use crate::fixture::{minutes, text};

const REPLAY: &str = "app dead app --replay";
const PARTLY_PROCESSED: &str = "(in/0@0): a stateful operator before the failure, or an output";

type Texts = Stream<String, String>;

/// Fails for the values that begin with `!`, if it `has_bug`.
fn check(events: &Texts, has_bug: bool) -> Texts {
    events.try_map(move |value| {
        if has_bug && value.starts_with('!') {
            return Err("a bug");
        }
        Ok(value)
    })
}

fn checking(has_bug: bool) -> App {
    let app = app();
    check(&app.stream(&text("in")), has_bug).to(&text("out"));
    app
}

/// Replays. Returns the numbers of replayed, replaced and skipped records, and the notes.
async fn replay(cluster: &Cluster) -> ([u64; 3], String) {
    // The replay must find the app's last commit.
    cluster.records("app-dead").await;
    let outcome = attempt(cluster, REPLAY).await;
    assert!(outcome.failures.is_empty(), "{:?}", outcome.failures);
    let counts: Value = serde_json::from_str(&outcome.json.unwrap()).unwrap();
    let counts = ["replayed", "replaced", "skipped"].map(|field| counts[field].as_u64().unwrap());
    (counts, outcome.notes.concat())
}

async fn assert_replays(cluster: &Cluster, records: u64) {
    let (counts, notes) = replay(cluster).await;
    assert_eq!(counts, [records, 0, 0], "{notes}");
}

async fn assert_skips_one(cluster: &Cluster, expected: &str) {
    let (counts, notes) = replay(cluster).await;
    assert_eq!(counts, [0, 0, 1], "{notes}");
    assert!(notes.contains(expected), "{notes}");
}

/// All values in a topic, sorted.
async fn values(cluster: &Cluster, topic: &str) -> String {
    let records = cluster.records(topic).await;
    let mut values: Vec<_> = records.iter().map(|record| pair(record).1).collect();
    values.sort();
    values.join(" ")
}

async fn last_reason(cluster: &Cluster) -> String {
    let letter = cluster.records("app-dead").await.pop().unwrap();
    let reason = letter.headers.iter().find(|it| it.key == headers::REASON);
    String::from_utf8(reason.unwrap().value.unwrap().to_vec()).unwrap()
}

#[tokio::test]
async fn a_running_app_gets_its_retry_topic_at_the_first_replay_and_the_input_stays_as_it_is() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["!a", "b"]).await;
    cluster.run(checking(true)).await;
    let mut instance = cluster.start(checking(false)).await;
    until(&mut instance, runs(1)).await;
    let all = cluster.client.admin().topics().await.unwrap();
    assert!(all.iter().all(|it| topics::parse_retry(&it.name).is_none()));

    assert_replays(&cluster, 1).await;
    assert_replays(&cluster, 0).await;
    cluster.await_output("!a=!a b=b").await;
    instance.stop().await.unwrap();
    assert_eq!(values(&cluster, "out").await, "!a b");
    assert_eq!(values(&cluster, "in").await, "!a b");
    assert_eq!(values(&cluster, "app-retry.in").await, "");
}

#[tokio::test]
async fn a_retried_record_has_its_place_and_headers_and_can_fail_again() {
    let program = |has_bug| {
        let app = app();
        let shown = check(&app.stream(&text("in")), has_bug).map_with_metadata(|_, _, metadata| {
            let place = metadata.place().unwrap();
            let names = metadata.headers.iter().map(|it| it.key.as_str());
            format!(
                "{}@{}:{}",
                place.topic,
                place.offset,
                names.collect::<String>()
            )
        });
        shown.to(&text("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    let own = [Header::new("trace", "7")];
    let record = Record::to("in").key("b").value("!").headers(&own);
    cluster.producer.send(record).await.unwrap().await.unwrap();
    for _ in 0..3 {
        assert_eq!(cluster.run(program(true)).await.dead, 1);
        assert_replays(&cluster, 1).await;
    }
    cluster.run(program(false)).await;
    assert_eq!(values(&cluster, "out").await, "in@0: in@1:trace");
}

/// The bug is in one of three branches: an error, or a panic after an operator that sorts.
fn branching(has_bug: bool, panics: bool) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    events.to(&text("copy"));
    events.count().to(&Topic::json("counts"));
    let checked = check(&events, has_bug && !panics);
    let counts = checked.fold(0_u64, move |count, _| {
        assert!(!has_bug || !panics);
        *count += 1;
    });
    counts.to(&Topic::json("out"));
    app
}

async fn assert_each_branch_has_had_it_once(cluster: &Cluster) {
    assert_eq!(values(cluster, "copy").await, "!");
    assert_eq!(cluster.shown("counts").await, "!=1");
    assert_eq!(cluster.shown("out").await, "!=1");
}

#[tokio::test]
async fn a_record_goes_only_to_the_branch_that_has_missed_it() {
    for panics in [false, true] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["!"]).await;
        for _ in 0..2 {
            cluster.run(branching(true, panics)).await;
            assert_replays(&cluster, 1).await;
        }
        cluster.run(branching(false, panics)).await;
        assert_each_branch_has_had_it_once(&cluster).await;
    }
}

#[tokio::test]
async fn a_record_keeps_to_its_branch_through_a_repartition_topic_that_has_come_since() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["!"]).await;
    cluster.run(branching(true, true)).await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    cluster.run(branching(false, true)).await;
    assert_replays(&cluster, 1).await;
    cluster.run(branching(false, true)).await;
    assert_each_branch_has_had_it_once(&cluster).await;
}

#[tokio::test]
async fn each_of_two_sinks_of_one_topic_gets_a_record_once() {
    let program = |[first, second]: [bool; 2]| {
        let app = app();
        let events = app.stream(&text("in"));
        check(&events, first)
            .map(|_| "1".to_owned())
            .to(&text("out"));
        check(&events, second)
            .map(|_| "2".to_owned())
            .to(&text("out"));
        app
    };
    for bugs in [[true, false], [true, true]] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["!"]).await;
        cluster.run(program(bugs)).await;
        assert_replays(&cluster, 1).await;
        cluster.run(program([false; 2])).await;
        assert_eq!(values(&cluster, "out").await, "1 2");
    }
}

#[tokio::test]
async fn an_operator_that_has_had_a_record_from_history_does_not_get_it_from_a_replay() {
    let program = || {
        let app = app();
        let checked = check(&app.stream(&text("in")), false);
        checked.to(&text("out"));
        checked.count().from_history().to(&Topic::json("counts"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["!"]).await;
    cluster.run(checking(true)).await;
    cluster.run(program()).await;
    assert_replays(&cluster, 1).await;
    cluster.send(&["!"]).await;
    cluster.run(program()).await;
    assert_eq!(values(&cluster, "out").await, "! !");
    assert_eq!(cluster.shown("counts").await, "!=2");
}

/// Each word of a record is an event. They wait for a table after the failure, if it `looks_up`.
fn splitting(has_bug: bool, looks_up: bool) -> App {
    let app = app();
    let lines = app.stream(&text("in"));
    let words = lines.flat_map(|line| line.split(' ').map(String::from).collect::<Vec<_>>());
    let mut checked = check(&words, has_bug);
    if looks_up {
        let rows = app.table(&text("rows").starts_empty());
        checked = checked.with_table(&rows, |word, _| Some(word));
    }
    checked.to(&text("out"));
    app
}

#[tokio::test]
async fn a_record_whose_events_have_all_failed_is_retried_once() {
    // The first transaction ends among the failures of the last record.
    const RECORDS: usize = 334;
    let cluster = Cluster::new(1).await;
    cluster.send(&["! ! !"; RECORDS]).await;
    cluster.run(splitting(true, false)).await;
    assert_replays(&cluster, RECORDS as u64).await;
    cluster.run(splitting(false, false)).await;
    assert_eq!(cluster.records("out").await.len(), 3 * RECORDS);
}

#[tokio::test]
async fn a_record_is_skipped_if_an_output_has_had_some_of_its_events() {
    for looks_up in [false, true] {
        let cluster = Cluster::new(1).await;
        cluster.create("rows", 1).await;
        cluster.send(&["a !b"]).await;
        cluster.run(splitting(true, looks_up)).await;
        assert_skips_one(&cluster, PARTLY_PROCESSED).await;
    }
}

#[tokio::test]
async fn a_record_is_retried_through_branches_that_merge_unless_it_has_taken_both() {
    let program = |has_bug, takes_both: bool| {
        let app = app();
        let events = app.stream(&text("in"));
        let other = events.filter(move |_| takes_both);
        check(&events, has_bug).merge(&other).to(&text("out"));
        app
    };
    for takes_both in [false, true] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["!"]).await;
        cluster.run(program(true, takes_both)).await;
        replay(&cluster).await;
        cluster.run(program(false, takes_both)).await;
        assert_eq!(values(&cluster, "out").await, "!");
    }
}

#[tokio::test]
async fn a_record_passes_a_lookup_again() {
    let program = |has_bug| {
        let app = app();
        let rows = app.table(&text("rows"));
        let found = app
            .stream(&text("in"))
            .with_table(&rows, |_, row| row.cloned());
        check(&found, has_bug).to(&text("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send_to("rows", "a", "!row", at("09:00")).await;
    cluster.send(&["a"]).await;
    cluster.run(program(true)).await;
    assert_replays(&cluster, 1).await;
    cluster.run(program(false)).await;
    assert_eq!(values(&cluster, "out").await, "!row");
}

#[tokio::test]
async fn a_record_that_fails_after_deduplicate_is_retried_only_if_a_panic_has_undone_that() {
    let program = |has_bug: bool, panics: bool| {
        let app = app();
        let firsts = app.stream(&text("in")).deduplicate(minutes(9));
        let firsts = firsts.inspect(move |_, _, _| assert!(!has_bug || !panics));
        check(&firsts, has_bug).to(&text("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["!a"]).await;
    cluster.run(program(true, false)).await;
    assert_skips_one(&cluster, PARTLY_PROCESSED).await;
    cluster.send(&["b"]).await;
    cluster
        .catch_up(program(true, true).allow_late_after_end())
        .await;
    assert_replays(&cluster, 1).await;
    cluster.run(program(false, false)).await;
    assert_eq!(values(&cluster, "out").await, "b");
}

fn counting_minutes(has_bug: bool) -> App {
    let app = app();
    let events = check(&app.stream(&text("in")), has_bug).key_by(|_| "all".to_owned());
    let counts = events.window(Tumbling::of(minutes(1))).count();
    counts.map(|result| result.value).to(&Topic::json("out"));
    app
}

#[tokio::test]
async fn a_retried_record_is_late_only_if_its_window_has_closed_and_holds_no_time_back() {
    let cluster = Cluster::new(1).await;
    for (value, time) in [("!old", "10:00"), ("a", "10:10"), ("!b", "10:10")] {
        cluster.send_to("in", "k", value, at(time)).await;
    }
    cluster.catch_up(counting_minutes(true)).await;
    let (counts, notes) = replay(&cluster).await;
    assert_eq!(counts, [2, 0, 0]);
    assert!(notes.contains("2 records went to a window"), "{notes}");
    assert_eq!(cluster.catch_up(counting_minutes(false)).await.late, 1);
    cluster.send_to("in", "k", "c", at("10:20")).await;
    cluster.catch_up(counting_minutes(false)).await;
    assert_eq!(values(&cluster, "out").await, "2");
}

#[tokio::test]
async fn a_retried_record_for_a_window_that_run_to_end_has_closed_is_late() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a", "!b"]).await;
    cluster.run(counting_minutes(true)).await;
    assert_replays(&cluster, 1).await;
    assert_eq!(cluster.run(counting_minutes(false)).await.late, 1);
    assert_eq!(values(&cluster, "out").await, "1");
}

fn keeping_rows(has_bug: bool) -> App {
    let app = app();
    let rows = check(&app.stream(&text("in")), has_bug).latest();
    rows.to(&text("out"));
    app
}

#[tokio::test]
async fn the_app_refuses_a_row_whose_key_has_changed_since_the_replay() {
    let cluster = Cluster::new(1).await;
    for key in ["a", "b"] {
        cluster.send_to("in", key, "!old", at("10:00")).await;
    }
    cluster.run(keeping_rows(true)).await;
    assert_replays(&cluster, 2).await;
    cluster.send_to("in", "a", "new", at("10:01")).await;
    assert_eq!(cluster.run(keeping_rows(false)).await.dead, 1);
    assert_eq!(values(&cluster, "out").await, "!old new");
    assert_eq!(cluster.shown("out").await, "a=new b=!old");
    assert_eq!(last_reason(&cluster).await, "the key has a newer record");
    assert_eq!(replay(&cluster).await.0, [0, 1, 0]);
}

#[tokio::test]
async fn the_app_refuses_a_row_whose_key_has_come_to_a_new_partition_since_the_replay() {
    let cluster = Cluster::new(1).await;
    let key = ["a", "b", "c", "d"].into_iter();
    let key = key
        .max_by_key(|key| partition_of_key(key.as_bytes(), 2))
        .unwrap();
    cluster.send_to("in", key, "!old", at("10:00")).await;
    cluster.run(keeping_rows(true)).await;
    assert_replays(&cluster, 1).await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    let newer = Record::to("in").partition(1).key(key).value("new");
    cluster.producer.send(newer).await.unwrap().await.unwrap();
    cluster.run(keeping_rows(false)).await;
    assert_eq!(values(&cluster, "out").await, "new");
    assert_eq!(last_reason(&cluster).await, "the key has a newer record");
}

#[tokio::test]
async fn the_app_refuses_an_event_that_has_become_a_row_since_the_replay() {
    let cluster = Cluster::new(1).await;
    for value in ["!old", "new"] {
        cluster.send_to("in", "a", value, at("10:00")).await;
    }
    cluster.run(checking(true)).await;
    assert_replays(&cluster, 1).await;
    command(&cluster, "topic alter out -c cleanup.policy=compact").await;
    cluster.run(checking(false)).await;
    assert_eq!(cluster.shown("out").await, "a=new");
    assert!(last_reason(&cluster).await.contains("is a row now"));
    assert_eq!(replay(&cluster).await.0, [0, 1, 0]);
}

#[tokio::test]
async fn a_retried_row_follows_the_older_rows_of_its_key_that_still_wait() {
    let program = |has_bug: bool| {
        let app = app();
        let rows = app.table(&text("rows")).map(move |_, row| {
            assert!(!has_bug || row != "second");
            row.clone()
        });
        let events = app.stream(&text("in").max_delay(std::time::Duration::MAX));
        events
            .with_table(&rows, |_, row| row.cloned())
            .to(&text("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send_to("in", "other", "", at("10:00")).await;
    for (row, time) in [("zero", "09:00"), ("first", "10:05"), ("second", "10:06")] {
        cluster.send_to("rows", "a", row, at(time)).await;
    }
    let mut instance = cluster.start(program(true)).await;
    until(&mut instance, |status| status.summary.dead == 1).await;
    instance.stop().await.unwrap();
    assert_replays(&cluster, 1).await;
    cluster.send_to("in", "a", "", at("10:10")).await;
    cluster.run(program(false)).await;
    assert_eq!(cluster.shown("out").await, "a=second");
}

#[tokio::test]
async fn a_record_waits_for_a_program_that_reads_its_input_and_has_its_destination() {
    let program = |input: &str, output: &str| {
        let app = app();
        app.stream(&text(input)).to(&text(output));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.create("other", 1).await;
    cluster.send(&["!"]).await;
    cluster.run(checking(true)).await;
    cluster.run(program("other", "out")).await;
    assert_skips_one(&cluster, "does not read that topic or partition; the next").await;
    cluster.run(program("in", "elsewhere")).await;
    assert_skips_one(&cluster, "is gone from the program").await;
    cluster.run(checking(false)).await;
    assert_replays(&cluster, 1).await;
    cluster.run(checking(false)).await;
    assert_eq!(values(&cluster, "out").await, "!");
}

#[tokio::test]
async fn a_record_of_a_repartition_topic_waits_while_a_map_is_on_the_other_side_of_that_topic() {
    let program = |maps_first: bool, has_bug: bool| {
        let app = app();
        let mut numbers = app.stream(&text("in")).key_by(String::clone).map(|_| 1_u64);
        if maps_first {
            numbers = numbers.map(|number| number * 10);
        }
        numbers = numbers.window_by_count(
            1,
            sum(move |number: &u64| {
                assert!(!has_bug);
                *number
            }),
        );
        if !maps_first {
            numbers = numbers.map(|number| number * 10);
        }
        numbers.to(&Topic::json("out"));
        app
    };
    for maps_first in [false, true] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        cluster.run(program(maps_first, true)).await;
        cluster.run(program(!maps_first, false)).await;
        assert_skips_one(&cluster, "twice or never").await;
        cluster.run(program(maps_first, false)).await;
        assert_replays(&cluster, 1).await;
        cluster.run(program(maps_first, false)).await;
        assert_eq!(values(&cluster, "out").await, "10");
    }
}

#[tokio::test]
async fn a_program_that_drops_a_repartition_topic_does_not_start_before_its_retries_are_read() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(counting(true)).await;
    assert_replays(&cluster, 1).await;
    cluster
        .assert_refused(checking(false), "has unprocessed events")
        .await;
    cluster.run(counting(false)).await;
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn a_record_that_its_input_has_lost_is_retried_unless_the_user_gives_it_up() {
    let cluster = Cluster::new(1).await;
    for (value, options) in [("!a", ""), ("!b", " --unverified skip")] {
        cluster.send(&[value]).await;
        cluster.run(checking(true)).await;
        command(&cluster, "topic trim in --before end").await;
        command(&cluster, &format!("{REPLAY}{options}")).await;
        cluster.run(checking(false)).await;
    }
    assert_replays(&cluster, 0).await;
    assert_eq!(values(&cluster, "out").await, "!a");
}

/// Counts the changes of a table by their values. The bug is behind the repartition topic.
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

async fn add_dead(cluster: &Cluster, record: Record<'_>) {
    let producer = cluster.client.producer().override_owner().build().unwrap();
    producer.send(record).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn the_letters_of_release_0_1_are_replayed_once_the_app_has_the_new_library() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["!"]).await;
    cluster.run(checking(true)).await;
    let [dead] = take_dead(&cluster).await.try_into().unwrap();
    for (value, note) in [
        ("a", "highwater.app.not-deduplicated"),
        ("b", headers::DEDUPLICATED),
    ] {
        let mut old: Vec<_> = dead.headers.iter().collect();
        old.retain(|header| header.key != headers::MISSED);
        old.push(Header::new(note, ""));
        add_dead(&cluster, dead_record(&dead, &old).value(value)).await;
    }
    change_plan(&cluster, |plan| plan.destinations.clear()).await;
    let failures = format!("{:?}", attempt(&cluster, REPLAY).await.failures);
    assert!(
        failures.contains("does not read retry topics"),
        "{failures}"
    );

    cluster.run(checking(false)).await;
    assert_eq!(replay(&cluster).await.0, [1, 0, 1]);
    cluster.run(checking(false)).await;
    assert_eq!(values(&cluster, "out").await, "a");
}

#[tokio::test]
async fn a_record_is_retried_once_if_a_replay_ends_between_its_letters() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["!"]).await;
    cluster.run(checking(true)).await;
    let dead = cluster.records("app-dead").await.remove(0);
    assert_replays(&cluster, 1).await;
    let headers: Vec<_> = dead.headers.iter().collect();
    // The last two have the same origin and timestamp, as if the input were a new one.
    for (key, value) in [("!", "!"), ("!", "b"), ("b", "!")] {
        add_dead(&cluster, dead_record(&dead, &headers).key(key).value(value)).await;
    }
    assert_replays(&cluster, 2).await;
}

#[tokio::test]
async fn the_records_in_a_dead_topic_that_a_user_has_made_are_not_passed_over() {
    let cluster = Cluster::new(1).await;
    cluster.create("app-dead", 1).await;
    cluster.send(&["!"]).await;
    cluster.run(checking(true)).await;
    assert_eq!(cluster.records("app-dead").await.len(), 1);
    let shown = attempt(&cluster, "app dead app").await.json.unwrap();
    assert!(shown.contains("a bug"), "{shown}");
    let failures = format!("{:?}", attempt(&cluster, REPLAY).await.failures);
    assert!(failures.contains("does not own app-dead"), "{failures}");
    command(&cluster, "topic alter app-dead -c owner=app").await;
    assert_replays(&cluster, 1).await;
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

#[tokio::test]
async fn unread_retries_go_to_the_tasks_of_their_keys_in_a_restore_with_more_tasks() {
    let keys = ["a", "b", "c", "d"];
    let cluster = Cluster::new(1).await;
    cluster.send(&keys).await;
    cluster.run(counting(true)).await;
    assert_replays(&cluster, 4).await;
    let saved = Savepoint::make(&cluster).await;
    command(&cluster, &format!("{} --tasks 3", saved.line("restore"))).await;
    assert_replays(&cluster, 0).await;
    cluster.send(&keys).await;
    cluster.run(counting(false)).await;
    assert_eq!(cluster.shown("out").await, "a=2 b=2 c=2 d=2");
}
