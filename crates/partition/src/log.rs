//! The one way out for records: a partition's log as its readers see it, wherever the records are.

mod readable_end;
#[cfg(test)]
mod tests;
mod time;

use std::ops::Range;
use std::sync::Arc;

use highwater_storage::{Batches, Error, Frame, FrameKind, LogReader, Offset, Term};
pub(crate) use readable_end::Searches;
pub use time::{RecordTime, SearchError};

use crate::PartitionShared;

/// Bytes that a search reads at a time.
const SEARCH_BYTES: u64 = 1 << 20;

/// Reads and searches a partition from any thread.
///
/// The log begins at [`start`](Self::start), and its local segments at
/// [`local_start`](Self::local_start). A [`Tier`] holds the records between the two.
#[derive(Debug)]
pub struct PartitionLog {
    shared: Arc<PartitionShared>,
    local: LogReader,
    tier: Option<Box<dyn Tier>>,
}

/// Holds the records that have left the local segments.
pub trait Tier: std::fmt::Debug + Send + Sync {
    /// Reads as [`LogReader::read`] does. Blocks.
    ///
    /// # Errors
    /// Why the first batch cannot be read.
    fn read(&self, from: Offset, upto: Offset, max_bytes: u64) -> Result<Batches, Error>;
}

/// What a log takes on this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSize {
    /// Bytes of its frames.
    pub bytes: u64,
    /// The number of its segments.
    pub segments: usize,
}

/// Whether a frame is a batch that is more than its header. Others only take offsets.
#[inline]
pub fn has_records(frame: &Frame) -> bool {
    frame.kind == FrameKind::Batch && frame.payload.len() != highwater_proto::batch::HEADER_BYTES
}

impl PartitionLog {
    /// The log of a replica that publishes to `shared` and stores its records in `local`.
    pub fn new(
        shared: Arc<PartitionShared>,
        local: LogReader,
        tier: Option<Box<dyn Tier>>,
    ) -> Self {
        Self {
            shared,
            local,
            tier,
        }
    }

    /// The first offset that the partition holds.
    pub fn start(&self) -> Offset {
        self.shared.log_start()
    }

    /// The first offset in the local segments. It is below the start while a segment still holds
    /// trimmed records.
    pub fn local_start(&self) -> Offset {
        let first = self.local.segments().first().map(|first| first.base_offset);
        first.unwrap_or_else(|| self.shared.high_watermark())
    }

    /// The offset after the local segments, committed or not. `None` if there are none.
    pub fn local_end(&self) -> Option<Offset> {
        self.local.segments().last().map(|last| last.next_offset)
    }

    /// The offsets from the start to the high watermark.
    pub fn committed(&self) -> Range<Offset> {
        // The start first: it never passes a high watermark that is read later.
        self.start()..self.shared.high_watermark()
    }

    /// The size of the local segments.
    pub fn size(&self) -> LogSize {
        let segments = self.local.segments();
        LogSize {
            bytes: segments.iter().map(|segment| segment.bytes).sum(),
            segments: segments.len(),
        }
    }

    /// The batches from the one that holds `from` up to `upto`: as many as fit into `max_bytes`, at
    /// least one where there is one. A read from the tier ends at the local start. Blocks.
    ///
    /// # Errors
    /// Those of [`LogReader::read`] and [`Tier::read`].
    pub fn read(&self, from: Offset, upto: Offset, max_bytes: u64) -> Result<Batches, Error> {
        // The local log is asked first, because its start can move at any time.
        match (self.local.read(from, upto, max_bytes), &self.tier) {
            (Err(Error::OffsetOutOfRange { start, .. }), Some(tier)) if from < start => {
                tier.read(from, upto.min(start), max_bytes)
            }
            (found, _) => found,
        }
    }

    /// The same without waiting for the disk or the tier; `None` where that would be needed.
    ///
    /// # Errors
    /// Those of [`LogReader::read_cached`].
    #[inline]
    pub fn read_cached(
        &self,
        from: Offset,
        upto: Offset,
        max_bytes: u64,
    ) -> Result<Option<Batches>, Error> {
        match (self.local.read_cached(from, upto, max_bytes), &self.tier) {
            (Err(Error::OffsetOutOfRange { start, .. }), Some(_)) if from < start => Ok(None),
            (found, _) => found,
        }
    }

    /// The first of the offsets `held` that was written after `term`, or their end. Blocks.
    ///
    /// # Errors
    /// Those of [`read`](Self::read).
    pub fn end_of_term(&self, held: Range<Offset>, term: Term) -> Result<Offset, Error> {
        let (mut low, mut high) = (held.start, held.end);
        while low < high {
            let middle = Offset(low.0.midpoint(high.0));
            match self.read(middle, held.end, 1)?.frames.first() {
                Some(frame) if frame.term <= term => low = frame.next_offset(),
                Some(frame) => high = frame.base_offset.min(middle),
                None => high = middle,
            }
        }
        Ok(low)
    }

    /// The term in which an offset was written, if it is among those `held`. Blocks.
    ///
    /// # Errors
    /// Those of [`read`](Self::read).
    pub fn term_at(&self, held: Range<Offset>, offset: Offset) -> Result<Option<Term>, Error> {
        if !held.contains(&offset) {
            return Ok(None);
        }
        Ok(self
            .read(offset, held.end, 1)?
            .frames
            .first()
            .map(|frame| frame.term))
    }

    /// Those of the offsets `held` that only the tier has.
    fn tiered(&self, held: &Range<Offset>) -> Range<Offset> {
        match self.tier {
            Some(_) => held.start..self.local_start().min(held.end),
            None => held.start..held.start,
        }
    }
}
