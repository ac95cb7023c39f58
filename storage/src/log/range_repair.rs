//! Repairing the damaged frames of a sealed segment with those of another replica.
//!
//! A frame's bytes follow from its entry and the segment's salt, so the same entry gives back the
//! very bytes that were damaged. They go into a copy of the file, which is verified, synced and
//! renamed over the original. So no mapped byte changes, no checkpoint has to know, and a crash
//! leaves the damaged file or the whole one.
//!
//! An entry is known to be the same if both replicas have committed its index and neither has
//! compacted it. Otherwise only the intact header of the damaged frame can tell, by its checksum.
//!
//! A [`DamageKind::Gap`], and a compacted entry that no other replica has in the same form, need a
//! [`Refill`](super::Refill).

use std::collections::VecDeque;
use std::sync::Arc;

use super::export::encode;
use super::output::of_copy;
use super::reader::LogReader;
use super::shared::LogShared;
use super::{DamageKind, DamagedRange, ExportedFrames, MissingFrames};
use crate::error::{Error, Result};
use crate::frame::EncodedFrame;
use crate::segment::{Lost, Replacement, Segment};
use crate::{FrameKind, RaftIndex};

/// The repair of one segment. Dropping it removes its file.
#[derive(Debug)]
pub struct RangeRepair {
    shared: Arc<LogShared>,
    segment: Arc<Segment>,
    /// What is still to be fetched.
    lost: VecDeque<Lost>,
    /// What was passed over, because no other replica has it.
    left: Vec<Lost>,
    /// Whether one of the damaged ranges has all of its frames.
    has_filled_one: bool,
    /// Made when the first frames arrive.
    replacement: Option<Replacement>,
}

impl LogReader {
    /// The damage that is known, in the order of the log. Damage that recovery found is among it
    /// only after [`Log::resume_with_damage`](super::Log::resume_with_damage).
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        self.shared.damage().all()
    }

    /// Notes whether the damaged frames are damaged on all other replicas too.
    pub fn set_damage_lost(&self, is_lost: bool) {
        self.shared.damage().set_lost(is_lost);
    }

    /// What was last noted, unless a range was repaired since.
    pub fn is_damage_lost(&self) -> bool {
        self.shared.damage().is_lost()
    }

    /// Reads the segment of a damaged range, to repair all that is damaged in it. `None` if that
    /// is nothing, or the segment has left the log: the range is forgotten then. Blocks.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a range that has no damaged file, and for a segment
    /// that is not sealed; those of the disk.
    pub fn begin_repair(&self, range: &DamagedRange) -> Result<Option<RangeRepair>> {
        if matches!(range.kind, DamageKind::Gap | DamageKind::Refilled) {
            return Err(Error::invalid("they are in no corrupt file"));
        }
        let view = self.shared.view();
        let mut segments = view.segments.iter();
        if let Some(segment) = segments.find(|one| one.holds(range.missing.from)) {
            if !segment.is_sealed() {
                return Err(Error::invalid("the segment still takes records"));
            }
            let lost = segment.check(RaftIndex(0), u64::MAX).map_err(of_copy)?.lost;
            if !lost.is_empty() {
                return Ok(Some(RangeRepair {
                    shared: Arc::clone(&self.shared),
                    segment: Arc::clone(segment),
                    lost: lost.into(),
                    left: Vec::new(),
                    has_filled_one: false,
                    replacement: None,
                }));
            }
        }
        self.shared
            .forget_damage(|known| known.missing == range.missing);
        Ok(None)
    }
}

impl RangeRepair {
    /// The frames that it needs next; `None` when it has all. The caller must know them to be
    /// committed in this log.
    pub fn wanted(&self) -> Option<MissingFrames> {
        self.lost.front().map(|lost| lost.hole.into())
    }

    /// Whether `range` is in its segment.
    pub fn covers(&self, range: &DamagedRange) -> bool {
        self.segment.holds(range.missing.from)
    }

    /// Whether its segment is still in the log.
    pub fn is_needed(&self) -> bool {
        let view = self.shared.view();
        let mut segments = view.segments.iter();
        segments.any(|segment| Arc::ptr_eq(segment, &self.segment))
    }

    /// Takes another replica's frames from the start of [`RangeRepair::wanted`]. Blocks.
    ///
    /// # Errors
    /// [`Error::Invalid`] if they are not known to be those that were damaged; those of the disk.
    /// The same frames are still wanted then.
    pub fn take(&mut self, exported: &ExportedFrames) -> Result<()> {
        let Some(wanted) = self.lost.front_mut() else {
            return Err(Error::invalid("no more frames are wanted"));
        };
        let own = self.shared.view().cleaned.rewritten_below;
        let original_from = own.max(exported.compaction.rewritten_below);
        let (mut rest, mut bytes) = (wanted.clone(), Vec::new());
        for frame in exported.decode()? {
            let encoded = encode(frame, self.segment.spec().salt)?;
            fill(&mut rest, &encoded, original_from)?;
            bytes.extend(encoded.to_vec());
        }
        let replacement = match &mut self.replacement {
            Some(replacement) => replacement,
            empty => empty.insert(self.segment.copy_file().map_err(of_copy)?),
        };
        let written = replacement.write(&bytes, wanted.range.start);
        written.map_err(of_copy)?;
        *wanted = rest;
        let filled = self.lost.pop_front_if(|lost| lost.range.is_empty());
        self.has_filled_one |= filled.is_some();
        Ok(())
    }

    /// Leaves the wanted frames damaged, and goes on with the segment's next damage.
    pub fn pass_over(&mut self) {
        self.left.extend(self.lost.pop_front());
    }

    /// Wants again what was passed over.
    pub fn start_over(&mut self) {
        for lost in self.left.drain(..).rev() {
            self.lost.push_front(lost);
        }
    }

    /// Whether [`RangeRepair::finish`] would mend a range.
    pub fn can_finish(&self) -> bool {
        self.lost.is_empty() && self.has_filled_one
    }

    /// Verifies the repaired file, puts it in place durably, and forgets the segment's damage but
    /// for what was passed over. Blocks.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it lacks other frames; those of the disk. The damage is still known
    /// then.
    pub fn finish(self) -> Result<()> {
        let replacement = self.replacement.filter(|_| self.lost.is_empty());
        let replacement = replacement.ok_or_else(|| Error::invalid("frames are still wanted"))?;
        let replaced = self.segment.replace_file(replacement, &self.left);
        replaced.map_err(of_copy)?;
        self.shared.forget_damage(|known| {
            let MissingFrames { from, to, .. } = known.missing;
            let mut left = self.left.iter().map(|lost| lost.hole);
            known.kind != DamageKind::Refilled
                && self.segment.holds(from)
                && !left.any(|hole| hole.from < to && from < hole.to)
        });
        Ok(())
    }
}

/// Takes `frame` off the front of what is lost, if it is the frame that stood there.
fn fill(lost: &mut Lost, frame: &EncodedFrame, original_from: RaftIndex) -> Result<()> {
    let header = frame.header();
    let is_same = match lost.header {
        Some(own) => own == *header,
        // A lost frame stands for an entry that another replica may still have.
        None => header.index >= original_from && header.kind != FrameKind::Lost,
    };
    let follows = (header.index, header.base_offset) == (lost.hole.from, lost.hole.from_offset);
    lost.range.start += header.frame_bytes();
    (lost.hole.from, lost.hole.from_offset) = (header.index.next(), header.next_offset());
    let fits = if lost.hole.from == lost.hole.to {
        lost.range.start == lost.range.end && lost.hole.from_offset == lost.hole.to_offset
    } else {
        lost.hole.from < lost.hole.to && lost.range.start < lost.range.end
    };
    if is_same && follows && fits {
        Ok(())
    } else if header.index < original_from {
        Err(Error::invalid(
            "compaction has made the replicas differ there",
        ))
    } else {
        Err(Error::invalid("the frames are not those that were here"))
    }
}
