//! `consume --table`: which records are the last of their keys.
//!
//! A first reading finds their offsets, so that only keys have to fit into memory, not values.

use std::collections::{HashMap, HashSet};

use highwater_client::{ConsumedRecord, ConsumerBuilder, Error};

use crate::consume_limits::ConsumeLimits;
use highwater_commands::positions::Position;

/// The offset of each key's last value, by partition and key.
#[derive(Debug, Default)]
pub(crate) struct KeyScan(HashMap<(u32, Vec<u8>), u64>);

impl KeyScan {
    /// Reads from `positions`, to which `consumer` is assigned, to the ends of their partitions.
    pub(crate) async fn read(
        &mut self,
        consumer: ConsumerBuilder,
        topic: &str,
        positions: &[Position],
    ) -> Result<(), Error> {
        let mut limits = ConsumeLimits::new(positions, None, true);
        if limits.is_satisfied() {
            return Ok(());
        }
        let mut consumer = consumer.build().await?;
        while !limits.is_satisfied() {
            let Some(record) = consumer.recv_or_gap().await? else {
                limits.reach_all(|partition| Some(consumer.position(topic, partition)?.0));
                continue;
            };
            if limits.take(record.partition, record.offset)
                && let Some(key) = &record.key
            {
                // A copy, because the key would keep its whole batch in memory.
                let key = (record.partition, key.to_vec());
                match record.value {
                    Some(_) => self.0.insert(key, record.offset),
                    None => self.0.remove(&key),
                };
            }
        }
        Ok(())
    }

    /// The table of a scan that has reached the ends of `positions`.
    pub(crate) fn into_table(self, positions: &[Position]) -> KeyTable {
        let (ends, rows) = (positions.iter(), self.0.into_iter());
        KeyTable {
            ends: ends.map(|one| (one.partition, one.held.end)).collect(),
            rows: rows.map(|(key, offset)| (key.0, offset)).collect(),
        }
    }
}

/// The rows that a topic had when it was scanned.
#[derive(Debug)]
pub(crate) struct KeyTable {
    /// Where the scan ended in each partition. What follows are changes.
    ends: HashMap<u32, u64>,
    /// Partition and offset of each row that was not shown yet.
    rows: HashSet<(u32, u64)>,
}

impl KeyTable {
    /// Whether a record is a row or a later change.
    pub(crate) fn shows(&mut self, record: &ConsumedRecord) -> bool {
        let is_later = self
            .ends
            .get(&record.partition)
            .is_none_or(|end| record.offset >= *end);
        is_later && record.key.is_some() || self.rows.remove(&(record.partition, record.offset))
    }

    /// Rows that were not shown. At the end, these are the ones that compaction has removed.
    pub(crate) fn rows_left(&self) -> usize {
        self.rows.len()
    }
}
