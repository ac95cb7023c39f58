//! Proposals of machine entries and membership changes.

use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType};
use raft::{Changer, StateRole};

use super::Group;
use crate::entry::{self, Content};
use crate::event::Ignored;
use crate::machine::NewEntry;

impl Group {
    pub(super) fn propose_for_machine(&mut self, entries: &[NewEntry]) -> Result<(), Ignored> {
        let (first, term) = (self.last_index().next(), self.term());
        self.propose(entries.iter().map(entry::from_proposal).collect())?;
        for (index, new) in (first.0..).zip(entries) {
            self.unapplied
                .push(index, term.0, Content::proposed(new.kind));
        }
        Ok(())
    }

    pub(super) fn propose(&mut self, entries: Vec<Entry>) -> Result<(), Ignored> {
        debug_assert!(!entries.is_empty(), "a proposal has at least one entry");
        if self.node.raft.state != StateRole::Leader {
            return Err(Ignored::NotLeader);
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.replica.0;
        message.entries = entries.into();
        self.node.raft.step(message).map_err(|_| Ignored::Dropped)
    }

    pub(super) fn change_members(&mut self, change: &ConfChangeV2) -> Result<(), Ignored> {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader {
            return Err(Ignored::NotLeader);
        }
        if self.is_changing() {
            return Err(Ignored::Dropped);
        }
        let mut changer = Changer::new(raft.prs());
        let tried = match change.enter_joint() {
            Some(auto_leave) => changer.enter_joint(auto_leave, &change.changes),
            None => changer.simple(&change.changes),
        };
        tried.map_err(|error| Ignored::BadChange(error.to_string()))?;
        self.propose_change(change)
    }

    pub(super) fn propose_change(&mut self, change: &ConfChangeV2) -> Result<(), Ignored> {
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.data = protobuf::Message::write_to_bytes(change)
            .map_err(|error| Ignored::BadChange(error.to_string()))?
            .into();
        let pending = self.node.raft.pending_conf_index;
        let proposed = self.propose(vec![entry]);
        if proposed.is_err() {
            // Raft records the change's index before rejecting it for size, and would accept no
            // other change until that index is applied.
            self.node.raft.pending_conf_index = pending;
        }
        proposed
    }
}
