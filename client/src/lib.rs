//! The client of Highwater: producer, consumer and admin.
//!
//! ```no_run
//! use highwater_client::{Client, NewTopic, Record, StartOffset};
//!
//! # async fn quick_start() -> Result<(), highwater_client::Error> {
//! let client = Client::connect("127.0.0.1:7410").await?;
//! client.admin().ensure_topic(NewTopic::new("flights").partitions(8)).await?;
//!
//! // `send` takes a record in; what it returns resolves when the record is safe on disk.
//! let producer = client.producer().build()?;
//! let delivery = producer.send(Record::to("flights").key("AA").value("JFK,MIA")).await?;
//! let receipt = delivery.await?;
//! println!("stored in partition {} at offset {}", receipt.partition, receipt.offset);
//! producer.close().await?;
//!
//! let mut consumer = client
//!     .consumer()
//!     .assign("flights", receipt.partition, StartOffset::Earliest)
//!     .build()
//!     .await?;
//! let record = consumer.recv().await?;
//! println!("read {:?} at offset {}", record.value, record.offset);
//! # Ok(())
//! # }
//! ```
//!
//! - To send records, use [`Producer`]. See there what is guaranteed when connections break or
//!   leaders move.
//! - To read chosen partitions, use [`Consumer`]. See there where reading starts and continues.
//! - To share topics among several processes, use [`GroupConsumer`]. See there which records are
//!   committed, and when.
//! - To run a worker with retries and a dead-letter topic, use [`GroupConsumerBuilder::run`]. See
//!   there how it stops.
//! - To share single records among any number of workers, and acknowledge each, use [`Jobs`] or
//!   [`QueueBuilder::run`].
//! - To process records concurrently, in order by key, use [`Consumer::process_by_key`],
//!   [`GroupConsumer::process_by_key`]. See there what happens to failed records.
//! - To react when partitions come and go, use [`GroupConsumerBuilder::on_rebalance`],
//!   [`Rebalance`], [`Commits`]. See there how to commit before a partition moves.
//! - To keep offsets in your own database, use [`GroupConsumerBuilder::start_at`].
//! - To tell an idle client from one that is cut off, use [`Client::health`] or [`Client::events`].
//! - To write atomically, use [`TransactionalProducer`]. To process each record exactly once, use
//!   [`GroupConsumer::commit_and_produce`].
//! - To write and read Avro, Protobuf or JSON with a schema, use the module `schemas`.
//! - To manage topics, groups and brokers, use [`Admin`]. See there which method does what.
//!
//! The client finds the leaders of partitions and follows them when they move. Every [`Error`] says
//! whether trying again can help, and whether it is safe.

// Some shared modules have parts that only `tools` exports. A build with it finds real dead code.
#![cfg_attr(
    not(feature = "tools"),
    allow(dead_code, unreachable_pub, unused_imports)
)]

pub mod access;
mod address;
mod admin;
#[cfg(feature = "tools")]
pub mod age;
#[cfg(not(feature = "tools"))]
mod age;
mod attempt;
mod client;
mod cluster;
mod connector;
mod consumer;
mod coordinator;
mod credentials;
mod error;
mod group;
mod groups;
mod health;
mod identity;
#[cfg(feature = "serde")]
mod json;
mod leader_probe;
mod line;
mod login;
mod metadata;
mod monitor;
mod named_producer;
mod offset_commit;
mod offsets;
mod producer;
mod queue;
mod random;
mod raw;
mod recovery;
mod retry;
mod rpc;
#[cfg(feature = "schemas")]
pub mod schemas;
mod search;
#[cfg_attr(
    not(feature = "tools"),
    allow(unreachable_pub, reason = "only `tools` exports it")
)]
mod shortcut;
mod tls;
mod transaction;
mod watch;

pub use admin::question::Silence;
pub use admin::{
    Admin, BrokerReport, ClusterHealth, CommittedOffset, ConfigChanges, CreatedTopic, GroupCommits,
    NewTopic, PartitionPlacement, QueueDescription, TopicPlacement, TopicSummary, Topology,
};
#[cfg(feature = "tools")]
pub use admin::{
    Bounds, BrokerConfigValue, ClientConnection, CoordinatedGroups, GROUPS_TOPIC, Leaderships,
    Moves, Reassignment, Restore, ScrubReport, SlowOperation, StopCheck, merge_topic_views,
    question,
};
pub use client::{Client, ClientBuilder};
pub use consumer::{
    Assignment, BatchConsumer, BatchEvent, ByKey, ConsumedRecord, Consumer, ConsumerBuilder,
    OffsetReset, Processed, ProcessingError,
};
pub use credentials::Credentials;
pub use error::Error;
pub use group::{
    Commits, Committed, GroupByKey, GroupConsumer, GroupConsumerBuilder, GroupMember,
    GroupPartition, HandlerError, MemberEvent, MemberHandle, Rebalance, Stage, TaskId, Worker,
};
pub use health::{Event, Health, Problem, ProblemKind, Statistics};
pub use highwater_proto::batch::{BatchBuilder, Compression, Header, Headers, NewRecord};
#[cfg(feature = "tools")]
pub use highwater_proto::description::{
    BackupStatus, Balancing, CopyProgress, DamagedRange, ErasureCheck, ErasureStatus, ErasureStep,
    LostRecords, OngoingMove, PlannedMove, Point, Pruning, Release, RestorePlan, RestoreProgress,
    RestoredTopic, TopicInPoint, VerifiedPoint,
};
pub use highwater_proto::description::{
    BrokerDescription, BrokerState, BrokerStatus, ClusterDescription, CompactionStatus,
    ConfigDetails, DeadLetter, FencedMember, FinalBackup, Finding, GroupConfig, GroupDescription,
    GroupKind, GroupState, GroupSummary, HealthState, MemberClock, MemberDescription, MemberState,
    MissingBroker, PartitionDescription, PartitionSet, PausedPartition, QueueObstacle, QueueState,
    RemoteDescription, ReplicaDescription, ReplicaState, TopicDescription, TransactionDescription,
    TransactionOwner, TransactionState,
};
pub use highwater_proto::loss::{Loss, LossCause, Losses};
#[cfg(feature = "tools")]
pub use highwater_proto::v1::ConfigDetail;
pub use highwater_proto::{ApiError, FindingReason, Offset, Reason, TopicId, TopicPartition};
#[cfg(feature = "tools")]
pub use highwater_proto::{election, lag, queue::DEAD_LETTER_PREFIX, whole_name_pattern};
pub use identity::Identity;
pub use named_producer::NamedProducer;
pub use offsets::{FoundOffset, StartOffset};
pub use producer::{
    Acks, Delivery, Producer, ProducerBuilder, Record, RecordMetadata, partition_of_key,
};
pub use queue::{Confirmation, Job, Jobs, QueueBuilder, QueueWorker};
#[doc(hidden)] // The streams library needs it, so it is not behind `tools`.
pub use raw::RawClient;
#[cfg(feature = "tools")]
pub use recovery::{
    InterruptedTransaction, OfflinePartition, OtherReplica, RemainingReplica, SilentBroker,
    TransactionFate,
};
pub use search::{Search, SearchPage};
#[cfg(feature = "tools")]
pub use shortcut::{DirectCall, Shortcut};
pub use tls::{Tls, TlsProblem};
pub use transaction::{Isolation, OffsetCommit, Transaction, TransactionalProducer};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
