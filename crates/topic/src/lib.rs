//! Topic configuration: the keys that users set and the values that partitions use.
//!
//! The controller checks and keeps what was set; partitions and their upkeep read [`TopicConfig`].

mod config;
pub mod config_keys;
mod share;
mod tiering;

pub use config::{
    CleanupPolicy, Compaction, MAX_BATCH_BYTES, Recompression, TimestampType, TopicConfig,
    Validation,
};
pub use share::{OffsetReset, ShareConfig};
pub use tiering::Tiering;
