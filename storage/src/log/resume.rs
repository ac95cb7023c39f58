//! Appending to a log although old frames of it are damaged.
//!
//! That is for the owner to allow: it knows whether the frames are applied, and whether another
//! replica has them.

use std::sync::Arc;

use super::log::Log;
use super::{AppliedState, DamageKind, DamagedRange, MissingFrames};
use crate::RaftIndex;

impl Log {
    /// From now on damaged frames below `index` stop no appends. They still cannot be read, and
    /// the log is not compacted until they are repaired.
    pub fn tolerate_damage_below(&self, index: RaftIndex) {
        self.shared.damage().tolerate_below(index);
    }

    /// Why the log rejects appends, if a reader has met damage that is not tolerated.
    pub fn damage_met(&self) -> Option<Arc<str>> {
        self.shared.damage().blocking().map(|range| range.reason)
    }

    /// Takes appends again in spite of the damage that recovery found, if all of it is in the
    /// entries of `applied`, and the end of the log, the term and the vote are certain. Says
    /// whether it does.
    pub fn resume_with_damage(&mut self, applied: &AppliedState) -> bool {
        let Some(damage) = &self.damage else {
            return false;
        };
        // A checkpoint keeps one reason, which may begin with the offsets of the first range.
        let after_offsets = damage.reason.strip_prefix("offsets ");
        let after_offsets = after_offsets.and_then(|rest| rest.split_once(": "));
        let cause = after_offsets.map_or(damage.reason.as_str(), |(_, cause)| cause);
        let range = |missing: &MissingFrames| {
            let kind = if self.has_place_for(missing.from.max(self.start.index)) {
                DamageKind::Met
            } else {
                DamageKind::Gap
            };
            DamagedRange::new(*missing, kind, cause)
        };
        let ranges: Vec<_> = damage.missing.iter().map(range).collect();
        let index = applied.index.next();
        let is_certain = !damage.unknown_tail
            && !damage.hard_state_in_doubt
            && self.term_of(applied.index) == applied.term;
        if !is_certain || ranges.iter().any(|range| range.missing.to > index) {
            return false;
        }
        self.damage = None;
        self.resumed_in = applied.term;
        self.tolerate_damage_below(index);
        for range in ranges {
            self.shared.damage().add(range);
        }
        self.show();
        true
    }

    /// Whether [`Log::term_at`] may be too low: a checkpoint of version 0.1.1 does not have the
    /// terms of a gap. No entry in a gap has a later term than the state that the log resumed with.
    pub fn is_term_in_doubt(&self, index: RaftIndex) -> bool {
        self.gaps().any(|gap| gap.from <= index && index < gap.to)
            && self.term_of(index) < self.resumed_in
    }

    pub(super) fn gaps(&self) -> impl Iterator<Item = MissingFrames> + use<> {
        let ranges = self.shared.damage().all().into_iter();
        let gaps = ranges.filter(|range| range.kind == DamageKind::Gap);
        gaps.map(|gap| gap.missing)
    }

    /// Whether a segment or a head is said to hold the entry at `index`.
    fn has_place_for(&self, index: RaftIndex) -> bool {
        let sealed = self.sealed.iter().map(|sealed| &sealed.segment);
        let files = sealed.map(|file| file.spec().first_index..file.end().next_index);
        let heads = self.heads.iter();
        let heads = heads.map(|head| head.spec().first_index..head.end().next_index);
        files.chain(heads).any(|indexes| indexes.contains(&index))
    }
}
