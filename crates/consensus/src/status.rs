//! What a shard says of one of its replicas.

use highwater_storage::{Offset, RaftIndex, Term};

use super::ReplicaId;
use super::failure_kind::FailureKind;
use super::log_copy::LogCopyProgress;
use super::machine::Role;
use super::membership::Members;

/// The status of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Which replica.
    pub replica: ReplicaId,
    /// Its role.
    pub role: Role,
    /// Why it is quarantined, when it is.
    pub failure: Option<Failure>,
    /// The newest term it knows.
    pub term: Term,
    /// The last index it knows to be committed.
    pub commit: RaftIndex,
    /// The last index it applied.
    pub applied: RaftIndex,
    /// The first index in its log.
    pub first: RaftIndex,
    /// The last index in its log.
    pub last: RaftIndex,
    /// The term of the entry there.
    pub last_term: Term,
    /// The offset the next record gets.
    pub next_offset: Offset,
    /// The members as of `applied`.
    pub members: Members,
    /// The entry that set the current members, or a later one; 0 if it precedes the last start.
    pub members_since: RaftIndex,
    /// Whether a membership change is in progress: proposed or joint.
    pub is_changing: bool,
    /// Whether it is quiescent: it is idle, and counts no ticks.
    pub is_quiescent: bool,
    /// The other members as a leader sees them, in order; empty if this replica does not lead.
    pub followers: Vec<FollowerStatus>,
    /// The progress of its log copy, if one is running.
    pub log_copy: Option<LogCopyProgress>,
}

/// Why a replica is quarantined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What is wrong with it.
    pub failure_kind: FailureKind,
    /// A human-readable cause.
    pub reason: String,
}

/// The status of a member, as seen by its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerStatus {
    /// Which replica.
    pub replica: ReplicaId,
    /// The last index that it is known to hold durably.
    pub matched: RaftIndex,
    /// Whether it answers and holds what was committed an election timeout ago.
    pub is_in_sync: bool,
    /// The last index that it is known to have as committed.
    pub committed: RaftIndex,
    /// Whether it has no vote.
    pub is_learner: bool,
    /// The progress of its log copy, if one is running.
    pub log_copy: Option<LogCopyProgress>,
}
