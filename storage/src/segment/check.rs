//! Verifying the frames of a segment, whatever readers have verified before.

use std::ops::Range;
use std::sync::Arc;

use super::error::{Error, Hole, Result};
use super::file::Segment;
use super::replacement::read_around_errors;
use super::walk::{Step, Touch, Walk};
use crate::RaftIndex;
use crate::frame::{self, Decoded, FrameHeader, HEADER_BYTES};

/// How far past a usual end the search for frames goes. A start pays it for each cached log.
const PIECE_BYTES: usize = 32 << 10;
/// How many times as far it goes past bytes that may be a damaged header: 16 MiB.
const MOST_PIECES: usize = 512;

/// Frames that cannot be read, and the bytes where they were.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lost {
    pub(crate) hole: Hole,
    pub(crate) range: Range<u64>,
    /// Present if only the payload of one frame is damaged.
    pub(crate) header: Option<FrameHeader>,
    pub(crate) reason: String,
}

/// What a check has read.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) lost: Vec<Lost>,
    pub(crate) bytes: u64,
    /// The first index that it did not reach.
    pub(crate) next: RaftIndex,
}

impl Segment {
    /// Whether a frame begins somewhat after the place where the frames end. Writes go in order,
    /// so the bytes at that place were a frame once, unless the page cache was lost.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub(crate) fn has_frame_past_end(self: &Arc<Self>) -> Result<bool> {
        let (file, spec) = (Arc::clone(&self.open()?.file), self.spec());
        let read = |position: u64, len: usize| {
            let left = spec.file_bytes.saturating_sub(position);
            let mut bytes = vec![0; usize::try_from(left).map_or(len, |left| left.min(len))];
            read_around_errors(&*file, &mut bytes, position.min(spec.file_bytes)).map(|()| bytes)
        };
        let decode = |bytes: &[u8]| frame::decode_header(bytes, spec.salt);
        let end = self.end().position;
        let (start, pieces) = match decode(&read(end, HEADER_BYTES)?) {
            Ok(Decoded::End) => (end, 1),
            Ok(Decoded::Header(header)) => (end + header.frame_bytes(), 1),
            Err(_) => (end, MOST_PIECES),
        };
        for position in (start..spec.file_bytes).step_by(PIECE_BYTES).take(pieces) {
            let bytes = read(position, PIECE_BYTES + HEADER_BYTES)?;
            let mut places = bytes.windows(HEADER_BYTES).step_by(frame::ALIGNMENT);
            if places.any(|place| matches!(decode(place), Ok(Decoded::Header(_)))) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Verifies about `max_bytes` of frames from index `from` on. A file that is gone has lost all
    /// of them. Blocks.
    ///
    /// # Errors
    /// When the file cannot be opened or mapped.
    pub(crate) fn check(self: &Arc<Self>, from: RaftIndex, max_bytes: u64) -> Result<Checked> {
        match (self.check_name()).and_then(|()| self.check_frames(from, max_bytes)) {
            Err(Error::Damaged { hole, reason }) => Ok(Checked {
                lost: vec![Lost {
                    hole,
                    range: self.spec().start().position..self.end().position,
                    header: None,
                    reason,
                }],
                bytes: 0,
                next: hole.to,
            }),
            checked => checked,
        }
    }

    /// The same, but [`Error::Damaged`] if the file cannot be opened because it is gone.
    pub(super) fn check_frames(
        self: &Arc<Self>,
        from: RaftIndex,
        max_bytes: u64,
    ) -> Result<Checked> {
        let mut walk = Walk::new(self, self.mapped()?, Touch::Any, 0, |place| {
            place.next_index <= from
        });
        let mut checked = Checked {
            lost: Vec::new(),
            bytes: 0,
            next: from,
        };
        while checked.bytes < max_bytes {
            let start = walk.position();
            let (next, header, read) = match walk.step() {
                Ok(Step::End | Step::Cold) => break,
                Ok(Step::Frame(header, _)) if header.index < from => continue,
                Ok(Step::Frame(header, position)) => {
                    let read = walk.verify(&header, position);
                    (header.index.next(), Some(header), read)
                }
                Err(Error::Damaged { hole, reason }) => {
                    walk.skip_hole();
                    if hole.to <= from {
                        continue;
                    }
                    (hole.to, None, Err(Error::Damaged { hole, reason }))
                }
                Err(error) => return Err(error),
            };
            checked.next = next;
            checked.bytes += walk.position() - start;
            match read {
                Err(Error::Damaged { hole, reason }) => checked.lost.push(Lost {
                    hole,
                    range: start..walk.position(),
                    header,
                    reason,
                }),
                read => read?,
            }
        }
        Ok(checked)
    }
}
