//! Runs the tasks of a simulation a little at a time, and does to them what a worker may.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::TopicId;
use highwater_streams_plan as stored;
use highwater_streams_plan::state_log::HOLDS_KEY;
use rand::prelude::*;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use xxhash_rust::xxh3::xxh3_128;

use super::program::SPAN;
use crate::error::Result;
use crate::host::Host;
use crate::runtime::Disk;
use crate::state::{Landmark, Store, Update};
use crate::task::{Announce, Commit, End, Progress, TaskId, TopicWriter, Worked, read_records};
use crate::testing::simulation::{SimulatedTask, Simulation, Topics};
use crate::time::{Now, Position};
use crate::topology::{Backfill, Plan};
use crate::{Backend, TestDriver};

/// By topic and partition.
type Committed = BTreeMap<(Arc<str>, u32), Progress>;

pub(super) struct Disturber {
    pub(super) chance: StdRng,
    /// Calls make progress only while this is driven.
    runtime: Runtime,
    /// The commits that are sealed and not yet durable.
    in_flight: BTreeMap<TaskId, Commit>,
    stored: stored::Plan,
    /// The topics that the programs have created.
    outputs: BTreeMap<String, u32>,
    disk: Option<Disk>,
    folder: Option<TempDir>,
    /// A crash may lose the holds, as a change of the number of tasks does.
    loses_holds: bool,
    crashes: bool,
}

impl Disturber {
    pub(super) fn new(seed: u64, is_on_disk: bool, loses_holds: bool) -> Self {
        Self {
            chance: StdRng::seed_from_u64(seed),
            runtime: Builder::new_current_thread().enable_time().build().unwrap(),
            in_flight: BTreeMap::new(),
            stored: stored::Plan::default(),
            outputs: BTreeMap::new(),
            disk: None,
            folder: is_on_disk.then(|| tempfile::tempdir().unwrap()),
            loses_holds,
            crashes: true,
        }
    }

    /// Kills the copy, and starts one with the program of `driver`.
    pub(super) fn deploy(
        &mut self,
        simulation: &mut Simulation,
        driver: &TestDriver,
    ) -> Result<()> {
        let mut committed = Committed::new();
        for it in std::mem::take(&mut simulation.tasks) {
            let places =
                (it.task.inputs.iter()).map(|input| (input.topic.clone(), it.id.partition));
            committed.extend(places.zip(it.committed));
        }
        (self.in_flight, self.disk) = (BTreeMap::new(), None);
        if let Some(folder) = &self.folder {
            self.disk = Some(Disk::new("app", Some(Backend::Disk(folder.path().into())))?);
        }

        let mut sizes = driver.topics();
        sizes.extend(self.outputs.clone());
        let mut plan = Plan::new("app", &driver.graph, &sizes, &self.stored, driver.tolerance)?;
        let old = std::mem::take(&mut self.stored);
        self.stored = plan.succeed(&old)?;
        let backfill = Backfill::find(&mut plan, &old)?;
        plan.patience = Duration::ZERO;
        plan.max_straggler_wait = Duration::ZERO;
        let outputs = plan.outputs.iter();
        (self.outputs).extend(outputs.map(|(topic, size)| (topic.to_string(), *size)));

        if let Some(backfill) = backfill {
            self.backfill(simulation, &backfill, (&plan, &old), &committed)?;
        }
        self.open_tasks(simulation, plan, &committed)
    }

    fn open_tasks(
        &self,
        simulation: &mut Simulation,
        plan: Plan,
        committed: &Committed,
    ) -> Result<()> {
        let plan = Arc::new(plan);
        let host = Host::new(Some(self.runtime.handle().clone()));
        simulation.tasks.clear();
        for id in plan.tasks() {
            let progress = plan.stages[id.stage].topics_of(id.partition).map(|topic| {
                let at = committed.get(&(Arc::clone(topic), id.partition));
                let at = at.and_then(|at| Progress::parse(at.offset, &at.metadata()));
                at.unwrap_or(Progress::start(0))
            });
            let state = (
                self.restore(&plan, id, &simulation.topics)?,
                progress.collect(),
            );
            let task = SimulatedTask::open(&plan, id, state, Arc::clone(&host), simulation.now)?;
            simulation.tasks.push(task);
        }
        simulation.plan = plan;
        Ok(())
    }

    /// Runs a backfill up to the committed offsets, and copies its state.
    fn backfill(
        &mut self,
        simulation: &mut Simulation,
        backfill: &Backfill,
        (plan, old): (&Plan, &stored::Plan),
        committed: &Committed,
    ) -> Result<()> {
        let mut ends = BTreeMap::new();
        let mut unread = Position::MAX;
        for (topic, source) in plan.input_sources() {
            for partition in 0..source.partitions {
                let place = (Arc::from(topic), partition);
                let progress = committed.get(&place).copied().unwrap_or(Progress::start(0));
                let offset = progress.offset;
                let has_more = offset < simulation.topics.end(&place.0, partition);
                if has_more {
                    unread = unread.min(source.position_of(partition, &progress));
                }
                ends.insert(place, End { offset, has_more });
            }
        }
        let stages = plan.stages.iter().enumerate();
        let changelogs = stages
            .filter_map(|(index, stage)| Some((plan.state_topic(index)?.to_string(), stage.tasks)));
        let scratch = backfill.plan(plan, &changelogs.collect(), unread);
        self.open_tasks(simulation, scratch, &Committed::new())?;
        for it in &mut simulation.tasks {
            let end_of = |topic: &Arc<str>| ends.get(&(Arc::clone(topic), it.id.partition));
            it.task.end_at(false, |topic| end_of(topic).copied());
        }
        while simulation.end_complete_inputs(false) | self.turn(simulation, true)? {}
        for transfer in backfill.transfers(plan, old) {
            for partition in 0..transfer.partitions {
                let mut writer = TopicWriter::new(plan, &transfer.to);
                for (_, batch) in simulation.topics.log(&transfer.from, partition) {
                    read_records(&transfer.from, batch.clone(), |record| {
                        let key = record.key.as_deref();
                        if transfer.copying(key.unwrap()).is_some() {
                            let value = record.value.as_deref();
                            let now = simulation.now.wall;
                            writer.write(partition, now, key, value, &[]).unwrap();
                        }
                        Ok(())
                    })?;
                }
                for batch in writer.take() {
                    simulation.topics.append(batch);
                }
            }
        }
        Ok(())
    }

    /// A store of the task's checkpoint, if it has one, and of its state log.
    fn restore(&self, plan: &Plan, id: TaskId, topics: &Topics) -> Result<Store> {
        let Some(log) = plan.state_topic(id.stage) else {
            return Ok(Store::default());
        };
        let log_id = TopicId::from_slice(&xxh3_128(log.as_bytes()).to_le_bytes()).unwrap();
        let saved = (self.disk.as_ref()).map(|disk| disk.open(log_id, id.partition));
        let mut store = saved.transpose()?.unwrap_or_default();
        for (end, batch) in topics.log(&log, id.partition) {
            if *end > store.offset {
                store.restore(&log, batch.clone())?;
            }
        }
        assert!(store.has_reached(topics.end(&log, id.partition)));
        Ok(store)
    }

    fn crash(
        &mut self,
        it: &mut SimulatedTask,
        plan: &Arc<Plan>,
        topics: &Topics,
        now: Now,
    ) -> Result<()> {
        self.in_flight.remove(&it.id);
        it.task.retire();
        if self.chance.random_ratio(1, 10) {
            it.store = self.restore(plan, it.id, topics)?;
        }
        if self.loses_holds && self.chance.random_ratio(1, 4) {
            it.store.apply(Update::new(HOLDS_KEY, None, false));
        }
        it.is_finished = false;
        it.reopen(plan, now)
    }

    /// Makes the task's sealed commit durable, and returns whether it had one.
    fn end_commit(&mut self, it: &mut SimulatedTask, topics: &mut Topics) -> Result<bool> {
        let Some(mut commit) = self.in_flight.remove(&it.id) else {
            return Ok(false);
        };
        for batch in commit.state.drain(..) {
            let last = topics.append(batch);
            it.store.passed(Landmark {
                offset: last.offset.0,
                timestamp_ms: last.timestamp_ms,
            });
        }
        it.commit(commit, topics);
        if self.chance.random_ratio(1, 20) {
            it.store.write_checkpoint()?;
        }
        Ok(true)
    }

    /// Gives each task at most one pass, and returns whether anything happened.
    pub(super) fn turn(&mut self, simulation: &mut Simulation, is_gentle: bool) -> Result<bool> {
        let mut is_busy = self.runtime.metrics().num_alive_tasks() > 0;
        if is_gentle || self.chance.random() {
            self.runtime.block_on(tokio::task::yield_now());
        }
        simulation.share_progress();
        let (plan, topics, now) = (&simulation.plan, &mut simulation.topics, simulation.now);
        for it in &mut simulation.tasks {
            if is_gentle || self.chance.random_ratio(3, 4) {
                is_busy |= self.end_commit(it, topics)?;
            }
            if !is_gentle && self.crashes && self.chance.random_ratio(1, 8) {
                self.crash(it, plan, topics, now)?;
            }
            if is_gentle || self.chance.random() {
                it.fetch(topics, now)?;
            }
            if is_gentle || self.chance.random_ratio(3, 4) {
                let most = *[1, 1, 1, 2, 8].choose(&mut self.chance).unwrap();
                let worked = it.task.work(&it.store, most, now)?;
                is_busy |= worked != Worked::Nothing;
                if worked == Worked::Poisoned {
                    self.end_commit(it, topics)?;
                    it.reopen(plan, now)?;
                }
            }
        }
        if !is_busy || self.chance.random() {
            for it in &mut simulation.tasks {
                self.end_commit(it, topics)?;
                let commit = it.task.seal(&it.store, now, Announce::Changes)?;
                it.is_finished = commit.is_none() && it.task.is_finished();
                self.in_flight.extend(commit.map(|commit| (it.id, commit)));
            }
        }
        Ok(is_busy || !self.in_flight.is_empty() || self.runtime.metrics().num_alive_tasks() > 0)
    }

    /// Works until nothing more happens. With `ends` the inputs end stage by stage.
    pub(super) fn settle(&mut self, simulation: &mut Simulation, ends: bool) -> Result<()> {
        // A task that opens after its end begins another run, in which timers by the clock fire.
        self.crashes = !ends || self.chance.random();
        for turn in 0..20_000 {
            let is_unfinished = ends && simulation.end_complete_inputs(true);
            if !self.turn(simulation, true)? && !is_unfinished {
                return Ok(());
            }
            // The last turns are gentle, because a task may need many in a row.
            for _ in (0..self.chance.random_range(0..6)).filter(|_| turn < 1000) {
                self.turn(simulation, false)?;
                if !(ends && self.crashes) && self.chance.random_ratio(1, 6) {
                    simulation.now.wall = simulation.now.wall + SPAN;
                    simulation.now.elapsed += SPAN;
                }
            }
        }
        panic!("the tasks do not come to an end");
    }
}
