//! Follows the registry's log, in pieces.
//!
//! Each round begins with the head that the last one ended with, so that a log which has become
//! another is noticed even if it is as long. If the changes do not lead to the fingerprint in the
//! new head, compaction has removed a deletion meanwhile or a recovery has cut the log, and it is
//! read again from its start. That holds also for a round that began there, which may pause for any
//! time between two pieces. If two such rounds find the same, the log is as they found it.

use std::collections::BTreeMap;

use crate::record::{Head, Key, Record, UnreadableRecord, Value, Weight};
use crate::registry::Registry;

/// The most ids that are left out after lost records. A repair can skip far more offsets.
const MOST_LOST_IDS: u32 = 100_000;

/// Where a broker stands in the log, and what it has read and not applied.
#[derive(Debug, Default)]
pub struct Follower {
    /// The last head that was applied, with its offset. `None`: the round reads the whole log.
    applied: Option<(u64, Head)>,
    /// The fingerprint of the last round, if that read the whole log and did not fit its head.
    doubted: Option<u64>,
    next_offset: u64,
    head: Option<(u64, Head)>,
    read: BTreeMap<Key, (Option<Value>, Weight)>,
}

/// What brings a registry to the end of the log.
#[derive(Debug)]
pub struct Changes {
    is_whole: bool,
    highest_id: u32,
    records: BTreeMap<Key, (Option<Value>, Weight)>,
}

impl Follower {
    /// Where the next piece begins.
    pub fn next_offset(&self) -> u64 {
        self.next_offset
    }

    /// Takes a record of a piece. Those in front of [`next_offset`](Self::next_offset) are ignored.
    pub fn take(&mut self, offset: u64, record: &Record) -> Result<(), UnreadableRecord> {
        if offset < self.next_offset {
            return Ok(());
        }
        match record.parse()? {
            (_, Some(Value::Head(head))) => self.head = Some((offset, head)),
            (key, value) => drop(self.read.insert(key, (value, record.weight()))),
        }
        Ok(())
    }

    /// Ends a piece. If it was the last, and what was read fits, returns what `registry` must
    /// apply. Otherwise the next piece is needed.
    pub fn end_piece(
        &mut self,
        next_offset: u64,
        high_watermark: u64,
        registry: &Registry,
    ) -> Option<Changes> {
        self.next_offset = next_offset;
        if next_offset < high_watermark {
            return None;
        }
        let Self {
            applied,
            doubted,
            head,
            read,
            ..
        } = std::mem::take(self);
        let empty = Registry::default();
        let base = if applied.is_some() { registry } else { &empty };
        let mut weight = base.weight;
        for (key, (_, new)) in &read {
            weight.replace(base.weight_of(key), *new);
        }
        let fits = head.is_some_and(|(_, head)| head.fingerprint == weight.fingerprint);
        if applied != head && !fits && doubted != Some(weight.fingerprint) {
            self.doubted = applied.is_none().then_some(weight.fingerprint);
            return None;
        }
        (self.applied, self.next_offset) = (head, head.map_or(0, |(offset, _)| offset));
        // Every batch ends with a head, so later offsets are those of records that were lost.
        let lost = high_watermark.saturating_sub(head.map_or(0, |(offset, _)| offset + 1));
        let lost_ids = u32::try_from(lost).unwrap_or(u32::MAX).min(MOST_LOST_IDS);
        let highest_id = head.map_or(0, |(_, head)| head.highest_id);
        Some(Changes {
            is_whole: applied.is_none(),
            highest_id: highest_id.saturating_add(lost_ids),
            records: read,
        })
    }
}

impl Changes {
    /// Whether they replace the registry.
    pub fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Whether they hold no record.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Applies them. Ids that the registry has known stay used, even if the log has lost them.
    pub fn apply_to(self, registry: &mut Registry) {
        let highest_id = self.highest_id.max(registry.highest_id);
        if self.is_whole {
            *registry = Registry::default();
        }
        registry.highest_id = highest_id;
        for (key, (value, weight)) in self.records {
            registry.apply(key, value, weight);
        }
    }
}
