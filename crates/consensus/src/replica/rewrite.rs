//! The steps of a rewrite that need the log's owner. The work between them is done elsewhere.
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
    /// The same for an erasure, which needs no state and may rewrite a log that has evicted
    /// records.
    BeginErasure(Range<RaftIndex>, Answer<Result<Rewrite, Error>>),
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
                    below: self.compactable_below(),
                }));
            }
            RewriteStep::Begin(indexes, answer) => {
                let log = self.log_to_rewrite(indexes.end, self.compactable_below());
                drop(answer.send(log.and_then(|log| Ok(log.begin_rewrite(indexes)?))));
            }
            RewriteStep::BeginErasure(indexes, answer) => {
                self.capture_state(turn)?;
                let log = self.log_to_rewrite(indexes.end, self.rewritable_below());
                drop(answer.send(log.and_then(|log| Ok(log.begin_rewrite(indexes)?))));
            }
            RewriteStep::Install(rewritten, answer) => {
                let limit = if rewritten.is_compaction() {
                    self.compactable_below()
                } else {
                    self.rewritable_below()
                };
                let log = self.log_to_rewrite(rewritten.end(), limit);
                drop(answer.send(log.and_then(|log| Ok(log.install_rewritten(*rewritten)?))));
            }
        }
        Ok(())
    }

    /// Compaction must see all records of the log.
    fn compactable_below(&self) -> RaftIndex {
        if self.machine.evicted_below() > self.machine.log_start() {
            return RaftIndex(0);
        }
        self.rewritable_below()
    }

    fn rewritable_below(&self) -> RaftIndex {
        match &self.consensus {
            Consensus::Running(group) if self.log_copy_progress().is_none() => {
                let captured = self.captured.index().next();
                group
                    .needed_by_followers()
                    .map_or(captured, |needed| needed.min(captured))
            }
            _ => RaftIndex(0),
        }
    }

    fn log_to_rewrite(&mut self, end: RaftIndex, limit: RaftIndex) -> Result<&mut Log, Error> {
        self.log_mut()
            .filter(|_| end <= limit)
            .ok_or(Error::EntriesNeeded)
    }
}
