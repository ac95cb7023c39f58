//! Every topic config. Names, types, ranges and defaults are those of Kafka 4.4, except that
//! segments may be smaller and that Kafka has no `write.caching`.

use highwater_proto::batch::Compression;

use super::value::{Kind, Value};
use super::{Effect, Key};
use crate::config::PAGE_BYTES;
use crate::{CleanupPolicy, MAX_BATCH_BYTES, SubjectStrategy, TimestampType, Validation};

const ELECTION: &str = "Has no effect, because only a replica that has every acknowledged record \
                        can be elected leader.";
const FILES: &str = "Has no effect, because the broker manages segment files and indexes \
                     automatically.";
const FLUSH: &str = "With any value other than the default, every batch is synced to disk before \
                     it is acknowledged, even with `write.caching=true`.";
const THROTTLE: &str = "Has no effect, because replication is not throttled per topic. The broker \
                        settings `cluster.moves_at_once` and `cluster.seeding_bytes_per_second` \
                        limit reassignments.";
const UPLOADS: &str = "Has no effect. Uploads to object storage also serve as the backup, so a \
                       topic cannot delay them.";

/// A config that Kafka does not have. Descriptions list it only if it is set.
pub static OWNER: Key = Key {
    name: "owner",
    broker_name: None,
    documentation: "The consumer group of the application that manages the topic. Only \
                    transactions of that group's members can write to the topic. Altering, \
                    trimming or deleting the topic, or adding partitions, fails unless the request \
                    overrides the owner.",
    kind: Kind::GroupId,
    effect: Effect::Honoured {
        get: |config| Value::text(config.owner.as_deref().unwrap_or_default()),
        set: |config, value| config.owner = value.name(),
    },
};

/// The configs of schema validation, which Kafka does not have either.
pub static VALIDATION: [Key; 2] = [
    Key {
        name: "schema.validation.key",
        broker_name: None,
        documentation: "With `id`, each key must have the schema id of a version of its subject \
                        (by default `TOPIC-key`). With `full`, the key must also conform to that \
                        schema. Null keys are always accepted.",
        kind: Kind::OneOf(&VALIDATIONS),
        effect: Effect::Honoured {
            get: |config| Value::text(VALIDATIONS[config.key_validation as usize]),
            set: |config, value| config.key_validation = validation(value),
        },
    },
    Key {
        name: "schema.validation.value",
        broker_name: None,
        documentation: "With `id`, each value must have the schema id of a version of its subject \
                        (by default `TOPIC-value`). With `full`, the value must also conform to \
                        that schema. Null values are always accepted.",
        kind: Kind::OneOf(&VALIDATIONS),
        effect: Effect::Honoured {
            get: |config| Value::text(VALIDATIONS[config.value_validation as usize]),
            set: |config, value| config.value_validation = validation(value),
        },
    },
];

/// The configs that choose the subjects for schema validation. They have Confluent's names.
pub static SUBJECT_STRATEGIES: [Key; 2] = [
    Key {
        name: "confluent.key.subject.name.strategy",
        broker_name: None,
        documentation: "The subject name strategy that producers use for keys. It determines the \
                        subject that `schema.validation.key` checks.",
        kind: Kind::OneOf(&STRATEGY_CLASSES),
        effect: Effect::Honoured {
            get: |config| Value::text(STRATEGY_CLASSES[config.key_subjects as usize]),
            set: |config, value| config.key_subjects = subject_strategy(value),
        },
    },
    Key {
        name: "confluent.value.subject.name.strategy",
        broker_name: None,
        documentation: "The subject name strategy that producers use for values. It determines the \
                        subject that `schema.validation.value` checks.",
        kind: Kind::OneOf(&STRATEGY_CLASSES),
        effect: Effect::Honoured {
            get: |config| Value::text(STRATEGY_CLASSES[config.value_subjects as usize]),
            set: |config, value| config.value_subjects = subject_strategy(value),
        },
    },
];

/// The names of [`SubjectStrategy`], in its order.
const STRATEGY_CLASSES: [&str; 3] = [
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

fn subject_strategy(value: &Value) -> SubjectStrategy {
    let mut all = [SubjectStrategy::Record, SubjectStrategy::TopicRecord].into_iter();
    let named = all.find(|it| value.has(STRATEGY_CLASSES[*it as usize]));
    named.unwrap_or_default()
}

/// The configs of queues that Kafka does not have.
pub static QUEUES: [Key; 1] = [Key {
    name: "retention.wait.for.queues",
    broker_name: None,
    documentation: "Whether `retention.ms` keeps the unfinished records and dead letters of share \
                    groups. If this is not set, they are kept until the group has had no worker \
                    for `retention.ms`. `retention.bytes` and trimming always delete records.",
    kind: Kind::Flag,
    effect: Effect::Honoured {
        get: |config| Value::Flag(config.waits_for_queues.unwrap_or(true)),
        set: |config, value| config.waits_for_queues = Some(*value == Value::Flag(true)),
    },
}];

/// The config of the key index, which Kafka does not have.
pub(super) static SEARCH_INDEX: Key = Key {
    name: "search.index",
    broker_name: None,
    documentation: "Whether each replica keeps an index of keys and timestamps. A search for a key \
                    or a range of `_timestamp` then reads only the parts of the log that can \
                    match.",
    kind: Kind::Flag,
    effect: Effect::Honoured {
        get: |config| Value::Flag(config.has_search_index),
        set: |config, value| config.has_search_index = *value == Value::Flag(true),
    },
};

/// The names of [`Validation`], in its order.
const VALIDATIONS: [&str; 3] = ["none", "id", "full"];

fn validation(value: &Value) -> Validation {
    let mut all = [Validation::Id, Validation::Full].into_iter();
    let named = all.find(|it| value.has(VALIDATIONS[*it as usize]));
    named.unwrap_or_default()
}

/// The configs that every description of a topic lists, by name.
pub static KEYS: &[Key] = &[
    Key {
        name: "cleanup.policy",
        broker_name: Some("log.cleanup.policy"),
        documentation: "With `delete`, old segments are deleted according to `retention.ms` and \
                        `retention.bytes`. With `compact`, a record is removed when a later record \
                        has the same key.",
        kind: Kind::ListOf(&["compact", "delete"]),
        effect: Effect::Honoured {
            get: |config| Value::Text(config.cleanup.to_string()),
            set: |config, value| {
                config.cleanup = CleanupPolicy {
                    compact: value.has("compact"),
                    delete: value.has("delete"),
                };
            },
        },
    },
    Key {
        name: "compression.type",
        broker_name: Some("compression.type"),
        documentation: "The compression codec of stored batches. With `producer`, batches are \
                        stored as the producer sent them.",
        kind: Kind::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        effect: Effect::Honoured {
            get: |config| match config.recompression.codec {
                None => Value::text("producer"),
                Some(Compression::None) => Value::text("uncompressed"),
                Some(codec) => Value::text(codec.name()),
            },
            set: |config, value| {
                config.recompression.codec = match value.has("uncompressed") {
                    true => Some(Compression::None),
                    false => value.to_string().parse().ok(),
                };
            },
        },
    },
    Key {
        name: "max.message.bytes",
        broker_name: Some("message.max.bytes"),
        documentation: "The maximum size of a batch in bytes, as sent by the producer (after \
                        compression). Batches are also limited to 63 MiB, and over gRPC to \
                        `requests.max_produce_bytes`.",
        kind: Kind::Int(0, i32::MAX),
        effect: Effect::Honoured {
            get: |config| Value::of(config.max_message_bytes),
            set: |config, value| {
                config.max_message_bytes = value.natural().min(MAX_BATCH_BYTES.into())
            },
        },
    },
    Key {
        name: "message.timestamp.after.max.ms",
        broker_name: Some("log.message.timestamp.after.max.ms"),
        documentation: "How many milliseconds a record's timestamp may be ahead of the broker's \
                        clock.",
        kind: Kind::Long(0),
        effect: Effect::Honoured {
            get: |config| Value::of(config.timestamp_after_max_ms),
            set: |config, value| config.timestamp_after_max_ms = value.natural(),
        },
    },
    Key {
        name: "message.timestamp.before.max.ms",
        broker_name: Some("log.message.timestamp.before.max.ms"),
        documentation: "How many milliseconds a record's timestamp may be behind the broker's \
                        clock.",
        kind: Kind::Long(0),
        effect: Effect::Honoured {
            get: |config| Value::of(config.timestamp_before_max_ms),
            set: |config, value| config.timestamp_before_max_ms = value.natural(),
        },
    },
    Key {
        name: "message.timestamp.type",
        broker_name: Some("log.message.timestamp.type"),
        documentation: "The source of record timestamps: the producer (`CreateTime`) or the \
                        partition's leader (`LogAppendTime`).",
        kind: Kind::OneOf(&["CreateTime", "LogAppendTime"]),
        effect: Effect::Honoured {
            get: |config| match config.timestamp_type {
                TimestampType::CreateTime => Value::text("CreateTime"),
                TimestampType::LogAppendTime => Value::text("LogAppendTime"),
            },
            set: |config, value| {
                config.timestamp_type = match value.has("LogAppendTime") {
                    true => TimestampType::LogAppendTime,
                    false => TimestampType::CreateTime,
                };
            },
        },
    },
    Key {
        name: "min.insync.replicas",
        broker_name: Some("min.insync.replicas"),
        documentation: "The minimum number of replicas that must be available for a write. A write \
                        always needs a majority of the replicas, and never needs more than the \
                        replication factor.",
        kind: Kind::Int(1, i32::MAX),
        effect: Effect::Honoured {
            get: |config| Value::of(u64::from(config.min_insync_replicas)),
            set: |config, value| config.min_insync_replicas = value.small(),
        },
    },
    Key {
        name: "retention.bytes",
        broker_name: Some("log.retention.bytes"),
        documentation: "The size limit of each partition in bytes. The oldest segment is deleted \
                        if the remaining segments still hold at least this much. -1 means no \
                        limit.",
        kind: Kind::Long(i64::MIN),
        effect: Effect::Honoured {
            get: |config| Value::of_optional(config.retention_bytes),
            set: |config, value| config.retention_bytes = value.optional(),
        },
    },
    Key {
        name: "retention.ms",
        broker_name: Some("log.retention.ms"),
        documentation: "How many milliseconds records are kept, counted from when they were \
                        appended. A segment is deleted when all its records are older than this. \
                        -1 means no limit.",
        kind: Kind::Long(-1),
        effect: Effect::Honoured {
            get: |config| Value::of_optional(config.retention_ms),
            set: |config, value| config.retention_ms = value.optional(),
        },
    },
    Key {
        name: "segment.bytes",
        broker_name: Some("log.segment.bytes"),
        documentation: "The maximum size of a segment in bytes, rounded down to a multiple of 4 \
                        KiB. Retention deletes whole segments.",
        kind: Kind::Int(64 << 10, i32::MAX),
        effect: Effect::Honoured {
            get: |config| Value::of(config.segment_bytes),
            set: |config, value| config.segment_bytes = value.natural() / PAGE_BYTES * PAGE_BYTES,
        },
    },
    Key {
        name: "segment.ms",
        broker_name: Some("log.roll.ms"),
        documentation: "A segment that is not empty is closed after this many milliseconds, so \
                        that retention can delete it.",
        kind: Kind::Long(1),
        effect: Effect::Honoured {
            get: |config| Value::of(config.segment_ms),
            set: |config, value| config.segment_ms = value.natural(),
        },
    },
    Key {
        name: "write.caching",
        broker_name: None,
        documentation: "With `true`, a write is acknowledged when a majority of the replicas has \
                        it in memory. With `false`, the majority must have it on disk. Kafka \
                        acknowledges from memory by default.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.write_caching),
            set: |config, value| config.write_caching = *value == Value::Flag(true),
        },
    },
];

/// The configs that descriptions of compacted topics list too, by name.
pub(super) static COMPACTION: &[Key] = &[
    Key {
        name: "delete.retention.ms",
        broker_name: Some("log.cleaner.delete.retention.ms"),
        documentation: "How many milliseconds a tombstone is kept after all replicas have \
                        compacted the log past it.",
        kind: Kind::Long(0),
        effect: Effect::Honoured {
            get: |config| Value::of(config.compaction.delete_retention_ms),
            set: |config, value| config.compaction.delete_retention_ms = value.natural(),
        },
    },
    Key {
        name: "max.compaction.lag.ms",
        broker_name: Some("log.cleaner.max.compaction.lag.ms"),
        documentation: "A log is compacted when it has an uncompacted record that is older than \
                        this many milliseconds, regardless of `min.cleanable.dirty.ratio`.",
        kind: Kind::Long(1),
        effect: Effect::Honoured {
            get: |config| Value::of(config.compaction.max_lag_ms),
            set: |config, value| config.compaction.max_lag_ms = value.natural(),
        },
    },
    Key {
        name: "min.cleanable.dirty.ratio",
        broker_name: Some("log.cleaner.min.cleanable.ratio"),
        documentation: "A log is compacted when at least this fraction of its bytes has been \
                        written since its last compaction.",
        kind: Kind::Ratio,
        effect: Effect::Honoured {
            get: |config| Value::Text(config.compaction.min_dirty_ratio.to_string()),
            set: |config, value| config.compaction.min_dirty_ratio = value.ratio(),
        },
    },
    Key {
        name: "min.compaction.lag.ms",
        broker_name: Some("log.cleaner.min.compaction.lag.ms"),
        documentation: "Records appended less than this many milliseconds ago are not compacted.",
        kind: Kind::Long(0),
        effect: Effect::Honoured {
            get: |config| Value::of(config.compaction.min_lag_ms),
            set: |config, value| config.compaction.min_lag_ms = value.natural(),
        },
    },
];

/// The configs that descriptions list only if they are set, by name.
pub(super) static KAFKA_ONLY: &[Key] = &[
    Key {
        name: "compression.gzip.level",
        broker_name: Some("compression.gzip.level"),
        documentation: "The compression level that the broker uses with `compression.type=gzip`.",
        kind: Kind::GzipLevel,
        effect: Effect::Honoured {
            get: |config| Value::Text(config.recompression.gzip_level.to_string()),
            set: |config, value| config.recompression.gzip_level = value.level(),
        },
    },
    stored_only(
        "compression.lz4.level",
        Some("compression.lz4.level"),
        Kind::Int(1, 17),
        "9",
        "Has no effect, because the broker's LZ4 encoder has only one compression level.",
    ),
    Key {
        name: "compression.zstd.level",
        broker_name: Some("compression.zstd.level"),
        documentation: "The compression level that the broker uses with `compression.type=zstd`.",
        kind: Kind::Int(-131_072, 22),
        effect: Effect::Honoured {
            get: |config| Value::Text(config.recompression.zstd_level.to_string()),
            set: |config, value| config.recompression.zstd_level = value.level(),
        },
    },
    Key {
        name: "errors.deadletterqueue.group.enable",
        broker_name: None,
        documentation: "Whether share groups may use this topic as their dead-letter topic.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.takes_dead_letters),
            set: |config, value| config.takes_dead_letters = *value == Value::Flag(true),
        },
    },
    stored_only(
        "file.delete.delay.ms",
        Some("log.segment.delete.delay.ms"),
        Kind::Long(0),
        "60000",
        FILES,
    ),
    Key {
        name: "flush.messages",
        broker_name: Some("log.flush.interval.messages"),
        documentation: FLUSH,
        kind: Kind::Long(1),
        effect: Effect::Honoured {
            get: |config| Value::of(config.flush_messages),
            set: |config, value| config.flush_messages = value.natural(),
        },
    },
    Key {
        name: "flush.ms",
        broker_name: Some("log.flush.interval.ms"),
        documentation: FLUSH,
        kind: Kind::Long(0),
        effect: Effect::Honoured {
            get: |config| Value::of(config.flush_ms),
            set: |config, value| config.flush_ms = value.natural(),
        },
    },
    stored_only(
        "follower.replication.throttled.replicas",
        None,
        Kind::Replicas,
        "",
        THROTTLE,
    ),
    stored_only(
        "index.interval.bytes",
        Some("log.index.interval.bytes"),
        Kind::Int(0, i32::MAX),
        "4096",
        FILES,
    ),
    stored_only(
        "leader.replication.throttled.replicas",
        None,
        Kind::Replicas,
        "",
        THROTTLE,
    ),
    stored_only(
        "max.decompressed.message.bytes",
        Some("max.decompressed.message.bytes"),
        Kind::Int(1, 2_147_483_639),
        "2147483639",
        "Has no effect. The broker setting `produce.max_decompressed_bytes` limits the \
         decompressed size of a whole batch instead.",
    ),
    stored_only(
        "preallocate",
        Some("log.preallocate"),
        Kind::Flag,
        "false",
        FILES,
    ),
    stored_only(
        "remote.copy.lag.bytes",
        Some("log.remote.copy.lag.bytes"),
        Kind::Long(-1),
        "-1",
        UPLOADS,
    ),
    stored_only(
        "remote.copy.lag.ms",
        Some("log.remote.copy.lag.ms"),
        Kind::Long(-1),
        "0",
        UPLOADS,
    ),
    stored_only(
        "segment.index.bytes",
        Some("log.index.size.max.bytes"),
        Kind::Int(4, i32::MAX),
        "10485760",
        FILES,
    ),
    stored_only(
        "segment.jitter.ms",
        Some("log.roll.jitter.ms"),
        Kind::Long(0),
        "0",
        FILES,
    ),
    stored_only(
        "unclean.leader.election.enable",
        Some("unclean.leader.election.enable"),
        Kind::Flag,
        "false",
        ELECTION,
    ),
];

/// Names from Kafka that are no topic configs in Kafka 4, with the reason.
pub(super) static UNSUPPORTED: &[(&str, &str)] = &[
    ("consumer_byte_rate", "see `highwater quota`"),
    ("controller_mutation_rate", "see `highwater quota`"),
    (
        "message.downconversion.enable",
        "there is one message format",
    ),
    ("message.format.version", "there is one message format"),
    (
        "message.timestamp.difference.max.ms",
        "use message.timestamp.before.max.ms and message.timestamp.after.max.ms",
    ),
    ("producer_byte_rate", "see `highwater quota`"),
    ("request_percentage", "see `highwater quota`"),
];

pub(super) const fn stored_only<C>(
    name: &'static str,
    broker_name: Option<&'static str>,
    kind: Kind,
    default: &'static str,
    documentation: &'static str,
) -> Key<C> {
    Key {
        name,
        broker_name,
        documentation,
        kind,
        effect: Effect::StoredOnly { default },
    }
}
