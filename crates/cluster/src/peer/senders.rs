//! The threads that send to other brokers.
//!
//! In a runtime with several workers, a worker that wakes up for a task first wakes a second
//! worker, which usually finds nothing to do. Shards wake a connection in almost every turn, so
//! connections run on runtimes with one worker each.

use std::num::NonZero;

use tokio::runtime::{Builder, Handle, Runtime};
use tracing::warn;

/// A broker gets one sending thread for so many cores. Connections that share a thread also share
/// its wake-ups, but a large machine needs several threads to encode and encrypt its appends.
const CORES_PER_THREAD: usize = 4;

/// The runtimes of a broker's outgoing connections. A broker without peers starts none.
pub(super) struct Senders {
    runtimes: Vec<Runtime>,
    max_threads: usize,
    connections: usize,
}

impl Senders {
    pub(super) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            runtimes: Vec::new(),
            max_threads: cores.div_ceil(CORES_PER_THREAD),
            connections: 0,
        }
    }

    /// The runtime for a new connection. Connections are assigned to the threads in turn.
    pub(super) fn assign(&mut self) -> Handle {
        if self.runtimes.len() < self.max_threads {
            let mut builder = Builder::new_multi_thread();
            builder.worker_threads(1).thread_name("peer-sender");
            match builder.enable_all().build() {
                Ok(runtime) => self.runtimes.push(runtime),
                Err(error) => {
                    warn!(%error, "cannot start a sending thread; request threads send instead");
                    return Handle::current();
                }
            }
        }
        let runtime = &self.runtimes[self.connections % self.runtimes.len()];
        self.connections += 1;
        runtime.handle().clone()
    }
}

impl Drop for Senders {
    fn drop(&mut self) {
        // A task drops this value, and must not wait for other threads.
        for runtime in self.runtimes.drain(..) {
            runtime.shutdown_background();
        }
    }
}
