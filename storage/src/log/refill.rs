//! Writing segments anew from the frames of other replicas: for a file that is gone, and for one
//! whose damaged bytes no other replica has because compaction has made them differ.
//!
//! As in a [rewrite](super::rewrite), any thread writes the files, the log's owner swaps them in,
//! and the next checkpoint makes that durable. Until then the range counts as damaged
//! ([`DamageKind::Refilled`]), so that no other replica is deleted in reliance on it.
//!
//! The frames may be compacted more or less than their neighbours. No deleted key comes back by
//! that: a tombstone is removed only when every replica is clean beyond it, so neither log has a
//! value that a missing tombstone deleted. And the log takes the lower of the two clean offsets, so
//! its next pass removes the values whose tombstones are still there.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use super::export::Compaction;
use super::log::Log;
use super::output::{Output, SYNC_BYTES, of_copy};
use super::{Cleaned, DamageKind, DamagedRange, ExportedFrames, MissingFrames};
use crate::error::{Error, Result};
use crate::segment::{self, Segment, SegmentEnd};
use crate::{Frame, FrameKind, RaftIndex, Term};

/// Files of one refill at most. A longer gap takes several refills.
const MAX_FILES: u32 = 256;

/// The files that take the place of a gap or of a damaged segment. Dropping it removes them.
#[derive(Debug)]
pub struct Refill {
    /// All of the gap or the segment.
    target: MissingFrames,
    original: Option<Arc<Segment>>,
    /// The terms of the entries on both sides.
    term_bounds: RangeInclusive<Term>,
    /// Where the files begin: later than the target if the other replicas were trimmed.
    start: SegmentEnd,
    /// Where each term begins in them.
    terms: Vec<(RaftIndex, Term)>,
    /// Of all frames taken.
    compaction: Option<Compaction>,
    output: Output,
}

/// A refill that is synced.
#[derive(Debug)]
pub struct Refilled(Refill);

impl Log {
    /// Begins to refill the gap that `range` is, or the segment that it is in. `applied` is the
    /// index of the state that checkpoints get. Does no I/O.
    ///
    /// # Errors
    /// [`Error::Invalid`] if that is not in the log any more, or not sealed and applied;
    /// [`Error::Damaged`], [`Error::Poisoned`].
    pub fn begin_refill(&mut self, range: &DamagedRange, applied: RaftIndex) -> Result<Refill> {
        let mut sealed = self.sealed.iter().map(|sealed| sealed.segment.segment());
        let original = sealed.find(|one| one.holds(range.missing.from)).cloned();
        let target = original.as_deref().map_or(range.missing, all_of);
        self.places_of(target, original.as_ref())?;
        if target.to > applied.next() {
            return Err(Error::invalid("they are not all applied yet"));
        }
        let start = SegmentEnd {
            position: 0,
            next_index: target.from,
            term: self.term_of(target.from.previous()),
            next_offset: target.from_offset,
            max_timestamp_ms: i64::MIN,
        };
        let after = self.term_of(target.to.min(self.last_index()));
        let own_bytes = original.as_ref().map_or(0, |one| one.end().position);
        let most_bytes = self.spec.max_segment_bytes.max(own_bytes);
        Ok(Refill {
            target,
            original,
            term_bounds: start.term..=after,
            start,
            terms: vec![],
            compaction: None,
            output: self.output(start, MAX_FILES, 0..=most_bytes)?,
        })
    }

    /// Puts the files in their place; what they do not cover of it is a gap. Every later
    /// [`Log::capture`] must be given a state of `applied` at least. Does no I/O unless it fails.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the place has left the log, or the frames were compacted by a later
    /// state; [`Error::Damaged`], [`Error::Poisoned`]. The log is unchanged then.
    pub fn install_refilled(&mut self, refilled: Refilled, applied: RaftIndex) -> Result<()> {
        let Refilled(mut refill) = refilled;
        if !Arc::ptr_eq(&refill.output.shared, &self.shared) {
            return Err(Error::invalid("the log was replaced meanwhile"));
        }
        let (target, filled) = (refill.target, refill.filled());
        let places = self.places_of(target, refill.original.as_ref())?;
        let mut cleaned = mixed(self.cleaned, refill.compaction.unwrap_or_default(), filled);
        if cleaned.as_of > applied.max(self.cleaned.as_of) {
            return Err(Error::invalid(
                "the other replica has compacted them by entries that are not applied here yet",
            ));
        }
        if cleaned.is_rewritten() {
            cleaned.version = self.directory.random();
        }
        if cleaned.clean_offset < self.cleaned.clean_offset {
            self.shared.forget_checkpointed();
        }
        self.swap_in(places, &mut refill.output, cleaned);
        // A checkpoint of version 0.1.1 does not have the terms of a gap.
        self.terms.append(&mut refill.terms);
        self.terms.sort_unstable();
        self.terms.dedup_by_key(|(_, term)| *term);
        self.shared
            .note_refilled(target, what_is_left(target, filled));
        self.directory.note_removal();
        self.directory.want_checkpoint();
        self.show();
        Ok(())
    }

    /// The place of `original` among the sealed segments, or else of the gap `target`.
    fn places_of(
        &self,
        target: MissingFrames,
        original: Option<&Arc<Segment>>,
    ) -> Result<Range<usize>> {
        self.check_writable()?;
        let sealed = &self.sealed;
        let at = sealed.partition_point(|one| one.segment.spec().first_index < target.from);
        let next = sealed.get(at).map(|one| one.segment.segment());
        match original {
            Some(original) if next.is_some_and(|next| Arc::ptr_eq(next, original)) => {
                Ok(at..at + 1)
            }
            None if self.gaps().any(|gap| gap == target) => Ok(at..at),
            _ => Err(Error::invalid(
                "their segment has left the log, or still takes records",
            )),
        }
    }
}

impl Refill {
    /// The frames that it needs next; `None` when it has all that it can take.
    pub fn wanted(&self) -> Option<MissingFrames> {
        let end = self.output.end;
        let is_full = self.original.is_none() && self.output.is_in_last_file();
        (end.next_index < self.target.to && !is_full).then_some(MissingFrames {
            from: end.next_index,
            from_offset: end.next_offset,
            ..self.target
        })
    }

    /// Whether `range` is in its gap or segment.
    pub fn covers(&self, range: &DamagedRange) -> bool {
        (self.target.from..self.target.to).contains(&range.missing.from)
    }

    /// Takes another replica's frames from the start of [`Refill::wanted`]. Blocks.
    ///
    /// # Errors
    /// [`Error::Invalid`] if they are not those; [`Refill::wanted`] says where to go on then.
    /// After an error of the disk the refill must be dropped.
    pub fn take(&mut self, exported: &ExportedFrames) -> Result<()> {
        let frames = exported.decode()?;
        let compaction = exported.compaction;
        let mut end = self.output.end;
        if let Some(first) = exported.trimmed_below {
            if first <= end.next_index || frames[0].base_offset < end.next_offset {
                return Err(not_those());
            }
            (end.next_index, end.next_offset) = (first, frames[0].base_offset);
        }
        let start = end;
        let frames = frames.into_iter().map(|frame| self.unless_lost(frame));
        let frames = frames.map(|frame| self.fit(frame?, &mut end));
        let frames = frames.collect::<Result<Vec<_>>>()?;
        let is_compacted = |frame: &Frame| frame.index < compaction.rewritten_below;
        if (frames.iter()).any(|frame| frame.kind == FrameKind::Filler && !is_compacted(frame)) {
            return Err(not_those());
        }
        if exported.trimmed_below.is_some() {
            // All before them is below the log's start, so it leaves as a gap.
            self.output.restart(start);
            self.terms.clear();
            self.start = start;
        }
        self.compaction = Some(
            self.compaction
                .map_or(compaction, |own| own.and(compaction)),
        );
        for frame in frames {
            let Some(wanted) = self.wanted() else { break };
            let term = frame.term;
            self.output.push(&frame.into())?;
            if self.terms.last().is_none_or(|(_, last)| *last < term) {
                self.terms.push((wanted.from, term));
            }
        }
        self.output.flush(SYNC_BYTES)
    }

    /// The frame, or this log's own if the other replica has accepted the loss of an entry that is
    /// intact here.
    fn unless_lost(&self, frame: Frame) -> Result<Frame> {
        let Some(original) = self
            .original
            .as_ref()
            .filter(|_| frame.kind == FrameKind::Lost)
        else {
            return Ok(frame);
        };
        let own = match original.read_entries(frame.index, frame.index.next(), 0) {
            Err(segment::Error::Damaged { .. }) => None,
            own => own.map_err(of_copy)?.pop(),
        };
        let place = |one: &Frame| (one.index, one.term, one.base_offset, one.offset_count);
        let is_same = |own: &Frame| own.kind != FrameKind::Filler && place(own) == place(&frame);
        Ok(own.filter(is_same).unwrap_or(frame))
    }

    /// Cuts a filler to the target, checks that the frame follows `end`, and moves `end` on.
    fn fit(&self, mut frame: Frame, end: &mut SegmentEnd) -> Result<Frame> {
        let target = self.target;
        if frame.kind == FrameKind::Filler && frame.base_offset <= end.next_offset {
            let next_offset = frame.next_offset().min(target.to_offset);
            let count = next_offset.0.checked_sub(end.next_offset.0);
            frame.offset_count = count
                .and_then(|count| count.try_into().ok())
                .ok_or_else(not_those)?;
            (frame.index, frame.base_offset) =
                (frame.index.min(target.to.previous()), end.next_offset);
        }
        let follows = frame.kind.continues_at(frame.index, end.next_index)
            && frame.base_offset == end.next_offset
            && frame.term >= end.term
            && self.term_bounds.contains(&frame.term);
        (end.next_index, end.next_offset) = (frame.index.next(), frame.next_offset());
        end.term = frame.term;
        let fits = if end.next_index == target.to {
            end.next_offset == target.to_offset
        } else {
            end.next_index < target.to && end.next_offset <= target.to_offset
        };
        if follows && fits {
            Ok(frame)
        } else {
            Err(not_those())
        }
    }

    /// Syncs the files. Blocks.
    ///
    /// # Errors
    /// [`Error::Invalid`] while frames are wanted; those of the disk.
    pub fn finish(mut self) -> Result<Refilled> {
        if self.wanted().is_some() {
            return Err(Error::invalid("frames are still wanted"));
        }
        self.output.finish()?;
        Ok(Refilled(self))
    }

    fn filled(&self) -> MissingFrames {
        between(self.start, self.output.end)
    }
}

/// The state of a log that has taken the `filled` frames from logs with `theirs`, but its version.
fn mixed(own: Cleaned, theirs: Compaction, filled: MissingFrames) -> Cleaned {
    let mut mixed = own;
    if theirs.rewritten_below > filled.from {
        mixed.rewritten_below = own
            .rewritten_below
            .max(theirs.rewritten_below.min(filled.to));
        mixed.as_of = own.as_of.max(theirs.as_of);
    }
    if theirs.compacted_below > filled.from {
        mixed.compacted_below = own
            .compacted_below
            .max(theirs.compacted_below.min(filled.to));
    }
    if filled.from_offset < own.clean_offset {
        mixed.clean_offset = theirs
            .clean_offset
            .clamp(filled.from_offset, own.clean_offset);
        // The next pass finds out whether they hold one.
        let first = own
            .first_tombstone
            .map_or(filled.from_offset, |own| own.min(filled.from_offset));
        mixed.first_tombstone = Some(first).filter(|first| *first < mixed.clean_offset);
    }
    mixed
}

/// What counts as damaged of `target` once the `filled` frames are in place.
fn what_is_left(target: MissingFrames, filled: MissingFrames) -> Vec<DamagedRange> {
    let before = MissingFrames {
        to: filled.from,
        to_offset: filled.from_offset,
        ..target
    };
    let after = MissingFrames {
        from: filled.to,
        from_offset: filled.to_offset,
        ..target
    };
    let parts = [
        (
            before,
            DamageKind::Gap,
            "they are below the start of the log",
        ),
        (
            filled,
            DamageKind::Refilled,
            "the next checkpoint ends their repair",
        ),
        (after, DamageKind::Gap, "their file is missing"),
    ];
    let parts = parts.into_iter().filter(|(part, ..)| part.from < part.to);
    parts
        .map(|(part, kind, cause)| DamagedRange::new(part, kind, cause))
        .collect()
}

fn all_of(segment: &Segment) -> MissingFrames {
    between(segment.spec().start(), segment.end())
}

fn between(start: SegmentEnd, end: SegmentEnd) -> MissingFrames {
    MissingFrames {
        from: start.next_index,
        to: end.next_index,
        from_offset: start.next_offset,
        to_offset: end.next_offset,
    }
}

fn not_those() -> Error {
    Error::invalid("the frames are not those that were here")
}
