//! Disk reads of entries for a lagging follower.
//!
//! A shard's thread never waits for the disk: entries that are not in memory are read by a small
//! thread pool, and come back as an operation. Raft continues without them and asks again at the
//! follower's next message. So a read may be dropped at any point: when too many are waiting, or
//! when its shard accepts no more operations.

use std::sync::Arc;

use highwater_storage::{Error as StorageError, Frame, LogReader, RaftIndex};

use super::machine::Machine;
use super::request::ShardOperation;
use super::{GroupId, ReplicaId};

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
