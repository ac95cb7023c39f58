//! How a replica starts whose log has lost its end.
//!
//! A power loss, a repair and a recovery all leave a [`LostTail`] on the log, and the group's next
//! leader skips its offsets (see `group::lost_tail`). This module decides how far that is where the
//! lost end is unknown, and keeps a repaired replica out of its old group.

use highwater_proto::loss::{UNKNOWN_END_DISTANCE, offset_after_unknown_end};
use highwater_storage::{Damage, Log, LostTail, Offset, TailKind};

use crate::machine::{Machine, Timestamp};

/// The damage that quarantines a replica which a repair has taken out of its group.
///
/// It has lost entries or a vote that the other members count on. If it voted again, they could
/// elect a leader that lacks committed entries, and the replicas would differ.
pub(super) fn out_of_group(log: &Log) -> Option<Damage> {
    log.lost_tail()
        .filter(|lost| lost.kind == TailKind::OutOfGroup)?;
    Some(Damage {
        missing: Vec::new(),
        unknown_tail: true,
        hard_state_in_doubt: false,
        reason: "a repair has given up some of its newest entries, so it cannot vote beside its \
                 other replicas"
            .to_owned(),
    })
}

/// Decides up to which offset the next leader skips, where the length of the lost tail is unknown.
/// A recovery that `is_lossy` leaves such a tail. The log of a machine without offsets skips none.
pub(super) fn plan_skip(machine: &impl Machine, log: &mut Log, is_lossy: bool, now: Timestamp) {
    if is_lossy {
        log.note_lost_tail(LostTail::of_unknown_length(log.next_offset()));
    }
    let Some(lost) = log.lost_tail() else {
        return;
    };
    if lost.kind == TailKind::Bounded {
        return;
    }
    let end = log.next_offset();
    // A crash between the skip and the next checkpoint brings the lost tail back.
    let has_skipped = end.0 >= lost.to_offset.0.saturating_add(UNKNOWN_END_DISTANCE);
    if has_skipped || machine.next_offset().is_none() {
        log.bound_lost_tail(end);
    } else {
        let known_end = end.max(lost.to_offset);
        log.bound_lost_tail(Offset(offset_after_unknown_end(known_end.0, now.0)));
    }
}
