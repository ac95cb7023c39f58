//! Three members of a consumer group that read, remember and commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_client::{Client, ConsumedRecord, GroupConsumer};
use highwater_proto::Offset;
use tokio::sync::watch;

use crate::checker::FinalLog;
use crate::stamp::{Parts, Stamp};

/// Id of the group.
pub(super) const GROUP: &str = "billing";
/// Its members.
pub(super) const MEMBERS: u32 = 3;

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// Longer than brokers take to fail over.
const SESSION: Duration = Duration::from_secs(10);
/// Pause of a member after an error.
const PAUSE: Duration = Duration::from_millis(200);

/// What the members have processed together.
#[derive(Debug, Default)]
pub(super) struct Processed {
    partitions: BTreeMap<u32, Partition>,
    /// Records that came again, as they may after a member lost a partition.
    pub(super) repeats: u64,
    /// What must not have happened.
    pub(super) violations: Vec<String>,
    /// The errors that `recv` returned to members.
    pub(super) failures: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
struct Partition {
    /// By offset.
    records: Vec<Option<Stamp>>,
    /// Below it everything was processed.
    complete: usize,
}

impl Processed {
    fn note(&mut self, record: &ConsumedRecord) {
        let (number, offset) = (record.partition, record.offset);
        let stamp = Stamp::of(&Parts {
            timestamp_ms: record.timestamp_ms,
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone().collect(),
        });
        let stamp = match stamp {
            Ok(stamp) => stamp,
            Err(forgery) => {
                let what = format!("the group got {number}/{offset}: {}", forgery.0);
                self.violations.push(what);
                return;
            }
        };
        let at = usize::try_from(offset).expect("a log that was read fits into memory");
        let partition = self.partitions.entry(number).or_default();
        if partition.records.len() <= at {
            partition.records.resize(at + 1, None);
        }
        match partition.records[at].replace(stamp) {
            Some(before) if before != stamp => {
                let what = format!("the group got {before:?}, then {stamp:?} at {number}/{offset}");
                self.violations.push(what);
            }
            Some(_) => self.repeats += 1,
            None => {}
        }
        let is_done = |at: &usize| matches!(partition.records.get(*at), Some(Some(_)));
        partition.complete = (partition.complete..)
            .find(|at| !is_done(at))
            .expect("a log has an end");
    }

    /// The first offset that was not processed yet.
    pub(super) fn complete(&self, partition: u32) -> Offset {
        let complete = self.partitions.get(&partition).map_or(0, |at| at.complete);
        Offset(complete as u64)
    }

    /// From this offset on the partition begins again with other records.
    pub(super) fn give_up(&mut self, partition: u32, end: Offset) {
        let end = usize::try_from(end.0).unwrap_or(usize::MAX);
        if let Some(partition) = self.partitions.get_mut(&partition) {
            partition.records.truncate(end);
            partition.complete = partition.complete.min(end);
        }
    }

    /// Compares with what the partition holds in the end.
    pub(super) fn compare(&self, log: &FinalLog) -> Vec<String> {
        const MOST_SHOWN: usize = 5;
        let number = log.place.partition.0;
        let none = Vec::new();
        let got = self.partitions.get(&number).map_or(&none, |at| &at.records);
        let differs = log.records.iter().filter_map(|record| {
            let at = usize::try_from(record.offset.0).ok()?;
            let got = got.get(at).copied().flatten();
            let offset = record.offset;
            (got != record.stamp.ok()).then(|| {
                format!(
                    "{number}/{offset} holds {:?}, the group got {got:?}",
                    record.stamp
                )
            })
        });
        differs.take(MOST_SHOWN).collect()
    }
}

/// Reads as a member until it is stopped. Records errors and keeps reading.
pub(super) async fn read(
    client: Client,
    topic: String,
    number: u32,
    processed: Arc<Mutex<Processed>>,
    mut stop: watch::Receiver<bool>,
) -> Result<(), highwater_client::Error> {
    let mut consumer = client
        .consumer()
        .group(GROUP)
        .topics([topic])
        .client_id(&format!("member-{number}"))
        .session_timeout(SESSION)
        .auto_commit(COMMIT_INTERVAL)
        .build()
        .await?;
    tokio::select! {
        () = process(&mut consumer, &processed) => {}
        // Also stop if the sender of the stop signal is gone.
        () = async { drop(stop.wait_for(|stop| *stop).await) } => {}
    }
    consumer.close().await
}

async fn process(consumer: &mut GroupConsumer, processed: &Mutex<Processed>) {
    loop {
        let received = consumer.recv().await;
        let failure = {
            let mut processed = processed.lock().expect("nobody panics with it");
            match &received {
                Ok(record) => {
                    processed.note(record);
                    None
                }
                Err(error) => {
                    *processed.failures.entry(error.to_string()).or_default() += 1;
                    Some(())
                }
            }
        };
        if let Ok(record) = &received {
            consumer.done(record);
        }
        if failure.is_some() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// The partitions that the group has not read up to these offsets.
pub(super) fn behind(processed: &Processed, ends: &BTreeMap<u32, Offset>) -> BTreeSet<u32> {
    let behind = ends
        .iter()
        .filter(|(partition, end)| processed.complete(**partition) < **end);
    behind.map(|(partition, _)| *partition).collect()
}
