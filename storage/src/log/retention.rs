//! The size of a log, and which of its oldest segments may be deleted.

use super::log::{Active, Log};
use crate::segment::SegmentSpec;
use crate::{Offset, RaftIndex};

impl Log {
    /// Allows the next checkpoints to delete whole sealed segments below `offset`. The log start
    /// never decreases.
    pub fn set_log_start(&mut self, offset: Offset) {
        if offset > self.log_start {
            self.log_start = offset;
            self.note_trimmed_segments();
            self.shared.note_change();
            self.directory.note_leaving();
            self.directory.note_removal();
        }
    }

    /// Allows whole segments below `below` to be deleted once a checkpointed applied state covers
    /// them.
    pub fn compact(&mut self, below: RaftIndex) {
        if below <= self.compact_below {
            return;
        }
        self.compact_below = below;
        self.shared.note_change();
        self.directory.note_leaving();
        // The active segment is never deleted, so roll it if it is obsolete and half full.
        let is_worth_it = |active: &Active| {
            let end = active.segment.end();
            end.next_index <= below && end.position >= active.segment.spec().file_bytes / 2
        };
        if self.active.as_ref().is_some_and(is_worth_it) {
            self.roll();
        }
    }

    /// The first index of the shortest suffix of segments that holds `bytes` bytes of frames, or
    /// the log's first index if the log is smaller.
    pub fn tail_start(&self, bytes: u64) -> RaftIndex {
        let (mut first, mut held) = (self.next_index, 0);
        for (spec, end) in self.extents().iter().rev() {
            if held >= bytes {
                return first;
            }
            held += end - spec.start().position;
            first = spec.first_index;
        }
        if held >= bytes {
            first
        } else {
            self.start.index
        }
    }

    /// Bytes of all frames.
    pub fn bytes(&self) -> u64 {
        let extents = self.extents().into_iter();
        extents.map(|(spec, end)| end - spec.start().position).sum()
    }

    /// The segments and heads from oldest to newest, each with the position at which it ends.
    fn extents(&self) -> Vec<(SegmentSpec, u64)> {
        let files = (self.files()).map(|(file, _)| (*file.spec(), file.end().position));
        let heads = self
            .heads
            .iter()
            .map(|head| (*head.spec(), head.end().position));
        files.chain(heads).collect()
    }
}
