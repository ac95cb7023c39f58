//! How a replica whose log is the data accepts an offer, and how it serves as a source.

use std::sync::{Arc, Weak};

use highwater_storage::{Offset, RaftIndex, Staged, StagedFrom, Staging};
use raft::eraftpb::Message;

use super::{Consensus, GroupReplica, TurnContext};
use crate::event::Event;
use crate::log_copy::{Board, LogCopyProgress, Pull, Pulled, Source, SourceRefusal};
use crate::machine::{Machine, Role};
use crate::snapshot::{self, Installable};
use crate::{Error, ReplicaId};

/// An offer, and the frames that have to come before it.
pub(super) struct LogCopy {
    /// `None` once Raft has it.
    offer: Option<Box<Message>>,
    upto: RaftIndex,
    /// Dead when the pull was lost.
    board: Weak<Board>,
    /// The frames, once they are all there.
    staged: Option<Staged>,
}

impl LogCopy {
    /// The frames for a snapshot that Raft is given directly.
    pub(super) fn complete(staged: Staged, upto: RaftIndex) -> Self {
        Self {
            offer: None,
            upto,
            board: Weak::new(),
            staged: Some(staged),
        }
    }

    pub(super) fn is_alive(&self) -> bool {
        self.staged.is_some() || self.board.strong_count() > 0
    }
}

impl Drop for LogCopy {
    fn drop(&mut self) {
        if let Some(board) = self.board.upgrade() {
            board.end();
        }
    }
}

impl<M: Machine> GroupReplica<M> {
    /// Starts the log copy that an offer needs. One offer is as good as a later one, so a copy in
    /// progress continues.
    pub(super) fn take_offer(
        &mut self,
        offer: Box<Message>,
        context: &mut TurnContext<'_>,
    ) -> Result<(), Error> {
        if self.log_copy.as_ref().is_some_and(LogCopy::is_alive) {
            return Ok(());
        }
        let Installable {
            applied,
            next_offset,
            ..
        } = snapshot::open(offer.get_snapshot())?;
        let board = Arc::new(Board::default());
        tracing::info!(
            group = self.group_id.0,
            replica = self.id.0,
            index = %applied.index,
            "began a replica copy"
        );
        self.log_copy = Some(LogCopy {
            offer: Some(offer),
            upto: applied.index,
            board: Arc::downgrade(&board),
            staged: None,
        });
        context.pulls.push(Pull {
            group: self.group_id,
            replica: self.id,
            upto: applied.index,
            term: applied.term,
            next_offset,
            offloaded: self.machine.offloaded_in(&applied.snapshot),
            board,
        });
        self.watch_log_copy();
        Ok(())
    }

    /// Tells the copying task which source to pull from, or that the copy is not needed any more.
    pub(super) fn watch_log_copy(&mut self) {
        let Some(log_copy) = &self.log_copy else {
            return;
        };
        let is_needed = match &self.consensus {
            Consensus::Running(group) => group.commit() < log_copy.upto || group.is_restoring(),
            Consensus::Quarantined { .. } => false,
        };
        if !is_needed || !log_copy.is_alive() {
            self.log_copy = None;
        } else if let Some(board) = log_copy.board.upgrade() {
            board.set_source(self.leader());
        }
    }

    /// Starts staging frames from the start of another replica's log.
    ///
    /// # Errors
    /// [`Error::NotCopyingLog`] if no copy is needed, or a storage error.
    pub(crate) fn stage(&mut self, replica: ReplicaId, from: StagedFrom) -> Result<Staging, Error> {
        let is_wanted = self.id == replica && (self.log_copy.is_some() || self.is_blank());
        match &mut self.consensus {
            Consensus::Running(group) if is_wanted => Ok(group.log_mut().stage(from)?),
            _ => Err(Error::NotCopyingLog { replica }),
        }
    }

    /// The frames that an offer needs have arrived and are durable.
    pub(crate) fn pulled(&mut self, pulled: Pulled) -> Result<(), Error> {
        let Pulled { pull, staged } = pulled;
        let board = Arc::downgrade(&pull.board);
        match &mut self.log_copy {
            Some(log_copy) if log_copy.board.ptr_eq(&board) => log_copy.staged = Some(staged),
            _ => tracing::debug!(group = self.group_id.0, "ignored an unneeded replica copy"),
        }
        self.take_copied()
    }

    /// Passes an offer with all its frames to Raft, once there is a leader to name as its sender.
    pub(super) fn take_copied(&mut self) -> Result<(), Error> {
        let has_leader = self.leader().is_some();
        let ready = self.log_copy.as_mut();
        let ready = ready.filter(|log_copy| has_leader && log_copy.staged.is_some());
        let Some(offer) = ready.and_then(|log_copy| log_copy.offer.take()) else {
            return Ok(());
        };
        self.handle(Event::LogCopied(offer), |_| {})?;
        let Consensus::Running(group) = &self.consensus else {
            return Ok(());
        };
        if !group.is_restoring() {
            tracing::info!(
                group = self.group_id.0,
                replica = self.id.0,
                "the replica copy is no longer needed"
            );
            self.log_copy = None;
        }
        Ok(())
    }

    /// Replaces the log with the frames and the machine with the state after them. Both become
    /// durable atomically with the turn.
    pub(super) fn install_copied(
        &mut self,
        installable: &Installable,
        context: &mut TurnContext<'_>,
    ) -> Result<Offset, Error> {
        let staged = self
            .log_copy
            .as_mut()
            .and_then(|log_copy| log_copy.staged.take());
        self.log_copy = None;
        let (Some(staged), Consensus::Running(group)) = (staged, &mut self.consensus) else {
            return Err(Error::Machine {
                replica: self.id,
                reason: "a snapshot came without the entries before it".to_owned(),
            });
        };
        // Records may have been trimmed since the snapshot was made; the trim entry then follows
        // the snapshot. The same holds for an earlier copy.
        let log = group.log_mut();
        let trimmed_below = staged.begins().offset.max(log.log_start());
        let log_start = installable.log_start.max(trimmed_below);
        let applied = installable.applied.clone();
        log.install_staged(&mut context.turn, staged, applied, log_start)?;
        Ok(log_start)
    }

    /// This replica's frames up to `upto`, as the source for another replica of its group.
    pub(crate) fn source(
        &self,
        replica: ReplicaId,
        to: ReplicaId,
        upto: RaftIndex,
        offloaded: highwater_storage::Offset,
    ) -> Result<Source, SourceRefusal> {
        let Consensus::Running(group) = &self.consensus else {
            return Err(SourceRefusal::NotHere);
        };
        if self.id != replica {
            return Err(SourceRefusal::NotHere);
        }
        // An offer is committed, so a leader has it. One that does not know that yet may never
        // learn it without the replica that asks.
        let has_upto = match self.leads() {
            true => group.log().last_index(),
            false => group.applied().0,
        };
        if has_upto < upto {
            return Err(SourceRefusal::NotYet);
        }
        if !group.members().all().any(|member| member == to) {
            return Err(SourceRefusal::NoMember);
        }
        let log = group.log();
        let begins = log.begins();
        if begins.index > upto.next() || begins.cleaned.as_of > upto {
            return Err(SourceRefusal::Past);
        }
        // The receiver takes whatever it lacks beyond the offloaded records for trimmed.
        let log_start = self.machine.log_start();
        if begins.offset.min(self.machine.evicted_below()) > log_start.max(offloaded) {
            return Err(SourceRefusal::Past);
        }
        let reader = log.reader();
        Ok(Source {
            may_skip: reader.is_as_proposed(log_start),
            reader,
            begins,
            upto,
            total_bytes: log.bytes(),
            unfiled: log.frames_without_file(),
        })
    }

    /// A follower is pulling the frames for the snapshot that it was sent.
    pub(crate) fn log_copy_progressed(
        &mut self,
        to: ReplicaId,
        progress: LogCopyProgress,
    ) -> Result<(), Error> {
        self.handle(Event::LogCopyProgress(to, progress), |_| {})
    }

    /// A follower needs a later snapshot.
    pub(crate) fn log_copy_failed(&mut self, to: ReplicaId) -> Result<(), Error> {
        if matches!(self.role, Role::Leader { .. }) {
            self.handle(Event::LogCopyFailed(to), |_| {})?;
        }
        Ok(())
    }

    /// How far this replica's own log copy is.
    pub(super) fn log_copy_progress(&self) -> Option<LogCopyProgress> {
        let log_copy = self
            .log_copy
            .as_ref()
            .filter(|log_copy| log_copy.is_alive())?;
        let board = log_copy.board.upgrade();
        Some(board.map_or_else(LogCopyProgress::default, |board| board.progress()))
    }
}
