//! Captures a shard's logs for a checkpoint, over several turns if they are many.
//!
//! Each log is captured at an index of its own, so they need not share a moment.

use highwater_storage::{CapturedLog, LogId};

use super::{Shard, contained};
use crate::ReplicaId;
use crate::machine::Machine;
use crate::replica::TurnContext;
use crate::request::Answer;
use crate::time_slice::TimeSlice;

/// A capture in progress.
pub(super) struct Capture {
    /// Those of other shards are among them.
    left: Vec<LogId>,
    captured: Vec<CapturedLog>,
    answer: Answer<Vec<CapturedLog>>,
}

impl<M: Machine> Shard<M> {
    /// Replaces the capture of a checkpoint that was given up.
    pub(super) fn begin_capture(&mut self, logs: &[LogId], answer: Answer<Vec<CapturedLog>>) {
        self.capture = Some(Capture {
            left: logs.to_vec(),
            captured: Vec::new(),
            answer,
        });
    }

    /// Captures logs for one time slice.
    pub(super) fn go_on_capturing(&mut self, context: &mut TurnContext<'_>) {
        let Some(mut capture) = self.capture.take() else {
            return;
        };
        let slice = TimeSlice::of(context.time_slice);
        while let Some(log) = capture.left.pop() {
            capture.captured.extend(self.capture_log(log, context));
            if slice.is_over() {
                break;
            }
        }
        self.capture = Some(capture);
    }

    /// Answers if all logs are captured. The turn must be submitted, so that the checkpoint can
    /// sync what it reflects.
    pub(super) fn answer_capture(&mut self) {
        if let Some(capture) = self.capture.take_if(|capture| capture.left.is_empty()) {
            drop(capture.answer.send(capture.captured));
        }
    }

    /// `None` if the log is not here.
    fn capture_log(&mut self, log: LogId, context: &mut TurnContext<'_>) -> Option<CapturedLog> {
        let slot = self.replicas.slot_of_replica(ReplicaId(log.0))?;
        let replica = self.replicas.get_mut(slot)?;
        contained(replica, |replica| replica.capture(&mut context.turn)).unwrap_or_else(|error| {
            self.quarantine(slot, &error);
            // The log continues with the previously captured state.
            let retried = self.replicas.get_mut(slot)?.capture(&mut context.turn);
            retried.ok().flatten()
        })
    }
}
