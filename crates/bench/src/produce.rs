//! `highwater bench produce`: how fast records are acknowledged, and after how long.
//!
//! Without `--rate` the loop is closed: each producer keeps a number of batches on their way, and
//! the latency of a record counts from its `send`. With `--rate` it is open: records are sent when
//! they are due, and their latency counts from then.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use highwater_client::{Client, Producer};
use highwater_proto::REMEMBERED_BATCHES;
use highwater_proto::batch::{BatchBuilder, NewRecord};
use highwater_terminal::Time;
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::answer::Answer;
use crate::error::Error;
use crate::generator::{Generator, Pace};
use crate::observer::{Counter, observe};
use crate::payload::Payload;
use crate::report::{Bound, Parameters, Report};
use crate::schedule::Schedule;
use crate::tally::Tally;
use crate::target::{self, Target};
use crate::timer::Timer;
use crate::topic::{self, Topic};
use crate::window::Window;
use crate::{raw, records};

/// How long a record may take before it counts as failed.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Most batches of one partition that a producer without idempotence has on their way.
const MAX_IN_FLIGHT: usize = 64;

/// The least that a producer may buffer, in bytes.
const MIN_BUFFER_BYTES: usize = 64 << 20;

/// Options of `highwater bench produce`.
#[derive(Debug, Clone, Args, Serialize)]
pub struct Options {
    #[command(flatten)]
    #[serde(flatten)]
    records: records::Options,

    /// Number of producers, each with its own connection
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..),
        help_heading = "Load"
    )]
    producers: u32,

    /// Maximum number of unacknowledged batches per producer. At most 16 batches per partition are
    /// in flight
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 64,
        value_parser = clap::value_parser!(u32).range(1..),
        help_heading = "Load"
    )]
    in_flight: u32,

    /// Disable idempotence, which allows 64 batches in flight per partition
    #[arg(long, help_heading = "Load")]
    no_idempotence: bool,

    /// Send this many records per second in total [default: as fast as --in-flight allows]
    #[arg(
        long,
        value_name = "RECORDS",
        value_parser = clap::value_parser!(u64).range(1..=1_000_000_000),
        help_heading = "Load"
    )]
    rate: Option<u64>,

    /// How long a batch waits for more records. Requires --rate
    #[arg(
        long,
        value_name = "TIME",
        default_value = "0ms",
        requires = "rate",
        help_heading = "Load"
    )]
    #[serde(rename = "linger_seconds")]
    linger: Time,

    /// Bypass the client's producer and send prebuilt batches, to measure the broker's maximum
    /// throughput
    #[arg(long, conflicts_with = "rate", help_heading = "Load")]
    raw: bool,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) topic: topic::Options,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) target: target::Options,
}

/// Measures.
pub(crate) async fn run(
    options: &Options,
    target: &Target,
    topic: &Topic,
) -> Result<Answer, Error> {
    let report = measure(options, target, topic).await?;
    Ok(report.answer(&title(options, topic)))
}

fn title(options: &Options, topic: &Topic) -> String {
    let promise = match options.topic.write_caching {
        true => "memory",
        false => "disk",
    };
    let pace = match options.rate {
        Some(rate) => format!("{rate} records/s"),
        None => format!("{} batches in flight each", options.in_flight),
    };
    format!(
        "Produce: records of {} bytes, batches of {} bytes, partitions: {}, producers: {}{}, \
         {pace}, acknowledged from {promise}",
        options.records.record_size.0,
        options.records.batch_size.0,
        topic.partitions,
        options.producers,
        if options.raw { " (raw)" } else { "" },
    )
}

async fn measure<'a>(
    options: &'a Options,
    target: &Target,
    topic: &'a Topic,
) -> Result<Report<Parameters<'a, Options>>, Error> {
    if options.rate.is_none() {
        check_batch_size(&options.records, &target.client, topic).await?;
    }
    let counter = Arc::new(Counter::default());
    let window = options.records.window();
    let generators = match options.raw {
        true => {
            let load = raw::Load {
                topic,
                records: &options.records,
                streams: options.producers,
                in_flight: options.in_flight,
                window,
            };
            raw::start(load, &target.client, &counter).await?
        }
        false => start(options, &target.client, topic, window, &counter)?,
    };
    let (tally, observed) = observe(window, &target.meter, &counter, generators).await?;
    let bound = match options.topic.write_caching {
        true => Bound::SequentialWrite,
        false => Bound::OverwriteSync,
    };
    let parameters = Parameters::new("produce", topic, options);
    Ok(Report::new(
        window,
        tally,
        observed,
        target.limits,
        bound,
        parameters,
    ))
}

/// The producer would send smaller batches than the report says.
async fn check_batch_size(
    records: &records::Options,
    client: &Client,
    topic: &Topic,
) -> Result<(), Error> {
    let names = [topic.name.clone()];
    let found = client.admin().topology(&names).await;
    let found = found.map_err(|error| Error::broker("cannot measure", error))?;
    let limit = found.topics.first().and_then(|one| one.max_message_bytes);
    match limit.filter(|limit| records.batch_size.0 > *limit) {
        Some(limit) => Err(Error::new(
            "cannot measure",
            format!(
                "--batch-size exceeds the topic's max.message.bytes of {limit}: lower it, or name \
                 a --topic with a higher limit"
            ),
        )),
        None => Ok(()),
    }
}

fn start(
    options: &Options,
    client: &Client,
    topic: &Topic,
    window: Window,
    counter: &Arc<Counter>,
) -> Result<JoinSet<Tally>, Error> {
    let failure = |error: std::io::Error| Error::new("cannot start a producer", error);
    let payload = Arc::new(Payload::new(options.records.record_size.as_usize()));
    let mut generators = JoinSet::new();
    for number in 0..options.producers {
        let (producer, pace) = producer(options, client, number)?;
        let generator = Generator {
            producer,
            pace,
            topic: topic.name.as_str().into(),
            payload: Arc::clone(&payload),
            is_numbered: false,
            window,
            counter: Arc::clone(counter),
            timer: Timer::new().map_err(failure)?,
        };
        generators.spawn(generator.run());
    }
    Ok(generators)
}

/// The producer of the generator with this number, and how that one is paced.
fn producer(options: &Options, client: &Client, number: u32) -> Result<(Producer, Pace), Error> {
    let in_flight = options.in_flight as usize;
    let batch_bytes = options.records.batch_size.as_usize();
    let batch = BatchShape::new(options.records.record_size.as_usize(), batch_bytes);
    let (batch_bytes, pace) = match options.rate {
        None => (
            // A batch is complete with its last record, so that none waits for the linger.
            batch.bytes,
            Pace::Closed {
                batches: Semaphore::new(in_flight),
                records: batch.records,
            },
        ),
        Some(rate) => {
            let (number, producers) = (u64::from(number), u64::from(options.producers));
            (
                batch_bytes.max(batch.bytes),
                Pace::Open(Schedule::new(rate, number, producers)),
            )
        }
    };
    // A closed loop counts batches, so they must not grow.
    let (linger, max_batch_bytes) = match options.rate {
        None => (Duration::from_millis(5), batch_bytes),
        Some(_) => (options.linger.0, batch_bytes.max(8 << 20)),
    };
    let most_in_flight = match options.no_idempotence {
        true => MAX_IN_FLIGHT,
        false => REMEMBERED_BATCHES,
    };
    let producer = client
        .producer()
        .enable_idempotence(!options.no_idempotence)
        .batch_bytes(batch_bytes)
        .max_batch_bytes(max_batch_bytes)
        .buffer_bytes((2 * in_flight * batch_bytes).max(MIN_BUFFER_BYTES))
        .max_in_flight(in_flight.min(most_in_flight))
        .compression(options.records.compression)
        .linger(linger)
        .delivery_timeout(DELIVERY_TIMEOUT)
        .build()
        .map_err(|error| Error::broker("cannot make a producer", error))?;
    Ok((producer, pace))
}

/// How many records a batch holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchShape {
    /// Records of one size and one timestamp; at least one.
    pub(crate) records: u64,
    /// Bytes of the batch with them, before compression.
    pub(crate) bytes: usize,
}

impl BatchShape {
    /// The fullest batch of no more than `batch_bytes`, or one record if that is larger.
    pub(crate) fn new(record_bytes: usize, batch_bytes: usize) -> Self {
        let value = vec![0; record_bytes];
        let record = NewRecord {
            value: Some(&value),
            ..NewRecord::default()
        };
        let mut builder = BatchBuilder::new();
        let mut shape = Self {
            records: 1,
            bytes: builder.batch_bytes_with(&record),
        };
        while builder.batch_bytes_with(&record) <= batch_bytes && builder.append(&record).is_ok() {
            shape = Self {
                records: u64::from(builder.record_count()),
                bytes: builder.batch_bytes(),
            };
        }
        shape
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_as_full_as_its_size_allows() {
        let shape = BatchShape::new(1024, 64 << 10);
        assert_eq!(shape.records, 63);
        assert!(shape.bytes <= 64 << 10, "{shape:?}");
        assert!(shape.bytes + 1024 > 64 << 10, "{shape:?}");
    }

    #[test]
    fn a_record_larger_than_the_batch_size_has_a_batch_of_its_own() {
        let shape = BatchShape::new(4096, 100);
        assert_eq!(shape.records, 1);
        assert!(shape.bytes > 4096, "{shape:?}");
    }
}
