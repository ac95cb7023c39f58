//! Frames of one replica for another, whose own are damaged or gone.

use std::ops::Range;

use bytes::Bytes;

use super::log::Log;
use super::reader::LogReader;
use super::{Cleaned, take_frame};
use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::frame::{self, EncodedFrame};
use crate::{Frame, FrameKind, Offset, RaftIndex};

/// The salt of frames on their way between replicas.
const EXPORT_SALT: u64 = 0;
/// Frames of one export at most: those without a payload count against no limit of bytes.
const MAX_EXPORTED_FRAMES: u64 = 16 << 10;

/// Frames of one replica for another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportedFrames {
    /// The frames, with their checksums. A filler may reach beyond the indexes that were asked for.
    pub frames: Bytes,
    /// Where the log begins, if the first of the frames that were asked for have left it.
    pub trimmed_below: Option<RaftIndex>,
    /// How far compaction may have changed them.
    pub compaction: Compaction,
}

/// What matters of a log's [`Cleaned`] to a log that takes some of its frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compaction {
    /// Frames below this index may have been changed.
    pub rewritten_below: RaftIndex,
    /// Frames below this index may have been changed by compaction, and not only by an erasure.
    pub compacted_below: RaftIndex,
    /// Records were removed by the state of this index at most.
    pub as_of: RaftIndex,
    /// The log was clean below this offset at least.
    pub clean_offset: Offset,
}

impl Compaction {
    /// What holds for a mix of frames from both.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            rewritten_below: self.rewritten_below.max(other.rewritten_below),
            compacted_below: self.compacted_below.max(other.compacted_below),
            as_of: self.as_of.max(other.as_of),
            clean_offset: self.clean_offset.min(other.clean_offset),
        }
    }
}

impl From<Cleaned> for Compaction {
    fn from(cleaned: Cleaned) -> Self {
        Self {
            rewritten_below: cleaned.rewritten_below,
            compacted_below: cleaned.compacted_below,
            as_of: cleaned.as_of,
            clean_offset: cleaned.clean_offset,
        }
    }
}

impl LogReader {
    /// The first frames of `indexes` that the log still has. They must be committed. Blocks.
    ///
    /// # Errors
    /// As [`LogReader::entries`].
    pub fn export(&self, indexes: Range<RaftIndex>, max_bytes: u64) -> Result<ExportedFrames> {
        let before = Compaction::from(self.cleaned());
        let (frames, trimmed_below) = match self.first_frames(indexes.clone(), max_bytes) {
            Err(Error::Compacted { first, .. }) if self.begins_at(first, &indexes) => (
                self.first_frames(first..indexes.end, max_bytes)?,
                Some(first),
            ),
            frames => (frames?, None),
        };
        Ok(ExportedFrames {
            frames: encode_all(frames)?,
            trimmed_below,
            compaction: before.and(self.cleaned().into()),
        })
    }

    /// Whether the first file begins at `first`, behind the start of `indexes` and within them.
    fn begins_at(&self, first: RaftIndex, indexes: &Range<RaftIndex>) -> bool {
        let view = self.shared.view();
        let begins = view.segments.first().map(|one| one.spec().first_index);
        begins == Some(first) && indexes.start < first && first < indexes.end
    }

    fn first_frames(&self, indexes: Range<RaftIndex>, max_bytes: u64) -> Result<Vec<Frame>> {
        let most = RaftIndex(indexes.start.0.saturating_add(MAX_EXPORTED_FRAMES));
        let frames = self.entries(indexes.start, indexes.end.min(most), max_bytes)?;
        if !frames.is_empty() {
            return Ok(frames);
        }
        // A filler has the index of the last entry that it stands for.
        let mut frames = self.entries(indexes.start, RaftIndex(u64::MAX), 0)?;
        frames.truncate(1);
        frames.retain(|frame| frame.kind == FrameKind::Filler);
        Ok(frames)
    }
}

impl Log {
    /// Those of the committed `indexes` that are in no file, where [`LogReader::export`] does not
    /// find them. None unless they begin with the first.
    ///
    /// # Errors
    /// None for frames that a log has taken.
    pub fn export_without_file(&self, indexes: Range<RaftIndex>) -> Result<ExportedFrames> {
        let mut frames = self.frames_without_file();
        frames.retain(|frame| indexes.contains(&frame.index));
        if frames.first().is_some_and(|one| one.index != indexes.start) {
            frames.clear();
        }
        Ok(ExportedFrames {
            frames: encode_all(frames)?,
            trimmed_below: None,
            compaction: self.cleaned.into(),
        })
    }
}

impl ExportedFrames {
    /// Whether one of them stands for an entry that its replica has lost.
    pub fn has_lost_frames(&self) -> bool {
        let frames = self.decode().unwrap_or_default();
        frames.iter().any(|frame| frame.kind == FrameKind::Lost)
    }

    /// At least one frame.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is none, or one is not intact.
    pub(super) fn decode(&self) -> Result<Vec<Frame>> {
        let mut cursor = Cursor::new(self.frames.clone());
        let mut frames = Vec::new();
        while frames.is_empty() || cursor.remaining() > 0 {
            let frame = take_frame(&mut cursor, EXPORT_SALT);
            frames.push(frame.ok_or_else(|| Error::invalid("no intact frame arrived"))?);
        }
        Ok(frames)
    }
}

fn encode_all(frames: Vec<Frame>) -> Result<Bytes> {
    let mut bytes = Vec::new();
    for frame in frames {
        bytes.extend(encode(frame, EXPORT_SALT)?.to_vec());
    }
    Ok(bytes.into())
}

/// A frame as it stands in a segment with `salt`.
pub(super) fn encode(frame: Frame, salt: u64) -> Result<EncodedFrame> {
    let base_offset = frame.base_offset;
    frame::encode(&frame.into(), base_offset, salt).map_err(|bad| Error::invalid(bad.to_string()))
}
