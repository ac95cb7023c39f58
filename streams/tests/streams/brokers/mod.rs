//! Apps on real brokers.

mod backfills;
mod bounded_runs;
mod calls;
mod chains;
mod commands;
mod compaction;
mod copies;
mod delivery;
mod determinism;
mod disk;
mod failures;
mod findings;
mod generated;
mod halts;
mod inputs;
mod killable;
mod kills;
mod losses;
mod many_tasks;
mod misplaced;
mod network;
mod old_instances;
mod past;
mod processes;
mod released_state;
mod replays;
mod rescaling;
mod routes;
mod savepoints;
mod stored_format;
mod takeovers;
mod time;
mod time_order;
mod traffic;
mod upgrades;
mod watermarks;
mod young_tables;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_broker::Broker;
use highwater_client::{Client, ConsumedRecord, Consumer, NewTopic, Producer, Record, StartOffset};
use highwater_kit::{PATIENCE, in_time, setting};
use highwater_streams::{App, Backend, Running, Status, Stream, Summary, Time, Topic, at};

async fn until(copy: &mut Running, holds: impl Fn(&Status) -> bool) {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while !holds(&copy.status()) {
        assert!(
            tokio::time::Instant::now() < deadline,
            "{:#?}",
            copy.status()
        );
        if let Ok(ended) = tokio::time::timeout(Duration::from_millis(20), copy.wait()).await {
            panic!("the app ended: {ended:?}");
        }
    }
}

fn runs(tasks: usize) -> impl Fn(&Status) -> bool {
    move |status| {
        status.tasks.len() == tasks
            && status
                .tasks
                .iter()
                .all(|task| task.restore_records_left.is_none())
    }
}

fn app() -> App {
    App::new("app")
        .workers(2)
        .state(Backend::Memory)
        .commit_every(Duration::from_millis(30))
        // Outlasts the pauses of a busy machine, and ends in time for a test that waits for that.
        .session_timeout(PATIENCE / 4)
}

fn words(app: &App) -> Stream<String, String> {
    let second = Duration::from_secs(1);
    let lines = Topic::<(), _>::text("in").max_delay(second);
    let lines = app.stream(&lines.idle_after(second));
    lines
        .flat_map(|line| Vec::from_iter(line.split(' ').map(String::from)))
        .key_by(String::clone)
}

fn word_count(app: App) -> App {
    words(&app).count().to(&Topic::json("out"));
    app
}

/// Its moved topic and its state log hold no watermarks, so their records can be counted.
fn bare_word_count(app: App) -> App {
    let out = Topic::json("out").publish_watermark(false);
    words(&app).count().to(&out);
    app
}

fn pair(record: &ConsumedRecord) -> (String, String) {
    [&record.key, &record.value]
        .map(|bytes| String::from_utf8_lossy(bytes.as_deref().unwrap_or_default()).into_owned())
        .into()
}

/// Sends numbers to `in`, each with its last digit as the key.
async fn send_numbers(producer: &Producer, numbers: Range<u64>) {
    for number in numbers {
        let (key, value) = ((number % 10).to_string(), number.to_string());
        drop(
            producer
                .send(Record::to("in").key(&key).value(&value))
                .await
                .unwrap(),
        );
    }
    producer.flush().await.unwrap();
}

/// Asserts that each number below `count` is there once, and that each key's are in order.
fn assert_numbers(mut found: Vec<u64>, count: u64) {
    let mut expected = Vec::from_iter(0..count);
    found.sort_by_key(|number| number % 10);
    expected.sort_by_key(|number| number % 10);
    assert_eq!(found, expected);
}

/// Brokers with the topic `in`.
struct Cluster {
    brokers: Vec<Broker>,
    client: Client,
    producer: Producer,
}

impl Cluster {
    async fn new(partitions: u32) -> Self {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        Self::of(vec![broker], partitions).await
    }

    async fn of(brokers: Vec<Broker>, partitions: u32) -> Self {
        let addresses = Vec::from_iter(brokers.iter().map(Broker::address));
        Self::at(&addresses.join(","), brokers, partitions).await
    }

    async fn at(addresses: &str, brokers: Vec<Broker>, partitions: u32) -> Self {
        let cluster = Self::connected(addresses, brokers).await;
        cluster.create("in", partitions).await;
        cluster
    }

    /// For a broker that has the topic already.
    async fn joining(broker: Broker) -> Self {
        let address = broker.address().to_owned();
        Self::connected(&address, vec![broker]).await
    }

    async fn connected(addresses: &str, brokers: Vec<Broker>) -> Self {
        let client = Client::connect(addresses).await.unwrap();
        Self {
            producer: client.producer().build().unwrap(),
            brokers,
            client,
        }
    }

    async fn create(&self, topic: &str, partitions: u32) {
        self.client
            .admin()
            .create_topic(NewTopic::new(topic).partitions(partitions))
            .await
            .unwrap();
    }

    async fn send(&self, values: &[&str]) {
        for value in values {
            self.send_to("in", value, value, at("10:00")).await;
        }
    }

    async fn send_to(&self, topic: &str, key: &str, value: &str, time: Time) {
        let record = Record::to(topic)
            .key(key)
            .value(value)
            .timestamp_ms(time.as_millis());
        self.producer.send(record).await.unwrap().await.unwrap();
    }

    async fn start(&self, app: App) -> Running {
        in_time(app.start(&self.client)).await.unwrap()
    }

    async fn run(&self, app: App) -> Summary {
        in_time(app.run_to_end(self.brokers[0].address()))
            .await
            .unwrap()
    }

    async fn catch_up(&self, app: App) -> Summary {
        in_time(app.catch_up_on(&self.client)).await.unwrap()
    }

    async fn assert_refused(&self, app: App, expected: &str) {
        let error = in_time(app.run_to_end_on(&self.client))
            .await
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }

    async fn follow(&self, topic: &str) -> Consumer {
        self.client
            .consumer()
            .topic(topic, StartOffset::Earliest)
            .build()
            .await
            .unwrap()
    }

    /// All committed records, once the transactions that are open have ended.
    async fn records(&self, topic: &str) -> Vec<ConsumedRecord> {
        let admin = self.client.admin();
        for of in admin.topic(topic).await.unwrap().partitions {
            let stable = async || {
                admin
                    .find_offset(topic, of.partition, StartOffset::Latest)
                    .await
                    .unwrap()
                    .offset
            };
            let has_ended = async || stable().await >= of.end;
            highwater_kit::until("the open transactions to end", has_ended).await;
        }
        let (mut consumer, mut records) = (self.follow(topic).await, Vec::new());
        while let Some(record) = in_time(consumer.next_until_end()).await.unwrap() {
            records.push(record);
        }
        records
    }

    async fn table(&self, topic: &str) -> BTreeMap<String, String> {
        let mut table = BTreeMap::from_iter(self.records(topic).await.iter().map(pair));
        table.retain(|_, value| !value.is_empty());
        table
    }

    /// Such as `a=2 b=1`.
    async fn shown(&self, topic: &str) -> String {
        show(&self.table(topic).await)
    }

    async fn await_output(&self, expected: &str) {
        let (mut consumer, mut table) = (self.follow("out").await, BTreeMap::new());
        while show(&table) != expected {
            let Ok(record) = tokio::time::timeout(PATIENCE, consumer.recv()).await else {
                panic!("expected {expected}, and have {table:?}");
            };
            table.extend([pair(&record.unwrap())]);
        }
    }
}

fn show(table: &BTreeMap<String, String>) -> String {
    Vec::from_iter(table.iter().map(|(key, value)| format!("{key}={value}"))).join(" ")
}
