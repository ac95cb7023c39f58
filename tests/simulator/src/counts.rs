//! How often runs reached each state. A check that never meets its case proves nothing.

use std::fmt;
use std::ops::{AddAssign, Index};

use super::world::World;

macro_rules! counters {
    ($($name:ident: $text:literal,)*) => {
        /// Something that happens in a run.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Counter {
            $(#[doc = $text] $name,)*
        }

        impl Counter {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

counters! {
    AckedBatches: "batches acknowledged",
    AgedBatches: "batches that went because they were too old",
    TrimsAhead: "times that a follower without room deleted records before it had their trim",
    Leaders: "leaders elected",
    Retractions: "times that a leader's proposals were taken back",
    OverruledProposals: "times that a leader proposed and followed its successor in one turn",
    ReplacedLeadersAsked: "questions for a partition's end that met a replaced leader",
    InstalledSnapshots: "snapshots that a replica took from another",
    ComparedStates: "states compared with another of the same index",
    LostCachedBatches: "acknowledged batches that went with a page cache",
    RepairedSegments: "damaged segments repaired from other replicas",
    RepairedWhileFilling: "of those, while another replica was being filled",
    RefilledSegments: "missing or damaged segments fetched whole",
    CompactedRecords: "records that compaction removed, on each replica",
    CompactedTransactionalRecords: "of those, written by transactions",
    Transactions: "transactions whose commit was acknowledged",
    SettledAsAborted: "parallel commits that were settled as aborted",
    ReadsBehindOpen: "committed reads that an open transaction held back",
    Handovers: "partitions that went from one member of a group to another",
    HandoversBetweenProtocols: "of those, between the classic protocol and KIP-848",
    HandoversToStatic: "of all handovers, to a static member",
    SlowRevocations: "heartbeats with a partition that was to be given up",
    ZombieCommits: "commits refused for a partition that had a new owner",
    FetchedOffsets: "committed offsets fetched and checked",
    Clones: "processes started on a copy of a running broker's disk",
    RefusedClones: "of those, refused as duplicates",
    SleepingFollowers: "times that a follower was found quiescent",
    BalancedMoves: "moves that the balancer asked for",
    ReplacingMoves: "of those, in place of a dead broker",
    RemovedBrokers: "brokers decommissioned and removed",
    Recoveries: "partitions recovered from one replica",
    RecoveriesAmidMoves: "of those, while they were being moved",
    RepeatedRecoveries: "recoveries that a restart made begin again",
    RefusedRecoveries: "recoveries that the controller refused",
    AbandonedBatches: "acknowledged batches that went with a lost majority",
    ReturnedReplicas: "times that a broker found or ran a replica that was given up",
    Revocations: "revocations acknowledged",
    RefusedBehindRevocation: "changes of rights that only a broker's old image allowed",
    RaisedLevels: "times that the feature level rose",
    HeldBackLevels: "times that an old broker held the feature level back",
    RefusedOldBrokers: "registrations refused for a program below the feature level",
    RegisteredSchemas: "registrations of schemas acknowledged",
    DeletedSubjects: "permanent deletions of subjects acknowledged",
    OvertakenSchemaChanges: "changes of the registry that another had overtaken",
    RereadRegistries: "times that a broker noticed a missed change and read the registry again",
    BucketReads: "reads of evicted records",
    PagedReads: "of those, through pages of pages",
    TailCopies: "log copies that left out offloaded records of their source",
    ExactPoints: "exact points that were kept and restored",
    InexactPoints: "other points that were",
    LostObjects: "objects of kept points that the bucket lost or damaged",
    LossesFoundByCollector: "of those, reported by the collector",
    RewrittenObjects: "lost objects that a leader wrote again or replaced",
    ReplacedObjects: "replacements that a partition recorded",
    ErasedSegments: "segments that an erasure rewrote",
    ErasedObjects: "replacements that an erasure proposed",
    RepeatedErasures: "times that a confirmation found a record again",
    DrainedCommits: "times that a point waited for a commit",
    AbortedByRestore: "open transactions that a restore aborted, in each partition",
    ReusedPieces: "restores of a compacted log that several points have written",
    CollectedObjects: "objects that the collector deleted",
    OnlyCopies: "chunks and points with records that a recovery gave up",
    ReleasedHolds: "holds that the operator ended, and after which the collector ran",
    AcceptedRecords: "accepts that queues confirmed",
    Redeliveries: "records that queues delivered again",
    CommittedDeliveries: "records of transactions that queues delivered as committed",
    RefusedVerdicts: "verdicts refused because a lock had ended",
    ExhaustedRecords: "records that reached their delivery limit",
    LostRecords: "offsets that left the log before their queue was done with them",
    DeadLetters: "dead letters stored",
    RepeatedLetters: "batches of dead letters that were acknowledged a second time",
    RepeatedOpens: "times that a queue which exists was opened",
    ResetQueues: "times that a queue was reset",
    ReopenedQueues: "times that a queue was dropped and opened anew",
    DeliveriesAfterResets: "deliveries of a record that was settled before one of those",
    VerdictsAcrossResets: "verdicts that met another queue than the one that had delivered",
    LateControls: "controls of an earlier generation that met a queue",
    LateControlsAfterDrops: "controls of an earlier generation that were sent after a drop",
    StepsBehindOpens: "steps refused while their queue was being opened, reset or dropped",
    IndefiniteSteps: "steps whose outcome their feeder never learned",
    InheritedLocks: "times that a new leader found locked records",
    DraftsWithBlocked: "drafts while a record waited for an earlier one of its key",
    DraftsWithWaiting: "drafts while a record was not yet due",
    DraftsInDoubt: "drafts while the leader's clock was in doubt",
}

/// A number for each [`Counter`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts([u64; Counter::ALL.len()]);

impl Default for Counts {
    fn default() -> Self {
        Self([0; Counter::ALL.len()])
    }
}

impl Counts {
    pub(super) fn add(&mut self, counter: Counter, count: u64) {
        self.0[counter as usize] += count;
    }
}

impl Index<Counter> for Counts {
    type Output = u64;

    fn index(&self, counter: Counter) -> &u64 {
        &self.0[counter as usize]
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        for (own, other) in self.0.iter_mut().zip(other.0) {
            *own += other;
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (Counter::ALL.iter()).try_for_each(|it| writeln!(f, "{:>10}  {}", self[*it], it.text()))
    }
}

impl World {
    /// Those of the world and of its actors together.
    pub(super) fn all_counts(&self) -> Counts {
        let mut counts = self.counts;
        counts += self.actors.link.counts();
        counts.add(Counter::AckedBatches, self.ledger.acked());
        counts.add(Counter::Leaders, self.witness.leaders() as u64);
        counts
    }
}
