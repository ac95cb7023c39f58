//! Notices a store that falls too far behind its state log, as on a slow disk or when one broker is
//! out of reach.
//!
//! The log drops old deletes, and a reader that goes on behind them is not told. An empty store
//! needs none of the deletes that were written before it began.

use std::time::Duration;

use crate::runtime::deployment::DELETE_RETENTION;

/// More than a checkpoint may lag when it is opened, so that its store has time to catch up.
pub(super) const MAX_LAG: Duration = Duration::from_secs(DELETE_RETENTION.as_secs() / 4 * 3);

pub(super) struct Following {
    /// The store was `lag` behind its log at this time.
    at: Duration,
    lag: Duration,
    /// An end of the log that the store has not reached, and when it was asked for.
    goal: Option<(u64, Duration)>,
}

impl Following {
    pub(super) fn new(lag: Duration, now: Duration) -> Self {
        Self {
            at: now,
            lag,
            goal: None,
        }
    }

    /// For how long the oldest record that the store lacks may have been in the log.
    pub(super) fn lag(&self, now: Duration) -> Duration {
        self.lag + now.saturating_sub(self.at)
    }

    /// The store had the whole log at that time.
    pub(super) fn was_complete(&mut self, at: Duration) {
        *self = Self::new(Duration::ZERO, self.at.max(at));
    }

    /// The log ended at `end` when it was `asked`.
    pub(super) fn aim_at(&mut self, end: u64, asked: Duration) {
        // A busy log has always moved on when the store gets there.
        if self.goal.is_none_or(|(goal, _)| end <= goal) {
            self.goal = Some((end, asked));
        }
    }

    pub(super) fn advance(&mut self, has_reached: impl FnOnce(u64) -> bool) {
        if let Some((_, asked)) = self.goal.filter(|(end, _)| has_reached(*end)) {
            self.was_complete(asked);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lag of a store that reads so many records in each hour, of a log that gets ten.
    fn lag_after_two_days(records: u64) -> Duration {
        let mut following = Following::new(Duration::ZERO, Duration::ZERO);
        for hour in 1..=48 {
            following.advance(|end| end <= records * (hour - 1));
            following.aim_at(10 * hour, Duration::from_hours(hour));
        }
        following.lag(Duration::from_hours(48))
    }

    #[test]
    fn a_store_that_advances_too_slowly_falls_behind() {
        assert_eq!(lag_after_two_days(10), Duration::from_hours(1));
        assert!(lag_after_two_days(5) >= Duration::from_hours(24));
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
