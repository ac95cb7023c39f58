//! Where the records of a partition end. Compaction, aborted transactions, power losses and imports
//! can leave offsets without records behind them, at which a reader that counts records would wait
//! for ever.

use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use highwater_proto::batch::{BatchHeader, Records};
use highwater_storage::{Batches, Error, Frame, Offset};

use super::{PartitionLog, SEARCH_BYTES, has_records};
use crate::AbortedIndex;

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
        self.may_end_in_gap_by(end, |last| self.read_cached(last, end, 0))
    }

    /// The same with a way to `read` the frame of the last offset. One that is trimmed or damaged
    /// is no gap: a reader does not wait there.
    fn may_end_in_gap_by(
        &self,
        end: Offset,
        read: impl FnOnce(Offset) -> Result<Option<Batches>, Error>,
    ) -> bool {
        let is_skip = |found: Batches| found.frames.iter().any(|one| !has_records(one));
        let aborted = &self.shared.transactions().aborted;
        end.0.checked_sub(1).map(Offset).is_some_and(|last| {
            last < self.local.cleaned().clean_offset
                || !aborted.overlapping(last..end).is_empty()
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
        let readable = self.readable_end(true, max_decompressed_bytes);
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
    ) -> Result<Offset, Error> {
        let shared = &self.shared;
        let mut last = shared.searches.0[usize::from(committed_only)]
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let (end, aborted) = match committed_only {
            true => (
                shared.last_stable_offset(),
                shared.transactions().aborted.clone(),
            ),
            false => (shared.high_watermark(), Default::default()),
        };
        let (start, log_version) = (self.start(), self.local.cleaned().version);
        if !self.may_end_in_gap_by(end, |last| self.read(last, end, 0).map(Some)) {
            return Ok(end.max(start));
        }
        let known = last.filter(|known| known.log_version == log_version);
        let from = known.map_or(start, |known| known.end.max(start));
        let found = match search_backwards(self, &aborted, from..end)? {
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
    aborted: &AbortedIndex,
    offsets: Range<Offset>,
) -> Result<Option<Frame>, Error> {
    let (mut upto, mut length) = (offsets.end, 1_u64);
    while upto > offsets.start {
        let from = Offset(upto.0.saturating_sub(length)).max(offsets.start);
        if let Some(last) = last_batch(log, aborted, from..upto)? {
            return Ok(Some(last));
        }
        (upto, length) = (from, length.saturating_mul(2));
    }
    Ok(None)
}

fn last_batch(
    log: &PartitionLog,
    aborted: &AbortedIndex,
    mut offsets: Range<Offset>,
) -> Result<Option<Frame>, Error> {
    let aborted = aborted.overlapping(offsets.clone());
    let is_hidden = |header: BatchHeader| header.control || aborted.contains(&header);
    let is_read = |frame: &Frame| {
        has_records(frame) && !BatchHeader::parse(&frame.payload).is_ok_and(is_hidden)
    };
    let mut last = None;
    while !offsets.is_empty() {
        let frames = log.read(offsets.start, offsets.end, SEARCH_BYTES)?.frames;
        offsets.start = frames.last().map_or(offsets.end, Frame::next_offset);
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
