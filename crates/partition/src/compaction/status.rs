//! The compaction status of a replica, as reported to operators.

use std::fmt;

use highwater_proto::BrokerId;
use highwater_storage::Offset;

/// A replica's status at the cleaner's last check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// What the cleaner does or waits for.
    pub activity: Activity,
    /// Below this offset no key occurs twice.
    pub clean_offset: Offset,
    /// Estimated bytes from there on.
    pub dirty_bytes: u64,
    /// On the leader: the brokers that must clean further before its tombstones can expire.
    pub awaited_brokers: Vec<BrokerId>,
}

/// What the cleaner does with a replica, or what it waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Activity {
    /// Nothing is dirty.
    Clean,
    /// A pass is due, after those of other replicas.
    Queued,
    /// A pass is running.
    Cleaning,
    /// Too little is dirty.
    DirtyRatio,
    /// The dirty records are in the segment that is still written.
    ActiveSegment,
    /// They are too young.
    MinLag,
    /// Their age is unknown.
    ClockInDoubt,
    /// A transaction is open at this offset.
    OpenTransaction(Offset),
    /// The entries are not applied yet, or another replica is catching up on them.
    Replication,
    /// The broker is configured not to compact.
    Disabled,
    /// The cluster does not allow it yet, for this reason.
    Blocked(String),
    /// The last pass failed for this reason.
    Failed(String),
}

impl Activity {
    /// A name that programs can rely on.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Clean => "CLEAN",
            Self::Queued => "QUEUED",
            Self::Cleaning => "CLEANING",
            Self::DirtyRatio => "DIRTY_RATIO",
            Self::ActiveSegment => "ACTIVE_SEGMENT",
            Self::MinLag => "MIN_LAG",
            Self::ClockInDoubt => "CLOCK_IN_DOUBT",
            Self::OpenTransaction(_) => "OPEN_TRANSACTION",
            Self::Replication => "REPLICATION",
            Self::Disabled => "DISABLED",
            Self::Blocked(_) => "BLOCKED",
            Self::Failed(_) => "FAILED",
        }
    }

    /// Whether the log keeps growing until an operator acts.
    pub fn is_stuck(&self) -> bool {
        matches!(self, Self::Disabled | Self::Blocked(_) | Self::Failed(_))
    }
}

/// Continues a sentence that begins with "compaction".
impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clean => f.write_str("is up to date"),
            Self::Queued => f.write_str("waits for its turn"),
            Self::Cleaning => f.write_str("is running"),
            Self::DirtyRatio => f.write_str("waits until min.cleanable.dirty.ratio is reached"),
            Self::ActiveSegment => f.write_str(
                "waits for the active segment to close; max.compaction.lag.ms shortens that",
            ),
            Self::MinLag => f.write_str("waits until records are older than min.compaction.lag.ms"),
            Self::ClockInDoubt => f.write_str("waits until the broker trusts its clock"),
            Self::OpenTransaction(offset) => write!(
                f,
                "waits for the transaction that is open at offset {offset}"
            ),
            Self::Replication => f.write_str("waits for a replica to catch up"),
            Self::Disabled => f.write_str(
                "is turned off: it needs compaction.enabled and upkeep.retention on the broker",
            ),
            Self::Blocked(reason) => write!(f, "waits for the cluster: {reason}"),
            Self::Failed(reason) => write!(f, "failed and will be tried again: {reason}"),
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "compaction {}", self.activity)?;
        if !self.awaited_brokers.is_empty() {
            let brokers: Vec<_> = self
                .awaited_brokers
                .iter()
                .map(ToString::to_string)
                .collect();
            write!(
                f,
                "; tombstones stay until the log is also compacted on broker {}",
                brokers.join(", ")
            )?;
        }
        Ok(())
    }
}
