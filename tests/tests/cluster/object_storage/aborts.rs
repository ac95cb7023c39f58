//! More aborted transactions in one partition than its state may hold.
//!
//! `HIGHWATER_TEST_ABORTS=300000` runs it with the default of `transactions.max_aborted`.

use std::time::Duration;

use futures::future::join_all;
use highwater_broker::Broker;
use highwater_client::{Client, ConfigChanges, NewTopic, Record, TransactionalProducer};
use highwater_kit::{setting, until};

use crate::cluster::backup::numbers;

/// Aborts from one commit to the next.
const RUN: usize = 20;
/// Producers that work at a time, so that their transactions overlap.
const MOST_PRODUCERS: usize = 200;
/// The value of every aborted record.
const ABORTED: usize = usize::MAX;

/// Stores a number in a transaction, and commits it unless it is [`ABORTED`].
async fn transact(producer: &TransactionalProducer, number: usize) {
    let value = number.to_string();
    // The partition refuses new transactions while its upload is behind.
    until("room for a transaction", async || {
        let transaction = producer.transaction().await.unwrap();
        let delivery = transaction.send(Record::to("t").value(&value)).await;
        let is_stored = delivery.unwrap().await.is_ok();
        match is_stored && number != ABORTED {
            true => transaction.commit().await.unwrap(),
            false => transaction.abort().await.unwrap(),
        }
        is_stored
    })
    .await;
}

/// Commits these numbers, each after a run of aborts.
async fn write(client: &Client, committed: std::ops::Range<usize>) {
    let producers = (committed.len() / 2).clamp(1, MOST_PRODUCERS);
    let work = async |first: usize| {
        let builder = client.producer().linger(Duration::ZERO);
        let producer = builder.transactional(&first.to_string()).await.unwrap();
        for number in committed.clone().skip(first).step_by(producers) {
            for _ in 0..RUN {
                transact(&producer, ABORTED).await;
            }
            transact(&producer, number).await;
        }
    };
    join_all((0..producers).map(work)).await;
    client.admin().await_transactions("t", 0).await.unwrap();
}

async fn assert_committed(client: &Client, count: usize) {
    let mut read = numbers(client, "t").await;
    read.sort_unstable();
    assert_eq!(read, Vec::from_iter(0..count));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_goes_on_past_its_limit_of_aborts_and_no_tier_shows_one() {
    let aborts: usize = setting("HIGHWATER_TEST_ABORTS", 240);
    let [data, bucket] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let builder = Broker::builder().data_dir(data.path()).configure(|config| {
        config.remote.url = bucket.path().to_str().unwrap().to_owned();
        (config.remote.enable_by_default, config.remote.check_ms) = (true, 10);
        config.transactions.max_aborted = aborts / 6 * 5;
        (config.storage.reserve_bytes, config.storage.min_free_bytes) = (0, 0);
        config.storage.journal_file_bytes = 1 << 20;
    });
    let broker = builder.start().await.unwrap();
    let client = Client::connect(broker.address()).await.unwrap();
    let (admin, commits) = (client.admin(), aborts / RUN);
    let topic = NewTopic::new("t").partitions(1);
    admin.create_topic(topic).await.unwrap();

    // The disk has all records, and only the chunks know the older aborts.
    write(&client, 0..commits).await;
    assert_committed(&client, commits).await;
    let end = admin.high_watermark("t", 0).await.unwrap();
    assert!(end.0 >= 2 * aborts as u64, "a record and a marker each");

    let evicting = ConfigChanges::new().set("local.retention.ms", 0);
    admin.alter_topic("t", evicting).await.unwrap();
    until("the eviction", async || {
        let remote = admin.topic("t").await.unwrap().partitions[0].remote;
        remote.is_some_and(|it| it.local_start >= end)
    })
    .await;
    let keeping = ConfigChanges::new().unset("local.retention.ms");
    admin.alter_topic("t", keeping).await.unwrap();
    write(&client, commits..commits + 1).await;
    assert_committed(&client, commits + 1).await;
    drop((admin, client));
    broker.shutdown().await;
}
