//! `highwater bench transactions`: one producer that commits one transaction after the other.
//!
//! The latency is that of the call that commits, which includes the records not yet acknowledged.
//! `--commit-alone` leaves those out.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::{
    Client, Error as ClientError, GroupConsumer, Record, StartOffset, TransactionalProducer,
};
use highwater_terminal::Time;
use serde::Serialize;
use tokio::task::JoinSet;

use crate::answer::Answer;
use crate::error::Error;
use crate::observer::{Counter, observe};
use crate::payload::Payload;
use crate::records;
use crate::report::{Bound, Parameters, Report};
use crate::tally::Tally;
use crate::target::{self, Target};
use crate::topic::{self, Topic};
use crate::window::Window;

/// Time for the broker to finish what it does after its last response.
const SETTLE_TIME: Duration = Duration::from_millis(1);

/// Options of `highwater bench transactions`.
#[derive(Debug, Clone, Args, Serialize)]
pub struct Options {
    #[command(flatten)]
    #[serde(flatten)]
    records: records::Options,

    /// Records in each transaction, spread over all partitions
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=1_000_000),
        help_heading = "Load"
    )]
    per_transaction: u32,

    /// Keep sending for at least this long before each commit
    #[arg(
        long,
        value_name = "TIME",
        default_value = "0ms",
        help_heading = "Load"
    )]
    #[serde(rename = "commit_every_seconds")]
    commit_every: Time,

    /// Measure only the commit: first wait until all records are acknowledged and the broker is
    /// idle
    #[arg(long, conflicts_with = "commit_every", help_heading = "Load")]
    commit_alone: bool,

    /// Consume the records in a consumer group, and commit their offsets together with the next
    /// records in a single call
    #[arg(long, conflicts_with_all = ["commit_every", "compression", "batch_size"])]
    #[arg(help_heading = "Load")]
    with_offsets: bool,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) topic: topic::Options,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) target: target::Options,
}

enum Writer {
    Producer(TransactionalProducer),
    Member(Box<GroupConsumer>),
}

struct Load {
    options: Options,
    topic: String,
    partitions: u32,
    payload: Payload,
}

/// Measures.
pub(crate) async fn run(
    options: &Options,
    target: &Target,
    topic: &Topic,
) -> Result<Answer, Error> {
    let load = Load {
        options: options.clone(),
        topic: topic.name.clone(),
        partitions: topic.partitions,
        payload: Payload::new(options.records.record_size.as_usize()),
    };
    let name = format!("bench-{}-{}", topic.name, std::process::id());
    let writer = load.writer(&target.client, &name).await;
    let writer = writer.map_err(|error| Error::broker("cannot start a producer", error))?;
    let (counter, window) = (Arc::new(Counter::default()), options.records.window());
    let generators = JoinSet::from_iter([load.run(writer, window, Arc::clone(&counter))]);
    let (tally, observed) = observe(window, &target.meter, &counter, generators).await?;
    if options.with_offsets {
        let deleted = target.client.admin().delete_group(&name).await;
        deleted.map_err(|error| Error::broker(format!("cannot delete group {name}"), error))?;
    }
    let size = match options.commit_every.0 {
        time if time.is_zero() => format!("{} records", options.per_transaction),
        time => format!("{time:?}"),
    };
    let title = format!(
        "Transactions of {size}: records of {} bytes, partitions: {}, latency of the commit",
        options.records.record_size.0, topic.partitions
    );
    let parameters = Parameters::new("transactions", topic, options);
    let bound = Bound::SyncAndRoundTrip;
    Ok(Report::new(window, tally, observed, target.limits, bound, parameters).answer(&title))
}

impl Load {
    async fn writer(&self, client: &Client, name: &str) -> Result<Writer, ClientError> {
        let records = &self.options.records;
        let producer = client.producer().batch_bytes(records.batch_size.as_usize());
        let producer = producer.compression(records.compression);
        if !self.options.with_offsets {
            return producer.transactional(name).await.map(Writer::Producer);
        }
        // The group starts with one transaction's worth of new records.
        let (admin, producer) = (client.admin(), producer.build()?);
        for partition in 0..self.partitions {
            let end = admin
                .find_offset(&self.topic, partition, StartOffset::Latest)
                .await?;
            admin
                .set_group_offsets(name, &[(self.topic.clone(), partition, end.offset)])
                .await?;
        }
        for record in self.records(0) {
            drop(producer.send(record).await?);
        }
        producer.close().await?;
        let group = client.consumer().group(name).topics([&self.topic]);
        Ok(Writer::Member(Box::new(
            group.exactly_once().build().await?,
        )))
    }

    async fn run(self, mut writer: Writer, window: Window, counter: Arc<Counter>) -> Tally {
        let mut tally = Tally::new(window);
        while Instant::now() < window.to && tally.errors == 0 {
            match self.transact(&mut writer).await {
                Ok((records, commit_started)) => {
                    let (now, bytes) = (Instant::now(), records * self.payload.record_bytes());
                    tally.took(commit_started, now, 1);
                    tally.done(now, records, bytes);
                    counter.add(records, bytes);
                }
                Err(error) => tally.failed(self.options.per_transaction.into(), error),
            }
        }
        if let Writer::Member(member) = writer
            && let Err(error) = member.close().await
        {
            tally.failed(1, error);
        }
        tally
    }

    /// Returns how many records were committed, and when the commit started.
    async fn transact(&self, writer: &mut Writer) -> Result<(u64, Instant), ClientError> {
        let count = u64::from(self.options.per_transaction);
        match writer {
            Writer::Producer(producer) => {
                let transaction = producer.transaction().await?;
                let (began, mut sent) = (Instant::now(), 0);
                let mut awaited = Vec::new();
                while sent == 0 || began.elapsed() < self.options.commit_every.0 {
                    for record in self.records(sent) {
                        let delivery = transaction.send(record).await?;
                        awaited.extend(self.options.commit_alone.then_some(delivery));
                    }
                    sent += count;
                    // `send` rarely waits, and the producer's task must get to run.
                    tokio::task::yield_now().await;
                }
                for delivery in awaited {
                    delivery.await?;
                }
                let started = self.start_commit().await;
                transaction.commit().await.map(|()| (sent, started))
            }
            Writer::Member(member) => {
                for _ in 0..count {
                    member.recv().await?;
                }
                let started = self.start_commit().await;
                let is_committed = member.commit_and_produce(self.records(0)).await?;
                Ok((if is_committed { count } else { 0 }, started))
            }
        }
    }

    async fn start_commit(&self) -> Instant {
        if self.options.commit_alone {
            tokio::time::sleep(SETTLE_TIME).await;
        }
        Instant::now()
    }

    fn records(&self, first: u64) -> impl Iterator<Item = Record<'_>> + Send {
        (0..self.options.per_transaction).map(move |number| {
            let value = self.payload.record(first + u64::from(number));
            Record::to(&self.topic)
                .partition(number % self.partitions)
                .value(value)
        })
    }
}
