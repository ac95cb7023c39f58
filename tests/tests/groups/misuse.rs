//! Every misuse of the client crate ends in an error or an event that names it, never in silence.

use std::future::pending;
use std::time::Duration;

use anyhow::Result;
use futures::future::{LocalBoxFuture, join_all};
use futures::{FutureExt as _, StreamExt as _};
use highwater_client::{
    Client, Error, Event, GroupConsumerBuilder, Offset, ProcessingError, Record, StartOffset,
    TopicPartition,
};
use highwater_kit::wait_on;

use crate::groups::stage::{GROUP, SHORT, Stage, TOPIC};

type Program = fn(&Stage) -> LocalBoxFuture<'_, Result<()>>;

/// Each program with what its error, or an event of its client, must say.
macro_rules! table {
    ($($program:ident => $words:literal,)*) => {
        &[$((stringify!($program), |stage| $program(stage).boxed_local(), $words)),*]
    };
}

const MISUSES: &[(&str, Program, &str)] = table! {
    producer_outlives_its_runtime => "runtime that built it has ended",
    delivery_outlives_its_runtime => "runtime that built it has ended",
    consumer_outlives_its_runtime => "runtime that built it has ended",
    member_outlives_its_runtime => "runtime that built it has ended",
    producer_is_dropped => "with 3 unacknowledged records",
    producer_mistypes_its_topic => "topic ordres does not exist",
    member_mistypes_its_topic => "topics that do not exist: ordres",
    expression_matches_nothing => "no whole topic name matches",
    consumer_has_no_partitions => "no partitions to read",
    instance_id_is_used_twice => "UNRELEASED_INSTANCE_ID",
    member_ignores_a_fatal_error => "assignor",
    member_stops_receiving => "the member was removed",
    handler_fails => "no such customer",
    start_lookup_hangs => "given to `start_at`",
    foreign_partition_is_committed => "partition 7 of topic orders is not assigned",
    value_is_not_json => "of topic orders cannot be decoded",
};

#[tokio::test(flavor = "multi_thread")]
async fn every_misuse_ends_in_an_error_or_an_event() {
    for rows in MISUSES.chunks(6) {
        join_all(rows.iter().map(async |(name, program, words)| {
            let stage = Stage::with_rare_heartbeats(2).await;
            stage.produce(0, &["a"]).await;
            let told = told(&stage.client, words);
            let began_at = std::time::Instant::now();
            tokio::select! {
                () = wait_on(name, told) => {}
                Err(error) = program(&stage) => {
                    assert!(error.to_string().contains(words), "{name}: {error}");
                }
            }
            eprintln!("{name}: told after {:.1?}", began_at.elapsed());
        }))
        .await;
    }
}

/// Waits for a problem with these words, from this call on.
pub(crate) fn told<'a>(client: &Client, words: &'a str) -> impl Future<Output = ()> + use<'a> {
    let is_it = move |event| matches!(event, Event::Problem(it) if it.to_string().contains(words));
    client
        .events()
        .any(move |event| std::future::ready(is_it(event)))
        .map(|found| assert!(found))
}

fn on_another_runtime<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let run = || tokio::runtime::Runtime::new().unwrap().block_on(future);
    std::thread::scope(|scope| scope.spawn(run).join().unwrap())
}

async fn read(group: GroupConsumerBuilder) -> Result<()> {
    let mut member = group.build().await?;
    loop {
        member.recv().await?;
    }
}

async fn producer_outlives_its_runtime(stage: &Stage) -> Result<()> {
    let producer = on_another_runtime(async { stage.client.producer().build() })?;
    producer.send(Record::to(TOPIC)).await?.await?;
    Ok(())
}

async fn delivery_outlives_its_runtime(stage: &Stage) -> Result<()> {
    let producer = stage.client.producer().linger(Duration::from_secs(100));
    let (delivery, _producer) = on_another_runtime(async {
        let producer = producer.build().unwrap();
        (producer.send(Record::to(TOPIC)).await.unwrap(), producer)
    });
    delivery.await?;
    Ok(())
}

async fn consumer_outlives_its_runtime(stage: &Stage) -> Result<()> {
    let consumer = stage.client.consumer().topic(TOPIC, StartOffset::Latest);
    on_another_runtime(consumer.build())?.recv().await?;
    Ok(())
}

async fn member_outlives_its_runtime(stage: &Stage) -> Result<()> {
    on_another_runtime(stage.group().build())?.recv().await?;
    Ok(())
}

async fn producer_is_dropped(stage: &Stage) -> Result<()> {
    let producer = stage
        .client
        .producer()
        .linger(Duration::from_secs(100))
        .build()?;
    for _ in 0..3 {
        drop(producer.send(Record::to(TOPIC)).await?);
    }
    Ok(())
}

async fn producer_mistypes_its_topic(stage: &Stage) -> Result<()> {
    let producer = stage.client.producer().build()?;
    producer.send(Record::to("ordres")).await?.await?;
    Ok(())
}

async fn member_mistypes_its_topic(stage: &Stage) -> Result<()> {
    read(stage.group().topics(["ordres"])).await
}

async fn expression_matches_nothing(stage: &Stage) -> Result<()> {
    read(stage.client.consumer().group(GROUP).topic_regex("ord")).await
}

async fn consumer_has_no_partitions(stage: &Stage) -> Result<()> {
    stage.client.consumer().build().await?.recv().await?;
    Ok(())
}

async fn instance_id_is_used_twice(stage: &Stage) -> Result<()> {
    let member = || read(stage.group().instance_id("worker-1"));
    tokio::try_join!(member(), member()).map(drop)
}

async fn member_ignores_a_fatal_error(stage: &Stage) -> Result<()> {
    let mut member = stage.group().assignor("best").build().await?;
    member.recv().await.unwrap_err();
    member.recv().await?;
    Ok(())
}

async fn member_stops_receiving(stage: &Stage) -> Result<()> {
    let group = stage.group().session_timeout(Duration::from_secs(6));
    let mut member = group.rebalance_timeout(SHORT).build().await?;
    member.recv().await?;
    read(stage.group()).await
}

async fn handler_fails(stage: &Stage) -> Result<()> {
    let mut member = stage.member().await;
    let mut work = member.process_by_key(1, |_| async { anyhow::bail!("no such customer") });
    work.next().await.map_err(ProcessingError::boxed)?;
    Ok(())
}

async fn start_lookup_hangs(stage: &Stage) -> Result<()> {
    read(stage.group().start_at(|_| pending::<Result<_>>())).await
}

async fn foreign_partition_is_committed(stage: &Stage) -> Result<()> {
    let foreign = TopicPartition {
        topic: TOPIC.into(),
        partition: 7,
    };
    let mut member = stage.member().await;
    Ok(member.commit_offsets([(foreign, Offset(0))]).await?)
}

async fn value_is_not_json(stage: &Stage) -> Result<()> {
    stage.client.read_table::<u32>(TOPIC).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_outlives_its_runtime() {
    let stage = Stage::new(1).await;
    let builder = Client::builder().connector(stage.broker.connector());
    let client = on_another_runtime(builder.connect(stage.broker.address())).unwrap();
    client.admin().topic(TOPIC).await.unwrap();
}

#[tokio::test]
async fn a_broker_that_is_away_is_reported_by_all_that_wait_for_it() {
    let stage = Stage::filled(1, &["a"]).await;
    let mut member = stage.member().await;
    member.recv().await.unwrap();
    let producer = stage.client.producer().build().unwrap();
    let words = [
        "cannot be reached",
        "heartbeats fail",
        "the consumer keeps trying",
        "records wait",
    ];
    let reports = words.map(|words| wait_on(words, told(&stage.client, words)));
    stage.broker.shutdown().await;
    drop(producer.send(Record::to(TOPIC)).await.unwrap());
    join_all(reports).await;
    assert!(!stage.client.health().is_ok());
}

#[tokio::test]
async fn a_malformed_address_is_not_taken_for_a_broker_that_is_down() {
    // The connector of a stopped broker refuses every address, and uses no network.
    let broker = Stage::new(1).await.broker;
    let builder = Client::builder().connector(broker.connector());
    broker.shutdown().await;
    for (address, words) in [
        ("", "none is given"),
        (" , ", "none is given"),
        ("127.0.0.1", "has no port; the usual one is 7410"),
        ("[::1]", "has no port"),
        ("a:7410,b", "\"b\" has no port"),
        ("http://127.0.0.1:7410", "without `http://`"),
        (":7410", "has no host"),
        ("a:74100", "from 1 to 65535"),
        ("a:7410 b:7410", "separate addresses by commas"),
        ("::1:7410", "in brackets"),
    ] {
        let error = builder.clone().connect(address).await.unwrap_err();
        assert!(matches!(error, Error::Config { .. }), "{address}: {error}");
        assert!(error.to_string().contains(words), "{address}: {error}");
    }
    let error = builder.connect("[::1]:7410").await.unwrap_err();
    assert!(matches!(error, Error::Connect { .. }), "{error}");
}

#[tokio::test]
async fn a_broker_that_allows_few_streams_is_reported_with_its_setting() {
    let broker = highwater_broker::Broker::builder();
    let broker = broker.configure(|config| config.server.http2.max_concurrent_streams = 1);
    let stage = Stage::of(broker, 1).await;
    let report = told(&stage.client, "server.http2.max_concurrent_streams");
    let consumer = stage.client.consumer().assign(TOPIC, 0, StartOffset::at(0));
    let _consumer = consumer.build().await.unwrap();
    wait_on("the report", report).await;
}
