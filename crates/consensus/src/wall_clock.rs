//! The source of time: the wall clock, for times that are displayed, stored with records and used
//! by retention; and the monotonic clock, which cannot be set.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Milliseconds since the Unix epoch, by the machine's clock.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

/// A broker's clock: the system clock, unless a test shifts or advances it. Clones share it.
#[derive(Clone, Debug)]
pub struct Clock {
    began: Instant,
    shift: Arc<Shift>,
}

/// What tests add to the machine's times, in milliseconds.
#[derive(Debug, Default)]
struct Shift {
    of_day: AtomicI64,
    passed: AtomicU64,
}

/// Both times at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The time of day, in milliseconds since the Unix epoch.
    pub day_ms: i64,
    /// Monotonic milliseconds since an arbitrary moment.
    pub steady_ms: u64,
}

impl Default for Clock {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            shift: Arc::default(),
        }
    }
}

impl Clock {
    /// Moves the wall clock forward or back by `by_ms` while no time passes, as if an operator had
    /// set it.
    pub fn set_on_ms(&self, by_ms: i64) {
        self.shift.of_day.fetch_add(by_ms, Ordering::SeqCst);
    }

    /// Advances time by this many milliseconds at once. Timers are not affected.
    pub fn pass_ms(&self, by_ms: u32) {
        let passed = &self.shift.passed;
        passed.fetch_add(u64::from(by_ms), Ordering::SeqCst);
    }

    /// The time of day, in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> i64 {
        self.read().day_ms
    }

    /// Both times at one moment.
    pub fn read(&self) -> Reading {
        let passed_ms = self.shift.passed.load(Ordering::SeqCst);
        let steady_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        Reading {
            day_ms: now_ms()
                .saturating_add_unsigned(passed_ms)
                .saturating_add(self.shift.of_day.load(Ordering::SeqCst)),
            steady_ms: steady_ms.saturating_add(passed_ms),
        }
    }
}
