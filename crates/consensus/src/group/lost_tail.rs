//! Elections among replicas that may have lost acknowledged entries with the page cache.
//!
//! Raft counts on a voter to refuse a candidate that lacks what the voter acknowledged. A replica
//! with a [`LostTail`] cannot, so its vote is *unsure*, also the one for itself:
//!
//! - It starts in a new term. That deposes a leader that still counts on its lost entries.
//! - A candidate counts votes only once the sure ones have a voter of every majority, or all voters
//!   have given theirs. In the first case it has every committed entry. In the second it has the
//!   most complete log that is left, and it skips the offsets that any voter may have given out.
//! - The replica is sure again when it has an entry of its present leader's term, and the skipped
//!   offsets. The leader names their end in its appends, since they follow its first entry.
//!
//! An unsure vote travels as a refusal with a context, so that a candidate which does not know
//! these rules does not count it. Terms, votes and the first entry of each term are never
//! only cached, so the rest of Raft holds, and a log that a leader has overruled does not win.

use bytes::Bytes;
use highwater_storage::{LostTail, Offset};
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Group;
use crate::event::Ignored;
use crate::machine::NewEntry;

/// The context of a message is this, a term and an offset. In an unsure vote they are the term of
/// the campaign and the end of the voter's lost tail; from a leader, its term and the end of the
/// offsets that it skips.
const MARK: &[u8; 4] = b"lost";
/// No log reaches this offset. It bounds the entries that a peer's message can make a leader write.
const OFFSET_LIMIT: u64 = 1 << 53;

/// What a replica knows of lost tails in its group.
#[derive(Default)]
pub(super) struct LostTails {
    tally: Tally,
    /// The last term that this replica began to lead.
    led_term: u64,
    /// The newest leader's term that skips offsets, and where they end.
    skipped: Option<(u64, Offset)>,
}

/// The votes that others gave in one campaign.
#[derive(Default)]
struct Tally {
    /// The type of its responses and its term.
    campaign: Option<(MessageType, u64)>,
    sure: Vec<u64>,
    /// Each with the end of its lost tail.
    unsure: Vec<(u64, Offset)>,
    /// Those that Raft has not seen yet.
    held: Vec<Message>,
}

impl Tally {
    fn begin(&mut self, campaign: (MessageType, u64)) {
        if self.campaign != Some(campaign) {
            *self = Self {
                campaign: Some(campaign),
                ..Self::default()
            };
        }
    }
}

impl Group {
    fn lost_tail(&self) -> Option<LostTail> {
        self.log().lost_tail()
    }

    /// Lets a replica with a lost tail start in a new term.
    pub(super) fn leave_lost_term(&mut self) {
        if self.lost_tail().is_some() {
            let term = self.node.raft.term + 1;
            self.node.raft.become_follower(term, raft::INVALID_ID);
        }
    }

    /// Fails if a leader lacks entries that this replica has committed. It was not asked in the
    /// election: it is a learner, or the entry that gave it a vote is among those that the leader
    /// has lost, with the page cache or in a repair.
    pub(super) fn check_committed(&self, message: &Message) -> Result<(), Ignored> {
        let raft = &self.node.raft;
        let is_append = message.get_msg_type() == MessageType::MsgAppend;
        if !is_append || message.term < raft.term {
            return Ok(());
        }
        let entries = message.entries.iter();
        let places = std::iter::once((message.index, message.log_term))
            .chain(entries.map(|entry| (entry.index, entry.term)));
        let committed = places.take_while(|(index, _)| *index <= raft.raft_log.committed);
        // Raft says 0 for an entry that is gone.
        let differs = |(index, term): &(u64, u64)| {
            (raft.raft_log.term(*index)).is_ok_and(|own| own != 0 && own != *term)
        };
        match committed.last().filter(differs) {
            Some((index, _)) => Err(Ignored::LostLog(format!(
                "it has committed entry {index}, which its leader, replica {}, has lost",
                message.from
            ))),
            None => Ok(()),
        }
    }

    /// Passes a message to Raft under the rules of this module.
    pub(super) fn step_with_lost_tails(&mut self, message: Message) {
        match message.get_msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                self.step_raft(message);
                self.mark_unsure_votes();
            }
            MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => {
                self.count_vote(message);
            }
            _ => self.step_raft(message),
        }
    }

    /// Notes which offsets the sender of a message skips as a leader.
    pub(super) fn hear_skipped(&mut self, message: &Message) {
        if carries_log(message) {
            let skipped = &mut self.lost_tails.skipped;
            *skipped = decode(&message.context).max(*skipped);
        }
    }

    /// Tells followers which offsets this leader skips.
    pub(super) fn tell_skipped(&self, messages: &mut [Message]) {
        let Some((term, until)) = self.lost_tails.skipped else {
            return;
        };
        for message in messages {
            if message.term == term && carries_log(message) {
                message.context = encode(term, until);
            }
        }
    }

    /// Lets a new leader skip offsets if it must, and forgets a lost tail that is settled.
    pub(super) fn settle_lost_tails(&mut self) {
        let term = self.node.raft.term;
        if self.node.raft.state == StateRole::Leader && self.lost_tails.led_term < term {
            self.lost_tails.led_term = term;
            let campaign = (MessageType::MsgRequestVoteResponse, term);
            self.lost_tails.tally.begin(campaign);
            let is_unsure = !self.has_sure_votes();
            let has_untold_loss = self.log().untold_loss().is_some();
            if has_untold_loss {
                // Readers meet this replica's holes from now on. A skip changes the loss epoch.
                let tail = LostTail::of_one_offset(self.log().next_offset());
                self.log_mut().note_lost_tail(tail);
            }
            if is_unsure || has_untold_loss {
                self.skip_lost_offsets(term);
            }
            self.lost_tails.tally = Tally::default();
        }
        if self.lost_tail().is_none() {
            return;
        }
        let log = self.log();
        let last_term = log.term_at(log.last_index()).ok().flatten();
        let lacks_skipped = (self.lost_tails.skipped)
            .is_some_and(|(of_term, until)| of_term == term && log.next_offset() < until);
        if last_term.is_some_and(|last| last.0 == term) && !lacks_skipped {
            self.log_mut().forget_lost_tail();
        }
    }

    fn mark_unsure_votes(&mut self) {
        let Some(lost) = self.lost_tail() else {
            return;
        };
        let own_term = self.node.raft.term;
        for message in &mut self.node.raft.msgs {
            let is_vote = matches!(
                message.get_msg_type(),
                MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse
            );
            if is_vote && !message.reject {
                message.context = encode(message.term, lost.to_offset);
                (message.reject, message.term) = (true, own_term);
            }
        }
    }

    /// Holds a vote back until it may count.
    fn count_vote(&mut self, mut message: Message) {
        let unsure = decode(&message.context);
        let term = unsure.map_or(message.term, |(term, _)| term);
        let campaign = (message.get_msg_type(), term);
        if (message.reject && unsure.is_none()) || self.running_campaign() != Some(campaign) {
            return self.step_raft(message);
        }
        let (tally, from) = (&mut self.lost_tails.tally, message.from);
        tally.begin(campaign);
        // A pre-vote is repeated under one term.
        tally.sure.retain(|id| *id != from);
        tally.unsure.retain(|(id, _)| *id != from);
        tally.held.retain(|held| held.from != from);
        match unsure {
            Some((_, until)) => tally.unsure.push((from, until)),
            None => tally.sure.push(from),
        }
        (message.reject, message.term, message.context) = (false, term, Bytes::new());
        tally.held.push(message);
        if self.has_sure_votes() || self.has_all_votes() {
            for vote in std::mem::take(&mut self.lost_tails.tally.held) {
                self.step_raft(vote);
            }
        }
    }

    fn running_campaign(&self) -> Option<(MessageType, u64)> {
        let term = self.node.raft.term;
        match self.node.raft.state {
            StateRole::PreCandidate => Some((MessageType::MsgRequestPreVoteResponse, term + 1)),
            StateRole::Candidate => Some((MessageType::MsgRequestVoteResponse, term)),
            StateRole::Follower | StateRole::Leader => None,
        }
    }

    /// Whether every majority has a voter that gave a sure vote.
    fn has_sure_votes(&self) -> bool {
        let is_sure = |id: &&u64| match **id == self.replica.0 {
            true => self.lost_tail().is_none(),
            false => self.lost_tails.tally.sure.contains(id),
        };
        [&self.conf_state.voters, &self.conf_state.voters_outgoing]
            .iter()
            .all(|voters| voters.iter().filter(is_sure).count() * 2 >= voters.len())
    }

    fn has_all_votes(&self) -> bool {
        let Tally { sure, unsure, .. } = &self.lost_tails.tally;
        let members = &self.conf_state;
        let mut voters = members.voters.iter().chain(&members.voters_outgoing);
        voters.all(|id| {
            *id == self.replica.0 || sure.contains(id) || unsure.iter().any(|(of, _)| of == id)
        })
    }

    /// Proposes lost entries for the offsets that the voters may have given out beyond this log. A
    /// new leader's log is written up to its first entry, which has no offset.
    fn skip_lost_offsets(&mut self, term: u64) {
        let own = self.lost_tail().map(|lost| lost.to_offset);
        let others = self.lost_tails.tally.unsure.iter().map(|(_, until)| *until);
        let from = self.log().next_offset();
        let until = others.chain(own).fold(from, Offset::max);
        self.lost_tails.skipped = Some((term, until));
        let entries: Vec<_> = NewEntry::skipping(until.0 - from.0).collect();
        if !entries.is_empty() {
            let proposed = self.propose_for_machine(&entries);
            proposed.expect("a new leader is a voter, and has nothing uncommitted");
            tracing::warn!(
                replica = self.replica.0,
                %from,
                %until,
                "records may have been lost, so their offsets are skipped"
            );
        }
    }
}

fn carries_log(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgAppend | MessageType::MsgSnapshot
    )
}

fn encode(term: u64, offset: Offset) -> Bytes {
    [&MARK[..], &term.to_be_bytes(), &offset.0.to_be_bytes()]
        .concat()
        .into()
}

fn decode(context: &[u8]) -> Option<(u64, Offset)> {
    let (term, offset) = context.strip_prefix(MARK)?.split_first_chunk()?;
    let offset = u64::from_be_bytes(offset.try_into().ok()?);
    (offset < OFFSET_LIMIT).then_some((u64::from_be_bytes(*term), Offset(offset)))
}
