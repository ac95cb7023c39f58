//! Verifying the frames of a segment, whatever readers have verified before.

use std::ops::Range;
use std::sync::Arc;

use super::error::{Error, Hole, Result};
use super::file::Segment;
use super::walk::{Step, Touch, Walk};
use crate::RaftIndex;
use crate::frame::FrameHeader;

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
