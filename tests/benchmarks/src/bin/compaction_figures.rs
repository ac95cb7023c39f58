//! What compaction takes: `cargo run --release -p highwater-benchmarks --bin compaction_figures --
//! HOST:PORT [KEYS] [MEGABYTES] [METRICS]`, by default with 10 million keys in 4,000 MB. With the
//! broker's HTTP address as `METRICS`, it also prints bytes per CPU second of the whole broker.
//!
//! It fills one partition with records of 200 bytes, turns compaction on, and prints how long the
//! idle broker cleans, without the time that the cleaner waits for its next look. It also does that
//! with a quarter of the data beside a producer, which makes the broker throttle its cleaner, and
//! prints that producer's latency. The topics are deleted at the end.

use std::io::{Write as _, read_to_string};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use highwater_client::{Client, ConfigChanges, NewTopic, Record};

const TABLE: &str = "compaction-figures";
const SMALL_TABLE: &str = "compaction-figures-small";
const PROBES: &str = "compaction-figures-probes";
const RECORD_BYTES: usize = 200;
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const PROBES_BEFORE: usize = 2_000;
const SETTLE_TIME: Duration = Duration::from_secs(5);
const STATUS_INTERVAL: Duration = Duration::from_millis(50);

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments
        .next()
        .context("give HOST:PORT [KEYS] [MEGABYTES] [METRICS]")?;
    let mut number = |default| {
        arguments
            .next()
            .map_or(Ok(default), |text| text.parse::<u64>())
    };
    let (keys, megabytes) = (number(10_000_000)?, number(4_000)?);
    let metrics = arguments.next();
    ensure!(
        keys > 0 && megabytes > 0,
        "KEYS and MEGABYTES must be at least 1"
    );
    let records = megabytes.saturating_mul(1_000_000) / RECORD_BYTES as u64;

    let client = Client::connect(&address).await?;
    for name in [TABLE, SMALL_TABLE, PROBES] {
        client
            .admin()
            .create_topic(NewTopic::new(name).partitions(1))
            .await?;
    }
    let producer = client.producer().build()?;
    let probe = async || {
        tokio::time::sleep(PROBE_INTERVAL).await;
        let sent = Instant::now();
        producer
            .send(Record::to(PROBES).value("probe"))
            .await?
            .await?;
        anyhow::Ok(sent.elapsed())
    };
    println!("beside a producer:");
    fill(&client, SMALL_TABLE, keys.div_ceil(4), records / 4).await?;
    // The disk is still busy with the fill for a while, which is not the cleaner's doing.
    tokio::time::sleep(SETTLE_TIME).await;
    let mut before = Vec::new();
    while before.len() < PROBES_BEFORE {
        before.push(probe().await?);
    }

    let meanwhile = clean(&client, SMALL_TABLE, records / 4, None, probe).await?;
    println!(
        "the producer's p99: {:.2?} before, {:.2?} meanwhile",
        p99(before),
        p99(meanwhile)
    );
    producer.close().await?;

    println!("on the idle broker:");
    fill(&client, TABLE, keys, records).await?;
    let wait = async || {
        tokio::time::sleep(STATUS_INTERVAL).await;
        Ok(())
    };
    clean(&client, TABLE, records, metrics.as_deref(), wait).await?;
    for name in [TABLE, SMALL_TABLE, PROBES] {
        client.admin().delete_topic(name, None).await?;
    }
    Ok(())
}

/// Keys come in random order, so that most batches lose only some of their records.
async fn fill(client: &Client, topic: &str, keys: u64, records: u64) -> Result<()> {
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
                .send(Record::to(topic).key(&key).value(&value))
                .await?,
        );
    }
    Ok(producer.close().await?)
}

/// Repeats `work` until the topic is clean, and returns its results from while the cleaner ran.
async fn clean<T>(
    client: &Client,
    topic: &str,
    records: u64,
    metrics: Option<&str>,
    work: impl AsyncFn() -> Result<T>,
) -> Result<Vec<T>> {
    let admin = client.admin();
    let (mut meanwhile, mut cleaning) = (Vec::new(), Duration::ZERO);
    let partition = async || {
        admin
            .topic(topic)
            .await?
            .partitions
            .pop()
            .context("no partition")
    };
    let dirty_bytes = partition().await?.log_bytes;
    let compact = ConfigChanges::new()
        .set("cleanup.policy", "compact")
        .set("max.compaction.lag.ms", "1");
    let before = metrics.map(Usage::read).transpose()?;
    admin.alter_topic(topic, compact).await?;
    loop {
        let began = Instant::now();
        let result = work().await?;
        let status = partition()
            .await?
            .replica
            .and_then(|replica| replica.compaction)
            .unwrap_or_default();
        match status.code.as_str() {
            _ if status.clean_offset.0 >= records => break,
            "CLEANING" => {
                cleaning += began.elapsed();
                meanwhile.push(result);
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
    if let Some((before, after)) = before.zip(metrics.map(Usage::read).transpose()?) {
        let seconds = after.cpu_seconds - before.cpu_seconds;
        println!(
            "in each of the broker's {seconds:.1} CPU seconds: {:.0} MB of log, {:.0} MB read",
            dirty / seconds,
            (after.read_bytes - before.read_bytes) / 1e6 / seconds
        );
    }
    Ok(meanwhile)
}

/// A broker's resource usage, and the amount that its cleaner has read.
struct Usage {
    cpu_seconds: f64,
    read_bytes: f64,
}

impl Usage {
    fn read(address: &str) -> Result<Self> {
        let mut connection = TcpStream::connect(address).context("cannot connect to METRICS")?;
        write!(connection, "GET /metrics HTTP/1.0\r\n\r\n")?;
        let page = read_to_string(connection)?;
        let metric = |name: &str| {
            page.lines()
                .find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok())
                .with_context(|| format!("{address} shows no {name}"))
        };
        Ok(Self {
            cpu_seconds: metric("highwater_process_cpu_seconds_total")?,
            read_bytes: metric("highwater_compaction_read_bytes_total")?,
        })
    }
}

fn p99(mut latencies: Vec<Duration>) -> Duration {
    latencies.sort_unstable();
    latencies
        .get(latencies.len() * 99 / 100)
        .copied()
        .unwrap_or_default()
}
