//! Readers that receive through the client crate.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::Poll;

use anyhow::{Context as _, Result, ensure};
use futures::stream::{BoxStream, StreamExt as _};
use highwater_client::{Client, ConsumedRecord, Error, StartOffset};
use highwater_kit::PATIENCE;
use highwater_proto::Offset;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::checker::FinalLog;
use crate::stamp::{Forgery, Parts, Place, Stamp};

/// Records what a consumer receives.
pub trait Observer: Sync {
    /// Takes the next record.
    ///
    /// # Errors
    /// When the reader cannot go on after this record.
    fn receive(&self, record: ConsumedRecord) -> Result<()>;

    /// Called before the consumer waits for more records.
    fn flush(&self) {}
}

/// Passes the records of a consumer, with or without a group, to the observer until either fails.
///
/// # Errors
/// The consumer's or the observer's.
pub async fn follow(
    mut consumer: BoxStream<'_, Result<ConsumedRecord, Error>>,
    observer: &dyn Observer,
) -> Result<()> {
    poll_fn(|context| {
        while let Poll::Ready(record) = consumer.poll_next_unpin(context) {
            observer.receive(record.context("the consumer has ended")??)?;
        }
        observer.flush();
        Poll::Pending
    })
    .await
}

/// A consumer that must receive exactly what the partitions of a load hold in the end.
#[derive(Debug)]
pub(super) struct WholeTopicReader {
    task: JoinHandle<()>,
    received: mpsc::UnboundedReceiver<Result<ConsumedRecord>>,
}

impl Observer for mpsc::UnboundedSender<Result<ConsumedRecord>> {
    fn receive(&self, record: ConsumedRecord) -> Result<()> {
        self.send(Ok(record)).ok().context("the load is gone")
    }
}

impl WholeTopicReader {
    pub(super) fn start(runtime: &Handle, places: &[Place], client: &Client, topic: &str) -> Self {
        let mut builder = client.consumer();
        for place in places {
            builder = builder.assign(topic, place.partition.0, StartOffset::Earliest);
        }
        let (sender, received) = mpsc::unbounded_channel::<Result<ConsumedRecord>>();
        let task = runtime.spawn(async move {
            let ended = match builder.build().await {
                Ok(consumer) => follow(consumer.boxed(), &sender).await,
                Err(error) => Err(error.into()),
            };
            if let Err(error) = ended {
                // If the load is gone, no test waits for the error.
                let _ = sender.send(Err(error));
            }
        });
        Self { task, received }
    }

    /// Waits until the consumer has received as many records as the logs hold, and compares them.
    pub(super) async fn compare_with(mut self, finals: &[FinalLog]) -> Result<()> {
        let total: usize = finals.iter().map(|log| log.records.len()).sum();
        let mut by_partition: BTreeMap<u32, Vec<_>> = BTreeMap::new();
        for count in 0..total {
            let next = tokio::time::timeout(PATIENCE, self.received.recv()).await;
            let next = next.with_context(|| format!("{count} of {total} records were consumed"))?;
            let record = next.context("the consumer has panicked")??;
            let records = by_partition.entry(record.partition).or_default();
            records.push((Offset(record.offset), stamp_of(record)));
        }
        self.task.abort();
        for log in finals {
            let received = by_partition.remove(&log.place.partition.0);
            let held = log.records.iter().map(|it| (it.offset, it.stamp));
            ensure!(
                held.eq(received.unwrap_or_default()),
                "the consumer received other records than {} holds",
                log.place
            );
        }
        Ok(())
    }
}

fn stamp_of(record: ConsumedRecord) -> Result<Stamp, Forgery> {
    Stamp::of(&Parts {
        timestamp_ms: record.timestamp_ms,
        key: record.key,
        value: record.value,
        headers: record.headers.collect(),
    })
}
