//! Client operations, independent of the protocol.
//!
//! Each operation takes the caller, checks what it may do before it looks anything up, and answers
//! in types of its own or of `highwater_proto::description`.
//!
//! Records are appended by a partition's shard; everything that is read comes from what shards
//! publish and from the log, without asking a shard. Group requests go to the group's coordinator.
//! An operation that administers is authorized through `confirmation`.

#![expect(missing_docs, reason = "only the broker's own crates use it")]

mod access_control;
mod admission;
mod app_findings;
mod backups;
mod batch_intake;
mod cluster;
mod cluster_config;
mod confirmation;
mod coordinators;
mod erasures;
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
mod operations;
mod ownership;
mod placement;
mod position;
mod produce;
mod producer_positions;
mod queues;
mod quorum;
mod read_pool;
mod reader;
mod records;
mod recovery;
mod schemas;
mod screening;
mod scrub;
mod search;
#[cfg(target_os = "linux")]
mod sendfile;
mod stored_batches;
mod timestamps;
mod topics;
mod transactions;

pub use access_control::AccessControl;
pub use admission::{Admission, AdmittedBatch, BatchRules};
pub use backups::{Backups, Restore};
pub use batch_intake::CheckedBatch;
pub use cluster::{Cluster, MetadataWatch};
pub use coordinators::{Coordinators, GroupLags, MeasuredGroups, PartitionLag};
pub use erasures::Erasures;
pub use findings::partition_findings;
pub(crate) use findings::{crash_loop, disk_stalled};
pub use groups::{
    Asker, CommitSource, CompanionTopics, DeletedQueues, DescribedQueue, FetchedOffsets, Groups,
    Heartbeat, OFFSETS_TOPIC, OffsetChange, OffsetToCommit, ShareDialect, ShareHeartbeat,
    ShareMembership, Stability, Stage, TaskReport, client_host, group_summary, is_about_regex,
};
pub use highwater_backup::{Position, Root};
pub use highwater_controller::{
    AddPartitions, AlterTopic, BrokerState, DeleteTopic, PartitionMove, RecoverPartition,
    SetReplicationFactor, default_replication_factor,
};
pub use highwater_coordinator::{
    ClassicBytes, CommittedOffset, Dialect, GroupKind, GroupState, GroupSummary, GroupView,
    MemberState, MemberView, Omitted, Subscription, classic, transaction,
};
pub use highwater_machines::PartitionName;
pub use highwater_partition::queue::{Acknowledgement, Granted, Holder, Resolution};
pub use highwater_partition::{FirstSequence, Watch, Watcher};
pub use isolation::{FilteredBy, Isolation};
pub use limits::within;
pub use long_poll::{Leaderless, PollLimits, Polled};
pub use metadata::{BrokerMetadata, ClusterMetadata, PartitionMetadata, TopicMetadata};
pub use named::Named;
pub use offsets::{ElectionWait, FoundOffset, LOOKUPS_AT_ONCE, OffsetAt};
pub use operations::Operations;
pub use ownership::Ownership;
pub use placement::{Election, Placement};
pub use produce::{
    Acks, AppendError, Appended, Appender, Outcome, OutcomeQueue, Pending, Writable, Written,
    not_in_time,
};
pub use queues::{
    Exchange, Exchanged, MAX_ACKNOWLEDGEMENTS, PartOutcome, QueuePart, Queues, TakeForm,
    TakeLimits, Taken,
};
pub use quorum::{Quorum, QuorumMember};
pub use reader::{Form, Found, Marks, PartitionReader, ReadFrom, Reader, Room};
pub use recovery::{Fate, InterruptedTransaction, LeaderlessPartition, Recovery, RemainingReplica};
pub use schemas::{Registration, SchemaDetails, SchemaStore, Schemas, SettingsChange};
pub use screening::{Lanes, Screening, Sending};
pub use scrub::Scrubbing;
pub use search::{Indexer, Searcher};
pub use topics::{ConfigEdit, ConfigEdits, NewTopic, Topics};
pub use transactions::{
    LastBatches, NewProducer, OffsetsToCommit, OwnerName, TransactionName, Transactions,
};
