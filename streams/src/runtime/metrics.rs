//! A copy's status as metrics.

use std::fmt::{self, Display};

use highwater_streams_plan::TaskStatus;

use super::{Status, StepStatus};

impl Status {
    /// The status in the text format of Prometheus, as [`App::http`](crate::App::http) serves it.
    pub fn prometheus(&self) -> String {
        fmt::from_fn(|f| {
            let page = &mut Page {
                f,
                app: &self.app,
                name: "",
            };
            self.write_metrics(page)?;
            self.write_steps(page)
        })
        .to_string()
    }

    fn write_steps(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        let labels = |of: &StepStatus| {
            let (stage, step, index) = (&of.stage, &of.name, of.index);
            format!(",stage=\"{stage}\",step=\"{step}\",index=\"{index}\"")
        };
        page.family(
            "step_events_total",
            "counter",
            "Events that an operator took.",
        )?;
        for step in &self.steps {
            page.sample("", &labels(step), step.events)?;
        }
        page.family(
            "step_seconds_total",
            "counter",
            "Time that an operator ran.",
        )?;
        for step in &self.steps {
            page.sample("", &labels(step), step.busy_time.as_secs_f64())?;
        }
        let help = "Age of the oldest call of a function that has not returned.";
        page.family("longest_call_seconds", "gauge", help)?;
        page.sample("", "", self.longest_call.as_secs_f64())?;
        let help = "Records that were not in the partition of their key.";
        page.family("misplaced_total", "counter", help)?;
        page.sample("", "", self.misplaced)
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
        let help = "Events that were written too late to be handled in their order.";
        page.family("stragglers_total", "counter", help)?;
        page.sample("", "", self.summary.stragglers)?;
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
            "Changelog records left to restore.",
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
