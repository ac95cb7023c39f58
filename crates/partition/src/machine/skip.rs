//! Skips offsets on request.

use std::ops::Range;

use highwater_consensus::machine::{Decision, NewEntry};
use highwater_proto::loss::UNKNOWN_END_DISTANCE;
use highwater_storage::Offset;

use super::{PartitionMachine, Response};
use crate::error::Error;

/// The most offsets of one request. They take about a thousand log entries.
const MAX_SKIPPED: u64 = 4 * UNKNOWN_END_DISTANCE;

/// No request skips beyond this offset, so that every offset is exact as a number in JSON.
const MAX_OFFSET: u64 = 1 << 52;

impl PartitionMachine {
    /// A retry finds that all or some of the offsets are skipped already, since a leader can fail
    /// between two entries. It skips the rest.
    pub(super) fn decide_skip(&self, offsets: Range<Offset>) -> Result<Decision<Response>, Error> {
        let count = offsets.end.0.saturating_sub(offsets.start.0);
        if !(1..=MAX_SKIPPED).contains(&count) || offsets.end.0 > MAX_OFFSET {
            return Err(Error::TooManySkipped {
                from: offsets.start,
                to: offsets.end,
            });
        }
        let next = Offset(self.state.losses.next_used(offsets.start.0));
        if next >= offsets.end {
            return Ok(super::answer_now(Response::Skipped));
        }
        if next != self.log_end() {
            return Err(Error::SkipsElsewhere {
                from: offsets.start,
                log_end: self.log_end(),
            });
        }
        Ok(propose(offsets.end.0 - next.0))
    }
}

/// Skips the next `count` offsets.
pub(super) fn propose(count: u64) -> Decision<Response> {
    Decision::Propose {
        entries: NewEntry::skipping(count).collect(),
        response: Response::Skipped,
    }
}
