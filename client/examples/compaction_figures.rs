//! What compaction takes: `cargo run --release -p highwater-client --example compaction_figures --
//! HOST:PORT [KEYS] [MEGABYTES]`, by default with 10 million keys in 4,000 MB.
//!
//! It fills one partition with records of 200 bytes, turns compaction on, and prints how long the
//! broker cleans, the latency of a producer before and meanwhile, and how long it takes to read
//! what is left. That producer makes the broker throttle its cleaner: start the broker with
//! `compaction.bytes_per_second = 0` to see the full speed. The topics are deleted at the end.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use highwater_client::{Client, ConfigChanges, NewTopic, Offset, Record, StartOffset};

const TABLE: &str = "compaction-figures";
const PROBES: &str = "compaction-figures-probes";
const RECORD_BYTES: usize = 200;
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const PROBES_BEFORE: usize = 1_000;

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments
        .next()
        .context("give HOST:PORT [KEYS] [MEGABYTES]")?;
    let mut number = |default| {
        arguments
            .next()
            .map_or(Ok(default), |text| text.parse::<u64>())
    };
    let (keys, megabytes) = (number(10_000_000)?, number(4_000)?);
    ensure!(
        keys > 0 && megabytes > 0,
        "KEYS and MEGABYTES must be at least 1"
    );
    let records = megabytes.saturating_mul(1_000_000) / RECORD_BYTES as u64;

    let client = Client::connect(&address).await?;
    for name in [TABLE, PROBES] {
        client
            .admin()
            .create_topic(NewTopic::new(name).partitions(1))
            .await?;
    }
    fill(&client, keys, records).await?;
    clean(&client, records).await?;
    restore(&client, records).await?;
    for name in [TABLE, PROBES] {
        client.admin().delete_topic(name, None).await?;
    }
    Ok(())
}

/// Keys come in random order, so that most batches lose only some of their records.
async fn fill(client: &Client, keys: u64, records: u64) -> Result<()> {
    let producer = client.producer().build()?;
    let mut value = [0_u8; RECORD_BYTES - size_of::<u64>()];
    for number in 0..records {
        let key = if number < keys {
            number
        } else {
            rand::random_range(0..keys)
        };
        rand::fill(&mut value);
        let key = key.to_be_bytes();
        // `close` reports what could not be delivered.
        drop(
            producer
                .send(Record::to(TABLE).key(&key).value(&value))
                .await?,
        );
    }
    Ok(producer.close().await?)
}

async fn clean(client: &Client, records: u64) -> Result<()> {
    let (admin, producer) = (client.admin(), client.producer().build()?);
    let probe = async || {
        tokio::time::sleep(PROBE_INTERVAL).await;
        let sent = Instant::now();
        producer
            .send(Record::to(PROBES).value("probe"))
            .await?
            .await?;
        anyhow::Ok(sent.elapsed())
    };
    let (mut before, mut meanwhile, mut cleaning) = (Vec::new(), Vec::new(), Duration::ZERO);
    while before.len() < PROBES_BEFORE {
        before.push(probe().await?);
    }
    let partition = async || {
        admin
            .describe_topic(TABLE)
            .await?
            .partitions
            .pop()
            .context("no partition")
    };
    let dirty_bytes = partition().await?.log_bytes;
    let compact = ConfigChanges::new()
        .set("cleanup.policy", "compact")
        .set("max.compaction.lag.ms", "1");
    admin.alter_topic(TABLE, compact).await?;
    loop {
        let began = Instant::now();
        let latency = probe().await?;
        let status = partition()
            .await?
            .replica
            .and_then(|replica| replica.compaction)
            .unwrap_or_default();
        match status.code.as_str() {
            _ if status.clean_offset >= records => break,
            "CLEANING" => {
                cleaning += began.elapsed();
                meanwhile.push(latency);
            }
            "FAILED" | "DISABLED" | "BLOCKED" => bail!(status.message),
            _ => {}
        }
    }
    let [dirty, left] = [dirty_bytes, partition().await?.log_bytes].map(|bytes| bytes as f64 / 1e6);
    println!(
        "cleaned {dirty:.0} MB to {left:.0} MB in {cleaning:.2?}: {:.0} MB/s",
        dirty / cleaning.as_secs_f64()
    );
    println!(
        "a producer's p99: {:.2?} before, {:.2?} meanwhile",
        p99(before),
        p99(meanwhile)
    );
    Ok(producer.close().await?)
}

async fn restore(client: &Client, end: u64) -> Result<()> {
    let began = Instant::now();
    let mut consumer = client
        .consumer()
        .assign(TABLE, 0, StartOffset::Offset(Offset(0)))
        .build()
        .await?;
    let mut rows = 1_u64;
    while consumer.recv().await?.offset + 1 < end {
        rows += 1;
    }
    println!("read {rows} keys in {:.2?}", began.elapsed());
    Ok(())
}

fn p99(mut latencies: Vec<Duration>) -> Duration {
    latencies.sort_unstable();
    latencies
        .get(latencies.len() * 99 / 100)
        .copied()
        .unwrap_or_default()
}
