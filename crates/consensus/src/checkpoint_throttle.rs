//! Paces the segment syncs of a checkpoint.
//!
//! Syncing thousands of segments at once takes disk and CPU from journal syncs, which requests wait
//! for. A checkpoint therefore spreads its syncs over half of the checkpoint interval, as
//! PostgreSQL does (`checkpoint_completion_target`).

use std::time::Duration;

/// The minimum number of segments per step. Syncing so few takes negligible time.
const LEAST: usize = 32;
/// The maximum time over which syncs are spread, because shutdown and other callers wait for it.
const MOST_TIME: Duration = Duration::from_secs(1);

/// The pace of one checkpoint.
#[derive(Debug)]
pub(super) struct CheckpointThrottle {
    /// After so long every segment is due.
    time: Duration,
    /// Every segment is also due once this many bytes have been written meanwhile.
    bytes: u64,
}

impl CheckpointThrottle {
    /// The pace of a checkpoint, given the time and the bytes written since the last one began.
    pub(super) fn after(time: Duration, bytes: u64) -> Self {
        Self {
            time: (time / 2).min(MOST_TIME),
            bytes: bytes / 2,
        }
    }

    /// How many of `all` segments to sync now, given that `done` are synced; 0 if it is too early
    /// for more.
    pub(super) fn due(&self, done: usize, all: usize, elapsed: Duration, written: u64) -> usize {
        let of_time = share(all, elapsed.as_nanos(), self.time.as_nanos());
        let of_bytes = share(all, written.into(), self.bytes.into());
        let due = of_time.max(of_bytes).saturating_sub(done);
        let rest = all - done;
        if done == 0 || due >= LEAST || due >= rest {
            due.max(LEAST).min(rest)
        } else {
            0
        }
    }
}

/// `all * part / whole`, capped at `all`.
fn share(all: usize, part: u128, whole: u128) -> usize {
    if part >= whole {
        return all;
    }
    usize::try_from(all as u128 * part / whole).unwrap_or(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn segments_become_due_over_half_of_the_last_interval() {
        let throttle = CheckpointThrottle::after(2 * SECOND, 200);
        assert_eq!(
            throttle.due(0, 1000, Duration::ZERO, 0),
            32,
            "the first few"
        );
        assert_eq!(throttle.due(32, 1000, SECOND / 20, 0), 0, "not one by one");
        assert_eq!(throttle.due(32, 1000, SECOND / 10, 0), 68);
        assert_eq!(throttle.due(100, 1000, SECOND, 0), 900);
        assert_eq!(throttle.due(990, 1000, SECOND * 99 / 100, 0), 0);
        assert_eq!(throttle.due(990, 1000, SECOND, 0), 10, "the last few");
    }

    #[test]
    fn what_is_written_meanwhile_hurries_it() {
        let throttle = CheckpointThrottle::after(2 * SECOND, 200);
        assert_eq!(throttle.due(32, 1000, Duration::ZERO, 50), 468);
        assert_eq!(throttle.due(32, 1000, Duration::ZERO, 1 << 40), 968);
    }

    #[test]
    fn few_segments_and_long_intervals_wait_for_nothing() {
        assert_eq!(
            CheckpointThrottle::after(2 * SECOND, 200).due(0, 30, Duration::ZERO, 0),
            30
        );
        let rare = CheckpointThrottle::after(3_600 * SECOND, 1 << 30);
        assert_eq!(rare.due(32, 1000, MOST_TIME, 0), 968);
        assert_eq!(
            CheckpointThrottle::after(SECOND, 0).due(32, 1000, Duration::ZERO, 0),
            968
        );
    }
}
