//! Connections to the broker are cut or carry nothing. `HIGHWATER_STREAMS_CUTS` sets the number of
//! cuts, and `HIGHWATER_SEED` the seed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_broker::Broker;
use highwater_kit::ReservedPort;
use highwater_kit::network::Network;
use highwater_streams::{App, Status, Topic};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Cluster, app, assert_numbers, in_time, pair, runs, send_numbers, setting, until};
use crate::fixture::{minutes, seconds};

/// A broker that its clients reach through a network.
async fn behind_proxy(partitions: u32) -> (Arc<Network>, Cluster) {
    let port = ReservedPort::new();
    let network = Network::new(&[(1, port.address())].into()).unwrap();
    let door = network.door(1).to_string();
    let broker = Broker::builder().in_memory().address(port.address());
    let broker = broker.configure(|config| config.server.client.advertised.clone_from(&door));
    let brokers = vec![broker.start().await.unwrap()];
    (
        Arc::new(network),
        Cluster::at(&door, brokers, partitions).await,
    )
}

/// Repartitions numbers, and writes each with the count of its key so far.
fn counting(app: App, on_number: impl Fn(u64) + Send + Sync + 'static) -> App {
    let numbers = app
        .stream(&Topic::<u64, u64>::json("in"))
        .key_by(|number| number % 10 + 100);
    numbers
        .with_table(&numbers.count(), move |number, count| {
            on_number(number);
            Some((number, *count?))
        })
        .to(&Topic::json("out"));
    app
}

async fn assert_counted_once(cluster: &Cluster, numbers: u64) {
    cluster.run(counting(app(), drop)).await;
    let found = cluster.records("out").await.into_iter().map(|record| {
        let (number, count): (u64, u64) = serde_json::from_str(&pair(&record).1).unwrap();
        assert_eq!(count, number / 10 + 1);
        number
    });
    assert_numbers(found.collect(), numbers);
}

#[tokio::test]
async fn cuts_during_commits_lose_nothing_and_repeat_nothing() {
    const NUMBERS_PER_CUT: u64 = 20;
    let seed = setting("HIGHWATER_SEED", rand::random());
    println!("HIGHWATER_SEED={seed}");
    let (mut random, cuts) = (
        StdRng::seed_from_u64(seed),
        setting("HIGHWATER_STREAMS_CUTS", 8_u64),
    );
    let (proxy, cluster) = behind_proxy(2).await;
    let mut copy = cluster.start(counting(app(), drop)).await;
    until(&mut copy, runs(4)).await;
    let mut output = cluster.follow("out").await;
    for cut in 0..cuts {
        let numbers = cut * NUMBERS_PER_CUT..(cut + 1) * NUMBERS_PER_CUT;
        send_numbers(&cluster.producer, numbers.clone()).await;
        in_time(proxy.break_after(random.random_range(0..16))).await;
        for _ in numbers {
            tokio::select! {
                record = in_time(output.recv()) => drop(record.unwrap()),
                ended = copy.wait() => panic!("the app ended: {ended:?}"),
            }
        }
    }
    copy.stop().await.unwrap();
    assert_counted_once(&cluster, cuts * NUMBERS_PER_CUT).await;
}

#[tokio::test]
async fn a_commit_that_is_held_up_beyond_the_session_counts_once() {
    let (proxy, cluster) = behind_proxy(1).await;
    let (network, stalled) = (Arc::clone(&proxy), Arc::new(std::sync::Once::new()));
    let once = Arc::clone(&stalled);
    let app = counting(app().session_timeout(seconds(3)), move |number| {
        if number == 10 {
            once.call_once(|| network.set_stalled(true));
        }
    });
    send_numbers(&cluster.producer, 0..10).await;
    let mut copy = cluster.start(app).await;
    let mut output = cluster.follow("out").await;
    in_time(output.recv()).await.unwrap();
    tokio::join!(send_numbers(&cluster.producer, 10..20), async {
        until(&mut copy, |status| {
            stalled.is_completed() && status.tasks.is_empty()
        })
        .await;
        proxy.set_stalled(false);
    });
    for _ in 1..20 {
        in_time(output.recv()).await.unwrap();
    }
    copy.stop().await.unwrap();
    assert_counted_once(&cluster, 20).await;
}

#[tokio::test]
async fn processing_stops_while_the_output_takes_nothing() {
    const RECORDS: u64 = 5000;
    let (proxy, cluster) = behind_proxy(1).await;
    send_numbers(&cluster.producer, 0..RECORDS).await;
    // Only the size of the results makes this app commit.
    let app = app().commit_every(minutes(60)).session_timeout(minutes(2));
    let processed = Arc::new(AtomicU64::new(0));
    let (network, counter) = (Arc::clone(&proxy), Arc::clone(&processed));
    let large = app.stream(&Topic::<(), _>::text("in")).map(move |_| {
        if counter.fetch_add(1, Ordering::SeqCst) == 0 {
            network.set_stalled(true);
        }
        "x".repeat(16 << 10)
    });
    large.to(&Topic::text("out"));
    let mut copy = cluster.start(app).await;
    let processed = || processed.load(Ordering::SeqCst);
    until(&mut copy, |_| processed() > 0).await;
    // Between two reports, a worker that is not blocked processes at least one chunk of 1,024.
    let reported_at = |status: &Status| status.tasks.first().map(|task| task.reported_at_ms);
    for _ in 0..8 {
        let last = reported_at(&copy.status());
        until(&mut copy, |status| reported_at(status) != last).await;
    }
    // Two commits are full with 1,024 results each, and each can be overfilled by a chunk.
    assert!(
        processed() <= 4096,
        "{} records were processed",
        processed()
    );
    assert_eq!(copy.status().summary.records, 0);

    proxy.set_stalled(false);
    until(&mut copy, |_| processed() >= RECORDS).await;
    assert_eq!(copy.stop().await.unwrap().records, RECORDS);
    let end = cluster.client.admin().high_watermark("out", 0).await;
    assert_eq!(end.unwrap().0, RECORDS);
}
