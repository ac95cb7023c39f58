//! Whether dead rows of a table are still the newest of their keys.
//!
//! A row is replayed only if its partition still has it as the last record of its key. That it is
//! gone is not enough: compaction may have removed it together with a delete. No other partition
//! may have the key: offsets of two partitions do not compare, and producers choose timestamps.
//! Another input must still reach back to the row's time, or a newer record may have expired there.
//!
//! The retried record says how far each partition was read, and the app checks what has come since.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_client::{Client, Consumer, Error, Offset, StartOffset};

use super::letter::Letter;
use super::skip::Skip;

/// What the committed records of some topics say about the keys of dead rows.
pub(super) struct Rows(BTreeMap<String, Vec<Partition>>);

struct Partition {
    /// The offset of each key's last record, and whether that is a dead row.
    last: BTreeMap<Option<Bytes>, (u64, bool)>,
    /// The offset up to which it was read.
    end: u64,
    /// If it is trimmed, the timestamp of its first record, or the greatest if none is left.
    trimmed_until_ms: Option<i64>,
}

impl Rows {
    /// `sizes` has the number of partitions of each topic that exists.
    pub(super) async fn read(
        client: &Client,
        sizes: &BTreeMap<String, u32>,
        letters: &[Letter<'_>],
    ) -> Result<Self, Error> {
        let mut by_topic = BTreeMap::<&String, Vec<&Letter<'_>>>::new();
        for letter in letters {
            for topic in &letter.effect.row_inputs {
                by_topic.entry(topic).or_default().push(letter);
            }
        }
        let mut topics = BTreeMap::new();
        for (topic, rows) in by_topic {
            let mut partitions = Vec::new();
            for partition in 0..sizes.get(topic).copied().unwrap_or(0) {
                partitions.push(Partition::read(client, topic, partition, &rows).await?);
            }
            topics.insert(topic.clone(), partitions);
        }
        Ok(Self(topics))
    }

    /// Notes in a row how far its key was checked, or says why the row must not be replayed.
    pub(super) fn check(&self, letter: &mut Letter<'_>) -> Result<(), Skip> {
        let origin = &letter.origin;
        let record = &letter.record;
        if letter.effect.row_inputs.is_empty() {
            return Ok(());
        }
        let mut own = None;
        let mut is_elsewhere = false;
        let mut may_have_expired = false;
        for topic in &letter.effect.row_inputs {
            let partitions = &self.0[topic];
            for (number, partition) in (0..).zip(partitions) {
                let last = partition.last.get(&record.key);
                if *topic == origin.topic && number == origin.partition {
                    own = last.copied();
                    continue;
                }
                is_elsewhere |= last.is_some();
                // The partitions of its own topic keep records for as long as its own.
                may_have_expired |= *topic != origin.topic
                    && partition.trimmed_until_ms >= Some(record.timestamp_ms);
            }
            let ends = partitions.iter().map(|partition| partition.end).collect();
            letter.retry.checked.insert(topic.clone(), ends);
        }
        match own {
            Some((offset, _)) if offset > origin.offset => Err(Skip::Replaced),
            _ if is_elsewhere => Err(Skip::KeyElsewhere),
            _ if may_have_expired => Err(Skip::ExpiredElsewhere),
            Some((offset, true)) if offset == origin.offset => Ok(()),
            _ => Err(Skip::Gone),
        }
    }
}

impl Partition {
    /// Reads to the end: from the first dead row if all are of this partition, and otherwise whole.
    async fn read(
        client: &Client,
        topic: &str,
        partition: u32,
        rows: &[&Letter<'_>],
    ) -> Result<Self, Error> {
        let mut keys = BTreeSet::new();
        let mut own = BTreeMap::new();
        let mut from = u64::MAX;
        for Letter { record, origin, .. } in rows.iter().copied() {
            keys.insert(&record.key);
            if origin.topic == topic && origin.partition == partition {
                own.insert(origin.offset, record);
                from = from.min(origin.offset);
            } else {
                from = 0;
            }
        }
        let admin = client.admin();
        let start = admin.find_offset(topic, partition, StartOffset::Earliest);
        let start = start.await?.offset.0;
        let mut end = from.max(start);
        let mut last = BTreeMap::new();
        let mut first_ms = None;
        let mut reader = reader(client, topic, partition, end).await?;
        while let Some(record) = reader.next_until_end().await? {
            end = record.offset + 1;
            first_ms.get_or_insert(record.timestamp_ms);
            if keys.contains(&record.key) {
                let dead = own.get(&record.offset);
                let is_dead =
                    dead.is_some_and(|it| it.key == record.key && it.value == record.value);
                last.insert(record.key, (record.offset, is_dead));
            }
        }
        Ok(Self {
            last,
            end,
            trimmed_until_ms: (start > 0).then(|| first_ms.unwrap_or(i64::MAX)),
        })
    }
}

/// Reads a partition from `start`, or from its first record if it does not have that offset.
pub(super) async fn reader(
    client: &Client,
    topic: &str,
    partition: u32,
    start: u64,
) -> Result<Consumer, Error> {
    let start = StartOffset::Offset(Offset(start));
    let consumer = client.consumer().skip_deleted();
    consumer.assign(topic, partition, start).build().await
}
