//! A log being put together, piece by piece, in the order of its indexes.

use std::path::PathBuf;

use super::replay::LogReplay;
use crate::checkpoint::LogStart;
use crate::frame::FrameHeader;
use crate::fs;
use crate::log::{Head, MissingFrames};
use crate::segment::{self, Generation, SealedSegment, SegmentEnd};
use crate::{LogId, Offset, RaftIndex, Term};

/// A log being put together.
pub(super) struct Build {
    pub(super) log: LogId,
    pub(super) directory: PathBuf,
    pub(super) was_cached: bool,
    pub(super) is_adopted: bool,
    /// Whether lost groups of the journal may have changed where it ends.
    pub(super) is_tail_in_doubt: bool,
    /// The limit of the last segment whose cached frames end at damage.
    pub(super) broken_below: RaftIndex,
    /// The last index in the applied state.
    pub(super) applied: RaftIndex,
    pub(super) known_terms: Vec<(RaftIndex, Term)>,
    /// The holes that the checkpoint knows.
    known_holes: Vec<MissingFrames>,
    pub(super) start: LogStart,
    pub(super) next_generation: Generation,
    pub(super) next_index: RaftIndex,
    pub(super) next_offset: Offset,
    pub(super) terms: Vec<(RaftIndex, Term)>,
    pub(super) sealed: Vec<SealedSegment>,
    pub(super) heads: Vec<Head>,
    pub(super) missing: Vec<MissingFrames>,
    /// Where frames that are known to be lost end.
    pub(super) lost_until: Option<(RaftIndex, Offset)>,
    pub(super) reasons: Vec<String>,
    /// The first entry that is yet to be applied and contradicts the one before it.
    pub(super) misfit: Option<String>,
}

impl Build {
    pub(super) fn new(replay: &LogReplay, is_tail_in_doubt: bool) -> Self {
        let holes = replay.damage.iter().flat_map(|damage| &damage.missing);
        Self {
            known_holes: holes.copied().collect(),
            log: replay.log,
            directory: PathBuf::from(&replay.spec.directory),
            was_cached: replay.was_cached,
            is_adopted: replay.is_adopted,
            is_tail_in_doubt,
            broken_below: RaftIndex(0),
            applied: replay.applied.index,
            known_terms: replay.terms.clone(),
            start: replay.start,
            next_generation: replay.next_generation,
            next_index: replay.start.index,
            next_offset: replay.start.offset,
            terms: vec![],
            sealed: vec![],
            heads: vec![],
            missing: vec![],
            lost_until: None,
            reasons: vec![],
            misfit: None,
        }
    }

    pub(super) fn take_generation(&mut self) -> Generation {
        let generation = self.next_generation;
        self.next_generation = generation.next();
        generation
    }

    /// Adds a closed segment: its frames below `durable` are known by their terms, the rest by
    /// `headers`.
    pub(super) fn add_sealed(
        &mut self,
        mut sealed: SealedSegment,
        durable: SegmentEnd,
        headers: Vec<FrameHeader>,
        limit: RaftIndex,
    ) -> fs::Result<()> {
        let mut until = limit;
        while sealed.end().next_index > until {
            match sealed.truncate(until) {
                Ok(_) => break,
                Err(segment::Error::Io(error)) => return Err(error),
                // The limit lies in a hole, so the segment ends before that.
                Err(segment::Error::Damaged { hole, reason }) => {
                    self.reasons.push(reason);
                    self.missing.retain(|known| known.from < hole.from);
                    self.lose_until(limit, hole.to_offset);
                    if hole.from <= sealed.spec().first_index {
                        return Ok(());
                    }
                    until = hole.from;
                }
            }
        }
        let end = sealed.end();
        let first = sealed.spec().first_index;
        if end.next_index == first {
            return Ok(()); // Nothing is in it, so nothing names it any more.
        }
        self.add_known_terms(first, durable.next_index.min(end.next_index));
        for header in headers.iter().filter(|header| header.index < until) {
            self.add_term(header.index, header.term);
        }
        (self.next_index, self.next_offset) = (end.next_index, end.next_offset);
        self.sealed.push(sealed);
        Ok(())
    }

    /// Drops the frames from `index` on, which begins at `offset`.
    pub(super) fn truncate(&mut self, index: RaftIndex, offset: Offset) -> segment::Result<()> {
        self.heads.clear();
        self.sealed.retain(|it| it.spec().first_index < index);
        match self.sealed.last_mut().map(|last| last.truncate(index)) {
            // The place lies in a hole, so the log ends before that.
            Some(Err(segment::Error::Damaged { hole, reason })) if hole.from < index => {
                self.reasons.push(reason);
                self.truncate(hole.from, hole.from_offset)?;
                self.lose_until(index, offset);
                return Ok(());
            }
            truncated => truncated.transpose()?,
        };
        self.terms.retain(|(first, _)| *first < index);
        (self.next_index, self.next_offset) = (index, offset);
        Ok(())
    }

    pub(super) fn add_head(&mut self, mut head: Head, limit: RaftIndex) {
        head.truncate(limit);
        if head.frames().is_empty() {
            return;
        }
        for frame in head.frames() {
            self.add_term(frame.index, frame.term);
        }
        (self.next_index, self.next_offset) = (head.end().next_index, head.end().next_offset);
        self.heads.push(head);
    }

    /// The index and the offset at which the next file begins. It takes over all heads.
    pub(super) fn end_of_files(&self) -> (RaftIndex, Offset) {
        match self.heads.first().map(Head::spec) {
            Some(first) => (first.first_index, first.base_offset),
            None => (self.next_index, self.next_offset),
        }
    }

    /// The heads' frames had moved to a file, and are lost with the record that opened it.
    pub(super) fn give_up_heads(&mut self) {
        if !self.heads.is_empty() {
            let (index, offset) = self.end_of_files();
            self.lose_until(self.next_index, self.next_offset);
            (self.next_index, self.next_offset) = (index, offset);
            self.terms.retain(|(first, _)| *first < index);
            self.heads.clear();
        }
    }

    pub(super) fn add_known_terms(&mut self, from: RaftIndex, to: RaftIndex) {
        if from >= to {
            return;
        }
        let count = self
            .known_terms
            .partition_point(|(first, _)| *first <= from);
        let before = count.checked_sub(1).map(|at| self.known_terms[at].1);
        let later: Vec<_> = self.known_terms[count..]
            .iter()
            .take_while(|(first, _)| *first < to)
            .copied()
            .collect();
        if let Some(term) = before {
            self.add_term(from, term);
        }
        later
            .into_iter()
            .for_each(|(first, term)| self.add_term(first, term));
    }

    pub(super) fn term_at(&self, index: RaftIndex) -> Term {
        let begun = self.terms.iter().rfind(|(first, _)| *first <= index);
        begun.map_or(self.start.term_before, |(_, term)| *term)
    }

    pub(super) fn last_term(&self) -> Term {
        self.terms
            .last()
            .map_or(self.start.term_before, |(_, term)| *term)
    }

    pub(super) fn add_term(&mut self, index: RaftIndex, term: Term) {
        let last = self.last_term();
        if term < last {
            let how = format!("is of term {term}, the one before it of term {last}");
            self.note_misfit(index, &how);
        }
        if term > last || self.terms.is_empty() {
            self.terms.push((index, term));
        }
    }

    /// Notes frames that begin at `index` and `offset`, without a hole before them.
    pub(super) fn join(&mut self, index: RaftIndex, offset: Offset) {
        let end = self.next_offset;
        if index == self.next_index && offset != end {
            let how = format!("begins at offset {offset}, the one before it ends at {end}");
            self.note_misfit(index, &how);
        }
    }

    /// Applied entries are exempt: a repair may have guessed at lost ones among them.
    fn note_misfit(&mut self, index: RaftIndex, how: &str) {
        if index > self.applied && self.misfit.is_none() {
            self.misfit = Some(format!("entry {index} {how}"));
        }
    }

    /// Notes that frames up to there were written once and are gone.
    pub(super) fn lose_until(&mut self, index: RaftIndex, offset: Offset) {
        if index > self.next_index && self.lost_until.is_none_or(|(until, _)| index > until) {
            self.lost_until = Some((index, offset));
        }
    }

    /// Notes the hole that comes next, if an earlier start found it. No segment stands for it any
    /// more, and it must not be taken for the end of the log.
    pub(super) fn recall_hole(&mut self) {
        if let Some(hole) = self.known_hole_at(self.next_index) {
            self.lose_until(hole.to, hole.to_offset);
        }
    }

    pub(super) fn known_hole_at(&self, index: RaftIndex) -> Option<MissingFrames> {
        let mut holes = self.known_holes.iter().copied();
        holes.find(|hole| hole.from <= index && index < hole.to)
    }

    pub(super) fn miss_until(&mut self, index: RaftIndex, offset: Offset) {
        // No later record has replaced an applied entry, so the checkpoint has its term.
        self.add_known_terms(self.next_index, index.min(self.applied.next()));
        self.missing.push(MissingFrames {
            from: self.next_index,
            to: index,
            from_offset: self.next_offset,
            to_offset: offset,
        });
        (self.next_index, self.next_offset) = (index, offset);
    }

    /// Notes the holes at the end. Each missing file leaves one of its own.
    pub(super) fn close_last_holes(&mut self) {
        self.recall_hole();
        while let Some((index, offset)) = self
            .lost_until
            .filter(|(until, _)| *until > self.next_index)
        {
            self.miss_until(index, offset.max(self.next_offset));
            self.recall_hole();
        }
    }
}
