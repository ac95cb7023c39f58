//! Copies the state of backfilled operators to the changelogs of the app.
//!
//! It writes in transactions of the session's member, so an instance that has lost its place in the
//! group writes nothing more. A copy that is interrupted is made again from its start.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_client::{Record, TransactionalProducer};

use crate::error::Result;
use crate::runtime::changelog;
use crate::runtime::session::Session;
use crate::topology::{Copying, Transfer};

/// A transaction is committed at this size, so that it ends long before its timeout.
const TRANSACTION_BYTES: usize = 16 << 20;

pub(super) async fn copy(session: &Session, transfers: &[Transfer]) -> Result<()> {
    // The workers have the lower numbers.
    let number = u32::try_from(session.workers).unwrap_or(u32::MAX);
    let lane = session.member.lane(number, session.instance.producer());
    let lane = lane.await?;
    session.require_same_member()?;
    for transfer in transfers {
        for partition in 0..transfer.partitions {
            let mut writer = Writer {
                lane: &lane,
                topic: &transfer.to,
                partition,
                records: Vec::new(),
                bytes: 0,
            };
            copy_partition(session, transfer, &mut writer).await?;
            writer.commit().await?;
        }
    }
    Ok(())
}

async fn copy_partition(
    session: &Session,
    transfer: &Transfer,
    writer: &mut Writer<'_>,
) -> Result<()> {
    let partition = writer.partition;
    let mut staying = BTreeSet::new();
    for key in stored_keys(session, transfer, partition).await? {
        if transfer.copying(&key) == Some(Copying::Replace) {
            writer.write(key, None).await?;
        } else {
            staying.insert(key);
        }
    }
    // The app's stage may have more tasks, for other operators.
    if partition >= session.deployment.topics[&*transfer.from].1 {
        return Ok(());
    }
    let mut records = changelog::read(&session.instance, &transfer.from, partition).await?;
    while let Some(record) = records.next_until_end().await? {
        let key = record.key.unwrap_or_default();
        if transfer.copying(&key).is_some() && !staying.contains(&key) {
            writer.write(key, record.value).await?;
        }
    }
    Ok(())
}

/// The keys in the app's changelog that the copy must delete or leave alone.
async fn stored_keys(
    session: &Session,
    transfer: &Transfer,
    partition: u32,
) -> Result<BTreeSet<Bytes>> {
    if transfer.operators.values().all(|it| *it == Copying::Add) {
        return Ok(BTreeSet::new());
    }
    let is_wanted = |key: &[u8]| transfer.copying(key).is_some_and(|it| it != Copying::Add);
    changelog::keys(&session.instance, &transfer.to, partition, is_wanted).await
}

struct Writer<'a> {
    lane: &'a TransactionalProducer,
    topic: &'a str,
    partition: u32,
    records: Vec<(Bytes, Option<Bytes>)>,
    bytes: usize,
}

impl Writer<'_> {
    async fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<()> {
        self.bytes += size_of::<(Bytes, Option<Bytes>)>() + key.len();
        self.bytes += value.as_ref().map_or(0, Bytes::len);
        self.records.push((key, value));
        if self.bytes >= TRANSACTION_BYTES {
            self.commit().await?;
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<()> {
        if self.records.is_empty() {
            return Ok(());
        }
        let transaction = self.lane.transaction().await?;
        for (key, value) in std::mem::take(&mut self.records) {
            let mut record = Record::to(self.topic).partition(self.partition).key(&key);
            if let Some(value) = &value {
                record = record.value(value);
            }
            drop(transaction.send(record).await?);
        }
        self.bytes = 0;
        Ok(transaction.commit().await?)
    }
}
