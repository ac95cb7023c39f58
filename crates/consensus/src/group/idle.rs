//! When a replica has nothing to do, and needs no ticks.

use raft::StateRole;

use super::Group;

impl Group {
    /// Whether this replica needs ticks. A quiescent replica does not, nor does a leading sole
    /// voter with nothing to send to learners.
    ///
    /// One that was opened as the sole voter campaigns only when it is needed. One that a change of
    /// members has left alone must time out, since it may miss the notice of the leader that went.
    ///
    /// A learner needs ticks until its leader has been silent for an election timeout: until then
    /// it refuses to vote, and others may know of a change that makes it a voter.
    pub(crate) fn wants_ticks(&self) -> bool {
        let raft = &self.node.raft;
        if self.is_quiescent() {
            false
        } else if raft.state == StateRole::Leader {
            let is_alone = self.members.is_alone(self.replica);
            !(is_alone || self.is_sole_voter() && self.is_idle())
        } else if raft.promotable() {
            !self.is_sole_voter() || self.is_campaign_put_off || self.members_since > self.opened_at
        } else {
            let has_leader = raft.leader_id != raft::INVALID_ID;
            has_leader && raft.election_elapsed < self.config.election_ticks as usize
        }
    }

    /// Whether a leader has settled and all members have committed its whole log.
    pub(super) fn is_idle(&self) -> bool {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        self.has_settled()
            && raft
                .prs()
                .iter()
                .all(|(_, progress)| progress.matched == last && progress.committed_index == last)
    }

    /// Whether a leader has committed and applied its whole log, with no leadership transfer or
    /// membership change in progress.
    pub(super) fn has_settled(&self) -> bool {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        raft.state == StateRole::Leader
            && raft.lead_transferee.is_none()
            && self.conf_state.voters_outgoing.is_empty()
            && self.unsynced.is_empty()
            && raft.raft_log.committed == last
            && self.applied.0.0 == last
    }
}
