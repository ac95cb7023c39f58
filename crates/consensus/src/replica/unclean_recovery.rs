//! Unclean recovery: restarts a group from one replica after its majority is permanently lost.
//!
//! A replica never decides this: an operator accepts the data loss, and the controller's log
//! records that. It is safe for these reasons:
//! - The replica continues under **a new group id**. Messages carry their group id, so it cannot
//!   exchange any with old voters. Old voters that return are no longer assigned their group.
//! - It keeps its id and its log. The id is unique, and the new group has had no votes.
//! - Its whole log counts as committed. An acknowledged entry is either here or part of the
//!   accepted loss. Keeping other entries is harmless: their outcome was reported as unknown.
//! - Unless it is known to have every committed entry, it skips offsets: see `loss`.
//! - Its term is far above any that the old group can have reached, so clients accept its leader.
//! - Recovery is repeated at each start until a checkpoint holds the new membership. No member is
//!   added before then, so a repetition finds the same members and a log that was only appended to.

use highwater_storage::{AppliedState, FrameKind, HardState, Log, NewFrame, Term, Turn};

use crate::config::TERM_LIMIT;
use crate::entry::{self, Committed};
use crate::machine::Machine;
use crate::membership::Members;
use crate::{Error, ReplicaId};

/// Terms to skip: more than the old group can have used in elections while failing.
const TERM_STEP: u64 = 1_000;

/// A term that a group which was last seen in `term` has not reached.
pub(super) fn later_term(term: Term) -> Term {
    Term(term.0.saturating_add(TERM_STEP).min(TERM_LIMIT - 1))
}

/// Applies the whole log, committed or not, and makes `replica` the only member. Returns the
/// initial state of the new group.
///
/// # Errors
/// When the log cannot be read or appended to, or its machine refuses an entry. The members are
/// unchanged then.
pub(super) fn recover_as_sole_voter<M: Machine>(
    machine: &mut M,
    log: &mut Log,
    applied: &AppliedState,
    replica: ReplicaId,
    turn: &mut Turn,
) -> Result<AppliedState, Error> {
    let last = log.last_index();
    for frame in log.frames(applied.index.next()..last.next()) {
        apply(machine, replica, frame?)?;
    }
    let term = log.term_at(last)?.unwrap_or(applied.term);
    // The first leader commits them with its own empty entry, before it serves.
    let mut index = last;
    let frames = machine.events_after_recovery().into_iter().map(|payload| {
        index = index.next();
        NewFrame {
            index,
            term,
            kind: FrameKind::Events,
            offset_count: 0,
            max_timestamp_ms: -1,
            payload,
        }
    });
    log.append(turn, &frames.collect::<Vec<_>>())?;
    let hard_state = HardState {
        term: later_term(log.hard_state().term),
        vote: 0,
        commit: last,
    };
    log.advance_hard_state(turn, hard_state)?;
    Ok(AppliedState {
        index: last,
        term,
        conf_state: Members::of_voters([replica]).encode()?,
        snapshot: machine.snapshot(),
    })
}

/// Applies one frame, ignoring membership changes.
fn apply<M: Machine>(
    machine: &mut M,
    replica: ReplicaId,
    frame: highwater_storage::Frame,
) -> Result<(), Error> {
    let index = frame.index;
    let committed =
        entry::frame_to_committed(frame).map_err(|bad| damaged(replica, bad.to_string()))?;
    let applied = match committed {
        Committed::NoOp | Committed::MembersChanged => Ok(()),
        Committed::Lost {
            base_offset,
            offset_count,
        } => machine.apply_lost(index, base_offset, offset_count),
        Committed::ForMachine(entry) => machine.apply(&entry),
    };
    applied.map_err(|invalid| Error::Machine {
        replica,
        reason: invalid.to_string(),
    })
}

fn damaged(replica: ReplicaId, reason: String) -> Error {
    Error::Damaged { replica, reason }
}
