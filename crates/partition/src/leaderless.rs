//! For how long a replica has been without a leader.

use std::time::{Duration, Instant};

use highwater_storage::mutex::lock;
use highwater_storage::sync::Mutex;

/// The timers of a replica that knows no leader. They keep running across terms that elect none.
#[derive(Debug)]
pub(super) struct Leaderless(Mutex<Option<Since>>);

#[derive(Clone, Copy, Debug)]
struct Since {
    unknown: Instant,
    wanted: Option<Instant>,
}

impl Leaderless {
    /// Those of a replica that starts.
    pub(super) fn new() -> Self {
        let timers = Self(Mutex::new(None));
        timers.set(true);
        timers
    }

    pub(super) fn set(&self, is_leaderless: bool) {
        let mut since = lock(&self.0);
        let now = || Since {
            unknown: Instant::now(),
            wanted: None,
        };
        *since = is_leaderless.then(|| since.unwrap_or_else(now));
    }

    pub(super) fn note_wanted(&self) {
        if let Some(since) = &mut *lock(&self.0) {
            since.wanted.get_or_insert_with(Instant::now);
        }
    }

    pub(super) fn unknown_for(&self) -> Option<Duration> {
        lock(&self.0).map(|since| since.unknown.elapsed())
    }

    pub(super) fn wanted_for(&self) -> Option<Duration> {
        lock(&self.0).and_then(|since| Some(since.wanted?.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_wanted_from_the_first_request_until_there_is_one() {
        let timers = Leaderless::new();
        assert!(timers.unknown_for().is_some() && timers.wanted_for().is_none());
        timers.note_wanted();
        timers.set(true);
        assert!(timers.wanted_for().is_some());
        timers.set(false);
        timers.note_wanted();
        timers.set(true);
        assert_eq!(timers.wanted_for(), None);
    }
}
