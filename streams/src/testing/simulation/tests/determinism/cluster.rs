//! Runs the tasks of an app as instances that work, commit, stall and are killed at random.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::prelude::*;
use tokio::runtime::{Builder, Runtime};

use super::app::{self, duration};
use super::input::{Input, Record, START_MS};
use super::program::{Program, TOPICS, pick};
use crate::Time;
use crate::error::Result;
use crate::host::Host;
use crate::task::{Announce, Commit, Progress, TopicWriter, Worked};
use crate::testing::simulation::Simulation;
use crate::time::{Newest, Now};
use crate::topology::Plan;

/// A bounded run that needs more turns is taken to hang.
const MAX_TURNS: usize = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// All records are written before the app starts.
    Backlog,
    Live,
    /// Live, and instances lose what they have not committed.
    Killed,
    /// `catch_up` runs a few times while the records are written.
    CaughtUp,
}

#[derive(Default)]
struct Instance {
    /// Indexes into the tasks of the simulation.
    tasks: Vec<usize>,
    /// The transaction that is sealed and not yet durable, by task.
    in_flight: BTreeMap<usize, Commit>,
    /// What it has learned from its own tasks and from the committed offsets.
    newest: Newest,
    stalled_until: Duration,
}

pub(super) struct Cluster {
    pub(super) simulation: Simulation,
    instances: Vec<Instance>,
    /// The calls of `map_async` make progress only while this is driven.
    runtime: Runtime,
    mode: Mode,
    random: StdRng,
}

impl Cluster {
    pub(super) fn new(program: &Program, mode: Mode, instances: usize, seed: u64) -> Result<Self> {
        let driver = app::build(program).test();
        let stored = Default::default();
        let topics = driver.topics();
        let plan = Plan::new("app", &driver.graph, &topics, &stored, driver.tolerance)?;
        let now = Now {
            wall: Time::from_millis(START_MS),
            elapsed: Duration::ZERO,
        };
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let host = Host::new(Some(runtime.handle().clone()));
        let mut cluster = Self {
            simulation: Simulation::new(plan, now)?,
            instances: (0..instances).map(|_| Instance::default()).collect(),
            runtime,
            mode,
            random: StdRng::seed_from_u64(seed),
        };
        for (index, task) in cluster.simulation.tasks.iter_mut().enumerate() {
            task.host = Arc::clone(&host);
            let instance = cluster.instances.choose_mut(&mut cluster.random).unwrap();
            instance.tasks.push(index);
        }
        cluster.simulation.crash()?;
        Ok(cluster)
    }

    pub(super) fn run(&mut self, input: &Input) -> Result<()> {
        match self.mode {
            Mode::Backlog => {
                let age_ms = pick(&mut self.random, &[0, 3_600_000]);
                self.advance_clock(input.last_written_ms() - START_MS + age_ms);
                self.write(&input.records);
            }
            Mode::Live | Mode::Killed => self.run_while_written(&input.records)?,
            Mode::CaughtUp => self.catch_up_while_written(&input.records)?,
        }
        let turns = if self.mode == Mode::Backlog { 40 } else { 10 };
        for _ in 0..self.random.random_range(0..turns) {
            self.turn()?;
            self.tick();
        }
        for instance in 0..self.instances.len() {
            self.end_commit(instance);
        }
        if input.is_closed && self.random.random() {
            return self.wait_for_results();
        }
        self.run_bounded(true)
    }

    fn run_while_written(&mut self, mut unwritten: &[Record]) -> Result<()> {
        while let Some(next) = unwritten.first() {
            let pause_ms = next.written_ms - self.simulation.now.wall.as_millis();
            if pause_ms > 4000 {
                self.advance_clock(pause_ms / 2);
            } else {
                self.tick();
            }
            let now_ms = self.simulation.now.wall.as_millis();
            let count = unwritten.partition_point(|record| record.written_ms <= now_ms);
            self.write(unwritten.split_off(..count).unwrap());
            self.turn()?;
        }
        Ok(())
    }

    fn catch_up_while_written(&mut self, mut unwritten: &[Record]) -> Result<()> {
        while !unwritten.is_empty() {
            let count = self.random.random_range(1..=unwritten.len());
            let records = unwritten.split_off(..count).unwrap();
            let pause_ms = records[count - 1].written_ms - self.simulation.now.wall.as_millis();
            self.advance_clock(pause_ms.max(0));
            self.write(records);
            self.run_bounded(false)?;
            self.kill_all()?;
        }
        Ok(())
    }

    /// Lets the app go on for some seconds without faults. No end of the input releases anything.
    fn wait_for_results(&mut self) -> Result<()> {
        let mut pauses = 0;
        while pauses < 4 {
            self.simulation.settle()?;
            if self.runtime.metrics().num_alive_tasks() > 0 {
                self.drive_calls();
            } else {
                self.advance_clock(2000);
                pauses += 1;
            }
        }
        Ok(())
    }

    /// `run_to_end` if it `drains`, and otherwise `catch_up`. The instances become the workers of
    /// one process, and so die together.
    fn run_bounded(&mut self, drains: bool) -> Result<()> {
        let mut kills_left = if self.mode == Mode::Killed { 3 } else { 0 };
        for _ in 0..MAX_TURNS {
            if !self.simulation.end_complete_inputs(drains) {
                return Ok(());
            }
            self.simulation.share_progress();
            self.drive_calls();
            for instance in 0..self.instances.len() {
                self.work_and_commit(instance)?;
            }
            if kills_left > 0 && self.random.random_ratio(1, 8) {
                kills_left -= 1;
                self.kill_all()?;
            }
            self.tick();
        }
        panic!("the bounded run does not end");
    }

    fn tick(&mut self) {
        let by_ms = self.random.random_range(1..400);
        self.advance_clock(by_ms);
    }

    fn advance_clock(&mut self, by_ms: i64) {
        let now = &mut self.simulation.now;
        now.wall = now.wall.plus(by_ms);
        now.elapsed += duration(by_ms);
    }

    fn drive_calls(&self) {
        self.runtime.block_on(tokio::task::yield_now());
    }

    /// Writes records in batches of random sizes.
    fn write(&mut self, mut records: &[Record]) {
        while !records.is_empty() {
            let count = self.random.random_range(1..=records.len().min(12));
            let mut writers = TOPICS.map(|_| None);
            for record in records.split_off(..count).unwrap() {
                let writer = writers[record.topic].get_or_insert_with(|| {
                    TopicWriter::new(&self.simulation.plan, TOPICS[record.topic])
                });
                let time = Time::from_millis(record.time_ms);
                let key = record.key.to_string();
                let value = record.value.map(|value| value.to_string());
                let value = value.as_ref().map(String::as_bytes);
                let written =
                    writer.write(record.partition, time, Some(key.as_bytes()), value, &[]);
                written.unwrap();
            }
            for batch in writers.iter_mut().flatten().flat_map(TopicWriter::take) {
                self.simulation.append(batch);
            }
        }
    }

    /// Lets each instance that is not stalled do a little.
    fn turn(&mut self) -> Result<()> {
        if self.random.random() {
            self.drive_calls();
        }
        for instance in 0..self.instances.len() {
            if self.simulation.now.elapsed < self.instances[instance].stalled_until {
                continue;
            }
            if self.random.random_ratio(2, 3) {
                self.read_offsets(instance);
            }
            self.follow(instance);
            self.work_and_commit(instance)?;
            if self.mode == Mode::Killed && self.random.random_ratio(1, 8) {
                self.kill(instance)?;
            }
            if self.random.random_ratio(1, 25) {
                let stall = duration(self.random.random_range(0..4000));
                self.instances[instance].stalled_until = self.simulation.now.elapsed + stall;
            }
        }
        Ok(())
    }

    /// The instance learns how far all tasks have committed.
    fn read_offsets(&mut self, instance: usize) {
        let simulation = &mut self.simulation;
        let sources = simulation.plan.input_sources();
        let mut partitions = Vec::new();
        for simulated in &simulation.tasks {
            for (input, progress) in simulated.task.inputs.iter().zip(&simulated.committed) {
                if let Some(source) = sources.get(&*input.topic) {
                    let position = source.position_of(simulated.id.partition, progress);
                    let newest = &mut self.instances[instance].newest;
                    newest.note(&source.neighbours, position);
                    partitions.push((&*input.topic, *progress));
                }
            }
        }
        simulation.topics.times = simulation.plan.topic_times(partitions.into_iter());
    }

    fn follow(&mut self, instance: usize) {
        let instance = &mut self.instances[instance];
        for index in &instance.tasks {
            let task = &mut self.simulation.tasks[*index].task;
            task.note_positions(&mut instance.newest);
            task.follow(&instance.newest, false, self.simulation.now);
        }
    }

    fn work_and_commit(&mut self, instance: usize) -> Result<()> {
        if self.random.random_ratio(3, 4) {
            self.end_commit(instance);
        }
        self.work(instance)?;
        if self.instances[instance].in_flight.is_empty() && self.random.random_ratio(2, 3) {
            self.begin_commit(instance)?;
        }
        Ok(())
    }

    fn work(&mut self, instance: usize) -> Result<()> {
        let now = self.simulation.now;
        for index in &self.instances[instance].tasks {
            let simulated = &mut self.simulation.tasks[*index];
            if self.random.random_ratio(3, 4) {
                simulated.fetch(&self.simulation.topics, now)?;
            }
            for _ in 0..self.random.random_range(0..5) {
                let chunk = pick(&mut self.random, &[1, 1, 2, 5, 100]);
                match simulated.task.work(&simulated.store, chunk, now)? {
                    Worked::Nothing => break,
                    Worked::Something(_) => {}
                    Worked::Poisoned => panic!("no function of a generated program fails"),
                }
            }
        }
        Ok(())
    }

    fn begin_commit(&mut self, instance: usize) -> Result<()> {
        let instance = &mut self.instances[instance];
        let now = self.simulation.now;
        let announce = if self.random.random_ratio(5, 6) {
            Announce::Changes
        } else {
            Announce::Nothing
        };
        for index in &instance.tasks {
            let simulated = &mut self.simulation.tasks[*index];
            let commit = simulated.task.seal(&simulated.store, now, announce)?;
            simulated.is_finished |= commit.is_none() && simulated.task.is_finished();
            if let Some(commit) = commit {
                instance.in_flight.insert(*index, commit);
            }
        }
        Ok(())
    }

    fn end_commit(&mut self, instance: usize) {
        for (index, commit) in std::mem::take(&mut self.instances[instance].in_flight) {
            self.simulation.tasks[index].commit(commit, &mut self.simulation.topics);
        }
    }

    fn kill_all(&mut self) -> Result<()> {
        (0..self.instances.len()).try_for_each(|instance| self.kill(instance))
    }

    /// The instance's open transaction may still become durable. Its tasks then start again.
    fn kill(&mut self, instance: usize) -> Result<()> {
        if self.random.random() {
            self.end_commit(instance);
        }
        let instance = &mut self.instances[instance];
        instance.in_flight.clear();
        instance.newest = Newest::default();
        for index in &instance.tasks {
            let simulated = &mut self.simulation.tasks[*index];
            for progress in &mut simulated.committed {
                *progress = Progress::parse(progress.offset, &progress.metadata()).unwrap();
            }
            simulated.is_finished = false;
            simulated.reopen(&self.simulation.plan, self.simulation.now)?;
        }
        let takeover = duration(pick(&mut self.random, &[0, 0, 500, 2500]));
        instance.stalled_until = self.simulation.now.elapsed + takeover;
        Ok(())
    }
}
