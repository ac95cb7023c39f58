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

/// Declares the causes: meaning, variant, name in output, progress and remedy.
///
/// A test writes these texts into `docs/reference/diagnostics.md`. The meaning is also the
/// variant's doc, so only the remedy may have links, which are relative to that page.
macro_rules! causes {
    ($(
        $(#[doc = $meaning:literal])+
        $variant:ident = $name:literal, $progress:ident, $remedy:literal;
    )*) => {
        /// The cause of a partition's state. The names are part of the output that programs read.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Cause {
            $($(#[doc = $meaning])+ $variant,)*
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

            /// Its meaning and remedy, as the manual gives them.
            #[cfg(test)]
            pub(crate) fn documentation(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$variant => (concat!($($meaning),+).trim(), $remedy),)*
                }
            }
        }
    };
}

causes! {
    /// The leader accepts records, and all replicas are in sync.
    Serving = "serving", Moving,
        "Nothing.";
    /// The leader accepts records, but some replicas are not in sync. The output lists them.
    UnderReplicated = "under_replicated", Moving,
        "Run `highwater cluster health`.";
    /// The leader accepts records while replicas are being reassigned to other brokers. The output
    /// shows their progress.
    MovingReplicas = "moving_replicas", Moving,
        "Nothing, unless the output reports a broker that is down.";
    /// A transaction that is at least two seconds old blocks consumers of committed records. The
    /// output shows its owner and age, or only its offset.
    OpenTransaction = "open_transaction", Waiting,
        "Wait until the transaction ends or times out, or run `highwater transaction abort OWNER`.";
    /// The leader's broker uses 90% or more of its memory for requests. Requests wait or are
    /// refused, possibly including this command's own.
    Throttled = "throttled", Waiting,
        "Send less at once, or raise `requests.memory_bytes`.";
    /// The partition is at its limit of idempotent producers, and refuses new producers. All known
    /// producers are in transactions, or too many were evicted recently.
    TooManyProducers = "too_many_producers", Waiting,
        "Wait, reuse producers, or raise the setting in the output: `topics.max_producers` or \
         `topics.max_producers_per_broker`.";
    /// Writes wait for a checkpoint to free space in the journal of the leader's broker, or of
    /// followers that the leader needs.
    JournalFull = "journal_full", Waiting,
        "Check the disk of the broker in the output.";
    /// A disk sync hangs on the leader's broker, or on followers that the leader needs.
    DiskStalled = "disk_stalled", Stuck,
        "Check the disk of the broker in the output.";
    /// The partition refuses records, because fewer replicas are in sync than `min.insync.replicas`
    /// requires.
    NotEnoughInSync = "not_enough_in_sync", Stuck,
        "Bring back the replicas that the output lists, or lower `min.insync.replicas`.";
    /// The partition refuses records, because free disk space has fallen to
    /// `storage.min_free_bytes` on the leader's broker, or on followers that the leader needs.
    DiskFloor = "disk_floor", Stuck,
        "[Free some disk space](../run/runbook.md#a-disk-is-full).";
    /// A disk operation failed on files that all logs of the broker need. The output says how long
    /// ago.
    DirectoryFailed = "directory_failed", Stuck,
        "Check the disk, then restart the broker.";
    /// A disk operation failed on the log of the leader or of the only replica. The output says how
    /// long ago.
    LogFailed = "log_failed", Stuck,
        "Check the disk, then restart the broker.";
    /// The leader or the only replica is corrupt, but its intact records can still be read. The
    /// output says how long ago the broker found the corruption.
    Quarantined = "quarantined", Stuck,
        "Look up the message in [the runbook](../run/runbook.md).";
    /// Old records on the leader are corrupt, and no reachable replica can supply them. Consumers
    /// of these records wait or get `DATA_LOSS`.
    SegmentDamaged = "segment_damaged", Stuck,
        "Follow the output and [the runbook](../run/runbook.md).";
    /// The leader cannot read evicted records, because its bucket fails, is the wrong bucket, or
    /// has lost an object. Consumers of these records wait or get `DATA_LOSS`.
    BucketFailing = "bucket_failing", Stuck,
        "Follow the output. See [when the bucket \
         fails](../run/object-storage.md#when-the-bucket-fails).";
    /// The partition has never had a leader, and a restore on one of its brokers cannot read an
    /// object of the restore point.
    RestoreStuck = "restore_stuck", Stuck,
        "Put the object back, or [restore](../run/backup.md) another backup.";
    /// Too few replicas can vote, counting voters that a reassignment has added. The output lists
    /// the replicas that are down, quarantined, lost or being rebuilt, and how long a remaining
    /// broker has seen no leader.
    NoQuorum = "no_quorum", Stuck,
        "Bring back the listed brokers. If that cannot help, [recover the \
         partition](../run/runbook.md#a-partition-has-lost-its-majority).";
    /// Enough replicas are up or starting, but they have not elected a leader yet. The output lists
    /// the starting replicas, and how long one replica has seen no leader.
    Electing = "electing", Waiting,
        "Wait a second or two.";
    /// Enough replicas are up, but they have failed to elect a leader for five seconds.
    ElectionOverdue = "election_overdue", Stuck,
        "Check the network between their brokers.";
    /// This command cannot reach the leader. The other brokers can, so the output cannot say how
    /// long the problem has lasted.
    LeaderUnreachable = "leader_unreachable", Stuck,
        "Check the network between your machine and the leader's broker.";

    /// The group has never had members or committed offsets, or it was deleted.
    GroupUnknown = "group_unknown", Stuck,
        "Check the group's name, or start the program that uses the group.";
    /// The group has no coordinator, so its members cannot commit offsets.
    CoordinatorUnavailable = "coordinator_unavailable", Stuck,
        "Bring back the brokers that are down.";
    /// The topic does not exist.
    TopicUnknown = "topic_unknown", Stuck,
        "Check the topic's name, or create the topic.";
    /// The group still has offsets for topics that were deleted.
    TopicDeleted = "topic_deleted", Stuck,
        "Nothing.";
    /// A member subscribes with a regular expression that matches no topic.
    RegexMatchesNothing = "regex_matches_nothing", Stuck,
        "Correct the expression, unless you expect a matching topic later.";
    /// The group has no members. In a partition in which it has nothing left to read, the progress
    /// is `waiting`.
    NoMember = "no_member", Stuck,
        "Start the program that uses the group, unless it assigns partitions itself, as Flink \
         does. Do not run `consume -g` with this group, because that commits records that the \
         program has not seen.";
    /// The group has had no members since the coordinator removed one. The output shows the member,
    /// the time and the reason.
    MemberFenced = "member_fenced", Stuck,
        "Find out why that process stopped or stalled.";
    /// The group has members, but none of them subscribes to the topic.
    NoSubscriber = "no_subscriber", Stuck,
        "Subscribe a member, or delete the offsets with `highwater group offset-delete GROUP \
         TOPIC`.";
    /// The previous owner has not revoked the partition yet. The output shows that member, when the
    /// wait began, and its deadline.
    WaitingForRevocation = "waiting_for_revocation", Waiting,
        "If the wait is long, find out what delays that process.";
    /// The partition is free, and a member will receive it with its next heartbeat.
    WaitingForMember = "waiting_for_member", Waiting,
        "Nothing.";
    /// A classic Kafka group is waiting for its members to rejoin, or for its assignment.
    Rebalancing = "rebalancing", Waiting,
        "If the rebalance lasts, find out why the member in the output does not poll. See [Kafka \
         groups](../build/kafka-groups.md).";
    /// The leader of a classic Kafka group has not assigned the partition to any member.
    Unassigned = "unassigned", Waiting,
        "Wait for the client's next metadata refresh, or restart a member.";
    /// A classic Kafka group is stable, and its members are not consumers. For example, they are
    /// Connect workers.
    OpaqueProtocol = "opaque_protocol", Moving,
        "Nothing.";
    /// The static member that owns the partition has left and may return. The output says how long
    /// the partition stays reserved.
    StaticMemberAway = "static_member_away", Waiting,
        "Start the member again.";
    /// Several connections use the member id of the partition's owner, and each of them processes
    /// every record.
    MemberIdShared = "member_id_shared", Stuck,
        "Generate a random member id in each process.";
    /// The partition's owner has sent no heartbeat for more than half of its session timeout.
    MemberSilent = "member_silent", Waiting,
        "Check that member's process.";
    /// The owner has paused the partition, according to its last heartbeat. The output says how
    /// long the coordinator has known this.
    Paused = "paused", Stuck,
        "Resume the partition in the program.";
    /// A transaction contains an offset commit for the partition, and did not end within a second.
    /// A member that starts to read the partition waits for that transaction.
    UnstableOffset = "unstable_offset", Waiting,
        "Run `highwater transaction list`. If no coordinator knows the transaction, the offset is \
         dropped within seconds.";
    /// Records have been waiting, and the partition's owner has committed nothing, for more than 30
    /// seconds. `--commit-within` changes this time.
    NotCommitting = "not_committing", Stuck,
        "Check what the program does with the records, and whether it commits.";
    /// The partition has records and an owner, but the group has never committed an offset for it.
    NeverCommitted = "never_committed", Waiting,
        "Nothing at first. If this lasts, check whether the program receives records and commits.";
    /// Retention or a trim has deleted records that the group had not read.
    RecordsLost = "records_lost", Stuck,
        "Stop the members, and choose where to continue with `highwater group seek`.";
    /// The committed offset is beyond the end of the partition. A Kafka client committed a wrong
    /// offset, or the brokers were started from copied data directories.
    CommittedBeyondEnd = "committed_beyond_end", Stuck,
        "Stop the members, and choose where to continue with `highwater group seek`. See \
         [restoring copied directories](../run/backup.md#restore-the-copied-directories).";
    /// The partition's owner reads records and commits offsets.
    Consuming = "consuming", Moving,
        "Nothing.";
    /// The group has read all records, and new records can arrive.
    CaughtUp = "caught_up", Moving,
        "Nothing.";
    /// A member has nothing to read, because the group has more members than partitions.
    SpareMember = "spare_member", Waiting,
        "Add partitions, or run fewer members.";

    // The manual lists the causes from `QueueOpening` on as those of share groups.
    /// The partition's leader has not confirmed the new queue yet.
    QueueOpening = "queue_opening", Waiting,
        "Nothing.";
    /// The partition has a leader, but the leader refuses the queue or does not respond to the
    /// coordinator. The output shows the error.
    QueueUnavailable = "queue_unavailable", Stuck,
        "Follow the error message.";
    /// The members have acquired as many records as `share.partition.max.record.locks` allows.
    LocksFull = "locks_full", Waiting,
        "Acknowledge records sooner, or raise the limit with `highwater group alter`.";
    /// The queue has reached its limit of unfinished records, and delivers no later records.
    QueueFull = "queue_full", Waiting,
        "Finish the records, replay or discard dead letters, or raise `groups.queue_memory_bytes`. \
         See [the limits](../build/queues.md#limits).";
    /// Records are waiting for an earlier record with the same key. The output shows the offset of
    /// that record.
    KeyBlocked = "key_blocked", Waiting,
        "If this lasts, find out why that record is not finished.";
    /// Records are waiting for their back-off or delay to end. The output shows when the next
    /// record is due.
    BackingOff = "backing_off", Waiting,
        "Nothing.";
    /// Dead letters cannot be written, so they stay in the queue. The output shows the error.
    DeadLetterBlocked = "dead_letter_blocked", Stuck,
        "Follow the error message. The broker keeps retrying.";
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
pub(crate) struct Diagnosis {
    /// The cause of its state.
    pub(crate) cause: Cause,
    /// The same as a sentence, with what can be done.
    pub(crate) explanation: String,
    /// Usually that of the cause.
    pub(crate) progress: Progress,
}

impl Diagnosis {
    pub(crate) fn new(cause: Cause, explanation: impl Into<String>) -> Self {
        Self {
            cause,
            explanation: explanation.into(),
            progress: cause.progress(),
        }
    }

    /// For a partition in which the group has nothing left to read. A job that has finished and
    /// left its group needs no operator, but a member that was removed still does.
    pub(crate) fn without_backlog(mut self) -> Self {
        if self.cause == Cause::NoMember {
            self.progress = Progress::Waiting;
        }
        self
    }
}
