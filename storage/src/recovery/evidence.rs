//! Decides what missing frames mean for a log that is rebuilt.
//!
//! If the missing groups of the journal had never been synced, their contents were never
//! acknowledged: the log is **cut** there. So is a cached log whose frames went with the page
//! cache; it gets a [`LostTail`]. Otherwise it is **damage**: the frames after the hole are kept,
//! in a segment of their own.

use super::build::Build;
use super::replay::{Chain, LogReplay, SegmentReplay};
use crate::checkpoint::NO_LIMIT;
use crate::log::{Damage, LostTail, MissingFrames, TailKind};
use crate::run_mark::LastRun;
use crate::{Offset, RaftIndex};

/// What the journal as a whole says about missing frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Evidence {
    /// The last group that was synced once and is gone: records of any log may have been in it.
    pub(crate) damaged_group: Option<u64>,
    /// Whether groups are gone that had not been synced.
    pub(crate) is_torn: bool,
    /// What remains of frames that bypassed the journal.
    pub(crate) last_run: LastRun,
}

/// Whether there is more to come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// The next frames belong to the log.
    Joined,
    /// The log has their indexes or offsets already. It cannot be told which are right, so it is
    /// damaged.
    Repeated,
    /// The log ends before them.
    Cut,
}

impl Evidence {
    fn has_lost_cache(&self, build: &Build) -> bool {
        build.was_cached && self.last_run == LastRun::CacheLost
    }

    /// Whether the log's files must have all its cached frames, and they alone know how many.
    pub(super) fn has_kept_cache(&self, build: &Build) -> bool {
        build.was_cached && self.last_run == LastRun::CacheKept
    }

    /// Whether lost groups may have added to the end of the log, or truncated it.
    pub(super) fn doubts_tail(&self, replay: &LogReplay) -> bool {
        if replay.is_adopted {
            return true;
        }
        self.damaged_group.is_some_and(|group| {
            // Where any log was cached, they may have turned that on for this one.
            replay.was_cached
                || self.last_run != LastRun::Clean
                || replay.has_strays
                || replay.has_skipped_generations()
                || replay.last_frames_group < group
        })
    }

    /// The index below which the segment's file is searched for frames that the journal lacks.
    pub(super) fn scanned_below(&self, build: &Build, segment: &SegmentReplay) -> RaftIndex {
        let none = RaftIndex(0);
        let is_before_hole = build.known_hole_at(segment.durable.next_index).is_some();
        if build.was_cached && (!is_before_hole || segment.limit == NO_LIMIT) {
            NO_LIMIT
        } else if is_before_hole {
            // The limit is the hole's end, and the file may go on with frames that were truncated.
            none
        } else if self.damaged_group.is_none() {
            none
        } else if build.is_tail_in_doubt || segment.limit != NO_LIMIT {
            segment.limit
        } else {
            segment.chains.last().map_or(none, |last| last.first_index)
        }
    }

    /// What the segments that may reach beyond the log's end had reserved.
    pub(super) fn lost_tail(
        &self,
        build: &Build,
        reserved: &[(RaftIndex, Offset)],
    ) -> Option<LostTail> {
        let is_lost = self.has_lost_cache(build) || build.broken_below > build.next_index;
        let beyond = reserved
            .iter()
            .filter(|(limit, _)| is_lost && *limit > build.next_index);
        let until = beyond.map(|(_, until)| *until).max()?;
        Some(LostTail {
            from_offset: build.next_offset,
            to_offset: until.max(build.next_offset),
            kind: TailKind::Bounded,
        })
    }

    /// Whether frames that begin at `index` belong to the log as rebuilt so far.
    pub(super) fn reach(&self, build: &mut Build, index: RaftIndex, offset: Offset) -> Reach {
        if index <= build.next_index {
            build.join(index, offset);
            return Reach::Joined;
        }
        build.recall_hole();
        let is_lost = build
            .lost_until
            .is_some_and(|(until, _)| until > build.next_index);
        // What a checkpoint has applied was synced.
        let was_cached = self.has_lost_cache(build) && build.next_index > build.applied;
        let was_unsynced = self.is_torn || was_cached;
        if !is_lost && was_unsynced && self.damaged_group.is_none() {
            return Reach::Cut;
        }
        if offset < build.next_offset {
            let reason = || format!("entry {index} begins at offset {offset}, which is taken");
            build.misfit.get_or_insert_with(reason);
            return Reach::Repeated;
        }
        build.miss_until(index, offset);
        Reach::Joined
    }

    /// The same for frames of the journal, which may repeat some that the log has.
    pub(super) fn reach_chain(&self, build: &mut Build, chain: &Chain) -> Reach {
        let index = chain.first_index;
        let has_frames = !build.sealed.is_empty() || !build.heads.is_empty();
        if has_frames && index < build.next_index {
            let reason = || format!("the journal has entry {index} at a second place");
            build.misfit.get_or_insert_with(reason);
            return Reach::Repeated;
        }
        self.reach(build, index, chain.base_offset)
    }

    /// What could not be given back.
    pub(super) fn damage(&self, replay: &LogReplay, build: &Build) -> Option<Damage> {
        let mut damage = replay.damage.clone().unwrap_or(Damage {
            missing: vec![],
            unknown_tail: false,
            hard_state_in_doubt: false,
            reason: String::new(),
        });
        let mut reasons = build.reasons.clone();
        damage.missing.retain(|hole| {
            let mut new = build.missing.iter();
            hole.to > replay.start.index && !new.any(|new| (new.from..new.to).contains(&hole.from))
        });
        damage.missing.extend_from_slice(&build.missing);
        MissingFrames::sort(&mut damage.missing);
        if let Some(group) = self.damaged_group {
            damage.unknown_tail |= build.is_tail_in_doubt;
            damage.hard_state_in_doubt |= replay.last_hard_state_group < group;
            if damage.unknown_tail || damage.hard_state_in_doubt {
                reasons.push(format!("group {group} of the journal is corrupt"));
            }
        }
        if replay.has_strays && !self.is_torn {
            damage.unknown_tail = true;
            reasons.push("the journal has frames of a segment that was never opened".to_owned());
        }
        if let Some(reason) = replay.misfit.as_ref().or(build.misfit.as_ref()) {
            damage.unknown_tail = true;
            reasons.push(reason.clone());
        }
        let last = build.next_index.previous();
        if replay.hard_state.commit > last {
            damage.unknown_tail = true;
            reasons.push(format!(
                "the log ends at {last}, and {} was committed",
                replay.hard_state.commit
            ));
        }
        if !build.missing.is_empty() && reasons.is_empty() {
            reasons.push("frames are missing".to_owned());
        }
        if damage.reason.is_empty() {
            damage.reason = reasons.join("; ");
        }
        let is_damaged =
            !damage.missing.is_empty() || damage.unknown_tail || damage.hard_state_in_doubt;
        is_damaged.then_some(damage)
    }
}
