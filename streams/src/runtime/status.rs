//! What an instance reports about itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_client::TopicPartition;
use highwater_streams_plan::{TaskReport, TaskStatus};

use super::Instance;
use super::misplaced::{Finding, Findings};
use crate::LateReason;
use crate::task::{Counts, End, TaskId};
use crate::time::{Newest, Published, TopicTime, WriterLog};
use crate::topology::Stage;

const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// What an instance has committed since it started. A commit whose answer was lost is not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// Records read from the input topics.
    pub records: u64,
    /// Late events, whether or not the program handles them.
    pub late: u64,
    /// Records sent to the dead topic.
    pub dead: u64,
    /// Events that were written too late to be handled in their order. While this is 0, the results
    /// are the same in each run, except where the wall clock decides.
    pub stragglers: u64,
}

/// What an instance has done and is doing.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// The app's name.
    pub app: String,
    /// Totals since the start.
    pub summary: Summary,
    /// The late events by reason.
    pub late: BTreeMap<LateReason, u64>,
    /// The number of commits.
    pub commits: u64,
    /// The time that they took together.
    pub commit_time: Duration,
    /// Records read from changelogs, for restores and standbys.
    pub restored_records: u64,
    /// The share of recent time that the workers spent processing, from 0 to 1.
    pub busy_ratio: f64,
    /// The tasks that this instance runs.
    pub tasks: Vec<TaskStatus>,
    /// The number of other tasks whose state it follows and has caught up with.
    pub ready_standbys: usize,
    /// What each operator has done in this instance's commits.
    pub steps: Vec<StepStatus>,
    /// Records that this instance has found outside the partition of their key. Each has made the
    /// app repartition an input.
    pub misplaced: u64,
    /// How long the longest call of a function that has not returned has lasted.
    pub longest_call: Duration,
    /// What `highwater app describe` says about this instance's tasks, such as a function that does
    /// not return, a setting that would let time go on, or why a task does not begin. The wording
    /// may change.
    pub notes: Vec<String>,
}

/// Totals of one operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StepStatus {
    /// Its stage.
    pub stage: String,
    /// Its place among the stage's operators.
    pub index: usize,
    /// Its name.
    pub name: String,
    /// The events that it took. The first `read` of a stage counts the records of all inputs.
    pub events: u64,
    /// The time that it ran.
    pub busy_time: Duration,
}

/// State shared by the workers and the session. It is never touched for a single event.
#[derive(Default)]
pub(super) struct Board {
    pub(super) totals: Status,
    pub(super) tasks: BTreeMap<TaskId, TaskReport>,
    /// Why the instance stays out of the group.
    pub(super) absence: Option<String>,
    /// The instance that runs a backfill for this one.
    pub(super) backfill: Option<Arc<Instance>>,
    /// It stands by, because another program has taken the app over.
    pub(super) is_superseded: bool,
    /// While another instance takes over, the operators that it removes. The tasks are paused.
    pub(super) draining: Option<BTreeSet<String>>,
    /// The id of its takeover request, while that may be stored.
    pub(super) takeover: Option<String>,
    /// A sentence for each task in which a call is taking long. Its worker cannot report that.
    pub(super) long_calls: BTreeMap<TaskId, String>,
    /// Sentences about a whole stage, by its name. Its first task reports them.
    pub(super) stage_notes: BTreeMap<String, BTreeSet<String>>,
    pub(super) misplaced: Findings,
    /// The committed watermark of each task at each output.
    pub(super) output_marks: BTreeMap<Arc<str>, BTreeMap<TaskId, Published>>,
    /// The outputs that have got records since their watermarks were published.
    pub(super) written: BTreeSet<Arc<str>>,
    /// By input topic and by the app that writes it.
    pub(super) writers: BTreeMap<String, BTreeMap<String, WriterLog>>,
    pub(super) topic_times: BTreeMap<Arc<str>, TopicTime>,
    /// How far all instances have read.
    pub(super) newest: Newest,
    steps: BTreeMap<(String, usize), StepStatus>,
    /// How many records of its changelog each store lacks.
    pub(super) behind: BTreeMap<TaskId, u64>,
    /// By worker.
    pub(super) busy_ratios: BTreeMap<u32, f64>,
    /// Committed offsets of repartition topics that are not trimmed yet.
    pub(super) trimmable: BTreeMap<TopicPartition, u64>,
    /// How far this instance has read the topics of `table_everywhere`.
    pub(super) everywhere: BTreeMap<TopicPartition, u64>,
    /// Where a bounded run ends.
    pub(super) ends: BTreeMap<TopicPartition, End>,
    /// The partitions of input topics among those, until they are read to that end.
    pub(super) unread: BTreeSet<TopicPartition>,
    /// The tasks that have made the last commit of a bounded run.
    pub(super) finished: BTreeSet<TaskId>,
    warned_at: BTreeMap<String, Duration>,
}

impl Board {
    pub(super) fn status(&self, app: &str) -> Status {
        let standbys = self
            .behind
            .iter()
            .filter(|(task, _)| !self.tasks.contains_key(task));
        let notes = self.reports().flat_map(|TaskReport { status, notes }| {
            let task = format!("{}/{}", status.stage, status.partition);
            notes.into_iter().map(move |note| format!("{task}: {note}"))
        });
        Status {
            app: app.to_owned(),
            busy_ratio: self
                .busy_ratios
                .values()
                .fold(0.0, |sum, ratio| sum + ratio)
                / self.busy_ratios.len().max(1) as f64,
            tasks: self.tasks.values().map(|it| it.status.clone()).collect(),
            steps: self.steps.values().cloned().collect(),
            notes: notes.chain(self.activity()).collect(),
            ready_standbys: standbys.filter(|(_, behind)| **behind == 0).count(),
            ..self.totals.clone()
        }
    }

    /// What the instance does instead of running tasks.
    pub(super) fn activity(&self) -> Option<String> {
        let Some(backfill) = &self.backfill else {
            return self.absence.clone();
        };
        let board = backfill.board();
        let records = board.totals.summary.records;
        Some(board.absence.clone().unwrap_or_else(|| {
            format!(
                "this instance takes the app over, and backfills its new operators. It has read \
                 {records} old records"
            )
        }))
    }

    pub(super) fn end_backfill(&mut self) {
        self.absence = self.activity();
        self.backfill = None;
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = TaskReport> {
        self.tasks.iter().map(|(task, report)| {
            let mut report = report.clone();
            report.notes.extend(self.long_calls.get(task).cloned());
            if task.partition == 0 {
                let of_stage = self.stage_notes.get(&report.status.stage);
                report.notes.extend(of_stage.into_iter().flatten().cloned());
            }
            report
        })
    }

    pub(super) fn count(&mut self, stage: &Stage, counts: &Counts) {
        for (index, (events, time)) in counts.steps.iter().enumerate() {
            let step = self.steps.entry((stage.name.clone(), index));
            let step = step.or_insert_with(|| StepStatus {
                stage: stage.name.clone(),
                index,
                name: stage.steps[index].node.name.clone(),
                ..StepStatus::default()
            });
            step.events += events;
            step.busy_time += *time;
        }
        self.totals.summary.records += counts.records;
        self.totals.summary.dead += counts.dead;
        self.totals.summary.stragglers += counts.stragglers;
        for (reason, count) in &counts.late {
            self.totals.summary.late += count;
            *self.totals.late.entry(*reason).or_default() += count;
        }
    }

    pub(super) fn add_misplaced(&mut self, topic: &str, finding: Finding) {
        self.totals.misplaced += 1;
        self.misplaced.insert(topic.to_owned(), finding);
    }

    pub(super) fn forget_tasks(&mut self) {
        self.tasks.clear();
        self.long_calls.clear();
        self.totals.longest_call = Duration::ZERO;
        self.output_marks.clear();
        self.writers.clear();
        self.behind.clear();
        self.busy_ratios.clear();
        self.trimmable.clear();
        self.finished.clear();
        self.unread.clear();
        self.newest = Newest::default();
    }

    pub(super) fn may_warn(&mut self, subject: &str, now: Duration) -> bool {
        let is_due = self
            .warned_at
            .get(subject)
            .is_none_or(|at| now >= *at + WARNING_INTERVAL);
        if is_due {
            self.warned_at.insert(subject.to_owned(), now);
        }
        is_due
    }
}
