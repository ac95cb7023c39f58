//! Gives the steps of a task that opens the watermarks that they had at its last commit.
//!
//! These follow from the task's watermark, except behind a step whose timers were cut short. So a
//! commit stores the watermark that each such step has handed on.
//!
//! That is missing after a change of the number of tasks. Such a step then hands on the time of the
//! oldest result that it has yet to give.

use highwater_streams_plan::state_log::HOLDS_KEY;

use super::{Occasion, Opening, StateLog, Task};
use crate::error::{Error, Result};
use crate::{BoxError, Time};

/// The names of the steps that were cut short, each with the watermark of the steps after it.
pub(super) type Holds = Vec<(String, Time)>;

impl Task {
    /// Runs a pass in which nothing fires, so that no event meets a step without its watermark.
    pub(super) fn resume(mut self, Opening { store, now, .. }: Opening<'_>) -> Result<Self> {
        if self.fill.is_none()
            && let Some(stored) = store.get(HOLDS_KEY)?
        {
            self.holds = postcard::from_bytes(&stored).map_err(|error| {
                let stage = &self.stage().name;
                Error::Incompatible(format!(
                    "the watermarks of the steps of stage `{stage}` cannot be read: {error}"
                ))
            })?;
        }
        for (name, watermark) in &self.holds {
            let mut steps = self.stage().steps.iter();
            if let Some(index) = steps.position(|it| it.node.is_keyed && it.node.name == *name) {
                // A tool may have set time back.
                self.outlets[index].watermark = self.watermark.min(*watermark);
            }
        }
        self.busy_step = usize::MAX;
        self.run_steps(store, now, Occasion::Chunk)?;
        (self.has_due_timers, self.clock) = (true, now.wall);
        Ok(self)
    }

    /// While the task fills, the holds of the other steps stay.
    pub(super) fn flush_holds(&mut self, log: &mut StateLog) -> Result<(), BoxError> {
        if self.fill.is_some() || !self.stage().time_matters() {
            return Ok(());
        }
        let mut holds = Holds::new();
        for open in self.steps.iter().filter(|open| open.is_cut_short) {
            let watermark = self.outlets[open.index].watermark;
            if Time::MIN < watermark && watermark < Time::MAX {
                holds.push((self.stage().steps[open.index].node.name.clone(), watermark));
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
