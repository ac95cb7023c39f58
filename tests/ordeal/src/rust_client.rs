//! The clients in Rust: they run the writers and readers of [`highwater_tests::workload`].
//! [`super::lines`] says what they read and print.

use std::env::var;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::StreamExt as _;
use futures::future::try_join_all;
use highwater_client::{Client, ConsumedRecord, Error, Rebalance};
use highwater_proto::TopicId;
use highwater_streams::{App, Backend, Topic};
use highwater_tests::checker::incremental::{Run, Sum};
use highwater_tests::workload::api::Api;
use highwater_tests::workload::client_reader::{Observer, follow};
use highwater_tests::workload::client_writer::{self, TopicNames};
use highwater_tests::workload::router::Router;
use highwater_tests::workload::write_plain;
use tokio::sync::mpsc::{self, Receiver};
use uuid::Uuid;

use super::clients::Role;
use super::lines::Order;
use super::orders::Orders;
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

async fn play(role: Role, received: Receiver<Order>) -> Result<()> {
    let orders = Orders {
        received,
        topic: TopicId(setting("TOPIC_ID")?.parse::<Uuid>()?),
        table: TopicId(setting("TABLE_ID")?.parse::<Uuid>()?),
        sets_timestamps: role != Role::Plain,
    };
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
async fn send_plainly(login: &Login, brokers: &str, mut orders: Orders) -> Result<()> {
    let ca = std::fs::read(&login.ca)?;
    let api = |address| Api::logged_in(address, &ca, &login.user, &login.password);
    let addresses = brokers.split(',').map(str::parse);
    let router = Router::with(&addresses.collect::<Result<Vec<_>, _>>()?, api);
    println!("ready");
    write_plain(router, &mut orders).await;
    Ok(())
}

fn topic_names(orders: &Orders) -> Result<TopicNames> {
    let mut names = TopicNames::new();
    names.insert(orders.topic, setting("TOPIC")?);
    names.insert(orders.table, setting("TABLE")?);
    Ok(names)
}

async fn write(client: &Client, mut orders: Orders) -> Result<()> {
    let producer = client.producer().build()?;
    let topics = topic_names(&orders)?;
    println!("ready");
    Ok(client_writer::write(producer, &topics, &mut orders).await?)
}

async fn transact(client: &Client, mut orders: Orders) -> Result<()> {
    let producer = client.producer().transaction_timeout(TRANSACTION_TIMEOUT);
    let producer = producer.transactional(&setting("NAME")?).await?;
    let topics = topic_names(&orders)?;
    println!("ready");
    while let Some(order) = orders.received.recv().await {
        let transaction = producer.transaction().await?;
        client_writer::write_in(&transaction, &topics, orders.writes(&order)).await;
        tokio::time::sleep(OPEN).await;
        let end = if order.round.aborts() {
            transaction.abort().await.map(|()| "aborted")
        } else {
            transaction.commit().await.map(|()| "committed")
        };
        match end {
            Err(Error::Aborted(_)) => println!("aborted {}", order.round.number),
            end => println!("{} {}", end?, order.round.number),
        }
    }
    Ok(())
}

/// The run that a member is reading.
struct Reading {
    member: u32,
    run: Mutex<Option<Run>>,
}

impl Observer for Reading {
    fn receive(&self, record: ConsumedRecord) -> Result<()> {
        let value = record.value.as_deref().unwrap_or_default();
        let next = Run::parse(record.partition as usize, record.offset, 1, value);
        let next = next.with_context(|| format!("no writer sends {record:?}"))?;
        let mut run = self.run.lock().expect("nobody panics with it");
        if !run.as_mut().is_some_and(|run| run.join(&next)) {
            self.say(run.replace(next));
        }
        Ok(())
    }

    fn flush(&self) {
        self.say(self.run.lock().expect("nobody panics with it").take());
    }
}

impl Reading {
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
    let consumer = (client.consumer().group(&setting("NAME")?))
        .topics([setting("TOPIC")?])
        .client_id(&format!("member-{member}"))
        .session_timeout(SESSION)
        .auto_commit(COMMIT_INTERVAL)
        .on_rebalance(move |rebalance, _| {
            listener.flush();
            if let Rebalance::Assigned(partitions) = rebalance {
                (partitions.iter()).for_each(|it| println!("assigned {member} {}", it.partition));
            }
        })
        .build()
        .await?;
    follow(consumer.boxed(), &*reading).await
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
