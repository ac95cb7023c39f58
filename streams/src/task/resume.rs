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
use crate::time::Provisional;
use crate::topology::PlannedStep;
use crate::{BoxError, Time};

/// The names of the steps with state, each with the watermark of the steps after it. A step that
/// keeps a history has a second entry with the start of that, under its name and [`HISTORY`].
pub(super) type Holds = Vec<(String, Time)>;

const HISTORY: &str = "/history";
/// The task's own [`Provisional`] watermark.
const PROVISIONAL_KEY: &[u8] = b"/provisional";

fn is_held(step: &PlannedStep) -> bool {
    step.node.is_keyed && step.needs.time
}

impl Task {
    /// Runs a pass in which nothing fires, so that no event meets a step without its watermark.
    pub(super) fn resume(mut self, Opening { store, now, .. }: Opening<'_>) -> Result<Self> {
        if self.fill.is_none() {
            let stored = store.read(HOLDS_KEY, |bytes| Ok(postcard::from_bytes(bytes)?))?;
            self.holds = stored.unwrap_or_default();
            let parse = |bytes: &[u8]| Ok(postcard::from_bytes::<Provisional>(bytes)?);
            let stored = store.read(PROVISIONAL_KEY, parse)?;
            if let Some(own) = stored.filter(|it| it.run == self.effects.plan.run) {
                self.watermark = self.watermark.max(own.watermark);
            }
        }
        let steps = &self.effects.plan.stages[self.id.stage].steps;
        for (step, outlet) in steps.iter().zip(&mut self.outlets) {
            for (name, time) in self.holds.iter().filter(|_| is_held(step)) {
                // A tool may have set time back.
                let time = self.reached.min(*time);
                match name.strip_prefix(&step.node.name) {
                    Some("") => (outlet.watermark, outlet.reached) = (time, time),
                    Some(HISTORY) => outlet.history_start = time,
                    _ => {}
                }
            }
        }
        self.defer_timers();
        self.run_steps(store, now, Occasion::Chunk)?;
        (self.has_due_timers, self.clock) = (true, now.wall);
        Ok(self)
    }

    /// Lets a task that opens again in its run give no result behind the watermark that it had.
    pub(super) fn flush_provisional(&mut self, log: &mut StateLog) -> Result<(), BoxError> {
        if self.watermark <= self.reached.max(self.stored_provisional) {
            return Ok(());
        }
        self.stored_provisional = self.watermark;
        let (run, watermark) = (self.effects.plan.run, self.watermark);
        let value = postcard::to_stdvec(&Provisional { run, watermark })?;
        log.write(PROVISIONAL_KEY, Some(&value))
    }

    /// Time that has changed no state needs no record. While the task fills, the holds stay.
    pub(super) fn flush_holds(&mut self, log: &mut StateLog) -> Result<(), BoxError> {
        let is_set_back = self.holds.iter().any(|(_, hold)| *hold > self.reached);
        if self.fill.is_some() || (log.changes.is_empty() && !is_set_back) {
            return Ok(());
        }
        let mut holds = Holds::new();
        for (step, outlet) in self.stage().steps.iter().zip(&self.outlets) {
            let handed_on = match outlet.watermark {
                Time::MAX => Time::MAX,
                watermark => watermark.min(outlet.reached),
            };
            for (ending, time) in [("", handed_on), (HISTORY, outlet.history_start)] {
                if is_held(step) && Time::MIN < time && time < Time::MAX {
                    holds.push((format!("{}{ending}", step.node.name), time));
                }
            }
        }
        if holds != self.holds {
            let value = postcard::to_stdvec(&holds)?;
            log.write(HOLDS_KEY, (!holds.is_empty()).then_some(&value[..]))?;
            self.holds = holds;
        }
        Ok(())
    }
}
