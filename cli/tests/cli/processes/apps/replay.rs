//! What a replay leaves in the dead topic, and what it says about that.

use std::time::Duration;

use highwater_client::{Client, Compression, Record};
use highwater_streams::aggregate::sum;
use highwater_streams::{App, Backend, Stream, Topic, Tumbling, Within};
use serde_json::{Value, json};

use super::{client, copy, replay, rows, run, send, settle};
use crate::support::DevBroker;

/// A broker, and an app called `app` on it.
struct Stage {
    broker: DevBroker,
    cluster: Client,
}

impl Stage {
    /// Creates topics, each given as the words after `topic create`.
    async fn with(topics: &[&str]) -> Self {
        let broker = DevBroker::ephemeral();
        let cluster = Client::connect(broker.address()).await.unwrap();
        let stage = Self { broker, cluster };
        for topic in topics {
            stage.ask(&format!("topic create {topic}"));
        }
        stage
    }

    /// The answer of a command, and its notes.
    fn ask(&self, line: &str) -> (Value, String) {
        let words = Vec::from_iter(line.split(' ').chain(["--format", "json"]));
        let output = run(self.broker.address(), &words);
        let answer = serde_json::from_slice(&output.stdout).unwrap();
        (answer, String::from_utf8(output.stderr).unwrap())
    }

    /// Replays, and checks how many are replayed, replaced and skipped, and what is said.
    async fn replay(&self, [replayed, replaced, skipped]: [u64; 3], notes: &[&str]) {
        let (counts, told) = self.ask("app dead app --replay");
        let expected = json!({"replayed": replayed, "replaced": replaced, "skipped": skipped});
        assert_eq!(counts, expected, "{told}");
        assert_eq!(told.lines().count(), notes.len(), "{told}");
        for (line, note) in told.lines().zip(notes) {
            assert!(line.starts_with(note), "{told}");
        }
        settle(&self.cluster).await;
    }

    /// Runs a program to its end. Its streams fail for values that begin with `!` if it `has_bug`.
    async fn run(&self, has_bug: bool, program: impl Fn(&dyn Fn(&str) -> Texts)) {
        let app = App::new("app").workers(1).state(Backend::Memory);
        program(&|topic| {
            let texts = app.stream(&Topic::<String, _>::text(topic));
            texts.try_map(move |text| match has_bug && text.starts_with('!') {
                true => Err("a bug"),
                false => Ok(text.trim_start_matches('!').to_owned()),
            })
        });
        app.run_to_end_on(&self.cluster).await.unwrap();
        settle(&self.cluster).await;
    }

    async fn send(&self, topic: &str, rows: &[&str]) {
        send(&self.cluster, topic, rows).await;
    }

    async fn output(&self) -> String {
        rows(&self.cluster, "out").await
    }
}

type Texts = Stream<String, String>;
type Read<'a> = &'a dyn Fn(&str) -> Texts;

const COMPACTED_OUT: &str = "out -c cleanup.policy=compact";

fn copies(read: Read<'_>) {
    read("in").to(&Topic::text("out"));
}

fn merges(read: Read<'_>) {
    let both = read("in").merge(&read("more")).named("both");
    both.to(&Topic::text("out"));
}

/// Adds up all numbers. For a 0 it fails after the `key_by`, so in a moved topic.
fn adds(read: Read<'_>) {
    let number = |text: &String| text.parse::<std::num::NonZeroU32>().unwrap().get();
    let all = read("in").key_by(|_| "all".to_owned());
    all.aggregate(sum(number)).to(&Topic::json("out"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_stays_if_another_partition_has_its_key() {
    let stage = Stage::with(&["table -p 1 -c cleanup.policy=compact"]).await;
    let (cluster, address) = (&stage.cluster, stage.broker.address());
    stage.send("table", &["a=!old", "b=!old", "c=!only"]).await;
    copy(cluster, "table", true).await;
    stage.ask("topic add-partitions table -p 4 --force");
    // The first client does not know the new partitions yet.
    let later = Client::connect(address).await.unwrap();
    let producer = later.producer().build().unwrap();
    let newer = |key, partition| Record::to("table").partition(partition).key::<str>(key);
    for row in [newer("a", 3), newer("b", 2)] {
        drop(producer.send(row.value("new")).await.unwrap());
    }
    producer.close().await.unwrap();
    copy(cluster, "table", true).await;

    let (counts, told) = stage.ask("app dead table --replay");
    assert_eq!(counts, json!({"replayed": 1, "replaced": 0, "skipped": 2}));
    let note = "skipped 2 records (table/0@0, table/0@1): another partition";
    assert!(told.starts_with(note), "{told}");
    settle(cluster).await;
    copy(cluster, "table", false).await;
    assert_eq!(rows(cluster, "table-copy").await, "a=new b=new c=!only");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_was_trimmed_is_not_said_to_have_a_newer_one() {
    let stage = Stage::with(&["table"]).await;
    stage.send("table", &["a=!only"]).await;
    copy(&stage.cluster, "table", true).await;
    stage.ask("topic trim table --before end");
    let (_, told) = stage.ask("app dead table --replay");
    let note = "skipped 1 record (table/0@0): the input no longer has the record";
    assert!(told.starts_with(note), "{told}");
    assert_eq!(replay(stage.broker.address(), "table"), [0, 0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_overwrites_no_newer_row_of_a_compacted_output() {
    let stage = Stage::with(&["in", "more", COMPACTED_OUT]).await;
    stage
        .send("in", &["a=!old", "b=!only", "c=!old", "a=new"])
        .await;
    stage.send("more", &["c=new"]).await;
    stage.run(true, merges).await;
    let notes = [
        "skipped 1 record (in/0@0): the key has a newer record",
        "skipped 1 record (in/0@2): another partition or input has a record of the key",
    ];
    stage.replay([1, 1, 1], &notes).await;
    stage.run(false, merges).await;
    assert_eq!(stage.output().await, "a=new b=only c=new");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_overwrites_no_row_of_a_compacted_output_under_another_key() {
    let stage = Stage::with(&["in", COMPACTED_OUT]).await;
    let rekeys = |read: Read<'_>| {
        let all = read("in").key_by(|_| "all".to_owned()).named("all");
        all.to(&Topic::text("out"));
    };
    stage.send("in", &["a=!old", "b=new"]).await;
    stage.run(true, rekeys).await;
    let note = "skipped 1 record (in/0@0): the record could overwrite newer rows";
    stage.replay([0, 0, 1], &[note]).await;
    stage.run(false, rekeys).await;
    assert_eq!(stage.output().await, "all=new");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_bypasses_an_aggregate_overwrites_no_newer_row() {
    let stage = Stage::with(&["in", COMPACTED_OUT]).await;
    let alarms = |read: Read<'_>| {
        let events = read("in");
        let counts = events.count().changes();
        let alarms = counts.flat_map(|count| (count > Some(9)).then(|| "alarm".to_owned()));
        events.merge(&alarms).to(&Topic::text("out"));
    };
    stage.send("in", &["a=!old", "a=new"]).await;
    stage.run(true, alarms).await;
    let note = "skipped 1 record (in/0@0): the key has a newer record";
    stage.replay([0, 1, 0], &[note]).await;
    stage.run(false, alarms).await;
    assert_eq!(stage.output().await, "a=new");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_overwrites_no_row_whose_key_another_writer_has_computed() {
    let stage = Stage::with(&["in", "more", COMPACTED_OUT]).await;
    let both = |read: Read<'_>| {
        copies(read);
        let rekeyed = read("more").key_by(|_| "a".to_owned());
        rekeyed.to(&Topic::text("out"));
    };
    stage.send("in", &["a=!old"]).await;
    stage.send("more", &["b=new"]).await;
    stage.run(true, both).await;
    let note = "skipped 1 record (in/0@0): the record could overwrite newer rows";
    stage.replay([0, 0, 1], &[note]).await;
    stage.run(false, both).await;
    assert_eq!(stage.output().await, "a=new");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_overwrites_no_row_whose_record_has_expired_in_another_input() {
    let stage = Stage::with(&["in", "more", COMPACTED_OUT]).await;
    stage.send("in", &["a=!old"]).await;
    stage.send("more", &["a=new"]).await;
    stage.run(true, merges).await;
    stage.ask("topic trim more --before end");
    let note = "skipped 1 record (in/0@0): another input does not reach back to that time";
    stage.replay([0, 0, 1], &[note]).await;
    stage.run(false, merges).await;
    assert_eq!(stage.output().await, "a=new");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_overwrites_no_row_of_an_output_that_each_copy_holds() {
    let stage = Stage::with(&["in", "out"]).await;
    stage.send("in", &["a=!old", "a=new"]).await;
    let (app, out) = (App::new("app").state(Backend::Memory), Topic::text("out"));
    let texts: Texts = app.stream(&Topic::text("in"));
    let fails = |text: String| {
        text.strip_prefix('!')
            .map_or(Ok(text.clone()), |_| Err("a bug"))
    };
    texts.try_map(fails).to(&out);
    let _held = app.table_everywhere(&out);
    app.run_to_end_on(&stage.cluster).await.unwrap();
    settle(&stage.cluster).await;
    let note = "skipped 1 record (in/0@0): the key has a newer record";
    stage.replay([0, 1, 0], &[note]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_event_goes_back_to_an_aggregate_with_a_compacted_output() {
    let stage = Stage::with(&["in", COMPACTED_OUT]).await;
    stage.send("in", &["a=!1", "a=10"]).await;
    stage.run(true, adds).await;
    stage.replay([1, 0, 0], &[]).await;
    stage.run(false, adds).await;
    assert_eq!(stage.output().await, "all=11");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_branch_to_a_plain_topic_withholds_no_event_from_an_aggregate() {
    let stage = Stage::with(&["in", "more", COMPACTED_OUT]).await;
    let branches = |read: Read<'_>| {
        let events = read("in");
        events.to(&Topic::text("more"));
        events.count().to(&Topic::json("out"));
    };
    stage.send("in", &["a=!old", "a=new"]).await;
    stage.run(true, branches).await;
    stage.replay([1, 0, 0], &[]).await;
    stage.run(false, branches).await;
    assert_eq!(stage.output().await, "a=2");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_result_of_an_aggregate_overwrites_no_row_of_another_writer() {
    let stage = Stage::with(&["in", "more", COMPACTED_OUT]).await;
    let both = |read: Read<'_>| {
        read("in").count().to(&Topic::json("out"));
        read("more").to(&Topic::text("out"));
    };
    stage.send("in", &["a=!old"]).await;
    stage.send("more", &["a=new"]).await;
    stage.run(true, both).await;
    stage
        .replay([0, 0, 1], &["skipped 1 record (in/0@0)"])
        .await;
    stage.run(false, both).await;
    assert_eq!(stage.output().await, "a=new");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_or_join_gets_a_warning_and_keeps_its_result_in_a_compacted_output() {
    const DAY: Duration = Duration::from_hours(24);
    let windows: fn(Read<'_>) = |read| {
        let counts = read("in").window(Tumbling::of(DAY)).count();
        counts.to(&Topic::json("out"));
    };
    let joins: fn(Read<'_>) = |read| {
        let pairs = read("in").join(&read("more"), Within::around(DAY));
        pairs.left(|left, _| left.clone()).to(&Topic::text("out"));
    };
    for program in [windows, joins] {
        let stage = Stage::with(&["in", "more", "out"]).await;
        stage.send("in", &["a=1", "a=!2"]).await;
        stage.run(true, program).await;
        let warning = "warning: 1 record went to a window, join or pattern";
        stage.replay([1, 0, 0], &[warning]).await;

        stage.ask("topic alter out -c cleanup.policy=compact");
        // The record fails again.
        stage.run(true, program).await;
        let results = stage.output().await;
        let note = "skipped 1 record (in/0@1): an old result of a window";
        stage.replay([0, 0, 1], &[note]).await;
        stage.run(false, program).await;
        assert_eq!(stage.output().await, results);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_goes_back_only_if_deduplicate_has_not_seen_it() {
    let firsts = |read: Read<'_>| {
        let firsts = read("in").deduplicate(Duration::from_hours(1));
        let numbers = firsts.try_map(|text| text.parse::<u32>());
        numbers.named("parse").to(&Topic::json("out"));
    };
    let stage = Stage::with(&["in", "out"]).await;
    stage.send("in", &["a=!1", "b=two"]).await;
    stage.run(true, firsts).await;
    let note = "skipped 1 record (in/0@1): a stateful operator before the failure";
    stage.replay([1, 0, 1], &[note]).await;
    stage.run(false, firsts).await;
    assert_eq!(stage.output().await, "a=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_fits_its_input_only_compressed_is_replayed() {
    let stage = Stage::with(&["in -c max.message.bytes=10000"]).await;
    let large = "x".repeat(100_000);
    stage.send("in", &["a=!1"]).await;
    let producer = stage.cluster.producer().compression(Compression::Gzip);
    let (producer, value) = (producer.build().unwrap(), format!("!{large}"));
    let sent = producer.send(Record::to("in").key("b").value(&value)).await;
    sent.unwrap().await.unwrap();
    stage.send("in", &["c=!3"]).await;
    stage.run(true, copies).await;
    stage.replay([3, 0, 0], &[]).await;
    stage.run(false, copies).await;
    assert!(stage.output().await == format!("a=1 b={large} c=3"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_leaves_what_a_reset_has_read_again() {
    let stage = Stage::with(&["in"]).await;
    stage.send("in", &["a=1", "a=!10", "a=0"]).await;
    stage.run(true, adds).await;
    let (_, told) = stage.ask("app reset app --to earliest");
    assert!(!told.contains("warning"), "{told}");
    let early = client(stage.broker.address(), &["app", "dead", "app", "--replay"]).output();
    let early = early.unwrap();
    assert_eq!(early.status.code(), Some(1));
    let told = String::from_utf8(early.stderr).unwrap();
    assert!(told.contains("has not started since its reset"), "{told}");

    // The 0 fails again, and only that failure is replayed.
    stage.run(false, adds).await;
    let note = "skipped 2 records (in/0@1, app-aggregate-moved/0@";
    stage.replay([1, 0, 2], &[note]).await;
    stage.run(false, adds).await;
    assert_eq!(stage.output().await, "all=11");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_a_reset_passes_over_is_replayed_and_counts_once_after_the_next_reset() {
    let stage = Stage::with(&["in"]).await;
    stage.send("in", &["a=1", "a=!10"]).await;
    stage.run(true, adds).await;
    stage.ask("app reset app --to earliest");
    stage.ask("app reset app --to latest");
    stage.run(false, adds).await;
    stage.replay([1, 0, 0], &[]).await;
    stage.run(false, adds).await;
    assert_eq!(stage.output().await, "all=10");
    stage.ask("app reset app --to earliest");
    stage.run(false, adds).await;
    assert_eq!(stage.output().await, "all=11");
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_that_are_not_text_are_also_shown_as_base64() {
    let stage = Stage::with(&["in"]).await;
    let producer = stage.cluster.producer().build().unwrap();
    let sent = producer
        .send(Record::to("in").key(b"\xff").value(b"a\xfe"))
        .await;
    sent.unwrap().await.unwrap();
    stage.send("in", &["k=!text"]).await;
    stage.run(true, copies).await;
    let (dead, _) = stage.ask("app dead app");
    let shown = |at: usize| json!(["value", "key_base64", "value_base64"].map(|of| &dead[at][of]));
    assert_eq!(shown(0), json!(["a\u{fffd}", "/w==", "Yf4="]));
    assert_eq!(shown(1), json!(["!text", null, null]));
}
