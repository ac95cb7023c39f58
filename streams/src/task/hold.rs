//! Tells what holds a task's watermark back, and what would release it.

use std::time::Duration;

use highwater_streams_plan::{Hold, HoldReason};

use super::{Input, Task};
use crate::Time;
use crate::time::{Now, Wait};

/// A watermark that has stood still for this long is worth a warning.
const STILL_FOR: Duration = Duration::from_secs(10);

/// A sentence for `app describe`.
pub(crate) struct Advice {
    pub(crate) text: String,
    /// No result comes until an event arrives or the program changes.
    pub(crate) is_urgent: bool,
}

impl Task {
    /// The input with the lowest watermark, if a step or another app depends on that.
    fn slowest_input(&self) -> Option<&Input> {
        let counting = self.inputs.iter().filter(|input| input.counts);
        counting.min_by_key(|input| (!input.is_awaited(), input.timing.watermark()))
    }

    pub(crate) fn held_by(&self, now: Now) -> Option<Hold> {
        let slowest = self.slowest_input()?;
        self.stage().time_matters().then(|| Hold {
            topic: slowest.topic.to_string(),
            partition: self.id.partition,
            since_ms: self.watermark_rose_at.as_millis(),
            reason: match slowest.has_head() || slowest.has_ended() {
                true => HoldReason::Oldest,
                false => slowest.timing.hold_reason(now),
            },
        })
    }

    /// For the end of `catch_up`: names an empty partition that keeps all windows open.
    pub(crate) fn advice_at_end(&mut self) -> Option<String> {
        if std::mem::replace(&mut self.has_advised_at_end, true) || self.drains {
            return None;
        }
        let is_empty = |input: &&Input| {
            let has_no_time = input.timing.watermark() == Time::MIN && input.position == 0;
            has_no_time && !input.is_moved() && self.stage().steps[input.step].needs.time
        };
        let input = self.inputs.iter().find(is_empty)?;
        Some(format!(
            "{}/{} has had no event, and a later run may find old ones there. So no window that \
             depends on its time has closed. `Topic::idle_after` lets time go on without it",
            input.topic, self.id.partition
        ))
    }

    pub(crate) fn advice(&self, now: Now) -> Option<Advice> {
        let input = self.slowest_input().filter(|input| !input.has_head())?;
        let wait = input.timing.wait(now)?;
        let place = format!("{}/{}", input.topic, self.id.partition);
        let is_still = self.watermark_rose_at + STILL_FOR <= now.wall;
        let time_matters = self.stage().time_matters();
        let text = match wait {
            Wait::Delay(distance) if time_matters => format!(
                "{place} is quiet, so its time follows the clock {} s behind, in case events are \
                 delayed. `Topic::max_delay` sets that distance",
                distance.as_secs()
            ),
            Wait::Lead(lead) if time_matters => format!(
                "the events of {place} are {} s ahead of the clock, so they do not move time. \
                 Correct the clocks, or raise `Topic::max_lead`",
                lead.as_secs()
            ),
            Wait::Delay(_) | Wait::Lead(_) => return None,
            _ if !self.stage().carries_time() || !(time_matters || is_still) => return None,
            Wait::FirstEvent => format!(
                "{place} has had no event, and time waits in case it gets old ones. \
                 `Topic::idle_after` lets it go on"
            ),
            Wait::MoreHistory => format!(
                "{place} has had only old events lately, and time waits in case it gets more. \
                 `Topic::idle_after` lets the other partitions go on, and `App::run_to_end` closes \
                 all windows. If the events are live and take minutes, set `Topic::max_delay`"
            ),
            Wait::Writers if !is_still => return None,
            Wait::Writers => format!(
                "{place} has the watermark of the app {}, which stands still: see `highwater app \
                 describe` for it. With `Topic::ignore_writers` the events alone move time",
                self.effects.plan.writers[&*input.topic].join(", ")
            ),
        };
        Some(Advice {
            text,
            is_urgent: match wait {
                Wait::Delay(_) => false,
                Wait::Lead(_) => true,
                _ => time_matters && is_still,
            },
        })
    }
}
