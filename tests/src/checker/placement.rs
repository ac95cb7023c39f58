//! The rules for one write: the records that a writer sent to a partition together.

use std::ops::Range;

use super::{Rule, Violation};

/// Consecutive records of a write at consecutive offsets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    /// The position of the first record in its write, from 0.
    pub(super) index: u64,
    pub(super) offset: u64,
    pub(super) count: u64,
}

impl Span {
    fn indexes(&self) -> Range<u64> {
        self.index..self.index + self.count
    }

    /// How many of its records have one of these indexes.
    fn overlap(&self, indexes: &Range<u64>) -> u64 {
        let end = self.indexes().end.min(indexes.end);
        end.saturating_sub(self.index.max(indexes.start))
    }
}

/// Where the records of a write were found in the log.
#[derive(Debug, Default)]
pub(super) struct Placement {
    /// Sorted by index, without overlaps.
    spans: Vec<Span>,
}

impl Placement {
    /// Notes records at offsets that have not been noted before. No record may be found twice.
    pub(super) fn add(&mut self, span: Span) -> Result<(), Violation> {
        let indexes = span.indexes();
        let position = self.spans.partition_point(|it| it.index < indexes.end);
        if let Some(before) = self.spans[..position].last()
            && before.overlap(&indexes) > 0
        {
            return Err(Rule::StoredOnce.broken(format!("{span:?} repeats {before:?}")));
        }
        self.spans.insert(position, span);
        Ok(())
    }

    /// The number of records that were found.
    pub(super) fn count(&self) -> u64 {
        self.spans.iter().map(|span| span.count).sum()
    }

    /// The offsets from the first record that was found to the last.
    pub(super) fn offsets(&self) -> Option<Range<u64>> {
        let last = self.spans.last()?;
        Some(self.spans[0].offset..last.offset + last.count)
    }

    /// Checks a write that was refused for certain.
    pub(super) fn check_refused(&self) -> Result<(), Violation> {
        if self.spans.is_empty() {
            return Ok(());
        }
        Err(Rule::RefusedIsAbsent.broken(format!("the log has {:?}", self.spans)))
    }

    /// Checks an acknowledged write. `kept` are the indexes of its records, without those at its
    /// start that have expired. `acked` are the offsets of its first and its last record, if the
    /// writer was told them.
    pub(super) fn check_acked(
        &self,
        kept: Range<u64>,
        acked: Option<(u64, u64)>,
    ) -> Result<(), Violation> {
        let spans = &self.spans;
        let found: u64 = spans.iter().map(|span| span.overlap(&kept)).sum();
        if found < kept.end - kept.start {
            let detail = format!("of the records {kept:?} the log has only {spans:?}");
            return Err(Rule::AckedIsKept.broken(detail));
        }
        if !spans.is_sorted_by_key(|span| span.offset) {
            return Err(Rule::SessionOrder.broken(format!("the log has {spans:?}")));
        }
        let Some((first, last)) = acked else {
            return Ok(());
        };
        for (index, expected) in [(0, first), (kept.end - 1, last)] {
            if self.offset_of(index).is_some_and(|found| found != expected) {
                let detail = format!("acknowledged at {first}..={last}, but the log has {spans:?}");
                return Err(Rule::AckedIsKept.broken(detail));
            }
        }
        Ok(())
    }

    fn offset_of(&self, index: u64) -> Option<u64> {
        let span = self.spans.iter().find(|it| it.indexes().contains(&index))?;
        Some(span.offset + (index - span.index))
    }
}

/// The offset after the writes that a session has made to a partition so far.
#[derive(Debug, Default)]
pub(super) struct SessionEnd(u64);

impl SessionEnd {
    /// Checks that the session's next write, at these offsets, follows the previous write.
    pub(super) fn advance(&mut self, offsets: Range<u64>) -> Result<(), Violation> {
        let previous = std::mem::replace(&mut self.0, offsets.end);
        if offsets.start < previous {
            let detail = format!("it is at {offsets:?}, but the previous write ends at {previous}");
            return Err(Rule::SessionOrder.broken(detail));
        }
        Ok(())
    }
}
