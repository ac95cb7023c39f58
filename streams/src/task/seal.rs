//! Takes out what a task has done since its last commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_streams_plan::state_log::WATERMARK_KEY;

use super::sorter::Sources;
use super::timing::Timing;
use super::{Announce, Batch, Counts, Input, Occasion, Progress, StateLog, Task, TopicWriter};
use crate::Time;
use crate::error::{Error, Result};
use crate::state::{Store, Update};
use crate::time::{Now, Published};

/// What a task adds to a transaction.
pub(crate) struct Commit {
    pub(crate) output: Vec<Batch>,
    pub(crate) state: Vec<Batch>,
    /// The records of `state`, for the store once they are committed.
    pub(crate) changes: Vec<Update>,
    pub(crate) progress: Vec<(Arc<str>, Progress)>,
    /// The bounds at each output, for the apps that read it.
    pub(crate) watermarks: BTreeMap<Arc<str>, Published>,
    /// Those of these outputs that get records.
    pub(crate) written: Vec<Arc<str>>,
    pub(crate) counts: Counts,
}

impl Commit {
    pub(crate) fn bytes(&self) -> usize {
        let batches = self.output.iter().chain(&self.state);
        batches.map(|batch| batch.records.batch_bytes()).sum()
    }
}

/// What the last commit had.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Sealed {
    /// Without the task's watermark. One that has only followed the clock needs no commit.
    pub(super) inputs: Vec<Progress>,
    /// The watermarks at the outputs in whole seconds, and how far the frontiers are beyond them.
    /// The last part is [`Published::has_lag`].
    outputs: Vec<(i64, i64, bool)>,
}

impl Task {
    /// The next pass fires no timers, and leaves those that are due to [`Task::work`].
    pub(crate) fn defer_timers(&mut self) {
        self.busy_step = usize::MAX;
    }

    /// Takes out everything since the last commit, or `None` if there is nothing to commit. Work
    /// may continue at once, but [`Task::committed`] must come before the next call.
    pub(crate) fn seal(
        &mut self,
        store: &Store,
        now: Now,
        mut announce: Announce,
    ) -> Result<Option<Commit>> {
        // This may be its last commit of a bounded run.
        if self.has_ended && announce == Announce::Nothing {
            announce = Announce::Changes;
        }
        if self.has_due_timers {
            // The owner does not call `work` while the store is congested.
            self.defer_timers();
        }
        self.advance_clock(now);
        self.run_steps(store, now, Occasion::Commit(announce))?;
        let (state, changes) = self.flush_state(now)?;
        let (output, watermarks) = (self.effects.outbox.take(), self.output_watermarks());
        let roughly = |it: &Published| {
            let watermark_ms = it.watermark.as_millis();
            let lead_ms = it.frontier.as_millis().saturating_sub(watermark_ms);
            (watermark_ms / 1000, lead_ms, it.has_lag)
        };
        let by_records = |input: &Input| Progress {
            reached: Time::MIN,
            ..input.progress(Time::MIN)
        };
        let sealed = Sealed {
            inputs: self.partitions().map(by_records).collect(),
            outputs: watermarks.values().map(roughly).collect(),
        };
        if output.is_empty() && state.is_empty() && sealed == self.sealed {
            return Ok(None);
        }
        self.sealed = sealed;
        self.effects.quarantine.seal();
        let progress = |input: &Input| (Arc::clone(&input.topic), input.progress(self.watermark));
        let is_written = |topic: &&Arc<str>| output.iter().any(|batch| batch.topic == **topic);
        Ok(Some(Commit {
            written: watermarks.keys().filter(is_written).cloned().collect(),
            output,
            state,
            changes,
            progress: self.partitions().map(progress).collect(),
            watermarks,
            counts: std::mem::take(&mut self.effects.counts),
        }))
    }

    fn flush_state(&mut self, now: Now) -> Result<(Vec<Batch>, Vec<Update>)> {
        let Some(topic) = self.effects.plan.state_topic(self.id.stage) else {
            return Ok(Default::default());
        };
        let mut log = StateLog {
            writer: TopicWriter::new(&self.effects.plan, &topic),
            partition: self.id.partition,
            time: now.wall,
            changes: Vec::new(),
        };
        for cache in self.caches() {
            cache.flush(&mut log)?;
        }
        let sources = Sources {
            inputs: &self.inputs,
            partition: self.id.partition,
        };
        for sorter in self.steps.iter_mut().filter_map(|open| open.step.sorter()) {
            sorter.flush(&mut log, &sources)?;
        }
        let unwritable = |error| Error::step("read", error);
        self.flush_holds(&mut log).map_err(unwritable)?;
        if !log.changes.is_empty() && self.stage().time_matters() {
            let text = self.watermark.as_millis().to_string();
            log.write(WATERMARK_KEY, Some(text.as_bytes()))
                .map_err(unwritable)?;
        }
        for input in &mut self.inputs {
            input.absorbed_bytes = 0;
            if let Timing::Moved(moved) = &mut input.timing {
                let flushed = moved.flush(&input.topic, &mut log);
                flushed.map_err(unwritable)?;
            }
        }
        Ok((log.writer.take(), log.changes))
    }

    fn output_watermarks(&self) -> BTreeMap<Arc<str>, Published> {
        let mut marks = BTreeMap::<_, Published>::new();
        for open in &self.steps {
            let Some(topic) = self.stage().steps[open.index].node.published_target() else {
                continue;
            };
            let mark = self.outlets[open.index].mark;
            let own = Published {
                watermark: mark.watermark,
                frontier: Time::from_millis(mark.frontier.time_ms),
                has_lag: self.has_lag && !self.has_ended,
            };
            let all = marks.entry(Arc::clone(topic)).or_insert(own);
            *all = all.lowest(own);
        }
        marks
    }
}
