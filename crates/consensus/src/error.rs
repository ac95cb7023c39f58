//! What can go wrong in a group or a shard outside a machine's own rules.

use std::sync::Arc;

use super::machine::Refusal;
use super::{GroupId, ReplicaId};

/// Why an operation was not carried out, or why a replica was quarantined.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A configuration value breaks a rule.
    #[error("{key} {rule}")]
    Config {
        /// The key.
        key: &'static str,
        /// The rule.
        rule: &'static str,
    },
    /// The group has no replica on this broker.
    #[error("group {} has no replica on this broker", .0.0)]
    UnknownGroup(GroupId),
    /// The group, or the replica id, is in use already.
    #[error("group {} or replica {} already exists on this broker", group.0, replica.0)]
    AlreadyStarted {
        /// The group to start.
        group: GroupId,
        /// The replica to start.
        replica: ReplicaId,
    },
    /// Another start has the replica's log.
    #[error("the log of replica {} is already in use", replica.0)]
    LogTaken {
        /// The replica to start.
        replica: ReplicaId,
    },
    /// The membership is invalid.
    #[error("{reason}")]
    Members {
        /// The rule.
        reason: &'static str,
    },
    /// The members cannot be changed so.
    #[error("invalid membership change: {reason}")]
    BadChange {
        /// What Raft says of it.
        reason: String,
    },
    /// The replica turned the request away.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The shard's queue of operations is full, or the shard stopped.
    #[error("the shard is overloaded or has stopped")]
    ShardBusy,
    /// The replica's log and its checkpointed state do not fit together, or the log is damaged.
    #[error("replica {} is corrupt: {reason}", replica.0)]
    Damaged {
        /// The replica.
        replica: ReplicaId,
        /// What does not fit.
        reason: String,
    },
    /// The replica's machine cannot be built from its snapshot, or refused a committed entry.
    #[error("replica {} has stopped: {reason}", replica.0)]
    Machine {
        /// The replica.
        replica: ReplicaId,
        /// What the machine said.
        reason: String,
    },
    /// The replica is not copying the log, or has stopped copying it.
    #[error("replica {} is not copying the log", replica.0)]
    NotCopyingLog {
        /// The replica.
        replica: ReplicaId,
    },
    /// Raft failed inside itself.
    #[error("replica {} failed: {reason}", replica.0)]
    Panicked {
        /// The replica.
        replica: ReplicaId,
        /// The panic's message.
        reason: String,
    },
    /// The replica was stopped.
    #[error("the replica was stopped")]
    Stopped,
    /// Entries cannot be rewritten yet.
    #[error("the entries are still needed for replication: try again later")]
    EntriesNeeded,
    /// The replica's log failed outside its own writes.
    #[error("the log of replica {} failed: {reason}", replica.0)]
    LogFailed {
        /// The replica.
        replica: ReplicaId,
        /// What happened.
        reason: String,
    },
    /// The data directory's journal or checkpoint failed.
    #[error("the data directory failed: {reason}")]
    DirectoryFailed {
        /// What happened.
        reason: Arc<str>,
    },
    /// Storage failed.
    #[error(transparent)]
    Storage(#[from] highwater_storage::Error),
    /// A thread could not be started.
    #[error("a thread could not be started: {0}")]
    Thread(#[source] std::io::Error),
}
