//! Where the records of a partition end. Compaction, erasures, aborted transactions, power losses
//! and imports can leave offsets without records behind them, at which a reader that counts records
//! would wait for ever.

use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use highwater_proto::batch::{BatchHeader, Records};
use highwater_storage::{Batches, Error, Frame, Offset};

use super::{PartitionLog, ReadError, SEARCH_BYTES, has_records};

/// The last search of a partition, with and without aborted records. The next one reads only what
/// was appended since, however long an aborted transaction is.
#[derive(Debug, Default)]
pub(crate) struct Searches([Mutex<Option<Search>>; 2]);

#[derive(Clone, Copy, Debug)]
struct Search {
    log_version: u64,
    end: Offset,
    found: Option<Offset>,
}

impl PartitionLog {
    /// Whether the offset before `end` may hold no committed record. Never waits for the disk:
    /// where it would have to, there may be a gap.
    pub fn may_end_in_gap(&self, end: Offset) -> bool {
        self.may_end_in_gap_by(end, |last| self.local.read_cached(last, end, 0))
    }

    /// The same with a way to `read` the frame of the last offset. One that is trimmed, evicted or
    /// damaged is no gap: a reader does not wait there.
    fn may_end_in_gap_by(
        &self,
        end: Offset,
        read: impl FnOnce(Offset) -> Result<Option<Batches>, Error>,
    ) -> bool {
        let is_dense = |frame: &Frame| {
            has_records(frame) && BatchHeader::parse(&frame.payload).is_ok_and(|it| it.is_dense())
        };
        let is_skip = |found: Batches| !found.frames.iter().all(is_dense);
        let known = self.shared.transactions();
        end.0.checked_sub(1).map(Offset).is_some_and(|last| {
            last < self.local.cleaned().clean_offset.max(known.moved_below)
                || !known.aborted.overlapping(last..end).is_empty()
                || read(last).is_ok_and(|found| found.is_none_or(is_skip))
        })
    }

    /// The offset up to which a group has something to read: the high watermark, without the
    /// offsets after the last committed record. An open transaction counts. Blocks.
    pub fn end_of_lag(&self, max_decompressed_bytes: usize) -> Offset {
        let end = self.shared.high_watermark();
        if self.shared.last_stable_offset() != end || !self.may_end_in_gap(end) {
            return end;
        }
        let readable = self
            .without_tier()
            .readable_end(true, max_decompressed_bytes);
        readable.map_or(end, |readable| readable.min(end))
    }

    /// The offset after the last record, or after the last committed one; the log start if there
    /// is none. Blocks.
    ///
    /// # Errors
    /// Those of [`read`](Self::read).
    pub fn readable_end(
        &self,
        committed_only: bool,
        max_decompressed_bytes: usize,
    ) -> Result<Offset, ReadError> {
        let shared = &self.shared;
        let mut last = shared.searches.0[usize::from(committed_only)]
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let end = match committed_only {
            true => shared.last_stable_offset(),
            false => shared.high_watermark(),
        };
        let (start, log_version) = (self.start(), self.local.cleaned().version);
        if !self.may_end_in_gap_by(end, |last| self.local.read(last, end, 0).map(Some)) {
            return Ok(end.max(start));
        }
        let known = last.filter(|known| known.log_version == log_version);
        let from = known.map_or(start, |known| known.end.max(start));
        let found = match search_backwards(self, committed_only, from..end)? {
            Some(batch) => {
                end_of_records(&batch, max_decompressed_bytes).or(Some(batch.next_offset()))
            }
            None => known.and_then(|known| known.found),
        };
        *last = Some(Search {
            log_version,
            end,
            found,
        });
        Ok(found.unwrap_or_default().max(start))
    }
}

/// A log is read forwards, so this looks at ever longer stretches before the end.
fn search_backwards(
    log: &PartitionLog,
    committed_only: bool,
    offsets: Range<Offset>,
) -> Result<Option<Frame>, ReadError> {
    let (mut upto, mut length) = (offsets.end, 1_u64);
    while upto > offsets.start {
        let from = Offset(upto.0.saturating_sub(length)).max(offsets.start);
        if let Some(last) = last_batch(log, committed_only, from..upto)? {
            return Ok(Some(last));
        }
        (upto, length) = (from, length.saturating_mul(2));
    }
    Ok(None)
}

fn last_batch(
    log: &PartitionLog,
    committed_only: bool,
    mut offsets: Range<Offset>,
) -> Result<Option<Frame>, ReadError> {
    let mut last = None;
    while !offsets.is_empty() {
        let known = match committed_only {
            true => log.aborted_from(offsets.start)?,
            false => None,
        };
        let (aborted, upto) = known.unwrap_or_else(|| (Default::default(), offsets.end));
        let (from, upto) = (offsets.start, upto.min(offsets.end));
        let frames = log.read(from, upto, SEARCH_BYTES)?.frames;
        offsets.start = frames.last().map_or(upto, Frame::next_offset);
        let aborted = aborted.overlapping(from..offsets.start);
        let is_hidden = |header: BatchHeader| header.control || aborted.contains(&header);
        let is_read = |frame: &Frame| {
            has_records(frame) && !BatchHeader::parse(&frame.payload).is_ok_and(is_hidden)
        };
        last = frames.into_iter().rfind(is_read).or(last);
    }
    Ok(last)
}

/// `None` unless the batch is sparse and can be read.
fn end_of_records(batch: &Frame, max_decompressed_bytes: usize) -> Option<Offset> {
    BatchHeader::parse(&batch.payload)
        .ok()
        .filter(|header| !header.is_dense())?;
    let last = Records::open(batch.payload.clone(), max_decompressed_bytes)
        .ok()?
        .last()?
        .ok()?;
    Some(Offset(last.offset.0 + 1))
}
