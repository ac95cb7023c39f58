//! Decides when a broker has been silent long enough to look up the leader elsewhere.
//!
//! A frozen or isolated broker neither completes requests nor learns of a new leader, and it may
//! also be the one that serves the metadata watch. So a waiting task refreshes the metadata
//! periodically, starting with a different broker each time.

use std::time::{Duration, Instant};

/// How long a produce request may be unanswered before the leader is checked.
pub(crate) const ANSWER_PATIENCE: Duration = Duration::from_secs(2);
/// How long a subscription may be silent before the leader is checked. There may be no new records,
/// so an idle consumer costs one small request per interval.
pub(crate) const SUBSCRIPTION_PATIENCE: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug)]
pub(crate) struct LeaderProbe {
    patience: Duration,
    asked_at: Option<Instant>,
}

impl LeaderProbe {
    /// Probes after a silence of `patience`, and then at that interval.
    pub(crate) fn new(patience: Duration) -> Self {
        Self {
            patience,
            asked_at: None,
        }
    }

    /// `None` means refresh now. Otherwise the time of the next check, if the broker stays silent
    /// after `heard_at`.
    pub(crate) fn weigh(&mut self, now: Instant, heard_at: Instant) -> Option<Instant> {
        let since = self.asked_at.map_or(heard_at, |at| at.max(heard_at));
        let probe_at = since + self.patience;
        if now < probe_at {
            return Some(probe_at);
        }
        self.asked_at = Some(now);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_silent_broker_is_doubted_once_per_patience() {
        let start = Instant::now();
        let mut leader_probe = LeaderProbe::new(2 * SECOND);
        assert_eq!(
            leader_probe.weigh(start + SECOND, start),
            Some(start + 2 * SECOND)
        );
        assert_eq!(leader_probe.weigh(start + 3 * SECOND, start), None);
        assert_eq!(
            leader_probe.weigh(start + 4 * SECOND, start),
            Some(start + 5 * SECOND)
        );
        assert_eq!(leader_probe.weigh(start + 5 * SECOND, start), None);
    }

    #[test]
    fn a_broker_that_speaks_is_believed_again() {
        let start = Instant::now();
        let mut leader_probe = LeaderProbe::new(2 * SECOND);
        assert_eq!(leader_probe.weigh(start + 2 * SECOND, start), None);
        let heard_at = start + 3 * SECOND;
        assert_eq!(
            leader_probe.weigh(start + 4 * SECOND, heard_at),
            Some(start + 5 * SECOND)
        );
    }
}
