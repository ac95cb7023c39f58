//! The configuration in force on a topic, as values.
//!
//! Names, defaults and bounds are in the table of [names](super::config_keys), which makes these
//! values.

use std::fmt;

pub use highwater_proto::batch::TimestampType;

/// A topic's configuration, with defaults filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    /// How old records are removed.
    pub cleanup: CleanupPolicy,
    /// When records are compacted, if `cleanup` says that they are.
    pub compaction: Compaction,
    /// Sealed segments older than this many milliseconds are deleted; `None`: no age limit.
    pub retention_ms: Option<u64>,
    /// The oldest sealed segments are deleted while the rest holds this many bytes; `None`: no size
    /// limit.
    pub retention_bytes: Option<u64>,
    /// Largest size of a segment in bytes.
    pub segment_bytes: u64,
    /// A segment with records is closed this long after it was opened, in milliseconds.
    pub segment_ms: u64,
    /// Largest batch, in bytes as sent.
    pub max_message_bytes: u64,
    /// The source of record timestamps.
    pub timestamp_type: TimestampType,
    /// How far in the past a producer may date a record, in milliseconds.
    pub timestamp_before_max_ms: u64,
    /// How far in the future a producer may date a record, in milliseconds.
    pub timestamp_after_max_ms: u64,
    /// Replicas that must be able to take part in a write.
    pub min_insync_replicas: u32,
    /// Acknowledge when a majority holds the batch in memory, as Kafka does, instead of on disk.
    pub write_caching: bool,
    /// The consumer group that alone may write to the topic.
    pub owner: Option<String>,
}

impl TopicConfig {
    /// `retention_ms`, if the cleanup policy lets retention delete.
    pub fn age_limit_ms(&self) -> Option<u64> {
        self.retention_ms.filter(|_| self.cleanup.delete)
    }

    /// `retention_bytes`, if the cleanup policy lets retention delete.
    pub fn size_limit_bytes(&self) -> Option<u64> {
        self.retention_bytes.filter(|_| self.cleanup.delete)
    }
}

impl Default for TopicConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        const HOUR_MS: u64 = 60 * 60 * 1_000;
        const WEEK_MS: u64 = 7 * 24 * HOUR_MS;
        Self {
            cleanup: CleanupPolicy::default(),
            compaction: Compaction::default(),
            retention_ms: Some(WEEK_MS),
            retention_bytes: None,
            segment_bytes: 1 << 30,
            segment_ms: WEEK_MS,
            // 1 MiB and the frame of an old message format: Kafka's number.
            max_message_bytes: 1_048_588,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX.unsigned_abs(),
            timestamp_after_max_ms: HOUR_MS,
            min_insync_replicas: 1,
            write_caching: false,
            owner: None,
        }
    }
}

/// The words of `cleanup.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Only the last record of each key is kept.
    pub compact: bool,
    /// Segments are deleted by age and size.
    pub delete: bool,
}

impl Default for CleanupPolicy {
    fn default() -> Self {
        Self {
            compact: false,
            delete: true,
        }
    }
}

impl fmt::Display for CleanupPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.compact, self.delete) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, true) => "delete",
            (false, false) => "",
        })
    }
}

/// When a compacted topic is cleaned.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Compaction {
    /// The part of a log, from 0 to 1, that must be dirty before it is cleaned.
    pub min_dirty_ratio: f64,
    /// Younger records are left alone, in milliseconds.
    pub min_lag_ms: u64,
    /// An older dirty record has its log cleaned whatever the ratio, in milliseconds.
    pub max_lag_ms: u64,
    /// How long a tombstone stays after all replicas have cleaned past it, in milliseconds.
    pub delete_retention_ms: u64,
}

// The ratio is never NaN: the table of configs refuses that.
impl Eq for Compaction {}

impl Default for Compaction {
    fn default() -> Self {
        Self {
            min_dirty_ratio: 0.5,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX.unsigned_abs(),
            delete_retention_ms: 24 * 60 * 60 * 1_000,
        }
    }
}
