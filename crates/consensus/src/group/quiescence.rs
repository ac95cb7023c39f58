//! How an idle group of several voters quiesces, and what wakes it.
//!
//! A leader that has been idle for a while begins to quiesce: its heartbeats carry a mark. A
//! follower that has durably stored the leader's whole log sends the mark back and quiesces: it
//! counts no ticks. When all have sent it back, the leader quiesces too. From then on no replica
//! ticks, sends or uses the processor.
//!
//! Quiescence hides no failure that a timeout would reveal, because broker liveness is monitored
//! separately: a follower that learns that its leader's broker is down forgets the leader and
//! campaigns, and a leader wakes when fewer than a quorum of its voters' brokers are up. Any
//! message, proposal or read also wakes a replica; a leader that a message wakes contacts all the
//! others. A quiescent leader may not know that it was deposed, but neither may an active one: it
//! acknowledges nothing without a majority.
//!
//! A broker is reported down once. One that counts as down may still send, and its death would
//! then be no news, so a follower quiesces only under a leader whose broker counts as up.
//!
//! Voters whose brokers are down need not agree or be up to date. The group wakes when they return:
//! either it learns of their return, or they campaign because they know no leader. A learner never
//! campaigns, so the group stays active until each learner is up to date.

use std::collections::HashSet;

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Group;
use crate::{PeerMessage, ReplicaId};

/// The context prefix of a heartbeat that asks to quiesce; the attempt number follows. The contexts
/// of reads are shorter.
const MARK: &[u8; 5] = b"sleep";

/// Whether a replica is quiescent.
#[derive(Debug, Default)]
pub(super) struct Quiescence {
    state: State,
    /// Numbers the attempts of a leader.
    attempt: u64,
    /// Members whose brokers were reported down, and that have sent nothing since.
    gone: Vec<ReplicaId>,
    /// Members that have sent something since, although their brokers were not reported back.
    suspected: Vec<ReplicaId>,
}

#[derive(Debug)]
enum State {
    Active {
        /// For how many ticks a leader has had nothing to do.
        idle_ticks: u32,
    },
    /// The leader is asking the others to quiesce.
    Quiescing {
        /// Those who do.
        agreed: Vec<u64>,
    },
    Quiescent,
}

impl Default for State {
    fn default() -> Self {
        Self::Active { idle_ticks: 0 }
    }
}

impl PeerMessage {
    /// Lets the message put no replica to sleep. For one whose sender's broker does not count as
    /// up: replicas that started after it went down were never told so.
    pub fn keep_awake(&mut self) {
        if asks_to_quiesce(&self.message) {
            self.message.context = Bytes::new();
        }
    }
}

fn asks_to_quiesce(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgHeartbeat && message.context.starts_with(MARK)
}

impl Group {
    pub(crate) fn is_quiescent(&self) -> bool {
        matches!(self.quiescence.state, State::Quiescent)
    }

    /// Records activity, which postpones quiescence.
    pub(crate) fn wake(&mut self) {
        if self.is_quiescent() && self.node.raft.state == StateRole::Leader {
            // The others get a full election timeout to respond.
            self.node.raft.election_elapsed = 0;
        }
        self.quiescence.state = State::default();
    }

    /// Whether a member's broker was reported down.
    pub(crate) fn is_gone(&self, id: ReplicaId) -> bool {
        self.quiescence.gone.contains(&id)
    }

    /// The brokers of these replicas are gone.
    pub(super) fn members_lost(&mut self, lost: &HashSet<ReplicaId>) {
        let raft = &mut self.node.raft;
        if let Some(successor) = raft.lead_transferee
            && lost.contains(&ReplicaId(successor))
        {
            // Nothing is proposed while the leader waits for a successor.
            raft.abort_leader_transfer();
        }
        for id in self.members.all() {
            if lost.contains(&id) && !self.quiescence.gone.contains(&id) {
                self.quiescence.gone.push(id);
                self.quiescence.suspected.retain(|other| *other != id);
            }
        }
        if self.is_quiescent() && !self.has_quorum_up() {
            self.wake_all();
        }
    }

    /// The brokers of these replicas are back. The replicas may lack entries or not know the
    /// leader, so the leader contacts them. Waking a follower here would make it time out on a
    /// leader that is merely quiescent.
    pub(super) fn members_back(&mut self, back: &HashSet<ReplicaId>) {
        self.quiescence.suspected.retain(|id| !back.contains(id));
        let gone_before = self.quiescence.gone.len();
        self.quiescence.gone.retain(|id| !back.contains(id));
        let is_news = self.quiescence.gone.len() < gone_before;
        if is_news && self.node.raft.state == StateRole::Leader {
            self.wake_all();
        }
        if self.is_sole_voter() {
            // It ticks only while a learner has not confirmed the commit index. A single ping could
            // arrive before the learner's replica has started.
            for id in self.members.learners.iter().filter(|id| back.contains(*id)) {
                if let Some(progress) = self.node.raft.mut_prs().get_mut(id.0) {
                    progress.committed_index = 0;
                }
            }
        }
    }

    /// Handles an accepted message. Turns a heartbeat that asks to quiesce into an ordinary one if
    /// this replica declines. Returns whether it is quiescent once the message is stepped.
    pub(super) fn hear(&mut self, message: &mut Message) -> bool {
        if self.is_gone(ReplicaId(message.from)) {
            // Its broker is back, or is still up and may restart unnoticed, so it must be asked
            // again whether it is quiescent.
            self.quiescence.gone.retain(|id| id.0 != message.from);
            self.quiescence.suspected.push(ReplicaId(message.from));
            self.wake_all();
        }
        match message.get_msg_type() {
            _ if asks_to_quiesce(message) => {
                if self.may_quiesce_as_follower(message) {
                    return true;
                }
                message.context = Bytes::new();
                self.wake();
            }
            // Responses to messages sent before it quiesced.
            MessageType::MsgHeartbeatResponse
                if self.node.raft.state == StateRole::Leader
                    && message.term == self.node.raft.term =>
            {
                self.hear_answer(message);
            }
            _ => self.wake_all(),
        }
        false
    }

    /// Quiesces the replica if `agreed`, the answer of [`Group::hear`], and a leader if all
    /// agree.
    pub(super) fn quiesce(&mut self, agreed: bool) {
        let sleeps = match &self.quiescence.state {
            State::Quiescing { agreed } => {
                let mut others = self.members.all().filter(|id| *id != self.replica);
                let agree = others.all(|id| agreed.contains(&id.0) || self.is_gone(id));
                agree && self.may_quiesce()
            }
            State::Active { .. } => agreed && self.node.raft.state == StateRole::Follower,
            State::Quiescent => false,
        };
        if sleeps {
            self.quiescence.state = State::Quiescent;
            self.node.raft.maybe_free_inflight_buffers();
        }
    }

    /// A tick went by for a leader.
    pub(super) fn tick_quiescence(&mut self) {
        let may_quiesce = self.may_quiesce();
        match &mut self.quiescence.state {
            state if !may_quiesce => *state = State::default(),
            State::Active { idle_ticks } => {
                *idle_ticks += 1;
                if *idle_ticks >= self.config.quiesce_ticks {
                    self.quiescence.attempt += 1;
                    self.quiescence.state = State::Quiescing { agreed: Vec::new() };
                }
            }
            State::Quiescing { .. } | State::Quiescent => {}
        }
    }

    /// Marks the heartbeats of a quiescing leader. Those of its last tick may be sent when it is
    /// already quiescent, and must not wake a follower: the leader would not notice.
    pub(super) fn ask_to_quiesce(&self, messages: &mut [Message]) {
        if matches!(self.quiescence.state, State::Active { .. }) {
            return;
        }
        for message in messages {
            if message.get_msg_type() == MessageType::MsgHeartbeat && message.context.is_empty() {
                message.context = self.mark();
            }
        }
    }

    fn wake_all(&mut self) {
        let was_quiescent = self.is_quiescent();
        self.wake();
        if was_quiescent {
            // Only a leader has anything to say.
            self.node.ping();
        }
    }

    fn hear_answer(&mut self, message: &Message) {
        if message.context == self.mark()
            && let State::Quiescing { agreed } = &mut self.quiescence.state
            && !agreed.contains(&message.from)
        {
            agreed.push(message.from);
        }
    }

    /// Whether nothing is left to do or to tell.
    fn may_quiesce(&self) -> bool {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        let has_all = |id: u64| {
            let progress = raft.prs().get(id);
            progress.is_some_and(|progress| {
                progress.matched == last
                    && (progress.committed_index == last || self.is_gone(ReplicaId(id)))
            })
        };
        self.config.quiesce_ticks > 0
            && !self.is_sole_voter()
            && !self.is_disk_stalled
            && self.has_settled()
            && raft.pending_read_count() == 0
            && self.has_quorum_up()
            && self.members.all().all(|id| {
                id == self.replica
                    || has_all(id.0)
                    || self.is_gone(id) && !self.members.learners.contains(&id)
            })
    }

    /// Whether a follower has the leader's whole log, according to the leader.
    fn may_quiesce_as_follower(&self, message: &Message) -> bool {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        raft.state == StateRole::Follower
            && raft.leader_id == message.from
            && raft.term == message.term
            && message.commit == last
            && raft.raft_log.persisted == last
            && self.unsynced.is_empty()
            && !self.quiescence.suspected.contains(&ReplicaId(message.from))
    }

    /// Whether the brokers of a quorum of voters are up.
    fn has_quorum_up(&self) -> bool {
        let up = |voters: &[ReplicaId]| voters.iter().filter(|id| !self.is_gone(**id)).count();
        let halves = [&self.members.voters, &self.members.outgoing];
        halves
            .iter()
            .all(|voters| voters.is_empty() || up(voters) > voters.len() / 2)
    }

    fn mark(&self) -> Bytes {
        [&MARK[..], &self.quiescence.attempt.to_be_bytes()]
            .concat()
            .into()
    }
}
