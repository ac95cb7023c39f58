//! Waiting for what no message tells of. Each function panics after [`PATIENCE`], with the place of
//! its caller.

use std::panic::Location;
use std::time::{Duration, Instant};

/// Only a test that hangs waits this long, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_mins(2);

const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// The pause after a look. It is short at first, so that a passing state is seen, and grows with
/// the wait. It is also longer after a slow look, such as one that runs a command or connects to
/// each broker: such looks would otherwise take the processor from the brokers that they wait for.
fn pause(wait_began: Instant, look_began: Instant) -> Duration {
    let for_wait = wait_began.elapsed() / 10;
    let for_look = look_began.elapsed() * 3;
    for_wait.max(for_look).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

/// The output of a future that must end.
#[track_caller]
pub fn in_time<T>(future: impl Future<Output = T>) -> impl Future<Output = T> {
    wait_on("what is awaited", future)
}

/// As [`in_time`], for a future that its place alone does not identify.
#[track_caller]
pub fn wait_on<T>(what: &str, future: impl Future<Output = T>) -> impl Future<Output = T> {
    let caller = Location::caller();
    async move {
        let waited = tokio::time::timeout(PATIENCE, future).await;
        waited.unwrap_or_else(|_| panic!("waited in vain for {what} at {caller}"))
    }
}

/// Looks until there is something.
#[track_caller]
pub fn eventually<T>(look: impl AsyncFnMut() -> Option<T>) -> impl Future<Output = T> {
    in_time(poll(look))
}

/// Looks until something holds.
#[track_caller]
pub fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    wait_on(what, poll(async move || holds().await.then_some(())))
}

async fn poll<T>(mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        let look_began = Instant::now();
        if let Some(found) = look().await {
            return found;
        }
        tokio::time::sleep(pause(began, look_began)).await;
    }
}

/// As [`eventually`], outside of a runtime. Blocks.
#[track_caller]
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        let look_began = Instant::now();
        if let Some(found) = look() {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "waited in vain for {what}");
        std::thread::sleep(pause(began, look_began));
    }
}

/// As [`until`], outside of a runtime. Blocks.
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, || holds().then_some(()));
}
