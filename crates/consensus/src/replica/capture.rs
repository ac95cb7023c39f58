//! What a checkpoint has to say of a replica.

use std::ops::Range;

use bytes::Bytes;
use highwater_storage::{
    AppliedState, CapturedLog, Frame, LazySnapshot, Log, Offset, RaftIndex, Turn,
};

use super::{Consensus, GroupReplica};
use crate::group::check_applied;
use crate::machine::Machine;
use crate::{Error, Members};

/// The applied state of a replica and the entries after it, at one moment.
#[derive(Debug)]
pub struct StateWithTail {
    /// As [`Machine::snapshot`] encodes it.
    pub snapshot: Bytes,
    /// The entries that are not applied.
    pub tail: Range<RaftIndex>,
    /// The frames that are in no file, so that the log's reader lacks them.
    pub unfiled: Vec<Frame>,
}

/// The applied state as of the last checkpoint or compaction.
pub(crate) struct Captured {
    /// Without its snapshot.
    applied: AppliedState,
    snapshot: LazySnapshot,
    /// [`Machine::offloaded`] of that state.
    pub(super) offloaded: Offset,
}

impl Captured {
    /// The state that `machine` was just made from.
    pub(super) fn of(mut applied: AppliedState, machine: &impl Machine) -> Self {
        let snapshot = std::mem::take(&mut applied.snapshot).into();
        Self {
            applied,
            snapshot,
            offloaded: machine.offloaded(),
        }
    }

    pub(super) fn index(&self) -> RaftIndex {
        self.applied.index
    }

    pub(super) fn members(&self) -> Members {
        Members::as_of(&self.applied)
    }

    /// Encodes the snapshot, unless a checkpoint has done so.
    pub(crate) fn encoded(&self) -> AppliedState {
        AppliedState {
            snapshot: self.snapshot.bytes(),
            ..self.applied.clone()
        }
    }

    fn with(&self, log: &mut Log) -> CapturedLog {
        let captured = log.capture(self.applied.clone());
        captured.with_snapshot(self.snapshot.clone())
    }
}

impl<M: Machine> GroupReplica<M> {
    /// Captures applied state, members and hard state at one index. A failed replica returns its
    /// last captured state, because its machine cannot be trusted. `None` if its log is gone.
    ///
    /// # Errors
    /// If the members cannot be encoded, or a start would refuse the state. The replica must stop.
    pub(crate) fn capture(&mut self, turn: &mut Turn) -> Result<Option<CapturedLog>, Error> {
        self.capture_state(turn)?;
        let group = match &mut self.consensus {
            Consensus::Running(group) => group,
            Consensus::Quarantined { log, .. } => {
                return Ok(log.as_mut().map(|log| self.captured.with(log)));
            }
        };
        if self.blocked.is_some() {
            return Ok(Some(self.captured.with(group.log_mut())));
        }
        let index = self.captured.index();
        let is_alone = group.members().is_alone(self.id);
        let catchup_bytes = group.catchup_bytes();
        let log = group.log_mut();
        if self.machine.snapshot_replaces_log() {
            // A follower slightly behind gets entries; one further behind gets the snapshot. A
            // group of one needs neither.
            let kept = if is_alone {
                index.next()
            } else {
                log.tail_start(catchup_bytes).min(index.next())
            };
            log.compact(kept);
        } else {
            group.set_copy_below();
        }
        Ok(Some(self.captured.with(group.log_mut())))
    }

    /// `None` if the replica has failed.
    pub(crate) fn state_with_tail(&self) -> Option<StateWithTail> {
        let Consensus::Running(group) = &self.consensus else {
            return None;
        };
        Some(StateWithTail {
            snapshot: self.machine.snapshot(),
            tail: group.applied().0.next()..group.log().last_index().next(),
            unfiled: group.log().frames_without_file(),
        })
    }

    /// The machine's snapshot, unless the replica has failed.
    pub(crate) fn applied_state(&self) -> Option<Bytes> {
        matches!(self.consensus, Consensus::Running(_)).then(|| self.machine.snapshot())
    }

    /// Brings the state that checkpoints fall back on up to date, if that is possible now.
    pub(super) fn capture_state(&mut self, turn: &mut Turn) -> Result<(), Error> {
        if self.blocked.is_some() {
            // Entries that Raft handed out wait behind a write that lacks disk space, so Raft is
            // ahead of the machine. The previous capture is the last one that is consistent at one
            // index.
            return Ok(());
        }
        self.check_offsets()?;
        let Consensus::Running(group) = &mut self.consensus else {
            return Ok(());
        };
        let (index, term) = group.applied();
        let applied = AppliedState {
            index,
            term,
            conf_state: group.conf_state()?,
            snapshot: Bytes::new(),
        };
        check_applied(self.id, group.log(), &applied)?;
        self.machine.check().map_err(|reason| Error::Machine {
            replica: self.id,
            reason: format!("its state is not stored, because {reason}"),
        })?;
        let log = group.log_mut();
        let mut hard_state = log.hard_state();
        if hard_state.commit < index {
            hard_state.commit = index;
            log.advance_hard_state(turn, hard_state)?;
        }
        self.captured = Captured {
            applied,
            snapshot: self.machine.lazy_snapshot(),
            offloaded: self.machine.offloaded(),
        };
        Ok(())
    }
}
