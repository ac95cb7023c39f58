//! What the readable entries of a log say about the members of its group.

use highwater_consensus::{Members, ReplicaId};
use highwater_storage::{AppliedState, Frame, FrameKind, RaftIndex, RecoveredLog};

use super::readable;

/// Whether no other member votes, as far as the log can be read.
pub fn is_sole_voter(found: &RecoveredLog) -> bool {
    is_sole_voter_after(found, &changes(found))
}

/// Whether its group has no other member, as far as the log can be read.
pub(super) fn is_alone(found: &RecoveredLog) -> bool {
    members_after(found, changes(found).iter()).is_some_and(|it| it.is_alone(replica_of(found)))
}

/// The last change of members that must be committed, whatever the log's commit index says: one
/// that a sole voter has made, or that another one follows.
///
/// A change takes effect when it is applied. So a replica whose commit index is lost would be
/// elected by earlier members, perhaps by itself alone, and go on beside the present ones.
pub(super) fn last_committed_change(found: &RecoveredLog) -> Option<RaftIndex> {
    let changes = changes(found);
    let (last, earlier) = changes.split_last()?;
    match is_sole_voter_after(found, earlier) {
        true => Some(last.index),
        false => earlier.last().map(|it| it.index),
    }
}

fn changes(found: &RecoveredLog) -> Vec<Frame> {
    let mut frames = readable(found);
    frames.retain(|it| it.kind == FrameKind::ConfChange);
    frames
}

fn is_sole_voter_after(found: &RecoveredLog, changes: &[Frame]) -> bool {
    members_after(found, changes.iter()).is_some_and(|it| it.is_sole_voter(replica_of(found)))
}

/// The members after the applied state and these frames; `None` if a change does not fit.
pub(super) fn members_after<'a>(
    found: &RecoveredLog,
    frames: impl Iterator<Item = &'a Frame>,
) -> Option<Members> {
    Some(Members::as_of(&AppliedState {
        conf_state: Members::conf_state_after(&found.applied, frames).ok()?,
        ..AppliedState::default()
    }))
}

pub(super) fn replica_of(found: &RecoveredLog) -> ReplicaId {
    ReplicaId(found.log.id().0)
}
