//! Disk reads of entries for a lagging follower.
//!
//! A shard's thread never waits for the disk: entries that are not in memory are read by a small
//! thread pool, and come back as an operation. Raft continues without them and asks again at the
//! follower's next message. So a read may be dropped at any point: when too many are waiting, or
//! when its shard accepts no more operations.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use highwater_storage::{Error as StorageError, Frame, LogReader, RaftIndex};

use super::machine::Machine;
use super::request::ShardOperation;
use super::thread::ShardPort;
use super::{GroupId, ReplicaId};

/// Reads that wait for a thread.
const MAX_WAITING: usize = 256;

/// Entries to be read outside of the shard's thread.
#[derive(Debug)]
pub struct DiskRead {
    pub(super) group: GroupId,
    pub(super) replica: ReplicaId,
    pub(super) reader: LogReader,
    pub(super) from: RaftIndex,
    /// One past the last.
    pub(super) to: RaftIndex,
    /// The most payload bytes to read. The first entry may exceed it.
    pub(super) max_bytes: u64,
    /// Shows the waiting replica that the read is still in progress.
    pub(super) ticket: Arc<()>,
}

/// A disk read that is done.
#[derive(Debug)]
pub struct FinishedRead {
    pub(super) group: GroupId,
    pub(super) replica: ReplicaId,
    pub(super) frames: Result<Vec<Frame>, StorageError>,
    pub(super) ticket: Arc<()>,
}

impl DiskRead {
    /// Reads; the operation tells the shard. Blocks.
    pub fn run<M: Machine>(self) -> ShardOperation<M> {
        let frames = self.reader.entries(self.from, self.to, self.max_bytes);
        ShardOperation::Fetched(FinishedRead {
            group: self.group,
            replica: self.replica,
            frames,
            ticket: self.ticket,
        })
    }
}

/// The threads that read.
pub(super) struct DiskReadPool<M: Machine> {
    state: Mutex<State<M>>,
    changed: Condvar,
}

struct State<M: Machine> {
    waiting: VecDeque<(DiskRead, Arc<ShardPort<M>>)>,
    is_stopping: bool,
}

impl<M: Machine> Default for DiskReadPool<M> {
    fn default() -> Self {
        let state = State {
            waiting: VecDeque::new(),
            is_stopping: false,
        };
        Self {
            state: Mutex::new(state),
            changed: Condvar::new(),
        }
    }
}

impl<M: Machine> DiskReadPool<M> {
    /// Queues a read for the shard behind `port`, or drops it if the queue is full.
    pub(super) fn submit(&self, read: DiskRead, port: &Arc<ShardPort<M>>) {
        let mut state = self.state();
        if state.waiting.len() < MAX_WAITING {
            state.waiting.push_back((read, Arc::clone(port)));
            drop(state);
            self.changed.notify_one();
        }
    }

    /// One of the threads.
    pub(super) fn run(&self) {
        while let Some((read, port)) = self.next() {
            if port.mailbox.operate(read.run()).is_err() {
                tracing::debug!("a shard refused a disk read; it will ask again");
            }
        }
    }

    /// Lets the threads end.
    pub(super) fn stop(&self) {
        let mut state = self.state();
        state.is_stopping = true;
        state.waiting.clear();
        self.changed.notify_all();
    }

    fn next(&self) -> Option<(DiskRead, Arc<ShardPort<M>>)> {
        let state = self.state();
        let mut state = self
            .changed
            .wait_while(state, |state| {
                state.waiting.is_empty() && !state.is_stopping
            })
            .unwrap_or_else(PoisonError::into_inner);
        state.waiting.pop_front()
    }

    /// A panic while the lock was held leaves the queue whole.
    fn state(&self) -> MutexGuard<'_, State<M>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
