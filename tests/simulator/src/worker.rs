//! Threads that are used again: starting one for each sync costs more than the sync.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{Receiver, Sender, channel, sync_channel};
use std::thread;

/// A thread, which ends when this is dropped.
type Worker = Sender<Box<dyn FnOnce() + Send>>;

thread_local! {
    static IDLE: RefCell<Vec<Worker>> = const { RefCell::new(Vec::new()) };
}

/// Work on another thread.
#[derive(Debug)]
pub(super) struct Job<T> {
    worker: Worker,
    outcome: Receiver<thread::Result<T>>,
}

impl<T: Send + 'static> Job<T> {
    pub(super) fn start(work: impl FnOnce() -> T + Send + 'static) -> Self {
        let worker = IDLE.with_borrow_mut(Vec::pop).unwrap_or_else(|| {
            let (worker, jobs): (Worker, _) = channel();
            thread::spawn(move || jobs.into_iter().for_each(|job| job()));
            worker
        });
        let (done, outcome) = sync_channel(1);
        let job = move || drop(done.send(catch_unwind(AssertUnwindSafe(work))));
        worker.send(Box::new(job)).expect("no job ends a worker");
        Self { worker, outcome }
    }

    /// Waits for the work, and panics if that did.
    pub(super) fn join(self) -> T {
        let outcome = self.outcome.recv().expect("each job sends its outcome");
        IDLE.with_borrow_mut(|idle| idle.push(self.worker));
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    }
}
