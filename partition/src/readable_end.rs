//! Where the records of a partition end. Compaction and aborted transactions can leave offsets
//! without records behind them, at which a reader that counts records would wait for ever.

use std::ops::Range;

use highwater_proto::batch::{BatchHeader, Records};
use highwater_storage::{Error, Frame, FrameKind, LogReader, Offset};

use crate::AbortedIndex;

const READ_BYTES: u64 = 1 << 20;

/// Whether the offset before `end` may hold no committed record. Reads nothing.
pub fn may_end_in_gap(log: &LogReader, aborted: &AbortedIndex, end: Offset) -> bool {
    end.0.checked_sub(1).map(Offset).is_some_and(|last| {
        last < log.cleaned().clean_offset || !aborted.overlapping(last..end).is_empty()
    })
}

/// The offset after the last record in `offsets` that is not `aborted`, or their start if there is
/// none. Blocks.
///
/// # Errors
/// Those of [`LogReader::read`].
pub fn readable_end(
    log: &LogReader,
    aborted: &AbortedIndex,
    offsets: Range<Offset>,
    max_decompressed_bytes: usize,
) -> Result<Offset, Error> {
    // A log is read forwards, so this looks at ever longer stretches before the end.
    let (mut upto, mut length) = (offsets.end, 1_u64);
    while upto > offsets.start {
        let from = Offset(upto.0.saturating_sub(length)).max(offsets.start);
        if let Some(last) = last_batch(log, aborted, from..upto)? {
            return Ok(end_of_records(&last, max_decompressed_bytes)
                .unwrap_or(last.next_offset())
                .max(offsets.start));
        }
        (upto, length) = (from, length.saturating_mul(2));
    }
    Ok(upto)
}

fn last_batch(
    log: &LogReader,
    aborted: &AbortedIndex,
    mut offsets: Range<Offset>,
) -> Result<Option<Frame>, Error> {
    let aborted = aborted.overlapping(offsets.clone());
    let is_hidden = |header: BatchHeader| header.control || aborted.contains(&header);
    let is_read = |frame: &Frame| {
        frame.kind == FrameKind::Batch && !BatchHeader::parse(&frame.payload).is_ok_and(is_hidden)
    };
    let mut last = None;
    while !offsets.is_empty() {
        let frames = log.read(offsets.start, offsets.end, READ_BYTES)?.frames;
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
