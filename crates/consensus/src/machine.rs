//! The interface between a replicated state machine and the Raft layer.
//!
//! A machine holds rules only. It has two verbs: [`Machine::decide`] checks a command against the
//! applied state plus this term's proposals and changes nothing; [`Machine::apply`] is the only
//! mutator of the applied state and cannot fail for a valid entry. The shard does the rest: it
//! gives proposals their Raft indexes, writes and replicates them, keeps the callers waiting, and
//! answers them when what they wait for is applied.
//!
//! A machine reads no clock, draws no random number and does no input or output: time comes in as
//! an argument and entries go out as values. The same log gives the same applied state on every
//! replica.

use bytes::Bytes;
use highwater_proto::Reason;
use highwater_proto::batch::{BatchHeader, ProducerStamp, TimestampType};
use highwater_storage::{LazySnapshot, Offset, RaftIndex, Term};

/// Milliseconds since the Unix epoch, as the shard's clock saw it when the turn began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub i64);

highwater_proto::wire::integers!(Timestamp(i64));

/// How long a successful clock check stays valid. The clock may be changed while a command waits
/// for its shard.
const TRUSTED_FOR_MS: u64 = 60_000;

impl Timestamp {
    /// Whether a clock that was correct at `trusted` appears not to have jumped since.
    pub fn is_soon_after(self, trusted: Self) -> bool {
        self.0.abs_diff(trusted.0) <= TRUSTED_FOR_MS
    }
}

/// What an entry carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// One Kafka record batch v2.
    Batch(BatchFacts),
    /// Versioned events of the machine; takes no offset.
    Events,
    /// Offsets that are skipped because their records may be lost. It has no data, and is applied
    /// with [`Machine::apply_lost`].
    Lost {
        /// How many.
        offset_count: u32,
    },
}

impl EntryKind {
    /// How many offsets the entry takes.
    pub fn offset_count(&self) -> u32 {
        match self {
            Self::Batch(facts) => facts.offset_count,
            Self::Events => 0,
            Self::Lost { offset_count } => *offset_count,
        }
    }
}

/// What the log and the machines need from the header of a batch. It travels with the entry, so
/// that they do not parse the header again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchFacts {
    /// Offsets that the batch takes, whether they hold records or not.
    pub offset_count: u32,
    /// The greatest timestamp, or the append time, in milliseconds.
    pub max_timestamp_ms: i64,
    /// What the timestamps mean.
    pub timestamp_type: TimestampType,
    /// The idempotent producer, if there is one.
    pub producer: Option<ProducerStamp>,
    /// Whether the batch holds transaction markers instead of records.
    pub is_control: bool,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
}

impl From<&BatchHeader> for BatchFacts {
    fn from(header: &BatchHeader) -> Self {
        Self {
            offset_count: header.offset_count,
            max_timestamp_ms: header.max_timestamp_ms,
            timestamp_type: header.timestamp_type,
            producer: header.producer,
            is_control: header.control,
            is_transactional: header.transactional,
        }
    }
}

/// An entry that a leader's machine wants in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewEntry {
    /// What `data` is.
    pub kind: EntryKind,
    /// The batch or the encoded events. Cloning it copies no bytes.
    pub data: Bytes,
}

impl NewEntry {
    /// The entries that skip `count` offsets. One entry takes at most `u32::MAX`.
    pub fn skipping(mut count: u64) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let offset_count = u32::try_from(count).unwrap_or(u32::MAX);
            count -= u64::from(offset_count);
            (offset_count > 0).then(|| Self {
                kind: EntryKind::Lost { offset_count },
                data: Bytes::new(),
            })
        })
    }
}

/// An entry that is durable on a majority and ready to be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Its place in the Raft log.
    pub index: RaftIndex,
    /// The term whose leader proposed it.
    pub term: Term,
    /// What `data` is. No-ops and configuration changes never reach a machine.
    pub kind: EntryKind,
    /// The offset of its first record, or of the next record where it has none.
    pub base_offset: Offset,
    /// The batch or the encoded events. Of a batch, the first 21 bytes (base offset, length, leader
    /// epoch, magic, CRC) may be as the producer sent them or as the log wrote them: take offset
    /// and epoch from the fields above.
    pub data: Bytes,
}

/// What a machine decided about a command.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision<R> {
    /// Propose these entries (at least one); answer `response` once the last of them is applied.
    Propose {
        /// In log order. The first gets the index that [`Machine::decide`] was given.
        entries: Vec<NewEntry>,
        /// The final response. It must be correct if exactly these entries commit.
        response: R,
    },
    /// Nothing to write.
    Answer {
        /// The answer.
        response: R,
        /// Delays the response until this index is applied, as for a duplicate of a batch that is
        /// still in flight. `None` waits for no entry. See also [`Machine::may_be_stale`].
        after: Option<RaftIndex>,
    },
}

/// Why the Raft layer, not the machine, rejected a command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This replica does not lead the group, or leads it but has not applied its own no-op yet.
    /// Definite.
    #[error("this replica does not lead the group")]
    NotLeader {
        /// The leader, as far as this replica knows.
        leader: Option<crate::ReplicaId>,
    },
    /// The group is not on this broker. Definite.
    #[error("the group has no replica on this broker")]
    UnknownGroup,
    /// Proposed, then leadership was lost or the broker stopped: it may commit yet. Indefinite.
    #[error("leadership was lost before the outcome was known")]
    Indefinite,
    /// A queue or the group's uncommitted bytes are at their limit. Nothing was written; retry
    /// later. Definite.
    #[error("{limit} is reached")]
    Busy {
        /// The configured limit that was hit.
        limit: &'static str,
    },
    /// The disk is full or below its floor. Nothing was written; clears by itself. Definite.
    #[error("the disk has no space for more records")]
    DiskFull,
    /// Fewer voters are in sync than the caller requires. Definite unless `appended`.
    #[error("{in_sync} replicas are in sync, {needed} are needed")]
    NotEnoughReplicas {
        /// The number of voters required.
        needed: usize,
        /// The number in sync, including the leader.
        in_sync: usize,
        /// Whether the entries are in the log. If so, they may have committed or may commit later.
        appended: bool,
    },
    /// The log or its data directory had an I/O error; this replica writes no more. Definite for
    /// what was not yet proposed.
    #[error("the log failed and takes no more writes: {reason}")]
    Failed {
        /// A human-readable cause.
        reason: String,
    },
}

impl Refusal {
    /// The reason reported to clients. `not_leader` and `unknown_group` are the request-specific
    /// reasons for the first two variants.
    pub fn reason(&self, not_leader: Reason, unknown_group: Reason) -> Reason {
        match self {
            Self::NotLeader { .. } => not_leader,
            Self::UnknownGroup => unknown_group,
            // The outcome is unknown, so the client must treat it as a timeout.
            Self::Indefinite => Reason::RequestTimedOut,
            Self::Busy { .. } => Reason::Throttled,
            Self::NotEnoughReplicas {
                appended: false, ..
            } => Reason::NotEnoughReplicas,
            Self::NotEnoughReplicas { appended: true, .. } => Reason::NotEnoughReplicasAfterAppend,
            Self::DiskFull => Reason::DiskFull,
            Self::Failed { .. } => Reason::StorageError,
        }
    }
}

/// A replica's role in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Leads `term`. `serving` turns true when the leader's own no-op of this term is applied;
    /// until then it answers no produce, fetch or offset query.
    Leader {
        /// The term it leads.
        term: Term,
        /// Whether commands are decided.
        serving: bool,
    },
    /// Follows, or looks for a leader.
    Follower {
        /// The newest term it knows.
        term: Term,
        /// The leader of that term where known.
        leader: Option<crate::ReplicaId>,
    },
    /// The log failed or is damaged: nothing is decided and nothing is acknowledged.
    Quarantined,
}

/// A replicated state machine. See the module's documentation.
pub trait Machine: Send + 'static {
    /// A request to this group's leader.
    type Command: Send + 'static;
    /// The answer to a command that was carried out.
    type Response: Send + 'static;
    /// The machine's own reasons to refuse, plus the Raft layer's.
    type Error: From<Refusal> + Send + 'static;
    /// Unreplicated state that a leader collects from commands, such as heartbeat times. A new
    /// leader starts without it.
    type Heard: Default;

    /// The size of the batch that `command` would append, so that a segment file can be ready.
    fn batch_bytes(_command: &Self::Command) -> Option<usize> {
        None
    }

    /// Checks `command` against the applied state plus this term's proposals. It is deterministic
    /// and does not change the machine. Called on a serving leader only. Every error is definite:
    /// nothing was written. `next_index` is the index of the first proposed entry. Unreplicated
    /// observations are recorded in `heard`.
    fn decide(
        &self,
        command: Self::Command,
        next_index: RaftIndex,
        now: Timestamp,
        heard: &mut Self::Heard,
    ) -> Result<Decision<Self::Response>, Self::Error>;

    /// Delays the errors of [`Machine::decide`] until this index is applied, so that a caller who
    /// is refused because of a proposal can see its effect afterwards. `None` refuses immediately.
    fn refuses_after(&self) -> Option<RaftIndex> {
        None
    }

    /// Whether an error or a [`Decision::Answer`] may be wrong if another leader has committed
    /// entries that this one lacks. It is then given only after a majority has confirmed the
    /// leadership, and a deposed leader gives a [`Refusal`] instead.
    fn may_be_stale(_outcome: Result<&Self::Response, &Self::Error>) -> bool {
        false
    }

    /// Stores the observations of [`Machine::decide`] before the next command is decided.
    fn heard(&mut self, _heard: Self::Heard) {}

    /// Reports that `entry` was proposed at `index` in this term. Later calls of
    /// [`Machine::decide`] must take it into account.
    fn proposed(&mut self, index: RaftIndex, entry: &NewEntry);

    /// Retracts the proposals at `from` and above: they were dropped before reaching the log, or
    /// leadership ended (`from` is then the first unapplied index).
    fn retract(&mut self, from: RaftIndex);

    /// Applies a committed entry; entries come in index order, each once. An error means that the
    /// entry is invalid or of an unknown version: the replica stops (it would otherwise differ
    /// from the others).
    fn apply(&mut self, entry: &CommittedEntry) -> Result<(), InvalidEntry>;

    /// Applies an entry that stands for lost records; their offsets are never used again.
    /// The default fails, because a machine whose state is built from its entries cannot continue.
    fn apply_lost(
        &mut self,
        index: RaftIndex,
        _base_offset: Offset,
        _offset_count: u32,
    ) -> Result<(), InvalidEntry> {
        Err(InvalidEntry {
            index,
            reason: "it stands for lost entries".to_owned(),
        })
    }

    /// The whole applied state; feeding it to the machine's constructor gives an equal machine.
    fn snapshot(&self) -> Bytes;

    /// The same for a checkpoint. A machine that is much faster to copy than to encode leaves the
    /// encoding to the checkpoint's thread.
    fn lazy_snapshot(&self) -> LazySnapshot {
        self.snapshot().into()
    }

    /// Replaces the applied state with another replica's snapshot. No proposals are pending. Called
    /// only if [`Machine::snapshot_replaces_log`] is true. An error explains why the snapshot is
    /// unusable and stops the replica.
    fn restore(&mut self, _snapshot: &[u8]) -> Result<(), String> {
        Err("a snapshot cannot replace the log of this machine".to_owned())
    }

    /// The offset after the applied records, if the machine counts them. A replica whose entries
    /// end at another is damaged.
    fn next_offset(&self) -> Option<Offset> {
        None
    }

    /// Checks the applied state before a checkpoint stores it. An error says which rule the state
    /// breaks: the replica stops, and the checkpoint keeps its earlier state.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// The first offset to retain; whole segments below it may be deleted. Machines without records
    /// return 0.
    fn log_start(&self) -> Offset {
        Offset(0)
    }

    /// The offset below which all retained records are stored outside of the log as well; 0 if
    /// none is. A log with this state may begin there.
    fn offloaded(&self) -> Offset {
        Offset(0)
    }

    /// The same of another replica's snapshot.
    fn offloaded_in(&self, _snapshot: &[u8]) -> Offset {
        Offset(0)
    }

    /// The offset below which this replica lacks records that are offloaded and still retained.
    fn evicted_below(&self) -> Offset {
        Offset(0)
    }

    /// Reports where this replica's log starts, after it was opened, replaced, trimmed ahead or
    /// evicted. That can be above [`Machine::log_start`]: a log that was copied during a trim lacks
    /// the records before the trim is applied. It must not enter the replicated state.
    fn log_opened(&mut self, _log_start: Offset) {}

    /// Reports that the replica stops before entries that may be committed. Readers must not take
    /// the end of its applied state for the end of the log.
    fn stopped_short(&mut self) {}

    /// Entries of events that must follow the applied ones when the group is recovered from this
    /// replica alone, since acknowledged entries may be lost. They precede every new decision.
    fn events_after_recovery(&self) -> Vec<Bytes> {
        Vec::new()
    }

    /// Whether entries at or below the checkpointed applied index may leave the log. True for
    /// machines whose snapshot is all that matters (controller, coordinator); false for partitions,
    /// whose log is the data.
    fn snapshot_replaces_log(&self) -> bool {
        false
    }

    /// Whether the replica stays in its group when applied entries of its log are damaged. Its
    /// owner must then repair them: until it does, followers that lack them get no further.
    fn tolerates_damage(&self) -> bool {
        false
    }

    /// The role changed. Called in the turn in which it did, after [`Machine::retract`] where that
    /// applies.
    fn role_changed(&mut self, _role: Role) {}

    /// Publishes new state to readers. Called after entries were applied or the role changed, and
    /// before waiting callers get their responses.
    fn publish(&mut self) {}

    /// Whether somebody may wait for what it applies as a follower. If not, it may learn of a
    /// commit as late as with the next heartbeat. Asked once for each answer to an append.
    fn has_readers(&self) -> bool {
        true
    }
}

/// An entry that no correct leader of a known version writes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entry {index:?} cannot be applied: {reason}")]
pub struct InvalidEntry {
    /// The entry's index.
    pub index: RaftIndex,
    /// What is wrong with it.
    pub reason: String,
}
