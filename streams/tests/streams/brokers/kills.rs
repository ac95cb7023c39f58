//! Copies in processes of their own are killed, frozen and stopped while numbers flow through them.
//!
//! Each of 20 keys, named `min-max`, gets all numbers of its range, slightly out of order. The
//! committed output must equal what a plain loop computes. `HIGHWATER_STREAMS_KILLS` sets the
//! number of kills, `HIGHWATER_STREAMS_SESSION_MS` the session timeout, `HIGHWATER_SEED` the seed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use highwater_client::Record;
use highwater_streams::aggregate::{count, max, mean, min, sum};
use highwater_streams::{App, Topic, Tumbling, Windowed, at};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use super::processes::{Process, broker_of_parent};
use super::{Cluster, app, in_time, pair, setting};
use crate::fixture::seconds;

const KEYS: u64 = 20;
const NUMBERS: u64 = 1000;
/// This many consecutive numbers of a key come in any order.
const SHUFFLED: usize = 10;
const WINDOW_SECONDS: u64 = 100;
/// More kills are spread over several runs, each with a broker of its own.
const KILLS_PER_RUN: u64 = 50;
/// A run mostly waits for sessions to end.
const PARALLEL_RUNS: usize = 10;

fn smoke(app: App) -> App {
    let numbers = app.stream(&Topic::<String, u64>::json("in").disorder(seconds(10)));
    let least = numbers.aggregate(min(u64::clone)).named("min");
    let greatest = numbers.aggregate(max(u64::clone)).named("max");
    greatest
        .join(&least, |max, min| max - min)
        .to(&Topic::json("differences"));
    numbers
        .aggregate((sum(u64::clone), mean(|n: &u64| *n as f64)))
        .to(&Topic::json("sums"));
    numbers
        .count()
        .regroup(|_, count| (*count, ()))
        .aggregate(count())
        .to(&Topic::json("counts"));

    let windows = Tumbling::of(seconds(WINDOW_SECONDS));
    let minima = numbers
        .window(windows)
        .aggregate(min(u64::clone))
        .map(|window| window.value);
    minima.to(&Topic::json("minima"));
    let keys = minima.key_by(|_| ()).window(windows).count().named("keys");
    keys.map(|window: Windowed<u64>| window.value)
        .to(&Topic::json("keys-per-window"));

    // Each number comes out with its place among those of its key, after a repartition.
    let moved = numbers.key_by(|number| number / NUMBERS);
    moved
        .with_table(&moved.count().named("places"), |number, place| {
            Some((*place?, number))
        })
        .to(&Topic::json("out"));
    app
}

#[tokio::test]
#[ignore = "a child process of other tests"]
async fn copy() {
    let Some(broker) = broker_of_parent() else {
        return;
    };
    let timeout = Duration::from_millis(setting("HIGHWATER_STREAMS_SESSION_MS", 3000));
    // So small a cache makes the copy evict entries and write checkpoints all the time.
    let app = App::new("app")
        .workers(2)
        .cache_bytes(4000)
        .commit_every(Duration::from_millis(20));
    smoke(app.session_timeout(timeout))
        .run(&broker)
        .await
        .unwrap();
}

fn key_of(number: u64) -> String {
    let min = number - number % NUMBERS;
    format!("{min}-{}", min + NUMBERS - 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_copies_lose_nothing_and_repeat_nothing() {
    let seed: u64 = setting("HIGHWATER_SEED", rand::random());
    println!("HIGHWATER_SEED={seed}");
    let kills: u64 = setting("HIGHWATER_STREAMS_KILLS", 4);
    futures::stream::iter(0..kills.div_ceil(KILLS_PER_RUN))
        .for_each_concurrent(PARALLEL_RUNS, |run| {
            let left = kills - run * KILLS_PER_RUN;
            run_with_kills(left.min(KILLS_PER_RUN), seed.wrapping_add(run))
        })
        .await;
}

async fn run_with_kills(kills: u64, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut places = Vec::from_iter(0..NUMBERS);
    places
        .chunks_mut(SHUFFLED)
        .for_each(|near| near.shuffle(&mut random));
    let numbers = Vec::from_iter(
        places
            .iter()
            .flat_map(|place| (0..KEYS).map(move |key| key * NUMBERS + place)),
    );
    let mut faults = Vec::from_iter((0..kills).map(|_| Signal::KILL));
    faults.extend((0..=kills / 10).flat_map(|_| [Signal::STOP, Signal::TERM]));
    faults.shuffle(&mut random);

    let (cluster, cache) = (Cluster::new(2).await, tempfile::tempdir().unwrap());
    cluster.create("out", 2).await;
    let mut output = cluster.follow("out").await;
    let start = || Process::start("kills::copy", &cluster, cache.path());
    let mut copies = [(); 2].map(|()| start());
    // A pause within the shuffled numbers would make stragglers of the rest.
    let groups = places.len() / SHUFFLED;
    let group_size = numbers.len() / groups;
    for (round, fault) in faults.iter().enumerate() {
        let first = groups * round / faults.len();
        let end = groups * (round + 1) / faults.len();
        let share = &numbers[first * group_size..end * group_size];
        // The fault comes when the first numbers are through, and the others are on their way.
        let (early, rest) = share.split_at(random.random_range(1..=end - first) * group_size);
        feed(&cluster, early).await;
        in_time(output.recv()).await.unwrap();
        feed(&cluster, rest).await;
        tokio::time::sleep(Duration::from_millis(random.random_range(0..60))).await;
        let victim = &mut copies[random.random_range(0..2)];
        victim.signal(*fault);
        let _ending = (*fault != Signal::STOP).then(|| std::mem::replace(victim, start()));
        for _ in 1..share.len() {
            in_time(output.recv()).await.unwrap();
        }
        victim.signal(Signal::CONT);
    }
    drop(copies);
    cluster.run(smoke(app())).await;
    check(&cluster, &places).await;
    println!("the output is exact after {kills} kills with seed {seed}");
}

/// The numbers become visible together, so none is a straggler on a busy machine.
async fn feed(cluster: &Cluster, numbers: &[u64]) {
    if numbers.is_empty() {
        return;
    }
    let producer = cluster.client.producer().transactional("feed");
    let producer = producer.await.unwrap();
    let transaction = producer.transaction().await.unwrap();
    for number in numbers {
        let (key, value, time) = (
            key_of(*number),
            number.to_string(),
            at("10:00") + seconds(number % NUMBERS),
        );
        let record = Record::to("in")
            .key(&key)
            .value(&value)
            .timestamp_ms(time.as_millis());
        drop(transaction.send(record).await.unwrap());
    }
    transaction.commit().await.unwrap();
}

async fn by_key(cluster: &Cluster, topic: &str) -> BTreeMap<String, Vec<String>> {
    let mut values = BTreeMap::<_, Vec<_>>::new();
    for (key, value) in cluster.records(topic).await.iter().map(pair) {
        values.entry(key).or_default().push(value);
    }
    values
}

async fn check(cluster: &Cluster, places: &[u64]) {
    let (out, minima) = (
        by_key(cluster, "out").await,
        by_key(cluster, "minima").await,
    );
    let (differences, sums) = (
        cluster.table("differences").await,
        cluster.table("sums").await,
    );
    for index in 0..KEYS {
        let min = index * NUMBERS;
        let (key, total) = (key_of(min), (min..min + NUMBERS).sum::<u64>());
        let in_order = (1..)
            .zip(places)
            .map(|(count, place)| format!("[{count},{}]", min + place));
        assert_eq!(out[&index.to_string()], Vec::from_iter(in_order));
        let windows =
            (0..NUMBERS / WINDOW_SECONDS).map(|window| (min + window * WINDOW_SECONDS).to_string());
        assert_eq!(minima[&key], Vec::from_iter(windows));
        assert_eq!(differences[&key], "999");
        assert_eq!(sums[&key], format!("[{total},{}.5]", min + 499));
    }
    assert_eq!(cluster.shown("counts").await, "1000=20");
    assert_eq!(by_key(cluster, "keys-per-window").await[""], ["20"; 10]);
}
