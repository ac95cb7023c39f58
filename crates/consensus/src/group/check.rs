//! Checks that a log and an applied state are consistent.

use highwater_storage::{AppliedState, HardState, Log, RaftIndex};
use raft::eraftpb::ConfState;

use crate::config::TERM_LIMIT;
use crate::membership;
use crate::{Error, ReplicaId};

/// The hard state and the members that Raft starts with. Fails if log and applied state are
/// inconsistent, because Raft would panic on them.
pub(super) fn check_log(
    replica: ReplicaId,
    log: &Log,
    applied: &AppliedState,
) -> Result<(HardState, ConfState), Error> {
    let damaged = |reason: String| Error::Damaged { replica, reason };
    let conf_state = membership::decode(&applied.conf_state)?;
    let mut hard_state = log.hard_state();
    let last = log.last_index();
    if log.id().0 != replica.0 {
        return Err(damaged(format!("its log belongs to replica {}", log.id())));
    }
    if hard_state.term.0 >= TERM_LIMIT {
        return Err(damaged(format!("its term is {}", hard_state.term)));
    }
    check_applied(replica, log, applied)?;
    if conf_state.voters.is_empty() && last > RaftIndex(0) {
        return Err(damaged("it has entries but no voters".to_owned()));
    }
    if log.term_at(last)?.is_none_or(|term| term > hard_state.term) {
        return Err(damaged(format!(
            "its last entry {last} has a term above the hard state's term {}",
            hard_state.term
        )));
    }
    hard_state.commit = hard_state.commit.max(applied.index);
    Ok((hard_state, conf_state))
}

/// Checks that a replica can go on from `applied` with `log`: before a checkpoint stores the two,
/// and after a start has read them.
pub(crate) fn check_applied(
    replica: ReplicaId,
    log: &Log,
    applied: &AppliedState,
) -> Result<(), Error> {
    let damaged = |reason: String| Error::Damaged { replica, reason };
    let (hard_state, first, last) = (log.hard_state(), log.first_index(), log.last_index());
    if hard_state.commit > last || applied.index > last || applied.index.next() < first {
        return Err(damaged(format!(
            "its log holds entries {first} to {last}, its state is applied up to {}, committed up \
             to {}",
            applied.index, hard_state.commit
        )));
    }
    if log.term_at(applied.index)? != Some(applied.term) {
        return Err(damaged(format!(
            "entry {} does not have the term {} in which it was applied",
            applied.index, applied.term
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use highwater_storage::Term;

    use super::*;
    use crate::testing::log::log_of;

    #[test]
    fn an_applied_state_is_that_of_an_entry_of_its_log() {
        let log = log_of(&[1, 2]);
        let damage = |index, term| {
            let applied = AppliedState {
                index: RaftIndex(index),
                term: Term(term),
                ..AppliedState::default()
            };
            match check_applied(ReplicaId(1), &log, &applied) {
                Err(Error::Damaged { reason, .. }) => Some(reason),
                checked => checked.map(|()| None).unwrap(),
            }
        };
        assert_eq!([damage(0, 0), damage(2, 2)], [None, None]);
        assert_eq!(
            damage(2, 1).unwrap(),
            "entry 2 does not have the term 1 in which it was applied"
        );
        assert_eq!(
            damage(3, 2).unwrap(),
            "its log holds entries 1 to 2, its state is applied up to 3, committed up to 0"
        );
    }
}
