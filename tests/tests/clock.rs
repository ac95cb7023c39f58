//! Expiry by age, with clocks that are wrong and records that carry old times.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_broker::{Broker, BrokerBuilder, Clock};
use highwater_client::{Client, NewTopic, Record, StartOffset};
use highwater_kit::embedded::start_brokers;
use highwater_kit::{PATIENCE, eventually, in_time, until};
use highwater_proto::v1;
use highwater_storage::fs::{Fs, MemoryFs};
use highwater_tests::workload::api::Api;
use v1::cluster_service_client::ClusterServiceClient;

const MINUTE_MS: u32 = 60_000;
const HOUR_MS: u32 = 60 * MINUTE_MS;
const DAY_MS: u32 = 24 * HOUR_MS;
const MONTH_MS: i64 = 30 * DAY_MS as i64;

/// A broker in memory that looks at retention all the time.
fn broker(clock: &Clock, fs: &Arc<MemoryFs>) -> BrokerBuilder {
    let fs: Arc<dyn Fs> = Arc::clone(fs) as _;
    Broker::builder()
        .in_memory()
        .file_system(fs)
        .clock(clock.clone())
        .configure(|config| config.upkeep.retention_check_ms = 20)
}

/// A cluster of three, each with its clock.
async fn cluster(clocks: &[Clock; 3]) -> Vec<Broker> {
    start_brokers(3, |id| {
        // A busy machine must not move leaders.
        broker(&clocks[id as usize - 1], &memory())
            .configure(|config| config.cluster.missed_heartbeats = 15)
    })
    .await
}

fn memory() -> Arc<MemoryFs> {
    Arc::new(MemoryFs::new(256 << 20))
}

async fn client_of(broker: &Broker) -> Client {
    let client = Client::builder().connector(broker.connector());
    client
        .connect(broker.address())
        .await
        .expect("it works in this test")
}

/// Appends records, all with this timestamp.
async fn fill(client: &Client, topic: &str, records: usize, value: &str, timestamp_ms: i64) {
    let producer = client.producer().build().expect("it works in this test");
    for _ in 0..records {
        let record = Record::to(topic).value(value).timestamp_ms(timestamp_ms);
        drop(producer.send(record).await.expect("it works in this test"));
    }
    producer.close().await.expect("it works in this test");
}

async fn log_start(client: &Client, topic: &str) -> u64 {
    let found = client
        .admin()
        .find_offset(topic, 0, StartOffset::Earliest)
        .await;
    found.expect("it works in this test").offset.0
}

/// Waits until the log of partition 0 holds nothing below `least`.
async fn wait_for_log_start(broker: &Broker, topic: &str, least: u64) {
    let Some(below) = least.checked_sub(1) else {
        return;
    };
    let address = broker.address().parse().expect("it works in this test");
    let api = Api::new(address).with_timeout(PATIENCE);
    // It waits for more than there is, and ends when what it asks for is gone.
    let request = v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            partition: Some(v1::TopicPartition {
                topic: topic.to_owned(),
                ..v1::TopicPartition::default()
            }),
            offset: below,
            ..v1::FetchPartition::default()
        }],
        min_bytes: 1 << 20,
        max_bytes: 1 << 20,
        max_wait_ms: 30_000,
        ..v1::FetchRequest::default()
    };
    let gone = async {
        loop {
            let answer = api.fetch(request.clone()).await;
            let fetched = answer.expect("it works in this test").partitions.remove(0);
            if let Some(error) = fetched.error {
                assert_eq!(error.reason, "OFFSET_OUT_OF_RANGE", "{}", error.message);
                return;
            }
        }
    };
    let waited = tokio::time::timeout(PATIENCE, gone).await;
    waited.unwrap_or_else(|_| panic!("{topic} keeps records below {least}"));
}

/// Returns when retention has checked all partitions several times. It watches size-based retention
/// in a separate topic, which needs no clock.
async fn looks_pass(broker: &Broker, topic: &str) {
    let client = client_of(broker).await;
    let witness = NewTopic::new(topic)
        .partitions(1)
        .config("segment.bytes", 64 << 10)
        .config("retention.bytes", 0);
    client
        .admin()
        .create_topic(witness)
        .await
        .expect("it works in this test");
    let value = "x".repeat(40 << 10);
    let producer = client.producer().build().expect("it works in this test");
    for offset in 0..10 {
        // Each fills a segment, and ends the one before.
        let sent = producer.send(Record::to(topic).value(&value)).await;
        sent.expect("it works in this test")
            .await
            .expect("it works in this test");
        wait_for_log_start(broker, topic, offset).await;
    }
    producer.close().await.expect("it works in this test");
}

/// Lets hours pass, after which the log says when the last records were appended.
async fn hours_pass(broker: &Broker, clock: &Clock, topic: &str) {
    clock.pass_ms(4 * HOUR_MS);
    looks_pass(broker, topic).await;
}

fn now_ms() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.expect("it works in this test")
        .as_millis()
        .try_into()
        .expect("it works in this test")
}

/// What `cluster health` says of the broker's clock.
async fn skew(client: &Client) -> Option<String> {
    let described = client
        .admin()
        .cluster()
        .await
        .expect("it works in this test");
    let mut findings = described.findings.into_iter();
    let found = findings.find(|finding| finding.reason == "CLOCK_SKEW");
    found.map(|finding| finding.message)
}

/// Waits until `cluster health` says that the clock is wrong, or no longer does. Findings cannot be
/// watched, so it is asked again.
async fn wait_for_skew(client: &Client, is_wanted: bool) -> String {
    eventually(async || {
        let skew = skew(client).await;
        (skew.is_some() == is_wanted).then(|| skew.unwrap_or_default())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn history_that_is_loaded_stays_for_its_time_from_then_on() {
    let clock = Clock::default();
    let broker = broker(&clock, &memory()).start().await.unwrap();
    let client = client_of(&broker).await;
    let archive = NewTopic::new("archive").partitions(1);
    client.admin().create_topic(archive).await.unwrap();
    fill(&client, "archive", 50, "long ago", now_ms() - MONTH_MS).await;
    // Seconds where milliseconds are meant.
    fill(&client, "archive", 50, "seconds", now_ms() / 1_000).await;
    looks_pass(&broker, "first").await;
    hours_pass(&broker, &clock, "noted").await;
    clock.pass_ms(6 * DAY_MS);
    looks_pass(&broker, "second").await;
    assert_eq!(log_start(&client, "archive").await, 0);
    clock.pass_ms(2 * DAY_MS);
    wait_for_log_start(&broker, "archive", 100).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_jumps_deletes_nothing_and_is_told_of() {
    let clock = Clock::default();
    let broker = broker(&clock, &memory()).start().await.unwrap();
    let client = client_of(&broker).await;
    let topic = NewTopic::new("t").partitions(1);
    client.admin().create_topic(topic).await.unwrap();
    fill(&client, "t", 100, "kept", now_ms()).await;
    looks_pass(&broker, "before").await;
    clock.set_on_ms(MONTH_MS);
    looks_pass(&broker, "meanwhile").await;
    let told = wait_for_skew(&client, true).await;
    assert!(told.contains("30 days ahead"), "{told}");
    assert_eq!(log_start(&client, "t").await, 0);
    clock.set_on_ms(-MONTH_MS);
    wait_for_skew(&client, false).await;
    looks_pass(&broker, "after").await;
    assert_eq!(log_start(&client, "t").await, 0);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_a_month_later_deletes_nothing_for_an_hour() {
    let (clock, memory) = (Clock::default(), memory());
    let first = broker(&clock, &memory).start().await.unwrap();
    let client = client_of(&first).await;
    let topic = NewTopic::new("t").partitions(1);
    client.admin().create_topic(topic).await.unwrap();
    fill(&client, "t", 100, "kept", now_ms()).await;
    hours_pass(&first, &clock, "noted").await;
    drop(client);
    first.shutdown().await;

    clock.set_on_ms(MONTH_MS);
    let second = broker(&clock, &memory).start().await.unwrap();
    let client = client_of(&second).await;
    looks_pass(&second, "after").await;
    clock.pass_ms(50 * MINUTE_MS);
    looks_pass(&second, "later").await;
    assert_eq!(log_start(&client, "t").await, 0);
    // The clock was not reset: it is correct, and the records are old.
    clock.pass_ms(10 * MINUTE_MS);
    wait_for_log_start(&second, "t", 100).await;
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_job_is_delivered_after_a_stop_of_ten_minutes() {
    let (clock, memory) = (Clock::default(), memory());
    let first = broker(&clock, &memory).start().await.unwrap();
    let client = client_of(&first).await;
    let admin = client.admin();
    admin.create_topic(NewTopic::new("t")).await.unwrap();
    let delay = [("queue.delay.ms", "1000")];
    admin.alter_group_configs("g", &delay, &[]).await.unwrap();
    fill(&client, "t", 1, "job", now_ms()).await;
    hours_pass(&first, &clock, "noted").await;
    drop((admin, client));
    first.shutdown().await;

    clock.set_on_ms((10 * MINUTE_MS).into());
    let second = broker(&clock, &memory).start().await.unwrap();
    let client = client_of(&second).await;
    let mut jobs = client.queue("g").topics(["t"]).build().await.unwrap();
    let job = in_time(jobs.recv()).await.unwrap();
    job.accept().await.unwrap();
    jobs.close().await.unwrap();
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_one_of_three_brokers_whose_clock_is_wrong_deletes_and_leads_nothing() {
    let clocks = [(); 3].map(|()| Clock::default());
    let brokers = cluster(&clocks).await;
    let client = Client::connect(brokers[0].address()).await.unwrap();
    let topic = NewTopic::new("t").partitions(3).replication_factor(3);
    client.admin().create_topic(topic).await.unwrap();
    fill(&client, "t", 100, "kept", now_ms()).await;

    clocks[2].set_on_ms(MONTH_MS);
    let wrong = client_of(&brokers[2]).await;
    let told = wait_for_skew(&wrong, true).await;
    assert!(
        told.contains("30 days ahead of that of most brokers"),
        "{told}"
    );
    let address = format!("http://{}", brokers[0].address());
    let endpoint = tonic::transport::Endpoint::from_shared(address).unwrap();
    let mut cluster = ClusterServiceClient::new(endpoint.connect().await.unwrap());
    let topics = vec!["t".to_owned()];
    let changes = cluster.watch_metadata(v1::WatchMetadataRequest { topics });
    let mut changes = changes.await.unwrap().into_inner();
    let leads_nothing = async {
        loop {
            let change = changes.message().await.unwrap().expect("the watch goes on");
            let topics = change.metadata.unwrap_or_default().topics;
            let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
            if partitions.all(|partition| partition.leader_broker_id.is_some_and(|id| id != 3)) {
                return;
            }
        }
    };
    tokio::time::timeout(PATIENCE, leads_nothing).await.unwrap();
    for partition in 0..3 {
        let admin = client.admin();
        let start = admin
            .find_offset("t", partition, StartOffset::Earliest)
            .await;
        assert_eq!(start.unwrap().offset.0, 0);
    }
    for right in &brokers[..2] {
        assert_eq!(skew(&client_of(right).await).await, None);
    }
    drop((client, wrong));
    join_all(brokers.into_iter().map(Broker::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_is_set_back_refuses_no_records_for_good() {
    let clocks = [(); 3].map(|()| Clock::default());
    let brokers = cluster(&clocks).await;
    let client = Client::connect(brokers[0].address()).await.unwrap();
    let topic = NewTopic::new("t").partitions(3).replication_factor(3);
    client.admin().create_topic(topic).await.unwrap();
    fill(&client, "t", 100, "before", now_ms()).await;

    // To the one that leads a partition, records of this moment come from too far in the future.
    clocks[2].set_on_ms(-2 * i64::from(HOUR_MS));
    let producer = client.producer().build().unwrap();
    for number in 0..30 {
        let record = Record::to("t").partition(number % 3).value("after");
        let delivery = producer.send(record.timestamp_ms(now_ms())).await.unwrap();
        delivery.await.unwrap();
    }
    drop((client, producer));
    join_all(brokers.into_iter().map(Broker::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_time_of_day_ends_no_transaction() {
    let clock = Clock::default();
    let broker = broker(&clock, &memory()).start().await.unwrap();
    let client = client_of(&broker).await;
    let (admin, topic) = (client.admin(), NewTopic::new("t").partitions(1));
    admin.create_topic(topic).await.unwrap();
    let producer = async |id, timeout| {
        let producer = client.producer().transaction_timeout(timeout);
        producer.transactional(id).await.unwrap()
    };
    let long = producer("long", Duration::from_mins(4)).await;
    let short = producer("short", Duration::from_millis(300)).await;
    let open = long.transaction().await.unwrap();
    let sent = open.send(Record::to("t").value("kept")).await;
    sent.unwrap().await.unwrap();

    // Too little to be doubted, as between the clocks of two leaders.
    clock.set_on_ms(i64::from(4 * MINUTE_MS + 10_000));
    let witness = short.transaction().await.unwrap();
    let sent = witness.send(Record::to("t").value("aborted")).await;
    drop(sent.unwrap().await);
    let is_over = async || admin.open_transactions().await.unwrap().len() < 2;
    until("the short timeout", is_over).await;
    open.commit().await.unwrap();
    broker.shutdown().await;
}
