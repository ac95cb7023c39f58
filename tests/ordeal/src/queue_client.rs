//! The client that writes jobs, and works them off with the workers of a queue. They share one
//! thread, so it prints its lines in the order in which things happen.

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::{join_all, try_join_all};
use highwater_client::{Client, Job, Record};
use highwater_tests::checker::incremental::{self, PARTITIONS, Step};
use tokio::time::sleep;

use super::clients::ROUND_INTERVAL;
use super::lines::Handled;

const WORKERS: usize = 3;
/// Jobs of each round for each partition, and the keys that they share.
const ROUND_JOBS: usize = 3;
const KEYS: u32 = 16;
/// The longest work on a job, during which the next of its key must wait.
const MOST_WORK_MS: u64 = 50;
/// One in so many deliveries is released.
const ONE_FAILS_IN: u32 = 10;

pub(super) async fn run(client: &Client, group: &str, topic: &str) -> Result<()> {
    let workers = try_join_all((0..WORKERS).map(|_| work(client, group, topic)));
    tokio::try_join!(write(client, topic), workers).map(drop)
}

/// The checker goes by the offsets that the topic has, so it does not matter which writes fail.
async fn write(client: &Client, topic: &str) -> Result<()> {
    let (producer, partitions) = (client.producer().build()?, u32::try_from(PARTITIONS)?);
    loop {
        let mut deliveries = Vec::new();
        for partition in (0..partitions).cycle().take(PARTITIONS * ROUND_JOBS) {
            let key = rand::random_range(0..KEYS).to_string();
            let record = Record::to(topic).partition(partition).key(&key);
            deliveries.extend(producer.send(record).await.ok());
        }
        join_all(deliveries).await;
        sleep(ROUND_INTERVAL).await;
    }
}

async fn work(client: &Client, group: &str, topic: &str) -> Result<()> {
    let mut jobs = loop {
        match client.queue(group).topics([topic]).build().await {
            Err(error) if error.is_retriable() => sleep(ROUND_INTERVAL).await,
            joined => break joined?,
        }
    };
    loop {
        let job = jobs.recv().await?;
        let key = str::from_utf8(job.record.key.as_deref().unwrap_or_default())?;
        let named = incremental::Job {
            partition: job.record.partition as usize,
            offset: job.record.offset,
            count: job.delivery_count,
            key: key
                .parse()
                .with_context(|| format!("nobody sends {job:?}"))?,
        };
        tokio::spawn(handle(job, named));
    }
}

async fn handle(job: Job, named: incremental::Job) {
    let say = |step| println!("{}", Handled(step, named));
    say(Step::Taken);
    sleep(Duration::from_millis(rand::random_range(0..=MOST_WORK_MS))).await;
    if rand::random_ratio(1, ONE_FAILS_IN) {
        return drop(job.release());
    }
    say(Step::Accepting);
    if job.accept().await.is_ok() {
        say(Step::Accepted);
    }
}
