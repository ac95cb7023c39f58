//! What a copy reports about itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::time::Duration;

use highwater_client::TopicPartition;
use highwater_streams_plan::TaskStatus;

use crate::LateReason;
use crate::task::{Counts, TaskId};

const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// What a copy has committed since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// Records read from the input topics.
    pub records: u64,
    /// Late events, whether or not the program handles them.
    pub late: u64,
    /// Records sent to the dead topic.
    pub dead: u64,
}

/// What a copy has done and is doing.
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
    /// Records read from state logs, for restores and standbys.
    pub restored_records: u64,
    /// The share of recent time that the workers spent processing, from 0 to 1.
    pub busy_ratio: f64,
    /// The tasks that this copy runs.
    pub tasks: Vec<TaskStatus>,
    /// The number of other tasks whose state it follows and has caught up with.
    pub ready_standbys: usize,
}

impl Status {
    /// The status in the text format of Prometheus, for the program's `/metrics` page.
    pub fn prometheus(&self) -> String {
        fmt::from_fn(|f| {
            self.write_metrics(&mut Page {
                f,
                app: &self.app,
                name: "",
            })
        })
        .to_string()
    }

    fn write_metrics(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        page.family(
            "records_total",
            "counter",
            "Records read from input topics.",
        )?;
        page.sample("", "", self.summary.records)?;
        page.family("dead_total", "counter", "Records sent to the dead topic.")?;
        page.sample("", "", self.summary.dead)?;
        page.family("late_total", "counter", "Late events.")?;
        for (reason, count) in &self.late {
            page.sample("", &format!(",reason=\"{}\"", reason.as_str()), count)?;
        }
        page.family("commit_seconds", "summary", "Duration of commits.")?;
        page.sample("_sum", "", self.commit_time.as_secs_f64())?;
        page.sample("_count", "", self.commits)?;
        page.family(
            "busy_ratio",
            "gauge",
            "Share of time that workers spend processing.",
        )?;
        page.sample("", "", self.busy_ratio)?;
        page.family("lag_records", "gauge", "Input records not processed yet.")?;
        page.tasks(&self.tasks, |task| Some(task.lag))?;
        page.family(
            "state_bytes",
            "gauge",
            "Approximate size of a task's state.",
        )?;
        page.tasks(&self.tasks, |task| Some(task.state_bytes))?;
        page.family(
            "restore_records_left",
            "gauge",
            "State log records left to restore.",
        )?;
        page.tasks(&self.tasks, |task| task.restore_records_left.or(Some(0)))?;
        page.family(
            "watermark_lag_seconds",
            "gauge",
            "The clock less a task's watermark.",
        )?;
        page.tasks(&self.tasks, |task| {
            Some(task.reported_at_ms.saturating_sub(task.watermark_ms?) as f64 / 1000.0)
        })
    }
}

/// Names of apps and stages have no characters that need escaping.
struct Page<'a, 'f> {
    f: &'a mut fmt::Formatter<'f>,
    app: &'a str,
    name: &'static str,
}

impl Page<'_, '_> {
    fn family(&mut self, name: &'static str, kind: &str, help: &str) -> fmt::Result {
        self.name = name;
        writeln!(self.f, "# HELP highwater_app_{name} {help}")?;
        writeln!(self.f, "# TYPE highwater_app_{name} {kind}")
    }

    fn sample(&mut self, suffix: &str, labels: &str, value: impl Display) -> fmt::Result {
        let Self { f, app, name } = self;
        writeln!(
            f,
            "highwater_app_{name}{suffix}{{app=\"{app}\"{labels}}} {value}"
        )
    }

    fn tasks<T: Display>(
        &mut self,
        tasks: &[TaskStatus],
        value: impl Fn(&TaskStatus) -> Option<T>,
    ) -> fmt::Result {
        tasks.iter().try_for_each(|task| {
            let labels = format!(",stage=\"{}\",partition=\"{}\"", task.stage, task.partition);
            value(task).map_or(Ok(()), |value| self.sample("", &labels, value))
        })
    }
}

/// State shared by the workers and the session. It is never touched for a single event.
#[derive(Default)]
pub(super) struct Board {
    pub(super) totals: Status,
    pub(super) tasks: BTreeMap<TaskId, TaskStatus>,
    /// How many records of its state log each store lacks.
    pub(super) behind: BTreeMap<TaskId, u64>,
    /// By worker.
    pub(super) busy_ratios: BTreeMap<u32, f64>,
    /// Committed offsets of moved topics that are not trimmed yet.
    pub(super) trimmable: BTreeMap<TopicPartition, u64>,
    /// Where a bounded run ends.
    pub(super) ends: BTreeMap<TopicPartition, u64>,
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
        Status {
            app: app.to_owned(),
            busy_ratio: self
                .busy_ratios
                .values()
                .fold(0.0, |sum, ratio| sum + ratio)
                / self.busy_ratios.len().max(1) as f64,
            tasks: self.tasks.values().cloned().collect(),
            ready_standbys: standbys.filter(|(_, behind)| **behind == 0).count(),
            ..self.totals.clone()
        }
    }

    pub(super) fn count(&mut self, counts: &Counts) {
        self.totals.summary.records += counts.records;
        self.totals.summary.dead += counts.dead;
        for (reason, count) in &counts.late {
            self.totals.summary.late += count;
            *self.totals.late.entry(*reason).or_default() += count;
        }
    }

    pub(super) fn forget_tasks(&mut self) {
        self.tasks.clear();
        self.behind.clear();
        self.busy_ratios.clear();
        self.trimmable.clear();
        self.finished.clear();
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
