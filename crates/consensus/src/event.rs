//! The inputs of a group's driver.

use bytes::Bytes;
use std::collections::HashSet;
use std::sync::Arc;

use highwater_storage::{Frame, Offset, Term};
use raft::GetEntriesContext;
use raft::eraftpb::{ConfChangeV2, Message, Snapshot};

use super::ReplicaId;
use super::effects::{ReadNumber, WriteNumber};
use super::log_copy::LogCopyProgress;
use super::machine::NewEntry;
use super::message::Unacceptable;

/// What happens to a group.
pub(super) enum Event {
    /// A peer sent something.
    Message(Message),
    /// One tick elapsed. Needed only while [`Group::wants_ticks`] is true.
    Tick,
    /// Starts an election.
    Campaign,
    /// The leader's machine wants these entries in the log.
    Propose(Vec<NewEntry>),
    /// Asks the leader to change the membership.
    ChangeMembers(ConfChangeV2),
    /// Asks the leader to transfer leadership.
    TransferLeader(ReplicaId),
    /// Asks the leader for a read index. The result carries this number.
    ReadIndex(ReadNumber),
    /// The leader's broker is gone.
    LeaderLost,
    /// The brokers of these replicas are down. Some of the replicas are members.
    MembersLost(Arc<HashSet<ReplicaId>>),
    /// The brokers of these replicas are back.
    MembersBack(Arc<HashSet<ReplicaId>>),
    /// The disk has stalled (true) or recovered (false).
    DiskStalled(bool),
    /// All writes up to this one are durable.
    Synced(WriteNumber),
    /// All that was handed out is applied.
    Applied,
    /// Entries on disk that Raft asked for, perhaps for several followers, were read.
    Fetched(Vec<GetEntriesContext>, Vec<Frame>),
    /// A snapshot that a follower needs was made: the machine as of [`Group::applied`].
    ///
    /// [`Group::applied`]: super::group::Group::applied
    Snapshot {
        /// The follower.
        to: ReplicaId,
        /// The machine's state.
        machine: Bytes,
        /// The first offset it holds.
        log_start: Offset,
    },
    /// All frames for an offered snapshot have arrived, so Raft can install it.
    LogCopied(Box<Message>),
    /// A blank replica begins with this state, in this term or a later one.
    Restored(Box<Snapshot>, Term),
    /// A follower is pulling the frames for a snapshot that it was sent.
    LogCopyProgress(ReplicaId, LogCopyProgress),
    /// A follower cannot get the frames for a snapshot that it was sent, and needs a later
    /// snapshot.
    LogCopyFailed(ReplicaId),
}

impl Event {
    /// Whether this kind of event always wakes a quiescent group. Only some messages do.
    pub(super) fn wakes(&self) -> bool {
        match self {
            Self::Campaign
            | Self::Propose(_)
            | Self::ChangeMembers(_)
            | Self::TransferLeader(_)
            | Self::ReadIndex(_)
            | Self::Restored(..)
            | Self::LeaderLost => true,
            Self::Message(_)
            | Self::Tick
            | Self::MembersLost(_)
            | Self::MembersBack(_)
            | Self::DiskStalled(_)
            | Self::Synced(_)
            | Self::Applied
            | Self::Fetched(..)
            | Self::Snapshot { .. }
            | Self::LogCopied(_)
            | Self::LogCopyProgress(..)
            | Self::LogCopyFailed(_) => false,
        }
    }
}

/// Why an event changed nothing.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ignored {
    /// A message that is not taken.
    Message(Unacceptable),
    /// This replica does not lead.
    NotLeader,
    /// Raft accepts no proposal now: its limit is reached, or a leadership transfer or membership
    /// change is in progress.
    Dropped,
    /// An election cannot be started now.
    NotNow,
    /// A joining replica received entries from index 1 but does not know the initial members. It
    /// needs a snapshot.
    NoMembers,
    /// The membership change is invalid.
    BadChange(String),
    /// This replica has lost entries that it acknowledged. It must stop.
    LostLog(String),
}
