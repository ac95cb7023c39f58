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

use highwater_storage::{AppliedState, Log, RaftIndex};

use super::{Consensus, GroupReplica};
use crate::machine::Machine;
use crate::{Error, Members, ReplicaId};

/// Voters from which the others are a majority that can rebuild a replica. Nothing else fills a
/// gap.
const VOTERS_FOR_GAPS: usize = 3;

impl<M: Machine> GroupReplica<M> {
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
    let tolerates_gaps = members.voters.len() >= VOTERS_FOR_GAPS;
    below > RaftIndex(0) && log.resume_with_damage(below, tolerates_gaps)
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
