//! The source offsets that a copy has gone past without a record.
//!
//! They are in the headers of a checkpoint's record, which older programs pass over. Each has two
//! big-endian offsets of 8 bytes:
//!
//! ```text
//! deleted  the first and the last source offset
//! passed   a source offset and a target offset
//! ```

use std::ops::{Range, RangeInclusive};

use bytes::Buf;
use highwater_proto::batch::{Header, Headers};

use crate::offset_map::Anchor;

const DELETED: &str = "deleted";
const PASSED: &str = "passed";

/// See the module's documentation. It only serves reports: where a copy continues follows from the
/// map, since another run or a late batch may still bring records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Skipped {
    /// The first and the last source offset of this round that was deleted before it was copied.
    pub(crate) deleted: Option<RangeInclusive<u64>>,
    /// Where the copy stood behind offsets that had nothing to copy, such as markers.
    pub(crate) passed: Option<Anchor>,
}

impl Skipped {
    /// The source offset from which a copy at `next` lacks anything.
    pub(crate) fn owed_from(&self, next: Anchor) -> u64 {
        let passed = self.passed.filter(|it| it.target <= next.target);
        passed.map_or(next.source, |it| it.source.max(next.source))
    }

    /// Notes a batch without records that takes these `offsets` in the target. A finish does not
    /// count it as a copy.
    pub(crate) fn add_gap(&mut self, offsets: Range<u64>) {
        let adjoining = self.passed.filter(|it| it.source >= offsets.start);
        self.passed = Some(Anchor {
            source: adjoining.map_or(offsets.end, |it| it.source.max(offsets.end)),
            target: adjoining.map_or(offsets.start, |it| it.target),
        });
    }

    /// Widens the deleted offsets.
    pub(crate) fn add_deleted(&mut self, more: Range<u64>) {
        if !more.is_empty() {
            let (first, last) = (more.start, more.end - 1);
            let known = self.deleted.take().unwrap_or(first..=last);
            self.deleted = Some(first.min(*known.start())..=last.max(*known.end()));
        }
    }

    pub(crate) fn encode(&self) -> Vec<Header> {
        let deleted = (self.deleted.as_ref()).map(|it| (DELETED, [*it.start(), *it.end()]));
        let passed = self.passed.map(|it| (PASSED, [it.source, it.target]));
        let all = deleted.into_iter().chain(passed);
        all.map(|(name, offsets)| Header::new(name, offsets.map(u64::to_be_bytes).concat()))
            .collect()
    }

    pub(crate) fn decode(headers: &Headers) -> Self {
        let offsets = |name| {
            let mut bytes = headers.get(name)?;
            Some((bytes.try_get_u64().ok()?, bytes.try_get_u64().ok()?))
        };
        Self {
            deleted: offsets(DELETED).map(|(first, last)| first..=last),
            passed: offsets(PASSED).map(|(source, target)| Anchor { source, target }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skipped() -> Skipped {
        Skipped {
            deleted: Some(30..=32),
            passed: Some(Anchor {
                source: 9,
                target: 4,
            }),
        }
    }

    #[test]
    fn the_format_is_pinned() {
        let pair = |first, second| vec![0, 0, 0, 0, 0, 0, 0, first, 0, 0, 0, 0, 0, 0, 0, second];
        let golden = [
            Header::new("deleted", pair(30, 32)),
            Header::new("passed", pair(9, 4)),
        ];
        assert_eq!(skipped().encode(), golden);
        assert_eq!(Skipped::default().encode(), []);
    }

    #[test]
    fn deleted_offsets_widen_in_both_directions() {
        for (more, all) in [(20..33, 20..=32), (40..42, 30..=41), (9..9, 30..=32)] {
            let mut skipped = skipped();
            skipped.add_deleted(more);
            assert_eq!(skipped.deleted, Some(all));
        }
    }

    #[test]
    fn gaps_that_adjoin_are_passed_together() {
        for (gap, source, target) in [(4..6, 9, 4), (9..12, 12, 4), (10..12, 12, 10)] {
            let mut skipped = skipped();
            skipped.add_gap(gap);
            assert_eq!(skipped.passed, Some(Anchor { source, target }));
        }
    }

    #[test]
    fn a_target_that_has_lost_copies_is_owed_what_was_passed() {
        for (source, target, from) in [(7, 4, 9), (12, 5, 12), (6, 3, 6)] {
            assert_eq!(skipped().owed_from(Anchor { source, target }), from);
        }
    }
}
