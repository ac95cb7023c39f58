//! How a leader sends a snapshot, and how a follower installs one.
//!
//! Raft asks for a snapshot if a follower needs compacted entries, or too many entries. The caller
//! makes a snapshot of the machine as of [`Group::applied`] and passes it in
//! [`Event::Snapshot`](super::Event::Snapshot); only then is it sent. The follower gets nothing
//! else until it responds. A snapshot that stays unanswered for too long counts as lost.
//!
//! On a follower, the caller replaces the log and the machine, and the response is sent once that
//! is durable. Until then the follower does not campaign, because Raft could not inspect the
//! unapplied entries.
//!
//! If the log is the data, frames must be copied before Raft sees the snapshot: see `log_copy`.

use bytes::Bytes;
use highwater_storage::{Offset, Term};
use raft::StateRole;
use raft::eraftpb::Snapshot;

use super::Group;
use crate::effects::{Effects, WriteNumber};
use crate::membership::Members;
use crate::{Error, ReplicaId, snapshot};

impl Group {
    /// Sends `machine`, the machine as of [`Group::applied`], to a follower that lacks compacted
    /// entries.
    pub(super) fn send_snapshot(&mut self, to: ReplicaId, machine: &Bytes, log_start: Offset) {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader || raft.prs().get(to.0).is_none() {
            return;
        }
        let data = snapshot::encode(self.next_offset, log_start, machine);
        if data.len() > self.config.snapshot_bytes {
            tracing::error!(
                replica = self.replica.0,
                to = to.0,
                bytes = data.len(),
                "a snapshot is larger than snapshot_bytes and cannot be sent"
            );
            return;
        }
        let mut made = Snapshot {
            data,
            ..Snapshot::default()
        };
        let metadata = made.mut_metadata();
        metadata.index = self.applied.0.0;
        metadata.term = self.applied.1.0;
        metadata.set_conf_state(self.conf_state.clone());
        self.node.mut_store().offer(Some(made));
        self.node.raft.send_append(to.0);
        self.node.mut_store().offer(None);
        self.snapshot_sent(to, self.applied.0, machine.len());
    }

    /// Whether it knows neither members nor entries.
    pub(crate) fn is_blank(&self) -> bool {
        self.members == Members::default() && self.last_index().0 == 0
    }

    /// Has Raft take a snapshot that no leader has sent.
    pub(super) fn restore(&mut self, state: Snapshot, term: Term) {
        let raft = &mut self.node.raft;
        if raft.term < term.0 {
            raft.become_follower(term.0, raft::INVALID_ID);
        }
        raft.restore(state);
    }

    /// Installs a received snapshot in place of the log.
    pub(super) fn take_snapshot(
        &mut self,
        number: WriteNumber,
        taken: &Snapshot,
        effects: &mut Effects,
    ) -> Result<(), Error> {
        let installable = snapshot::open(taken)?;
        let applied = (installable.applied.index, installable.applied.term);
        self.node.mut_store().begin_after(applied.0, applied.1);
        // Completions of earlier writes refer to the replaced log.
        self.truncated_by = number;
        self.restoring = Some(number);
        self.conf_state = taken.get_metadata().get_conf_state().clone();
        self.members = Members::from_raft(&self.conf_state);
        self.members_since = applied.0;
        self.applied = applied;
        self.next_offset = installable.next_offset;
        self.written.commit = self.written.commit.max(applied.0);
        effects.write.snapshot = Some(installable);
        Ok(())
    }

    /// The write `number` is durable, and so is its snapshot if it had one.
    pub(super) fn snapshot_synced(&mut self, number: WriteNumber) {
        if self
            .restoring
            .take_if(|restoring| *restoring <= number)
            .is_some()
        {
            self.advance_applied();
        }
    }

    /// Whether the last installed snapshot is durable.
    pub(super) fn is_restored(&self) -> bool {
        self.restoring.is_none()
    }
}
