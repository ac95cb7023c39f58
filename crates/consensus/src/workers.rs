//! Threads for work that may wait for the disk, which a shard must not.

use std::collections::VecDeque;
use std::sync::PoisonError;

use highwater_storage::sync::{Condvar, Mutex, MutexGuard};

type Job = Box<dyn FnOnce() + Send>;

/// Which jobs run first. Equal ones run in the order of their arrival.
#[derive(Clone, Copy)]
pub(super) enum Priority {
    High,
    Normal,
}

/// The queue of some threads.
#[derive(Default)]
pub(super) struct Workers {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// By priority.
    waiting: [VecDeque<Job>; 2],
    is_stopping: bool,
}

impl Workers {
    pub(super) fn submit(&self, priority: Priority, job: impl FnOnce() + Send + 'static) {
        self.state().waiting[priority as usize].push_back(Box::new(job));
        self.changed.notify_one();
    }

    /// Jobs that no thread has taken yet.
    pub(super) fn waiting(&self) -> usize {
        self.state().waiting.iter().map(VecDeque::len).sum()
    }

    /// One of the threads.
    pub(super) fn run(&self) {
        while let Some(job) = self.next() {
            job();
        }
    }

    /// Drops the waiting jobs, and lets the threads end.
    pub(super) fn stop(&self) {
        *self.state() = State {
            is_stopping: true,
            ..State::default()
        };
        self.changed.notify_all();
    }

    fn next(&self) -> Option<Job> {
        let is_idle =
            |state: &mut State| state.waiting.iter().all(VecDeque::is_empty) && !state.is_stopping;
        let woken = self.changed.wait_while(self.state(), is_idle);
        let mut state = woken.unwrap_or_else(PoisonError::into_inner);
        state.waiting.iter_mut().find_map(VecDeque::pop_front)
    }

    /// A panic while the lock was held leaves the queue whole.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn jobs_run_by_priority_and_then_in_order() {
        use Priority::{High, Normal};
        let (workers, (done, ran)) = (Workers::default(), mpsc::channel());
        for (number, priority) in [Normal, High, Normal, High].into_iter().enumerate() {
            let done = done.clone();
            workers.submit(priority, move || done.send(number).unwrap());
        }
        while workers.waiting() > 0 {
            workers.next().unwrap()();
        }
        assert_eq!(ran.try_iter().collect::<Vec<_>>(), [1, 3, 0, 2]);
    }
}
