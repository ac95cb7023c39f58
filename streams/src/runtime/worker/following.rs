//! Notices a store that falls too far behind its state log, as on a slow disk or when one broker is
//! out of reach.
//!
//! The log drops old deletes, and a reader that goes on behind them is not told. An empty store
//! needs none of the deletes that were written before it began.
//!
//! This lag is that of an open store, with or without a checkpoint, and goes by a clock that cannot
//! be set. A checkpoint has an age of its own, which must hold after the session has ended. So that
//! goes by the wall clock, and a running task renews it only while the brokers answer.

use std::collections::VecDeque;
use std::time::Duration;

use crate::runtime::written_topics::DELETE_RETENTION;

/// More than a checkpoint may lag when it is opened, so that its store has time to catch up.
pub(super) const MAX_LAG: Duration = Duration::from_secs(DELETE_RETENTION.as_secs() / 4 * 3);
/// The lag counts as up to this much higher than it is.
const GOAL_INTERVAL: Duration = Duration::from_mins(10);

pub(super) struct Following {
    /// The store was `lag` behind its log at this time.
    at: Duration,
    lag: Duration,
    /// Ends of the log that the store has not reached, ascending, and when they were asked for.
    goals: VecDeque<(u64, Duration)>,
}

impl Following {
    pub(super) fn new(lag: Duration, now: Duration) -> Self {
        Self {
            at: now,
            lag,
            goals: VecDeque::new(),
        }
    }

    /// For how long the oldest record that the store lacks may have been in the log.
    pub(super) fn lag(&self, now: Duration) -> Duration {
        self.lag + now.saturating_sub(self.at)
    }

    /// The store had the whole log at that time.
    pub(super) fn was_complete(&mut self, at: Duration) {
        (self.at, self.lag) = (self.at.max(at), Duration::ZERO);
    }

    /// The log ended at `end` when it was `asked`.
    pub(super) fn aim_at(&mut self, end: u64, asked: Duration) {
        self.goals.retain(|(goal, _)| *goal < end);
        if (self.goals.back()).is_none_or(|(_, last)| *last + GOAL_INTERVAL <= asked) {
            self.goals.push_back((end, asked));
        }
    }

    pub(super) fn advance(&mut self, has_reached: impl Fn(u64) -> bool) {
        while let Some((_, asked)) = self.goals.pop_front_if(|(end, _)| has_reached(*end)) {
            self.was_complete(asked);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The highest lag of a store that has `read` so far in each hour, of a log that gets ten
    /// records in each.
    fn highest_lag(read: impl Fn(u64) -> u64) -> Duration {
        let mut following = Following::new(Duration::ZERO, Duration::ZERO);
        let lag = |hour| {
            following.aim_at(10 * hour, Duration::from_hours(hour));
            following.advance(|end| end <= read(hour));
            following.lag(Duration::from_hours(hour))
        };
        (1..=48).map(lag).max().unwrap()
    }

    #[test]
    fn the_lag_is_the_age_of_what_a_store_reads_however_it_advances() {
        let hours = Duration::from_hours;
        assert_eq!(highest_lag(|hour| 10 * hour), hours(0));
        assert_eq!(highest_lag(|hour| 10 * hour.saturating_sub(13)), hours(13));
        assert_eq!(highest_lag(|hour| 5 * hour), hours(24));
    }

    #[test]
    fn the_lag_of_a_checkpoint_counts_until_the_store_has_caught_up() {
        let hours = Duration::from_hours;
        let mut following = Following::new(hours(11), hours(1));
        following.aim_at(7, hours(2));
        following.advance(|_| false);
        assert_eq!(following.lag(hours(3)), hours(13));
        following.advance(|_| true);
        assert_eq!(following.lag(hours(3)), hours(1));
    }
}
