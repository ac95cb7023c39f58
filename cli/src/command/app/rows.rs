//! Whether dead rows of a table are still the newest of their keys.
//!
//! A row goes back only if its topic still has it as the last record of its key. That it is gone is
//! not enough: compaction may have removed it together with a delete. Others may write while a
//! replay runs, so what has come between that look and the copy is read before the commit.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_client::{
    Client, ConsumedRecord, Consumer, Error, Isolation, Offset, OffsetReset, StartOffset,
};

use super::set_aside::Origin;

type Key = Option<Bytes>;

/// What the committed records of some partitions say about the keys of dead rows.
pub(super) struct Rows<'a>(BTreeMap<(&'a str, u32), Partition>);

struct Partition {
    /// The offset and the value of each key's last record, if that is a dead row.
    newest: BTreeMap<Key, (u64, Option<Bytes>)>,
    /// The offset up to which it was read.
    end: u64,
}

impl<'a> Rows<'a> {
    /// Reads each partition from its first dead row to its end.
    pub(super) async fn read(
        client: &Client,
        dead: impl Iterator<Item = (&'a Origin, &'a ConsumedRecord)>,
    ) -> Result<Self, Error> {
        let mut places: BTreeMap<_, BTreeMap<u64, &ConsumedRecord>> = BTreeMap::new();
        for (origin, record) in dead {
            let rows = places.entry(place_of(origin)).or_default();
            rows.insert(origin.offset, record);
        }
        let mut partitions = BTreeMap::new();
        for (place, rows) in places {
            let (mut newest, mut end) = (BTreeMap::new(), rows.keys().copied().min().unwrap_or(0));
            let mut reader = reader(client, place, end, Isolation::Committed).await?;
            while let Some(record) = reader.next_until_end().await? {
                end = record.offset + 1;
                match rows.get(&record.offset) {
                    Some(dead) if dead.key == record.key => {
                        newest.insert(dead.key.clone(), (record.offset, record.value))
                    }
                    _ => newest.remove(&record.key),
                };
            }
            // The position is also past the aborted records at the end.
            let position = reader.position(place.0, place.1);
            let end = position.map_or(end, |position| position.0);
            partitions.insert(place, Partition { newest, end });
        }
        Ok(Self(partitions))
    }

    pub(super) fn is_newest(&self, origin: &'a Origin, dead: &ConsumedRecord) -> bool {
        let partition = self.0.get(&place_of(origin));
        let newest = partition.and_then(|partition| partition.newest.get(&dead.key));
        newest.is_some_and(|(offset, value)| *offset == origin.offset && *value == dead.value)
    }

    /// Whether the key of a row was written after [`Rows::read`] and before the row's copy, which
    /// has the given offset. A record of an open transaction counts, since it may commit.
    pub(super) async fn is_any_overtaken(
        &self,
        client: &Client,
        copies: &[(&Origin, &ConsumedRecord, u64)],
    ) -> Result<bool, Error> {
        for (place, partition) in &self.0 {
            let own = copies.iter().filter(|copy| place_of(copy.0) == *place);
            let own: BTreeMap<&Key, u64> = own.map(|copy| (&copy.1.key, copy.2)).collect();
            let mut unseen: BTreeSet<_> = own.keys().copied().collect();
            if unseen.is_empty() {
                continue;
            }
            let mut reader = reader(client, *place, partition.end, Isolation::Uncommitted).await?;
            // The first record of each key must be the copy.
            while !unseen.is_empty() {
                let Some(record) = reader.next_until_end().await? else {
                    return Ok(true);
                };
                if unseen.remove(&record.key) && own[&record.key] != record.offset {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

fn place_of(origin: &Origin) -> (&str, u32) {
    (&origin.topic, origin.partition)
}

async fn reader(
    client: &Client,
    (topic, partition): (&str, u32),
    start: u64,
    isolation: Isolation,
) -> Result<Consumer, Error> {
    let consumer = client.consumer().isolation(isolation);
    let consumer = consumer.offset_reset(OffsetReset::Earliest);
    let start = StartOffset::Offset(Offset(start));
    consumer.assign(topic, partition, start).build().await
}
