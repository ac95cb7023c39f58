//! The audit log: one JSON object a line for logins, refusals and changes.
//!
//! Recording never waits for the disk. Events that do not fit into the queue are dropped and
//! counted.

use std::collections::HashMap;
use std::fmt::Display;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_consensus::Clock;
use prometheus::IntCounter;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, interval_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::mutex::lock;

/// Lines that wait to be written, and different events whose repetitions are counted.
const MAX_EVENTS: usize = 10_000;
/// Longer values are cut: clients choose some of them.
const MAX_VALUE_BYTES: usize = 1024;
/// How long repetitions are counted before their number is written.
const REPETITION_WINDOW: Duration = Duration::from_secs(60);

/// Something that happened, as named values.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[must_use]
pub(crate) struct Event(Vec<(&'static str, String)>);

impl Event {
    pub(crate) fn new(name: &'static str) -> Self {
        Self(Vec::new()).with("event", name)
    }

    pub(crate) fn with(mut self, key: &'static str, value: impl Display) -> Self {
        let mut value = value.to_string();
        value.truncate(value.floor_char_boundary(MAX_VALUE_BYTES));
        value.shrink_to_fit();
        self.0.push((key, value));
        self
    }

    pub(crate) fn with_some(self, key: &'static str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.with(key, value),
            None => self,
        }
    }
}

/// The audit log of a broker. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Audit(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None`: lines go to the broker's log.
    file: Option<PathBuf>,
    records_allowed: bool,
    clock: Clock,
    dropped: IntCounter,
    lines: Mutex<Vec<String>>,
    has_lines: Notify,
    repetitions: Mutex<HashMap<Event, u64>>,
}

impl Audit {
    /// A log that [`run`](Self::run) appends to `file`, or to the broker's log if that is empty.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub(crate) fn open(
        file: &Path,
        records_allowed: bool,
        clock: Clock,
        dropped: IntCounter,
    ) -> io::Result<Self> {
        let file = (!file.as_os_str().is_empty()).then(|| file.to_owned());
        if let Some(file) = &file {
            append(file, "")?;
        }
        Ok(Self(Arc::new(Shared {
            file,
            records_allowed,
            clock,
            dropped,
            lines: Mutex::default(),
            has_lines: Notify::new(),
            repetitions: Mutex::default(),
        })))
    }

    /// Whether allowed operations are to be recorded too.
    pub(crate) fn records_allowed(&self) -> bool {
        self.0.records_allowed
    }

    /// Records an event.
    pub(crate) fn record(&self, event: Event) {
        self.enqueue(event, 1, MAX_EVENTS);
    }

    /// Records an event that clients can cause at any rate. Equal ones that follow are counted, and
    /// written as one line within a minute. They leave half of the queue to the other events.
    pub(crate) fn record_repeated(&self, event: Event) {
        let mut repetitions = lock(&self.0.repetitions);
        if let Some(count) = repetitions.get_mut(&event) {
            *count += 1;
            return;
        }
        if repetitions.len() < MAX_EVENTS {
            repetitions.insert(event.clone(), 0);
        }
        drop(repetitions);
        self.enqueue(event, 1, MAX_EVENTS / 2);
    }

    /// Writes events until `stop`, and then those that are left.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut windows = interval_at(Instant::now() + REPETITION_WINDOW, REPETITION_WINDOW);
        loop {
            tokio::select! {
                () = self.0.has_lines.notified() => self.write().await,
                _ = windows.tick() => self.enqueue_repetitions(),
                () = stop.cancelled() => break,
            }
        }
        self.enqueue_repetitions();
        self.write().await;
    }

    fn enqueue_repetitions(&self) {
        let repetitions = std::mem::take(&mut *lock(&self.0.repetitions));
        for (event, count) in repetitions.into_iter().filter(|(_, count)| *count > 0) {
            self.enqueue(event, count, MAX_EVENTS / 2);
        }
    }

    fn enqueue(&self, event: Event, count: u64, max_lines: usize) {
        let time = jiff::Timestamp::from_millisecond(self.0.clock.now_ms()).unwrap_or_default();
        let mut object = json!({"time": format!("{time:.3}")});
        for (key, value) in event.0 {
            object[key] = value.into();
        }
        object["count"] = count.into();
        let line = object.to_string();
        let mut lines = lock(&self.0.lines);
        if lines.len() < max_lines {
            lines.push(line);
            self.0.has_lines.notify_one();
        } else {
            self.0.dropped.inc();
        }
    }

    async fn write(&self) {
        let lines = std::mem::take(&mut *lock(&self.0.lines));
        if let Some(file) = self.0.file.clone().filter(|_| !lines.is_empty()) {
            let text = lines.join("\n") + "\n";
            let written = tokio::task::spawn_blocking(move || append(&file, &text)).await;
            match written.map_err(io::Error::from).flatten() {
                Ok(()) => return,
                Err(error) => warn!(%error, "cannot write to audit.file; its lines follow here"),
            }
        }
        for line in lines {
            info!(target: "audit", "{line}");
        }
    }
}

/// The file is opened for each write, so that it can be rotated by renaming it.
fn append(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// The lines that are written for these events, and how many are dropped.
    async fn written(events: impl FnOnce(&Audit)) -> (Vec<Value>, u64) {
        let file = tempfile::NamedTempFile::new().unwrap();
        let dropped = IntCounter::new("dropped", "dropped").unwrap();
        let audit = Audit::open(file.path(), false, Clock::default(), dropped.clone()).unwrap();
        events(&audit);
        let stop = CancellationToken::new();
        stop.cancel();
        audit.run(stop).await;
        let text = std::fs::read_to_string(&file).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
        (lines.collect(), dropped.get())
    }

    #[tokio::test]
    async fn repetitions_are_counted_and_values_cannot_forge_lines() {
        let name = "a\"}\n{\"event\":\"login";
        let event = || Event::new("refused").with("user", name);
        let (lines, _) = written(|audit| (0..5).for_each(|_| audit.record_repeated(event()))).await;
        assert_eq!(
            Vec::from_iter(lines.iter().map(|line| &line["count"])),
            [1, 4]
        );
        assert_eq!(lines[1]["user"], name);
    }

    #[tokio::test]
    async fn a_flood_of_refusals_leaves_room_for_changes() {
        let flood = |audit: &Audit| {
            for number in 0..MAX_EVENTS / 2 + 3 {
                audit.record_repeated(Event::new("refused").with("user", number));
            }
            audit.record(Event::new("changed"));
        };
        let (lines, dropped) = written(flood).await;
        assert_eq!(lines.last().unwrap()["event"], "changed");
        assert_eq!(dropped, 3);
    }
}
