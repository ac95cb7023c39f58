//! The requests and operations that a shard accepts.

use std::collections::HashSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use highwater_storage::{
    AppliedState, CapturedLog, LogId, LogReader, LogSpec, Offset, RaftIndex, RecoveredLog,
    StagedFrom, Staging, Term,
};
use tokio::sync::oneshot;

use super::disk_read::FinishedRead;
use super::log_copy::{LogCopyProgress, Pulled, Source, SourceRefusal};
use super::machine::Machine;
use super::membership::{MemberChange, Members};
use super::reply::Reply;
use super::status::ReplicaStatus;
use super::{Beginning, Error, GroupId, RepairStep, ReplicaId, RewriteStep, SenderId};
use crate::replica::StateWithTail;

/// When a write is acknowledged. This affects neither the log contents nor replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// Immediately. Lost entries are not reported, even if the disk was full.
    None,
    /// When the leader has the entries on its own disk. The next leader may not have them.
    Leader,
    /// When the entries are committed (on disk on a majority of the voters) and applied.
    Quorum {
        /// How many voters, including the leader, must have the entries on disk. A number up to the
        /// majority has no effect. In a joint configuration the number counts in both halves. If
        /// fewer voters are in sync, the command is refused as
        /// [`Refusal::NotEnoughReplicas`](super::machine::Refusal::NotEnoughReplicas), before or
        /// after it wrote anything. An answer that repeats an earlier, already applied one does not
        /// wait.
        min_in_sync: usize,
    },
}

impl Default for Acks {
    /// A majority is enough.
    fn default() -> Self {
        Self::Quorum { min_in_sync: 1 }
    }
}

/// A command for the leader of a group.
pub struct Request<M: Machine> {
    /// The target group.
    pub group: GroupId,
    /// The command for the group's machine.
    pub command: M::Command,
    /// Memory the command holds, counted against the mailbox until it is decided.
    pub bytes: usize,
    /// Whose share of the journal it uses. A request without a sender is never held back.
    pub sender: Option<SenderId>,
    /// When to acknowledge the command, if it writes.
    pub acks: Acks,
    /// Receives the response.
    pub reply: Reply<M>,
}

impl<M: Machine> fmt::Debug for Request<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("group", &self.group)
            .field("bytes", &self.bytes)
            .field("acks", &self.acks)
            .field("reply", &self.reply)
            .finish_non_exhaustive()
    }
}

/// Where an operation's result goes. Dropped unanswered when the shard stops.
pub type Answer<T> = oneshot::Sender<T>;

/// Builds a replica's machine from the state its log was left with. Runs on the shard's thread. The
/// error says what is wrong with the snapshot.
pub type BuildMachine<M> = Box<dyn FnOnce(LogReader, &AppliedState) -> Result<M, String> + Send>;

/// A log recovered at startup. The starting replica takes it; a failed start leaves it for the next
/// attempt.
#[derive(Clone, Debug)]
pub struct FoundLog(Arc<Mutex<Option<Box<RecoveredLog>>>>);

impl FoundLog {
    /// Wraps a recovered log.
    pub fn new(log: RecoveredLog) -> Self {
        Self(Arc::new(Mutex::new(Some(Box::new(log)))))
    }

    /// Looks at it; `None` when a replica has it.
    pub fn inspect<T>(&self, look: impl FnOnce(&RecoveredLog) -> T) -> Option<T> {
        self.slot().as_deref().map(look)
    }

    /// Takes it; `None` when a replica has it.
    pub(super) fn take(&self) -> Option<Box<RecoveredLog>> {
        self.slot().take()
    }

    /// Puts back what was taken.
    pub(super) fn put_back(&self, log: RecoveredLog) {
        *self.slot() = Some(Box::new(log));
    }

    fn slot(&self) -> MutexGuard<'_, Option<Box<RecoveredLog>>> {
        // A panic elsewhere leaves the log where it was.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Where a replica's log comes from.
#[derive(Debug)]
pub enum LogSource {
    /// Recovered at startup.
    Recovered(FoundLog),
    /// Recovered at startup or unloaded from a replica. Its group has permanently lost its
    /// majority, so the replica restarts as the only member of a new group.
    UncleanRecovery {
        /// The log.
        found: FoundLog,
        /// Whether the old group may have committed entries that the log lacks. The new group then
        /// skips the offsets that those may have had.
        is_lossy: bool,
    },
    /// Created now.
    New {
        /// The log's configuration.
        spec: LogSpec,
        /// The initial members, identical on all initial replicas. Empty for a replica that joins
        /// later: it learns the members from a snapshot and accepts no entries until then.
        members: Members,
        /// The machine's state before the first entry.
        snapshot: Bytes,
        /// The group's first leader gets a later term than this.
        term: Term,
    },
}

/// An operation or query on a replica, other than a command for its machine.
pub enum ShardOperation<M: Machine> {
    /// Starts a replica: applies the entries known to be committed, then joins its group. A
    /// one-voter group stays unstarted until first use.
    Start {
        /// The group.
        group: GroupId,
        /// This replica.
        replica: ReplicaId,
        /// Its log.
        origin: LogSource,
        /// Makes its machine.
        build: BuildMachine<M>,
        /// Answered once it runs. Starting a damaged replica succeeds; its role shows the damage.
        answer: Answer<Result<Started, Error>>,
    },
    /// Stops a replica and keeps its log. It starts again when the process restarts.
    Stop {
        /// The group.
        group: GroupId,
        /// Answered when it is stopped.
        answer: Answer<Result<(), Error>>,
    },
    /// Stops a replica and keeps its log, so that another replica of the group can start here.
    Detach {
        /// The group.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
        /// Answered once it is detached, or if it was not here.
        answer: Answer<()>,
    },
    /// Undoes [`Detach`](Self::Detach): the replica is its group's local replica again, still in
    /// its failed state.
    Reattach {
        /// The group.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
        /// Returns the log if the replica had not failed; the caller must restart it.
        answer: Answer<Result<Option<FoundLog>, Error>>,
    },
    /// Stops a replica and returns its log, for a restart within this process.
    Unload {
        /// The group.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
        /// Returns the log. The shard's writes to it have been submitted to the journal once the
        /// shard has answered a subsequent operation.
        answer: Answer<Result<FoundLog, Error>>,
    },
    /// Stops a replica if it is running, and deletes its log.
    Delete {
        /// The group.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
        /// Its log, if it was recovered at startup and no replica owns it.
        found: Option<FoundLog>,
        /// Answered when the deletion is durable.
        answer: Answer<Result<(), Error>>,
    },
    /// Changes a log's configuration.
    SetLogConfig {
        /// The group.
        group: GroupId,
        /// The largest segment from now on, in bytes.
        max_segment_bytes: u64,
        /// Whether frames skip the journal.
        write_caching: bool,
        /// Answered when it is in force.
        answer: Answer<Result<(), Error>>,
    },
    /// Closes the active segment, so that retention can remove it.
    Roll {
        /// The group.
        group: GroupId,
    },
    /// Lets a follower delete records before it has the entry that trims them.
    TrimAhead {
        /// The replica.
        replica: ReplicaId,
        /// The records below this offset. The group has committed a trim of them, and this replica
        /// has applied them.
        below: Offset,
    },
    /// Lets a replica delete its own copy of records that are offloaded.
    Evict {
        /// The replica.
        replica: ReplicaId,
        /// The records below this offset, as far as its applied state knows them to be offloaded.
        below: Offset,
    },
    /// Makes an unstarted one-voter group elect its only voter, for a reader that needs what was
    /// acknowledged before the last stop. Does nothing to others.
    ElectIfNeeded {
        /// The group.
        group: GroupId,
    },
    /// Starts an election if the replica knows of no leader.
    Campaign {
        /// The group.
        group: GroupId,
    },
    /// Asks a leader for a read index, which covers every write acknowledged so far. The leader
    /// confirms its leadership with a majority.
    ReadIndex {
        /// The group.
        group: GroupId,
        /// Answered once that index is applied here. The answer is
        /// [`Refusal::NotLeader`](super::machine::Refusal::NotLeader) if this replica does not
        /// lead, has not applied an entry of its own term yet, or loses leadership first. The
        /// refusal is definite.
        answer: Answer<Result<RaftIndex, Error>>,
    },
    /// Asks a leader to change the membership atomically. Answered once the change is in effect and
    /// any joint configuration has ended.
    ChangeMembers {
        /// The group.
        group: GroupId,
        /// The expected leader term, which guards against stale decisions. `None` accepts any.
        term: Option<Term>,
        /// What changes.
        changes: Vec<MemberChange>,
        /// Answered once applied; [`Refusal::Indefinite`](super::machine::Refusal::Indefinite) when
        /// leadership was lost first.
        answer: Answer<Result<Members, Error>>,
    },
    /// Asks a leader to transfer leadership to another voter. Requests wait until it steps down,
    /// which rejects them, or until the attempt is abandoned after an election timeout.
    TransferLeader {
        /// The group.
        group: GroupId,
        /// The voter to lead next.
        to: ReplicaId,
    },
    /// Transfers each leadership to the most up-to-date voter, for example before a shutdown.
    /// Retries for two election timeouts.
    TransferAway {
        /// The group; `None` means all groups of the shard.
        group: Option<GroupId>,
        /// Answered at the end with the number of groups that this broker still leads: those
        /// without another voter, and those whose voters did not take over.
        answer: Answer<usize>,
    },
    /// Forgets the leader and campaigns after a jitter: the broker it ran on is gone.
    LeaderLost {
        /// The group.
        group: GroupId,
    },
    /// The same for every group of the shard that follows one of these replicas. Groups that have
    /// them as members mark them out of sync, and a quiescent leader wakes if too few voters
    /// remain.
    LeadersLost {
        /// The replicas of a broker that is gone.
        replicas: Arc<HashSet<ReplicaId>>,
    },
    /// The broker of these replicas, reported as lost earlier, is back. Leaders contact those that
    /// are members of their groups.
    MembersBack {
        /// The replicas of the broker.
        replicas: Arc<HashSet<ReplicaId>>,
    },
    /// Captures the listed logs that this shard owns, for a checkpoint.
    Capture {
        /// The logs that changed since the last checkpoint.
        logs: Arc<[LogId]>,
        /// Answered with what was captured.
        answer: Answer<Vec<CapturedLog>>,
    },
    /// Quarantines a replica whose log failed outside a turn of the shard.
    Fail {
        /// The replica.
        replica: ReplicaId,
        /// What happened.
        reason: String,
    },
    /// Entries that a follower needs were read from the disk.
    Fetched(FinishedRead),
    /// A [`NewFile`](super::NewFile) has run.
    FileCreated {
        /// The group that may wait for it.
        group: GroupId,
    },
    /// Starts staging frames for a [`Pull`](super::Pull) or a [`Beginning`].
    Stage {
        /// The group.
        group: GroupId,
        /// The replica that copies the log.
        replica: ReplicaId,
        /// The start of the source log.
        from: StagedFrom,
        /// Answered with where to write them.
        answer: Answer<Result<Staging, Error>>,
    },
    /// Gives a replica that knows nothing of its group the state with which the group begins.
    Restore {
        /// The replica.
        replica: ReplicaId,
        /// That state.
        beginning: Box<Beginning>,
    },
    /// A step of compaction. It is dropped unanswered if the replica is not here.
    Rewrite {
        /// The replica.
        replica: ReplicaId,
        /// What to do.
        step: RewriteStep,
    },
    /// A step of a repair. It is dropped unanswered if the replica is not running here.
    Repair {
        /// The replica.
        replica: ReplicaId,
        /// What to do.
        step: RepairStep,
    },
    /// All frames of a pull have arrived.
    LogCopied(Pulled),
    /// Asks a replica to be the source of a log copy.
    Source {
        /// The group.
        group: GroupId,
        /// The replica that is asked.
        replica: ReplicaId,
        /// The replica that copies the log.
        to: ReplicaId,
        /// The last index that it needs.
        upto: RaftIndex,
        /// See [`Pull::offloaded_below`](crate::Pull::offloaded_below).
        offloaded: Offset,
        /// Returns a reader for the frames.
        answer: Answer<Result<Source, SourceRefusal>>,
    },
    /// Tells a leader that a follower is copying the log.
    LogCopyProgress {
        /// The group.
        group: GroupId,
        /// The follower.
        to: ReplicaId,
        /// The progress of the copy.
        progress: LogCopyProgress,
    },
    /// Tells a leader that a follower cannot copy the log for the snapshot that it was sent.
    LogCopyFailed {
        /// The group.
        group: GroupId,
        /// The follower.
        to: ReplicaId,
    },
    /// Reads the applied state of a replica in any role, as [`Machine::snapshot`] encodes it.
    Snapshot {
        /// The group.
        group: GroupId,
        /// Answered with `None` unless a replica runs here.
        answer: Answer<Option<Bytes>>,
    },
    /// The same, with what is needed to read the entries that follow.
    StateWithTail {
        /// The group.
        group: GroupId,
        /// Answered with `None` unless a replica runs here.
        answer: Answer<Option<StateWithTail>>,
    },
    /// Reads a replica's status.
    Status {
        /// The group.
        group: GroupId,
        /// Answered with `None` when it has no replica here.
        answer: Answer<Option<ReplicaStatus>>,
    },
}

/// A replica that was started.
#[derive(Clone, Debug)]
pub struct Started {
    /// Reads its log.
    pub reader: LogReader,
}

impl<M: Machine> fmt::Debug for ShardOperation<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, group) = match self {
            Self::Start { group, .. } => ("Start", group),
            Self::Stop { group, .. } => ("Stop", group),
            Self::Detach { group, .. } => ("Detach", group),
            Self::Reattach { group, .. } => ("Reattach", group),
            Self::Unload { group, .. } => ("Unload", group),
            Self::Delete { group, .. } => ("Delete", group),
            Self::SetLogConfig { group, .. } => ("SetLogConfig", group),
            Self::Roll { group } => ("Roll", group),
            Self::ElectIfNeeded { group } => ("ElectIfNeeded", group),
            Self::Campaign { group } => ("Campaign", group),
            Self::ReadIndex { group, .. } => ("ReadIndex", group),
            Self::ChangeMembers { group, .. } => ("ChangeMembers", group),
            Self::TransferLeader { group, .. } => ("TransferLeader", group),
            Self::LeaderLost { group } => ("LeaderLost", group),
            Self::Snapshot { group, .. } => ("Snapshot", group),
            Self::StateWithTail { group, .. } => ("StateWithTail", group),
            Self::Status { group, .. } => ("Status", group),
            Self::Stage { group, .. } => ("Stage", group),
            Self::Source { group, .. } => ("Source", group),
            Self::LogCopyProgress { group, .. } => ("LogCopyProgress", group),
            Self::LogCopyFailed { group, .. } => ("LogCopyFailed", group),
            Self::LogCopied(pulled) => ("LogCopied", &pulled.pull.group),
            Self::TransferAway { .. } => return f.write_str("TransferAway"),
            Self::MembersBack { .. } => return f.write_str("MembersBack"),
            Self::LeadersLost { .. } => return f.write_str("LeadersLost"),
            Self::Capture { .. } => return f.write_str("Capture"),
            Self::FileCreated { group } => return write!(f, "FileCreated({})", group.0),
            Self::Fetched(read) => return write!(f, "Fetched({})", read.group.0),
            Self::Rewrite { replica, .. } => return write!(f, "Rewrite({})", replica.0),
            Self::TrimAhead { replica, .. } => return write!(f, "TrimAhead({})", replica.0),
            Self::Restore { replica, .. } => return write!(f, "Restore({})", replica.0),
            Self::Evict { replica, .. } => return write!(f, "Evict({})", replica.0),
            Self::Fail { replica, .. } => return write!(f, "Fail({})", replica.0),
            Self::Repair { replica, .. } => return write!(f, "Repair({})", replica.0),
        };
        write!(f, "{name}({})", group.0)
    }
}
