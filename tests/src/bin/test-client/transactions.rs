//! Runs transactions until the process is killed. The arguments are `JOB NAME BROKERS WORK_MS`.
//! Each transaction takes at least `WORK_MS`, so that most faults hit one.
//!
//! - `transfer` moves money between the partitions of `accounts`. Both records of a transfer have
//!   its id as their key. It prints `committed ID` or `aborted ID` when it knows the outcome.
//! - `copy` copies `input` to `output`, exactly once.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use highwater_client::{Client, Error, Record, Transaction};

/// Short, because tests wait for it. But two heartbeats must fit into it, and each waits a third of
/// it at the coordinator. So a member is lost while answers take a sixth of it.
const SESSION: Duration = Duration::from_secs(6);
const ACCOUNTS: u32 = 4;

pub(crate) async fn run(arguments: &[String]) -> Result<()> {
    let [job, name, brokers, work_ms] = arguments else {
        bail!("usage: test-client transactions JOB NAME BROKERS WORK_MS");
    };
    let work = Duration::from_millis(work_ms.parse().context("WORK_MS")?);
    let client = Client::connect(brokers).await?;
    match job.as_str() {
        "transfer" => run_transfers(&client, name, work).await,
        "copy" => copy(&client, name, work).await,
        _ => bail!("there is no job {job}"),
    }
}

async fn run_transfers(client: &Client, name: &str, work: Duration) -> Result<()> {
    let producer = client.producer().transactional(name).await?;
    loop {
        let id = uuid::Uuid::new_v4().to_string();
        match transfer(producer.transaction().await?, &id, work).await {
            Ok(true) => println!("committed {id}"),
            Err(error) if !error.is_retriable() => return Err(error.into()),
            Ok(false) | Err(_) => println!("aborted {id}"),
        }
    }
}

/// Returns whether it committed. One in five is dropped on purpose.
async fn transfer(transaction: Transaction, id: &str, work: Duration) -> Result<bool, Error> {
    let (from, cents) = (
        rand::random_range(0..ACCOUNTS),
        rand::random_range(1..1000_i64),
    );
    let to = (from + rand::random_range(1..ACCOUNTS)) % ACCOUNTS;
    let entry = |account| Record::to("accounts").partition(account).key(id);
    drop(
        transaction
            .send(entry(from).value(&(-cents).to_string()))
            .await?,
    );
    tokio::time::sleep(work).await;
    drop(
        transaction
            .send(entry(to).value(&cents.to_string()))
            .await?,
    );
    if rand::random_ratio(1, 5) {
        return Ok(false);
    }
    transaction.commit().await.map(|()| true)
}

async fn copy(client: &Client, name: &str, work: Duration) -> Result<()> {
    let group = client
        .consumer()
        .group("copy")
        .topics(["input"])
        .client_id(name);
    let mut consumer = group
        .session_timeout(SESSION)
        .exactly_once()
        .build()
        .await?;
    loop {
        let mut records = vec![consumer.recv().await?];
        while records.len() < 5
            && let Some(record) = consumer.try_recv()?
        {
            records.push(record);
        }
        tokio::time::sleep(work).await;
        let copies = records
            .iter()
            .map(|record| Record::to("output").copy_of(record));
        if consumer.commit_and_produce(copies).await? {
            println!("committed {}", records.len());
        }
    }
}
