//! The offsets that a partition has skipped because their records may be lost.
//!
//! A partition never uses an offset twice. After a power loss, a repair, a recovery, a restore or
//! the promotion of a standby, it continues beyond every offset that it can have used. So a reader
//! that had got further than the records which are left still gets every new record.

use std::ops::Range;

use crate::v1;
use crate::wire::{Wire, enumerations};

/// The least number of offsets that are skipped where the lost end of a log is unknown. A partition
/// that takes a million records a second needs eleven days to use as many.
pub const UNKNOWN_END_DISTANCE: u64 = 1_000_000_000_000;

/// The most losses that a partition remembers. Older ones count as records again.
const MAX_LOSSES: usize = 64;

/// The offset at which a log continues that is intact up to `end`, and whose lost end is unknown.
///
/// The result lies at least [`UNKNOWN_END_DISTANCE`] further, and its last twelve digits are those
/// of the time in microseconds. A fixed distance would not do: two restores of one backup would
/// give the same offsets to different records. With the time, the second begins a million offsets
/// later for each second between them.
#[must_use]
pub fn offset_after_unknown_end(end: u64, now_ms: i64) -> u64 {
    let digits = now_ms.unsigned_abs() % (UNKNOWN_END_DISTANCE / 1_000) * 1_000;
    let least = end.saturating_add(UNKNOWN_END_DISTANCE);
    let rest =
        (digits + UNKNOWN_END_DISTANCE - least % UNKNOWN_END_DISTANCE) % UNKNOWN_END_DISTANCE;
    least.saturating_add(rest)
}

/// One accepted loss of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The skipped offsets. They hold no records.
    pub offsets: Range<u64>,
    /// Why they were skipped.
    pub cause: LossCause,
}

/// Why a partition has skipped offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossCause {
    /// This partition may have lost records, while others may have kept theirs.
    Failure,
    /// The whole cluster went back to one exact backup snapshot, so its topics and the offsets of
    /// its groups still fit together.
    ClusterRestore,
}

/// The losses of a partition, oldest first: those above its log start, and always the latest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses(Vec<Loss>);

impl Losses {
    /// The loss epoch: the offset at which the partition continued after its latest loss, or 0 if
    /// it had none. Whoever depends on the partition's records stores this number, and compares it.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.latest().map_or(0, |loss| loss.offsets.end)
    }

    /// The latest loss.
    #[must_use]
    pub fn latest(&self) -> Option<&Loss> {
        self.0.last()
    }

    /// All losses, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Loss> {
        self.0.iter()
    }

    /// Whether the partition has never had a loss.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many of these offsets were not skipped.
    #[must_use]
    pub fn records_in(&self, offsets: Range<u64>) -> u64 {
        let mut records = offsets.end.saturating_sub(offsets.start);
        for loss in &self.0 {
            let start = loss.offsets.start.max(offsets.start);
            let end = loss.offsets.end.min(offsets.end);
            records -= end.saturating_sub(start);
        }
        records
    }

    /// The first offset from `offset` on that was not skipped.
    #[must_use]
    pub fn next_used(&self, offset: u64) -> u64 {
        self.after(offset, 0)
    }

    /// The offset that lies `records` after `start`, not counting skipped offsets.
    #[must_use]
    pub fn after(&self, mut start: u64, mut records: u64) -> u64 {
        for loss in &self.0 {
            let before_loss = loss.offsets.start.saturating_sub(start);
            if records < before_loss {
                break;
            }
            records -= before_loss;
            start = start.max(loss.offsets.end);
        }
        start.saturating_add(records)
    }

    /// The offset that lies `records` before `end`, not counting skipped offsets; at least 0.
    #[must_use]
    pub fn before(&self, mut end: u64, mut records: u64) -> u64 {
        for loss in self.0.iter().rev() {
            let after_loss = end.saturating_sub(loss.offsets.end);
            if records <= after_loss {
                break;
            }
            records -= after_loss;
            end = end.min(loss.offsets.start);
        }
        end.saturating_sub(records)
    }

    /// Adds a loss that begins at or after the end of the latest. A long run of offsets is skipped
    /// in several log entries, which make one loss.
    pub fn add(&mut self, loss: Loss) {
        if loss.offsets.is_empty() {
            return;
        }
        if let Some(latest) = self.0.last_mut()
            && latest.offsets.end == loss.offsets.start
            && latest.cause == loss.cause
        {
            latest.offsets.end = loss.offsets.end;
            return;
        }
        if self.0.len() >= MAX_LOSSES {
            self.0.remove(0);
        }
        self.0.push(loss);
    }

    /// Forgets the losses below the log start, except for the latest.
    pub fn forget_below(&mut self, log_start: u64) {
        let epoch = self.epoch();
        self.0
            .retain(|loss| loss.offsets.end > log_start || loss.offsets.end == epoch);
    }
}

enumerations! {
    LossCause as v1::LossCause { Failure, ClusterRestore } else |_| Ok(LossCause::Failure);
}

impl Wire<Vec<v1::Loss>> for Losses {
    fn encode(&self) -> Vec<v1::Loss> {
        let encode = |loss: &Loss| v1::Loss {
            start_offset: loss.offsets.start,
            end_offset: loss.offsets.end,
            cause: loss.cause.encode(),
        };
        self.0.iter().map(encode).collect()
    }

    fn decode(messages: Vec<v1::Loss>) -> Result<Self, String> {
        let mut losses = Self::default();
        for message in messages {
            let offsets = message.start_offset..message.end_offset;
            if offsets.is_empty() || offsets.start < losses.epoch() {
                return Err(format!(
                    "the skipped offsets {offsets:?} are empty or out of order"
                ));
            }
            let cause = LossCause::decode(message.cause)?;
            losses.add(Loss { offsets, cause });
        }
        Ok(losses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn losses(all: &[(u64, u64)]) -> Losses {
        let mut losses = Losses::default();
        for (start, end) in all {
            losses.add(Loss {
                offsets: *start..*end,
                cause: LossCause::Failure,
            });
        }
        losses
    }

    #[test]
    fn a_log_continues_far_beyond_its_end_at_the_digits_of_the_time() {
        let now_ms = 1_799_439_695_123;
        assert_eq!(offset_after_unknown_end(100, now_ms), 1_439_695_123_000);
        assert_eq!(
            offset_after_unknown_end(500_000_000_000, now_ms),
            2_439_695_123_000
        );
        assert_eq!(offset_after_unknown_end(u64::MAX - 5, -3), u64::MAX);
    }

    #[test]
    fn two_restores_of_one_backup_use_different_offsets() {
        let now_ms = 1_799_439_695_123;
        let first = offset_after_unknown_end(100, now_ms);
        // The second restore is a minute later, from an older snapshot.
        let second = offset_after_unknown_end(40, now_ms + 60_000);
        assert_eq!(second - first, 60_000_000);
    }

    #[test]
    fn skipped_offsets_are_no_records() {
        let losses = losses(&[(10, 50), (50, 100), (105, 200)]);
        assert_eq!(losses.iter().count(), 2);
        assert_eq!(losses.epoch(), 200);
        for (start, end, records) in [(0, 203, 18), (20, 103, 3), (20, 30, 0), (9, 5, 0)] {
            assert_eq!(losses.records_in(start..end), records, "{start}..{end}");
        }
        let next = [9, 10, 99, 100, 150].map(|offset| losses.next_used(offset));
        assert_eq!(next, [9, 100, 100, 100, 200]);
        let after = [9, 10, 14, 16].map(|records| losses.after(0, records));
        assert_eq!(after, [9, 100, 104, 201]);
        let before = [0, 3, 4, 8, 9, 30].map(|records| losses.before(203, records));
        assert_eq!(before, [203, 200, 104, 100, 9, 0]);
        assert_eq!(losses.before(150, 2), 103);
    }

    #[test]
    fn the_epoch_outlives_the_records_around_its_loss() {
        let mut losses = losses(&[(10, 50), (105, 200)]);
        losses.forget_below(300);
        assert_eq!(losses.iter().count(), 1);
        assert_eq!(losses.epoch(), 200);
    }

    #[test]
    fn losses_that_overlap_are_refused() {
        let losses = losses(&[(10, 50), (105, 200)]);
        let mut messages: Vec<v1::Loss> = losses.encode();
        assert_eq!(Losses::decode(messages.clone()), Ok(losses));
        messages[1].start_offset = 49;
        assert!(Losses::decode(messages).is_err());
    }
}
