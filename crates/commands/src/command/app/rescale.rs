//! Spreads the state of a savepoint over another number of tasks.
//!
//! Each key goes to the partition that murmur2 gives for it. What tasks have stored about each
//! other is dropped, and each begins at the lowest watermark that a task of its stage had.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::partition_of_key;
use highwater_streams_plan::state_log::{self, HOLDS_KEY, Owner, WATERMARK_KEY};
use highwater_streams_plan::{Plan, moved_format, topics};

use super::savepoint_file::{Binary, Head, SavedRecord};

pub(super) struct Rescaling {
    plan: Plan,
    tasks: u32,
    /// The topics that get another number of partitions.
    resized: BTreeSet<String>,
    /// By state log and old partition.
    watermarks: BTreeMap<String, BTreeMap<u32, i64>>,
    /// By state log, the old number of tasks if each had a time of its own. Behind moved topics
    /// they share one.
    timed_apart: BTreeMap<String, u32>,
}

impl Rescaling {
    /// Changes the head to what the app has afterwards.
    pub(super) fn new(head: &mut Head, tasks: u32) -> Result<Self, String> {
        let Head { plan, app, .. } = head;
        let mut steps = plan.state.iter();
        if let Some((step, _)) = steps.find(|(_, it)| it.is_used && it.paired_stores.is_none()) {
            return Err(format!(
                "the app was built with highwater-streams 0.1.1, which does not record the form of \
                 the keys of step `{step}`"
            ));
        }
        plan.state.retain(|_, step| step.paired_stores.is_some());
        let mut resized = BTreeSet::new();
        for step in plan.state.values_mut().filter(|it| it.partitions != tasks) {
            step.partitions = tasks;
            resized.insert(topics::state(app, &step.stage));
        }
        let mut timed_apart = BTreeMap::new();
        for stage in &mut plan.stages {
            if let Some(log) = stage.state_topic.clone().filter(|it| resized.contains(it)) {
                if stage.inputs.iter().any(|it| it.moved_format.is_none()) {
                    timed_apart.insert(log, stage.tasks);
                }
                stage.tasks = tasks;
                for input in stage
                    .inputs
                    .iter_mut()
                    .filter(|it| it.moved_format.is_some())
                {
                    input.partitions = tasks;
                    resized.insert(input.topic.clone());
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
            plan: head.plan.clone(),
            tasks,
            resized,
            watermarks: BTreeMap::new(),
            timed_apart,
        })
    }

    /// The record in its new partition, unless it is dropped.
    pub(super) fn place(&mut self, mut record: SavedRecord) -> Option<SavedRecord> {
        let [key, value] = [&record.key, &record.value].map(|it| it.as_ref().map(|it| &it.0[..]));
        let is_resized = self.resized.contains(&record.topic);
        let owner = if self.plan.input(&record.topic).is_some() {
            moved_format(value?)?;
            key.map(Vec::from)
        } else if matches!(key, Some(WATERMARK_KEY | HOLDS_KEY)) && !is_resized {
            None
        } else if key == Some(WATERMARK_KEY) {
            let watermark = str::from_utf8(value?).ok()?.parse().ok()?;
            let of_log = self.watermarks.entry(record.topic).or_default();
            of_log.insert(record.partition, watermark);
            return None;
        } else {
            match state_log::owner(&self.plan, key?)? {
                Owner::Key(key) => key,
                Owner::Task => return None,
            }
        };
        if is_resized {
            record.partition = owner.map_or(0, |key| partition_of_key(&key, self.tasks));
        }
        Some(record)
    }

    /// The records that follow those of the savepoint.
    pub(super) fn finish(self) -> Vec<SavedRecord> {
        let mut records = Vec::new();
        for (topic, watermarks) in self.watermarks {
            // A task without one may still get events of any time.
            let is_missing = |tasks: &u32| watermarks.len() < *tasks as usize;
            if self.timed_apart.get(&topic).is_some_and(is_missing) {
                continue;
            }
            let lowest = watermarks.into_values().min().unwrap_or(i64::MIN);
            records.extend((0..self.tasks).map(|partition| SavedRecord {
                topic: topic.clone(),
                partition,
                key: Some(Binary(WATERMARK_KEY.into())),
                value: Some(Binary(lowest.to_string().into())),
                headers: Vec::new(),
            }));
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use highwater_streams_plan::{Input, Stage, StepState};

    use super::*;

    /// The watermarks of three tasks, after two have stored these.
    fn rescaled(moved_format: Option<u32>, stored: &[&str]) -> Vec<Vec<u8>> {
        let log = topics::state("app", "stage");
        let stage = Stage {
            tasks: 2,
            inputs: vec![Input {
                moved_format,
                ..Input::default()
            }],
            state_topic: Some(log.clone()),
            ..Stage::default()
        };
        let step = StepState {
            stage: "stage".to_owned(),
            partitions: 2,
            paired_stores: Some(BTreeSet::new()),
            ..StepState::default()
        };
        let mut head = Head {
            savepoint: 1,
            app: "app".to_owned(),
            plan: Plan {
                stages: vec![stage],
                state: [("step".to_owned(), step)].into(),
                ..Plan::default()
            },
            offsets: Vec::new(),
            topics: Vec::new(),
            dead: None,
        };
        let mut rescaling = Rescaling::new(&mut head, 3).unwrap();
        for (partition, watermark) in (0..).zip(stored) {
            rescaling.place(SavedRecord {
                topic: log.clone(),
                partition,
                key: Some(Binary(WATERMARK_KEY.into())),
                value: Some(Binary(watermark.as_bytes().into())),
                headers: Vec::new(),
            });
        }
        Vec::from_iter(rescaling.finish().into_iter().map(|it| it.value.unwrap().0))
    }

    #[test]
    fn no_task_begins_later_than_an_old_one_stood() {
        assert_eq!(rescaled(None, &["70", "50"]), [b"50"; 3]);
        assert_eq!(rescaled(None, &["70"]).len(), 0);
        assert_eq!(rescaled(Some(1), &["70"]), [b"70"; 3]);
    }
}
