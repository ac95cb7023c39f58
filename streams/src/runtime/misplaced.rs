//! Repartitions an input whose keys are not in the partitions that murmur2 gives for them.
//!
//! A task fails at such a key before it commits anything of it. The instance then stores a plan in
//! which the input passes a repartition topic, and the other instances follow that plan.
//!
//! Other tasks could commit meanwhile without the records that were misplaced, for example a join
//! without its row. So a new table is checked whole before any task starts, and other inputs by
//! the first records of each partition.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use highwater_client::{GroupCommits, partition_of_key};
use highwater_proto::batch::Record;
use highwater_streams_plan as stored;

use super::deployment::Catalog;
use super::first_records::{self, Search};
use super::losses::KnownLosses;
use super::{Instance, offsets};
use crate::error::{Error, Result};
use crate::topology::Plan;

/// How many records of each partition are checked before a new plan is stored. A new table is
/// checked whole.
const SAMPLED_RECORDS: usize = 1000;

/// The first misplaced record of each input that the stored plan does not repartition yet.
pub(super) type Findings = BTreeMap<String, Finding>;

#[derive(Clone, Copy)]
pub(super) struct Finding {
    pub(super) partition: u32,
    pub(super) offset: u64,
}

impl Finding {
    fn describe(self, topic: &str) -> String {
        let Self { partition, offset } = self;
        format!(
            "the key at offset {offset} of {topic}/{partition} is not in the partition that \
             murmur2 gives for it, as with librdkafka's default partitioner or in a topic that has \
             grown"
        )
    }
}

/// Notes a key that a task has met, for the next plan. Fails if no other plan would help.
pub(super) fn note(
    instance: &Instance,
    plan: &stored::Plan,
    topic: &str,
    finding: Finding,
) -> Result<()> {
    if plan.repartitioned.contains(topic) {
        return Err(Error::Misplaced {
            topic: topic.to_owned(),
            partition: finding.partition,
            offset: finding.offset,
        });
    }
    instance.board().add_misplaced(topic, finding);
    Ok(())
}

/// Adds the inputs that this instance has found to the plan from which the next one is made.
pub(super) fn add_findings(instance: &Instance, old: &mut stored::Plan, existing: &Catalog) {
    let mut board = instance.board();
    // The planner repartitions an input that has grown under the app in any case.
    board.misplaced.retain(|topic, _| {
        let partitions = existing.get(topic).map(|(_, partitions)| *partitions);
        partitions.is_some_and(|partitions| !old.has_grown(topic, partitions))
            && !old.repartitioned.contains(topic)
    });
    old.repartitioned.extend(board.misplaced.keys().cloned());
}

/// Checks the first records of the inputs whenever the plan changes. Returns whether it has found a
/// misplaced key, so that the app must be planned again.
pub(super) async fn sample(
    instance: &Instance,
    plan: &Plan,
    [old, new]: [&stored::Plan; 2],
    commits: &GroupCommits,
    losses: &KnownLosses,
) -> Result<bool> {
    if old == new {
        return Ok(false);
    }
    let mut is_found = false;
    for input in new.stages.iter().flat_map(|stage| &stage.inputs) {
        let topic = &input.topic;
        if new.repartitioned.contains(topic) || !relies_on_placement(plan, topic) {
            continue;
        }
        // A new lookup reads a table again, and plans of version 1 let misplaced records pass.
        let past_matters = input.is_table || old.version < stored::VERSION;
        let starts = if past_matters && old.input(topic).is_some() {
            (0..input.partitions).map(|it| input.start(it)).collect()
        } else {
            offsets::next_offsets(input, commits)
        };
        let limit = if input.is_table && !offsets::has_read(commits, losses, topic) {
            usize::MAX
        } else {
            SAMPLED_RECORDS
        };
        if let Some(finding) = find(instance, topic, &starts, limit).await? {
            instance.board().add_misplaced(topic, finding);
            is_found = true;
        }
    }
    Ok(is_found)
}

fn relies_on_placement(plan: &Plan, topic: &str) -> bool {
    plan.source_of(topic).is_some_and(|(step, reading)| {
        step.needs.placed_keys
            && step.partitions > 1
            && reading.moved_format.is_none()
            && reading.topic.checks_keys
    })
}

/// Reads up to `limit` records of each partition.
async fn find(
    instance: &Instance,
    topic: &str,
    starts: &[Option<u64>],
    limit: usize,
) -> Result<Option<Finding>> {
    let partitions = u32::try_from(starts.len()).unwrap_or(u32::MAX);
    let is_misplaced = |partition: u32, record: &Record| {
        let key = record.key.as_deref();
        key.is_some_and(|key| partition_of_key(key, partitions) != partition)
    };
    let search = Search {
        read: limit,
        kept: 1,
        is_wanted: &is_misplaced,
    };
    let mut samples = first_records::read(instance, topic, starts, search);
    while let Some((partition, misplaced)) = samples.try_next().await? {
        if let Some(record) = misplaced.first() {
            let offset = record.offset.0;
            return Ok(Some(Finding { partition, offset }));
        }
    }
    Ok(None)
}

/// Logs why the plan that this instance has just stored repartitions further inputs.
pub(super) fn announce(instance: &Instance, commits: &GroupCommits) {
    let findings = std::mem::take(&mut instance.board().misplaced);
    for (topic, finding) in findings {
        let commit = offsets::commit_in(commits, &topic, finding.partition);
        let was_processed = commit.is_some_and(|commit| commit.offset.0 > finding.offset);
        let past = if was_processed {
            ". The app has processed such records before, so its earlier joins and counts by key \
             may be wrong. `highwater app reset` computes them again"
        } else {
            ""
        };
        let cause = finding.describe(&topic);
        let message = format!("{topic} is repartitioned from now on, because {cause}{past}");
        instance.warn(&format!("repartitioned {topic}"), message);
    }
}

/// Adds the cause to the refusal of a plan that the program itself has not changed.
pub(super) fn explain(instance: &Instance, error: Error) -> Error {
    let board = instance.board();
    match (error, board.misplaced.first_key_value()) {
        (Error::Incompatible(problem), Some((topic, finding))) => Error::Incompatible(format!(
            "{}. So {topic} must be repartitioned, but {problem}. If each key is in one partition \
             only, and in the same one of each topic that is joined with {topic}, \
             `Topic::trust_partitioning` lets the app go on as it is",
            finding.describe(topic)
        )),
        (error, _) => error,
    }
}
