//! Handles Raft's output: writes, messages, and entries to apply.

use highwater_storage::{HardState, RaftIndex, Term};
use raft::eraftpb::{Entry, EntryType, Message};
use raft::{Ready, StateRole};

use super::{Group, Unsynced};
use crate::Error;
use crate::effects::{Applicable, Effects, ReadNumber, WriteNumber};
use crate::entry;
use crate::membership::{self, Members};

/// Messages that a follower keeps for its peers while its write is blocked.
const UNSENT_MESSAGES: usize = 64;

impl Group {
    /// Drops the oldest messages of a follower that is not polled. It answers each heartbeat, and
    /// may wait for room for days. Raft makes up for lost messages.
    pub(crate) fn limit_unsent(&mut self) {
        let raft = &mut self.node.raft;
        if raft.state != StateRole::Leader {
            let excess = raft.msgs.len().saturating_sub(UNSENT_MESSAGES);
            raft.msgs.drain(..excess);
        }
    }

    pub(super) fn take(&mut self, mut ready: Ready, effects: &mut Effects) -> Result<(), Error> {
        let number = WriteNumber(ready.number());
        if !ready.snapshot().is_empty() {
            self.take_snapshot(number, ready.snapshot(), effects)?;
        }
        let entries = ready.take_entries();
        for entry in &entries {
            let content = self
                .unapplied
                .write(entry)
                .map_err(|bad| self.damaged(&bad))?;
            effects.write.frames.push(entry::to_frame(entry, content));
        }
        effects.write.truncate_from = self.node.mut_store().push(&entries);
        if effects.write.truncate_from.is_some() {
            self.truncated_by = number;
        }
        let may_leave = self.durable_term >= self.node.raft.term;
        let mut held = ready.take_persisted_messages();
        if may_leave {
            let mut messages = ready.take_messages();
            self.ask_to_quiesce(&mut messages);
            effects.send.extend(messages);
        } else {
            held.extend(ready.take_messages());
        }
        effects.reads = ready
            .take_read_states()
            .into_iter()
            .filter_map(|read| {
                let number = ReadNumber::decode(&read.request_ctx)?;
                Some((number, RaftIndex(read.index)))
            })
            .collect();
        let committed = ready.take_committed_entries();
        let must_sync = ready.must_sync();
        self.node.advance_append_async(ready);
        self.wait_for_sync(number, must_sync, held, effects);
        for entry in committed {
            let applicable = self.commit_entry(entry)?;
            effects.apply.push(applicable);
        }
        Ok(())
    }

    fn wait_for_sync(
        &mut self,
        number: WriteNumber,
        must_sync: bool,
        messages: Vec<Message>,
        effects: &mut Effects,
    ) {
        if must_sync || !(self.unsynced.is_empty() || messages.is_empty()) {
            let term = self.node.raft.term;
            self.unsynced.push_back(Unsynced {
                number,
                term,
                messages,
            });
            effects.number = Some(number);
        } else if self.unsynced.is_empty() {
            self.node.on_persist_ready(number.0);
            effects.send.extend(messages);
        }
    }

    pub(super) fn synced(&mut self, number: WriteNumber) {
        if number < self.truncated_by {
            return;
        }
        // Notify Raft before releasing the deferred messages.
        self.node.on_persist_ready(number.0);
        self.snapshot_synced(number);
        while self
            .unsynced
            .front()
            .is_some_and(|unsynced| unsynced.number <= number)
        {
            if let Some(unsynced) = self.unsynced.pop_front() {
                self.durable_term = self.durable_term.max(unsynced.term);
                self.outbox.extend(unsynced.messages);
            }
        }
    }

    fn commit_entry(&mut self, entry: Entry) -> Result<Applicable, Error> {
        let index = RaftIndex(entry.index);
        let term = Term(entry.term);
        if entry.get_entry_type() == EntryType::EntryConfChangeV2 {
            self.apply_change(&entry)?;
        }
        let content = self
            .unapplied
            .apply(&entry)
            .map_err(|bad| self.damaged(&bad))?;
        let committed = entry::to_committed(entry, content, self.next_offset);
        self.next_offset = committed.next_offset(self.next_offset);
        self.applied = (index, term);
        Ok(Applicable { index, committed })
    }

    fn apply_change(&mut self, entry: &Entry) -> Result<(), Error> {
        let change = membership::decode_change(&entry.data)?;
        match self.node.apply_conf_change(&change) {
            Ok(state) => {
                self.members = Members::from_raft(&state);
                self.conf_state = state;
                self.members_since = RaftIndex(entry.index);
            }
            // Every replica refuses the change, so the members stay the same.
            Err(error) => {
                tracing::error!(
                    replica = self.replica.0,
                    index = entry.index,
                    %error,
                    "a membership change cannot be applied"
                );
            }
        }
        Ok(())
    }

    pub(super) fn hard_state_to_write(&mut self) -> Option<HardState> {
        let raft = &self.node.raft;
        let durable_commit = raft.raft_log.committed.min(raft.raft_log.persisted);
        let hard_state = HardState {
            term: Term(raft.term),
            vote: raft.vote,
            commit: RaftIndex(durable_commit).max(self.written.commit),
        };
        let is_new = hard_state != self.written;
        self.written = hard_state;
        is_new.then_some(hard_state)
    }
}
