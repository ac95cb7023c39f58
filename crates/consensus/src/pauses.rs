//! Notices when the process gets no processor, so that the slow log does not blame the disk for it.
//!
//! A thread that does nothing else sleeps in short steps while the journal is written, and records
//! how late it wakes up. An idle broker leaves it asleep.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use highwater_storage::sync::mpsc::{Receiver, SyncSender, sync_channel};
use highwater_storage::sync::{AtomicBool, Mutex, Ordering, thread};
use highwater_storage::{SlowKind, SlowLog};

/// One sleep. A pause is measured too short by this much at most.
const STEP: Duration = Duration::from_millis(5);
/// Sleeps after one request. Writes that follow each other faster cost no wake-up.
const STEPS: u32 = 40;

/// The state of the thread that looks for pauses.
pub(super) struct PauseWatch {
    wanted: SyncSender<()>,
    requests: Mutex<Receiver<()>>,
    is_stopping: AtomicBool,
}

impl PauseWatch {
    pub(super) fn new() -> Self {
        let (wanted, requests) = sync_channel(1);
        Self {
            wanted,
            requests: Mutex::new(requests),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// The thread.
    pub(super) fn run(&self, slow_log: &SlowLog) {
        let requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        let steps = requests.iter().flat_map(|()| 0..STEPS);
        for _ in steps.take_while(|_| !self.is_stopping.load(Ordering::Acquire)) {
            let due = Instant::now() + STEP;
            thread::sleep(STEP);
            let detail = || "a sleeping thread woke up late".to_owned();
            slow_log.record(SlowKind::Pause, due.elapsed(), detail);
        }
    }

    /// Keeps the thread looking for a while.
    pub(super) fn extend(&self) {
        let _is_requested_already = self.wanted.try_send(());
    }

    /// Lets the thread end.
    pub(super) fn stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.extend();
    }
}
