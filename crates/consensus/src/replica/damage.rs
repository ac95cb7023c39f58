//! Which damage a replica stays in its group with.
//!
//! Raft reads an applied entry again only for a follower that lacks it. A replica whose applied
//! entries are damaged still knows its term, its vote, and the index and term of its last entry.
//! So it refuses its vote to exactly the candidates that it would refuse it to if it were whole,
//! and what it acknowledges from now on is as durable as ever. The damaged entries are committed:
//! no leader can replace them, and a follower that lacks them waits.
//!
//! Any other damage quarantines the replica: entries that it still has to apply, an end of the log
//! or a vote that is in doubt, and everything in a group without another voter to get entries from.

use std::ops::Range;

use highwater_storage::{
    AppliedState, DamagedRange, ExportedFrames, Log, RaftIndex, Refill, Refilled, Turn,
};

use super::{Consensus, GroupReplica};
use crate::machine::Machine;
use crate::{Answer, Error, Members, ReplicaId};

/// The steps of a repair that need the log's owner. The work between them is done elsewhere.
#[derive(Debug)]
pub enum RepairStep {
    /// See [`Log::begin_refill`].
    BeginRefill(DamagedRange, Answer<highwater_storage::Result<Refill>>),
    /// See [`Log::install_refilled`].
    InstallRefilled(Box<Refilled>, Answer<highwater_storage::Result<()>>),
    /// For the repair of another replica: see [`Log::export_without_file`].
    Export(
        Range<RaftIndex>,
        Answer<highwater_storage::Result<ExportedFrames>>,
    ),
}

impl<M: Machine> GroupReplica<M> {
    /// A replica that is not running drops the step unanswered.
    ///
    /// # Errors
    /// Only capture errors, which stop the replica.
    pub(crate) fn repair(&mut self, step: RepairStep, turn: &mut Turn) -> Result<(), Error> {
        if !matches!(step, RepairStep::Export(..)) {
            // Compacted frames cannot be applied again, so checkpoints need a state that has them.
            self.capture_state(turn)?;
        }
        let applied = self.captured.index();
        let Consensus::Running(group) = &mut self.consensus else {
            return Ok(());
        };
        let log = group.log_mut();
        match step {
            RepairStep::BeginRefill(range, answer) => {
                drop(answer.send(log.begin_refill(&range, applied)));
            }
            RepairStep::InstallRefilled(refilled, answer) => {
                drop(answer.send(log.install_refilled(*refilled, applied)));
            }
            RepairStep::Export(indexes, answer) => {
                drop(answer.send(log.export_without_file(indexes)));
            }
        }
        Ok(())
    }

    /// Fails if a reader found damage that the replica cannot continue with.
    pub(super) fn check_readers(&self) -> Result<(), Error> {
        let Consensus::Running(group) = &self.consensus else {
            return Ok(());
        };
        let (log, applied) = (group.log(), group.applied().0);
        let below = tolerated_below(&self.machine, group.members(), self.id, applied);
        log.tolerate_damage_below(below);
        log.damage_met().map_or(Ok(()), |reason| {
            Err(Error::Damaged {
                replica: self.id,
                reason: reason.to_string(),
            })
        })
    }
}

/// Resumes a log in which recovery found damage, if the replica can continue with it.
pub(super) fn resume(machine: &impl Machine, log: &mut Log, applied: &AppliedState) -> bool {
    let members = Members::as_of(applied);
    let below = tolerated_below(machine, &members, ReplicaId(log.id().0), applied.index);
    below > RaftIndex(0) && log.resume_with_damage(applied)
}

fn tolerated_below(
    machine: &impl Machine,
    members: &Members,
    replica: ReplicaId,
    applied: RaftIndex,
) -> RaftIndex {
    let mut voters = members.voters.iter().chain(&members.outgoing);
    if machine.tolerates_damage() && voters.any(|voter| *voter != replica) {
        applied.next()
    } else {
        RaftIndex(0)
    }
}
