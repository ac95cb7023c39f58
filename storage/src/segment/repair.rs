//! Replaces unreadable frames with placeholders. The segment must have no readers or writers.

use std::sync::Arc;

use bytes::Bytes;

use super::check::Lost;
use super::error::{Hole, Result};
use super::file::Segment;
use crate::frame::{self, EncodedFrame, FrameKind, HEADER_BYTES, MAX_PAYLOAD_BYTES, NewFrame};
use crate::fs::{self, FsOperation};
use crate::{Offset, RaftIndex, Term};

/// What the frames that stand for lost ones must agree with.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FixedPoints {
    /// Where the compacted part of the log ends.
    pub(crate) compacted_below: RaftIndex,
    /// The index and the offset at which the applied state goes on.
    pub(crate) applied_until: Option<(RaftIndex, Offset)>,
}

impl FixedPoints {
    /// The end of the offsets that the frame at `index` of `hole` may take.
    fn offset_limit(&self, hole: &Hole, index: RaftIndex) -> Offset {
        match self.applied_until {
            Some((next, offset)) if index < next && next < hole.to => {
                offset.max(hole.from_offset).min(hole.to_offset)
            }
            _ => hole.to_offset,
        }
    }
}

impl Segment {
    /// Reads all frames and finds the corrupt ones.
    ///
    /// # Errors
    /// When the disk cannot read: what it holds is then not known.
    pub(crate) fn find_lost(self: &Arc<Self>) -> Result<Vec<Lost>> {
        Ok(self.check_frames(RaftIndex(0), u64::MAX)?.lost)
    }

    /// Writes lost frames over what cannot be read: with the same indexes and offsets, in the same
    /// bytes. Doing it again after a crash does no harm.
    ///
    /// # Errors
    /// When the disk cannot write, or the bytes are too few or too many for as many frames.
    pub(crate) fn put_lost(
        self: &Arc<Self>,
        lost: &Lost,
        fixed: FixedPoints,
        term: impl Fn(RaftIndex) -> Term,
    ) -> Result<()> {
        let length = lost.range.end - lost.range.start;
        let count = lost.hole.to.0 - first_stand_in(&lost.hole, fixed.compacted_below, length).0;
        let filling = length.checked_sub(count * HEADER_BYTES as u64);
        let filling = filling.filter(|filling| *filling <= count * u64::from(MAX_PAYLOAD_BYTES));
        if filling.is_none() {
            let reason = std::io::Error::other(format!("{count} frames do not fit {length} bytes"));
            return Err(fs::Error::new(FsOperation::Write, self.path(), reason).into());
        }
        let frames = lost_frames(&lost.hole, fixed, self.spec().salt, length, term);
        let bytes: Vec<u8> = frames.iter().flat_map(EncodedFrame::to_vec).collect();
        let file = Arc::clone(&self.open()?.file);
        file.write_all_at(&bytes, lost.range.start)?;
        Ok(file.sync_data()?)
    }

    /// Syncs the file, also if this process has not written to it.
    ///
    /// # Errors
    /// When the disk cannot sync.
    pub(crate) fn sync_file(self: &Arc<Self>) -> Result<()> {
        Ok(self.open()?.file.sync_data()?)
    }
}

/// Frames that stand for those of `hole`. Each takes as many offsets as it may, and they
/// share the payload that makes them `bytes` long together.
pub(crate) fn lost_frames(
    hole: &Hole,
    fixed: FixedPoints,
    salt: u64,
    bytes: u64,
    term: impl Fn(RaftIndex) -> Term,
) -> Vec<EncodedFrame> {
    let mut offset = hole.from_offset;
    let mut frames = Vec::new();
    let mut index = first_stand_in(hole, fixed.compacted_below, bytes);
    let headers = (hole.to.0 - index.0).saturating_mul(HEADER_BYTES as u64);
    let mut filling =
        usize::try_from(bytes.saturating_sub(headers)).expect("part of a mapped file");
    while index < hole.to {
        let until = fixed.offset_limit(hole, index);
        let offset_count = u32::try_from(until.0 - offset.0).unwrap_or(u32::MAX);
        let left = usize::try_from(hole.to.0 - index.0).unwrap_or(usize::MAX);
        let share = filling.div_ceil(left).next_multiple_of(frame::ALIGNMENT);
        let payload = Bytes::from(vec![0; share.min(filling)]);
        filling -= payload.len();
        let frame = NewFrame {
            index,
            term: term(index),
            kind: if index < fixed.compacted_below {
                FrameKind::Filler
            } else {
                FrameKind::Lost
            },
            offset_count,
            max_timestamp_ms: -1,
            payload,
        };
        let encoded = frame::encode(&frame, offset, salt);
        frames.push(encoded.expect("indexes and offsets were those of frames"));
        offset = Offset(offset.0 + u64::from(offset_count));
        index = index.next();
    }
    frames
}

/// The index of the first frame that stands for those of `hole`. The compacted part of a log has
/// no room for a frame per index, so it gets only as many fillers as its offsets and `bytes` need.
fn first_stand_in(hole: &Hole, compacted_below: RaftIndex, bytes: u64) -> RaftIndex {
    let fillers = (hole.to_offset.0 - hole.from_offset.0)
        .div_ceil(u32::MAX.into())
        .max(bytes.div_ceil(MAX_PAYLOAD_BYTES.into()))
        .max(1);
    let first = hole.to.min(compacted_below).0.saturating_sub(fillers);
    hole.from.max(RaftIndex(first))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Offset;

    /// A hole can be larger than any one frame.
    #[test]
    fn lost_frames_share_the_filling() {
        let hole = Hole {
            from: RaftIndex(1),
            to: RaftIndex(4),
            from_offset: Offset(0),
            to_offset: Offset(6),
        };
        let frames = lost_frames(&hole, FixedPoints::default(), 7, 968, |_| Term(1));
        let shares = frames.iter().map(|frame| frame.header().payload_len);
        assert_eq!(Vec::from_iter(shares), [272, 264, 264]);
        let beyond_one = u64::from(MAX_PAYLOAD_BYTES) + 64;
        assert_eq!(first_stand_in(&hole, hole.to, 968), RaftIndex(3));
        assert_eq!(first_stand_in(&hole, hole.to, beyond_one), RaftIndex(2));
    }
}
