//! How long a sync of the journal usually takes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The average follows about this many syncs.
const AVERAGED_SYNCS: u64 = 16;
/// A sync counts as at most this many times the average. Otherwise one stall of 100 ms would make
/// a fast disk look slow for the next hundred syncs.
const MAX_FACTOR: u64 = 2;
/// The limit for a sync is at least this, so that an average of zero can rise.
const MIN_LIMIT_NANOS: u64 = 100_000;

/// A moving average. If two threads record at the same time, one sample may be lost.
#[derive(Debug, Default)]
pub(super) struct SyncTime {
    average_nanos: AtomicU64,
}

impl SyncTime {
    pub(super) fn record(&self, took: Duration) {
        let average = self.average_nanos.load(Ordering::Relaxed);
        let limit = MIN_LIMIT_NANOS.max(average * MAX_FACTOR);
        let sample = u64::try_from(took.as_nanos()).map_or(limit, |nanos| nanos.min(limit));
        let average = (average * (AVERAGED_SYNCS - 1) + sample) / AVERAGED_SYNCS;
        self.average_nanos.store(average, Ordering::Relaxed);
    }

    pub(super) fn average(&self) -> Duration {
        Duration::from_nanos(self.average_nanos.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(time: &SyncTime, syncs: u32, micros: u64) -> u128 {
        for _ in 0..syncs {
            time.record(Duration::from_micros(micros));
        }
        time.average().as_micros()
    }

    #[test]
    fn the_average_follows_a_disk_that_becomes_slower_or_faster() {
        let time = SyncTime::default();
        assert!((195..=200).contains(&record(&time, 150, 200)));
        assert!((1950..=2000).contains(&record(&time, 150, 2000)));
        assert!((200..=205).contains(&record(&time, 150, 200)));
    }

    #[test]
    fn one_stall_hardly_changes_the_average() {
        let time = SyncTime::default();
        record(&time, 150, 200);
        assert!(record(&time, 1, 100_000) < 215);
    }
}
