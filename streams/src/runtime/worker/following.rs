//! Notices a store that has lost touch with its state log, as when one broker is out of reach.
//!
//! The log drops old deletes, and a reader that goes on behind them is not told.

use std::time::Duration;

use crate::runtime::deployment::DELETE_RETENTION;

/// The checkpoint is renewed meanwhile, and is then good for half of the retention.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(DELETE_RETENTION.as_secs() / 4);

pub(super) struct Following {
    offset: u64,
    /// When the store has last advanced, or lacked nothing.
    in_touch_at: Duration,
}

impl Following {
    pub(super) fn new(offset: u64, now: Duration) -> Self {
        Self {
            offset,
            in_touch_at: now,
        }
    }

    /// The store had the whole log at that time.
    pub(super) fn was_complete(&mut self, at: Duration) {
        self.in_touch_at = self.in_touch_at.max(at);
    }

    /// Whether the store, which is at `offset`, must be emptied.
    pub(super) fn is_lost(&mut self, offset: u64, now: Duration) -> bool {
        let is_lost = now > self.in_touch_at + MAX_SILENCE;
        if is_lost || offset != self.offset {
            *self = Self::new(offset, now);
        }
        is_lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_that_advances_or_lacks_nothing_stays() {
        let mut following = Following::new(0, Duration::ZERO);
        assert!(!following.is_lost(1, MAX_SILENCE));
        assert!(!following.is_lost(1, 2 * MAX_SILENCE));
        following.was_complete(2 * MAX_SILENCE);
        assert!(!following.is_lost(1, 3 * MAX_SILENCE));
    }

    #[test]
    fn a_store_that_has_stood_still_is_lost_once_although_it_has_gone_on() {
        let mut following = Following::new(7, Duration::ZERO);
        assert!(!following.is_lost(7, MAX_SILENCE));
        assert!(following.is_lost(8, 2 * MAX_SILENCE));
        assert!(!following.is_lost(0, 2 * MAX_SILENCE));
    }
}
