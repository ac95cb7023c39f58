//! The protocol of Highwater: gRPC messages, ids, error codes and the record batch codec.
//!
//! This crate knows no other crate of the workspace. It is pure, except that [`rpc`] makes calls
//! over the connections that it is given, and [`task`] spawns the work that it is given.

pub mod batch;
mod checksum;
mod cleanup_policy;
mod collect_tree;
pub mod description;
pub mod election;
mod error;
mod finding;
mod ids;
pub mod lag;
pub mod loss;
pub mod queue;
mod re2;
mod reason;
pub mod rpc;
mod search;
mod sort_indirect;
pub mod task;
mod topic_name;
pub mod transaction;
pub mod wire;

/// Messages and services for clients, generated from `proto/highwater/v1`.
#[allow(
    missing_docs,
    clippy::all,
    clippy::too_many_lines,
    unreachable_pub,
    clippy::cast_possible_truncation
)]
pub mod v1 {
    include!("../generated/highwater.v1.rs");
    include!("../generated/highwater.v1.services.rs");
}

/// Messages between brokers and in their logs, generated from `proto/highwater/internal/v1`.
pub mod internal {
    /// Version 1.
    #[allow(
        missing_docs,
        clippy::all,
        clippy::too_many_lines,
        unreachable_pub,
        clippy::cast_possible_truncation
    )]
    pub mod v1 {
        include!("../generated/highwater.internal.v1.rs");
        include!("../generated/highwater.internal.v1.services.rs");
    }
}

/// A TLS-only listener's reply to plaintext clients, as the debug data of an HTTP/2 GOAWAY or in an
/// HTTP/1 response.
pub const TLS_ONLY: &str = "connections are taken with TLS only";

/// What the names of Kafka's listeners begin with. No name that an operator chooses has a slash.
pub const KAFKA_LISTENER_PREFIX: &str = "kafka/";

/// The request header that names a client for quotas and listings. Without it, the user agent does.
pub const CLIENT_ID_HEADER: &str = "highwater-client-id";

/// Makes an `async fn` return a boxed future, so that only its own crate compiles its body.
///
/// The body of a plain `async fn` is compiled again in each crate that awaits it. The price of the
/// box is one allocation for each call, so functions that run for each record do not use it.
///
/// The body becomes an `async move` block, which captures only what it uses: an argument that is
/// merely held, such as a permit, must be bound in the body.
pub use async_recursion::async_recursion as boxed;

pub use checksum::crc32c;
pub use cleanup_policy::compacts;
pub use collect_tree::{CollectTree, Tree};
pub use error::{ApiError, ERROR_DOMAIN, is_unsent, never_left};
pub use finding::FindingReason;
pub use ids::{
    BrokerId, Offset, PartitionIndex, ProducerEpoch, ProducerId, ReplicaId, Sequence, TopicId,
    TopicIdPartition, TopicPartition,
};
pub use re2::whole_name_pattern;
pub use reason::{Reason, UnknownReason};
pub use sort_indirect::SortIndirect;
pub use topic_name::{is_topic_name, topic_name_problem};

/// The lowest feature level at which this version serves clients. It is the highest level of the
/// previous release, so brokers of a cluster at this level can be downgraded to that release.
pub const BASE_FEATURE_LEVEL: u32 = 9;

/// How many batches of an idempotent producer each partition remembers, so that it recognises one
/// that is sent again. A producer has at most that many of a partition on their way.
pub const REMEMBERED_BATCHES: usize = 16;

/// The compiled `.proto` files as an encoded `FileDescriptorSet`, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("../generated/highwater.binpb");
