//! The input of the assignor `task` for one member: its stages and its local state copies.
//!
//! A *stage* is a set of co-partitioned topics that are processed together, like a sub-topology in
//! Kafka Streams. A *task* is one partition number of a stage.

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::TopicId;

use super::catalog::Catalog;

/// A state copy that lags by at most this many records counts as caught up, so it can take over.
const CAUGHT_UP_RECORDS: u64 = 10_000;

/// The name of a stage and a partition number.
pub type TaskId = (String, u32);

/// The stages of a member. Empty for members that use another assignor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tasks {
    /// The stages by name.
    pub stages: BTreeMap<String, Stage>,
    /// How many standby replicas the member wants for each stateful task.
    pub standbys: u32,
}

/// Co-partitioned topics: their partitions with the same number are processed together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stage {
    pub(crate) names: BTreeSet<String>,
    pub(crate) format: u64,
    pub(crate) keeps_state: bool,
    /// The ids of those of `names` that exist.
    pub(crate) topics: BTreeSet<TopicId>,
    /// The lag class of each partition number whose state the member has.
    pub(crate) copies: BTreeMap<u32, u32>,
    /// The partition numbers for which the member is a standby.
    pub(crate) standbys: BTreeSet<u32>,
}

impl Stage {
    /// A stage over the topics with these names, whose state has the version `format`.
    pub fn new(names: BTreeSet<String>, format: u64, keeps_state: bool) -> Self {
        Self {
            names,
            format,
            keeps_state,
            ..Self::default()
        }
    }

    /// The names of its topics.
    pub fn names(&self) -> &BTreeSet<String> {
        &self.names
    }
}

impl Tasks {
    /// Returns a copy with the topic names resolved to ids in `catalog`.
    pub(crate) fn resolved(&self, catalog: &Catalog) -> Self {
        self.changed(|_, stage| {
            stage.topics = stage
                .names
                .iter()
                .filter_map(|name| catalog.id_of(name))
                .collect();
        })
    }

    /// Returns a copy with the state copies that a heartbeat reports, each with its lag in records.
    pub(crate) fn with_copies(&self, lags: &BTreeMap<TaskId, u64>) -> Self {
        self.changed(|name, stage| {
            let of_stage = lags.range((name.clone(), 0)..=(name.clone(), u32::MAX));
            stage.copies = of_stage
                .map(|(task, lag)| (task.1, lag_class(*lag)))
                .collect();
        })
    }

    /// Returns a copy whose standby tasks are `tasks`.
    pub(crate) fn with_standbys(&self, tasks: &BTreeSet<TaskId>) -> Self {
        self.changed(|name, stage| {
            let of_stage = tasks.range((name.clone(), 0)..=(name.clone(), u32::MAX));
            stage.standbys = of_stage.map(|task| task.1).collect();
        })
    }

    /// The tasks for which the member is a standby.
    pub(crate) fn standby_tasks(&self) -> Vec<TaskId> {
        let tasks = self.stages.iter().flat_map(|(name, stage)| {
            stage
                .standbys
                .iter()
                .map(|partition| (name.clone(), *partition))
        });
        tasks.collect()
    }

    fn changed(&self, change: impl Fn(&String, &mut Stage)) -> Self {
        let mut tasks = self.clone();
        for (name, stage) in &mut tasks.stages {
            change(name, stage);
        }
        tasks
    }
}

/// Buckets a lag: 0 if caught up, and one more for each factor of ten. Only the bucket is stored,
/// so that most heartbeats write nothing to the log.
fn lag_class(records: u64) -> u32 {
    (records.saturating_sub(1) / CAUGHT_UP_RECORDS)
        .checked_ilog10()
        .map_or(0, |log| log + 1)
}
