//! A task: the steps of one stage at one partition number. Batches go in, and commits come out.
//!
//! The task gathers records into a chunk, and runs each step once over the whole chunk.
//!
//! There is no undo. To roll back, the owner drops the task and opens it again at the last commit.

mod chunk;
mod dead_letters;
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
mod retries;
mod seal;
mod sorter;
mod step;
mod stragglers;
mod timing;

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_streams_plan::state_log::WATERMARK_KEY;

use self::chunk::Chunk;
pub(crate) use self::chunk::{Event, Events, Origin, Side};
use self::effects::Effects;
pub(crate) use self::effects::{Counts, Quarantine, Tolerance};
pub(crate) use self::input::{
    Decoded, End, Input, NULL_VALUE, Source, check_state_key, read_records,
};
pub(crate) use self::outbox::{Batch, Limits, MAX_HEADERS, StateLog, TopicWriter};
use self::pass::Outlet;
pub(crate) use self::pass::Pass;
pub(crate) use self::progress::Progress;
use self::resume::Holds;
use self::retries::RetryInput;
pub(crate) use self::retries::{ChangedKeys, Offsets, Retrying};
pub(crate) use self::seal::Commit;
use self::seal::Sealed;
pub(crate) use self::sorter::{Due, HeldEvents, Next, Sorter};
pub(crate) use self::step::{Announce, Jobs, Occasion, Setup, Step};
use self::stragglers::Branches;
use crate::Time;
use crate::error::{Result, catch_panic};
use crate::host::Host;
use crate::state::{Persist, Store};
use crate::time::{Known, Mark, Newest, Now, Position};
use crate::topology::{Plan, PlannedStep, Stage, Waits, Work};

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

impl<'a> Opening<'a> {
    /// Takes out the progress of the retry topics, which says nothing about time.
    fn split_off_retries(&mut self) -> &'a [Progress] {
        let retries = self.plan.stages[self.id.stage].retries_of(self.id.partition);
        let (inputs, retries) = self
            .progress
            .split_at(self.progress.len() - retries.count());
        self.progress = inputs;
        retries
    }

    /// Whether the task is new, or a tool has set the offsets of all its inputs.
    fn restarts_time(&self) -> bool {
        let mut readings = self.plan.stages[self.id.stage].inputs();
        let has_no_time = |at: &Progress| {
            at.task_watermark == Time::MIN && at.known == Known::NOTHING && !at.is_joining
        };
        readings.all(|(reading, _)| reading.moved_format.is_none())
            && self.progress.iter().all(has_no_time)
    }

    /// The task's watermark at its last commit.
    fn watermark(&self, inputs: &[Input]) -> Result<Time> {
        let committed = self.progress.iter().map(|progress| progress.task_watermark);
        let committed = committed.max().unwrap_or(Time::MIN);
        // Where a tool has set the offsets of the program's own inputs, time begins again.
        let is_set = |input: &Input| !input.is_moved() && !input.is_joining;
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
    /// See [`Pass::is_leaving`].
    is_leaving: bool,
}

pub(crate) struct Task {
    id: TaskId,
    pub(crate) inputs: Vec<Input>,
    /// They have no part in the task's time.
    retries: Vec<RetryInput>,
    /// One for each input.
    branches: Vec<Branches>,
    steps: Vec<OpenStep>,
    /// One for each step of the stage, sources included.
    outlets: Vec<Outlet>,
    chunk: Chunk,
    effects: Effects,
    host: Arc<Host>,
    /// A takeover is draining the repartition topics, so the task reads only those.
    is_paused: bool,
    /// The lowest watermark of the inputs that count. It never falls.
    watermark: Time,
    /// That watermark when the task opened. An input may have followed the clock up to it.
    opened_watermark: Time,
    /// The task or one before it has input that is not processed yet.
    has_lag: bool,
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
    /// All inputs have ended, and their bounds are final.
    has_ended: bool,
    /// At that end, all held events are released and all timers fire.
    drains: bool,
    has_advised_at_end: bool,
    sealed: Sealed,
    /// As the state log has them.
    holds: Holds,
    /// They must be written even if no other state changes.
    has_stale_holds: bool,
}

impl Task {
    pub(crate) fn open(mut opening: Opening<'_>, quarantine: Quarantine) -> Result<Self> {
        let Opening { plan, id, .. } = opening;
        let retry_progress = opening.split_off_retries();
        let planned_steps = &plan.stages[id.stage].steps;
        let (mut inputs, mut steps, mut outlets) = (Vec::new(), Vec::new(), Vec::new());
        for (index, planned) in planned_steps.iter().enumerate() {
            match &planned.node.work {
                Work::Read(_) if id.partition >= planned.partitions => {}
                Work::Read(reading) => {
                    let committed = opening.progress[inputs.len()];
                    inputs.push(Input::open(&opening, index, reading, committed)?);
                }
                Work::Step(build) => {
                    let setup = Setup {
                        restarts_time: opening.restarts_time(),
                        ..Setup::new(planned, opening.store)
                    };
                    let step = build(&setup)?;
                    steps.push(OpenStep {
                        index,
                        step,
                        is_leaving: false,
                    });
                }
            }
            let mut outlet = Outlet::new(planned.last_readers.len());
            if planned.node.reading().is_some() && id.partition >= planned.partitions {
                outlet.mark = Mark::END;
            }
            outlets.push(outlet);
        }
        let watermark = opening.watermark(&inputs)?;
        let task = Self {
            id,
            steps,
            outlets,
            retries: RetryInput::open_all(&opening, &inputs, retry_progress)?,
            chunk: Chunk::new(plan.retrying.is_some()),
            effects: Effects::new(plan, id, quarantine),
            host: Arc::clone(opening.host),
            is_paused: false,
            watermark,
            opened_watermark: watermark,
            has_lag: false,
            watermark_rose_at: opening.now.wall,
            has_due_timers: true,
            busy_step: 0,
            clock: Time::MIN,
            chunk_records: CHUNK_RECORDS,
            jobs: Jobs::None,
            finished_jobs: 0,
            has_ended: false,
            has_advised_at_end: false,
            drains: false,
            sealed: Sealed::default(),
            holds: Holds::new(),
            has_stale_holds: false,
            branches: Vec::from_iter(inputs.iter().map(|it| Branches::of(planned_steps, it.step))),
            inputs,
        };
        task.resume(opening)
    }

    fn stage(&self) -> &Stage {
        &self.effects.plan.stages[self.id.stage]
    }

    /// All that it reads, in the order of `Stage::topics_of`.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &Input> {
        let retries = self.retries.iter().map(|it| &it.partition);
        self.inputs.iter().chain(retries)
    }

    pub(crate) fn partitions_mut(&mut self) -> impl Iterator<Item = &mut Input> {
        let retries = self.retries.iter_mut().map(|it| &mut it.partition);
        self.inputs.iter_mut().chain(retries)
    }

    /// While a task is paused, its input topics and its clock stand still. So it comes to rest once
    /// it has processed what its repartition topics hold.
    ///
    /// `removed` is `None` to go on, and otherwise has the operators that the takeover removes.
    pub(crate) fn set_paused(&mut self, removed: Option<&BTreeSet<String>>) {
        self.is_paused = removed.is_some();
        let steps = &self.effects.plan.stages[self.id.stage].steps;
        for open in &mut self.steps {
            let step = &steps[open.index];
            let is_removed = removed.is_some_and(|names| names.contains(&step.node.name));
            let is_leaving = is_removed && step.waits == Waits::ForFrontier;
            self.has_due_timers |= is_leaving && !open.is_leaving;
            open.is_leaving = is_leaving;
        }
    }

    /// Lets a bounded run stop where `end_of` says for each topic. If it `drains`, it then closes
    /// all windows and fires all timers.
    pub(crate) fn end_at(&mut self, drains: bool, end_of: impl Fn(&Arc<str>) -> Option<End>) {
        self.drains = drains;
        for input in self.partitions_mut() {
            if let Some(end) = end_of(&input.topic) {
                input.end_at(end);
            }
        }
    }

    /// Frees the steps, so that their memory is not needed twice while a successor opens.
    pub(crate) fn retire(&mut self) -> Quarantine {
        self.steps.clear();
        self.effects.quarantine.roll_back();
        std::mem::take(&mut self.effects.quarantine)
    }

    /// Notes the positions that its input topics have reached.
    pub(crate) fn note_positions(&self, newest: &mut Newest) {
        for input in self.inputs.iter().filter(|input| !input.is_moved()) {
            let source = &self.stage().steps[input.step];
            let position = source.position_of(self.id.partition, &input.progress(Time::MIN));
            newest.note(&source.neighbours, position);
        }
    }

    /// Lets its quiet and ended inputs follow the others. `all_have_ended` if a bounded run has
    /// read all input topics, and `newest` has their last positions.
    pub(crate) fn follow(&mut self, newest: &Newest, all_have_ended: bool, now: Now) {
        let steps = &self.effects.plan.stages[self.id.stage].steps;
        for input in &mut self.inputs {
            let others = newest.around(&steps[input.step].neighbours);
            if input.has_ended() {
                input.follow_after_end(others, all_have_ended, self.drains);
            } else {
                input.others_reached(others, now);
            }
        }
    }

    /// Whether a rollback would repeat the way to a record that has already caused one.
    pub(crate) fn has_skipped_poison(&self) -> bool {
        self.effects.quarantine.has_skipped()
    }

    /// Processes one chunk of up to `most` records.
    pub(crate) fn work(&mut self, store: &Store, most: usize, now: Now) -> Result<Worked> {
        self.chunk_records = most;
        self.advance_clock(now);
        let mut consumed = 0;
        if !self.has_due_timers {
            if self.jobs != Jobs::Enough {
                let (host, source) = (Arc::clone(&self.host), self.inputs[0].step);
                let entered = host.enter(self.id, source);
                consumed = self.gather(most.min(self.room()), now)?;
                self.effects.counts.ran(source, consumed, entered.elapsed());
            }
            let has_new_bounds = self.update_bounds(now);
            let has_answers =
                self.jobs != Jobs::None && self.host.finished_jobs() != self.finished_jobs;
            if consumed == 0 && !has_answers && !has_new_bounds {
                return Ok(Worked::Nothing);
            }
        }
        Ok(match self.run_steps(store, now, Occasion::Chunk)? {
            false => Worked::Poisoned,
            true if self.has_due_timers => Worked::Something(most),
            true => Worked::Something(consumed),
        })
    }

    /// The most events that a step should take in one pass.
    fn room(&self) -> usize {
        let fan_outs = self.steps.iter().map(|open| open.step.fan_out());
        (CHUNK_RESULTS / fan_outs.fold(1, usize::max)).max(MIN_CUT_RECORDS)
    }

    /// It stops with the input, or timers that repeat would keep a bounded run from its end.
    fn advance_clock(&mut self, now: Now) {
        if !self.has_due_timers && !self.has_ended && !self.is_paused {
            self.clock = now.wall;
        }
    }

    /// Gives the sources the bounds of their inputs. Returns whether any has changed.
    fn update_bounds(&mut self, now: Now) -> bool {
        let has_ended = self.inputs.iter().all(Input::has_final_bounds)
            && self.retries.iter().all(|it| it.partition.has_ended());
        let mut has_changed = has_ended != self.has_ended;
        self.has_ended = has_ended;
        self.has_lag = self.inputs.iter().any(Input::has_lag);
        let mut lowest = None;
        for input in &self.inputs {
            let mark = if self.is_paused && !input.is_moved() {
                self.outlets[input.step].mark
            } else {
                input.mark(self.opened_watermark, now)
            };
            has_changed |= std::mem::replace(&mut self.outlets[input.step].mark, mark) != mark;
            if input.counts {
                lowest = Some(mark.watermark.min(lowest.unwrap_or(Time::MAX)));
            }
        }
        if let Some(watermark) = lowest.filter(|lowest| *lowest > self.watermark) {
            self.watermark = watermark;
            self.watermark_rose_at = now.wall;
        }
        has_changed
    }

    /// Puts the chunk into the outlets of the sources.
    fn fill_sources(&mut self) {
        let planned = &self.effects.plan.stages[self.id.stage].steps;
        for (outlet, step) in self.outlets.iter_mut().zip(planned) {
            if step.node.reading().is_some() {
                outlet.is_drained = self.has_ended && self.drains;
            }
        }
        for input in &mut self.inputs {
            match self.outlets[input.step].events.first_mut() {
                Some(outlet) => *outlet = input.source.take(outlet.take()),
                None => drop(input.source.take(None)),
            }
        }
        // A chunk with retried records has no others.
        for RetryInput { partition, .. } in &mut self.retries {
            if let Some(events) = partition.source.take(None)
                && let Some(outlet) = self.outlets[partition.step].events.first_mut()
            {
                *outlet = Some(events);
            }
        }
    }

    /// The most timers that one step fires in a pass.
    fn timers_of_a_pass(&self) -> usize {
        self.chunk_records * TIMERS_PER_RECORD
    }

    /// Returns false if a record has made a step panic. For a commit, that is an error instead.
    fn run_steps(&mut self, store: &Store, now: Now, occasion: Occasion) -> Result<bool> {
        self.fill_sources();
        (self.has_due_timers, self.jobs) = (false, Jobs::None);
        self.finished_jobs = self.host.finished_jobs();
        let busy_step = std::mem::take(&mut self.busy_step);
        let timers = self.timers_of_a_pass();
        let events = timers.min(self.room());
        let plan = Arc::clone(&self.effects.plan);
        let planned = &plan.stages[self.id.stage].steps;
        for open in &mut self.steps {
            let (mark, frontier, is_draining) =
                bounds_at(&planned[open.index], &self.outlets, planned);
            let is_paused = open.index < busy_step;
            let entered = self.host.enter(self.id, open.index);
            let mut pass = Pass {
                store,
                now,
                clock: self.clock,
                occasion,
                mark,
                frontier,
                is_draining,
                is_leaving: open.is_leaving,
                has_lag: self.has_lag,
                jobs: Jobs::None,
                host: &self.host,
                origin: Origin::NONE,
                taken: 0,
                dropped: Vec::new(),
                chunk: &mut self.chunk,
                events_left: if is_paused { 0 } else { events },
                timers_left: if is_paused { 0 } else { timers },
                read_limit: store.read_bytes() + PASS_READ_BYTES,
                is_cut_short: false,
                index: open.index,
                steps: planned,
                outlets: &mut self.outlets,
                inputs: &self.inputs,
                effects: &mut self.effects,
            };
            match catch_panic(|| open.step.run(&mut pass)) {
                Ok(result) => result?,
                Err(cause) => return pass.blame(cause).map(|()| false),
            }
            pass.set_dropped_aside()?;
            if pass.has_fired_enough() {
                (self.busy_step, self.has_due_timers) = (open.index, true);
            } else if pass.jobs == Jobs::Enough {
                // The timers of earlier steps wait for an answer.
                (self.busy_step, self.has_due_timers) = (open.index, false);
            }
            self.jobs = self.jobs.max(pass.jobs);
            pass.finish(entered.elapsed());
        }
        self.effects
            .write_dead_letters(&self.chunk, &self.inputs, now.wall)?;
        self.chunk.clear();
        Ok(true)
    }

    /// The store has applied the last commit. For `evict` see [`Persist::committed`].
    pub(crate) fn committed(&mut self, evict: f64) {
        self.caches().for_each(|cache| cache.committed(evict));
        self.sorters().for_each(|sorter| sorter.committed(evict));
        for (input, sealed) in self.inputs.iter().zip(&self.sealed.inputs) {
            let quarantine = &mut self.effects.quarantine;
            quarantine.committed(&input.topic, sealed.offset);
        }
    }

    fn sorters(&mut self) -> impl Iterator<Item = &mut dyn HeldEvents> {
        self.steps.iter_mut().filter_map(|open| open.step.sorter())
    }

    fn caches(&mut self) -> impl Iterator<Item = &mut dyn Persist> {
        self.steps.iter_mut().flat_map(|open| open.step.caches())
    }

    pub(crate) fn cached_bytes(&mut self) -> usize {
        self.caches().map(|cache| cache.bytes()).sum()
    }

    pub(crate) fn uncommitted_bytes(&mut self) -> usize {
        let held: usize = self.steps.iter().map(|open| open.step.held_bytes()).sum();
        let waiting: usize = self.sorters().map(|it| it.unwritten_bytes()).sum();
        let changed: usize = self.caches().map(|cache| cache.changed_bytes()).sum();
        let absorbed: usize = self.inputs.iter().map(|input| input.absorbed_bytes).sum();
        self.effects.outbox.bytes() + held + waiting + changed.max(absorbed / INPUT_PER_STATE_BYTE)
    }

    /// Whether a bounded run has no work left. Right after [`Task::seal`], that commit is its last.
    pub(crate) fn is_finished(&self) -> bool {
        self.has_ended && !self.has_due_timers && self.jobs == Jobs::None
    }

    pub(crate) fn watermark(&self) -> Option<Time> {
        Some(self.watermark).filter(|watermark| *watermark > Time::MIN)
    }
}

/// What the inputs of a step say about the events to come: its mark, the frontier of its sorter,
/// and whether `run_to_end` has drained them all.
fn bounds_at(
    step: &PlannedStep,
    outlets: &[Outlet],
    steps: &[PlannedStep],
) -> (Mark, Position, bool) {
    let mut mark = Mark::END;
    let mut frontier = Position::MAX;
    let mut is_drained = true;
    for (input, edge) in step.node.inputs.iter().enumerate() {
        let outlet = &outlets[edge.from.node];
        frontier = frontier.min(outlet.mark.frontier);
        is_drained &= outlet.is_drained;
        if !step.node.ignores_time_of(input) {
            // All events here are allowed the disorder of the most disorderly input.
            let own_disorder = steps[edge.from.node].result_disorder;
            let more_disorder = step.disorder.saturating_sub(own_disorder);
            mark = mark.lowest(Mark {
                watermark: outlet.mark.watermark.held_back(more_disorder),
                ..outlet.mark
            });
        }
    }
    (mark, frontier, is_drained)
}
