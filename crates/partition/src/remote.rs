//! What a partition has in object storage.
//!
//! A *chunk* is an object with the frames of consecutive offsets. The leader writes one, reads it
//! back, and records it in the log. Whenever enough objects of one level have gathered, it records
//! a *page* that lists them and takes their place. So the state stays small, and no object is ever
//! written with other bytes. If the bucket loses an object whose bytes cannot be made again, the
//! leader records a [`Replacement`] with the same records. An erasure replaces objects likewise.
//!
//! This module has the state and the formats. It neither reads nor writes the bucket.

mod chunk;
mod footer;
mod object;
#[cfg(any(test, feature = "testing"))]
mod sim_bucket;
#[cfg(test)]
mod tests;

use std::ops::Range;

pub use chunk::{Cut, decode_block, part};
pub use footer::{Footer, page};
use highwater_proto::internal::v1 as wire;
use highwater_storage::{Offset, Term};
pub use object::{Name, Object, Span};
#[cfg(any(test, feature = "testing"))]
pub use sim_bucket::SimBucket;

/// The recorded objects of a partition.
///
/// Invariants: their offsets and bytes follow each other; the first holds the log start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remote {
    objects: Vec<Object>,
    /// The term and number of the last name that was recorded. No name at or below it ever will be.
    watermark: (Term, u64),
    /// The rounds of the latest [`ErasureChecked`] events, the oldest first.
    checked_rounds: Vec<u64>,
}

/// More than the erasures that can be pending. A forgotten round would only be checked again.
const MAX_CHECKED_ROUNDS: usize = 128;
/// More names than a leader gives out between two objects that it records.
const NAMES_IN_FLIGHT: u64 = 1 << 32;

/// The event by which a leader says that no recorded chunk holds a record that an erasure removes.
/// A replica that has applied it also has all records that the erasure concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErasureChecked {
    /// Names the erasure and its round.
    pub round: u64,
    /// The leader's term. The event raises the watermark above all names that the leader has given
    /// out, so that garbage collection can delete what failed uploads have left.
    pub term: Term,
    /// Where the checked chunks end. An upload that the leader has given up on may still be
    /// recorded before the event, which then does not count.
    pub uploaded_end: Offset,
}

/// Objects that a page lists.
pub const PAGE_OBJECTS: usize = 32;

/// An object that takes the place of the recorded one of its level that ends where it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The new object.
    pub object: Object,
    /// The lowest number among the objects that were written for it, itself included. Garbage
    /// collection may delete an unrecorded object as soon as a higher name is recorded.
    pub first_number: u64,
}

/// Where a chunk begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its first offset, or one in its first frame.
    pub offset: Offset,
    /// The running total of bytes there.
    pub bytes: u64,
}

impl Remote {
    /// The objects in the order of their offsets.
    pub fn objects(&self) -> &[Object] {
        &self.objects
    }

    /// The offset after the last chunk; 0 if none holds a record that is retained.
    pub fn end(&self) -> Offset {
        self.next_place(Offset(0)).offset
    }

    /// Whether a chunk holds this offset.
    pub fn holds(&self, offset: Offset) -> bool {
        let first = self.objects.first();
        first.is_some_and(|first| first.span.offsets.start <= offset) && offset < self.end()
    }

    /// Whether a log that is stored from this offset on has evicted the records below it. Only a
    /// trim takes a log's start beyond the chunks that its state knows.
    pub fn is_eviction(&self, stored_start: Offset) -> bool {
        stored_start <= self.end()
    }

    /// Where the next chunk begins in a log that starts at `log_start`.
    pub fn next_place(&self, log_start: Offset) -> Place {
        let last = self.objects.last().map(|last| last.span.end());
        let Place { offset, bytes } = last.unwrap_or(Place {
            offset: Offset(0),
            bytes: 0,
        });
        let offset = offset.max(log_start);
        Place { offset, bytes }
    }

    /// The term and number of the last name that was recorded.
    pub fn watermark(&self) -> (Term, u64) {
        self.watermark
    }

    /// The lowest number that the leader of `term` may give to an object.
    pub fn next_number(&self, term: Term) -> u64 {
        let (last_term, last) = self.watermark;
        if last_term == term {
            last.saturating_add(1)
        } else {
            0
        }
    }

    /// The first `count` objects in a row that have one level. A page should take their place.
    pub fn full_run(&self, count: usize) -> Option<&[Object]> {
        let mut runs = self.objects.chunk_by(|one, next| one.level == next.level);
        runs.find_map(|run| run.get(..count))
    }

    /// An estimate of the bytes from `log_start` on.
    pub fn bytes(&self, log_start: Offset) -> u64 {
        let bytes = self.objects.iter().map(|it| it.span.bytes_from(log_start));
        bytes.sum()
    }

    /// The objects that `object` replaces, if it can be recorded: none for a chunk.
    fn place_of(&self, object: &Object, log_start: Offset) -> Option<Range<usize>> {
        let (span, count) = (&object.span, self.objects.len());
        if (object.name.term, object.name.number) <= self.watermark {
            return None;
        }
        if object.level == 0 {
            let follows = match self.objects.last() {
                Some(last) => last.span.end() == span.start(),
                None => span.offsets.start <= log_start,
            };
            return follows.then_some(count..count);
        }
        let ending_by =
            |place: Place| (self.objects).partition_point(|it| it.span.offsets.end <= place.offset);
        let listed = ending_by(span.start())..ending_by(span.end());
        let run = &self.objects[listed.clone()];
        let (first, last) = (&run.first()?.span, &run.last()?.span);
        // A trim may have removed the first of them.
        let is_trimmed = listed.start == 0 && span.offsets.start < first.offsets.start;
        let fits = (first.start() == span.start() || is_trimmed)
            && last.end() == span.end()
            && run.iter().all(|it| it.level + 1 == object.level);
        fits.then_some(listed)
    }

    /// Records an object. Returns false, and changes nothing, if it does not fit.
    pub(super) fn record(&mut self, object: Object, log_start: Offset) -> bool {
        let Some(replaced) = self.place_of(&object, log_start) else {
            return false;
        };
        self.watermark = (object.name.term, object.name.number);
        self.objects.splice(replaced, [object]);
        self.forget_below(log_start);
        true
    }

    /// Records a [`Replacement`]. Changes nothing if it does not fit.
    pub(super) fn replace(&mut self, object: Object, first_number: u64, log_start: Offset) {
        let name = &object.name;
        if (name.term, first_number) <= self.watermark || name.number < first_number {
            return;
        }
        let ends_alike = |old: &Object| old.span.end() == object.span.end();
        let Some(position) = self.objects.iter().position(ends_alike) else {
            return;
        };
        let old = &self.objects[position];
        // The first object may leave out the records that are trimmed.
        let starts_alike = old.span.start() == object.span.start()
            || position == 0 && object.span.offsets.start <= log_start;
        if starts_alike && old.level == object.level {
            self.watermark = (name.term, name.number);
            self.objects[position] = object;
        }
    }

    /// Whether a leader has done its part of this round of an erasure.
    pub fn is_checked(&self, round: u64) -> bool {
        self.checked_rounds.contains(&round)
    }

    pub(super) fn note_checked(&mut self, checked: ErasureChecked) {
        if self.end() > checked.uploaded_end {
            return;
        }
        let last_number = self
            .next_number(checked.term)
            .saturating_add(NAMES_IN_FLIGHT);
        self.watermark = self.watermark.max((checked.term, last_number));
        if self.checked_rounds.len() >= MAX_CHECKED_ROUNDS {
            self.checked_rounds.remove(0);
        }
        self.checked_rounds.push(checked.round);
    }

    /// Whether an object holds only records below `log_start`.
    pub(super) fn has_expired(&self, log_start: Offset) -> bool {
        let first = self.objects.first();
        first.is_some_and(|first| first.span.offsets.end <= log_start)
    }

    pub(super) fn forget_below(&mut self, log_start: Offset) {
        self.objects.retain(|it| it.span.offsets.end > log_start);
    }

    /// Checks that the objects hold the first records of a log with these `offsets`.
    pub(super) fn check(&self, offsets: Range<Offset>) -> Result<(), String> {
        let first = self.objects.first();
        let fits = first.is_none_or(|first| first.span.offsets.contains(&offsets.start));
        if fits && self.end() <= offsets.end {
            return Ok(());
        }
        Err("its objects do not hold the start of its log, or end beyond it".to_owned())
    }

    /// `None` if nothing was ever recorded.
    pub(super) fn encode(&self, aborted_moved_below: Offset) -> Option<wire::RemoteLog> {
        (*self != Self::default()).then(|| wire::RemoteLog {
            objects: object::encode_list(&self.objects),
            last_term: self.watermark.0.0,
            last_number: self.watermark.1,
            aborted_moved_below: aborted_moved_below.0,
            checked_rounds: self.checked_rounds.clone(),
        })
    }

    pub(super) fn decode(wire: wire::RemoteLog) -> Result<Self, String> {
        Ok(Self {
            objects: object::decode_list(wire.objects)?,
            watermark: (Term(wire.last_term), wire.last_number),
            checked_rounds: wire.checked_rounds,
        })
    }
}
