//! Client operations, independent of the protocol.
//!
//! Each operation takes the caller, checks what it may do before it looks anything up, and answers
//! in types of its own. Records are appended by a partition's shard; everything that is read comes
//! from what shards publish and from the log, without asking a shard. Group requests go to the
//! group's coordinator.

mod access_control;
mod batch_intake;
mod cluster;
mod coordinators;
mod findings;
mod gaps;
mod groups;
mod isolation;
mod limits;
mod long_poll;
mod lookup;
mod metadata;
mod named;
mod offsets;
mod ownership;
mod placement;
mod position;
mod produce;
mod quorum;
mod read_pool;
mod reader;
mod records;
mod recovery;
mod screening;
mod scrub;
#[cfg(target_os = "linux")]
mod sendfile;
mod timestamps;
mod topics;
mod transactions;

pub(crate) use crate::controller::{
    AddPartitions, AlterTopic, BrokerState, DeleteTopic, PartitionMove, PlannedMove,
    RecoverPartition, SetReplicationFactor, default_replication_factor,
};
pub(crate) use crate::coordinator::{
    ClassicBytes, CommittedOffset, Dialect, Expiry, GroupKind, GroupState, GroupSummary, GroupView,
    MemberClock, MemberState, MemberView, Omitted, PausedPartition, RemovedMember, Subscription,
    classic, transaction,
};
pub(crate) use crate::partition::{FirstSequence, Watch, Watcher};
pub(crate) use crate::replica::PartitionName;
pub(crate) use access_control::AccessControl;
pub(crate) use cluster::{Cluster, ClusterDescription, MetadataWatch};
pub(crate) use coordinators::{Coordinators, GroupLags, MeasuredGroups, PartitionLag};
pub(crate) use findings::{disk_stalled, partition_findings};
pub(crate) use groups::{
    Asker, FetchedOffsets, Groups, Heartbeat, OffsetChange, OffsetToCommit, Stability, Stage,
    TaskReport, client_host, is_about_regex,
};
pub(crate) use isolation::{FilteredBy, Isolation};
pub(crate) use limits::within;
pub(crate) use long_poll::{Leaderless, PollLimits, Polled};
pub(crate) use metadata::{BrokerMetadata, ClusterMetadata, PartitionMetadata, TopicMetadata};
pub(crate) use named::Named;
pub(crate) use offsets::{ElectionWait, FoundOffset, OffsetAt};
pub(crate) use ownership::Ownership;
pub(crate) use placement::{CopyProgress, Election, Move, Placement};
pub(crate) use produce::{
    Acks, Appended, Appender, Outcome, OutcomeQueue, Pending, Writable, Written, not_in_time,
};
pub(crate) use quorum::{Quorum, QuorumMember};
pub(crate) use reader::{Form, Found, Marks, PartitionReader, ReadFrom, Reader, Room};
pub(crate) use recovery::{
    Fate, InterruptedTransaction, LeaderlessPartition, Recovery, RemainingReplica,
};
pub(crate) use screening::Lanes;
pub(crate) use scrub::Scrubbing;
pub(crate) use topics::{
    ConfigEdit, ConfigEdits, LocalReplica, NewTopic, PartitionDescription, ReplicaStanding,
    TopicDescription, Topics,
};
pub(crate) use transactions::{
    LastBatches, NewProducer, OffsetsToCommit, OwnerName, TransactionName, Transactions,
};
