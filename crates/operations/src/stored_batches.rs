//! The batches of a partition's frames, as reads pass them on.

use bytes::Bytes;
use highwater_partition::has_records;
use highwater_proto::batch;
use highwater_storage::{Batches, Offset};

/// Batches as stored in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredBatches {
    /// Whole batches; the first may begin below the offset asked for.
    pub(super) batches: Vec<Bytes>,
    /// The offset after them.
    pub(super) next_offset: Offset,
    /// Their size in bytes.
    pub(super) bytes: u64,
}

/// The header of a stored batch. `None` if it is damaged, which the batch's reader will report.
pub(super) fn stored_header(batch: &[u8]) -> Option<batch::BatchHeader> {
    batch::BatchHeader::parse(batch).ok()
}

impl StoredBatches {
    /// Extracts the batches from the frames. Readers skip offsets without records.
    pub(super) fn of(found: Batches, offset: Offset) -> Self {
        let mut read = Self {
            next_offset: offset,
            ..Self::default()
        };
        for frame in found.frames {
            let next = Offset(frame.base_offset.0 + u64::from(frame.offset_count));
            read.next_offset = read.next_offset.max(next);
            if has_records(&frame) {
                read.bytes += frame.payload.len() as u64;
                read.batches.push(frame.payload);
            }
        }
        read
    }
}

#[cfg(test)]
mod tests {
    use highwater_storage::{Frame, FrameKind, RaftIndex, Term};

    use super::*;

    fn frame(kind: FrameKind, base_offset: u64, offset_count: u32) -> Frame {
        Frame {
            index: RaftIndex(base_offset + 1),
            term: Term(1),
            kind,
            base_offset: Offset(base_offset),
            offset_count,
            max_timestamp_ms: 0,
            payload: Bytes::from_static(b"batch"),
        }
    }

    #[test]
    fn lost_records_are_passed_over() {
        let frames = vec![
            frame(FrameKind::Batch, 0, 3),
            frame(FrameKind::Lost, 3, 4),
            frame(FrameKind::Batch, 7, 1),
        ];
        let read = StoredBatches::of(Batches { frames }, Offset(1));
        assert_eq!((read.batches.len(), read.bytes), (2, 10));
        assert_eq!(read.next_offset, Offset(8));
        let frames = vec![frame(FrameKind::Lost, 3, 4)];
        let read = StoredBatches::of(Batches { frames }, Offset(3));
        assert_eq!((read.batches.len(), read.next_offset), (0, Offset(7)));
    }

    #[test]
    fn an_empty_read_stays_where_it_is() {
        let read = StoredBatches::of(Batches::default(), Offset(5));
        assert_eq!(read.next_offset, Offset(5));
    }
}
