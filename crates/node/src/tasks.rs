//! The tasks of a node.

use std::future::Future;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

/// Tasks that end together: when they are stopped, or when this is dropped.
pub(super) struct Tasks {
    running: TaskTracker,
    stop: DropGuard,
}

impl Tasks {
    pub(super) fn new() -> Self {
        Self {
            running: TaskTracker::new(),
            stop: CancellationToken::new().drop_guard(),
        }
    }

    /// Runs `work` until the stop, which cancels it at any await point.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        // Boxed, so that Tokio's task is compiled once, not for each type of work.
        let work: BoxFuture<'static, ()> = Box::pin(work);
        let stop = self.stop.token().clone();
        self.running.spawn(stop.run_until_cancelled_owned(work));
    }

    /// Runs work that shuts down gracefully when its token is cancelled.
    pub(super) fn spawn_until<W>(&self, work: impl FnOnce(CancellationToken) -> W)
    where
        W: Future<Output = ()> + Send + 'static,
    {
        let work: BoxFuture<'static, ()> = Box::pin(work(self.stop.token().clone()));
        self.running.spawn(work);
    }

    /// Stops them, and waits until all have ended.
    pub(super) async fn stop(self) {
        self.stop.token().cancel();
        self.running.close();
        self.running.wait().await;
    }
}

/// A timer that ticks immediately, then every `period`. After an overrun it ticks once immediately,
/// never in a burst.
pub(super) fn every(period: Duration) -> Interval {
    let mut moments = tokio::time::interval(period);
    moments.set_missed_tick_behavior(MissedTickBehavior::Delay);
    moments
}
