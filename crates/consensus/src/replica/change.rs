//! A change of the members on its way.

use highwater_storage::{RaftIndex, Term};

use super::{Consensus, GroupReplica};
use crate::event::{Event, Ignored};
use crate::machine::{Machine, Refusal, Role};
use crate::membership::{self, MemberChange, Members};
use crate::request::Answer;
use crate::{Error, ReplicaId};

/// A proposed change and who waits for it.
pub(super) struct PendingChange {
    index: RaftIndex,
    answer: Answer<Result<Members, Error>>,
}

impl PendingChange {
    pub(super) fn answer(self, outcome: Result<Members, Error>) {
        // The requester may be gone; the change continues.
        drop(self.answer.send(outcome));
    }
}

impl<M: Machine> GroupReplica<M> {
    /// Proposes a change, only in `term` if one is given. `answer` gets the result once the change
    /// is in effect and any joint configuration has ended.
    pub(crate) fn change_members(
        &mut self,
        term: Option<Term>,
        changes: &[MemberChange],
        answer: Answer<Result<Members, Error>>,
    ) -> Result<(), Error> {
        let pending = |index| PendingChange { index, answer };
        let leader = match self.role {
            Role::Leader {
                serving: true,
                term: led,
            } if term.is_none_or(|term| term == led) => None,
            Role::Leader { .. } | Role::Quarantined => Some(None),
            Role::Follower { leader, .. } => Some(leader),
        };
        if let Some(leader) = leader {
            pending(RaftIndex(0)).answer(Err(Refusal::NotLeader { leader }.into()));
            return Ok(());
        }
        if self.change.is_some() {
            pending(RaftIndex(0)).answer(Err(busy().into()));
            return Ok(());
        }
        let mut refused = None;
        let change = membership::conf_change(changes);
        self.handle(Event::ChangeMembers(change), |ignored| {
            refused = Some(ignored)
        })?;
        let refused = refused.map(|ignored| match ignored {
            Ignored::BadChange(reason) => Error::BadChange { reason },
            Ignored::NotLeader => Refusal::NotLeader { leader: None }.into(),
            _ => busy().into(),
        });
        match (refused, &self.consensus) {
            (None, Consensus::Running(group)) => {
                self.change = Some(pending(group.last_index()));
            }
            (Some(error), _) => pending(RaftIndex(0)).answer(Err(error)),
            (None, Consensus::Quarantined { .. }) => {
                pending(RaftIndex(0)).answer(Err(self.failed().into()));
            }
        }
        Ok(())
    }

    /// Handles the membership change at `index`. Answers the requester once any joint configuration
    /// has ended.
    ///
    /// A leader that is not a voter any more steps down. Its followers need not wait for an
    /// election timeout.
    pub(super) fn members_changed(&mut self, index: RaftIndex) -> Result<(), Error> {
        let Consensus::Running(group) = &self.consensus else {
            return Ok(());
        };
        self.is_in_sync_stale = true;
        let members = group.members();
        let is_done = members.outgoing.is_empty();
        if let Some(change) = self
            .change
            .take_if(|change| is_done && change.index <= index)
        {
            change.answer(Ok(members.clone()));
        }
        let votes = |leader: &ReplicaId| {
            members.voters.contains(leader) || members.outgoing.contains(leader)
        };
        if self.leader().is_some_and(|leader| !votes(&leader)) {
            self.leader_lost()?;
        }
        Ok(())
    }

    /// Raft may accept a change but write an empty entry instead, which changes nothing.
    pub(super) fn change_ignored(&mut self, index: RaftIndex) {
        if let Some(change) = self.change.take_if(|change| change.index == index) {
            change.answer(Err(busy().into()));
        }
    }
}

fn busy() -> Refusal {
    Refusal::Busy {
        limit: "the limit of one change of members at a time",
    }
}
