//! Bugs of replication, which twist the messages and answers that leave a shard.

use std::collections::BTreeMap;

use highwater_consensus::machine::Refusal;
use highwater_consensus::{Outcome, PeerMessage};
use highwater_machines::{Error, GroupMachine, Response};
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::Bug;
use crate::plan::NodeId;
use crate::producer::AttemptId;
use crate::schedule::MS;
use crate::world::{Event, World};

/// What these bugs remember.
#[derive(Default)]
pub(crate) struct InWorld {
    /// The entries that each replica has sent as a leader, by index.
    sent: BTreeMap<(u64, u64), Entry>,
    /// What each proposal is answered if it commits.
    proposed: BTreeMap<AttemptId, Response>,
}

impl World {
    /// A message leaves for the broker `to`.
    pub(crate) fn plant_in_message(&mut self, to: NodeId, message: &mut PeerMessage) {
        let append = &mut message.message;
        if append.get_msg_type() != MessageType::MsgAppend || append.entries.is_empty() {
            return;
        }
        match self.bug {
            Some(Bug::ReplyBeforeSync) => self.reply_at_once(to, message),
            Some(Bug::ConflictKept) => self.planted.keep_conflict(append),
            _ => {}
        }
    }

    fn reply_at_once(&mut self, follower: NodeId, message: &PeerMessage) {
        let append = &message.message;
        let mut reply = Message::default();
        reply.set_msg_type(MessageType::MsgAppendResponse);
        (reply.from, reply.to, reply.term) = (append.to, append.from, append.term);
        reply.index = append.index + append.entries.len() as u64;
        let Some(leader) = self.node_of(message.from()) else {
            return;
        };
        if self.network.is_cut(leader, follower) || self.network.is_cut(follower, leader) {
            return;
        }
        let reply = PeerMessage {
            group: message.group,
            message: reply,
        };
        let delivery = Event::Deliver(leader, self.origin(follower), Box::new(reply));
        self.schedule.after(MS, delivery);
    }

    /// A turn has made the `answers`, and decided the responses in `early`.
    pub(crate) fn plant_in_answers(
        &mut self,
        answers: &mut [(AttemptId, Outcome<GroupMachine>)],
        early: Vec<(AttemptId, Response)>,
    ) {
        self.planted.proposed.extend(early);
        for (attempt, outcome) in answers {
            let proposed = self.planted.proposed.remove(attempt);
            if !matches!(outcome, Err(Error::Refused(Refusal::Indefinite))) {
                continue;
            }
            if let Some(response) = proposed {
                *outcome = Ok(response);
            } else if self.bug == Some(Bug::IndefiniteTakenForFailed) {
                *outcome = Err(Error::Refused(Refusal::NotLeader { leader: None }));
            }
        }
    }
}

impl InWorld {
    /// The first entry that a deposed leader should lose stays, under the term of its successor.
    fn keep_conflict(&mut self, append: &mut Message) {
        let (from, to) = (append.from, append.to);
        let own = |index| self.sent.get(&(to, index));
        let originals = append.entries.to_vec();
        let conflict = append.entries.iter_mut().find_map(|entry| {
            let own = own(entry.index).filter(|own| own.term < entry.term)?;
            (own.get_entry_type() == EntryType::EntryNormal).then_some((entry, own))
        });
        if let Some((entry, own)) = conflict {
            *entry = Entry {
                term: entry.term,
                ..own.clone()
            };
        }
        let sent = originals.into_iter().map(|it| ((from, it.index), it));
        self.sent.extend(sent);
    }
}
