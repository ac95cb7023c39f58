//! What an operator should know about a task, for the log and for `app describe`.

use std::time::Duration;

use highwater_streams_plan::topics;

use crate::runtime::session::Session;
use crate::task::{Counts, Task, TaskId};
use crate::time::Now;

/// A step that takes longer for an event is named in the task's report, for this long.
const SLOW_EVENT: Duration = Duration::from_millis(10);
const SLOW_NOTE_LASTS: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Notes {
    /// A sentence about a slow step, and when that was measured.
    slow: Option<(String, Duration)>,
}

impl Notes {
    pub(super) fn current(
        &self,
        session: &Session,
        id: TaskId,
        task: &Task,
        now: Now,
    ) -> Vec<String> {
        let advice = task.advice(now);
        if let Some(advice) = advice.as_ref().filter(|advice| advice.is_urgent) {
            let subject = format!("time of stage {}", id.stage);
            session.instance.warn(&subject, &advice.text);
        }
        let slow = self.slow.iter();
        let slow = slow.filter(|(_, at)| now.elapsed < *at + SLOW_NOTE_LASTS);
        let notes = slow.map(|(note, _)| note).cloned();
        notes.chain(advice.map(|advice| advice.text)).collect()
    }

    /// Remembers and logs what an operator should know of a commit.
    pub(super) fn take(&mut self, session: &Session, id: TaskId, counts: &Counts) {
        let instance = &session.instance;
        let steps = &session.plan().stages[id.stage].steps;
        let each = counts
            .steps
            .iter()
            .zip(steps)
            .filter_map(|((events, time), step)| {
                Some((
                    time.checked_div((*events).try_into().ok()?)?,
                    &step.node.name,
                ))
            });
        if let Some((time, step)) = each.max().filter(|(time, _)| *time >= SLOW_EVENT) {
            let note = format!(
                "operator `{step}` takes {} ms for an event",
                time.as_millis()
            );
            self.slow = Some((note, instance.now().elapsed));
        }
        if counts.stragglers > 0 {
            let stage = &session.plan().stages[id.stage].name;
            let message = format_args!(
                "stage `{stage}` got events after it had passed their place in the order, so its \
                 results may differ from those of a rerun. If producers lag behind each other by \
                 more than a second, set `Topic::max_delay`"
            );
            instance.warn(&format!("stragglers of stage {}", id.stage), message);
        }
        if let Some(note) = &counts.left_out {
            instance.warn("left out", note);
        }
        for (step, (topic, reason)) in &counts.set_aside {
            let subject = format!("operator `{step}` sends records to {topic}");
            let advice = if *topic == topics::late(&instance.settings.name) {
                ". `Topic::disorder` allows for out-of-order events, and `max_delay` for pauses"
            } else {
                ""
            };
            instance.warn(&subject, format_args!("{subject}: {reason:?}{advice}"));
        }
    }
}
