//! Follows the registry's log, in pieces.
//!
//! Every batch ends with a head, so offsets behind the last head were skipped after a loss, and the
//! end of such a log is its loss epoch. When the epoch changes, the follower forgets what it has
//! read and starts again, and the registry must skip ids.
//!
//! Beside that, each round checks the last record: the state must have the fingerprint in the head.
//! It does not if the follower has missed something that the log no longer shows, such as a
//! deletion that compaction has removed, and then too the log is read from its start. If two whole
//! rounds find the same, the log is as they found it.

use std::collections::BTreeMap;

use crate::record::{Head, Key, Record, UnreadableRecord, Value, Weight};
use crate::registry::Registry;

/// Where a broker stands in the log, and what it has read and not applied.
#[derive(Debug, Default)]
pub struct Follower {
    /// The offset at which the log went on after the latest loss that this follower has seen.
    loss_epoch: u64,
    round: Round,
}

/// One pass to the end of the log.
#[derive(Debug, Default)]
struct Round {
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
    has_lost_ids: bool,
    records: BTreeMap<Key, (Option<Value>, Weight)>,
}

impl Follower {
    /// Where the next piece begins.
    pub fn next_offset(&self) -> u64 {
        self.round.next_offset
    }

    /// Takes a record of a piece. Those in front of [`next_offset`](Self::next_offset) are ignored.
    pub fn take(&mut self, offset: u64, record: &Record) -> Result<(), UnreadableRecord> {
        let round = &mut self.round;
        if offset < round.next_offset {
            return Ok(());
        }
        match record.parse()? {
            (_, Some(Value::Head(head))) => round.head = Some((offset, head)),
            (key, value) => drop(round.read.insert(key, (value, record.weight()))),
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
        self.round.next_offset = next_offset;
        if next_offset < high_watermark {
            return None;
        }
        let round = std::mem::take(&mut self.round);
        let records_end = round.head.map_or(0, |(offset, _)| offset + 1);
        let ends_in_loss = high_watermark > records_end;
        if ends_in_loss && high_watermark != self.loss_epoch {
            self.loss_epoch = high_watermark;
            return None;
        }
        let is_whole = round.applied.is_none();
        let fingerprint = round.fingerprint(registry);
        let (head_offset, head) = round.head.unwrap_or_default();
        let fits = round.head == round.applied
            || round.head.is_some() && head.fingerprint == fingerprint
            || round.doubted == Some(fingerprint);
        if !fits {
            self.round.doubted = is_whole.then_some(fingerprint);
            return None;
        }
        self.round.applied = round.head;
        self.round.next_offset = head_offset;
        Some(Changes {
            is_whole,
            highest_id: head.highest_id,
            has_lost_ids: ends_in_loss || head.has_lost_ids,
            records: round.read,
        })
    }
}

impl Round {
    /// The fingerprint that the registry will have once the round is applied.
    fn fingerprint(&self, registry: &Registry) -> u64 {
        let empty = Registry::default();
        let base = if self.applied.is_some() {
            registry
        } else {
            &empty
        };
        let mut weight = base.weight;
        for (key, (_, new)) in &self.read {
            weight.replace(base.weight_of(key), *new);
        }
        weight.fingerprint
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
        registry.has_lost_ids = self.has_lost_ids;
        for (key, (value, weight)) in self.records {
            registry.apply(key, value, weight);
        }
    }
}
