//! Reads the rows of a table from outside its tasks.

use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_client::{BatchConsumer, BatchEvent, Client, StartOffset, partition_of_key};
use tokio::sync::Mutex;

use crate::error::{Error, Result};
use crate::state::HashMap;
use crate::task::read_records;
use crate::topic::key_bytes;
use crate::{Key, Topic, Value};

/// A partition that was not read for this long is read anew, since compaction drops old deletes.
const STALE_AFTER: Duration = Duration::from_hours(1);

/// Looks up rows in a topic that [`Table::to`](crate::Table::to) writes, from any copy of the app
/// or any other program.
///
/// An answer has every change that readers of committed records could see when it was asked for.
/// The first question about a partition reads all of it into memory, and later ones read what is
/// new.
pub struct TableReader<K, V> {
    client: Client,
    topic: Topic<K, V>,
    partitions: Vec<Mutex<Option<Rows>>>,
}

struct Rows {
    consumer: BatchConsumer,
    values: HashMap<Option<Bytes>, (u64, Bytes)>,
    position: u64,
    read_at: Instant,
}

impl<K: Key, V: Value> TableReader<K, V> {
    /// The topic must exist, as it does once the app has started.
    pub async fn open(client: &Client, topic: &Topic<K, V>) -> Result<Self, Error> {
        let partitions = client.admin().topic(topic.name()).await?.partitions;
        Ok(Self {
            client: client.clone(),
            topic: topic.clone(),
            partitions: partitions.iter().map(|_| Mutex::default()).collect(),
        })
    }

    /// The row of a key. A null key is looked for in each partition.
    pub async fn get(&self, key: &K) -> Result<Option<V>, Error> {
        let key = key_bytes(key, &mut Vec::new()).map(Bytes::copy_from_slice);
        let count = u32::try_from(self.partitions.len()).unwrap_or(u32::MAX);
        let home = key.as_deref().map(|key| partition_of_key(key, count));
        for partition in home.map_or(0..count, |home| home..home + 1) {
            let found = self.read(partition, |rows| rows.values.get(&key).cloned());
            if let Some((offset, value)) = found.await? {
                return self.decode(partition, offset, &value).await.map(Some);
            }
        }
        Ok(None)
    }

    /// All rows, in any order. Partitions are read one after the other.
    pub async fn rows(&self) -> Result<Vec<(K, V)>, Error> {
        let mut all = Vec::new();
        for partition in (0..).take(self.partitions.len()) {
            for (key, (offset, value)) in self.read(partition, |it| it.values.clone()).await? {
                let key = K::read(key.as_deref());
                let key = key.map_err(|error| self.unreadable(partition, offset, &error))?;
                all.push((key, self.decode(partition, offset, &value).await?));
            }
        }
        Ok(all)
    }

    async fn decode(&self, partition: u32, offset: u64, value: &Bytes) -> Result<V> {
        let codec = &self.topic.codec;
        let decoded = match codec.decode(value).map_err(|it| (it, codec.fetch(value))) {
            Ok(value) => Ok(value),
            Err((_, Some(fetch))) => fetch.await.and_then(|()| codec.decode(value)),
            Err((error, None)) => Err(error),
        };
        decoded.map_err(|error| self.unreadable(partition, offset, &error))
    }

    fn unreadable(&self, partition: u32, offset: u64, error: &crate::BoxError) -> Error {
        Error::Invalid(format!(
            "the row at offset {offset} of {}/{partition} cannot be read: {error}. Check the \
             topic's codec and its key and value types",
            self.topic.name()
        ))
    }

    async fn read<T>(&self, partition: u32, look: impl FnOnce(&Rows) -> T) -> Result<T> {
        let (topic, admin) = (self.topic.name(), self.client.admin());
        let end = admin.find_offset(topic, partition, StartOffset::Latest);
        let end = end.await?.offset.0;
        let mut place = self.partitions[partition as usize].lock().await;
        let rows = match &mut *place {
            Some(rows) if rows.read_at.elapsed() < STALE_AFTER => rows,
            place => {
                let consumer = self.client.consumer();
                let consumer = consumer.assign(topic, partition, StartOffset::Earliest);
                place.insert(Rows {
                    consumer: consumer.build_batches().await?,
                    values: HashMap::default(),
                    position: 0,
                    read_at: Instant::now(),
                })
            }
        };
        let answer = rows.read_until(end).await.map(|()| look(rows));
        answer.inspect_err(|_| *place = None)
    }
}

impl Rows {
    async fn read_until(&mut self, end: u64) -> Result<()> {
        while self.position < end {
            self.position = match self.consumer.recv_batch().await? {
                BatchEvent::AtEnd { offset, .. } => offset.0,
                BatchEvent::Batch { topic, bytes, .. } => read_records(&topic, bytes, |record| {
                    // Copies, because a slice would keep its whole batch in memory.
                    let [key, value] = [record.key, record.value]
                        .map(|bytes| bytes.as_deref().map(Bytes::copy_from_slice));
                    match value {
                        Some(value) => self.values.insert(key, (record.offset.0, value)),
                        None => self.values.remove(&key),
                    };
                    Ok(())
                })?,
            };
        }
        self.read_at = Instant::now();
        Ok(())
    }
}
