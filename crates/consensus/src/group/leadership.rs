//! Campaigning, transferring leadership and stepping down.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Group;
use crate::ReplicaId;
use crate::config::TERM_LIMIT;
use crate::event::Ignored;

impl Group {
    pub(super) fn campaign(&mut self) -> Result<(), Ignored> {
        let raft = &self.node.raft;
        if raft.state == StateRole::Leader {
            return Ok(());
        }
        if !raft.promotable() || !self.may_campaign() {
            self.is_campaign_put_off = self.is_sole_voter();
            return Err(Ignored::NotNow);
        }
        if raft.vote == 0 && raft.raft_log.last_index() == 0 && !self.is_sole_voter() {
            // The other founders may not have started yet, and then drop the request.
            self.clock.hurry(&mut self.node.raft, 0);
        }
        self.node.campaign().map_err(|_| Ignored::NotNow)
    }

    /// A sole voter has no election timeout, so it makes up for a campaign that it had to put off.
    pub(super) fn resume_campaign(&mut self) {
        if std::mem::take(&mut self.is_campaign_put_off) && self.is_sole_voter() {
            // If it is still too early, it is put off again.
            self.campaign().ok();
        }
    }

    /// A replica that cannot persist its vote must not campaign. A sole voter wins immediately and
    /// then counts all its entries as durable, so they must be. Terms run out at 2^31.
    pub(super) fn may_campaign(&self) -> bool {
        let is_settled = self.unsynced.is_empty() && !self.node.has_ready();
        !self.is_disk_stalled
            && self.is_restored()
            && self.node.raft.term + 1 < TERM_LIMIT
            && (is_settled || !self.is_sole_voter())
    }

    /// The leader is known to be gone.
    pub(super) fn forget_leader(&mut self) {
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Follower {
            let (term, lost) = (raft.term, raft.leader_id);
            raft.become_follower(term, raft::INVALID_ID);
            let turn = self.turn_after(lost);
            self.clock.hurry(&mut self.node.raft, turn);
        }
    }

    /// How many voters campaign before this one after the leader `lost` fails. Each voter computes
    /// the order locally. It depends on the leader's id, to spread a broker's partitions.
    fn turn_after(&self, lost: u64) -> u32 {
        let is_left = |id: &&ReplicaId| id.0 != lost && !self.is_gone(**id);
        let left: Vec<_> = self.members.voters.iter().filter(is_left).collect();
        let count = left.len() as u64;
        let Some(first) = (lost + 1).checked_rem(count) else {
            return 0;
        };
        let mut places = (0..count).zip(left);
        let mine = places.find(|(_, id)| **id == self.replica);
        let turn = mine.map(|(place, _)| (place + count - first) % count);
        turn.and_then(|turn| u32::try_from(turn).ok()).unwrap_or(0)
    }

    /// Handles another voter's pre-vote request.
    pub(super) fn asked_before_vote(&mut self, request: &Message) {
        let raft = &mut self.node.raft;
        let has_all = raft.raft_log.is_up_to_date(request.index, request.log_term);
        self.clock.asked(raft, has_all);
    }

    /// The best next leader: the voter with the longest log, preferring recently active ones. In a
    /// quiescent group, one whose broker is down still counts as active.
    pub(crate) fn successor(&self) -> Option<ReplicaId> {
        let raft = &self.node.raft;
        let others = self.members.voters.iter().filter(|id| **id != self.replica);
        others
            .filter_map(|id| Some((*id, raft.prs().get(id.0)?)))
            .max_by_key(|(id, progress)| {
                let rank = std::cmp::Reverse(id.0);
                (
                    !self.is_gone(*id),
                    progress.recent_active,
                    progress.matched,
                    rank,
                )
            })
            .map(|(id, _)| id)
    }

    /// Whether a leadership transfer is in progress.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.node.raft.lead_transferee.is_some()
    }

    /// Handles the disk stalling or recovering.
    ///
    /// A leader with a stalled disk still replicates and suppresses elections, but cannot count
    /// toward a majority. It steps down and asks its successor to campaign immediately.
    pub(super) fn disk_stalled(&mut self, is_stalled: bool) {
        self.is_disk_stalled = is_stalled;
        let term = self.node.raft.term;
        let leads = self.node.raft.state == StateRole::Leader;
        // A quiescent replica has nothing to write. If it wakes, the next tick calls this again.
        if !(is_stalled && leads) || self.is_quiescent() || self.successor().is_none() {
            return;
        }
        // Stepping down delays Raft's own messages until the next sync.
        self.outbox.extend(self.step_down_notice());
        self.wake();
        self.node.raft.become_follower(term, raft::INVALID_ID);
    }

    /// Asks the successor to campaign immediately. Quiescent followers would otherwise never notice
    /// that the leader stepped down.
    pub(crate) fn step_down_notice(&self) -> Option<Message> {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader || self.durable_term < raft.term {
            return None;
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgTimeoutNow);
        (message.from, message.to) = (self.replica.0, self.successor()?.0);
        message.term = raft.term;
        Some(message)
    }
}
