//! The state of a copy in a file, in Prometheus' text format.

use std::path::Path;
use std::{fs, io};

use highwater_diagnosis::now_ms;
use highwater_mirror::TopicStatus;

use crate::failure::Failure;

/// Replaces the file, so that no reader sees a part of it.
pub(super) fn write(path: &Path, topics: &[TopicStatus]) -> Result<(), Failure> {
    let replace = || -> io::Result<()> {
        let new = path.with_added_extension("new");
        fs::write(&new, page(topics))?;
        fs::rename(new, path)
    };
    replace().map_err(|error| {
        Failure::new(
            format!("cannot write the metrics to {}", path.display()),
            error,
        )
        .remedy("give --metrics-file a file in a directory that this user can write to")
    })
}

/// The names of topics have no character that a label must escape.
fn page(topics: &[TopicStatus]) -> String {
    let head = |name: &str, kind: &str, help: &str| {
        format!("# HELP highwater_mirror_{name} {help}\n# TYPE highwater_mirror_{name} {kind}\n")
    };
    let family = |name: &str, kind, help, value: fn(&TopicStatus) -> Option<u64>| {
        let samples = topics.iter().filter_map(|status| {
            let (topic, value) = (&status.topic, value(status)?);
            Some(format!(
                "highwater_mirror_{name}{{topic=\"{topic}\"}} {value}\n"
            ))
        });
        head(name, kind, help) + &samples.collect::<String>()
    };
    [
        family(
            "records_total",
            "counter",
            "Records copied by this run.",
            |it| Some(it.records),
        ),
        family(
            "lag_offsets",
            "gauge",
            "Source offsets left to copy.",
            |it| it.lag,
        ),
        family(
            "behind_seconds",
            "gauge",
            "Time since the target was last known to have everything.",
            |it| Some(it.behind.as_secs()),
        ),
        head(
            "report_timestamp_seconds",
            "gauge",
            "When this was written.",
        ),
        format!(
            "highwater_mirror_report_timestamp_seconds {}\n",
            now_ms() / 1000
        ),
    ]
    .concat()
}
