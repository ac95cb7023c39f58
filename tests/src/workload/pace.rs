//! When a background load sends its next request.

use std::time::{Duration, Instant};

use highwater_kit::PATIENCE;
use tokio::sync::watch;

/// The pause between two requests of a client that does not hurry.
const PAUSE: Duration = Duration::from_millis(500);
/// How long clients keep hurrying after a wait, so that the test's next fault meets requests.
const HURRY_AFTER_WAIT: Duration = Duration::from_millis(200);

/// Lets clients send without pause while a test waits for their progress, and a little longer.
///
/// At other times they pause after each request. An unpaced load would keep unoptimised brokers
/// busy for as long as the test waits for something else, such as a broker's start.
#[derive(Debug)]
pub struct Pace {
    hurry_until: watch::Sender<Instant>,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            hurry_until: watch::Sender::new(Instant::now()),
        }
    }
}

impl Pace {
    /// Waits until a client whose previous request was at `previous` may send the next.
    pub async fn next_turn(&self, previous: Instant) {
        let mut hurry_until = self.hurry_until.subscribe();
        tokio::select! {
            _ = hurry_until.wait_for(|until| Instant::now() < *until) => {}
            () = tokio::time::sleep_until((previous + PAUSE).into()) => {}
        }
    }

    /// Makes clients hurry for a moment.
    pub fn hurry(&self) {
        self.hurry_for(HURRY_AFTER_WAIT);
    }

    /// Makes clients hurry while `action` runs, and for a moment afterwards.
    pub fn hurry_during<T>(&self, action: impl FnOnce() -> T) -> T {
        self.hurry_for(PATIENCE);
        let result = action();
        self.hurry();
        result
    }

    fn hurry_for(&self, time: Duration) {
        self.hurry_until.send_replace(Instant::now() + time);
    }
}
