//! `consume --table`: which records are the last of their keys.
//!
//! A first reading finds their offsets, so that only keys have to fit into memory, not values.

use std::collections::{HashMap, HashSet};

use highwater_client::{ConsumedRecord, ConsumerBuilder, Error};

use crate::consume_limits::ConsumeLimits;
use crate::positions::Position;

/// The rows that a topic had when it was scanned.
#[derive(Debug)]
pub(crate) struct KeyTable {
    /// Where the scan ended in each partition. What follows are changes.
    ends: HashMap<u32, u64>,
    /// Partition and offset of each row.
    rows: HashSet<(u32, u64)>,
}

impl KeyTable {
    /// Reads from `positions`, to which `consumer` is assigned, to the ends of their partitions.
    pub(crate) async fn scan(
        consumer: ConsumerBuilder,
        topic: &str,
        positions: &[Position],
    ) -> Result<Self, Error> {
        let mut consumer = consumer.build().await?;
        let mut limits = ConsumeLimits::new(positions, None, true);
        let mut last = HashMap::new();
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
                    Some(_) => last.insert(key, record.offset),
                    None => last.remove(&key),
                };
            }
        }
        Ok(Self {
            ends: positions
                .iter()
                .map(|one| (one.partition, one.held.end))
                .collect(),
            rows: last
                .into_iter()
                .map(|((partition, _), offset)| (partition, offset))
                .collect(),
        })
    }

    /// Whether a record is a row or a later change.
    pub(crate) fn shows(&self, record: &ConsumedRecord) -> bool {
        let is_later = self
            .ends
            .get(&record.partition)
            .is_none_or(|end| record.offset >= *end);
        is_later && record.key.is_some() || self.rows.contains(&(record.partition, record.offset))
    }
}
