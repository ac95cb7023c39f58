//! The clients in Rust. [`super::lines`] says what they read and print.

use std::env::var;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::{join_all, try_join_all};
use highwater_client::{
    BatchBuilder, Client, ConsumedRecord, Delivery, Error, NewRecord, Rebalance, Record,
};
use highwater_proto::{PartitionIndex, TopicId, v1};
use highwater_streams::{App, Backend, Topic};
use highwater_tests::checker::incremental::{PARTITIONS, Run, Sum, TABLE};
use highwater_tests::stamp::Place;
use highwater_tests::workload::api::{Api, named};
use highwater_tests::workload::now_ms;
use highwater_tests::workload::router::Router;
use tokio::sync::mpsc::{self, Receiver};
use uuid::Uuid;

use super::clients::Role;
use super::lines::Order;
use super::queue_client;
use super::security::Login;

const MEMBERS: u32 = 3;
/// Longer than brokers take to fail over.
const SESSION: Duration = Duration::from_secs(10);
const COMMIT_INTERVAL: Duration = Duration::from_millis(500);
/// Keeps each transaction open, so that most faults hit one.
const OPEN: Duration = Duration::from_millis(100);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a client of the ordeal until it gives up, or ends the process when stdin is closed.
///
/// # Errors
/// When there is no such role.
pub(super) fn run_client(role: &str) -> Result<()> {
    let role = Role::ALL.into_iter().find(|it| it.word() == role);
    let role = role.context("there is no such role")?;
    let (sender, orders) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            let _ = sender.blocking_send(Order::parse(&line).expect("the ordeal wrote it"));
        }
        std::process::exit(0);
    });
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    if let Err(error) = runtime.block_on(play(role, orders)) {
        println!("ended {}", format!("{error:#}").replace('\n', " "));
    }
    runtime.shutdown_background();
    Ok(())
}

async fn play(role: Role, orders: Receiver<Order>) -> Result<()> {
    let login = Login {
        ca: setting("CA")?.into(),
        user: setting("USER")?,
        password: setting("PASSWORD")?,
    };
    let brokers = setting("BROKERS")?;
    let client = login.connect(&brokers);
    match role {
        Role::Plain => send_plainly(&login, &brokers, orders).await,
        Role::Idempotent => write(&client.await?, orders).await,
        Role::Transactional => transact(&client.await?, orders).await,
        Role::Group => {
            let client = client.await?;
            let members = (0..MEMBERS).map(|member| read(&client, member));
            try_join_all(members).await.map(drop)
        }
        Role::Queue => {
            let (group, topic) = (setting("QUEUE")?, setting("JOBS")?);
            queue_client::run(&client.await?, &group, &topic).await
        }
        Role::App => {
            let client = client.await?;
            let mut running = app()?.start(&client).await?;
            println!("ready");
            Ok(running.wait().await?)
        }
    }
}

fn setting(name: &str) -> Result<String> {
    var(format!("ORDEAL_{name}")).with_context(|| format!("ORDEAL_{name}"))
}

/// Sends each batch once, by the bare protocol.
async fn send_plainly(login: &Login, brokers: &str, mut orders: Receiver<Order>) -> Result<()> {
    let ca = std::fs::read(&login.ca)?;
    let api = |address| Api::logged_in(address, &ca, &login.user, &login.password);
    let addresses = brokers.split(',').map(str::parse);
    let mut router = Router::with(&addresses.collect::<Result<Vec<_>, _>>()?, api);
    let id = |name| anyhow::Ok(TopicId(setting(name)?.parse::<Uuid>()?));
    let (topic, table) = (id("TOPIC_ID")?, id("TABLE_ID")?);
    println!("ready");
    while let Some(order) = orders.recv().await {
        let record = |key: Option<String>, value: Option<String>| v1::Record {
            key: key.map(Into::into),
            value: value.map(Into::into),
            ..Default::default()
        };
        let item = |topic, partition, records| {
            let partition = PartitionIndex(partition);
            let place = Place { topic, partition };
            let item = v1::ProduceItem {
                partition: Some(named(place)),
                payload: Some(v1::produce_item::Payload::Records(v1::Records { records })),
            };
            (place, item)
        };
        let mut items = Vec::from_iter((0..PARTITIONS).zip(0..).map(|(at, partition)| {
            let records = order.values(at).map(|value| record(None, Some(value)));
            item(topic, partition, records.collect())
        }));
        let row = record(Some(order.round.key()), order.value());
        items.push(item(table, key_partition(&order), vec![row]));
        for (slot, outcome) in router.produce(items).await.into_iter().enumerate() {
            let number = order.round.number;
            match outcome {
                Ok(ack) => say_acked(&order, slot, Some(ack.base_offset)),
                Err(it) if it.definite => println!("refused {number} {slot} {}", it.reason),
                Err(it) => println!("failed {number} {slot} {}", it.reason),
            }
        }
    }
    Ok(())
}

async fn write(client: &Client, mut orders: Receiver<Order>) -> Result<()> {
    let producer = client.producer().build()?;
    let (topic, table) = (setting("TOPIC")?, setting("TABLE")?);
    println!("ready");
    while let Some(order) = orders.recv().await {
        for (slot, partition) in (0..PARTITIONS).zip(0..) {
            let sent = producer.send_batch(&topic, partition, batch(&order, slot)?);
            tokio::spawn(answer(order, slot, sent.await));
        }
        let (key, value) = (order.round.key(), order.value());
        let sent = producer.send(row(&table, &order, &key, value.as_deref()));
        tokio::spawn(answer(order, TABLE, sent.await));
    }
    Ok(())
}

async fn transact(client: &Client, mut orders: Receiver<Order>) -> Result<()> {
    let producer = client.producer().transaction_timeout(TRANSACTION_TIMEOUT);
    let producer = producer.transactional(&setting("NAME")?).await?;
    let (topic, table) = (setting("TOPIC")?, setting("TABLE")?);
    println!("ready");
    while let Some(order) = orders.recv().await {
        let transaction = producer.transaction().await?;
        let mut answers = Vec::new();
        for (slot, partition) in (0..PARTITIONS).zip(0..) {
            let sent = transaction.send_batch(&topic, partition, batch(&order, slot)?);
            answers.push(answer(order, slot, sent.await));
        }
        let (key, value) = (order.round.key(), order.value());
        let sent = transaction.send(row(&table, &order, &key, value.as_deref()));
        answers.push(answer(order, TABLE, sent.await));
        join_all(answers).await;
        tokio::time::sleep(OPEN).await;
        let end = match order.round.aborts() {
            true => transaction.abort().await.map(|()| "aborted"),
            false => transaction.commit().await.map(|()| "committed"),
        };
        match end {
            Err(Error::Aborted(_)) => println!("aborted {}", order.round.number),
            end => println!("{} {}", end?, order.round.number),
        }
    }
    Ok(())
}

fn batch(order: &Order, partition: usize) -> Result<BatchBuilder> {
    let (mut batch, timestamp_ms) = (BatchBuilder::new(), now_ms());
    for value in order.values(partition) {
        batch.append(&NewRecord {
            timestamp_ms,
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
        })?;
    }
    Ok(batch)
}

fn row<'a>(table: &'a str, order: &Order, key: &'a str, value: Option<&'a str>) -> Record<'a> {
    let record = Record::to(table).partition(key_partition(order)).key(key);
    value.into_iter().fold(record, Record::value)
}

fn key_partition(order: &Order) -> u32 {
    u32::try_from(order.round.key_partition()).expect("there are few")
}

async fn answer(order: Order, slot: usize, sent: Result<Delivery, Error>) {
    let number = order.round.number;
    match async { sent?.await }.await {
        Ok(stored) => say_acked(&order, slot, stored.known_offset()),
        Err(it) if it.is_definite() => println!("refused {number} {slot} {}", it.reason().name()),
        Err(it) => println!("failed {number} {slot} {}", it.reason().name()),
    }
}

fn say_acked(order: &Order, slot: usize, first: Option<u64>) {
    let count = if slot == TABLE { 1 } else { order.size };
    let offsets = first.map(|first| format!("{first} {}", first + count - 1));
    let offsets = offsets.as_deref().unwrap_or("-1 -1");
    println!("acked {} {slot} {offsets}", order.round.number);
}

/// The run that a member is reading.
struct Reading {
    member: u32,
    run: Mutex<Option<Run>>,
}

impl Reading {
    fn note(&self, record: &ConsumedRecord) -> Result<()> {
        let value = record.value.as_deref().unwrap_or_default();
        let next = Run::parse(record.partition as usize, record.offset, 1, value);
        let next = next.with_context(|| format!("no writer sends {record:?}"))?;
        let mut run = self.run.lock().expect("nobody panics with it");
        if !run.as_mut().is_some_and(|run| run.join(&next)) {
            self.say(run.replace(next));
        }
        Ok(())
    }

    fn report(&self) {
        self.say(self.run.lock().expect("nobody panics with it").take());
    }

    fn say(&self, run: Option<Run>) {
        if let Some(run) = run {
            let (member, value) = (self.member, run.value());
            let (partition, offset, count) = (run.partition, run.offset, run.count);
            println!("read {member} {partition} {offset} {count} {value}");
        }
    }
}

async fn read(client: &Client, member: u32) -> Result<()> {
    let run = Mutex::default();
    let reading = Arc::new(Reading { member, run });
    let listener = Arc::clone(&reading);
    let mut consumer = (client.consumer().group(&setting("NAME")?))
        .topics([setting("TOPIC")?])
        .client_id(&format!("member-{member}"))
        .session_timeout(SESSION)
        .auto_commit(COMMIT_INTERVAL)
        .on_rebalance(move |rebalance, _| {
            listener.report();
            if let Rebalance::Assigned(partitions) = rebalance {
                (partitions.iter()).for_each(|it| println!("assigned {member} {}", it.partition));
            }
        })
        .build()
        .await?;
    loop {
        reading.note(&consumer.recv().await?)?;
        while let Some(record) = consumer.try_recv()? {
            reading.note(&record)?;
        }
        reading.report();
    }
}

/// Sums up each partition's records. They pass through a topic of the app on their way.
fn app() -> Result<App> {
    let app = App::new(&setting("NAME")?)
        .state(Backend::Disk(setting("STATE")?.into()))
        .workers(1)
        .max_dead_per_thousand(0)
        .commit_every(COMMIT_INTERVAL)
        .session_timeout(SESSION);
    let sum = |[offset, count, total]: [u64; 3]| Sum {
        offset,
        count,
        total,
    };
    let numbers = |sum: Sum| [sum.offset, sum.count, sum.total];
    app.stream(&Topic::<(), _>::bytes(&setting("TOPIC")?))
        .map_with_metadata(move |(), value, metadata| {
            let place = metadata.place().expect("it was read from a topic");
            let run = Run::parse(place.partition as usize, place.offset, 1, &value);
            let run = run.expect("a writer sent it");
            (place.partition, numbers(Sum::of(&run)))
        })
        .key_by(|(partition, _)| *partition)
        .fold([0; 3], move |all, (_, one)| {
            *all = numbers(sum(*all).plus(sum(*one)));
        })
        .to(&Topic::json(&setting("SUMS")?));
    Ok(app)
}
