//! How fast logs are copied, to another broker or by the cleaner.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use highwater_storage::mutex::lock;
use tokio::sync::watch;

/// Without a write for so long, a broker counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// Limits the rate of copies while other data is written to this broker's logs. Otherwise copies
/// run at full speed. Unused time does not accumulate. Copies in one direction share a throttle.
#[derive(Debug)]
pub struct Throttle {
    /// 0: unlimited, regardless of other traffic.
    bytes_per_second: watch::Sender<u64>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The bytes written as of the last call.
    written_bytes: u64,
    /// After this time `written_bytes` is too old to show whether later writes are recent.
    known_until: Option<Instant>,
    busy_until: Option<Instant>,
    /// When the bytes charged so far are paid off.
    free_at: Option<Instant>,
}

impl Throttle {
    pub fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second: watch::Sender::new(bytes_per_second),
            state: Mutex::default(),
        }
    }

    /// Changes the rate, also for copies that wait.
    pub fn set_rate(&self, bytes_per_second: u64) {
        if *self.bytes_per_second.borrow() != bytes_per_second {
            let mut state = lock(&self.state);
            state.free_at = None;
            self.bytes_per_second.send_replace(bytes_per_second);
        }
    }

    /// Charges `bytes` of a copy, and waits until the next may follow. `written_bytes` counts this
    /// broker's log writes since startup, excluding copies. Returns whether it had to wait.
    pub async fn make_way(&self, bytes: usize, written_bytes: u64) -> bool {
        let mut rate = self.bytes_per_second.subscribe();
        let pause = self.take(bytes, written_bytes, Instant::now());
        if !pause.is_zero() {
            drop(tokio::time::timeout(pause, rate.changed()).await);
        }
        !pause.is_zero()
    }

    fn take(&self, bytes: usize, written_bytes: u64, now: Instant) -> Duration {
        // A panic while the lock was held leaves the state valid.
        let mut state = lock(&self.state);
        let bytes_per_second = *self.bytes_per_second.borrow();
        if bytes_per_second == 0 {
            return Duration::ZERO;
        }
        let before = std::mem::replace(&mut state.written_bytes, written_bytes);
        let is_known = state.known_until.is_some_and(|until| now < until);
        if is_known && before != written_bytes {
            state.busy_until = Some(now + IDLE_AFTER);
        }
        let is_idle = state.busy_until.is_none_or(|until| until <= now);
        state.free_at = (!is_idle).then(|| {
            let begins = state.free_at.map_or(now, |free_at| free_at.max(now));
            begins + Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64)
        });
        let free_at = state.free_at.unwrap_or(now);
        state.known_until = Some(free_at + IDLE_AFTER);
        free_at - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_new_rate_ends_the_wait_for_the_old_one() {
        let (throttle, later) = (Throttle::new(1), Instant::now() + Duration::from_secs(3600));
        throttle.take(0, 0, later);
        let mut waiting = std::pin::pin!(throttle.make_way(1 << 20, 1));
        assert!(futures::poll!(&mut waiting).is_pending());
        throttle.set_rate(1 << 30);
        assert!(waiting.await);
        assert!(throttle.take(1, 2, Instant::now()) < Duration::from_secs(1));
    }

    #[test]
    fn beside_writes_bytes_are_spread_over_time_and_a_pause_is_not_saved_up() {
        let throttle = Throttle::new(1000);
        let begin = Instant::now();
        assert_eq!(throttle.take(500, 0, begin), Duration::ZERO);
        assert_eq!(throttle.take(500, 1, begin), Duration::from_millis(500));
        assert_eq!(throttle.take(500, 2, begin), Duration::from_secs(1));
        let later = begin + Duration::from_millis(1_500);
        assert_eq!(throttle.take(250, 3, later), Duration::from_millis(250));
    }

    #[test]
    fn where_nothing_is_written_any_more_nobody_waits() {
        let throttle = Throttle::new(1000);
        let begin = Instant::now();
        // The age of these writes is unknown.
        assert_eq!(throttle.take(500, 3, begin), Duration::ZERO);
        assert_eq!(throttle.take(500, 7, begin), Duration::from_millis(500));
        let soon = begin + IDLE_AFTER / 2;
        assert_eq!(throttle.take(100, 7, soon), Duration::from_millis(100));
        let idle = begin + IDLE_AFTER;
        assert_eq!(throttle.take(500, 7, idle), Duration::ZERO);
        assert_eq!(throttle.take(500, 8, idle), Duration::from_millis(500));
        let next_copy = begin + 10 * IDLE_AFTER;
        assert_eq!(throttle.take(500, 90, next_copy), Duration::ZERO);
    }

    #[test]
    fn without_a_limit_nobody_waits() {
        let throttle = Throttle::new(0);
        let now = Instant::now();
        assert_eq!(throttle.take(usize::MAX, 1, now), Duration::ZERO);
    }
}
