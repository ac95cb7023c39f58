//! A task: the steps of one stage at one partition number. Batches go in, and commits come out.
//!
//! The task gathers records into a chunk, always from the input whose next event is oldest, and
//! runs each step once over the whole chunk. A chunk ends before an event that is behind the
//! watermark, so which events are late does not depend on how records were batched.
//!
//! There is no undo. To roll back, the owner drops the task and opens it again at the last commit.
//! A chunk also ends after a record that has caused a rollback, so that a commit gets past that
//! record before the next one can panic.

mod chunk;
mod effects;
mod input;
mod outbox;
mod progress;
mod step;

use std::sync::Arc;

use highwater_streams_plan::Hold;

use self::chunk::Arrival;
pub(crate) use self::chunk::{Event, Events, Origin, Side, interleave};
use self::effects::Effects;
pub(crate) use self::effects::{Counts, Quarantine, Tolerance};
pub(crate) use self::input::{Decoded, Input, NULL_VALUE, Source, check_state_key, read_records};
use self::outbox::Outbox;
pub(crate) use self::outbox::{Batch, Limits, StateLog, TopicWriter};
pub(crate) use self::progress::Progress;
use self::step::Outlet;
pub(crate) use self::step::{Announce, Occasion, Pass, Setup, Step};
use crate::Time;
use crate::error::{Error, Result, catch_panic};
use crate::state::{Change, Persist, Store};
use crate::time::{Bounds, Now};
use crate::topology::{Plan, Work};

/// The size that a batch may have when it is decompressed.
pub(crate) const MAX_BATCH_BYTES: usize = 256 << 20;
const CHUNK_RECORDS: usize = 1024;
/// Limits the output of a pass when many windows close together.
const TIMERS_PER_PASS: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskId {
    pub(crate) stage: usize,
    pub(crate) partition: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Worked {
    Nothing,
    Something,
    /// A record made a step panic. The task must be opened again, with its quarantine.
    Poisoned,
}

/// What a task adds to a transaction.
pub(crate) struct Commit {
    pub(crate) output: Vec<Batch>,
    pub(crate) state: Vec<Batch>,
    /// The records of `state`, for the store once they are committed.
    pub(crate) changes: Vec<Change>,
    pub(crate) progress: Vec<(Arc<str>, Progress)>,
    pub(crate) counts: Counts,
}

struct OpenStep {
    index: usize,
    step: Box<dyn Step>,
    watermark: Time,
}

pub(crate) struct Task {
    id: TaskId,
    pub(crate) inputs: Vec<Input>,
    steps: Vec<OpenStep>,
    /// One for each step of the stage, sources included.
    outlets: Vec<Outlet>,
    arrivals: Vec<Arrival>,
    effects: Effects,
    /// Never falls. The end of a bounded run is not recorded here, so a later run can continue.
    watermark: Time,
    watermark_rose_at: Time,
    /// Timers may be due. They fire before any further record is read.
    has_due_timers: bool,
    /// The steps have seen the end of time.
    has_ended: bool,
    is_stopping: bool,
    /// The inputs' own progress in the last commit.
    sealed: Vec<Progress>,
}

impl Task {
    /// `progress` has an entry for each of `Stage::topics_of`.
    pub(crate) fn open(
        plan: &Arc<Plan>,
        id: TaskId,
        store: &Store,
        progress: &[Progress],
        quarantine: Quarantine,
        now: Now,
    ) -> Result<Self> {
        let (mut inputs, mut steps, mut outlets) = (Vec::new(), Vec::new(), Vec::new());
        for (index, planned) in plan.stages[id.stage].steps.iter().enumerate() {
            let setup = Setup::new(planned, store);
            match &planned.node.work {
                Work::Read(_) if id.partition >= planned.partitions => {}
                Work::Read(reading) => inputs.push(Input::open(
                    plan,
                    index,
                    reading,
                    &setup,
                    progress[inputs.len()],
                    now,
                )?),
                Work::Step(build) => steps.push(OpenStep {
                    index,
                    step: build(&setup)?,
                    watermark: Time::MIN,
                }),
            }
            let events = planned.last_readers.iter().map(|_| None).collect();
            outlets.push(Outlet {
                events,
                watermark: Time::MIN,
                is_idle: false,
            });
        }
        let watermarks = progress.iter().map(|progress| progress.task_watermark);
        Ok(Self {
            id,
            inputs,
            steps,
            outlets,
            arrivals: Vec::new(),
            effects: Effects {
                plan: Arc::clone(plan),
                partition: id.partition,
                outbox: Outbox::default(),
                counts: Counts::default(),
                quarantine,
            },
            watermark: watermarks.max().unwrap_or(Time::MIN),
            watermark_rose_at: now.wall,
            has_due_timers: true,
            has_ended: false,
            is_stopping: false,
            sealed: Vec::new(),
        })
    }

    pub(crate) fn take_quarantine(&mut self) -> Quarantine {
        std::mem::take(&mut self.effects.quarantine)
    }

    /// Makes the next commit tell later stages to wait for this task. Records may pile up before it
    /// runs again, so it must not count as idle.
    pub(crate) fn prepare_to_stop(&mut self) {
        self.is_stopping = true;
    }

    /// Whether a rollback would repeat the way to a record that has already caused one.
    pub(crate) fn has_skipped_poison(&self) -> bool {
        let mut places = self.effects.quarantine.panics.keys();
        places.any(|(input, offset)| *offset < self.inputs[*input].position)
    }

    /// Processes one chunk.
    pub(crate) fn work(&mut self, store: &Store, now: Now) -> Result<Worked> {
        if !self.has_due_timers {
            let before = (self.watermark, self.has_ended);
            let consumed = self.gather(now)?;
            self.has_ended = self.inputs.iter().all(Input::has_ended);
            if consumed == 0 && before == (self.watermark, self.has_ended) {
                return Ok(Worked::Nothing);
            }
        }
        self.run_steps(store, now, Occasion::Chunk)
    }

    /// Fills the chunk, and returns the number of records that it consumed.
    fn gather(&mut self, now: Now) -> Result<usize> {
        let known_to_steps = self.watermark;
        let (mut consumed, mut has_skipped_poison) = (0, false);
        loop {
            let next = self.oldest_input(now)?;
            let watermark = self.bounds(now).watermark();
            if watermark > self.watermark {
                (self.watermark, self.watermark_rose_at) = (watermark, now.wall);
            }
            let Some((time, input)) = next else {
                return Ok(consumed);
            };
            let may_be_late = time < self.watermark && known_to_steps < self.watermark;
            if may_be_late || has_skipped_poison || consumed == CHUNK_RECORDS {
                return Ok(consumed);
            }
            has_skipped_poison = self.consume(input, now)?;
            consumed += 1;
        }
    }

    /// A table goes before a stream with the same time.
    fn oldest_input(&mut self, now: Now) -> Result<Option<(Time, usize)>> {
        let mut oldest = None;
        for (index, input) in self.inputs.iter_mut().enumerate() {
            if let Some(time) = input.peek(now)? {
                let rank = (time, !input.is_table, index);
                oldest = Some(oldest.map_or(rank, |oldest| rank.min(oldest)));
            } else if input.is_awaited() {
                return Ok(None);
            }
        }
        Ok(oldest.map(|(time, _, index)| (time, index)))
    }

    /// A table can hold time back, but cannot move it beyond the streams that it is joined with.
    fn bounds(&self, now: Now) -> Bounds {
        let has_stream = self.inputs.iter().any(|input| !input.is_table);
        self.inputs.iter().fold(Bounds::NONE, |all, input| {
            let mut bounds = input.bounds(now);
            if input.is_table && has_stream {
                bounds.reach = Time::MIN;
            }
            all.and(bounds)
        })
    }

    /// Returns whether the record is one that made a step panic.
    fn consume(&mut self, index: usize, now: Now) -> Result<bool> {
        let input = &mut self.inputs[index];
        let (record, decoded) = input.pop();
        self.effects.counts.records += u64::from(!input.is_moved());
        let panic = self
            .effects
            .quarantine
            .panics
            .get(&(index, record.offset.0));
        if let Some((step, cause)) = panic.cloned() {
            self.effects.dead(&step, input, &record, &cause, now.wall)?;
            return Ok(true);
        }
        match decoded {
            Decoded::Unreadable(cause) => self
                .effects
                .dead("read", input, &record, &cause, now.wall)?,
            Decoded::Skipped => {}
            Decoded::Mark { sender, mark } => {
                input.observe_mark(sender, mark);
                if mark.is_idle {
                    let watermark = self.bounds(now).unlimited();
                    let sent_at = Time::from_millis(record.timestamp_ms);
                    self.inputs[index].allow(sender, watermark, sent_at, now);
                }
            }
            Decoded::Event(time) => {
                input.observe_event(&record, time, now);
                input.source.accept(time, Origin(self.arrivals.len()));
                self.arrivals.push(Arrival {
                    input: index,
                    record,
                    watermark: self.watermark,
                });
            }
        }
        Ok(false)
    }

    /// Puts the chunk and the task's watermark into the outlets of the sources.
    fn fill_sources(&mut self, now: Now) {
        let watermark = if self.has_ended {
            Time::MAX
        } else {
            self.watermark
        };
        let is_idle = self.bounds(now).is_idle() && !self.is_stopping;
        let planned = &self.effects.plan.stages[self.id.stage].steps;
        for (outlet, step) in self.outlets.iter_mut().zip(planned) {
            if step.node.reading().is_some() {
                (outlet.watermark, outlet.is_idle) = (watermark, is_idle);
            }
        }
        for input in &mut self.inputs {
            match self.outlets[input.step].events.first_mut() {
                Some(outlet) => *outlet = input.source.take(outlet.take()),
                None => drop(input.source.take(None)),
            }
        }
    }

    fn run_steps(&mut self, store: &Store, now: Now, occasion: Occasion) -> Result<Worked> {
        self.fill_sources(now);
        self.has_due_timers = false;
        let plan = Arc::clone(&self.effects.plan);
        let planned = &plan.stages[self.id.stage].steps;
        for open in &mut self.steps {
            let node = &planned[open.index].node;
            let sources = || node.inputs.iter().map(|edge| &self.outlets[edge.from.node]);
            let watermark = sources()
                .map(|source| source.watermark)
                .min()
                .unwrap_or(Time::MIN);
            let mut pass = Pass {
                store,
                now,
                occasion,
                before: std::mem::replace(&mut open.watermark, watermark),
                watermark,
                is_idle: sources().all(|source| source.is_idle),
                origin: Origin::NONE,
                forward: watermark,
                timers_left: TIMERS_PER_PASS,
                index: open.index,
                steps: planned,
                outlets: &mut self.outlets,
                inputs: &self.inputs,
                arrivals: &self.arrivals,
                effects: &mut self.effects,
            };
            match catch_panic(|| open.step.run(&mut pass)) {
                Ok(result) => result?,
                Err(cause) => {
                    let Some(arrival) = self.arrivals.get(pass.origin.0) else {
                        return Err(Error::step(&node.name, cause));
                    };
                    let place = (arrival.input, arrival.record.offset.0);
                    self.effects
                        .quarantine
                        .panics
                        .insert(place, (node.name.clone(), cause));
                    return Ok(Worked::Poisoned);
                }
            }
            if pass.timers_left == 0 {
                pass.hold();
                self.has_due_timers = true;
            }
            let (forward, is_idle) = (pass.forward, pass.is_idle);
            let outlet = &mut self.outlets[open.index];
            (outlet.watermark, outlet.is_idle) = (outlet.watermark.max(forward), is_idle);
        }
        self.arrivals.clear();
        Ok(Worked::Something)
    }

    /// Takes out everything since the last commit, or `None` if there is nothing to commit. Work
    /// may continue at once, but [`Task::committed`] must come before the next call.
    pub(crate) fn seal(
        &mut self,
        store: &Store,
        now: Now,
        mut announce: Announce,
    ) -> Result<Option<Commit>> {
        if announce == Announce::ChangesAndIdleness {
            if self.inputs.iter().all(Input::is_confirmed) {
                self.inputs.iter_mut().for_each(Input::await_confirmation);
            } else {
                announce = Announce::Changes;
            }
        }
        self.run_steps(store, now, Occasion::Commit(announce))?;
        let (mut state, mut changes) = (Vec::new(), Vec::new());
        if let Some(topic) = self.effects.plan.state_topic(self.id.stage) {
            let mut log = StateLog {
                writer: TopicWriter::new(&self.effects.plan, &topic),
                partition: self.id.partition,
                time: now.wall,
                changes,
            };
            for cache in self.caches() {
                cache.flush(&mut log)?;
            }
            for input in &mut self.inputs {
                input
                    .flush(&mut log)
                    .map_err(|error| Error::step("read", error))?;
            }
            (state, changes) = (log.writer.take(), log.changes);
        }
        let output = self.effects.outbox.take();
        // A watermark that has only followed the clock, without any effect, needs no commit.
        let own: Vec<_> = self
            .inputs
            .iter()
            .map(|input| input.progress(Time::MIN))
            .collect();
        if output.is_empty() && state.is_empty() && own == self.sealed {
            return Ok(None);
        }
        self.sealed = own;
        let progress = |input: &Input| (Arc::clone(&input.topic), input.progress(self.watermark));
        Ok(Some(Commit {
            output,
            state,
            changes,
            progress: self.inputs.iter().map(progress).collect(),
            counts: std::mem::take(&mut self.effects.counts),
        }))
    }

    /// The store has applied the last commit. With `evict` the caches shrink.
    pub(crate) fn committed(&mut self, evict: bool) {
        self.caches().for_each(|cache| cache.committed(evict));
        for (index, (input, sealed)) in self.inputs.iter().zip(&self.sealed).enumerate() {
            let quarantine = &mut self.effects.quarantine;
            quarantine.committed(index, &input.topic, sealed.offset);
        }
    }

    fn caches(&mut self) -> impl Iterator<Item = &mut dyn Persist> {
        self.steps.iter_mut().flat_map(|open| open.step.caches())
    }

    pub(crate) fn cached_bytes(&mut self) -> usize {
        self.caches().map(|cache| cache.bytes()).sum()
    }

    pub(crate) fn uncommitted_bytes(&mut self) -> usize {
        self.effects.outbox.bytes()
            + self
                .caches()
                .map(|cache| cache.changed_bytes())
                .sum::<usize>()
    }

    /// Right after [`Task::seal`]: whether that was the last commit of a bounded run.
    pub(crate) fn is_finished(&self) -> bool {
        self.has_ended && !self.has_due_timers
    }

    pub(crate) fn watermark(&self) -> Option<Time> {
        Some(self.watermark).filter(|watermark| *watermark > Time::MIN)
    }

    pub(crate) fn held_by(&self, now: Now) -> Option<Hold> {
        let stage = &self.effects.plan.stages[self.id.stage];
        let bounds = self.bounds(now);
        let slowest = self
            .inputs
            .iter()
            .min_by_key(|input| (!input.is_awaited(), input.bounds(now).hold_on(bounds)))?;
        stage.time_matters().then(|| Hold {
            topic: slowest.topic.to_string(),
            partition: self.id.partition,
            since_ms: self.watermark_rose_at.as_millis(),
            reason: slowest.hold_reason(bounds, now),
        })
    }
}
