//! The configuration in force on a topic, as values.
//!
//! Names, defaults and bounds are in the table of [names](super::config_keys), which makes these
//! values.

use std::fmt;

use highwater_proto::batch::Compression;
pub use highwater_proto::batch::TimestampType;

use crate::Tiering;

/// Segments are made of whole pages.
pub(crate) const PAGE_BYTES: u64 = 4096;
/// A size limit makes segments no smaller than this: a busy topic would need many files a second.
const SMALL_SEGMENT_BYTES: u64 = 512 << 10;

/// The largest batch that a topic takes. With its framing it stays within the 64 MiB that every
/// version's consumers, followers and logs accept.
pub const MAX_BATCH_BYTES: u32 = 63 << 20;

/// Kafka's value for a limit that is never reached.
const NEVER: u64 = i64::MAX.unsigned_abs();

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
    /// The codec in which batches are stored.
    pub recompression: Recompression,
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
    /// The most records that may be in memory only.
    pub flush_messages: u64,
    /// The longest that a record may be in memory only, in milliseconds.
    pub flush_ms: u64,
    /// The consumer group that alone may write to the topic.
    pub owner: Option<String>,
    /// What the keys of produced records are checked for.
    pub key_validation: Validation,
    /// The same for their values.
    pub value_validation: Validation,
    /// The subjects in which the schemas of keys must be.
    pub key_subjects: SubjectStrategy,
    /// The same for values.
    pub value_subjects: SubjectStrategy,
    /// What is kept in object storage.
    pub tiering: Tiering,
    /// Whether share groups may write their dead letters to it.
    pub takes_dead_letters: bool,
    /// Whether retention by time stops at the first record that a queue has not finished. `None`:
    /// it does, except for a queue that has had no worker for `retention.ms`.
    pub waits_for_queues: Option<bool>,
    /// Whether each replica keeps an index of keys and timestamps for searches.
    pub has_search_index: bool,
}

/// What the broker checks of a key or a value that is not null. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Validation {
    /// Nothing.
    #[default]
    None,
    /// It names a schema of the topic's subject.
    Id,
    /// It fits that schema.
    Full,
}

/// How serializers name the subject of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SubjectStrategy {
    /// `orders-value` or `orders-key`.
    #[default]
    Topic,
    /// The name of the record, such as `shop.Paid`.
    Record,
    /// Both, such as `orders-shop.Paid`.
    TopicRecord,
}

impl TopicConfig {
    /// Whether `highwater import` owns the topic, as it does until the copy is promoted. The owner
    /// is then `_mirror`, or `_mirror:APP` if an app gets the topic at the promotion.
    pub fn is_mirrored(&self) -> bool {
        let owner = self.owner.as_deref().unwrap_or_default();
        owner == "_mirror" || owner.starts_with("_mirror:")
    }

    /// Whether an app owns the topic, or will own it once its copy is promoted.
    pub fn belongs_to_app(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner != "_mirror")
    }

    /// Whether batches are acknowledged from memory. Syncing them all keeps any bound on flushes.
    pub fn caches_writes(&self) -> bool {
        self.write_caching && self.flush_messages == NEVER && self.flush_ms == NEVER
    }

    /// The stricter of the validations of keys and values.
    pub fn validation(&self) -> Validation {
        self.key_validation.max(self.value_validation)
    }

    /// Whether validation may need the names of records, which only a parsed schema has.
    pub fn has_record_subjects(&self) -> bool {
        self.key_subjects != SubjectStrategy::Topic || self.value_subjects != SubjectStrategy::Topic
    }

    /// `retention_ms`, if the cleanup policy lets retention delete.
    pub fn age_limit_ms(&self) -> Option<u64> {
        self.retention_ms.filter(|_| self.cleanup.delete)
    }

    /// `retention_bytes`, if the cleanup policy lets retention delete.
    pub fn size_limit_bytes(&self) -> Option<u64> {
        self.retention_bytes.filter(|_| self.cleanup.delete)
    }

    /// The size at which a segment ends. Retention removes whole segments, so one has at most half
    /// of the size limit.
    pub fn max_segment_bytes(&self) -> u64 {
        let half = |limit: u64| (limit / 2 / PAGE_BYTES * PAGE_BYTES).max(SMALL_SEGMENT_BYTES);
        let most = self.size_limit_bytes().map_or(u64::MAX, half);
        self.segment_bytes.min(most)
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
            recompression: Recompression::default(),
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: NEVER,
            timestamp_after_max_ms: HOUR_MS,
            min_insync_replicas: 1,
            write_caching: false,
            flush_messages: NEVER,
            flush_ms: NEVER,
            owner: None,
            key_validation: Validation::None,
            value_validation: Validation::None,
            key_subjects: SubjectStrategy::Topic,
            value_subjects: SubjectStrategy::Topic,
            tiering: Tiering::default(),
            takes_dead_letters: false,
            waits_for_queues: None,
            has_search_index: false,
        }
    }
}

/// `compression.type` and the levels of its codecs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recompression {
    /// `None`: batches are kept as their producer compressed them.
    pub codec: Option<Compression>,
    /// From 1 to 9, or -1 for the default.
    pub gzip_level: i32,
    /// Up to 22.
    pub zstd_level: i32,
}

impl Default for Recompression {
    fn default() -> Self {
        Self {
            codec: None,
            gzip_level: -1,
            zstd_level: 3,
        }
    }
}

impl Recompression {
    /// The codec and level that a batch with this codec must get, if any.
    pub fn of(self, found: Compression) -> Option<(Compression, i32)> {
        Some(match self.codec.filter(|codec| *codec != found)? {
            Compression::Gzip => (Compression::Gzip, self.gzip_level),
            codec => (codec, self.zstd_level),
        })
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
            max_lag_ms: NEVER,
            delete_retention_ms: 24 * 60 * 60 * 1_000,
        }
    }
}
