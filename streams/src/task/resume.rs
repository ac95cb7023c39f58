//! Gives the steps of a task that opens the watermarks that they had at its last commit.
//!
//! These do not follow from the task's watermark alone: timers may have been cut short, and an
//! upgrade may change how long a step waits. So a commit stores what each step has handed on.
//!
//! That is missing for a new step, and after a change of the number of tasks. Such a step begins
//! with its own watermark, or with the time of the oldest result that it has yet to give.

use highwater_streams_plan::state_log::HOLDS_KEY;

use super::{Occasion, Opening, StateLog, Task};
use crate::error::Result;
use crate::topology::PlannedStep;
use crate::{BoxError, Time};

/// The names of the steps with state, each with the watermark of the steps after it. A step that
/// keeps a history has a second entry with the start of that, under its name and [`HISTORY`].
pub(super) type Holds = Vec<(String, Time)>;

const HISTORY: &str = "/history";
/// An entry under a step's name and this has the time up to which `run_to_end` closed its results.
const ENDED: &str = "/ended";

fn is_held(step: &PlannedStep) -> bool {
    step.node.is_keyed && step.needs.time
}

impl Task {
    /// Runs a pass in which nothing fires, so that no event meets a step without its watermark.
    pub(super) fn resume(mut self, opening: Opening<'_>) -> Result<Self> {
        let Opening { store, now, .. } = opening;
        let stored = store.read(HOLDS_KEY, |bytes| Ok(postcard::from_bytes(bytes)?))?;
        self.holds = stored.unwrap_or_default();
        self.has_stale_holds = opening.restarts_time() && !self.holds.is_empty();
        let steps = &self.effects.plan.stages[self.id.stage].steps;
        for (step, outlet) in steps.iter().zip(&mut self.outlets) {
            if !is_held(step) || self.has_stale_holds {
                continue;
            }
            for (name, time) in &self.holds {
                match name.strip_prefix(&step.node.name) {
                    Some("") => {
                        outlet.mark.watermark = *time;
                        outlet.closed = *time;
                    }
                    Some(HISTORY) => outlet.history_start = *time,
                    Some(ENDED) => {
                        outlet.ended = *time;
                        outlet.ended_earlier = *time;
                    }
                    _ => {}
                }
            }
        }
        self.update_bounds(now);
        self.defer_timers();
        self.run_steps(store, now, Occasion::Chunk)?;
        (self.has_due_timers, self.clock) = (true, now.wall);
        Ok(self)
    }

    /// Time that has changed no state needs no record.
    pub(super) fn flush_holds(&mut self, log: &mut StateLog) -> Result<(), BoxError> {
        let must_write = self.has_stale_holds || (self.has_ended && self.drains);
        if log.changes.is_empty() && !must_write {
            return Ok(());
        }
        self.has_stale_holds = false;
        let mut holds = Holds::new();
        for (step, outlet) in self.stage().steps.iter().zip(&self.outlets) {
            let times = [
                ("", outlet.mark.watermark),
                (HISTORY, outlet.history_start),
                (ENDED, outlet.ended),
            ];
            for (ending, time) in times {
                if is_held(step) && Time::MIN < time && time < Time::MAX {
                    holds.push((format!("{}{ending}", step.node.name), time));
                }
            }
        }
        if holds != self.holds {
            let value = postcard::to_vec(&holds)?;
            log.write(HOLDS_KEY, (!holds.is_empty()).then_some(&value[..]))?;
            self.holds = holds;
        }
        Ok(())
    }
}
