//! What a task needs of the thread that runs it: a clock for its steps, a sign of life for the
//! watchdog, and a place for futures.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, mpsc};
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

use crate::task::TaskId;

const OUTSIDE: u64 = u64::MAX;

/// Runs the futures of all test drivers, which need no runtime of their own.
static TEST_RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let built = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    built.expect("a test can start a thread")
});

/// One for each worker.
pub(crate) struct Host {
    /// `None` in the test driver.
    runtime: Option<Handle>,
    /// The step that runs: stage, step and partition in 16, 16 and 32 bits.
    place: AtomicU64,
    calls: AtomicU64,
    finished_jobs: AtomicU64,
    pub(crate) job_finished: Notify,
}

/// Where a worker is. Two equal readings mean that one call has lasted from one to the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) task: TaskId,
    pub(crate) step: usize,
    number: u64,
}

/// A future that runs until it is done or this is dropped.
pub(crate) struct Job(#[expect(dead_code, reason = "kept to be dropped")] AbortOnDropHandle<()>);

/// A step runs until this is dropped.
pub(crate) struct Entered<'a> {
    host: &'a Host,
    at: Instant,
}

impl Host {
    pub(crate) fn new(runtime: Option<Handle>) -> Arc<Self> {
        Arc::new(Self {
            runtime,
            place: OUTSIDE.into(),
            calls: 0.into(),
            finished_jobs: 0.into(),
            job_finished: Notify::new(),
        })
    }

    /// One whose futures make no progress, because nothing drives the runtime that comes with it.
    #[cfg(test)]
    pub(crate) fn stalled() -> (Arc<Self>, Runtime) {
        let runtime = Builder::new_current_thread().build().unwrap();
        (Self::new(Some(runtime.handle().clone())), runtime)
    }

    pub(crate) fn enter(&self, task: TaskId, step: usize) -> Entered<'_> {
        let place = (task.stage as u64) << 48 | (step as u64) << 32 | u64::from(task.partition);
        self.beat();
        self.place.store(place, Ordering::Relaxed);
        Entered {
            host: self,
            at: Instant::now(),
        }
    }

    /// The step begins with another event.
    #[inline]
    pub(crate) fn beat(&self) {
        // Only the worker writes, so this needs no atomic addition.
        let calls = self.calls.load(Ordering::Relaxed);
        self.calls.store(calls + 1, Ordering::Relaxed);
    }

    #[expect(clippy::cast_possible_truncation, reason = "the parts of `place`")]
    pub(crate) fn call(&self) -> Option<Call> {
        let place = self.place.load(Ordering::Relaxed);
        (place != OUTSIDE).then(|| Call {
            task: TaskId {
                stage: (place >> 48) as usize,
                partition: place as u32,
            },
            step: usize::from((place >> 32) as u16),
            number: self.calls.load(Ordering::Relaxed),
        })
    }

    /// Sends the future's output to `results`. In the test driver it is there when this returns.
    pub(crate) fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        future: impl Future<Output = T> + Send + 'static,
        results: &mpsc::Sender<T>,
    ) -> Job {
        let (host, results) = (Arc::clone(self), results.clone());
        let job = async move {
            drop(results.send(future.await));
            host.finished_jobs.fetch_add(1, Ordering::Release);
            host.job_finished.notify_one();
        };
        let handle = match &self.runtime {
            Some(runtime) => runtime.spawn(job),
            None => {
                let (running, ended) = mpsc::channel::<()>();
                let handle = TEST_RUNTIME.spawn(async move {
                    job.await;
                    drop(running);
                });
                ended.recv().unwrap_or_default();
                handle
            }
        };
        Job(AbortOnDropHandle::new(handle))
    }

    pub(crate) fn finished_jobs(&self) -> u64 {
        self.finished_jobs.load(Ordering::Acquire)
    }
}

impl Entered<'_> {
    pub(crate) fn elapsed(&self) -> Duration {
        self.at.elapsed()
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.host.place.store(OUTSIDE, Ordering::Relaxed);
    }
}
