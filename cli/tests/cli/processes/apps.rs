//! `highwater app`, on an app that runs in this process.

mod questions;
mod replay;
mod savepoints;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client::{Client, Record, StartOffset};
use highwater_streams::aggregate::sum;
use highwater_streams::{App, Backend, Topic, Tumbling, at};
use highwater_streams_plan::headers;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use super::{client, run};
use crate::support::DevBroker;

/// Counts numbers by the minute. The first version of the program cannot read `0x` numbers.
fn app(radix_prefix: &'static str) -> App {
    let app = App::new("sums").workers(1).state(Backend::Memory);
    app.stream(&Topic::<String, _>::text("sums-input"))
        .try_map(move |text| text.trim_start_matches(radix_prefix).parse::<u32>())
        .window(Tumbling::of(Duration::from_mins(1)))
        .count()
        .to(&Topic::json("sums-output"));
    app
}

#[tokio::test(flavor = "multi_thread")]
async fn an_app_is_inspected_replayed_reset_and_deleted() {
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let ask = |line: &str| -> Value {
        let words = Vec::from_iter(line.split(' ').chain(["--format", "json"]));
        serde_json::from_slice(&run(address, &words).stdout).unwrap()
    };
    let refusal = |words: &[&str]| {
        let output = client(address, words).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    ask("topic create sums-input");
    let cluster = Client::connect(address).await.unwrap();
    let producer = cluster.producer().build().unwrap();
    for (value, time) in [("1", "10:05"), ("2", "10:00"), ("0x3", "10:06")] {
        let record = Record::to("sums-input").key("k").value(value);
        drop(
            producer
                .send(record.timestamp_ms(at(time).as_millis()))
                .await
                .unwrap(),
        );
    }
    producer.close().await.unwrap();
    app("+").run_to_end_on(&cluster).await.unwrap();

    // An app with an unreadable plan hides no other app.
    ask("topic create broken-plan -c owner=broken -c cleanup.policy=compact");
    write_broken_plan(&cluster, address).await;
    assert_eq!(
        ask("app list"),
        json!([{"app": "sums", "copies": 0, "stages": 1, "tasks": 1}])
    );
    assert_eq!(ask("app late sums")[0]["reason"], "window_closed");
    let dead = &ask("app dead sums")[0];
    assert_eq!(
        (&dead["value"], &dead["from"]["offset"]),
        (&json!("0x3"), &json!(2))
    );

    for line in [
        "group seek sums --to start",
        "group seek sums --to 1 --dry-run",
        "group offset-delete sums sums-input",
        "group delete sums",
    ] {
        let said = refusal(&Vec::from_iter(line.split(' ')));
        assert!(said.contains("highwater app reset sums"), "{line}: {said}");
    }
    let forced = &ask("group seek sums --to 1 --dry-run --override-owner")[0];
    assert_eq!([&forced["from"], &forced["to"]], [3, 1]);

    for replayed in [1, 0] {
        assert_eq!(ask("app dead sums --replay")["replayed"], replayed);
    }
    let summary = app("0x").run_to_end_on(&cluster).await.unwrap();
    assert_eq!((summary.records, summary.dead), (1, 0));

    for _ in 0..2 {
        let start = json!([{"topic": "sums-input", "partition": 0, "offset": 0}]);
        assert_eq!(ask("app reset sums --to earliest"), start);
    }
    let summary = app("0x").run_to_end_on(&cluster).await.unwrap();
    assert_eq!((summary.records, summary.late), (3, 1));

    let running = app("0x").start(&cluster).await.unwrap();
    let mut descriptions = (0..10_000).map(|_| ask("app describe sums"));
    assert!(descriptions.any(|app| app["copies"][0].is_string() && app["tasks"][0].is_object()));
    assert!(refusal(&["app", "reset", "sums", "--to", "latest"]).contains("it is running"));
    assert!(refusal(&["app", "delete", "sums"]).contains("it is running"));
    running.stop().await.unwrap();

    ask("app delete sums");
    let left = cluster.admin().topics().await.unwrap();
    let left = Vec::from_iter(left.into_iter().map(|topic| topic.name));
    assert_eq!(left, ["broken-plan", "sums-input", "sums-output"]);
    assert!(refusal(&["app", "describe", "sums"]).contains("no app of this name"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_to_the_end_skips_events_but_no_rows_of_a_table() {
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    let producer = cluster.producer().build().unwrap();
    for topic in ["events", "rows"] {
        run(address, &["topic", "create", topic]);
        let sent = producer.send(Record::to(topic).key("k").value("v")).await;
        sent.unwrap().await.unwrap();
    }
    let records_read = async || {
        let app = App::new("lookup").workers(1).state(Backend::Memory);
        let rows = app.table(&Topic::<String, _>::text("rows").starts_empty());
        app.stream(&Topic::<String, _>::text("events"))
            .with_table(&rows, |_, row| row.cloned())
            .to(&Topic::json("found"));
        app.run_to_end_on(&cluster).await.unwrap().records
    };
    assert_eq!(records_read().await, 2);
    for _ in 0..2 {
        run(address, &["app", "reset", "lookup", "--to", "latest"]);
    }
    assert_eq!(records_read().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_lookup_gets_its_rows_after_a_seek_past_deleted_events() {
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    let program = |looks_up: bool| {
        let app = App::new("lookup").workers(1).state(Backend::Memory);
        let rows = app.table(&Topic::<String, _>::text("rows").starts_empty());
        let events = app.stream(&Topic::<String, _>::text("events"));
        let events = events.with_table(&rows, |event, _| Some(event));
        if looks_up {
            let found = events.with_table(&rows, |_, row| Some(row.is_some()));
            found.named("second").to(&Topic::json("found"));
        }
        app
    };
    for topic in ["events", "rows"] {
        run(address, &["topic", "create", topic]);
        send(&cluster, topic, &["k=v"]).await;
    }
    program(false).run_to_end_on(&cluster).await.unwrap();
    send(&cluster, "events", &["k=lost"]).await;
    let admin = cluster.admin();
    admin.trim_partition("events", 0, None).await.unwrap();
    program(true).run_to_end_on(&cluster).await.unwrap_err();
    run(address, &["group", "seek", "lookup", "--to", "end"]);
    send(&cluster, "events", &["k=v"]).await;
    program(true).run_to_end_on(&cluster).await.unwrap();
    let found = run(address, &["consume", "found", "-o", "start", "-e"]);
    assert_eq!(String::from_utf8(found.stdout).unwrap(), "true\n");
}

/// Runs `app dead APP --replay`, and returns how many were replayed, replaced and skipped.
fn replay(address: &str, app: &str) -> [u64; 3] {
    let words = ["app", "dead", app, "--replay", "--format", "json"];
    let counts: Value = serde_json::from_slice(&run(address, &words).stdout).unwrap();
    ["replayed", "replaced", "skipped"].map(|field| counts[field].as_u64().unwrap())
}

/// Sends `KEY=VALUE`, or only a key for a null value.
async fn send(cluster: &Client, topic: &str, rows: &[&str]) {
    let producer = cluster.producer().build().unwrap();
    for row in rows {
        let record = match row.split_once('=') {
            Some((key, value)) => Record::to(topic).key(key).value(value),
            None => Record::to(topic).key(row),
        };
        drop(producer.send(record).await.unwrap());
    }
    producer.close().await.unwrap();
}

/// The last value of each key, as `send` takes them.
async fn rows(cluster: &Client, topic: &str) -> String {
    let reader = cluster.consumer().topic(topic, StartOffset::Earliest);
    let (mut reader, mut rows) = (reader.build().await.unwrap(), BTreeMap::new());
    settle(cluster).await;
    while let Some(record) = reader.next_until_end().await.unwrap() {
        let [key, value] = [record.key, record.value]
            .map(|bytes| String::from_utf8(bytes.unwrap_or_default().to_vec()).unwrap());
        rows.insert(key, value);
    }
    Vec::from_iter(rows.iter().map(|(key, value)| format!("{key}={value}"))).join(" ")
}

/// Waits until all partitions know the outcome of their transactions.
async fn settle(cluster: &Client) {
    let admin = cluster.admin();
    highwater_kit::until("all transactions to end", async || {
        admin.open_transactions().await.unwrap().is_empty()
    })
    .await;
}

/// Copies the topic `name` to `NAME-copy`. The first version fails for values that begin with `!`.
async fn copy(cluster: &Client, name: &str, has_bug: bool) {
    let app = App::new(name).workers(1).state(Backend::Memory);
    let (input, output) = (Topic::<String, _>::text(name), format!("{name}-copy"));
    let check = move |value: &String| {
        assert!(!has_bug || !value.starts_with('!'), "a bug");
        value.clone()
    };
    let output = Topic::text(&output);
    match name {
        "table" => app.table(&input).map(move |_, row| check(row)).to(&output),
        "latest" => app
            .stream(&input)
            .map(move |row| check(&row))
            .latest()
            .to(&output),
        _ => app.stream(&input).map(move |row| check(&row)).to(&output),
    }
    app.run_to_end_on(cluster).await.unwrap();
    settle(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_overwrites_no_newer_row() {
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    for (name, policy, counts) in [
        ("table", "delete", [2, 2, 0]),
        ("latest", "delete", [2, 3, 0]),
        ("compacted", "compact", [2, 3, 0]),
    ] {
        let policy = format!("cleanup.policy={policy}");
        run(address, &["topic", "create", name, "-c", &policy]);
        let sent = ["a=!old", "b=!only", "c", "d=!1", "a=new", "c=back", "d=!2"];
        send(&cluster, name, &sent).await;
        copy(&cluster, name, true).await;
        assert_eq!(replay(address, name), counts, "{name}");
        assert_eq!(replay(address, name), [0, 0, 0], "{name}");
        settle(&cluster).await;
        copy(&cluster, name, false).await;
        let copied = rows(&cluster, &format!("{name}-copy")).await;
        assert_eq!(copied, "a=new b=!only c=back d=!2");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_does_not_overwrite_a_row_that_is_not_committed_yet() {
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    run(address, &["topic", "create", "table"]);
    send(&cluster, "table", &["a=!old"]).await;
    copy(&cluster, "table", true).await;

    let other = cluster.producer().transactional("other").await.unwrap();
    let open = other.transaction().await.unwrap();
    let sent = open.send(Record::to("table").key("a").value("new")).await;
    sent.unwrap().await.unwrap();
    assert_eq!(replay(address, "table"), [1, 0, 0]);
    open.commit().await.unwrap();
    settle(&cluster).await;
    copy(&cluster, "table", false).await;
    assert_eq!(rows(&cluster, "table-copy").await, "a=new");
    assert_eq!(replay(address, "table"), [0, 1, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_fails_after_a_key_by_is_shown_and_replayed() {
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    run(address, &["topic", "create", "amounts"]);
    send(&cluster, "amounts", &["a=1", "b=0x2", "c=4"]).await;
    let total = async |radix_prefix: &'static str| {
        let app = App::new("total").workers(1).state(Backend::Memory);
        let number =
            move |text: &String| -> u32 { text.trim_start_matches(radix_prefix).parse().unwrap() };
        app.stream(&Topic::<String, _>::text("amounts"))
            .key_by(|_| "all".to_owned())
            .aggregate(sum(number))
            .to(&Topic::json("sum"));
        app.run_to_end_on(&cluster).await.unwrap();
        rows(&cluster, "sum").await
    };
    assert_eq!(total("+").await, "all=5");
    let dead = run(address, &["app", "dead", "total", "--format", "json"]);
    let dead: Value = serde_json::from_slice(&dead.stdout).unwrap();
    assert_eq!(dead[0]["value"], "\"0x2\"");
    assert_eq!(replay(address, "total"), [1, 0, 0]);
    settle(&cluster).await;
    assert_eq!(total("0x").await, "all=7");
}

/// A value whose JSON shows only its beginning.
#[derive(Clone, Serialize, Deserialize)]
struct Scan(#[serde(serialize_with = "abridged")] String);

fn abridged<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    let shown = match serializer.is_human_readable() {
        true => &text[..text.len().min(32 << 10)],
        false => text,
    };
    serializer.serialize_str(shown)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_record_that_is_too_large_with_its_json_is_kept_without_it_and_replayed() {
    // The dead topic takes 8 MiB, so there is room for half of the JSON.
    const LARGE: usize = (8 << 20) - (16 << 10);
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    run(address, &["topic", "create", "sizes", "-p", "1"]);
    send(&cluster, "sizes", &["a=1", &format!("b={LARGE}"), "c=2"]).await;
    let total = async |has_bug: bool| {
        let app = App::new("scans").workers(1).state(Backend::Memory);
        let size = move |scan: &Scan| {
            assert!(!has_bug || scan.0.len() == 1, "a bug");
            scan.0.len() as u64
        };
        app.stream(&Topic::<String, _>::text("sizes"))
            .map(|size| Scan("x".repeat(size.parse().unwrap())))
            .key_by(|_| "all".to_owned())
            .aggregate(sum(size))
            .to(&Topic::json("sum"));
        app.run_to_end_on(&cluster).await.unwrap();
        rows(&cluster, "sum").await
    };
    assert_eq!(total(true).await, "all=1");

    let dead = cluster
        .consumer()
        .topic("scans-dead", StartOffset::Earliest);
    let (mut dead, mut found) = (dead.build().await.unwrap(), Vec::new());
    while let Some(record) = dead.next_until_end().await.unwrap() {
        let json = record.headers.iter().find(|one| one.key == headers::JSON);
        let is_large = record.value.unwrap().len() > LARGE;
        found.push((is_large, json.and_then(|header| header.value)));
    }
    assert_eq!(found, [(true, None), (false, Some("\"xx\"".into()))]);

    assert_eq!(replay(address, "scans"), [2, 0, 0]);
    settle(&cluster).await;
    assert_eq!(total(false).await, format!("all={}", LARGE + 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_skips_what_would_overwrite_a_row_under_another_key() {
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    run(address, &["topic", "create", "readings"]);
    send(&cluster, "readings", &["a=!old", "b=new"]).await;
    let newest = async |has_bug: bool| {
        let app = App::new("newest").workers(1).state(Backend::Memory);
        app.stream(&Topic::<String, _>::text("readings"))
            .try_map(move |text| match has_bug && text.starts_with('!') {
                true => Err("a bug"),
                false => Ok(text),
            })
            .key_by(|_| "all".to_owned())
            .latest()
            .to(&Topic::text("last"));
        app.run_to_end_on(&cluster).await.unwrap();
        rows(&cluster, "last").await
    };
    assert_eq!(newest(true).await, "all=new");
    let words = ["app", "dead", "newest", "--replay", "--format", "json"];
    let output = run(address, &words);
    assert_eq!(
        serde_json::from_slice::<Value>(&output.stdout).unwrap(),
        json!({"replayed": 0, "replaced": 0, "skipped": 1})
    );
    let told = String::from_utf8(output.stderr).unwrap();
    assert!(told.contains("could overwrite newer rows"), "{told}");
    settle(&cluster).await;
    assert_eq!(newest(false).await, "all=new");
}

#[tokio::test(flavor = "multi_thread")]
async fn replayed_records_that_fail_again_do_not_end_the_app() {
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    run(address, &["topic", "create", "lines"]);
    send(&cluster, "lines", &["a=!", "b=fine", "c=!"]).await;
    let copy = async || {
        let app = App::new("strict").workers(1).state(Backend::Memory);
        let app = app.max_dead_per_thousand(2);
        app.stream(&Topic::<String, _>::text("lines"))
            .try_map(|text| (text != "!").then_some(text).ok_or("a bug"))
            .to(&Topic::<String, _>::text("fine"));
        app.run_to_end_on(&cluster).await.unwrap();
    };
    copy().await;
    for _ in 0..2 {
        assert_eq!(replay(address, "strict"), [2, 0, 0]);
        settle(&cluster).await;
        copy().await;
    }
}

/// Gives the app `broken` a plan that cannot be read, and checks that `app list` says so.
async fn write_broken_plan(cluster: &Client, address: &str) {
    let forger = cluster.producer().override_owner().build().unwrap();
    let plan = Record::to("broken-plan")
        .key("plan")
        .value(r#"{"version":1,"stages":7}"#);
    forger.send(plan).await.unwrap().await.unwrap();
    let listed = client(address, &["app", "list"]).output().unwrap();
    let notes = String::from_utf8(listed.stderr).unwrap();
    assert!(notes.contains("app broken is not listed"), "{notes}");
}
