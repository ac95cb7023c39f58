//! The steps of compaction that need the log's owner. The work between them is done elsewhere.
//!
//! Rewritten entries cannot be applied again, so compaction rewrites only entries that the captured
//! state includes. Every later checkpoint has that state or a newer one.

use std::ops::Range;

use bytes::Bytes;
use highwater_storage::{Log, RaftIndex, Rewrite, Rewritten, Turn};

use super::{Consensus, GroupReplica};
use crate::machine::Machine;
use crate::{Answer, Error};

/// What a cleaner asks of a replica.
#[derive(Debug)]
pub enum RewriteStep {
    /// Captures the state by which records are removed.
    Prepare(Answer<Rewritable>),
    /// See [`Log::begin_rewrite`].
    Begin(Range<RaftIndex>, Answer<Result<Rewrite, Error>>),
    /// See [`Log::install_rewritten`].
    Install(Box<Rewritten>, Answer<Result<(), Error>>),
}

/// What may be rewritten of a log.
#[derive(Clone, Debug)]
pub struct Rewritable {
    /// The applied index of `snapshot`.
    pub as_of: RaftIndex,
    /// The state of the machine.
    pub snapshot: Bytes,
    /// Entries from here on are not applied yet, or a follower still needs them.
    pub below: RaftIndex,
}

impl<M: Machine> GroupReplica<M> {
    /// # Errors
    /// Only capture errors, which stop the replica. All other errors go to the cleaner.
    pub(crate) fn rewrite(&mut self, step: RewriteStep, turn: &mut Turn) -> Result<(), Error> {
        match step {
            RewriteStep::Prepare(answer) => {
                self.capture_state(turn)?;
                drop(answer.send(Rewritable {
                    as_of: self.captured.index(),
                    snapshot: self.captured.encoded().snapshot,
                    below: self.rewritable_below(),
                }));
            }
            RewriteStep::Begin(indexes, answer) => {
                let log = self.log_to_rewrite(indexes.end);
                drop(answer.send(log.and_then(|log| Ok(log.begin_rewrite(indexes)?))));
            }
            RewriteStep::Install(rewritten, answer) => {
                let log = self.log_to_rewrite(rewritten.end());
                drop(answer.send(log.and_then(|log| Ok(log.install_rewritten(*rewritten)?))));
            }
        }
        Ok(())
    }

    fn rewritable_below(&self) -> RaftIndex {
        let is_whole = self.machine.evicted_below() <= self.machine.log_start();
        match &self.consensus {
            Consensus::Running(group) if is_whole && self.log_copy_progress().is_none() => {
                let captured = self.captured.index().next();
                group
                    .needed_by_followers()
                    .map_or(captured, |needed| needed.min(captured))
            }
            _ => RaftIndex(0),
        }
    }

    fn log_to_rewrite(&mut self, end: RaftIndex) -> Result<&mut Log, Error> {
        let is_allowed = end <= self.rewritable_below();
        self.log_mut()
            .filter(|_| is_allowed)
            .ok_or(Error::EntriesNeeded)
    }
}
