//! The FIFO queue of senders that wait for buffer space.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Mutex;

/// How often a sender that waits checks whether the line is stuck.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Queue {
    waiting_bytes: AtomicUsize,
    /// Counts the senders that have left the line.
    served: AtomicUsize,
    /// Held by the first in line. Tokio grants it in the order of the requests.
    head: Mutex<()>,
}

impl Queue {
    /// The bytes that queued senders need. Others may use the rest of the buffer without waiting.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes.load(Ordering::Relaxed)
    }

    /// Runs `turn` after those of all earlier senders. Dropping the future leaves the queue.
    ///
    /// A program may keep a `send` without polling it. To avoid blocking other senders, the order
    /// is ignored if the queue stalls although the buffer `is_empty`.
    pub(super) async fn in_turn<T>(
        &self,
        bytes: usize,
        is_empty: impl Fn() -> bool,
        turn: impl Future<Output = T>,
    ) -> T {
        self.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        let _waiting = Waiting { queue: self, bytes };
        let _head = tokio::select! {
            biased;
            head = self.head.lock() => Some(head),
            () = self.stuck(is_empty), if Handle::try_current().is_ok() => None,
        };
        turn.await
    }

    async fn stuck(&self, is_empty: impl Fn() -> bool) {
        let idle_at = || is_empty().then(|| self.served.load(Ordering::Relaxed));
        loop {
            let earlier = idle_at();
            tokio::time::sleep(CHECK_INTERVAL).await;
            if earlier.is_some() && idle_at() == earlier {
                return;
            }
        }
    }
}

struct Waiting<'a> {
    queue: &'a Queue,
    bytes: usize,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let Self { queue, bytes } = self;
        queue.waiting_bytes.fetch_sub(*bytes, Ordering::Relaxed);
        queue.served.fetch_add(1, Ordering::Relaxed);
    }
}
