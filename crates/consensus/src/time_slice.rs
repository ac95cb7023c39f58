//! Limits how long one piece of work keeps all other groups of its shard waiting.

use std::time::{Duration, Instant};

/// The time that a piece of work has in one turn. What is left of it goes on in the next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeSlice {
    began: Instant,
    length: Duration,
}

impl TimeSlice {
    /// Begins now.
    pub(crate) fn of(length: Duration) -> Self {
        let began = Instant::now();
        Self { began, length }
    }

    /// Ask this after each step, so that every turn makes progress.
    pub(crate) fn is_over(self) -> bool {
        self.began.elapsed() >= self.length
    }
}
