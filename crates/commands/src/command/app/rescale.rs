//! Spreads the state of a savepoint over another number of tasks.
//!
//! Each key goes to the partition that murmur2 gives for it. What tasks have stored about each
//! other is dropped, [`StageTime`] says at which time they begin, and [`HeldEvents`] splits what
//! waits in sorters.
//!
//! Two tasks may have an entry for one key, as if its input grew before the app first read it. That
//! of the task which got the key's new events must win, so the misplaced ones are written first.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::partition_of_key;
use highwater_streams_plan::state_log::{self, HOLDS_KEY, Owner, WATERMARK_KEY};
use highwater_streams_plan::{Plan, Stage, moved_format, topics};

use super::held_events::{self, HeldEvents};
use super::savepoint_file::{Binary, Head, SavedRecord};
use super::stage_time::StageTime;

pub(super) struct Rescaling {
    /// As it was saved.
    old: Plan,
    plan: Plan,
    tasks: u32,
    /// The topics that get another number of partitions.
    resized: BTreeSet<String>,
    /// By state log.
    times: BTreeMap<String, StageTime>,
    held: HeldEvents,
}

impl Rescaling {
    /// Changes the head to what the app has afterwards.
    pub(super) fn new(head: &mut Head, tasks: u32) -> Result<Self, String> {
        let old = head.plan.clone();
        if (old.stages.iter()).any(|it| would_read_directly(&old, it, tasks)) {
            return Err(format!(
                "the savepoint was made right after `restore --tasks`, so with {tasks} tasks the \
                 events would not be moved to their state"
            ));
        }
        let Head { plan, app, .. } = head;
        let mut steps = plan.state.iter();
        if let Some((step, _)) = steps.find(|(_, it)| it.is_used && it.paired_stores.is_none()) {
            return Err(format!(
                "the app was built with highwater-streams 0.1.1, which does not record the form \
                 of the keys of operator `{step}`"
            ));
        }
        plan.state.retain(|_, step| step.paired_stores.is_some());
        let (mut resized, mut times) = (BTreeSet::new(), BTreeMap::new());
        for step in plan.state.values_mut().filter(|it| it.partitions != tasks) {
            let log = topics::state(app, &step.stage);
            let time = StageTime::new(&old, &step.stage, &head.offsets);
            times.insert(log.clone(), time);
            step.partitions = tasks;
            resized.insert(log);
        }
        for stage in &mut plan.stages {
            if (stage.state_topic.as_ref()).is_some_and(|it| resized.contains(it)) {
                stage.tasks = tasks;
                for input in stage
                    .inputs
                    .iter_mut()
                    .filter(|it| it.moved_format.is_some())
                {
                    input.partitions = tasks;
                    resized.insert(input.topic.clone());
                    resized.insert(topics::retry(app, &input.topic));
                }
            }
        }
        head.offsets.retain(|it| !resized.contains(&it.topic));
        for topic in head
            .topics
            .iter_mut()
            .filter(|it| resized.contains(&it.name))
        {
            topic.partitions = tasks;
        }
        Ok(Self {
            old,
            plan: head.plan.clone(),
            tasks,
            resized,
            times,
            held: HeldEvents::default(),
        })
    }

    /// Takes each record and the number of its line, before any record is placed.
    pub(super) fn survey(&mut self, record: &SavedRecord, line: u64) {
        if self.times.contains_key(&record.topic) {
            self.held.survey(record, line);
        }
    }

    /// Whether it is an entry that changes its task, and was not where murmur2 puts its key.
    pub(super) fn is_misplaced(&self, record: &SavedRecord) -> bool {
        let is_log = self.times.contains_key(&record.topic);
        let key = record.key.as_ref().filter(|_| is_log);
        match key.and_then(|key| state_log::entry(&self.old, &key.0)) {
            Some((step, Some(key))) => {
                partition_of_key(&key, step.partitions.max(1)) != record.partition
            }
            _ => false,
        }
    }

    /// The records to write for a saved one.
    pub(super) fn place(
        &mut self,
        mut record: SavedRecord,
        line: u64,
    ) -> Result<Vec<SavedRecord>, String> {
        if topics::parse_retry(&record.topic).is_some() {
            if self.resized.contains(&record.topic) {
                record.partition = task_of(record.key.as_ref().map(|key| &key.0[..]), self.tasks);
            }
            return Ok(vec![record]);
        }
        let is_changelog = self.plan.input(&record.topic).is_none();
        if !is_changelog || !held_events::is_of_sorter(&record) {
            return Ok(self.place_by_key(record).into_iter().collect());
        }
        if !self.resized.contains(&record.topic) {
            return Ok(vec![record]);
        }
        let spread = self.held.spread(&record, line, self.tasks);
        spread.map_err(|error| format!("the held events in line {line} are unreadable: {error}"))
    }

    /// The record in its new partition, unless it is dropped.
    fn place_by_key(&mut self, mut record: SavedRecord) -> Option<SavedRecord> {
        let [key, value] = [&record.key, &record.value].map(|it| it.as_ref().map(|it| &it.0[..]));
        let is_resized = self.resized.contains(&record.topic);
        let owner = if self.plan.input(&record.topic).is_some() {
            moved_format(value?)?;
            key.map(Vec::from)
        } else if let Some(key @ (WATERMARK_KEY | HOLDS_KEY)) = key {
            if let Some(time) = self.times.get_mut(&record.topic) {
                time.read(record.partition, key, value);
                return None;
            }
            None
        } else {
            match state_log::owner(&self.plan, key?)? {
                Owner::Key(key) => key,
                Owner::Task => return None,
            }
        };
        if is_resized {
            record.partition = task_of(owner.as_deref(), self.tasks);
        }
        Some(record)
    }

    /// Whether some tasks go back in time, once all records are placed.
    pub(super) fn sets_time_back(&self) -> bool {
        self.times.values().any(StageTime::is_uneven)
    }

    /// Corrects the offsets, and returns the records that follow those of the savepoint.
    pub(super) fn finish(self, head: &mut Head) -> Vec<SavedRecord> {
        let mut records = Vec::new();
        for (topic, time) in self.times {
            time.set_back(&mut head.offsets);
            for (key, value) in time.entries() {
                records.extend((0..self.tasks).map(|partition| SavedRecord {
                    topic: topic.clone(),
                    partition,
                    key: Some(Binary(key.into())),
                    value: Some(Binary(value.clone())),
                    headers: Vec::new(),
                }));
            }
        }
        records
    }
}

/// The task that gets the events with a key. The first gets those with the null key.
pub(super) fn task_of(key: Option<&[u8]>, tasks: u32) -> u32 {
    key.map_or(0, |key| partition_of_key(key, tasks))
}

/// Whether a stage has yet to get the moved topic that an earlier restore calls for, and would not
/// with this many tasks.
fn would_read_directly(plan: &Plan, stage: &Stage, tasks: u32) -> bool {
    let direct = || stage.inputs.iter().filter(|it| it.moved_format.is_none());
    let fits = |partitions| stage.inputs.iter().any(|it| it.partitions == partitions);
    let mut steps = (plan.state.values()).filter(|it| it.is_used && it.stage == stage.name);
    direct().any(|it| it.partitions == tasks) && steps.any(|it| !fits(it.partitions))
}
