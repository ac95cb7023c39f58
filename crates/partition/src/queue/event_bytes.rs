//! How much of a log the events of its queues take. Retention by size leaves that out, or
//! acknowledgements would push unread records out of the log.

use std::sync::Arc;

use highwater_storage::{Offset, SegmentInfo};

/// Bytes of events between two marks, at least. Retention may keep so much more than its limit.
const SPACING_BYTES: u64 = 16 << 10;
const MAX_MARKS: usize = 256;

/// The bytes of events by offset, roughly. It errs towards too many, so that nothing is deleted
/// early.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventBytes {
    /// Of all events that the log has ever had.
    pub(super) total: u64,
    /// Offsets, each with a total that was reached before the record there. Both rise.
    pub(super) marks: Arc<Vec<(Offset, u64)>>,
}

impl EventBytes {
    /// The bytes of the events from a segment on that begins at `offset`, or more.
    pub fn from(&self, offset: Offset) -> u64 {
        let before = self.marks.partition_point(|(at, _)| *at < offset);
        self.total - self.marks[..before].last().map_or(0, |(_, bytes)| *bytes)
    }

    /// Takes the events out of the sizes of a log's segments, which must be as they were proposed.
    pub fn leave_out(&self, segments: &mut [SegmentInfo]) {
        let (mut with_events, mut without) = (0, 0);
        for segment in segments.iter_mut().rev() {
            with_events += segment.bytes;
            let from_here = u64::saturating_sub(with_events, self.from(segment.base_offset));
            segment.bytes = from_here.saturating_sub(without);
            without += segment.bytes;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.total == 0
    }

    /// Counts an event that is written while the log ends at `end`.
    pub(super) fn add(&mut self, end: Offset, bytes: u64) {
        self.total = self.total.saturating_add(bytes);
        let marked = self.marks.last().map_or(0, |(_, bytes)| *bytes);
        if self.total - marked < SPACING_BYTES {
            return;
        }
        let marks = Arc::make_mut(&mut self.marks);
        marks.pop_if(|(last, _)| *last == end);
        marks.push((end, self.total));
        if marks.len() > MAX_MARKS {
            let error_without = |at: &usize| marks[at + 1].1 - marks[at - 1].1;
            let least_needed = (1..MAX_MARKS).min_by_key(error_without);
            marks.remove(least_needed.unwrap_or(1));
        }
    }

    pub(super) fn forget_below(&mut self, log_start: Offset) {
        let before = self.marks.partition_point(|(at, _)| *at < log_start);
        if before > 1 {
            Arc::make_mut(&mut self.marks).drain(..before - 1);
        }
    }

    /// That of a restored log, which has none of the events.
    pub(super) fn without_log(&self) -> Self {
        Self {
            total: self.total.min(1),
            marks: Arc::default(),
        }
    }
}
