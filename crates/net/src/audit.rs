//! The audit log: one JSON object a line for logins, refusals and changes.
//!
//! Recording never waits for the disk. Changes that do not fit into the queue go to the broker's
//! log; other events are dropped and counted.

mod change;
mod repetitions;

use std::fmt::Display;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub use change::{Change, audited, audited_each};
use highwater_config::AUDIT_TARGET;
use highwater_consensus::Clock;
use highwater_proto::task::spawn_blocking;
use highwater_storage::mutex::lock;
use prometheus::IntCounter;
use repetitions::Repetitions;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, interval_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// Lines that wait to be written, and different events whose repetitions are counted.
const MAX_EVENTS: usize = 10_000;
/// Longer values are cut: clients choose some of them.
const MAX_VALUE_BYTES: usize = 1024;
/// How long repetitions are counted before their number is written.
const REPETITION_WINDOW: Duration = Duration::from_secs(60);

/// Something that happened, as named values.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[must_use]
pub struct Event(Vec<(&'static str, String)>);

impl Event {
    pub fn new(name: &'static str) -> Self {
        Self(Vec::new()).with("event", name)
    }

    pub fn with(mut self, key: &'static str, value: impl Display) -> Self {
        let mut value = value.to_string();
        value.truncate(value.floor_char_boundary(MAX_VALUE_BYTES));
        value.shrink_to_fit();
        self.0.push((key, value));
        self
    }

    pub fn with_some(self, key: &'static str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.with(key, value),
            None => self,
        }
    }

    /// Adds values, separated by commas.
    pub fn with_all(self, key: &'static str, values: impl IntoIterator<Item: Display>) -> Self {
        let values = values.into_iter().take(MAX_VALUE_BYTES);
        self.with(
            key,
            Vec::from_iter(values.map(|one| one.to_string())).join(","),
        )
    }

    fn get(&self, key: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(one, _)| *one == key)?;
        Some(value)
    }
}

/// The audit log of a broker. Clones share it.
#[derive(Clone, Debug)]
pub struct Audit(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None`: lines go to the broker's log.
    file: Option<PathBuf>,
    records_allowed: bool,
    clock: Clock,
    dropped: IntCounter,
    lines: Mutex<Vec<String>>,
    has_lines: Notify,
    repetitions: Mutex<Repetitions>,
}

impl Audit {
    /// A log that [`run`](Self::run) appends to `file`, or to the broker's log if that is empty.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn open(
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

    /// Records an event, which is never dropped.
    pub fn record(&self, event: Event) {
        if let Err(line) = self.enqueue(event, 1, MAX_EVENTS) {
            info!(target: AUDIT_TARGET, "{line}");
        }
    }

    /// Records an event that clients can cause at any rate. Equal ones that follow, and those
    /// beyond their client's share, are counted and written as one line within a minute. They leave
    /// half of the queue to the other events.
    pub(crate) fn record_repeated(&self, event: Event) {
        let is_admitted = lock(&self.0.repetitions).admit(&event);
        if is_admitted && self.enqueue(event, 1, MAX_EVENTS / 2).is_err() {
            self.0.dropped.inc();
        }
    }

    /// Writes events until `stop`, and then those that are left.
    pub async fn run(self, stop: CancellationToken) {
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

    /// The tables of a window bound these lines, and they are written next.
    fn enqueue_repetitions(&self) {
        let repetitions = std::mem::take(&mut *lock(&self.0.repetitions));
        for (event, count) in repetitions.into_counts() {
            drop(self.enqueue(event, count, usize::MAX));
        }
    }

    /// Gives the line back if `max_lines` are waiting.
    fn enqueue(&self, event: Event, count: u64, max_lines: usize) -> Result<(), String> {
        let time = jiff::Timestamp::from_millisecond(self.0.clock.now_ms()).unwrap_or_default();
        let mut object = json!({"time": format!("{time:.3}")});
        for (key, value) in event.0 {
            object[key] = value.into();
        }
        object["count"] = count.into();
        let line = object.to_string();
        let mut lines = lock(&self.0.lines);
        if lines.len() >= max_lines {
            return Err(line);
        }
        lines.push(line);
        self.0.has_lines.notify_one();
        Ok(())
    }

    async fn write(&self) {
        let lines = std::mem::take(&mut *lock(&self.0.lines));
        if let Some(file) = self.0.file.clone().filter(|_| !lines.is_empty()) {
            let text = lines.join("\n") + "\n";
            let written = spawn_blocking(move || append(&file, &text)).await;
            match written.map_err(io::Error::from).flatten() {
                Ok(()) => return,
                Err(error) => warn!(%error, "cannot write to audit.file; its lines follow here"),
            }
        }
        for line in lines {
            info!(target: AUDIT_TARGET, "{line}");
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
    use highwater_proto::{ApiError, Reason};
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
    async fn a_client_that_invents_names_uses_up_only_its_own_share() {
        let refused = |who, topic: u64| {
            Event::new("refused")
                .with("principal", who)
                .with("resource", topic)
        };
        let (lines, dropped) = written(|audit| {
            for name in 0..20_000 {
                audit.record_repeated(refused("User:eve", name));
                let guess = Event::new("login_failed").with("from", "10.0.0.1");
                audit.record_repeated(guess.with("principal", name));
            }
            audit.record_repeated(refused("User:ada", 0));
        })
        .await;
        let (omitted, told): (Vec<_>, Vec<_>) =
            lines.iter().partition(|line| line["event"] == "omitted");
        let share = repetitions::REFUSALS_OF_CLIENT;
        assert_eq!((told.len() as u64, dropped), (2 * share + 1, 0));
        assert_eq!(told.last().unwrap()["principal"], "User:ada");
        assert_eq!(
            Vec::from_iter(omitted.iter().map(|line| &line["count"])),
            [20_000 - share; 2]
        );
    }

    #[tokio::test]
    async fn a_change_is_recorded_unless_it_certainly_failed() {
        let (lines, _) = written(|audit| {
            let begin = || Change::begin(audit, Event::new("changed"));
            begin().end(None);
            begin().end(Some(&ApiError::new(Reason::PolicyViolation, "")));
            begin().end(Some(&ApiError::new(Reason::RequestTimedOut, "")));
            drop(begin());
        })
        .await;
        assert_eq!(
            Vec::from_iter(lines.iter().map(|line| line["error"].as_str())),
            [None, Some("REQUEST_TIMED_OUT"), Some("abandoned")]
        );
    }

    #[tokio::test]
    async fn a_flood_of_refusals_leaves_room_for_changes() {
        let flood = |audit: &Audit| {
            for number in 0..MAX_EVENTS / 2 + 3 {
                audit.record_repeated(Event::new("refused").with("principal", number));
            }
            audit.record(Event::new("changed"));
        };
        let (lines, dropped) = written(flood).await;
        assert_eq!(lines.last().unwrap()["event"], "changed");
        assert_eq!(dropped, 3);
    }
}
