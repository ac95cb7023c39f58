//! Repeats operations through outages, and bounds how many run at once.

use std::cell::Cell;
use std::pin::pin;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::{ErrorKind, Event, Options, Result};

const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Shorter failures, such as a change of leader, are not reported.
const REPORT_FAILURE_AFTER: Duration = Duration::from_secs(2);
/// An attempt that takes this long is reported while it continues.
const REPORT_SILENCE_AFTER: Duration = Duration::from_secs(10);

/// Pauses that double in length.
#[derive(Default)]
pub(crate) struct Backoff(Duration);

impl Backoff {
    pub(crate) async fn pause(&mut self) {
        self.0 = (self.0 * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        sleep(self.0).await;
    }
}

pub(crate) struct Retry<'a> {
    report: &'a dyn Fn(Event),
    timeout: Option<Duration>,
    permits: Semaphore,
    /// Operations that are stalled. An outage is reported once, not for each of them.
    stalled: Cell<usize>,
}

impl<'a> Retry<'a> {
    pub(crate) fn new(options: &Options, report: &'a dyn Fn(Event)) -> Self {
        Self {
            report,
            timeout: options.timeout,
            permits: Semaphore::new(options.parallel),
            stalled: Cell::new(0),
        }
    }

    /// Repeats `attempt` while it fails with a transient error, until the timeout.
    pub(crate) async fn run<T>(&self, attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        self.run_within(self.timeout, attempt).await
    }

    /// The same with another timeout.
    pub(crate) async fn run_within<T>(
        &self,
        limit: Option<Duration>,
        mut attempt: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        let mut backoff = Backoff::default();
        let mut first_attempt = None;
        let mut stall = None;
        loop {
            let permit = self.permits.acquire().await;
            let started = *first_attempt.get_or_insert_with(Instant::now);
            let mut running = pin!(attempt());
            let result = match timeout(REPORT_SILENCE_AFTER, &mut running).await {
                Ok(result) => result,
                Err(_) => {
                    stall.get_or_insert_with(|| {
                        self.stall("a broker does not respond, or a quota holds it back")
                    });
                    running.await
                }
            };
            drop(permit);
            let mut error = match result {
                Err(error) if error.kind == ErrorKind::Transient => error,
                result => {
                    if result.is_ok() && stall.is_some() && self.stalled.get() == 1 {
                        (self.report)(Event::Note("copying continues".into()));
                    }
                    return result;
                }
            };
            tracing::debug!(%error, "an attempt failed");
            if limit.is_some_and(|limit| started.elapsed() >= limit) {
                let remedy =
                    "this may be temporary: the same command continues where this one stopped";
                error.remedy.get_or_insert_with(|| remedy.into());
                return Err(error);
            }
            if started.elapsed() >= REPORT_FAILURE_AFTER {
                stall.get_or_insert_with(|| self.stall(&error.message));
            }
            backoff.pause().await;
        }
    }

    fn stall(&self, cause: &str) -> Stall<'_> {
        if self.stalled.replace(self.stalled.get() + 1) == 0 {
            (self.report)(Event::Note(format!("waiting: {cause}")));
        }
        Stall(&self.stalled)
    }
}

/// Counts an operation as stalled until it is dropped.
struct Stall<'a>(&'a Cell<usize>);

impl Drop for Stall<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}
