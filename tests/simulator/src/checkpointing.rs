//! How a simulated broker makes checkpoints: the steps of the product's checkpoint thread, each at
//! its own virtual time.

use std::sync::Arc;

use highwater_consensus::{ReplicaId, ShardOperation};
use highwater_storage::{CapturedLog, Checkpoint, Error, Pressure};
use tokio::sync::oneshot;

use super::process::Process;

/// How far the checkpoint is.
#[derive(Debug)]
pub(super) enum Checkpointing {
    /// No checkpoint is running.
    Idle,
    /// The journal is rolled; the segments are being synced.
    Begun(Checkpoint),
    /// The shard is asked what it has.
    Capturing {
        checkpoint: Checkpoint,
        captured: oneshot::Receiver<Vec<CapturedLog>>,
    },
}

/// The numbers of a process's checkpoints, from 1.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    begun: u64,
    pub(super) done: u64,
    asked_for: u64,
}

/// What a step did.
#[derive(Debug)]
pub(super) enum Stepped {
    /// There is another step to come.
    On,
    /// The shard has to have a turn before the next.
    NeedsTurn,
    /// The checkpoint is there.
    Done,
    /// Nothing is to be done.
    Nothing,
    /// It is given up; another can be tried.
    GivenUp(Error),
    /// The directory failed.
    Failed(Arc<str>),
}

impl Process {
    /// Whether a checkpoint is on its way or should be.
    pub(super) fn wants_checkpoint(&self) -> bool {
        !matches!(self.checkpoint, Checkpointing::Idle)
            || self.store.checkpoint_pressure() > Pressure::None
            || self.checkpoints.done < self.checkpoints.asked_for
    }

    /// Answers the number of a checkpoint that will hold all that has happened.
    pub(super) fn ask_for_checkpoint(&mut self) -> u64 {
        self.checkpoints.asked_for = self.checkpoints.begun + 1;
        self.checkpoints.asked_for
    }

    /// Does the next step. Not to be called while a sync is on its way: both hold the journal.
    pub(super) fn step_checkpoint(&mut self) -> Stepped {
        let stepped = match std::mem::replace(&mut self.checkpoint, Checkpointing::Idle) {
            Checkpointing::Idle => self.begin(),
            Checkpointing::Begun(checkpoint) => self.sync_segments(checkpoint),
            Checkpointing::Capturing {
                checkpoint,
                mut captured,
            } => match captured.try_recv() {
                Ok(captured) => checkpoint.finish(captured).map(|()| {
                    self.checkpoints.done = self.checkpoints.begun;
                    Stepped::Done
                }),
                Err(oneshot::error::TryRecvError::Empty) => {
                    self.checkpoint = Checkpointing::Capturing {
                        checkpoint,
                        captured,
                    };
                    Ok(Stepped::NeedsTurn)
                }
                Err(oneshot::error::TryRecvError::Closed) => Ok(Stepped::Nothing),
            },
        };
        self.report_failures();
        match (stepped, self.store.health().poisoned) {
            (_, Some(reason)) => Stepped::Failed(reason),
            (Ok(stepped), None) => stepped,
            (Err(error), None) => Stepped::GivenUp(error),
        }
    }

    fn begin(&mut self) -> Result<Stepped, Error> {
        // A broker's cleaner asks for checkpoints until its work is durable.
        let mut logs = self.hosted().values().map(|hosted| &hosted.reader);
        let is_asked_for = logs.any(|log| log.durable_clean_offset() < log.cleaned().clean_offset)
            || self.checkpoints.done < self.checkpoints.asked_for;
        if self.store.checkpoint_pressure() == Pressure::None && !is_asked_for {
            return Ok(Stepped::Nothing);
        }
        self.checkpoint = Checkpointing::Begun(self.store.begin_checkpoint()?);
        self.checkpoints.begun += 1;
        Ok(Stepped::On)
    }

    fn sync_segments(&mut self, mut checkpoint: Checkpoint) -> Result<Stepped, Error> {
        checkpoint.sync_segments()?;
        let logs = checkpoint.changed().into();
        let (answer, captured) = oneshot::channel();
        self.operate(ShardOperation::Capture { logs, answer });
        self.checkpoint = Checkpointing::Capturing {
            checkpoint,
            captured,
        };
        Ok(Stepped::NeedsTurn)
    }

    /// Tells the shard which logs failed while they were synced.
    fn report_failures(&mut self) {
        for (log, reason) in self.store.health().poisoned_logs {
            self.operate(ShardOperation::Fail {
                replica: ReplicaId(log.0),
                reason: reason.to_string(),
            });
        }
    }
}
