//! What the tests of membership changes share.

use highwater_consensus::{MemberChange, Members};

/// The members when these changes are over.
pub(super) fn changed_by(mut members: Members, changes: &[MemberChange]) -> Members {
    for change in changes {
        let (MemberChange::AddLearner(id) | MemberChange::AddVoter(id) | MemberChange::Remove(id)) =
            change;
        members.voters.retain(|other| other != id);
        members.learners.retain(|other| other != id);
        match change {
            MemberChange::AddLearner(id) => members.learners.push(*id),
            MemberChange::AddVoter(id) => members.voters.push(*id),
            MemberChange::Remove(_) => {}
        }
    }
    members
}
