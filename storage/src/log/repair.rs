//! Accepts the loss of a log's missing frames. Only for a log that is not otherwise in use.

use std::path::Path;
use std::sync::Arc;

use super::log::{Log, Sealed};
use super::shared::Frontier;
use super::{HardState, LostTail, MissingFrames};
use crate::directory::Purpose;
use crate::error::Result;
use crate::frame::{EncodedFrame, FrameHeader, FrameKind};
use crate::segment::{ActiveSegment, FixedPoints, Hole, SealedSegment, SegmentSpec, lost_frames};
use crate::{Offset, RaftIndex, Term};

/// How far the term is raised where votes may be lost: no replica goes through that many elections
/// between two checkpoints.
const TERMS_LOST_AT_MOST: u64 = 1024;

impl Log {
    /// Reads the whole log and returns the missing or corrupt frames.
    ///
    /// # Errors
    /// [`Error::Io`] when the disk cannot read.
    pub(crate) fn find_missing(&self) -> Result<Vec<MissingFrames>> {
        let mut missing = self.holes();
        for sealed in &self.sealed {
            let segment = sealed.segment.segment();
            // A repair that was killed may have left its lost frames in the page cache.
            let lost = segment.sync_file().and_then(|()| segment.find_lost());
            for lost in lost.map_err(|error| self.shared.read_error(error))? {
                missing.push(MissingFrames::from(lost.hole));
            }
        }
        MissingFrames::sort(&mut missing);
        Ok(missing)
    }

    /// Puts a lost frame in the place of each that is missing, up to the last that is committed or
    /// applied, and ends the damage. The next checkpoint makes that durable.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::NoSpace`]: the log is as damaged as before.
    pub(crate) fn accept_loss(
        &mut self,
        applied: RaftIndex,
        applied_offset: Option<Offset>,
    ) -> Result<()> {
        let fixed = FixedPoints {
            compacted_below: self.cleaned.compacted_below,
            applied_until: applied_offset.map(|offset| (applied.next(), offset)),
        };
        let known = self.hard_state.commit.max(applied);
        if known.max(self.last_index()) >= self.start.index {
            self.assume_first_term();
        }
        for sealed in &self.sealed {
            let segment = sealed.segment.segment();
            let lost = segment
                .find_lost()
                .map_err(|error| self.shared.read_error(error))?;
            for lost in lost {
                let put = segment.put_lost(&lost, fixed, |index| self.term_of(index));
                put.map_err(|error| self.shared.read_error(error))?;
            }
        }
        let damage = self.damage.clone();
        let applied_end = applied_offset.filter(|_| applied >= self.last_index());
        for mut hole in self.holes() {
            // Of a file that was truncated and then lost, only the earlier end is known.
            if let Some(end) = applied_end.filter(|_| hole.to == self.next_index) {
                hole.to_offset = hole.to_offset.min(end).max(hole.from_offset);
                self.next_offset = hole.to_offset;
            }
            self.fill(&hole, fixed)?;
        }
        if known >= self.next_index {
            let hole = MissingFrames {
                from: self.next_index,
                to: known.next(),
                from_offset: self.next_offset,
                to_offset: self.next_offset.max(applied_offset.unwrap_or_default()),
            };
            self.fill(&hole, fixed)?;
            (self.next_index, self.next_offset) = (hole.to, hole.to_offset);
        }
        let has_unknown_tail = damage.as_ref().is_some_and(|damage| damage.unknown_tail);
        if has_unknown_tail {
            self.note_lost_tail(LostTail::of_unknown_length(self.next_offset));
        }
        let is_behind_frames = has_unknown_tail && self.hard_state.term < self.last_term();
        if is_behind_frames || damage.is_some_and(|damage| damage.hard_state_in_doubt) {
            let term = Term(self.hard_state.term.max(self.last_term()).0 + TERMS_LOST_AT_MOST);
            self.hard_state = HardState {
                term,
                vote: 0,
                ..self.hard_state
            };
        }
        self.damage = None;
        self.shared.forget_damage(|_| true);
        self.shared.note_change();
        self.show();
        Ok(())
    }

    /// Lost frames take the term of the frame before. Those at the very beginning have none, and
    /// other replicas refuse an entry of term 0. Frames that have it keep it: terms never fall.
    fn assume_first_term(&mut self) {
        let join = |end: RaftIndex, hole: MissingFrames| match hole.from <= end {
            true => end.max(hole.to),
            false => end,
        };
        let first_kept = self.holes().into_iter().fold(self.start.index, join);
        let has_zero = first_kept < self.next_index && self.term_of(first_kept) == Term(0);
        if self.term_of(self.start.index) == Term(0) && !has_zero {
            self.terms.retain(|(_, term)| *term > Term(1));
            self.terms.insert(0, (self.start.index, Term(1)));
        }
    }

    /// Notes in a repair that the entry at `index` is committed, although the record of that is
    /// lost. The next checkpoint makes that durable.
    pub fn restore_commit(&mut self, index: RaftIndex) {
        self.hard_state.commit = self.hard_state.commit.max(index);
        self.shared.note_change();
    }

    /// The first entry after `applied` from which on none can be applied, even after a repair.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub(crate) fn first_unusable(
        &self,
        applied: RaftIndex,
        missing: &[MissingFrames],
    ) -> Result<Option<RaftIndex>> {
        let lost_event = self.first_lost_event(applied, missing)?;
        Ok(lost_event.or_else(|| self.first_misfit(applied)))
    }

    /// The first entry after `applied` that does not begin at the offset where the one before ends.
    /// The journal has lost the record of a snapshot or a copy that came between them.
    fn first_misfit(&self, applied: RaftIndex) -> Option<RaftIndex> {
        let files = self.files().map(|(file, _)| (*file.spec(), file.end()));
        let heads = self.heads.iter().map(|head| (*head.spec(), head.end()));
        let (mut index, mut offset) = (self.start.index, self.start.offset);
        for (spec, end) in files.chain(heads) {
            if index > applied && spec.first_index == index && spec.base_offset != offset {
                return Some(index);
            }
            (index, offset) = (end.next_index, end.next_offset);
        }
        None
    }

    /// Of a log without offsets, the first entry after `applied` that is among `missing`, or that a
    /// repair has replaced. Events build on each other, so none can be applied from there on.
    fn first_lost_event(
        &self,
        applied: RaftIndex,
        missing: &[MissingFrames],
    ) -> Result<Option<RaftIndex>> {
        if self.next_offset > Offset(0) {
            return Ok(None);
        }
        let next = applied.next();
        let hole = missing.iter().find(|hole| hole.to > next);
        let hole = hole.map(|hole| hole.from.max(next));
        for frame in self.frames(next..hole.unwrap_or(self.next_index)) {
            let frame = frame?;
            if frame.kind == FrameKind::Lost {
                return Ok(Some(frame.index));
            }
        }
        Ok(hole)
    }

    /// Ends a log whose loss is accepted before its [unusable entries](Log::first_unusable). Only
    /// the next checkpoint records that, so that it is one step with the rest of the repair.
    ///
    /// # Errors
    /// As [`Log::truncate_suffix`].
    pub(crate) fn drop_unusable(&mut self, applied: RaftIndex) -> Result<()> {
        let Some(first) = self.first_unusable(applied, &[])? else {
            return Ok(());
        };
        self.hard_state.commit = self.hard_state.commit.min(first.previous());
        self.truncate_suffix(&mut self.directory.journal.turn(), first)?;
        self.note_lost_tail(LostTail::of_unknown_length(self.next_offset));
        Ok(())
    }

    /// The holes between segments. Those inside of one are found by reading it.
    fn holes(&self) -> Vec<MissingFrames> {
        let is_inside = |hole: &MissingFrames| {
            self.sealed.iter().any(|sealed| {
                let segment = sealed.segment.segment();
                segment.spec().first_index <= hole.from && hole.to <= segment.end().next_index
            })
        };
        let missing = self.damage.iter().flat_map(|damage| &damage.missing);
        missing.filter(|hole| !is_inside(hole)).copied().collect()
    }

    /// Fills a hole between what is there.
    fn fill(&mut self, hole: &MissingFrames, fixed: FixedPoints) -> Result<()> {
        let term = |index| self.term_of(index);
        let lost = lost_frames(&as_hole(hole), fixed, 0, 0, term);
        let frames = |salt| -> Vec<_> { lost.iter().map(|frame| frame.with_salt(salt)).collect() };
        if let Some(head) = self
            .heads
            .iter_mut()
            .find(|head| head.end().next_index == hole.from)
        {
            for encoded in &lost {
                head.push(&encoded.header().with_payload(bytes::Bytes::new()));
            }
            return Ok(());
        }
        let at = self
            .sealed
            .partition_point(|sealed| sealed.segment.spec().first_index < hole.from);
        let bytes: u64 = lost
            .iter()
            .map(EncodedFrame::header)
            .map(FrameHeader::frame_bytes)
            .sum();
        let before = at.checked_sub(1).map(|before| &self.sealed[before].segment);
        let directory = self.directory_path();
        if let Some(before) = before.filter(|before| has_room(before, hole, bytes)) {
            let (spec, end) = (*before.spec(), before.end());
            let reopened = self
                .directory
                .files
                .reopen(self.shared.id(), &directory, spec, end);
            let segment = reopened.map_err(|error| self.shared.read_error(error))?;
            self.sealed[at - 1] = self.write_lost(segment, &directory, &frames(spec.salt))?;
            return Ok(());
        }
        let generation = self.next_generation;
        self.next_generation = generation.next();
        let salt = self.directory.random();
        let start = SegmentSpec {
            generation,
            salt,
            first_index: hole.from,
            base_offset: hole.from_offset,
            file_bytes: 0,
        };
        let block = start.start().position;
        let spec = SegmentSpec {
            file_bytes: (block + bytes).next_multiple_of(block),
            ..start
        };
        let segment = self.directory.create_segment(
            self.shared.id(),
            &directory,
            spec,
            spec.file_bytes,
            Purpose::Events,
        )?;
        let sealed = self.write_lost(segment, &directory, &frames(salt))?;
        self.sealed.insert(at, sealed);
        Ok(())
    }

    fn write_lost(
        &self,
        mut segment: ActiveSegment,
        directory: &Path,
        frames: &[EncodedFrame],
    ) -> Result<Sealed> {
        segment
            .append(frames)
            .map_err(|error| self.shared.read_error(error))?;
        segment
            .segment()
            .sync()
            .map_err(|error| self.shared.read_error(error))?;
        self.directory.files.sync_directory(directory)?;
        let segment = segment.seal();
        let (inner, end) = (Arc::clone(segment.segment()), segment.end());
        let frontier = Frontier::new(
            inner,
            directory.to_owned(),
            Arc::clone(&self.shared),
            end,
            true,
        );
        Ok(Sealed {
            segment,
            frontier: Arc::new(frontier),
        })
    }
}

fn has_room(before: &SealedSegment, hole: &MissingFrames, bytes: u64) -> bool {
    let end = before.end();
    end.next_index == hole.from && end.position + bytes <= before.spec().file_bytes
}

fn as_hole(hole: &MissingFrames) -> Hole {
    Hole {
        from: hole.from,
        to: hole.to,
        from_offset: hole.from_offset,
        to_offset: hole.to_offset,
    }
}
