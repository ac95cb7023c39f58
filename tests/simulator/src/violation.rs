//! What must never happen, and how a run tells that it did.

use std::fmt;

use super::Options;
use super::schedule::Time;

/// A promise that a run checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Check {
    /// What was acknowledged is found at its offset, unchanged, on every replica.
    NoAckedLoss,
    /// At the instant of an acknowledgement a majority holds the batch in its durable image.
    AckIsDurable,
    /// No replica forgets a term that it spoke of, over any crash.
    TermsOnlyGrow,
    /// A replica votes for one candidate per term.
    OneVotePerTerm,
    /// Replicas hold the same below the high watermark.
    ReplicasAgree,
    /// What leaders show of high watermark and log start never goes back.
    MarksOnlyGrow,
    /// The end that a leader names covers all that was acknowledged before it was asked.
    EndIsCurrent,
    /// What is read below a high watermark stays.
    NoUncommittedRead,
    /// A group has one leader per term.
    OneLeaderPerTerm,
    /// The process at a broker's address is listened to, and nothing of a clone reaches Raft.
    OneProcessPerBroker,
    /// A start resumes an intact data directory and no stale one, and bootstraps no second cluster.
    StartIsSafe,
    /// A follower is quiescent only while its broker counts that of its leader as up.
    SleepersAreWatched,
    /// What is sent after an acknowledgement comes behind it.
    RealTimeOrder,
    /// A producer's batches stand in order of sequence, without a gap.
    ProducerOrder,
    /// Every batch that is found was sent, to that partition.
    NoPhantom,
    /// A batch is stored once, however often it was sent.
    StoredOnce,
    /// No offset is given to a second batch after a power loss, a recovery or a restore.
    OffsetGivenOnce,
    /// An acknowledged batch of a cached partition stays while a voter holds it.
    MostCompleteWins,
    /// What was definitely refused is not found.
    FailedMeansFailed,
    /// A transaction is visible in all of its partitions or in none, as reported to its producer.
    Atomicity,
    /// The last stable offset reaches the high watermark.
    NoHangingTransaction,
    /// Compaction keeps the last record of each key, unchanged, and brings no deleted key back.
    LastValueKept,
    /// Replicas have the same state at the same index, whether they ran or restarted.
    StateFollowsLog,
    /// A member whose partition has a new owner can neither commit it nor go on with it.
    OneOwner,
    /// A fetch of a group's offsets finds the last acknowledged commit, or a later one.
    OffsetsOnlyGrow,
    /// No code panics.
    NoPanic,
    /// A replica whose disk did not fail keeps running.
    HealthyReplicasGoOn,
    /// A producer meets only errors that it can expect.
    ExpectedErrors,
    /// No record expires before its topic's `retention.ms` has passed by the true time.
    KeptForItsTime,
    /// A log that was durable is there after any restart, and its directory opens.
    LogsComeBack,
    /// A partition always has all of its voters, and the controller gives up none of them.
    RedundancyKept,
    /// A broker has the replicas that the controller gives it, and no others.
    BrokersFollow,
    /// A recovery gives up only replicas whose brokers have been silent for long enough.
    OnlyLostAbandoned,
    /// A recovery that is reported outlasts a power loss.
    RecoveryIsDurable,
    /// A user whose revocation is acknowledged stays without its right, and changes nothing.
    RevocationHolds,
    /// The registered process of every broker knows the cluster's feature level.
    LevelFitsBrokers,
    /// The feature level rises only when the operator asks for that, and never falls.
    LevelRisesOnRequest,
    /// An id names the same schema on every broker and at all times.
    SchemaIdGivenOnce,
    /// Every broker shows the registrations and deletions that were acknowledged before it was
    /// asked.
    SchemaChangesHold,
    /// A restore gives what was committed and nothing else. An exact point has all that was
    /// acknowledged when it began, and each transaction whole or not at all.
    PointsRestore,
    /// The bucket has every object that a kept point names.
    PointsStay,
    /// What the bucket has of the records that a recovery gives up stays there, in chunks and in a
    /// kept point, until an operator releases it.
    OnlyCopyStays,
    /// Each record of a queue is accepted, rejected or exhausted in the end, or is counted as lost.
    NoRecordSkipped,
    /// A record whose accept or reject was confirmed is not delivered again until its queue is
    /// reset or dropped.
    SettledStaysDone,
    /// A queue delivers nothing below the start that it was given, and nothing once its reset or
    /// drop is confirmed. No late control takes the place of the newest.
    ControlsHold,
    /// A record has at most one holder while its lock lasts, and only that one changes it.
    OneHolder,
    /// A record's count rises with each delivery that is not given back, up to the limit.
    DeliveriesCounted,
    /// No record is delivered while an earlier one of its key is not done.
    KeysKeepOrder,
    /// A dead record has one dead letter when it is done, and no other record has any.
    DeadLetterOnce,
    /// No record is delivered before its delay or its back-off is over.
    NotBeforeDue,
    /// After a complete erasure, no log and no recorded chunk has its records, even after a crash.
    ErasedStaysGone,
    /// When the faults are over every group takes writes and every replica catches up.
    Liveness,
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoAckedLoss => "no acked loss",
            Self::AckIsDurable => "an ack is durable on a majority",
            Self::TermsOnlyGrow => "terms never go back",
            Self::OneVotePerTerm => "one vote per term",
            Self::ReplicasAgree => "replicas agree",
            Self::MarksOnlyGrow => "high watermark and log start never go back",
            Self::EndIsCurrent => "a partition's end covers what is acknowledged",
            Self::NoUncommittedRead => "no uncommitted read",
            Self::OneLeaderPerTerm => "one leader per term",
            Self::OneProcessPerBroker => "a broker is the process at its address",
            Self::StartIsSafe => "a start resumes only an intact directory, in its own cluster",
            Self::RealTimeOrder => "real-time order",
            Self::ProducerOrder => "producer order",
            Self::NoPhantom => "no phantom",
            Self::StoredOnce => "stored once",
            Self::OffsetGivenOnce => "an offset is given once",
            Self::MostCompleteWins => "the most complete replica wins",
            Self::FailedMeansFailed => "failed means failed",
            Self::Atomicity => "transactions are atomic",
            Self::NoHangingTransaction => "no hanging transaction",
            Self::LastValueKept => "compaction keeps the last value",
            Self::StateFollowsLog => "the state follows from the log",
            Self::OneOwner => "a partition has one owner",
            Self::OffsetsOnlyGrow => "committed offsets never go back",
            Self::NoPanic => "no panic",
            Self::HealthyReplicasGoOn => "a healthy replica goes on",
            Self::ExpectedErrors => "a producer meets only errors that it can expect",
            Self::KeptForItsTime => "records stay for their time, whatever a clock says",
            Self::LogsComeBack => "a durable log comes back",
            Self::RedundancyKept => "moves keep the redundancy",
            Self::BrokersFollow => "brokers follow the controller",
            Self::OnlyLostAbandoned => "a recovery gives up only what is lost",
            Self::RecoveryIsDurable => "a reported recovery is durable",
            Self::RevocationHolds => "a revocation holds",
            Self::LevelFitsBrokers => "every broker knows the feature level",
            Self::LevelRisesOnRequest => "the feature level rises only on request",
            Self::SchemaIdGivenOnce => "an id names one schema",
            Self::SchemaChangesHold => "acknowledged changes of schemas hold",
            Self::PointsRestore => "a point restores what was committed",
            Self::PointsStay => "kept points stay whole",
            Self::OnlyCopyStays => "the bucket keeps what a recovery gives up",
            Self::NoRecordSkipped => "a queue skips no record",
            Self::SettledStaysDone => "an accepted or rejected record does not come again",
            Self::ControlsHold => "a queue follows its newest control",
            Self::OneHolder => "a record has one holder",
            Self::DeliveriesCounted => "each delivery counts",
            Self::KeysKeepOrder => "no key is overtaken",
            Self::DeadLetterOnce => "a dead record has one dead letter",
            Self::NotBeforeDue => "no record is delivered before it is due",
            Self::ErasedStaysGone => "erased records stay gone",
            Self::SleepersAreWatched => "a quiescent follower learns of the death of its leader",
            Self::Liveness => "writes resume and replicas converge",
        })
    }
}

/// A promise that was broken.
#[derive(Clone, Debug)]
pub struct Violation {
    /// Which.
    pub check: Check,
    /// What was seen.
    pub detail: String,
}

/// What the steps of a run answer.
pub(super) type Checked<T = ()> = Result<T, Violation>;

/// A broken promise.
pub(super) fn broken<T>(check: Check, detail: impl Into<String>) -> Checked<T> {
    Err(Violation {
        check,
        detail: detail.into(),
    })
}

/// A peril that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Happened {
    /// Names it in [`Options::only_perils`].
    pub number: u32,
    /// When.
    pub time: Time,
    /// Its kind, and the broker that was drawn for it.
    pub what: String,
}

/// A run that ended with a violation, and what it takes to look into it.
#[derive(Clone, Debug)]
pub struct Failure {
    /// Repeats the run.
    pub seed: u64,
    /// What it was run with.
    pub options: Options,
    /// The perils before it, oldest first.
    pub perils: Vec<Happened>,
    /// When it happened.
    pub time: Time,
    /// What happened.
    pub violation: Violation,
    /// What the seed made of the cluster.
    pub plan: String,
    /// The last events before it, oldest first.
    pub last_events: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for event in &self.last_events {
            writeln!(f, "  {event}")?;
        }
        writeln!(f, "{}", self.plan)?;
        for Happened { number, time, what } in &self.perils {
            writeln!(f, "peril {number} at {time} s: {what}")?;
        }
        writeln!(
            f,
            "seed {} at {} s: {}: {}",
            self.seed, self.time, self.violation.check, self.violation.detail
        )?;
        write!(
            f,
            "repeat it with: cargo run -p highwater-simulator -- --seed {}{} --verbose",
            self.seed, self.options
        )
    }
}

impl std::error::Error for Failure {}
