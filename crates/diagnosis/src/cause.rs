//! Causes of a partition's state: their machine-readable names and properties.

use serde::Serialize;

/// Whether a partition moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Progress {
    /// It moves, or would if there were something to move.
    Moving,
    /// It does not move now and will by itself.
    Waiting,
    /// It makes no progress without intervention.
    Stuck,
}

impl Progress {
    /// Its name in output.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Moving => "moving",
            Self::Waiting => "waiting",
            Self::Stuck => "stuck",
        }
    }
}

/// Declares the causes: each with its name in output and how it moves.
macro_rules! causes {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $progress:ident;)*) => {
        /// The cause of a partition's state. The names are part of the output that programs read.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Cause {
            $($(#[$doc])* $variant,)*
        }

        impl Cause {
            /// Every cause.
            #[cfg(test)]
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its name in output.
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Whether a partition moves because of it.
            pub(crate) fn progress(self) -> Progress {
                match self {
                    $(Self::$variant => Progress::$progress,)*
                }
            }
        }
    };
}

causes! {
    /// A leader takes records, and every replica keeps up.
    Serving = "serving", Moving;
    /// A leader takes records, and some replicas do not keep up.
    UnderReplicated = "under_replicated", Moving;
    /// A leader takes records while the replicas move to other brokers.
    MovingReplicas = "moving_replicas", Moving;
    /// An open transaction holds back readers of committed records.
    OpenTransaction = "open_transaction", Waiting;
    /// The broker that leads has no memory left for requests.
    Throttled = "throttled", Waiting;
    /// It has no room for another idempotent producer.
    TooManyProducers = "too_many_producers", Waiting;
    /// The broker that leads waits for a checkpoint to make room in its journal.
    JournalFull = "journal_full", Waiting;
    /// A sync of the broker that leads does not end.
    DiskStalled = "disk_stalled", Stuck;
    /// Fewer replicas are in sync than the topic requires.
    NotEnoughInSync = "not_enough_in_sync", Stuck;
    /// The disk of the broker that leads is full down to the reserve.
    DiskFloor = "disk_floor", Stuck;
    /// A disk failure hit files that all of the broker's logs need.
    DirectoryFailed = "directory_failed", Stuck;
    /// The disk failed under the log of the only replica that counts.
    LogFailed = "log_failed", Stuck;
    /// The only replica that counts is damaged.
    Quarantined = "quarantined", Stuck;
    /// Old records of the leader are damaged, and no replica in reach gives them back.
    SegmentDamaged = "segment_damaged", Stuck;
    /// The leader does not get evicted records back from the bucket.
    BucketFailing = "bucket_failing", Stuck;
    /// It is being restored, and its point cannot be read.
    RestoreStuck = "restore_stuck", Stuck;
    /// A majority of the replicas is missing.
    NoQuorum = "no_quorum", Stuck;
    /// Enough replicas are there, and none leads yet.
    Electing = "electing", Waiting;
    /// Enough replicas are there, and their election does not end.
    ElectionOverdue = "election_overdue", Stuck;
    /// The broker that leads does not answer.
    LeaderUnreachable = "leader_unreachable", Stuck;

    /// There is no such group.
    GroupUnknown = "group_unknown", Stuck;
    /// The group has no coordinator.
    CoordinatorUnavailable = "coordinator_unavailable", Stuck;
    /// There is no such topic.
    TopicUnknown = "topic_unknown", Stuck;
    /// The topic was deleted after the group committed to it.
    TopicDeleted = "topic_deleted", Stuck;
    /// A member's expression matches no topic.
    RegexMatchesNothing = "regex_matches_nothing", Stuck;
    /// The group has no members.
    NoMember = "no_member", Stuck;
    /// The group has no members, since the last one was fenced.
    MemberFenced = "member_fenced", Stuck;
    /// No member of the group reads the topic.
    NoSubscriber = "no_subscriber", Stuck;
    /// Another member has not let the partition go yet.
    WaitingForRevocation = "waiting_for_revocation", Waiting;
    /// Its member will receive it with its next heartbeat.
    WaitingForMember = "waiting_for_member", Waiting;
    /// The classic group is between two generations.
    Rebalancing = "rebalancing", Waiting;
    /// The leader of the classic group has given it to no member.
    Unassigned = "unassigned", Waiting;
    /// The classic group is stable, and its members are not consumers.
    OpaqueProtocol = "opaque_protocol", Moving;
    /// Its static member left and may be back.
    StaticMemberAway = "static_member_away", Waiting;
    /// Several processes read it under one member id.
    MemberIdShared = "member_id_shared", Stuck;
    /// Its member sends no heartbeats.
    MemberSilent = "member_silent", Waiting;
    /// Its member has paused it.
    Paused = "paused", Stuck;
    /// A transaction has staged an offset and has not ended.
    UnstableOffset = "unstable_offset", Waiting;
    /// Its member commits nothing.
    NotCommitting = "not_committing", Stuck;
    /// Nothing was ever committed.
    NeverCommitted = "never_committed", Waiting;
    /// Retention took records that the group had not read.
    RecordsLost = "records_lost", Stuck;
    /// The committed offset is beyond the end.
    CommittedBeyondEnd = "committed_beyond_end", Stuck;
    /// Its member reads and commits.
    Consuming = "consuming", Moving;
    /// Everything is read.
    CaughtUp = "caught_up", Moving;
    /// The member has nothing to read, as there are more members than partitions.
    SpareMember = "spare_member", Waiting;

    /// The partition has not confirmed its queue yet.
    QueueOpening = "queue_opening", Waiting;
    /// The partition has a leader, which refuses the queue or does not describe it.
    QueueUnavailable = "queue_unavailable", Stuck;
    /// Members hold as many records as they may.
    LocksFull = "locks_full", Waiting;
    /// The queue has too many unfinished records to look at further ones.
    QueueFull = "queue_full", Waiting;
    /// Records wait for an earlier one of their key.
    KeyBlocked = "key_blocked", Waiting;
    /// Records wait for their back-off or due time.
    BackingOff = "backing_off", Waiting;
    /// Dead letters cannot be written.
    DeadLetterBlocked = "dead_letter_blocked", Stuck;
}

impl Cause {
    /// Whether the partition is unreadable for all consumers.
    pub(crate) fn stops_readers(self) -> bool {
        matches!(
            self,
            Self::NoQuorum
                | Self::Electing
                | Self::ElectionOverdue
                | Self::LeaderUnreachable
                | Self::RestoreStuck
        )
    }

    /// Whether its queues deliver nothing. A record leaves only after its lock is in the log.
    pub(crate) fn stops_queues(self) -> bool {
        let takes_no_entry = matches!(
            self,
            Self::JournalFull
                | Self::DiskStalled
                | Self::DirectoryFailed
                | Self::LogFailed
                | Self::Quarantined
        );
        takes_no_entry || self.stops_readers()
    }

    /// Whether the partition takes no records, although they can be read.
    pub(crate) fn stops_writers_only(self) -> bool {
        matches!(
            self,
            Self::Throttled
                | Self::NotEnoughInSync
                | Self::DiskFloor
                | Self::DirectoryFailed
                | Self::LogFailed
                | Self::Quarantined
        )
    }
}

/// The diagnosis of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// The cause of its state.
    pub(crate) cause: Cause,
    /// The same as a sentence, with what can be done.
    pub(crate) explanation: String,
}

impl Verdict {
    pub(crate) fn new(cause: Cause, explanation: impl Into<String>) -> Self {
        Self {
            cause,
            explanation: explanation.into(),
        }
    }
}
