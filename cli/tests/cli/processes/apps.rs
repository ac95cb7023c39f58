//! `highwater app`, on an app that runs in this process.

use std::time::Duration;

use highwater_client::{Client, Record};
use highwater_streams::{App, Backend, Topic, Tumbling, at};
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
    assert_eq!((summary.records, summary.late), (4, 1));

    let running = app("0x").start(&cluster).await.unwrap();
    let mut descriptions = (0..10_000).map(|_| ask("app describe sums"));
    assert!(descriptions.any(|app| app["copies"][0].is_string() && app["tasks"][0].is_object()));
    assert!(refusal(&["app", "reset", "sums", "--to", "latest"]).contains("it is running"));
    assert!(refusal(&["app", "delete", "sums"]).contains("it is running"));
    running.stop().await.unwrap();

    ask("app delete sums");
    let left = cluster.admin().topics().await.unwrap();
    let left = Vec::from_iter(left.into_iter().map(|topic| topic.name));
    assert_eq!(left, ["sums-input", "sums-output"]);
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
        let rows = app.table(&Topic::<String, _>::text("rows"));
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
