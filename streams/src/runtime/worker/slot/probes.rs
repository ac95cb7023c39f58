//! Asks leaders where a task's partitions end, for its lag and its time.

use std::sync::Arc;
use std::time::Duration;

use super::super::lookup::{self, Ends, Lookup};
use super::{Phase, Slot};
use crate::error::Result;
use crate::runtime::{Until, loads};
use crate::task::Input;
use crate::time::{Now, TopicTime};

/// How often leaders are asked for their ends where a step depends on time or order, where only
/// other apps do, and otherwise.
const TIME_PROBE_INTERVAL: Duration = Duration::from_millis(250);
const PUBLISHED_PROBE_INTERVAL: Duration = Duration::from_secs(1);
const LAG_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The client retries by itself, so an answer that took this long indicates an outage.
const SLOW_PROBE: Duration = Duration::from_secs(1);

impl Slot {
    pub(super) fn probe(&mut self, now: Now) {
        let instance = &self.session.instance;
        // In a bounded run the clock must not move time.
        let stage = &self.session.plan().stages[self.id.stage];
        let moves_time =
            instance.until == Until::Stopped && (stage.carries_time() || stage.order_matters());
        let interval = if stage.time_matters() || stage.order_matters() {
            TIME_PROBE_INTERVAL
        } else {
            PUBLISHED_PROBE_INTERVAL
        };
        if let Some(answer) = self.probe.as_mut().and_then(Lookup::answer) {
            self.probe = None;
            if let (Phase::Running(_), Ok(ends)) = (&self.phase, &answer) {
                self.input_ends.clone_from(&ends.high_watermarks);
                // A copy that is cut off cannot know that another has taken the task.
                self.store.set_lag(Duration::ZERO);
            } else if let Ok(ends) = &answer {
                let end = ends.high_watermarks.first().copied().unwrap_or(0);
                self.following.aim_at(end, ends.asked.elapsed);
            }
            match answer {
                Ok(ends) if moves_time => self.confirm(ends),
                Ok(ends) => self.ends = ends.high_watermarks,
                Err(error) => {
                    self.ends.clear();
                    instance.warn("brokers", format_args!("{error}. The app waits"));
                }
            }
        }
        if self.probe.is_none() && now.elapsed >= self.next_probe {
            let is_urgent = moves_time
                && self
                    .running()
                    .is_some_and(|(task, _)| !task.inputs.iter().all(Input::is_moved));
            self.next_probe = now.elapsed
                + if is_urgent {
                    interval
                } else {
                    LAG_PROBE_INTERVAL
                };
            self.probe = Some(Lookup::spawn(lookup::ends(
                Arc::clone(&self.session),
                self.topics(),
                self.id.partition,
            )));
            if matches!(self.phase, Phase::Restoring { .. }) && self.input_probe.is_none() {
                let (session, inputs) =
                    (Arc::clone(&self.session), self.session.topics_of(self.id));
                let asking = lookup::ends(session, inputs, self.id.partition);
                self.input_probe = Some(Lookup::spawn(asking));
            }
        }
        if let Some(answer) = self.input_probe.as_mut().and_then(Lookup::answer) {
            self.input_probe = None;
            if let Ok(ends) = answer {
                self.input_ends = ends.high_watermarks;
            }
        }
    }

    /// Tells the repartition topics of `load_first` tables where their loads end.
    pub(super) fn probe_loads(&mut self) -> Result<()> {
        let Phase::Running(task) = &mut self.phase else {
            return Ok(());
        };
        let waiting = task.inputs.iter_mut().filter(|it| it.awaits_load_end());
        let Some(probe) = &mut self.load_probe else {
            let topics: Vec<_> = waiting.map(|input| Arc::clone(&input.topic)).collect();
            if !topics.is_empty() {
                let asking = loads::ends(Arc::clone(&self.session), topics, self.id.partition);
                self.load_probe = Some(Lookup::spawn(asking));
            }
            return Ok(());
        };
        if let Some(ends) = probe.answer() {
            self.load_probe = None;
            for (input, end) in waiting.zip(ends?) {
                input.end_load_at(end);
            }
        }
        Ok(())
    }

    /// Tells the inputs where their partitions end. Any first answer may follow an outage.
    fn confirm(&mut self, ends: Ends) {
        let was_away =
            self.ends.is_empty() || ends.answered.elapsed > ends.asked.elapsed + SLOW_PROBE;
        if let Phase::Running(task) = &mut self.phase {
            let board = self.session.instance.board();
            for (input, end) in task.inputs.iter_mut().zip(&ends.high_watermarks) {
                if was_away {
                    input.leader_was_away(ends.answered);
                }
                let topic = board.topic_times.get(&input.topic).copied();
                input.confirm_end(*end, ends.asked, topic.unwrap_or(TopicTime::UNKNOWN));
            }
        }
        self.ends = ends.high_watermarks;
    }
}
