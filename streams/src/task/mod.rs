//! A task: the steps of one stage at one partition number. Batches go in, and commits come out.
//!
//! The task gathers records into a chunk, and runs each step once over the whole chunk.
//!
//! There is no undo. To roll back, the owner drops the task and opens it again at the last commit.
//!
//! After an upgrade whose new steps need old records, the task opens to *fill* them: it reads its
//! inputs once more up to their committed offsets, and runs only the steps that lead to the new
//! ones. When that is committed, the owner opens it again.

mod chunk;
mod effects;
mod failures;
mod firing;
mod gather;
mod hold;
mod input;
mod outbox;
mod pass;
mod progress;
mod resume;
mod seal;
mod step;
mod timing;

use std::sync::Arc;

use highwater_streams_plan::state_log::WATERMARK_KEY;

use self::chunk::Arrival;
pub(crate) use self::chunk::{Event, Events, Origin, Side, interleave};
use self::effects::Effects;
pub(crate) use self::effects::{Counts, Quarantine, Tolerance};
pub(crate) use self::input::{Decoded, Input, NULL_VALUE, Source, check_state_key, read_records};
use self::outbox::Outbox;
pub(crate) use self::outbox::{Batch, Limits, StateLog, TopicWriter};
use self::pass::Outlet;
pub(crate) use self::pass::Pass;
pub(crate) use self::progress::Progress;
use self::resume::Holds;
pub(crate) use self::seal::Commit;
use self::seal::Sealed;
pub(crate) use self::step::{Announce, Jobs, Occasion, Setup, Step};
use crate::Time;
use crate::error::{Result, catch_panic};
use crate::host::Host;
use crate::metadata::Carried;
use crate::state::{Persist, Store};
use crate::time::Now;
use crate::topology::{Plan, Stage, Work};

/// The size that a batch may have when it is decompressed.
pub(crate) const MAX_BATCH_BYTES: usize = 256 << 20;
pub(crate) const CHUNK_RECORDS: usize = 1024;
/// A chunk is cut so that a step makes about this many events of it at most, but not below
/// [`MIN_CUT_RECORDS`].
const CHUNK_RESULTS: usize = 64 * CHUNK_RECORDS;
const MIN_CUT_RECORDS: usize = 16;
/// Limits the output of a pass when many windows close together.
const TIMERS_PER_RECORD: usize = 4;
/// A step that has loaded this much state in a pass leaves its further timers to the next.
const PASS_READ_BYTES: u64 = 4 << 20;
/// An entry that grows is measured only when it is written, so one in this many bytes of input is
/// taken to stay in the state.
const INPUT_PER_STATE_BYTE: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskId {
    pub(crate) stage: usize,
    pub(crate) partition: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Worked {
    Nothing,
    /// It has consumed this many records, or fired as many timers as that allows.
    Something(usize),
    /// A record made a step panic. The task must be opened again, with its quarantine.
    Poisoned,
}

/// What a task is opened with.
#[derive(Clone, Copy)]
pub(crate) struct Opening<'a> {
    pub(crate) plan: &'a Arc<Plan>,
    pub(crate) id: TaskId,
    pub(crate) store: &'a Store,
    /// An entry for each of `Stage::topics_of`.
    pub(crate) progress: &'a [Progress],
    pub(crate) host: &'a Arc<Host>,
    pub(crate) now: Now,
}

impl Opening<'_> {
    /// The oldest upgrade whose new steps the task has not filled.
    fn fill(&self) -> Option<u64> {
        let done = self.progress.iter().map(|progress| progress.epoch).min()?;
        let steps = self.plan.stages[self.id.stage].steps.iter();
        let epochs = steps.flat_map(|step| step.fills.keys().copied());
        epochs.filter(|epoch| *epoch > done).min()
    }

    /// The task's watermark at its last commit.
    fn watermark(&self, inputs: &[Input]) -> Result<Time> {
        let committed = self.progress.iter().map(|progress| progress.task_watermark);
        let committed = committed.max().unwrap_or(Time::MIN);
        // Where a tool has set the offsets of the program's own inputs, time begins again.
        let is_set = |input: &Input| !input.is_moved() && !input.opened_at.is_joining;
        if committed > Time::MIN || inputs.iter().all(is_set) {
            return Ok(committed);
        }
        let parse = |text: &[u8]| Ok(str::from_utf8(text)?.parse()?);
        let millis = self.store.read(WATERMARK_KEY, parse)?;
        Ok(millis.map_or(Time::MIN, Time::from_millis))
    }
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
    carried: Vec<Carried>,
    has_headers: bool,
    effects: Effects,
    host: Arc<Host>,
    /// The upgrade whose new steps it fills.
    fill: Option<u64>,
    /// See [`Pass::resumes_at`].
    resumes_at: Time,
    has_timed_stream: bool,
    /// A moved input is not in the order of time, so rows may pass events that look them up.
    reads_rows_ahead: bool,
    /// Never falls. In a bounded run it waits for no input that has ended, so that state does not
    /// pile up.
    watermark: Time,
    /// The watermark that is committed, and that a later run continues with. It waits for those
    /// inputs too, and is the same otherwise.
    reached: Time,
    /// The last provisional watermark that was written to the state log.
    stored_provisional: Time,
    watermark_rose_at: Time,
    /// Timers may be due. They fire before any further record is read.
    has_due_timers: bool,
    /// The last step that has due timers or enough calls. Those before it fire no timers, so that
    /// it gets no further events.
    busy_step: usize,
    /// Timers by the clock are due up to this. It stands still while timers are due, so that those
    /// which repeat cannot keep earlier steps and the inputs waiting.
    clock: Time,
    /// The most records, and a quarter of the timers, in one pass.
    chunk_records: usize,
    jobs: Jobs,
    /// [`Host::finished_jobs`] when the steps ran last.
    finished_jobs: u64,
    /// All inputs have ended. Unless it fills, the steps have seen the end of time.
    has_ended: bool,
    has_advised_at_end: bool,
    is_stopping: bool,
    sealed: Sealed,
    /// As the state log has them.
    holds: Holds,
}

impl Task {
    pub(crate) fn open(opening: Opening<'_>, quarantine: Quarantine) -> Result<Self> {
        let (Opening { plan, id, .. }, fill) = (opening, opening.fill());
        let planned_steps = &plan.stages[id.stage].steps;
        let (mut inputs, mut steps, mut outlets) = (Vec::new(), Vec::new(), Vec::new());
        for (index, planned) in planned_steps.iter().enumerate() {
            match &planned.node.work {
                Work::Read(_) if id.partition >= planned.partitions => {}
                Work::Read(reading) => {
                    let committed = opening.progress[inputs.len()];
                    inputs.push(Input::open(&opening, index, reading, committed)?);
                }
                Work::Step(_) if fill.is_some_and(|epoch| !planned.fills.contains_key(&epoch)) => {}
                Work::Step(build) => steps.push(OpenStep {
                    index,
                    step: build(&Setup::new(planned, opening.store))?,
                    watermark: Time::MIN,
                }),
            }
            let events = planned.last_readers.iter().map(|_| None).collect();
            outlets.push(Outlet {
                events,
                watermark: Time::MIN,
                complete_until: Time::MIN,
                is_idle: false,
                reached: Time::MIN,
                history_start: Time::MIN,
            });
        }
        let watermark = opening.watermark(&inputs)?;
        // A fill commits these again.
        (inputs.iter_mut()).for_each(|input| input.opened_at.task_watermark = watermark);
        let is_ordered = |input: &Input| planned_steps[input.step].needs.is_ordered();
        let start = if fill.is_some() { Time::MIN } else { watermark };
        let task = Self {
            id,
            steps,
            outlets,
            arrivals: Vec::new(),
            carried: Vec::new(),
            has_headers: false,
            effects: Effects {
                plan: Arc::clone(plan),
                partition: id.partition,
                is_filling: fill.is_some(),
                outbox: Outbox::default(),
                counts: Counts::default(),
                quarantine,
            },
            host: Arc::clone(opening.host),
            fill,
            resumes_at: fill.map_or(Time::MAX, |_| watermark),
            has_timed_stream: inputs.iter().any(|input| input.counts && !input.is_table),
            reads_rows_ahead: inputs.iter().any(|it| it.is_moved() && is_ordered(it)),
            watermark: start,
            reached: start,
            stored_provisional: Time::MIN,
            watermark_rose_at: opening.now.wall,
            has_due_timers: true,
            busy_step: 0,
            clock: Time::MIN,
            chunk_records: CHUNK_RECORDS,
            jobs: Jobs::None,
            finished_jobs: 0,
            has_ended: false,
            has_advised_at_end: false,
            is_stopping: false,
            sealed: Sealed::default(),
            holds: Holds::new(),
            inputs,
        };
        task.resume(opening)
    }

    fn stage(&self) -> &Stage {
        &self.effects.plan.stages[self.id.stage]
    }

    /// The upgrade whose new steps it fills. Once that is committed, it must be opened again.
    pub(crate) fn fill(&self) -> Option<u64> {
        self.fill
    }

    /// Lets a bounded run stop where `end_of` says for each topic.
    pub(crate) fn end_at(&mut self, end_of: impl Fn(&Arc<str>) -> Option<u64>) {
        for input in self.inputs.iter_mut().filter(|_| self.fill.is_none()) {
            if let Some(end) = end_of(&input.topic) {
                input.end_at(end);
            }
        }
    }

    /// Frees the steps, so that their memory is not needed twice while a successor opens.
    pub(crate) fn retire(&mut self) -> Quarantine {
        self.steps.clear();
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

    /// Processes one chunk of up to `most` records.
    pub(crate) fn work(&mut self, store: &Store, most: usize, now: Now) -> Result<Worked> {
        self.chunk_records = most;
        self.advance_clock(now);
        let mut consumed = 0;
        if !self.has_due_timers {
            let before = self.time();
            if self.jobs != Jobs::Enough {
                let (host, source) = (Arc::clone(&self.host), self.inputs[0].step);
                let entered = host.enter(self.id, source);
                let fan_outs = self.steps.iter().map(|open| open.step.fan_out());
                let room = CHUNK_RESULTS / fan_outs.fold(1, usize::max);
                consumed = self.gather(most.min(room.max(MIN_CUT_RECORDS)), now)?;
                self.effects.counts.ran(source, consumed, entered.elapsed());
            }
            self.has_ended = self.inputs.iter().all(Input::has_ended);
            let has_answers =
                self.jobs != Jobs::None && self.host.finished_jobs() != self.finished_jobs;
            if consumed == 0 && !has_answers && before == self.time() {
                return Ok(Worked::Nothing);
            }
        }
        Ok(match self.run_steps(store, now, Occasion::Chunk)? {
            false => Worked::Poisoned,
            true if self.has_due_timers => Worked::Something(most),
            true => Worked::Something(consumed),
        })
    }

    fn time(&self) -> (Time, Time, bool) {
        (self.watermark, self.reached, self.has_ended)
    }

    /// It stops with the input, or timers that repeat would keep a bounded run from its end.
    fn advance_clock(&mut self, now: Now) {
        if !self.has_due_timers && !self.has_ended {
            self.clock = now.wall;
        }
    }

    /// Puts the chunk and the task's watermark into the outlets of the sources.
    fn fill_sources(&mut self, now: Now) {
        let watermark = if self.has_ended && self.fill.is_none() {
            Time::MAX
        } else {
            self.watermark
        };
        let is_idle =
            self.lasting_bounds(now).is_idle() && !self.is_stopping && self.fill.is_none();
        let planned = &self.effects.plan.stages[self.id.stage].steps;
        for (outlet, step) in self.outlets.iter_mut().zip(planned) {
            if step.node.reading().is_some() {
                (outlet.watermark, outlet.is_idle) = (watermark, is_idle);
                outlet.reached = self.reached;
            }
        }
        for input in &mut self.inputs {
            match self.outlets[input.step].events.first_mut() {
                Some(outlet) => *outlet = input.source.take(outlet.take()),
                None => drop(input.source.take(None)),
            }
        }
    }

    /// See the module [`timing`]. Records may pile up while the task does not run.
    fn frontier(&self) -> Time {
        if self.is_stopping || self.fill.is_some() {
            return Time::MIN;
        }
        let steps = &self.stage().steps;
        let ordered = (self.inputs.iter()).filter(|input| steps[input.step].needs.is_ordered());
        ordered.map(Input::frontier).min().unwrap_or(Time::MAX)
    }

    /// The most timers that one step fires in a pass.
    fn timers_of_a_pass(&self) -> usize {
        self.chunk_records * TIMERS_PER_RECORD
    }

    /// Returns false if a record has made a step panic.
    fn run_steps(&mut self, store: &Store, now: Now, occasion: Occasion) -> Result<bool> {
        self.fill_sources(now);
        (self.has_due_timers, self.jobs) = (false, Jobs::None);
        self.finished_jobs = self.host.finished_jobs();
        let busy_step = std::mem::take(&mut self.busy_step);
        let timers = self.timers_of_a_pass();
        let (mut frontier, lookups_from) = (self.frontier(), self.lookups_from());
        let plan = Arc::clone(&self.effects.plan);
        let planned = &plan.stages[self.id.stage].steps;
        for open in &mut self.steps {
            let node = &planned[open.index].node;
            let sources = || node.inputs.iter().map(|edge| &self.outlets[edge.from.node]);
            let watermark = sources().map(|source| source.watermark).min();
            let watermark = watermark.unwrap_or(Time::MIN);
            let complete_until = sources().map(|it| it.complete_until.max(it.watermark));
            let entered = self.host.enter(self.id, open.index);
            let mut pass = Pass {
                store,
                now,
                clock: self.clock,
                occasion,
                before: std::mem::replace(&mut open.watermark, watermark),
                watermark,
                complete_until: complete_until.min().unwrap_or(Time::MIN),
                holds_from: if node.is_keyed { Time::MIN } else { Time::MAX },
                is_idle: sources().all(|source| source.is_idle),
                reached: sources().map(|it| it.reached).min().unwrap_or(Time::MIN),
                task_watermark: self.watermark,
                frontier,
                lookups_from,
                fill: self.fill.map(|epoch| planned[open.index].fills[&epoch]),
                resumes_at: self.resumes_at,
                jobs: Jobs::None,
                host: &self.host,
                origin: Origin::NONE,
                taken: 0,
                given: 0,
                has_headers: self.has_headers,
                carried: &mut self.carried,
                forward: watermark,
                timers_left: if open.index < busy_step { 0 } else { timers },
                read_limit: store.read_bytes() + PASS_READ_BYTES,
                is_cut_short: false,
                index: open.index,
                steps: planned,
                outlets: &mut self.outlets,
                inputs: &self.inputs,
                arrivals: &self.arrivals,
                effects: &mut self.effects,
            };
            match catch_panic(|| open.step.run(&mut pass)) {
                Ok(result) => result?,
                Err(cause) => return pass.blame(cause).map(|()| false),
            }
            if pass.has_fired_enough() {
                (self.busy_step, self.has_due_timers) = (open.index, true);
            } else if pass.jobs == Jobs::Enough {
                // The timers of earlier steps wait for an answer.
                (self.busy_step, self.has_due_timers) = (open.index, false);
            }
            (self.jobs, frontier) = (self.jobs.max(pass.jobs), pass.frontier);
            pass.finish(entered.elapsed());
        }
        self.end_chunk();
        Ok(true)
    }

    fn end_chunk(&mut self) {
        self.arrivals.clear();
        self.carried.clear();
        self.has_headers = false;
        // The last reader of an output takes its events, and may be a step that does not run.
        if self.fill.is_some() {
            let outputs = self.outlets.iter_mut().flat_map(|it| &mut it.events);
            outputs.for_each(|events| *events = None);
        }
    }

    /// The store has applied the last commit. For `evict` see [`Persist::committed`].
    pub(crate) fn committed(&mut self, evict: f64) {
        self.caches().for_each(|cache| cache.committed(evict));
        for (index, (input, sealed)) in self.inputs.iter().zip(&self.sealed.inputs).enumerate() {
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
        let held: usize = self.steps.iter().map(|open| open.step.held_bytes()).sum();
        let changed: usize = self.caches().map(|cache| cache.changed_bytes()).sum();
        let absorbed: usize = self.inputs.iter().map(|input| input.absorbed_bytes).sum();
        self.effects.outbox.bytes() + held + changed.max(absorbed / INPUT_PER_STATE_BYTE)
    }

    /// Whether a bounded run has no work left. Right after [`Task::seal`], that commit is its last.
    pub(crate) fn is_finished(&self) -> bool {
        self.has_ended && !self.has_due_timers && self.jobs == Jobs::None && self.fill.is_none()
    }

    pub(crate) fn watermark(&self) -> Option<Time> {
        Some(self.reached).filter(|watermark| *watermark > Time::MIN)
    }
}
