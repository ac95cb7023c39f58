//! Begins a group with a state from elsewhere, such as a backup.
//!
//! Each of its first voters starts blank, without members, and is given the same frames and the
//! same state. It installs them as it would a log copy, so a crash leaves it blank or whole. A
//! blank replica never campaigns, and one that a leader fills first needs nothing else.

use bytes::Bytes;
use highwater_storage::{Offset, RaftIndex, Staged, Term};
use raft::eraftpb::{ConfState, Snapshot};

use super::log_copy::LogCopy;
use super::unclean_recovery::later_term;
use super::{Consensus, GroupReplica};
use crate::event::Event;
use crate::machine::Machine;
use crate::{Error, ReplicaId, snapshot};

/// What all first voters of a restored group begin with.
#[derive(Debug)]
pub struct Beginning {
    /// Those voters.
    pub voters: Vec<ReplicaId>,
    /// The frames up to `index`; `None` if the snapshot replaces the log. They begin above index 1,
    /// so that no later replica takes them for the whole history.
    pub staged: Option<Staged>,
    /// The index of the state.
    pub index: RaftIndex,
    /// The term of the entry there.
    pub term: Term,
    /// The last term in which the state's group is known to have had a leader.
    pub last_term: Term,
    /// The offsets of the log.
    pub offsets: std::ops::Range<Offset>,
    /// The machine's state.
    pub snapshot: Bytes,
}

impl<M: Machine> GroupReplica<M> {
    /// Whether it runs, and knows nothing of its group.
    pub(super) fn is_blank(&self) -> bool {
        matches!(&self.consensus, Consensus::Running(group) if group.is_blank())
    }

    /// Does nothing unless the replica is blank, and no leader is filling it.
    pub(crate) fn restore(&mut self, beginning: Beginning) -> Result<(), Error> {
        let is_copying = self.log_copy.as_ref().is_some_and(LogCopy::is_alive);
        if !self.is_blank() || is_copying && self.leader().is_some() {
            return Ok(());
        }
        let (index, offsets) = (beginning.index, &beginning.offsets);
        let mut state = Snapshot {
            data: snapshot::encode(offsets.end, offsets.start, &beginning.snapshot),
            ..Snapshot::default()
        };
        let metadata = state.mut_metadata();
        (metadata.index, metadata.term) = (index.0, beginning.term.0);
        metadata.set_conf_state(ConfState {
            voters: beginning.voters.iter().map(|voter| voter.0).collect(),
            ..ConfState::default()
        });
        self.log_copy = (beginning.staged).map(|staged| LogCopy::complete(staged, index));
        let term = later_term(beginning.term.max(beginning.last_term));
        self.handle(Event::Restored(Box::new(state), term), |_| {})
    }
}
