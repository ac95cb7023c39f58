//! The recent operations that were slow, so that a latency spike can be explained afterwards.
//!
//! It is always on. A fast operation costs two readings of the clock and a comparison.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::mutex::lock;
use crate::sync::{Mutex, MutexGuard};

/// Longer operations have a ring of their own. On a disk where every sync is slow they would
/// otherwise be forgotten within seconds.
const VERY_SLOW: Duration = Duration::from_millis(100);
/// Operations in each ring.
const CAPACITY: usize = 2048;
/// The least time between two lines in the broker's log, unless the second stall is twice as long.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// What took long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowKind {
    /// A request waited for its shard.
    Queue,
    /// A shard decided, appended and applied.
    Turn,
    /// The journal wrote a group and synced it.
    Journal,
    /// A checkpoint, which runs beside the requests.
    Checkpoint,
    /// A file or directory was synced.
    Sync,
    /// A write into the page cache.
    Write,
    /// A file was created, allocated, opened, renamed or removed, as when a segment rolls.
    File,
    /// Dirty pages were handed to the disk.
    WriteBack,
    /// A thread woke up late: the process or the whole machine got no processor.
    Pause,
    /// A request waited because its sender had used up its fair share.
    Share,
    /// Another broker was silent until it counted as down.
    Peer,
    /// All requests waited for a checkpoint to make room in the journal.
    JournalFull,
}

impl SlowKind {
    /// Every kind.
    pub const ALL: [Self; 12] = [
        Self::Queue,
        Self::Turn,
        Self::Journal,
        Self::Checkpoint,
        Self::Sync,
        Self::Write,
        Self::File,
        Self::WriteBack,
        Self::Pause,
        Self::Share,
        Self::Peer,
        Self::JournalFull,
    ];

    /// Its name in metrics and in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Turn => "turn",
            Self::Journal => "journal",
            Self::Checkpoint => "checkpoint",
            Self::Sync => "sync",
            Self::Write => "write",
            Self::File => "file",
            Self::WriteBack => "write_back",
            Self::Pause => "pause",
            Self::Share => "share",
            Self::Peer => "peer",
            Self::JournalFull => "journal_full",
        }
    }
}

/// An entry of the [`SlowLog`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowOperation {
    /// Counts the entries from 1, in the order in which the operations ended.
    pub id: u64,
    /// What took long.
    pub kind: SlowKind,
    /// The file, or the amount of work.
    pub detail: String,
    /// When it began.
    pub started: Instant,
    /// How long it took.
    pub duration: Duration,
}

/// The slow operations of one data directory. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SlowLog(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    slow: VecDeque<SlowOperation>,
    very_slow: VecDeque<SlowOperation>,
    totals: [Duration; SlowKind::ALL.len()],
    last_id: u64,
    /// When an operation was logged last, and its duration.
    logged: Option<(Instant, Duration)>,
}

impl State {
    /// Whether a very slow operation gets a line in the broker's log.
    fn takes_line(&mut self, duration: Duration, now: Instant) -> bool {
        let is_news = |(at, last)| now - at >= LOG_INTERVAL || duration / 2 >= last;
        let takes = self.logged.is_none_or(is_news);
        if takes {
            self.logged = Some((now, duration));
        }
        takes
    }
}

impl SlowLog {
    /// Shorter operations are not recorded.
    pub const SHORTEST: Duration = Duration::from_millis(5);

    /// Runs `operation`, and records it if it is slow.
    pub fn time<T>(
        &self,
        kind: SlowKind,
        detail: impl FnOnce() -> String,
        operation: impl FnOnce() -> T,
    ) -> T {
        let began = Instant::now();
        let result = operation();
        self.record(kind, began.elapsed(), detail);
        result
    }

    /// Records an operation that has just ended, if it was slow.
    pub fn record(&self, kind: SlowKind, duration: Duration, detail: impl FnOnce() -> String) {
        if duration >= Self::SHORTEST {
            self.push(kind, duration, &detail());
        }
    }

    /// The remembered operations with an id above `after_id`, in the order of their ids.
    pub fn after(&self, after_id: u64) -> Vec<SlowOperation> {
        let state = self.state();
        let all = state.slow.iter().chain(&state.very_slow);
        let mut later: Vec<_> = all.filter(|entry| entry.id > after_id).cloned().collect();
        drop(state);
        later.sort_by_key(|entry| entry.id);
        later
    }

    /// The time spent in slow operations of a kind, forgotten ones included.
    pub fn total(&self, kind: SlowKind) -> Duration {
        self.state().totals[kind as usize]
    }

    #[cold]
    fn push(&self, kind: SlowKind, duration: Duration, detail: &str) {
        let now = Instant::now();
        let mut state = self.state();
        state.totals[kind as usize] += duration;
        state.last_id += 1;
        let entry = SlowOperation {
            id: state.last_id,
            kind,
            detail: detail.to_owned(),
            started: now.checked_sub(duration).unwrap_or(now),
            duration,
        };
        let is_on_purpose = matches!(kind, SlowKind::Checkpoint | SlowKind::Share);
        let is_very_slow = duration >= VERY_SLOW && !is_on_purpose;
        let ring = if is_very_slow {
            &mut state.very_slow
        } else {
            &mut state.slow
        };
        if ring.len() == CAPACITY {
            ring.pop_front();
        }
        ring.push_back(entry);
        if is_very_slow && state.takes_line(duration, now) {
            drop(state);
            tracing::info!(
                kind = kind.name(),
                detail,
                ?duration,
                "an operation was slow; `highwater cluster slowlog` lists all"
            );
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_operation_is_not_even_described() {
        let log = SlowLog::default();
        log.record(SlowKind::Turn, SlowLog::SHORTEST / 2, || unreachable!());
        assert_eq!(log.after(0), []);
    }

    #[test]
    fn a_logged_stall_does_not_hide_a_much_longer_one() {
        let (mut state, now) = (State::default(), Instant::now());
        let lines = [2, 3, 4, 7, 1].map(|times| state.takes_line(VERY_SLOW * times, now));
        assert_eq!(lines, [true, false, true, false, false]);
        assert!(state.takes_line(VERY_SLOW, now + LOG_INTERVAL));
    }

    #[test]
    fn a_long_stall_outlives_many_short_ones() {
        let log = SlowLog::default();
        log.record(SlowKind::Turn, VERY_SLOW, || "stall".to_owned());
        for _ in 0..5_000 {
            log.record(SlowKind::Sync, SlowLog::SHORTEST, String::new);
        }
        let kept = log.after(0);
        assert_eq!((kept.len(), &*kept[0].detail), (CAPACITY + 1, "stall"));
        assert_eq!(log.after(4_999).len(), 2);
        assert_eq!(log.total(SlowKind::Sync), SlowLog::SHORTEST * 5_000);
    }
}
