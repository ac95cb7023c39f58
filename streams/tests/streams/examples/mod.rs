//! The examples give the results in docs/build/streams-examples.md, in the driver and on a broker.

mod browser;
#[path = "../../../examples/checkout.rs"]
#[expect(dead_code, reason = "its `main` uses a fixed address")]
mod checkout;
#[path = "../../../examples/dashboard/app.rs"]
mod dashboard;
#[path = "../../../examples/fraud/app.rs"]
mod fraud;
#[path = "../../../examples/iot/app.rs"]
mod iot;
#[path = "../../../examples/logs/app.rs"]
mod logs;
mod nexmark;
mod programs;
#[path = "../../../examples/recommend/app.rs"]
mod recommend;

use std::collections::BTreeMap;

use highwater_broker::Broker;
use highwater_client::{Client, StartOffset};
use highwater_streams::{App, Backend, TestDriver, Topic, Windowed, at};
use serde_json::json;

use crate::support::{Event, feed};

const PAGE: &str = include_str!("../../../../docs/build/streams-examples.md");

type Rows = Vec<(String, String)>;

fn in_driver(driver: &TestDriver, input: impl Iterator<Item = Event>, output: &str) -> Rows {
    for event in input {
        driver
            .input(&Topic::text(event.topic))
            .send(event.key, event.value, event.time);
    }
    driver.finish();
    driver.output(&Topic::text(output)).take()
}

/// A broker on which an app has run to its end.
struct Finished {
    _broker: Broker,
    client: Client,
}

impl Finished {
    async fn run(app: App, input: impl Iterator<Item = Event>) -> Self {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        feed(&client, input).await.unwrap();
        app.state(Backend::Memory)
            .run_to_end_on(&client)
            .await
            .unwrap();
        Self {
            _broker: broker,
            client,
        }
    }

    async fn rows(&self, topic: &str) -> Rows {
        let consumer = self.client.consumer().topic(topic, StartOffset::Earliest);
        let (mut consumer, mut rows) = (consumer.build().await.unwrap(), Rows::new());
        while let Some(record) = consumer.next_until_end().await.unwrap() {
            let row = [record.key, record.value].map(Option::unwrap_or_default);
            rows.push(
                row.map(|bytes| String::from_utf8(bytes.into()).unwrap())
                    .into(),
            );
        }
        rows
    }
}

/// The output in the driver and on a broker.
async fn both<I: Iterator<Item = Event>>(
    app: fn() -> App,
    input: fn() -> I,
    output: &str,
) -> ([Rows; 2], Finished) {
    let finished = Finished::run(app(), input()).await;
    let rows = [
        in_driver(&app().test(), input(), output),
        finished.rows(output).await,
    ];
    (rows, finished)
}

fn assert_documented(mut rows: Rows) {
    rows.sort();
    let lines = String::from_iter(rows.iter().map(|(key, value)| format!("{key} {value}\n")));
    assert!(
        PAGE.contains(&format!("```text\n{lines}```")),
        "the output is\n{lines}"
    );
}

fn orders_and_payments() -> impl Iterator<Item = Event> {
    let order = |id, time| Event::json("orders", id, json!({"id": id, "cents": 500}), at(time));
    let payment = |order, cents, time| {
        Event::json(
            "payments",
            1,
            json!({"order": order, "cents": cents}),
            at(time),
        )
    };
    [
        order("a", "10:00"),
        order("b", "10:00"),
        order("c", "10:00"),
        payment("a", 500, "10:05"),
        payment("b", 499, "10:10"),
        order("d", "10:20"),
        payment("d", 500, "10:21"),
        payment("c", 500, "10:09"),
    ]
    .into_iter()
}

#[tokio::test]
async fn checkout_tells_paid_from_unpaid_orders_and_keeps_a_late_payment() {
    let (outputs, finished) = both(checkout::checkout, orders_and_payments, "outcomes").await;
    for mut rows in outputs {
        rows.sort();
        let outcomes = [
            ("a", "Paid"),
            ("b", "TooLittle"),
            ("c", "Unpaid"),
            ("d", "Paid"),
        ];
        assert_eq!(
            rows,
            outcomes.map(|(id, outcome)| (id.to_owned(), format!("{outcome:?}")))
        );
    }
    let [(order, _)] = finished.rows("late-payments").await.try_into().unwrap();
    assert_eq!(order, "c");
}

#[tokio::test]
async fn fraud_finds_a_probe_and_a_missing_confirmation() {
    let (outputs, _) = both(fraud::app, fraud::input, "alerts").await;
    outputs.into_iter().for_each(assert_documented);
}

#[tokio::test]
async fn iot_reports_minutes_a_late_reading_and_silence() {
    let (outputs, _) = both(iot::app, iot::input, "sensor-reports").await;
    outputs.into_iter().for_each(assert_documented);
}

#[tokio::test]
async fn logs_counts_errors_and_keeps_what_it_cannot_parse() {
    let (outputs, finished) = both(logs::app, logs::input, "errors-per-minute").await;
    outputs.into_iter().for_each(assert_documented);
    assert_eq!(finished.rows("logs-dead").await.len(), 10);
}

#[tokio::test]
async fn recommend_ranks_items_by_shared_sessions() {
    let (outputs, _) = both(recommend::app, recommend::input, "recommendations").await;
    for changes in outputs {
        assert_documented(BTreeMap::from_iter(changes).into_iter().collect());
    }
}

#[tokio::test]
async fn dashboard_counts_each_view_once_and_draws_the_counts() {
    let (outputs, finished) = both(dashboard::app, dashboard::input, dashboard::COUNTS).await;
    for rows in outputs {
        let windows = rows
            .iter()
            .map(|(_, json)| serde_json::from_str(json).unwrap());
        let finals = windows.filter(|window: &Windowed<u64>| window.is_final);
        let counts = Vec::from_iter(finals.map(|window| window.value));
        assert_eq!((counts.len(), counts.iter().sum::<u64>()), (30, 10_000));
    }
    if let Some(page) = browser::page_with(&finished.client, "10000 views").await {
        assert_eq!(page.matches("<td class=").count(), 30, "{page}");
        assert!(page.contains("<th>/pricing</th>"), "{page}");
    }
}
