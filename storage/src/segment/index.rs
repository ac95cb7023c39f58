//! The sparse index of a segment: places where a walk over its frames may start.
//!
//! One list serves indexes, offsets and timestamps, because all three only grow along the frames: a
//! place knows what stands before it ([`SegmentEnd`] holds the next index, the next offset and the
//! largest timestamp so far). All of it is derived from the frames.

use super::SegmentEnd;

/// Bytes of frames between two places.
pub(super) const INTERVAL_BYTES: u64 = 32 * 1024;

/// Known places, in their order; the first is the segment's start.
#[derive(Debug)]
pub(super) struct SparseIndex {
    places: Vec<SegmentEnd>,
    /// Where the last walk took its last step. Readers that follow the writer go on from there.
    recent: SegmentEnd,
}

impl SparseIndex {
    pub(super) fn new(start: SegmentEnd) -> Self {
        Self {
            places: vec![start],
            recent: start,
        }
    }

    /// Notes the end of the segment when it is far enough from the last place.
    pub(super) fn note_end(&mut self, end: &SegmentEnd) {
        if self
            .places
            .last()
            .is_none_or(|last| end.position >= last.position + INTERVAL_BYTES)
        {
            self.places.push(*end);
        }
    }

    /// Adds places that were found on a walk, in ascending order. Each read calls this, so only
    /// the part that the walk covered is merged.
    pub(super) fn add(&mut self, found: Vec<SegmentEnd>) {
        let (Some(first), Some(last)) = (found.first(), found.last()) else {
            return;
        };
        let places = &mut self.places;
        let from = places.partition_point(|place| place.position < first.position);
        let to = places.partition_point(|place| place.position <= last.position);
        let mut merged = places[from..to].to_vec();
        merged.extend(found);
        merged.sort_by_key(|place| place.position);
        merged.dedup_by_key(|place| place.position);
        places.splice(from..to, merged);
    }

    pub(super) fn note_recent(&mut self, place: SegmentEnd) {
        self.recent = place;
    }

    /// Forgets the places after `end`.
    pub(super) fn cut(&mut self, end: &SegmentEnd) {
        self.places.retain(|place| place.position <= end.position);
        self.recent = self.places[0];
    }

    /// The last position for which `is_before` is true. It must be true for a prefix of the
    /// positions.
    pub(super) fn last_before(&self, is_before: impl Fn(&SegmentEnd) -> bool) -> SegmentEnd {
        let count = self.places.partition_point(&is_before);
        let place = self.places[count.saturating_sub(1)];
        match self.recent.position > place.position && is_before(&self.recent) {
            true => self.recent,
            false => place,
        }
    }
}
