//! Bugs that a test plants, to see that the checks find them. They live in the harness: the
//! product's code is the same.

mod in_machine;
mod in_world;

pub(crate) use in_machine::InMachine;
pub(crate) use in_world::InWorld;

macro_rules! bugs {
    ($($(#[$text:meta])+ $name:ident,)*) => {
        /// A bug to plant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Bug {
            $($(#[$text])+ $name,)*
        }

        impl Bug {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

bugs! {
    /// The journal says that it synced and did not: acknowledgements, votes and replies run ahead
    /// of the disk.
    AckBeforeSync,
    /// A follower's answer to entries leaves when they arrive, before anything is written.
    ReplyBeforeSync,
    /// A vote is forgotten by a restart.
    VoteNotPersisted,
    /// A disk that lost everything comes back under its old replica ids.
    IdentityReused,
    /// No directory is synced, so that new files vanish with the power.
    NamesNotSynced,
    /// A replica that lost its page cache goes on as if it had not.
    LostTailForgotten,
    /// Fetches go up to the end of the log instead of the high watermark.
    ReadToLogEnd,
    /// A replica's snapshot lacks the producers.
    ProducersNotInSnapshot,
    /// A replica's snapshot lacks the transactions.
    TransactionsNotInSnapshot,
    /// Damaged batches pass for whole: what is read is not what was written.
    DamageUnnoticed,
    /// A broker that finds damage at its start continues with what is left.
    DamageAccepted,
    /// A broker expires records by its own clock, even if the others disagree with it.
    ClockBelieved,
    /// A broker takes any caller for the process at that caller's address, without asking there.
    CloneAdmitted,
    /// A broker that counts as down may put replicas to sleep that were never told so.
    DownBrokerTrusted,
    /// A leader reports a move as made while its new replica is still a learner.
    MoveEndsEarly,
    /// The journal's reference to frames is durable before their segment is.
    ReferenceBeforeBytes,
    /// A broker that leads takes its own journal for synced.
    LeaderCountsItself,
    /// A start takes what it finds in the page cache for durable.
    NoSyncAtRecovery,
    /// A sync that fails is repeated, and the second answer counts.
    SyncRetried,
    /// The journal is released before the checkpoint that replaces it is durable.
    LogClearedBeforeSnapshot,
    /// A deposed leader cuts its log one entry too late.
    ConflictKept,
    /// A deposed leader acknowledges what it proposed.
    ProposalNotFenced,
    /// A deposed leader says that what it proposed was not written.
    IndefiniteTakenForFailed,
    /// A restart forgets changes of a group's members.
    MembersNotDurable,
    /// Segments are deleted as soon as they are applied.
    RetentionPastLogStart,
    /// A broker deletes its logs because metadata that it has not loaded yet lacks them.
    OrphansDeleted,
    /// A replica with a damaged segment neither repairs it nor lets another lead.
    DamageNotRepaired,
    /// A marker ends whichever transaction its producer has open.
    MarkerWithoutNumber,
    /// The offsets of a transaction are committed also if it aborts.
    AbortedOffsetsKept,
    /// Readers of committed records go up to the high watermark.
    StableOffsetIgnoresOpen,
    /// Offsets are committed whatever the member's generation is.
    CommitNotFenced,
    /// A partition gets a new owner before the old one has given it up.
    PartitionGivenEarly,
    /// A new coordinator first answers that nothing is committed.
    NoOffsetAfterMove,
    /// A coordinator that believes that it leads shows offsets without asking a majority.
    LeaseUnderPause,
    /// A broker lets a user change rights if its own image, however old, allows that.
    RightsOfOldImage,
    /// A broker plans a change of rights on a newer image than the one that allowed it.
    RightsCheckedBeforePlan,
    /// Every broker is taken to know the level that is asked for.
    LevelRaisedPastBroker,
    /// A broker is registered whatever level its program knows.
    OldBrokerAdmitted,
    /// Brokers raise the level to that of their programs, although the operator has not asked.
    LevelRaisedUnasked,
    /// A recovery gives up replicas whose brokers have only just gone silent.
    SilenceNotAwaited,
    /// A recovery is reported before a checkpoint holds the new members.
    RecoveryReportedEarly,
    /// A change of the registry is appended although the log has grown since it was decided.
    SchemaAppendedAnywhere,
    /// A broker reads the registry from its own replica, without asking the leader.
    SchemasFromOwnReplica,
    /// A broker that believes that it leads names a partition's end without asking a majority.
    EndNotConfirmed,
    /// An object is recorded without being read back.
    NoReadBack,
    /// A replica evicts records before its state knows a chunk with them.
    EvictedBeforeRecorded,
    /// A log copy leaves out what its source has offloaded, which is more than the offer knows.
    CopiedWithGap,
    /// Transactions are committed while a point is taken.
    CommitsNotPaused,
    /// A point has only the records that its partitions have uploaded.
    TailLeftOut,
    /// An entry that a point takes over from the one before has only the uploaded records.
    StaleWithoutTail,
    /// A restore knows only the aborted transactions that compaction has left in the state.
    AbortedNotRebuilt,
    /// The collector keeps only what the newest exact point names.
    CollectedByNewestPoint,
    /// The collector takes a point that it cannot read for one that names nothing.
    UnreadPointTakenForEmpty,
    /// The leader of a suspect partition does not check its objects.
    LossNotRepaired,
    /// A point names the pieces of the one before again, although the bucket has lost some.
    LostPieceNamedAgain,
    /// The recovery of a partition leaves no hold.
    NoHoldAfterRecovery,
    /// A feeder answers its workers when it proposes their step.
    AnswerBeforeCommit,
    /// A replica's snapshot lacks the queues.
    QueuesNotInSnapshot,
    /// Opening a queue that exists replaces it.
    OpenOverwrites,
    /// A reset goes to the first record, whatever start it names.
    ResetFromEarliest,
    /// A control of an earlier generation passes for the newest.
    LateControlObeyed,
    /// A batch of dead letters has no producer and no sequence.
    LetterWithoutSequence,
    /// Peers tell a starting broker that they know no earlier start of its data directory.
    LastStartForgotten,
    /// A recovered partition continues where the kept replica ends.
    RecoveryReusesOffsets,
    /// A restored partition continues where its point ends.
    RestoreReusesOffsets,
    /// An erasure is complete as soon as every broker has rewritten its segments.
    ErasureNotConfirmed,
}
