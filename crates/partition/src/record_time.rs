//! The timestamp of the record at an offset.

use bytes::Bytes;
use highwater_proto::batch::{self, BadBatch, BatchHeader, TimestampType};
use highwater_storage::{FrameKind, LogReader, Offset};

/// A record and its timestamp in milliseconds since the Unix epoch; -1: it has none.
pub type RecordTime = (Offset, i64);

/// Why a timestamp cannot be determined.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The log cannot be read there.
    #[error(transparent)]
    Read(#[from] highwater_storage::Error),
    /// The stored bytes are not a valid batch.
    #[error(transparent)]
    Header(#[from] batch::Error),
    /// Its records cannot be decoded.
    #[error("the batch at offset {} cannot be decoded: {}", .0.offset, .0.source)]
    Batch(BadBatch),
}

/// The first record at or after `from` and below `upto`, the high watermark, and its timestamp;
/// `None` if there is none. Blocks. Decompresses at most `max_decompressed_bytes` at a time, and
/// only if the header is not enough.
///
/// # Errors
/// See [`Error`]; among them, that `from` is below the first segment.
pub fn record_time(
    reader: &LogReader,
    from: Offset,
    upto: Offset,
    max_decompressed_bytes: usize,
) -> Result<Option<RecordTime>, Error> {
    let mut at = from;
    while at < upto {
        let frames = reader.read(at, upto, 1)?.frames;
        let Some(last) = frames.last() else {
            return Ok(None);
        };
        // Records may follow offsets that hold none.
        at = last.next_offset();
        for frame in frames {
            if frame.kind == FrameKind::Batch
                && let Some(found) = time_in_batch(frame.payload, from, max_decompressed_bytes)?
            {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

/// The first record of a batch at or after `from`.
fn time_in_batch(
    batch: Bytes,
    from: Offset,
    max_decompressed_bytes: usize,
) -> Result<Option<RecordTime>, Error> {
    let header = BatchHeader::parse(&batch)?;
    if header.is_dense() && !header.control && !header.delete_horizon {
        let base_offset = Offset(header.base_offset.0);
        let first = from.max(base_offset);
        match header.timestamp_type {
            TimestampType::LogAppendTime => return Ok(Some((first, header.max_timestamp_ms))),
            TimestampType::CreateTime if first == base_offset => {
                return Ok(Some((first, header.base_timestamp_ms)));
            }
            TimestampType::CreateTime => {}
        }
    }
    let records = batch::Records::open(batch, max_decompressed_bytes).map_err(Error::Batch)?;
    for record in records {
        let record = record.map_err(Error::Batch)?;
        if record.offset.0 >= from.0 {
            return Ok(Some((Offset(record.offset.0), record.timestamp_ms)));
        }
    }
    Ok(None)
}
