//! Executes Raft's effects: writes to the log, sends messages and applies committed entries.

use highwater_storage::{Offset, Turn};

use super::check::check_write;
use super::{Consensus, GroupReplica, TurnContext};
use crate::Error;
use crate::effects::{Applicable, Effects, Write};
use crate::entry::Committed;
use crate::event::Event;
use crate::group::waive_commit_notices;
use crate::machine::Machine;
use crate::message::PeerMessage;

impl<M: Machine> GroupReplica<M> {
    /// Returns false if the write is temporarily blocked. These and all later effects then wait.
    pub(super) fn carry_out(
        &mut self,
        mut effects: Effects,
        context: &mut TurnContext<'_>,
    ) -> Result<bool, Error> {
        self.install_snapshot(&mut effects.write, context)?;
        match self.write(&mut effects.write, context) {
            Ok(()) => {}
            Err(error) if error.is_retriable() => {
                if !std::mem::replace(&mut self.is_held_up, true) {
                    tracing::warn!(
                        group = self.group_id.0,
                        %error,
                        "a write is blocked and will be retried"
                    );
                }
                if let Consensus::Running(group) = &mut self.consensus {
                    group.limit_unsent();
                }
                self.blocked = Some(Box::new(effects));
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
        self.is_held_up = false;
        if effects.number.is_some() {
            self.unsubmitted = effects.number;
        }
        waive_commit_notices(&mut effects.send, || self.machine.has_readers());
        let group = self.group_id;
        context.outbox.extend(
            effects
                .send
                .into_iter()
                .map(|message| PeerMessage { group, message }),
        );
        let applied_any = !effects.apply.is_empty();
        for applicable in effects.apply {
            self.apply(applicable)?;
        }
        if applied_any {
            self.after_apply()?;
        }
        self.reads_confirmed(effects.reads);
        for fetch in effects.fetch {
            self.fetch(fetch, context)?;
        }
        self.send_snapshots(effects.snapshots)?;
        if let Some(offer) = effects.offer {
            self.take_offer(offer, context)?;
        }
        Ok(true)
    }

    /// Performs `write`, clearing the truncation from it once that is done.
    fn write(
        &mut self,
        write: &mut Write,
        context: &mut TurnContext<'_>,
    ) -> highwater_storage::Result<()> {
        let written_ahead = self.written_ahead.take();
        let is_urgent = self.is_urgent(write);
        let Some(log) = self.log_mut() else {
            return Ok(());
        };
        check_write(log, write, written_ahead)?;
        if let Some(first_removed) = write.truncate_from {
            log.truncate_suffix(&mut context.turn, first_removed)?;
            write.truncate_from = None;
        }
        // What the leader proposed is in the log already.
        let ahead = write
            .frames
            .partition_point(|frame| Some(frame.index) <= written_ahead);
        if ahead < write.frames.len() {
            let frames = &write.frames[ahead..];
            match is_urgent {
                true => log.append_urgent(&mut context.turn, frames)?,
                false => log.append(&mut context.turn, frames)?,
            }
        }
        context.counters.wrote(&write.frames);
        if let Some(hard_state) = write.hard_state {
            log.advance_hard_state(&mut context.turn, hard_state)?;
        }
        Ok(())
    }

    /// Whether a write is blocked, and the other voters have not committed it without this one. Its
    /// leader took these records before it knew that too many disks are full, and can commit no
    /// trim or change of members before them.
    fn is_urgent(&self, write: &Write) -> bool {
        let Consensus::Running(group) = &self.consensus else {
            return false;
        };
        let commit = group.commit().max(self.heard_commit);
        self.is_held_up
            && group.members().votes(self.id)
            && (write.frames.last()).is_some_and(|last| last.index > commit)
    }

    /// Raises the log's start and tells readers. The replicated state stays as it is.
    pub(crate) fn trim_ahead(&mut self, below: Offset) {
        let Consensus::Running(group) = &mut self.consensus else {
            return;
        };
        let log = group.log_mut();
        log.set_log_start(below);
        self.machine.log_opened(log.log_start());
        self.is_unpublished = true;
        self.publish();
    }

    /// Raises the log's start over records that are offloaded.
    ///
    /// # Errors
    /// Only capture errors, which stop the replica.
    pub(crate) fn evict(&mut self, below: Offset, turn: &mut Turn) -> Result<(), Error> {
        // A checkpoint stores the log's start with the captured state, which may be older than the
        // applied one. After a restart, a start beyond what that state knows would be a trim.
        self.capture_state(turn)?;
        let offloaded = self.captured.offloaded;
        let log_start = self.machine.log_start();
        // Reads across two versions of a compacted log could bring deleted keys back.
        let log = self.log_mut();
        if log.is_some_and(|log| log.reader().is_as_proposed(log_start)) {
            self.trim_ahead(below.min(offloaded));
        }
        Ok(())
    }

    fn apply(&mut self, applicable: Applicable) -> Result<(), Error> {
        let index = applicable.index;
        let applied = match applicable.committed {
            Committed::NoOp => {
                self.change_ignored(index);
                Ok(())
            }
            Committed::MembersChanged => {
                self.members_changed(index)?;
                Ok(())
            }
            Committed::Lost {
                base_offset,
                offset_count,
            } => {
                // Another leader has told readers of the loss.
                if let Some(log) = self.log_mut()
                    && log.untold_loss().is_some_and(|end| end <= base_offset)
                {
                    log.forget_lost_tail();
                }
                self.machine.apply_lost(index, base_offset, offset_count)
            }
            Committed::ForMachine(entry) => self.machine.apply(&entry),
        };
        applied.map_err(|invalid| Error::Machine {
            replica: self.id,
            reason: invalid.to_string(),
        })
    }

    /// Tells Raft, the log, the readers and then the waiting callers, in this order.
    fn after_apply(&mut self) -> Result<(), Error> {
        self.check_offsets()?;
        self.handle(Event::Applied, |_| {})?;
        let log_start = self.machine.log_start();
        let is_trimmed = log_start > self.log_start;
        self.log_start = self.log_start.max(log_start);
        if let Some(log) = self.log_mut() {
            log.note_applied();
            if is_trimmed {
                log.set_log_start(log_start);
            }
        }
        self.is_unpublished = true;
        self.publish();
        if let Consensus::Running(group) = &self.consensus {
            self.waiters.applied(group.applied().0);
            self.reads.applied(group.applied().0);
        }
        Ok(())
    }
}
