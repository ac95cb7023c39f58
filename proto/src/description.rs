//! What a broker tells about topics, groups, transactions, queues, moves, the cluster and the
//! backup.
//!
//! The broker's operations return these types, and the client returns them to programs. Each has
//! one mapping to its message of [`v1`], by [`Wire`].
//!
//! With the feature `serde`, the types that the command line and the HTTP API print as they are
//! implement `Serialize`, with the field names of `docs/reference/json.md`.

mod backup;
mod cluster;
mod erasure;
mod group;
#[cfg(feature = "serde")]
mod json;
mod partition_set;
mod placement;
mod queue;
#[cfg(test)]
mod tests;
mod topic;
mod transaction;

pub use backup::{
    BackupStatus, FinalBackup, LostRecords, Point, Pruning, Release, RestorePlan, RestoreProgress,
    RestoredTopic, TopicInPoint, VerifiedPoint,
};
pub use cluster::{
    BrokerDescription, BrokerState, BrokerStatus, ClusterDescription, Finding, HealthState,
    MissingBroker, join_address,
};
pub use erasure::{ERASURE_DIGEST_BYTES, ErasureCheck, ErasureStatus, ErasureStep};
pub use group::{
    FencedMember, GroupDescription, GroupKind, GroupState, GroupSummary, MemberClock,
    MemberDescription, MemberState, PausedPartition,
};
pub use partition_set::PartitionSet;
pub use placement::{Balancing, CopyProgress, OngoingMove, PlannedMove};
pub use queue::{DeadLetter, GroupConfig, QueueObstacle, QueueState};
pub use topic::{
    CompactionStatus, ConfigDetails, DamagedRange, PartitionDescription, RemoteDescription,
    ReplicaDescription, ReplicaState, TopicDescription,
};
pub use transaction::{TransactionDescription, TransactionOwner, TransactionState};

use crate::wire::Wire;
use crate::{ApiError, v1};

impl Wire<v1::Error> for ApiError {
    fn encode(&self) -> v1::Error {
        self.clone().into()
    }

    fn decode(error: v1::Error) -> Result<Self, String> {
        Ok(error.into())
    }
}
