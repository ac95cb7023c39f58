//! The readers of one log.

use std::ops::Range;
use std::sync::Arc;

use super::shared::{LogShared, View};
use super::{Cleaned, MissingFrames, SegmentInfo};
use crate::error::{Error, Result};
use crate::segment::{self, Segment};
use crate::{Frame, LogId, Offset};

/// Reads one log from any thread. It sees whole frames only and never keeps the writer waiting.
#[derive(Clone, Debug)]
pub struct LogReader {
    pub(super) shared: Arc<LogShared>,
}

/// The segments that a log had at one moment. Their files stay until it is dropped, whatever is
/// trimmed or compacted meanwhile.
#[derive(Debug)]
pub struct PinnedLog {
    reader: LogReader,
    view: Arc<View>,
}

/// What a read found: whole frames, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batches {
    /// Frames with records. Payloads are slices of the segment and keep it.
    pub frames: Vec<Frame>,
}

impl LogReader {
    pub(super) fn new(shared: Arc<LogShared>) -> Self {
        Self { shared }
    }

    /// The batches from the one that holds `from` up to offset `upto` (exclusive: the high
    /// watermark): as many as fit into `max_bytes`, at least one where there is one. Empty when
    /// `from` is `upto`. Blocks.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] below the first segment or where `from` is above the end;
    /// [`Error::Damaged`] when the first batch cannot be read; [`Error::Io`].
    pub fn read(&self, from: Offset, upto: Offset, max_bytes: u64) -> Result<Batches> {
        self.read_in(&self.shared.view(), from, upto, max_bytes)
    }

    /// The segments as they are now.
    pub fn pinned(&self) -> PinnedLog {
        let (reader, view) = (self.clone(), self.shared.view());
        PinnedLog { reader, view }
    }

    fn read_in(&self, view: &View, from: Offset, upto: Offset, max_bytes: u64) -> Result<Batches> {
        let read = |segment: &Arc<Segment>, from, max_bytes| {
            segment.read_records(from, upto, max_bytes).map(Some)
        };
        Ok(self
            .read_with(view, from, upto, max_bytes, read)?
            .unwrap_or_default())
    }

    /// The same without ever waiting for the disk; `None` where that would be needed.
    ///
    /// # Errors
    /// As [`LogReader::read`].
    pub fn read_cached(
        &self,
        from: Offset,
        upto: Offset,
        max_bytes: u64,
    ) -> Result<Option<Batches>> {
        let read = |segment: &Arc<Segment>, from, max_bytes| {
            segment.read_records_cached(from, upto, max_bytes)
        };
        self.read_with(&self.shared.view(), from, upto, max_bytes, read)
    }

    /// The first batch below `upto` whose max timestamp is at or above `timestamp_ms`: its base
    /// offset and max timestamp. The first record at or after that time is in it. Blocks.
    ///
    /// # Errors
    /// [`Error::Damaged`], [`Error::Io`].
    pub fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        upto: Offset,
    ) -> Result<Option<(Offset, i64)>> {
        let view = self.shared.view();
        for segment in &view.segments {
            let end = segment.end();
            if segment.spec().base_offset >= upto {
                break;
            }
            if end.next_offset == segment.spec().base_offset || end.max_timestamp_ms < timestamp_ms
            {
                continue;
            }
            let found = segment
                .find_timestamp(timestamp_ms, upto)
                .map_err(|error| self.shared.read_error(error))?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The log's id.
    pub fn id(&self) -> LogId {
        self.shared.id()
    }

    /// How far compaction has come.
    pub fn cleaned(&self) -> Cleaned {
        self.shared.view().cleaned
    }

    /// Whether compaction has changed nothing of a log that is read from `log_start` on. Erasures
    /// do not count.
    pub fn is_as_proposed(&self, log_start: Offset) -> bool {
        self.shared.view().is_as_proposed(log_start)
    }

    /// The clean offset that survives a crash, even if the newest checkpoint is damaged.
    pub fn durable_clean_offset(&self) -> Offset {
        let [older, newer] = *self.shared.checkpointed_clean();
        older.min(newer)
    }

    /// The segments from oldest to newest.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        let info = |segment: &Arc<Segment>| {
            let (spec, end) = (segment.spec(), segment.end());
            SegmentInfo {
                first_index: spec.first_index,
                next_index: end.next_index,
                base_offset: spec.base_offset,
                next_offset: end.next_offset,
                bytes: end.position - spec.start().position,
                max_timestamp_ms: end.max_timestamp_ms,
                sealed: segment.is_sealed(),
            }
        };
        self.shared.view().segments.iter().map(info).collect()
    }

    /// The bytes of the frames with these offsets, if a segment's records are all of one size.
    pub fn estimated_bytes(&self, offsets: Range<Offset>) -> u64 {
        let view = self.shared.view();
        let share = |segment: &Arc<Segment>| segment.estimated_bytes(offsets.clone());
        view.segments.iter().map(share).sum()
    }

    fn read_with(
        &self,
        view: &View,
        from: Offset,
        upto: Offset,
        max_bytes: u64,
        read: impl Fn(&Arc<Segment>, Offset, u64) -> segment::Result<Option<Vec<Frame>>>,
    ) -> Result<Option<Batches>> {
        let mut at = self.first_segment(view, from)?;
        let mut batches = Batches::default();
        let mut next = from;
        let mut left = max_bytes;
        while let Some(segment) = view.segments.get(at).filter(|_| next < upto) {
            if segment.spec().base_offset > next {
                return self.stop_at_hole(view, next, batches);
            }
            let found = match read(segment, next, left) {
                Ok(Some(frames)) => frames,
                Ok(None) => return Ok((!batches.frames.is_empty()).then_some(batches)),
                Err(_) if !batches.frames.is_empty() => return Ok(Some(batches)),
                Err(error) => return Err(self.shared.read_error(error)),
            };
            for frame in found {
                let bytes = frame.payload.len() as u64;
                if bytes > left && !batches.frames.is_empty() {
                    return Ok(Some(batches));
                }
                left = left.saturating_sub(bytes);
                next = frame.next_offset();
                batches.frames.push(frame);
            }
            if left == 0 || next < segment.end().next_offset {
                break;
            }
            at += 1;
        }
        if batches.frames.is_empty() && next < upto && at >= view.segments.len() {
            return self.stop_at_hole(view, next, batches);
        }
        Ok(Some(batches))
    }

    /// Which segment to begin with.
    fn first_segment(&self, view: &View, from: Offset) -> Result<usize> {
        let start = view
            .segments
            .first()
            .map_or(view.next_offset, |segment| segment.spec().base_offset);
        let end = view
            .segments
            .last()
            .map_or(view.next_offset, |segment| segment.end().next_offset);
        // A reader that had all records is at the end, even if the last ones are lost.
        let end = (view.holes.iter()).fold(end, |end, hole| end.max(hole.to_offset));
        let in_hole = view
            .holes
            .iter()
            .any(|hole| hole.from_offset <= from && from < hole.to_offset);
        if (from < start || from > end) && !in_hole {
            return Err(Error::OffsetOutOfRange {
                offset: from,
                start,
                end,
            });
        }
        // Several segments can begin at one offset; all but the last of those have no record.
        Ok(view
            .segments
            .partition_point(|segment| segment.end().next_offset <= from))
    }

    /// The result of a read that has reached `next` and cannot continue there.
    fn stop_at_hole(&self, view: &View, next: Offset, batches: Batches) -> Result<Option<Batches>> {
        let is_there = |hole: &&MissingFrames| hole.from_offset <= next && next < hole.to_offset;
        match view.holes.iter().find(is_there) {
            Some(hole) if batches.frames.is_empty() => Err(self.shared.hole_error(hole)),
            _ => Ok(Some(batches)),
        }
    }
}

impl PinnedLog {
    /// As [`LogReader::read`].
    ///
    /// # Errors
    /// Those of [`LogReader::read`].
    pub fn read(&self, from: Offset, upto: Offset, max_bytes: u64) -> Result<Batches> {
        self.reader.read_in(&self.view, from, upto, max_bytes)
    }

    /// As [`LogReader::cleaned`].
    pub fn cleaned(&self) -> Cleaned {
        self.view.cleaned
    }

    /// As [`LogReader::is_as_proposed`].
    pub fn is_as_proposed(&self, log_start: Offset) -> bool {
        self.view.is_as_proposed(log_start)
    }

    /// Bytes of its frames.
    pub fn bytes(&self) -> u64 {
        let segments = self.view.segments.iter();
        (segments.map(|it| it.end().position - it.spec().start().position)).sum()
    }
}

impl View {
    fn is_as_proposed(&self, log_start: Offset) -> bool {
        let first = self.segments.first().map(|first| first.spec().first_index);
        self.cleaned.clean_offset <= log_start
            && first.is_none_or(|first| self.cleaned.compacted_below <= first)
    }
}
