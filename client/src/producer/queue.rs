//! The senders that wait for room in the buffer. Whoever has waited longest is next.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Mutex;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Lets a sender see without a lock that nobody is ahead of it.
    waiting: AtomicUsize,
    /// Held by the first in line. Tokio grants it in the order of the requests.
    head: Mutex<()>,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) == 0
    }

    /// Runs `turn` after the turns of all who came earlier. Dropping the future leaves the queue.
    pub(super) async fn in_turn<T>(&self, turn: impl Future<Output = T>) -> T {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        let _head = self.head.lock().await;
        turn.await
    }
}

struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
