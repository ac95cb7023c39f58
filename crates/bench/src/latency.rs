//! `highwater bench latency`: how long a record takes.
//!
//! First alone: one record in flight, from `send` to its acknowledgement. Then end to end: at a
//! steady rate, from when a record was due to be sent until a consumer of the same process has it,
//! so that one clock sees both.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::{Client, Consumer, Producer, Record, StartOffset};
use highwater_terminal::{Time, section};
use serde::Serialize;
use tokio::task::JoinSet;

use crate::answer::Answer;
use crate::error::Error;
use crate::generator::{Generator, Pace};
use crate::latencies::Percentiles;
use crate::observer::{Counter, observe};
use crate::payload::Payload;
use crate::records;
use crate::report::{Bound, Parameters, Report};
use crate::schedule::Schedule;
use crate::tally::Tally;
use crate::target::{self, Target};
use crate::timeline::{SlowLogs, Spike, Timeline};
use crate::timer::Timer;
use crate::topic::{self, Topic};
use crate::window::Window;

/// How long a consumer may need for the last record after it was acknowledged.
const LAST_RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Options of `highwater bench latency`.
#[derive(Debug, Clone, Args, Serialize)]
pub struct Options {
    #[command(flatten)]
    #[serde(flatten)]
    records: records::Options,

    /// Records per second in the end-to-end measurement
    #[arg(
        long,
        value_name = "RECORDS",
        default_value_t = 10_000,
        value_parser = clap::value_parser!(u64).range(1..=1_000_000_000),
        help_heading = "Load"
    )]
    rate: u64,

    /// Duration of the first measurement, which sends one record at a time [default: --duration]
    #[arg(long, value_name = "TIME", help_heading = "Load")]
    #[serde(
        rename = "alone_duration_seconds",
        skip_serializing_if = "Option::is_none"
    )]
    alone_duration: Option<Time>,

    /// List the slowest records of the end-to-end measurement, and what delayed them
    #[arg(long, help_heading = "Load")]
    timeline: bool,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) topic: topic::Options,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) target: target::Options,
}

/// The second part of the answer and what was run, as JSON.
#[derive(Debug, Serialize)]
struct WithEndToEnd<'a> {
    end_to_end: EndToEnd,
    #[serde(flatten)]
    parameters: Parameters<'a, Options>,
}

/// From producer to consumer, as JSON.
#[derive(Debug, Serialize)]
struct EndToEnd {
    records_per_second: f64,
    latency_us: Option<Percentiles>,
    broker_cpu_seconds_per_gb: Option<f64>,
    errors: u64,
    unsent: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    spikes: Option<Vec<Spike>>,
}

/// Measures.
pub(crate) async fn run(
    options: &Options,
    target: &Target,
    topic: &Topic,
) -> Result<Answer, Error> {
    let end_to_end_title = format!("End to end at {} records/s", options.rate);
    let alone = measure_alone(options, target, topic).await?;
    let (end_to_end, timeline) = measure_end_to_end(options, target, topic).await?;
    let mut text = format!(
        "{}\n{}\n{}\n{}",
        section("One record in flight, until it is acknowledged"),
        alone.text(),
        section(&end_to_end_title),
        end_to_end.text(),
    );
    if let Some(timeline) = &timeline {
        text += &format!("\n{}\n{}", section("Slowest records"), timeline.text());
    }
    let checked = alone.check().and_then(|()| end_to_end.check());
    let report = alone.with(WithEndToEnd {
        end_to_end: EndToEnd {
            records_per_second: end_to_end.records_per_second,
            latency_us: end_to_end.latency_us,
            broker_cpu_seconds_per_gb: end_to_end.broker_cpu_seconds_per_gb,
            errors: end_to_end.errors,
            unsent: end_to_end.unsent,
            spikes: timeline.map(|timeline| timeline.spikes),
        },
        parameters: Parameters::new("latency", topic, options),
    });
    Ok(Answer::new(text, &report, checked))
}

/// A producer that sends each record at once.
fn producer(options: &Options, client: &Client) -> Result<Producer, Error> {
    let batch_bytes = options.records.batch_size.as_usize();
    client
        .producer()
        .linger(Duration::ZERO)
        .batch_bytes(batch_bytes)
        .max_batch_bytes(batch_bytes.max(8 << 20))
        .compression(options.records.compression)
        .build()
        .map_err(|error| Error::broker("cannot make a producer", error))
}

async fn measure_alone(
    options: &Options,
    target: &Target,
    topic: &Topic,
) -> Result<Report<()>, Error> {
    let counter = Arc::new(Counter::default());
    let duration = options.alone_duration.unwrap_or(options.records.duration);
    let window = Window::new(Instant::now(), options.records.warmup.0, duration.0);
    let alone = Alone {
        producer: producer(options, &target.client)?,
        topic: topic.name.clone(),
        payload: Payload::new(options.records.record_size.as_usize()),
        window,
        counter: Arc::clone(&counter),
    };
    let mut generators = JoinSet::new();
    generators.spawn(alone.run());
    let (tally, observed) = observe(window, &target.meter, &counter, generators).await?;
    let bound = match options.topic.write_caching {
        true => Bound::None,
        false => Bound::SyncAndRoundTrip,
    };
    Ok(Report::new(
        window,
        tally,
        observed,
        target.limits,
        bound,
        (),
    ))
}

/// One record after the other.
struct Alone {
    producer: Producer,
    topic: String,
    payload: Payload,
    window: Window,
    counter: Arc<Counter>,
}

impl Alone {
    async fn run(self) -> Tally {
        let mut tally = Tally::new(self.window);
        let bytes = self.payload.record_bytes();
        for number in 0.. {
            let sent = Instant::now();
            if sent >= self.window.to {
                break;
            }
            let record = Record::to(&self.topic).value(self.payload.record(number));
            let acknowledged = match self.producer.send(record).await {
                Ok(delivery) => delivery.await.map(drop),
                Err(error) => Err(error),
            };
            if let Err(error) = acknowledged {
                tally.failed(1, error);
                break;
            }
            let now = Instant::now();
            self.counter.add(1, bytes);
            tally.done(now, 1, bytes);
            tally.took(sent, now, 1);
        }
        tally
    }
}

async fn measure_end_to_end(
    options: &Options,
    target: &Target,
    topic: &Topic,
) -> Result<(Report<()>, Option<Timeline>), Error> {
    let consumer = consumer(&target.client, topic).await?;
    let counter = Arc::new(Counter::default());
    let window = options.records.window();
    let schedule = Schedule::new(options.rate, 0, 1);
    let timer = Timer::new().map_err(|error| Error::new("cannot start a producer", error))?;
    let generator = Generator {
        producer: producer(options, &target.client)?,
        pace: Pace::Open(schedule),
        topic: topic.name.as_str().into(),
        payload: Arc::new(Payload::new(options.records.record_size.as_usize())),
        is_numbered: true,
        window,
        counter: Arc::clone(&counter),
        timer,
    };
    let mut generators = JoinSet::new();
    let acknowledged = Arc::clone(&counter);
    generators.spawn(async move {
        let sending = tokio::spawn(generator.run());
        receive(consumer, schedule, window, sending, &acknowledged).await
    });
    let run = observe(window, &target.meter, &counter, generators);
    let (measured, slow_logs) = if options.timeline {
        let (measured, slow_logs) = SlowLogs::during(&target.client.admin(), run).await?;
        (measured, Some(slow_logs))
    } else {
        (run.await, None)
    };
    let (tally, observed) = measured?;
    let timeline =
        slow_logs.map(|logs| logs.explain(&tally.spikes, &tally.slow_sends, window.from));
    Ok((
        Report::new(window, tally, observed, None, Bound::None, ()),
        timeline,
    ))
}

/// A consumer that reads what comes from now on. Its ends are looked up before, so that it misses
/// no record.
async fn consumer(client: &Client, topic: &Topic) -> Result<Consumer, Error> {
    let failure = |error| Error::broker("cannot make a consumer", error);
    let admin = client.admin();
    let mut builder = client.consumer();
    for partition in 0..topic.partitions {
        let end = admin
            .find_offset(&topic.name, partition, StartOffset::Latest)
            .await;
        let end = end.map_err(failure)?.offset;
        builder = builder.assign(&topic.name, partition, StartOffset::Offset(end));
    }
    builder.build().await.map_err(failure)
}

/// Receives records until all that were acknowledged are there; their numbers say when they were
/// due.
async fn receive(
    mut consumer: Consumer,
    schedule: Schedule,
    window: Window,
    sending: tokio::task::JoinHandle<Tally>,
    acknowledged: &Counter,
) -> Tally {
    let mut tally = Tally::new(window);
    let mut received = 0;
    let mut sending = std::pin::pin!(sending);
    let sent = loop {
        tokio::select! {
            biased;
            record = consumer.recv() => match record {
                Ok(record) => {
                    received += 1;
                    count(&mut tally, schedule, window, &record);
                }
                Err(error) => {
                    tally.failed(1, error);
                    break (&mut sending).await;
                }
            },
            sent = &mut sending => break sent,
        }
    };
    match sent {
        Ok(sent) => {
            // The producer's latencies are those of acknowledgements: they are not copied.
            tally.add_failures(&sent);
            tally.slow_sends = sent.slow_sends;
            let end = schedule.due_by(window.to - window.start);
            for number in end - sent.unsent..end {
                tally.unsent(window.start + schedule.due_at(number));
            }
        }
        Err(error) => tally.failed(1, error),
    }
    let rest = async {
        while received < acknowledged.records() && tally.errors == 0 {
            match consumer.recv().await {
                Ok(record) => {
                    received += 1;
                    count(&mut tally, schedule, window, &record);
                }
                Err(error) => tally.failed(1, error),
            }
        }
    };
    if tokio::time::timeout(LAST_RECORD_TIMEOUT, rest)
        .await
        .is_err()
    {
        let missing = acknowledged.records().saturating_sub(received);
        tally.failed(missing, "acknowledged records did not reach the consumer");
    }
    tally
}

fn count(
    tally: &mut Tally,
    schedule: Schedule,
    window: Window,
    record: &highwater_client::ConsumedRecord,
) {
    let now = Instant::now();
    let number = record.key.as_ref().and_then(|key| key[..].try_into().ok());
    let Some(number) = number.map(u64::from_be_bytes) else {
        return tally.failed(1, "another producer writes to the topic");
    };
    let bytes = record.value.as_ref().map_or(0, |value| value.len() as u64);
    tally.done(now, 1, bytes);
    tally.took(window.start + schedule.due_at(number), now, 1);
}
