//! Appending to a log although old frames of it are damaged.
//!
//! That is for the owner to allow: it knows whether the frames are applied, and whether another
//! replica has them.

use std::sync::Arc;

use super::log::Log;
use super::{DamageKind, DamagedRange, MissingFrames};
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

    /// Takes appends again in spite of the damage that recovery found, if all of it is below
    /// `index`, and the end of the log, the term and the vote are certain. Says whether it does.
    pub fn resume_with_damage(&mut self, index: RaftIndex, tolerates_gaps: bool) -> bool {
        let Some(damage) = &self.damage else {
            return false;
        };
        // A checkpoint keeps one reason, which may begin with the offsets of the first range.
        let after_offsets = damage.reason.strip_prefix("offsets ");
        let after_offsets = after_offsets.and_then(|rest| rest.split_once(": "));
        let cause = after_offsets.map_or(damage.reason.as_str(), |(_, cause)| cause);
        let range = |missing: &MissingFrames| DamagedRange {
            missing: *missing,
            reason: format!(
                "offsets {} to {}: {cause}",
                missing.from_offset, missing.to_offset
            )
            .into(),
            kind: if self.has_place_for(missing.from.max(self.start.index)) {
                DamageKind::Met
            } else {
                DamageKind::Gap
            },
        };
        let ranges: Vec<_> = damage.missing.iter().map(range).collect();
        let is_tolerated = |range: &DamagedRange| {
            range.missing.to <= index && (tolerates_gaps || range.kind != DamageKind::Gap)
        };
        if damage.unknown_tail || damage.hard_state_in_doubt || !ranges.iter().all(is_tolerated) {
            return false;
        }
        self.damage = None;
        self.tolerate_damage_below(index);
        for range in ranges {
            self.shared.damage().add(range);
        }
        self.show();
        true
    }

    /// Whether the entry at `index` is in a gap that the log was resumed with.
    pub fn is_in_gap(&self, index: RaftIndex) -> bool {
        self.gaps().any(|gap| gap.from <= index && index < gap.to)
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
