//! The types of [`sync`](super) under Shuttle, which may switch threads at each use of one.

use std::ops::Deref;
use std::sync::{Arc, LockResult};
use std::time::Duration;

use shuttle::rand::{Rng, thread_rng};
pub use shuttle::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
pub use shuttle::sync::{Mutex, MutexGuard, mpsc};
pub use shuttle::{self, thread};

/// The share of timed waits that time out. The others last until they are notified, so that no
/// timeout hides a wake-up that is missing.
const TIMEOUTS: f64 = 0.25;

/// [`arc_swap::ArcSwap`] with a switch of threads before each use.
pub type ArcSwap<T> = Switching<arc_swap::ArcSwap<T>>;
/// [`arc_swap::ArcSwapOption`] with a switch of threads before each use.
pub type ArcSwapOption<T> = Switching<arc_swap::ArcSwapOption<T>>;

/// A value that Shuttle does not know, and whose operations are atomic.
#[derive(Debug, Default)]
pub struct Switching<T>(T);

impl<T> ArcSwap<T> {
    /// Holds `value`.
    pub fn new(value: Arc<T>) -> Self {
        Self(arc_swap::ArcSwap::new(value))
    }
}

impl<T> Deref for Switching<T> {
    type Target = T;

    fn deref(&self) -> &T {
        // Unlike `yield_now`, this does not lower the thread's priority.
        thread::sleep(Duration::ZERO);
        &self.0
    }
}

/// Shuttle's condition variable, whose own timed waits never time out.
#[derive(Debug, Default)]
pub struct Condvar(shuttle::sync::Condvar);

/// How a timed wait ended.
#[derive(Clone, Copy, Debug)]
pub struct WaitTimeoutResult(bool);

impl Condvar {
    /// One that nobody waits for.
    pub fn new() -> Self {
        Self::default()
    }

    /// Times out at once, or never.
    ///
    /// # Errors
    /// None: a panic ends the test.
    pub fn wait_timeout<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        _period: Duration,
    ) -> LockResult<(MutexGuard<'a, T>, WaitTimeoutResult)> {
        if thread_rng().gen_bool(TIMEOUTS) {
            return Ok((guard, WaitTimeoutResult(true)));
        }
        let guard = self.0.wait(guard).expect("a panic ends the test");
        Ok((guard, WaitTimeoutResult(false)))
    }
}

impl Deref for Condvar {
    type Target = shuttle::sync::Condvar;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl WaitTimeoutResult {
    /// Whether nobody notified.
    pub fn timed_out(self) -> bool {
        self.0
    }
}

/// Lets the other threads run until `future` is ready.
pub fn wait_for<F: Future>(future: F, _block: impl FnOnce(F) -> F::Output) -> F::Output {
    shuttle::future::block_on(future)
}
