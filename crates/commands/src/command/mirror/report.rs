//! What `import` and `export` print: progress, lag, and the result.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use highwater_formats::Format;
use highwater_mirror::{Event, Mirror, TopicStatus};
use highwater_proto::CollectTree as _;
use highwater_terminal::{Progress, Table, counted};
use serde::Serialize;

use super::{failure, metrics};
use crate::context::{CommandContext, print};
use crate::failure::Failure;

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Report<'a> {
    context: &'a CommandContext,
    progress: Progress,
    /// With `--follow`, the time between two lines about the lag.
    follow: Option<Duration>,
}

/// A topic, as JSON.
#[derive(Serialize)]
struct TopicJson<'a> {
    topic: &'a str,
    partitions: u32,
    records: u64,
    lag: Option<u64>,
    behind_ms: u128,
    groups: &'a [String],
}

impl<'a> Report<'a> {
    pub(super) fn new(context: &'a CommandContext, follow: Option<Duration>) -> Self {
        Self {
            context,
            progress: Progress::open_ended(),
            follow,
        }
    }

    pub(super) fn note(&self, note: &str) {
        self.progress.aside(|| self.context.note(note));
    }

    pub(super) fn event(&self, event: Event) {
        match event {
            Event::Note(note) => self.note(&note),
            Event::Failed { subject, error } => {
                let failure = failure(format!("cannot copy {subject}"), error);
                self.progress.aside(|| self.context.report(&failure));
            }
        }
    }

    /// Shows how far the copy is. Returns only if stdout cannot be written.
    pub(super) async fn watch(&self, mirror: &Mirror<'_>, metrics_file: Option<&Path>) -> Failure {
        loop {
            tokio::time::sleep(self.follow.unwrap_or(REDRAW_INTERVAL)).await;
            let topics = mirror.status();
            // A full disk must not stop a standby.
            if let Some(Err(failure)) = metrics_file.map(|path| metrics::write(path, &topics)) {
                self.context.report(&failure);
            }
            if self.follow.is_none() {
                self.progress.draw(progress(&topics));
            } else if let Err(failure) = self.print_line(&topics) {
                return failure;
            }
        }
    }

    pub(super) fn end_progress(&self) {
        self.progress.finish();
    }

    pub(super) fn finish(&self, topics: Vec<TopicStatus>) -> Result<(), Failure> {
        self.end_progress();
        if self.follow.is_some() && self.context.format == Format::Json {
            return self.print_line(&topics);
        }
        self.context.answer(|| table(&topics), || json(&topics))
    }

    fn print_line(&self, topics: &[TopicStatus]) -> Result<(), Failure> {
        let line = match self.context.format {
            Format::Text | Format::Csv | Format::Tsv => lag_line(topics),
            Format::Json => serde_json::to_string(&json(topics))
                .map_err(|error| Failure::new("cannot print the lag as JSON", error))?,
        };
        print(&format!("{line}\n"))
    }
}

/// Records copied, and the lag if it is known.
fn totals(topics: &[TopicStatus]) -> (u64, Option<u64>) {
    let records = topics.iter().map(|topic| topic.records).sum();
    let add = |sum: u64, topic: &TopicStatus| Some(sum.saturating_add(topic.lag?));
    let lag = topics.iter().try_fold(0, add);
    (records, lag.filter(|_| !topics.is_empty()))
}

fn progress(topics: &[TopicStatus]) -> String {
    let (records, lag) = totals(topics);
    let copied = format!("{} copied", counted(records, "record"));
    match lag {
        Some(lag @ 1..) => {
            let percent = records * 100 / records.saturating_add(lag);
            format!("{percent}%: {copied}, {} left", counted(lag, "offset"))
        }
        _ => copied,
    }
}

fn lag_line(topics: &[TopicStatus]) -> String {
    let (records, lag) = totals(topics);
    let behind = topics.iter().map(|topic| topic.behind).max();
    let groups: BTreeSet<_> = topics.iter().flat_map(|topic| &topic.groups).collect_tree();
    format!(
        "lag {}, {} s behind; copied {} and the offsets of {}",
        lag_text(lag),
        behind.unwrap_or_default().as_secs(),
        counted(records, "record"),
        counted(groups.len() as u64, "group"),
    )
}

fn lag_text(lag: Option<u64>) -> String {
    lag.map_or_else(|| "unknown".into(), |lag| lag.to_string())
}

fn table(topics: &[TopicStatus]) -> String {
    if topics.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TOPIC", "PARTITIONS", "COPIED", "LAG", "GROUPS"]);
    for one in topics {
        let (lag, groups) = (lag_text(one.lag), one.groups.len());
        table.row([&one.topic, &one.partitions, &one.records, &lag, &groups]);
    }
    table.to_string()
}

fn json(topics: &[TopicStatus]) -> Vec<TopicJson<'_>> {
    let topics = topics.iter().map(|status| TopicJson {
        topic: &status.topic,
        partitions: status.partitions,
        records: status.records,
        lag: status.lag,
        behind_ms: status.behind.as_millis(),
        groups: &status.groups,
    });
    topics.collect()
}
