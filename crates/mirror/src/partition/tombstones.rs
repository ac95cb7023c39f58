//! Checks that the copy of a compacted partition has missed no tombstone.
//!
//! The source removes a tombstone after its `delete.retention.ms`. A copy that was behind for
//! longer may still have the key, so the keys of both sides are compared then.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use highwater_proto::batch::{BatchHeader, Record};

use super::position::Position;
use super::{FETCH_BYTES, PartitionCopy};
use crate::context::now_ms;
use crate::{Error, Result};

/// The time of completeness is stored at most this often. An older one costs a comparison at the
/// next start.
const STORE_INTERVAL_MS: u64 = 3_600_000;

impl PartitionCopy<'_> {
    /// Called when the target has everything that the source had at `complete_ms`.
    pub(super) async fn check_tombstones(
        &self,
        position: &mut Position,
        complete_ms: i64,
    ) -> Result<()> {
        let before_ms = std::mem::replace(&mut position.history.complete_ms, complete_ms);
        let has_passed_gap = std::mem::take(&mut position.has_passed_gap);
        let Some(retention_ms) = self.tombstone_retention_ms.get() else {
            return Ok(());
        };
        if has_passed_gap && now_ms().abs_diff(before_ms) >= retention_ms {
            let stale = self.count_stale_keys(position).await?;
            if stale > 0 {
                return Err(self.pair.conflict(format!(
                    "the target has keys that the source has deleted ({stale} in this partition): \
                     the copy was behind for longer than the source's delete.retention.ms, and has \
                     missed their tombstones"
                )));
            }
        }
        let stored_ms = position.checkpoint.history.complete_ms;
        if complete_ms.abs_diff(stored_ms) >= STORE_INTERVAL_MS {
            self.store(position).await?;
        }
        Ok(())
    }

    /// The number of keys that have a value in the target and no record in the source.
    async fn count_stale_keys(&self, position: &Position) -> Result<usize> {
        let source = self.pair.source.bounds().await?;
        // The source's retention deletes keys without a tombstone.
        let mut start = 0;
        if source.start > 0 {
            start = self.translate(position, source.start).await?;
        }
        let unshared = &position.history.unshared;
        let mut keys = HashSet::new();
        let mut collect = |_: &BatchHeader, records: Vec<Record>| {
            for record in records.into_iter().filter(|record| record.key.is_some()) {
                if record.value.is_none() {
                    keys.remove(&key_hash(&record));
                } else if !unshared.iter().any(|it| it.contains(&record.offset.0)) {
                    keys.insert(key_hash(&record));
                }
            }
            ControlFlow::Continue(())
        };
        let copies = start..position.next.target;
        let target = &self.pair.target;
        target.scan(copies, FETCH_BYTES, &mut collect).await?;
        let mut strike = |_: &BatchHeader, records: Vec<Record>| {
            for record in records {
                keys.remove(&key_hash(&record));
            }
            if keys.is_empty() {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        // A later record of a key counts too, since compaction may have removed the copied one.
        let originals = source.start..u64::MAX;
        let log = &self.pair.source;
        log.scan(originals, FETCH_BYTES, &mut strike).await?;
        if !keys.is_empty() && log.bounds().await?.start > source.start {
            return Err(Error::transient(
                "retention has deleted records while the keys were compared",
            ));
        }
        Ok(keys.len())
    }
}

fn key_hash(record: &Record) -> u64 {
    let mut hasher = DefaultHasher::new();
    record.key.hash(&mut hasher);
    hasher.finish()
}
