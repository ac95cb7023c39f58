//! Reads a changelog outside of any task.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_client::{Consumer, StartOffset};

use super::Instance;
use crate::error::Result;

/// A reader of all committed records of a partition, once its open transactions have ended.
pub(super) async fn read(instance: &Instance, topic: &str, partition: u32) -> Result<Consumer> {
    let client = &instance.client;
    client.admin().await_transactions(topic, partition).await?;
    let consumer = client.consumer().skip_deleted();
    let consumer = consumer.assign(topic, partition, StartOffset::Earliest);
    Ok(consumer.build().await?)
}

/// The wanted keys that have an entry.
pub(super) async fn keys(
    instance: &Instance,
    topic: &str,
    partition: u32,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<BTreeSet<Bytes>> {
    let mut keys = BTreeSet::new();
    let mut records = read(instance, topic, partition).await?;
    while let Some(record) = records.next_until_end().await? {
        let key = record.key.unwrap_or_default();
        if record.value.is_none() {
            keys.remove(&key);
        } else if is_wanted(&key) {
            // The key would otherwise keep its whole batch in memory.
            keys.insert(Bytes::copy_from_slice(&key));
        }
    }
    Ok(keys)
}
