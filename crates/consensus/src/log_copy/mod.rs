//! Log copy: rebuilds a replica whose log is the data when it cannot catch up entry by entry.
//!
//! This applies to a replica that fell behind the start of its leader's log, one that joins without
//! knowing the initial members, and one so far behind that a bulk copy is cheaper than journaling
//! each entry. The steps are the same:
//!
//! 1. The leader sends a snapshot of its machine, members and term at an applied index S. The
//!    replica holds it as an *offer* and does not pass it to Raft yet.
//! 2. The replica's shard requests a [`Pull`] of all frames from the leader's log start up to S.
//!    The puller asks a broker for a [`Source`] and writes the frames through a [`Receiving`] into
//!    files next to the log. Both sides run off the shard threads and verify every byte. The old
//!    log stays in use meanwhile.
//! 3. Once all frames are synced, the offer is passed to Raft as if the current leader had just
//!    sent it. In one turn, the frames replace the log and the snapshot replaces the machine. Raft
//!    responds once that is durable in the journal. A crash leaves the old log or the new one.
//!
//! This is safe because everything up to S is committed, and thus the same on every replica that
//! has it. Any of them can be the source, and pulls and offers stay valid across leader changes.
//!
//! Retention does not wait for a copy. If the source's log start advances, the pull continues from
//! there. If it passes S, the pull ends and the leader offers a later S.
//!
//! Records that the offer knows to be offloaded are left out, if the source finds them where they
//! should be and the replica can read them there. A source that has evicted later ones refuses, and
//! the leader offers a later S.
//!
//! Compaction makes the logs of replicas differ. A copy is always of one version of one log: if
//! the source is rewritten meanwhile, or another source is compacted differently, it starts over.
//!
//! Left out: pulling from several replicas at once; keeping frames that the replica has already.

mod receive;
mod source;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use highwater_storage::{Offset, RaftIndex, Term};

use super::{GroupId, ReplicaId};

pub use receive::{BadPiece, Pulled, ReceiveError, Receiving};
pub use source::{Source, SourceRefusal};

/// The frames that a replica needs to accept an offer.
#[derive(Debug)]
pub struct Pull {
    pub(super) group: GroupId,
    pub(super) replica: ReplicaId,
    /// The index of the offer.
    pub(super) upto: RaftIndex,
    /// The term of the entry there.
    pub(super) term: Term,
    /// The offset after it.
    pub(super) next_offset: Offset,
    /// The offset below which the offer knows the records to be offloaded.
    pub(super) offloaded: Offset,
    pub(super) board: Arc<Board>,
}

/// State shared by a replica and its puller. The pull counts as lost when only the replica still
/// holds it.
#[derive(Debug, Default)]
pub(super) struct Board {
    /// The leader that the replica follows; 0: none.
    source: AtomicU64,
    is_over: AtomicBool,
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
}

/// The progress of a log copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogCopyProgress {
    /// Bytes copied so far.
    pub done_bytes: u64,
    /// Total bytes to copy; 0 while unknown.
    pub total_bytes: u64,
}

impl Pull {
    /// The group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The replica that copies the log.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// The last index that is needed.
    pub fn upto(&self) -> RaftIndex {
        self.upto
    }

    /// The offset below which the offer knows the records to be offloaded.
    pub fn offloaded_below(&self) -> Offset {
        self.offloaded
    }

    /// The replica to pull from now; `None` while no leader is known.
    pub fn source(&self) -> Option<ReplicaId> {
        match self.board.source.load(Ordering::Relaxed) {
            raft::INVALID_ID => None,
            id => Some(ReplicaId(id)),
        }
    }

    /// Whether the replica no longer needs this pull.
    pub fn is_over(&self) -> bool {
        self.board.is_over.load(Ordering::Relaxed)
    }
}

impl Board {
    pub(super) fn set_source(&self, leader: Option<ReplicaId>) {
        let id = leader.map_or(raft::INVALID_ID, |leader| leader.0);
        self.source.store(id, Ordering::Relaxed);
    }

    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    pub(super) fn progress(&self) -> LogCopyProgress {
        LogCopyProgress {
            done_bytes: self.done_bytes.load(Ordering::Relaxed),
            total_bytes: self.total_bytes.load(Ordering::Relaxed),
        }
    }

    fn set_progress(&self, done_bytes: u64, total_bytes: u64) {
        self.done_bytes.store(done_bytes, Ordering::Relaxed);
        self.total_bytes.store(total_bytes, Ordering::Relaxed);
    }
}
