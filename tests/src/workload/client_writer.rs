//! Writers that send through the client crate.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use highwater_client::{Delivery, Error, Producer, Record, Transaction};
use highwater_proto::{Offset, TopicId};
use tokio::sync::Semaphore;

use super::batch;
use super::source::{Recorder, Source, Write};
use crate::history::SendOutcome;
use crate::stamp::Parts;

/// Most writes whose outcome a producer has not reported yet.
const MAX_IN_FLIGHT: u32 = 500;

/// The name of each topic that is written to. The client crate does not take ids.
pub type TopicNames = BTreeMap<TopicId, String>;

/// Sends what the source gives, without waiting for one write before the next. Returns when the
/// source has ended and every outcome is recorded.
///
/// The base offset of an acknowledged write may be
/// [`highwater_client::RecordMetadata::UNKNOWN_OFFSET`].
///
/// # Errors
/// When the producer cannot be closed.
pub async fn write(
    producer: Producer,
    topics: &TopicNames,
    source: &mut dyn Source,
) -> Result<(), Error> {
    let window = Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize));
    while let Some(writes) = source.next_request().await {
        for write in writes {
            let permit = Arc::clone(&window).acquire_owned().await;
            let sent = send(Sender::Producer(&producer), topics, &write).await;
            tokio::spawn(async move {
                record_outcome(sent, write.recorder).await;
                drop(permit);
            });
        }
    }
    let closed = producer.close().await;
    drop(window.acquire_many(MAX_IN_FLIGHT).await);
    closed
}

/// Adds writes to a transaction, and waits until every outcome is recorded.
pub async fn write_in(transaction: &Transaction, topics: &TopicNames, writes: Vec<Write>) {
    let mut outcomes = Vec::new();
    for write in writes {
        let sent = send(Sender::Transaction(transaction), topics, &write).await;
        outcomes.push(record_outcome(sent, write.recorder));
    }
    join_all(outcomes).await;
}

enum Sender<'a> {
    Producer(&'a Producer),
    Transaction(&'a Transaction),
}

/// Leaves the batching of a single record to the producer. Several records must stay together, so
/// they are sent as a batch.
async fn send(sender: Sender<'_>, topics: &TopicNames, write: &Write) -> Result<Delivery, Error> {
    let topic = &topics[&write.place.topic];
    let partition = write.place.partition.0;
    if let [parts] = &write.records[..] {
        let record = record(topic, partition, parts);
        return match sender {
            Sender::Producer(producer) => producer.send(record).await,
            Sender::Transaction(transaction) => transaction.send(record).await,
        };
    }
    let batch = batch::builder(&write.records);
    match sender {
        Sender::Producer(producer) => producer.send_batch(topic, partition, batch).await,
        Sender::Transaction(transaction) => transaction.send_batch(topic, partition, batch).await,
    }
}

fn record<'a>(topic: &'a str, partition: u32, parts: &'a Parts) -> Record<'a> {
    let mut record = Record::to(topic)
        .partition(partition)
        .headers(&parts.headers)
        .timestamp_ms(parts.timestamp_ms);
    if let Some(key) = &parts.key {
        record = record.key(key);
    }
    if let Some(value) = &parts.value {
        record = record.value(value);
    }
    record
}

async fn record_outcome(sent: Result<Delivery, Error>, recorder: Recorder) {
    let delivered = match sent {
        Ok(delivery) => delivery.await,
        Err(error) => Err(error),
    };
    recorder(match delivered {
        // The client crate does not report the log start, and 0 claims nothing about it.
        Ok(stored) => SendOutcome::Acked {
            base_offset: Offset(stored.offset),
            log_start: Offset(0),
        },
        Err(error) => SendOutcome::failed(error.reason().name(), error.is_definite()),
    });
}
