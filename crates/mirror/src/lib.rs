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
//! The same checkpoints translate the offsets of consumer groups. With [`Options::keep_offsets`]
//! the batches have the gaps of the source, and a checkpoint maps each offset to itself.
//!
//! [`Finish`] ends a copy. A mirror in the opposite direction then copies only what the target got
//! from its own producers. [`AccessCopy`] copies access rules, quotas and users.
//!
//! Left out: producer ids, and the boundaries of transactions.

mod access;
mod checkpoint;
mod checkpoint_log;
mod cluster;
mod common_record;
mod configs;
mod context;
mod error;
mod finish;
mod groups;
mod highwater;
mod kafka_client;
mod likeness;
mod mirror;
mod offset_map;
mod options;
mod partition;
mod repack;
mod retry;
mod skipped;
mod status;
mod topic;
mod way_back;

pub use access::{Access, AccessCopy, SUBJECT as ACCESS_SUBJECT};
pub use checkpoint::Producer;
pub use cluster::{Bounds, Cluster, Commit, Commits, Config, Fetched, NewTopic, Partition, Topic};
pub use error::{Error, ErrorKind, Result};
pub use finish::{Ending, Finish};
pub use highwater::HighwaterCluster;
pub use kafka_client::{KafkaCluster, KafkaConfig, KafkaTls, Mechanism, Sasl};
pub use mirror::{Mirror, Trust};
pub use options::{Groups, Options};
pub use status::{Event, TopicStatus};
pub use topic::is_internal_topic;

#[cfg(test)]
mod tests;
