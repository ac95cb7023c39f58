//! Walking over the frames of a segment, header by header.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::SegmentEnd;
use super::error::{Error, Hole, Result};
use super::file::Segment;
use super::index::INTERVAL_BYTES;
use super::opened::{Mapped, Opened};
use super::verified::Verified;
use crate::RaftIndex;
use crate::frame::{self, ALIGNMENT, Decoded, Frame, FrameHeader, HEADER_BYTES};
use crate::fs::{self, Map};
use crate::mutex::lock;

/// Bytes of the segment that a walk looks at in one piece, at least.
const WINDOW_BYTES: u64 = 64 * 1024;

/// Bytes at the end of an active segment that are taken to be in memory.
const RECENT_BYTES: u64 = 4 << 20;

/// Where one byte cannot be read, the rest of its page cannot either.
const UNREADABLE_BYTES: u64 = 4096;

/// How a walk treats bytes that were not read from the disk yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Touch {
    /// They are read, whatever it takes.
    Any,
    /// Only bytes that were written or checked since the file was opened are looked at, and the
    /// system must confirm that they are still in memory.
    Resident,
    /// As `Resident`, but the last [`RECENT_BYTES`] need no confirmation.
    Cached,
}

/// A walk from a known place to the end of the segment.
pub(super) struct Walk<'a> {
    segment: &'a Arc<Segment>,
    opened: Arc<Opened>,
    map: Arc<dyn Map>,
    touch: Touch,
    /// What stands before the next frame.
    at: SegmentEnd,
    /// The same for the last frame that it went over.
    before_last: SegmentEnd,
    end: SegmentEnd,
    window: Bytes,
    window_start: u64,
    window_bytes: u64,
    /// Up to where the bytes ahead are known to be in memory.
    resident_end: Option<u64>,
    last_place: u64,
    found: Vec<SegmentEnd>,
    /// Where to resume after the hole that the last step found.
    after_hole: Option<SegmentEnd>,
}

/// A step of a walk.
pub(super) enum Step {
    /// The next frame, and where it starts.
    Frame(FrameHeader, u64),
    /// No frame is left.
    End,
    /// Never for [`Touch::Any`]: the next frame would have to be read from the disk.
    Cold,
}

impl<'a> Walk<'a> {
    /// Starts at the last position for which `is_before` is true.
    pub(super) fn new(
        segment: &'a Arc<Segment>,
        Mapped { opened, map }: Mapped,
        touch: Touch,
        window_bytes: u64,
        is_before: impl Fn(&SegmentEnd) -> bool,
    ) -> Self {
        let (at, end) = segment.place_before(is_before);
        Self {
            segment,
            opened,
            map,
            touch,
            at,
            before_last: at,
            end,
            window: Bytes::new(),
            window_start: at.position,
            window_bytes: window_bytes.max(WINDOW_BYTES),
            resident_end: None,
            last_place: at.position,
            found: Vec::new(),
            after_hole: None,
        }
    }

    /// Where the frames end before `index`.
    pub(super) fn end_before(segment: &'a Arc<Segment>, index: RaftIndex) -> Result<SegmentEnd> {
        let mapped = segment.mapped()?;
        let mut walk = Self::new(segment, mapped, Touch::Any, WINDOW_BYTES, |place| {
            place.next_index <= index
        });
        while walk.at.next_index < index {
            match walk.step() {
                Ok(Step::Frame(..)) => {}
                Ok(Step::End | Step::Cold) => break,
                // Its readers will meet it.
                Err(Error::Damaged { hole, .. }) if hole.to < index => walk.skip_hole(),
                Err(error) => return Err(error),
            }
        }
        Ok(walk.at)
    }

    /// Goes over the next frame. Its header is checked, its payload is not.
    pub(super) fn step(&mut self) -> Result<Step> {
        let position = self.at.position;
        // After a hole the last frame may come early: what follows it there was cut off.
        if position >= self.end.position || self.at.next_index >= self.end.next_index {
            return Ok(Step::End);
        }
        if !self.may_touch(position..position + HEADER_BYTES as u64) {
            return Ok(Step::Cold);
        }
        let Some(header) = self
            .header_at(position)?
            .filter(|header| self.at.continues_with(header))
        else {
            // The search for the next frame may have to read from the disk.
            if self.touch == Touch::Resident {
                return Ok(Step::Cold);
            }
            return Err(self.lost_header()?);
        };
        (self.before_last, self.at) = (self.at, self.at.after(&header));
        if self.at.position >= self.last_place + INTERVAL_BYTES {
            self.last_place = self.at.position;
            self.found.push(self.at);
        }
        Ok(Step::Frame(header, position))
    }

    /// The frame with its payload, which is checked unless that was done since the file was opened.
    /// With `rechecks` it is also checked whenever it may have come from the disk again.
    pub(super) fn frame(
        &mut self,
        header: &FrameHeader,
        position: u64,
        rechecks: bool,
    ) -> Result<Frame> {
        let whole = position..position + header.frame_bytes();
        let is_verified = !(rechecks && self.touch == Touch::Any) && self.is_verified(&whole);
        let payload = self.payload(header, position, is_verified)?;
        if !is_verified {
            lock(&self.opened.verified).insert(whole);
        }
        Ok(header.with_payload(payload))
    }

    /// Checks the payload, also if that was done before.
    pub(super) fn verify(&mut self, header: &FrameHeader, position: u64) -> Result<()> {
        self.payload(header, position, false).map(drop)
    }

    fn payload(&mut self, header: &FrameHeader, position: u64, is_verified: bool) -> Result<Bytes> {
        let start = position + HEADER_BYTES as u64;
        let range = start..start + u64::from(header.payload_len);
        let hole = Hole {
            from: header.index,
            to: header.index.next(),
            from_offset: header.base_offset,
            to_offset: header.next_offset(),
        };
        let payload = match self.bytes(range) {
            Err(error) if error.is_unreadable() => {
                return Err(self.damaged(hole, position, error));
            }
            read => read?,
        };
        if !is_verified && let Err(error) = header.verify_payload(&payload) {
            // Readers would otherwise serve bytes that have changed since they checked them.
            *lock(&self.opened.verified) = Verified::default();
            return Err(self.damaged(hole, position, error));
        }
        Ok(payload)
    }

    /// Whether these bytes of the current frame may be looked at.
    pub(super) fn may_touch(&mut self, range: Range<u64>) -> bool {
        match self.touch {
            Touch::Any => true,
            Touch::Cached if range.start + RECENT_BYTES >= self.end.position => {
                self.is_verified(&range)
            }
            Touch::Cached | Touch::Resident => self.is_verified(&range) && self.is_resident(range),
        }
    }

    /// What stands before the next frame.
    pub(super) fn place(&self) -> SegmentEnd {
        self.at
    }

    /// Where the walk is.
    pub(super) fn position(&self) -> u64 {
        self.at.position
    }

    /// Resumes after the hole that the last step found.
    pub(super) fn skip_hole(&mut self) {
        if let Some(after) = self.after_hole.take() {
            self.at = after;
        }
    }

    fn is_verified(&self, range: &Range<u64>) -> bool {
        lock(&self.opened.verified).contains(range)
    }

    /// Asks about more than `range`, so that most walks need one system call.
    fn is_resident(&mut self, range: Range<u64>) -> bool {
        let wanted_end = match self.resident_end {
            Some(end) if range.end <= end => return true,
            Some(_) => range.end,
            None => range.end + self.window_bytes,
        };
        let end = self.end.position.min(wanted_end + WINDOW_BYTES);
        self.resident_end = self.map.is_resident(range.start..end).then_some(end);
        self.resident_end.is_some()
    }

    fn header_at(&mut self, position: u64) -> Result<Option<FrameHeader>> {
        let end = self.end.position.min(position + HEADER_BYTES as u64);
        let bytes = match self.bytes(position..end) {
            Err(error) if error.is_unreadable() => return Ok(None),
            read => read?,
        };
        let fits = |header: &FrameHeader| position + header.frame_bytes() <= self.end.position;
        Ok(
            match frame::decode_header(&bytes, self.segment.spec().salt) {
                Ok(Decoded::Header(header)) if fits(&header) => Some(header),
                _ => None,
            },
        )
    }

    /// The error for a position that lacks its frame. Everything up to the next valid frame is
    /// missing.
    fn lost_header(&mut self) -> Result<Error> {
        let start = self.at;
        let mut after = SegmentEnd {
            term: start.term,
            max_timestamp_ms: start.max_timestamp_ms,
            ..self.end
        };
        let mut position = start.position + ALIGNMENT as u64;
        while position + HEADER_BYTES as u64 <= self.end.position {
            if let Err(error) = self.bytes(position..position + ALIGNMENT as u64) {
                if !error.is_unreadable() {
                    return Err(error.into());
                }
                position = (position + 1).next_multiple_of(UNREADABLE_BYTES);
                continue;
            }
            if let Some(header) = self
                .header_at(position)?
                .filter(|header| self.is_after_hole(header))
            {
                after.position = position;
                (after.next_index, after.next_offset) = (header.index, header.base_offset);
                break;
            }
            position += ALIGNMENT as u64;
        }
        self.after_hole = Some(after);
        let hole = Hole {
            from: start.next_index,
            to: after.next_index,
            from_offset: start.next_offset,
            to_offset: after.next_offset,
        };
        Ok(self.damaged(hole, start.position, frame::Error::Header))
    }

    fn is_after_hole(&self, header: &FrameHeader) -> bool {
        (self.at.next_index..self.end.next_index).contains(&header.index)
            && header.base_offset >= self.at.next_offset
    }

    fn damaged(&self, hole: Hole, position: u64, error: impl std::fmt::Display) -> Error {
        let reason = format!(
            "{error} at position {position} of {}",
            self.segment.path().display()
        );
        Error::Damaged { hole, reason }
    }

    /// Bytes of the segment, out of a window that moves along.
    fn bytes(&mut self, range: Range<u64>) -> fs::Result<Bytes> {
        let window_end = self.window_start + self.window.len() as u64;
        if range.start < self.window_start || range.end > window_end {
            let mut end = self
                .end
                .position
                .min(range.end.max(range.start + self.window_bytes));
            if self.touch == Touch::Any
                && let Err(error) = self.map.populate(range.start..end)
            {
                // The requested bytes may be readable even if the following ones are not.
                if !error.is_unreadable() {
                    return Err(error);
                }
                end = range.end;
                self.map.populate(range.start..end)?;
            }
            self.window = Arc::clone(&self.map).slice(range.start..end);
            self.window_start = range.start;
        }
        let within = |position: u64| {
            usize::try_from(position - self.window_start).expect("inside the window")
        };
        Ok(self.window.slice(within(range.start)..within(range.end)))
    }
}

impl Drop for Walk<'_> {
    fn drop(&mut self) {
        // What was learned on the way shortens later walks.
        self.segment
            .add_places(std::mem::take(&mut self.found), self.before_last);
    }
}
