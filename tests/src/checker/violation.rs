//! Promises and how they can be broken.

use std::fmt;

/// A promise of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rule {
    /// An acknowledged record is at its offset.
    AckedIsKept,
    /// An offset is given once.
    OffsetIsUnique,
    /// A record is in the log at most once, however often it was sent.
    StoredOnce,
    /// A record is byte for byte what a writer sent, to this partition, before it was read.
    OnlyWhatWasSent,
    /// What a reader got once stays at its offset until it expires.
    ReadIsKept,
    /// Offsets from the log start to the high watermark are dense.
    Dense,
    /// A batch is in the log as a whole, or not at all.
    BatchIsWhole,
    /// What was refused for certain is not in the log.
    RefusedIsAbsent,
    /// Records of a session stand in the order in which they were sent.
    SessionOrder,
    /// What was acknowledged before something else was sent stands before it.
    RealTimeOrder,
    /// Nothing at or above the high watermark is given out.
    OnlyCommitted,
    /// An answer begins where the reader asked and has no gaps or repeats.
    Contiguous,
    /// What lies below the log start is refused, not skipped.
    ExpiredIsRefused,
    /// An offset that the log holds is not refused.
    HeldIsServed,
    /// The high watermark never goes back and covers what was acknowledged.
    HighWatermarkRises,
    /// The log start never goes back.
    LogStartRises,
    /// The log start rises only by a trim or by retention, and never above the high watermark.
    LogStartHasAReason,
    /// The leader epoch never goes back.
    LeaderEpochRises,
    /// A reader of committed records gets none of an aborted transaction.
    AbortedIsHidden,
    /// A committed transaction is in the log.
    CommittedIsKept,
    /// A transaction is in all of its partitions, or in none.
    TransactionIsWhole,
    /// A member's position and a group's committed offsets never go back.
    PositionRises,
    /// A group reads every committed record.
    GroupReadsAll,
    /// A queue does not deliver a record again after its accept was confirmed.
    AcceptIsFinal,
    /// A queue delivers a record only when the earlier records of its key are done.
    KeyOrder,
    /// Each key of a compacted topic has its last committed value.
    KeyHasLastValue,
    /// Each result of the streams app is that of its input.
    SumIsExact,
    /// A reader or the streams app recovers from every error.
    ClientRecovers,
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Which.
    pub rule: Rule,
    /// What was seen.
    pub detail: String,
}

impl Rule {
    /// A violation of this rule.
    #[must_use]
    pub fn broken(self, detail: String) -> Violation {
        Violation { rule: self, detail }
    }
}

impl Violation {
    /// Adds the partition, batch or group that the violation concerns.
    pub(super) fn of(self, subject: &str) -> Self {
        self.rule.broken(format!("{subject}: {}", self.detail))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.detail)
    }
}
