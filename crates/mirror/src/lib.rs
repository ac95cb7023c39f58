//! Copies topics and the offsets of their consumer groups from one cluster to another: the engine
//! of `highwater import` and `highwater export`.
//!
//! A [`Mirror`] works between any two [`Cluster`]s. [`KafkaCluster`] speaks Kafka's protocol,
//! [`HighwaterCluster`] gRPC.
//!
//! # Each record once
//!
//! All state is in the target cluster, and no transactions are needed:
//!
//! - The mirror is the only writer of a target partition, so the partition's end offset says how
//!   many records were copied.
//! - A *checkpoint* maps target offsets to source offsets. It is written to a companion topic
//!   *before* the records that it describes, and only where the source's offsets have gaps. The
//!   last checkpoint and the end offset together give the next source offset, after any crash.
//! - All runs share the producer id in the checkpoint, and a batch's sequence number follows from
//!   its target offset. So the broker stores a batch at the intended offset or not at all, even if
//!   it comes from a run that was killed, or from a second one.
//!
//! The same checkpoints translate the offsets of consumer groups. Into Highwater the batches have
//! the gaps of the source by default, and a checkpoint maps each offset to itself.
//!
//! # The link
//!
//! Each checkpoint also has the topic's *link*: both clusters, an epoch, and whether the target
//! follows or is promoted. A Highwater target refuses other writers while it follows. [`Finish`]
//! promotes it. A mirror in the opposite direction then begins the next epoch, and copies only what
//! the target got from its own producers. [`AccessCopy`] copies access rules, quotas and users over
//! links that follow.
//!
//! Left out: producer ids, and the boundaries of transactions.

mod access;
mod checkpoint;
mod checkpoint_log;
mod cluster;
mod configs;
mod context;
mod divergence;
mod error;
mod fence;
mod finish;
mod groups;
mod highwater;
mod kafka_client;
mod link;
mod log;
mod mirror;
mod offset_map;
mod opening;
mod options;
mod partition;
mod repack;
mod retry;
mod skipped;
mod status;
mod topic;

pub use access::{Access, AccessCopy, Removal, SUBJECT as ACCESS_SUBJECT};
pub use checkpoint::{Commit, Producer};
pub use cluster::{Bounds, Cluster, Commits, Config, Fetched, NewTopic, Partition, Topic};
pub use error::{Error, ErrorKind, Result};
pub use finish::{Ending, Finish};
pub use highwater::HighwaterCluster;
pub use kafka_client::{KafkaCluster, KafkaConfig, KafkaTls, Mechanism, Sasl};
pub use mirror::Mirror;
pub use options::{Groups, Offsets, Options};
pub use status::{Event, TopicStatus};
pub use topic::is_internal_topic;

#[cfg(test)]
mod tests;
