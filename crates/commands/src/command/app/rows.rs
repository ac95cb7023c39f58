//! Whether dead rows of a table are still the newest of their keys.
//!
//! A row goes back only if its partition still has it as the last record of its key. That it is
//! gone is not enough: compaction may have removed it together with a delete. No other partition
//! may have the key: offsets of two partitions do not compare, and producers choose timestamps.
//! Another input must still reach back to the row's time, or a newer record may have expired there.
//! Others may write while a replay runs, so what has come between that look and the copy is read
//! before the commit.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_client::{Client, ConsumedRecord, Consumer, Error, Isolation, Offset, StartOffset};
use highwater_proto::CollectTree as _;

use super::skip::Skip;
use crate::dead_record::Origin;

type Key = Option<Bytes>;

/// A topic and one of its partitions.
pub(super) type Place = (String, u32);

/// A dead row.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) record: &'a ConsumedRecord,
    pub(super) origin: &'a Origin,
    /// The partitions that may have records of its key, with its own.
    pub(super) places: &'a BTreeSet<Place>,
}

impl Row<'_> {
    fn is_from(&self, (topic, partition): &Place) -> bool {
        self.origin.topic == *topic && self.origin.partition == *partition
    }
}

/// What the committed records of some partitions say about the keys of dead rows.
pub(super) struct Rows<'a>(BTreeMap<&'a Place, Partition<'a>>);

struct Partition<'a> {
    /// The offset of each key's last record, and whether that is a dead row.
    last: BTreeMap<&'a Key, (u64, bool)>,
    /// The offset up to which it was read.
    end: u64,
    /// If it is trimmed, the timestamp of its first record, or the greatest if none is left.
    trimmed_until_ms: Option<i64>,
}

impl<'a> Rows<'a> {
    /// Reads each partition to its end: from its first dead row if all are its own, or else whole.
    pub(super) async fn read(client: &Client, dead: &[Row<'a>]) -> Result<Self, Error> {
        let places: BTreeSet<&'a Place> = dead.iter().flat_map(|row| row.places).collect_tree();
        let mut partitions = BTreeMap::new();
        for place in places {
            let (mut keys, mut own, mut end) = (BTreeSet::<&Key>::new(), BTreeMap::new(), u64::MAX);
            for row in dead.iter().filter(|row| row.places.contains(place)) {
                keys.insert(&row.record.key);
                if row.is_from(place) {
                    own.insert(row.origin.offset, row.record);
                    end = end.min(row.origin.offset);
                } else {
                    end = 0;
                }
            }
            let (mut last, mut first_ms) = (BTreeMap::new(), None);
            let mut reader = reader(client, place, end, Isolation::Committed).await?;
            while let Some(record) = reader.next_until_end().await? {
                end = record.offset + 1;
                first_ms.get_or_insert(record.timestamp_ms);
                if let Some(&key) = keys.get(&record.key) {
                    let dead = own.get(&record.offset);
                    let is_dead =
                        dead.is_some_and(|dead| dead.key == *key && dead.value == record.value);
                    last.insert(key, (record.offset, is_dead));
                }
            }
            // The position is also past the aborted records at the end.
            let position = reader.position(&place.0, place.1);
            let end = position.map_or(end, |position| position.0);
            let admin = client.admin();
            let start = admin.find_offset(&place.0, place.1, StartOffset::Earliest);
            let is_trimmed = start.await?.offset > Offset(0);
            let partition = Partition {
                last,
                end,
                trimmed_until_ms: is_trimmed.then(|| first_ms.unwrap_or(i64::MAX)),
            };
            partitions.insert(place, partition);
        }
        Ok(Self(partitions))
    }

    /// Why a row that was given to [`Rows::read`] must not go back, if so.
    pub(super) fn objection(&self, row: Row<'_>) -> Option<Skip> {
        let (mut own, mut is_elsewhere, mut may_have_expired) = (None, false, false);
        for (place, partition) in &self.0 {
            let last = partition.last.get(&row.record.key);
            if row.is_from(place) {
                own = last.copied();
            } else if row.places.contains(*place) {
                is_elsewhere |= last.is_some();
                // The partitions of its own topic keep records for as long as its own.
                may_have_expired |= place.0 != row.origin.topic
                    && partition.trimmed_until_ms >= Some(row.record.timestamp_ms);
            }
        }
        match own {
            Some((offset, _)) if offset > row.origin.offset => Some(Skip::Replaced),
            _ if is_elsewhere => Some(Skip::KeyElsewhere),
            _ if may_have_expired => Some(Skip::ExpiredElsewhere),
            Some((offset, true)) if offset == row.origin.offset => None,
            _ => Some(Skip::Gone),
        }
    }

    /// Whether the key of a row was written after [`Rows::read`]: before the row's copy, which has
    /// the given offset, or to another partition. A record of an open transaction counts, since it
    /// may commit.
    pub(super) async fn is_any_overtaken(
        &self,
        client: &Client,
        copies: &[(Row<'_>, u64)],
    ) -> Result<bool, Error> {
        for (place, partition) in &self.0 {
            // The first record of each key must be the copy, if that is in this partition.
            let mut expected = BTreeMap::<&Key, Option<u64>>::new();
            for (row, offset) in copies.iter().filter(|copy| copy.0.places.contains(*place)) {
                expected.insert(&row.record.key, row.is_from(place).then_some(*offset));
            }
            if expected.is_empty() {
                continue;
            }
            let mut reader = reader(client, place, partition.end, Isolation::Uncommitted).await?;
            while !expected.is_empty()
                && let Some(record) = reader.next_until_end().await?
            {
                let copy = expected.remove(&record.key);
                if copy.is_some_and(|copy| copy != Some(record.offset)) {
                    return Ok(true);
                }
            }
            if expected.values().any(Option::is_some) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Reads a partition from `start`, or from its first record if it does not have that offset.
pub(super) async fn reader(
    client: &Client,
    (topic, partition): &Place,
    start: u64,
    isolation: Isolation,
) -> Result<Consumer, Error> {
    let consumer = client.consumer().isolation(isolation);
    let consumer = consumer.skip_deleted();
    let start = StartOffset::Offset(Offset(start));
    consumer.assign(topic, *partition, start).build().await
}
