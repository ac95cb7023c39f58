//! The frames of a running log that are known to be unreadable.

use std::sync::Arc;

use super::MissingFrames;
use crate::RaftIndex;
use crate::mutex::lock;
use crate::sync::{AtomicBool, AtomicU64, Mutex, Ordering};

/// Ranges that one log remembers. Further ones are found again when these are repaired.
const MAX_RANGES: usize = 64;

/// Durable frames that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRange {
    /// Which.
    pub missing: MissingFrames,
    /// What was found, with the offsets.
    pub reason: Arc<str>,
    /// How it showed.
    pub kind: DamageKind,
}

impl DamagedRange {
    pub(super) fn new(missing: MissingFrames, kind: DamageKind, cause: &str) -> Self {
        let (from, to) = (missing.from_offset, missing.to_offset);
        Self {
            missing,
            reason: format!("offsets {from} to {to}: {cause}").into(),
            kind,
        }
    }
}

/// How a damaged range showed, from the least to the most consequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DamageKind {
    /// It can be read again, but a crash before the next checkpoint would bring the damage back.
    Refilled,
    /// Only a scrub has read it. That stops no appends, and a restart forgets it.
    Scrubbed,
    /// A reader needed it.
    Met,
    /// A start found no file for it.
    Gap,
}

/// The damaged ranges of one log, and which of them it takes appends with.
#[derive(Debug, Default)]
pub(crate) struct DamagedRanges {
    ranges: Mutex<Vec<DamagedRange>>,
    /// Spares the lock on every append.
    has_any: AtomicBool,
    /// Ranges that end at or before this index stop no appends.
    tolerated_below: AtomicU64,
    /// Whether no other replica has the damaged frames either.
    is_lost: AtomicBool,
}

impl DamagedRanges {
    /// Notes a range. Says whether that changed anything.
    pub(super) fn add(&self, new: DamagedRange) -> bool {
        let mut ranges = lock(&self.ranges);
        if let Some(known) = ranges.iter_mut().find(|one| one.missing == new.missing) {
            let is_worse = new.kind > known.kind;
            known.kind = known.kind.max(new.kind);
            return is_worse;
        }
        if ranges.len() >= MAX_RANGES && new.kind != DamageKind::Gap {
            // The range that ends last decides about appends, so it always gets a place.
            let weight = |range: &DamagedRange| (range.kind, range.missing.to);
            let unrepaired = (0..ranges.len()).filter(|at| ranges[*at].kind > DamageKind::Refilled);
            let least = unrepaired.min_by_key(|at| weight(&ranges[*at]));
            let is_less =
                |at: &usize| new.kind == DamageKind::Met && weight(&ranges[*at]) < weight(&new);
            let Some(least) = least.filter(is_less) else {
                return false;
            };
            ranges.remove(least);
        }
        let at = ranges.partition_point(|one| one.missing.from <= new.missing.from);
        ranges.insert(at, new);
        self.has_any.store(true, Ordering::Release);
        true
    }

    /// Forgets the ranges that are whole again or have left the log. Says whether there were any.
    pub(super) fn remove(&self, is_gone: impl Fn(&DamagedRange) -> bool) -> bool {
        let mut ranges = lock(&self.ranges);
        let before = ranges.len();
        ranges.retain(|range| !is_gone(range));
        self.has_any.store(!ranges.is_empty(), Ordering::Release);
        if ranges.len() < before {
            self.set_lost(false);
        }
        ranges.len() < before
    }

    /// Puts `parts` in place of the ranges that begin in `whole`, in one step.
    pub(super) fn replace(&self, whole: MissingFrames, parts: Vec<DamagedRange>) {
        let mut ranges = lock(&self.ranges);
        let before = |index| ranges.partition_point(|one| one.missing.from < index);
        let places = before(whole.from)..before(whole.to);
        ranges.splice(places, parts);
        self.has_any.store(!ranges.is_empty(), Ordering::Release);
        self.set_lost(false);
    }

    /// All of them, in the order of the log.
    pub(super) fn all(&self) -> Vec<DamagedRange> {
        if self.has_any.load(Ordering::Acquire) {
            lock(&self.ranges).clone()
        } else {
            Vec::new()
        }
    }

    /// The first range that stops appends.
    pub(crate) fn blocking(&self) -> Option<DamagedRange> {
        let below = RaftIndex(self.tolerated_below.load(Ordering::Relaxed));
        let blocks =
            |range: &DamagedRange| range.kind > DamageKind::Scrubbed && range.missing.to > below;
        self.all().into_iter().find(blocks)
    }

    pub(super) fn tolerate_below(&self, index: RaftIndex) {
        self.tolerated_below.store(index.0, Ordering::Relaxed);
    }

    pub(super) fn set_lost(&self, is_lost: bool) {
        self.is_lost.store(is_lost, Ordering::Relaxed);
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Offset;

    fn range(index: u64, kind: DamageKind) -> DamagedRange {
        let missing = MissingFrames {
            from: RaftIndex(index),
            to: RaftIndex(index + 1),
            from_offset: Offset(index),
            to_offset: Offset(index + 1),
        };
        let reason = "a bit".into();
        DamagedRange {
            missing,
            reason,
            kind,
        }
    }

    #[test]
    fn ranges_are_bounded_and_the_one_that_stops_appends_is_never_dropped() {
        let ranges = DamagedRanges::default();
        ranges.tolerate_below(RaftIndex(1000));
        for index in 1..500 {
            ranges.add(range(index, DamageKind::Met));
        }
        assert!(!ranges.add(range(1001, DamageKind::Scrubbed)));
        assert_eq!(ranges.blocking(), None);
        assert!(ranges.add(range(1000, DamageKind::Met)));
        assert_eq!(ranges.blocking(), Some(range(1000, DamageKind::Met)));
        assert_eq!(ranges.all().len(), MAX_RANGES);
    }
}
