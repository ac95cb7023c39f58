//! What a log may have lost at its end: with the page cache, or in a repair or a recovery.
//!
//! A `write.caching` log continues with its intact frames. Which offsets it may have given out is
//! known without a sync for each append: the opening of a segment is journaled, and the segment
//! *reserves* one offset for each byte of its file. Frames that go beyond that are journaled.
//!
//! A checkpoint holds a lost tail as damage: an unknown tail, and a hole that ends at index 0. The
//! hole has the offsets, and the [`TailKind`] as its first index.

use std::sync::Arc;

use super::log::Log;
use super::shared::Frontier;
use super::{Damage, LogReader, MissingFrames};
use crate::segment::SegmentSpec;
use crate::{Offset, RaftIndex};

/// The reason of the damage that stands for a lost tail alone.
const REASON: &str = "frames were only in the page cache, which was lost";
/// No frame has this index.
const NO_INDEX: RaftIndex = RaftIndex(0);

/// The end of a log that was only in the page cache when the machine stopped, or that damage has
/// taken. Frames that were acknowledged may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostTail {
    /// The offset after the last intact record.
    pub from_offset: Offset,
    /// If the tail is bounded, no offset from here on was given out.
    pub to_offset: Offset,
    /// What is known of it.
    pub kind: TailKind,
}

/// What is known of a lost tail. A later kind includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TailKind {
    /// The end of the log is intact, but a repair has given up earlier records, and readers have
    /// not been told. See [`Log::untold_loss`].
    Intact,
    /// It ends at `to_offset`.
    Bounded,
    /// Its end is unknown.
    Unbounded,
    /// Other replicas count on what is lost, so the log must not take part in its group again.
    OutOfGroup,
}

/// The kinds, by the number that a checkpoint stores.
const STORED_KINDS: [TailKind; 4] = [
    TailKind::Bounded,
    TailKind::Unbounded,
    TailKind::OutOfGroup,
    TailKind::Intact,
];

impl LostTail {
    /// A tail of unknown length that begins at `from_offset`.
    pub fn of_unknown_length(from_offset: Offset) -> Self {
        Self {
            from_offset,
            to_offset: from_offset,
            kind: TailKind::Unbounded,
        }
    }

    /// A tail that only makes the log skip `offset`.
    pub fn of_one_offset(offset: Offset) -> Self {
        Self {
            from_offset: offset,
            to_offset: offset.plus(1),
            kind: TailKind::Bounded,
        }
    }

    /// What may be lost after both losses.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            from_offset: self.from_offset.min(other.from_offset),
            to_offset: self.to_offset.max(other.to_offset),
            kind: self.kind.max(other.kind),
        }
    }

    /// The damage with which a checkpoint holds both.
    pub(super) fn stored_with(self, damage: Option<Damage>) -> Damage {
        let mut damage = damage.unwrap_or_else(|| Damage {
            missing: vec![],
            unknown_tail: true,
            hard_state_in_doubt: false,
            reason: REASON.to_owned(),
        });
        let kind = STORED_KINDS.iter().position(|kind| *kind == self.kind);
        let hole = MissingFrames {
            from: RaftIndex(kind.expect("every kind has a number") as u64),
            to: NO_INDEX,
            from_offset: self.from_offset,
            to_offset: self.to_offset,
        };
        damage.missing.insert(0, hole);
        damage
    }

    /// Whether this hole of a checkpoint stands for a lost tail.
    pub(crate) fn is_stored_as(hole: &MissingFrames) -> bool {
        hole.to == NO_INDEX
    }

    /// Takes the lost tail out of the damage of a checkpoint.
    pub(crate) fn take_from(stored: &mut Option<Damage>) -> Option<Self> {
        let damage = stored.as_mut()?;
        damage
            .missing
            .first()
            .filter(|hole| Self::is_stored_as(hole))?;
        let hole = damage.missing.remove(0);
        stored.take_if(|damage| damage.reason == REASON);
        let kind = usize::try_from(hole.from.0)
            .ok()
            .and_then(|at| STORED_KINDS.get(at));
        Some(Self {
            from_offset: hole.from_offset,
            to_offset: hole.to_offset,
            kind: kind.copied().unwrap_or(TailKind::OutOfGroup),
        })
    }
}

impl SegmentSpec {
    /// The end of the offsets that the segment's cached frames may have.
    pub(crate) fn reserved_until(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(self.file_bytes))
    }
}

impl Log {
    /// What the log may have lost at its end. It stays, also over restarts, until
    /// [`Log::forget_lost_tail`]. The log takes frames meanwhile.
    pub fn lost_tail(&self) -> Option<LostTail> {
        self.lost_tail.filter(|lost| lost.kind != TailKind::Intact)
    }

    /// Where the log ended when a repair gave up records before its end, if readers have not been
    /// told of that since. It stays until [`Log::forget_lost_tail`].
    pub fn untold_loss(&self) -> Option<Offset> {
        let lost = self.lost_tail.filter(|lost| lost.kind == TailKind::Intact);
        lost.map(|lost| lost.from_offset)
    }

    /// Adds to what the log may have lost. The next checkpoint makes that durable.
    pub fn note_lost_tail(&mut self, lost: LostTail) {
        self.lost_tail = Some(self.lost_tail.map_or(lost, |earlier| earlier.and(lost)));
        self.shared.note_change();
        self.show();
    }

    /// Notes that the lost tail, if there is one, has given out no offset from `to_offset` on.
    pub fn bound_lost_tail(&mut self, to_offset: Offset) {
        if let Some(lost) = &mut self.lost_tail {
            lost.to_offset = to_offset;
            lost.kind = TailKind::Bounded;
            self.shared.note_change();
            self.show();
        }
    }

    /// Notes that the lost frames are back, or that their offsets were skipped. The next checkpoint
    /// makes that durable.
    pub fn forget_lost_tail(&mut self) {
        self.lost_tail = None;
        self.last_needed = self.last_index();
        self.shared.note_change();
        self.show();
    }

    /// The segments that may have frames which are only in the page cache.
    pub(super) fn cached_frontiers(&self) -> Vec<Arc<Frontier>> {
        if !self.spec.write_caching {
            return vec![];
        }
        let all = self.recoverable_frontiers();
        all.filter(|frontier| !frontier.is_done()).collect()
    }

    /// The segments from which a start may build the log.
    pub(super) fn recoverable_frontiers(&self) -> impl Iterator<Item = Arc<Frontier>> {
        let present = self.files().map(|(_, frontier)| Arc::clone(frontier));
        self.retired.unjournaled().chain(present)
    }
}

impl LogReader {
    /// See [`Log::lost_tail`].
    pub fn lost_tail(&self) -> Option<LostTail> {
        self.shared.view().lost_tail
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_tail_and_damage_come_out_of_a_checkpoint_as_they_went_in() {
        let lost = LostTail {
            from_offset: Offset(5),
            to_offset: Offset(9),
            kind: TailKind::OutOfGroup,
        };
        let damage = Damage {
            missing: vec![],
            unknown_tail: false,
            hard_state_in_doubt: true,
            reason: "a group of the journal is corrupt".to_owned(),
        };
        for damage in [None, Some(damage)] {
            let mut stored = Some(lost.stored_with(damage.clone()));
            assert_eq!(LostTail::take_from(&mut stored), Some(lost));
            assert_eq!(stored, damage);
            assert_eq!(LostTail::take_from(&mut stored), None);
        }
        assert!(lost.stored_with(None).unknown_tail, "for older versions");
    }
}
