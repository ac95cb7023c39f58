//! The two ways in which a segment is made whole from the frames of other replicas.

use highwater_storage::{DamagedRange, ExportedFrames, MissingFrames, RangeRepair, Refill};

/// The work on one segment or gap. Dropping it removes its files.
pub(super) enum SegmentRepair {
    /// Fetches only the damaged bytes, so that replicas with damage in the same segment can repair
    /// each other.
    Patch(RangeRepair),
    /// Fetches all of it.
    Refill(Box<Refill>),
}

impl SegmentRepair {
    /// The frames that it needs next.
    pub(super) fn wanted(&self) -> Option<MissingFrames> {
        match self {
            Self::Patch(patch) => patch.wanted(),
            Self::Refill(refill) => refill.wanted(),
        }
    }

    pub(super) fn covers(&self, range: &DamagedRange) -> bool {
        match self {
            Self::Patch(patch) => patch.covers(range),
            Self::Refill(refill) => refill.covers(range),
        }
    }

    /// Whether it still has a purpose, given all damaged ranges of the log.
    pub(super) fn is_needed(&self, ranges: &[DamagedRange]) -> bool {
        match self {
            Self::Patch(patch) => patch.is_needed(),
            Self::Refill(refill) => ranges.iter().any(|range| refill.covers(range)),
        }
    }

    /// Blocks.
    pub(super) fn take(&mut self, frames: &ExportedFrames) -> highwater_storage::Result<()> {
        match self {
            Self::Patch(patch) => patch.take(frames),
            Self::Refill(refill) => refill.take(frames),
        }
    }
}
