//! The answer to a fetch from offsets that no record follows.
//!
//! Kafka's logs end in a record, and the cleaner keeps ours so. But a log can end in offsets whose
//! records were lost, or were removed by the cleaner of version 0.1.1. Its stable part can end in
//! aborted records that were removed. Only a batch moves a client past such offsets, and not every
//! client can take one without records.

use std::ops::Range;

use bytes::Bytes;
use highwater_proto::{Offset, batch};

/// The most offsets that one batch takes.
const MAX_SKIPPED: u32 = 1 << 30;

/// What a client is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GapAnswer {
    /// A batch without records.
    EmptyBatch,
    /// A [`batch::placeholder`], whose record lies before the offset asked for.
    Placeholder,
    /// No batch: the client stays where it is until a record is appended.
    Nothing,
}

impl GapAnswer {
    /// The answer to a Fetch of this version from this offset.
    ///
    /// After an empty batch alone, kafka-go 0.4 (version 10) continues at offset 1, and
    /// kafka-python 2.0 (version 4) crashes. No placeholder fits before offset 0, but from there
    /// offset 1 is a step forward.
    pub(super) fn to(version: i16, from: u64) -> Self {
        match (version, from) {
            (..=4, 0) => Self::Nothing,
            (..=10, 1..) => Self::Placeholder,
            _ => Self::EmptyBatch,
        }
    }

    /// The batch for these offsets, which begin at the one asked for. An empty batch takes the last
    /// of them, so it passes a gap of any length. After a placeholder, the next fetch goes on.
    pub(super) fn batch(self, gap: Range<u64>) -> Option<Bytes> {
        let count = u32::try_from(gap.end - gap.start).map_or(MAX_SKIPPED, |n| n.min(MAX_SKIPPED));
        match self {
            Self::EmptyBatch => Some(batch::empty(
                Offset(gap.end - u64::from(count)),
                count,
                batch::NO_LEADER_EPOCH,
            )),
            Self::Placeholder => Some(batch::placeholder(Offset(gap.start - 1), count)),
            Self::Nothing => None,
        }
    }
}
