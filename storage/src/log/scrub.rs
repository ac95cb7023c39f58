//! Reading a log through to verify its checksums.

use std::sync::Arc;

use super::DamageKind;
use super::reader::LogReader;
use super::shared::LogShared;
use crate::RaftIndex;
use crate::error::Result;

/// One pass over the frames that a log had when it began. What it finds shows in
/// [`LogReader::damaged_ranges`].
#[derive(Debug)]
pub struct Scrub {
    shared: Arc<LogShared>,
    next: RaftIndex,
    end: RaftIndex,
}

impl LogReader {
    /// Begins to scrub at index `from`, or at the first index after it. Does no I/O.
    pub fn scrub(&self, from: RaftIndex) -> Scrub {
        let view = self.shared.view();
        let last = view.segments.last();
        Scrub {
            shared: Arc::clone(&self.shared),
            next: from,
            end: last.map_or(from, |segment| segment.end().next_index),
        }
    }
}

impl Scrub {
    /// The index at which it continues; `None` when it is through.
    pub fn position(&self) -> Option<RaftIndex> {
        (self.next < self.end).then_some(self.next)
    }

    /// Verifies about `max_bytes` more, whether or not readers have done so, and returns the bytes
    /// read. Blocks.
    ///
    /// # Errors
    /// If a file cannot be opened or mapped. Bytes that the disk cannot read are damage.
    pub fn step(&mut self, max_bytes: u64) -> Result<u64> {
        let view = self.shared.view();
        let mut segments = view.segments.iter();
        let Some(segment) = segments.find(|one| one.end().next_index > self.next) else {
            self.next = self.end;
            return Ok(0);
        };
        let segment_end = segment.end().next_index;
        let checked = segment.check(self.next, max_bytes);
        let checked = checked.map_err(|error| self.shared.read_error(error))?;
        // What a failed log has not synced is in an unknown state, which is no damage.
        // A segment that has left the log meanwhile may have lost its file by right.
        let now = self.shared.view();
        let is_in_log = now.segments.iter().any(|one| Arc::ptr_eq(one, segment));
        if is_in_log && self.shared.poison_reason().is_none() {
            for lost in &checked.lost {
                self.shared
                    .note_damage(&lost.hole, &lost.reason, DamageKind::Scrubbed);
            }
        }
        // Frames that end before the segment's last index leave nothing to find at any later one.
        let is_exhausted = max_bytes > 0 && checked.next <= self.next;
        self.next = match is_exhausted {
            true => segment_end,
            false => checked.next.max(self.next.next()),
        };
        Ok(checked.bytes)
    }
}
