//! The one way out for records: a partition's log as its readers see it, wherever the records are.

mod readable_end;
#[cfg(test)]
mod tests;
mod tier;
mod time;

use std::ops::Range;
use std::sync::Arc;

use highwater_storage::{Batches, Error, Frame, FrameKind, LogReader, Offset, Term};
pub(crate) use readable_end::Searches;
use tier::Purpose;
pub use tier::{Tier, TierError};
pub use time::{RecordTime, SearchError};

use crate::PartitionShared;
use crate::remote::Span;

/// Bytes that a search reads at a time.
const SEARCH_BYTES: u64 = 1 << 20;

/// Reads and searches a partition from any thread.
///
/// The log begins at [`start`](Self::start), and its local segments at
/// [`local_start`](Self::local_start). A [`Tier`] holds the records between the two. A call that
/// blocks waits for the disk, never for the tier.
#[derive(Debug)]
pub struct PartitionLog {
    shared: Arc<PartitionShared>,
    local: LogReader,
    tier: Option<Arc<dyn Tier>>,
}

/// Why records cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// From the local segments.
    #[error(transparent)]
    Local(#[from] Error),
    /// From the tier.
    #[error(transparent)]
    Tier(#[from] TierError),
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
        tier: Option<Arc<dyn Tier>>,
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

    /// The first offset that is read from the local segments.
    pub fn start_on_disk(&self) -> Offset {
        self.tiered(&self.committed()).end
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
    /// Those of [`LogReader::read`], or of the tier.
    pub fn read(&self, from: Offset, upto: Offset, max_bytes: u64) -> Result<Batches, ReadError> {
        // The local log is asked first, because its start can move at any time.
        match self.local.read(from, upto, max_bytes) {
            Ok(found) => self.fill_lost(found, from, max_bytes),
            Err(error) => self.read_elsewhere(error, from..upto, max_bytes, Purpose::Search),
        }
    }

    /// The same for a reader that goes on where this ends, and without waiting for the disk; `None`
    /// where that would be needed.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    #[inline]
    pub fn read_cached(
        &self,
        from: Offset,
        upto: Offset,
        max_bytes: u64,
    ) -> Result<Option<Batches>, ReadError> {
        let found = match self.local.read_cached(from, upto, max_bytes) {
            Ok(None) => return Ok(None),
            Ok(Some(found)) => self.fill_lost(found, from, max_bytes),
            Err(error) => self.read_elsewhere(error, from..upto, max_bytes, Purpose::Fetch),
        };
        found.map(Some)
    }

    /// Takes the records that a repair has given up from the tier, if it has them.
    #[inline]
    fn fill_lost(
        &self,
        mut found: Batches,
        from: Offset,
        max_bytes: u64,
    ) -> Result<Batches, ReadError> {
        let is_lost = |frame: &Frame| frame.kind == FrameKind::Lost;
        let Some(at) = found.frames.iter().position(is_lost) else {
            return Ok(found);
        };
        let lost = found.frames[at].base_offset.max(from)..found.frames[at].next_offset();
        if !self.has_same_in_tier(lost.start) {
            return Ok(found);
        }
        if lost.start > from {
            found.frames.truncate(at);
            return Ok(found);
        }
        let uploaded = self.read_tier(from, lost.end, max_bytes, Purpose::Search)?;
        Ok(uploaded.unwrap_or(found))
    }

    /// Whether the tier can stand in for a local segment. After a compaction it would bring deleted
    /// keys and aborted records back.
    fn has_same_in_tier(&self, offset: Offset) -> bool {
        self.shared.remote().holds(offset) && self.local.is_as_proposed(self.start())
    }

    /// Reads from the tier what the local segments have refused with `error`.
    #[cold]
    fn read_elsewhere(
        &self,
        error: Error,
        Range { start: from, end }: Range<Offset>,
        max_bytes: u64,
        purpose: Purpose,
    ) -> Result<Batches, ReadError> {
        match error {
            Error::OffsetOutOfRange { start, .. } if from < start => {
                match self.read_tier(from, end.min(start), max_bytes, purpose)? {
                    Some(found) => Ok(found),
                    None if from < self.start() => Err(Error::OffsetOutOfRange {
                        offset: from,
                        start: self.start(),
                        end: self.shared.high_watermark(),
                    }
                    .into()),
                    None if self.tier.is_none() => Err(error.into()),
                    // A log copy has replaced the segments, and its state is about to be published.
                    None => Err(TierError::Loading.into()),
                }
            }
            Error::Damaged { .. } if self.has_same_in_tier(from) => {
                match self.read_tier(from, end, max_bytes, Purpose::Search) {
                    Ok(Some(found)) => Ok(found),
                    Ok(None) | Err(TierError::Lost(_)) => Err(error.into()),
                    Err(passing) => Err(passing.into()),
                }
            }
            _ => Err(error.into()),
        }
    }

    /// The same log for questions that are not worth a request to the bucket. They fail where they
    /// would need one.
    #[must_use]
    pub fn without_tier(&self) -> Self {
        Self::new(Arc::clone(&self.shared), self.local.clone(), None)
    }

    /// The first of the offsets `held` that was written after `term`, or their end. It needs the
    /// tier only if that offset may be there. Blocks.
    ///
    /// # Errors
    /// Those of [`read`](Self::read).
    pub fn end_of_term(&self, mut held: Range<Offset>, term: Term) -> Result<Offset, ReadError> {
        let tiered = self.tiered(&held);
        if !tiered.is_empty() {
            let local = tiered.end..held.end;
            let first_local = self.term_at(local.clone(), local.start)?;
            let later = match first_local.is_some_and(|first| first <= term) {
                true => None,
                false => {
                    self.first_span(&tiered, |it| it.last_term > term, |it| it.first_term > term)?
                }
            };
            held = match later {
                Some(span) if span.first_term > term => {
                    return Ok(span.offsets.start.max(held.start));
                }
                Some(span) => span.offsets.start.max(held.start)..span.offsets.end.min(held.end),
                None => local,
            };
        }
        let (mut low, mut high) = (held.start, held.end);
        while low < high {
            let middle = Offset(low.0.midpoint(high.0));
            match self.read(middle, held.end, 1)?.frames.first() {
                Some(frame) if frame.term <= term => low = frame.next_offset(),
                Some(frame) => high = frame.base_offset.min(middle),
                None => high = middle,
            }
        }
        // They may end within a batch.
        Ok(low.min(held.end))
    }

    /// The term in which an offset was written, if it is among those `held`. Blocks.
    ///
    /// # Errors
    /// Those of [`read`](Self::read).
    pub fn term_at(&self, held: Range<Offset>, offset: Offset) -> Result<Option<Term>, ReadError> {
        if !held.contains(&offset) {
            return Ok(None);
        }
        let tiered = self.tiered(&(offset..offset.plus(1)));
        let is_of_one_term = |span: &Span| span.first_term == span.last_term;
        let span = self.first_span(&tiered, |_| true, is_of_one_term)?;
        if let Some(span) = span.filter(is_of_one_term) {
            return Ok(Some(span.first_term));
        }
        Ok(self
            .read(offset, held.end, 1)?
            .frames
            .first()
            .map(|frame| frame.term))
    }
}
