//! The configuration of topics and [groups](group) by Kafka's names: for each, one table of names,
//! bounds, defaults and meaning.

pub mod group;
#[cfg(test)]
mod reference;
mod table;
mod tiering;
mod value;

use std::collections::BTreeMap;

use highwater_proto::SortIndirect as _;

use self::table::{COMPACTION, KAFKA_ONLY, SEARCH_INDEX, UNSUPPORTED};
pub use self::table::{KEYS, OWNER, QUEUES, SUBJECT_STRATEGIES, VALIDATION};
pub use self::tiering::REMOTE_STORAGE_ENABLE;
use self::tiering::TIERING;
use self::value::{Kind, Value};
pub use self::value::{ValueType, list_items};
use crate::TopicConfig;

/// Configs that a topic or a group sets itself, by name.
pub type Overrides = BTreeMap<String, String>;

/// A suggestion must be at least this similar to what was written, from 0 to 1.
const SIMILAR: f64 = 0.8;
/// Characters of a refused name or value that are repeated in the answer.
const SHOWN_CHARS: usize = 64;

/// What a config of `C` means and which values it takes.
#[derive(Debug)]
pub struct Key<C = TopicConfig> {
    /// Its name, as in Kafka.
    pub name: &'static str,
    /// Kafka's name of the broker config that holds its default.
    pub broker_name: Option<&'static str>,
    /// What it means, with unit.
    pub documentation: &'static str,
    kind: Kind,
    effect: Effect<C>,
}

/// What setting a config does.
#[derive(Debug)]
enum Effect<C> {
    /// It is a field of `C`.
    Honoured {
        get: fn(&C) -> Value,
        set: fn(&mut C, &Value),
    },
    /// It is checked, stored and shown, and changes nothing.
    StoredOnly { default: &'static str },
}

/// Why a config is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// No config has this name.
    #[error("there is no {subject} config `{name}`{}", suggest(*.suggestion))]
    Unknown {
        /// [`Configuration::SUBJECT`].
        subject: &'static str,
        /// The name, cut to 64 characters.
        name: String,
        /// A config whose name is similar.
        suggestion: Option<&'static str>,
    },
    /// Kafka has this name, but Kafka 4 has no such config for topics.
    #[error("topic config `{what}` is not supported: {why}")]
    Unsupported {
        /// The name.
        what: String,
        /// The reason.
        why: &'static str,
    },
    /// The value is not one that the config takes.
    #[error("{subject} config `{name}` is `{value}`, it must be {expected}")]
    Invalid {
        /// [`Configuration::SUBJECT`].
        subject: &'static str,
        /// The config.
        name: &'static str,
        /// The value, cut to 64 characters.
        value: String,
        /// What it takes.
        expected: String,
    },
}

fn suggest(suggestion: Option<&'static str>) -> String {
    suggestion.map_or_else(String::new, |name| format!("; did you mean `{name}`?"))
}

/// The values that a table of configs makes: [`TopicConfig`] or
/// [`ShareConfig`](crate::ShareConfig).
pub trait Configuration: Default + 'static {
    /// What has these configs, for messages.
    const SUBJECT: &'static str;

    /// Every config that may be set.
    fn keys() -> impl Iterator<Item = &'static Key<Self>>;

    /// The config of this name.
    ///
    /// # Errors
    /// [`ConfigError::Unknown`], or [`ConfigError::Unsupported`] when only Kafka has it.
    fn key(name: &str) -> Result<&'static Key<Self>, ConfigError> {
        find(name)
    }

    /// Checks configs that are to be set; returns them as they are to be stored, without blanks
    /// around the values.
    ///
    /// # Errors
    /// The first name or value that is refused.
    fn check(overrides: &Overrides) -> Result<Overrides, ConfigError> {
        let check_one = |(name, text): (&String, &String)| {
            let value = Self::key(name)?.parse(text)?;
            Ok((name.clone(), value.to_string()))
        };
        overrides.iter().map(check_one).collect()
    }

    /// The values of overrides that were accepted, perhaps by another version: what this one does
    /// not take stays at its default.
    fn resolve(overrides: &Overrides) -> Self {
        let mut config = Self::default();
        for (name, text) in overrides {
            if let Ok(key) = Self::key(name)
                && let Effect::Honoured { set, .. } = key.effect
                && let Ok(value) = key.parse(text)
            {
                set(&mut config, &value);
            }
        }
        config
    }
}

impl Configuration for TopicConfig {
    const SUBJECT: &'static str = "topic";

    fn keys() -> impl Iterator<Item = &'static Key<Self>> {
        all()
    }

    fn key(name: &str) -> Result<&'static Key<Self>, ConfigError> {
        match UNSUPPORTED.iter().find(|(known, _)| *known == name) {
            Some((name, why)) => Err(ConfigError::Unsupported {
                what: (*name).to_owned(),
                why,
            }),
            None => find(name),
        }
    }
}

/// The config of this name; the error suggests a similar one.
fn find<C: Configuration>(name: &str) -> Result<&'static Key<C>, ConfigError> {
    if let Some(key) = C::keys().find(|key| key.name == name) {
        return Ok(key);
    }
    let name = shown(name);
    let similarity = |key: &Key<C>| strsim::jaro_winkler(key.name, &name);
    let closest = C::keys().max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    let suggestion = closest
        .filter(|key| similarity(key) >= SIMILAR)
        .map(|key| key.name);
    Err(ConfigError::Unknown {
        subject: C::SUBJECT,
        name,
        suggestion,
    })
}

/// Every config that a topic may set.
pub fn all() -> impl Iterator<Item = &'static Key> {
    KEYS.iter().chain(COMPACTION).chain(listed_if_set())
}

fn listed_if_set() -> impl Iterator<Item = &'static Key> {
    KAFKA_ONLY.iter().chain(TIERING).chain(own())
}

/// The configs that Kafka does not have, and that are listed only if they are set.
pub fn own() -> impl Iterator<Item = &'static Key> {
    [&OWNER]
        .into_iter()
        .chain(&VALIDATION)
        .chain(&SUBJECT_STRATEGIES)
        .chain(&QUEUES)
        .chain([&SEARCH_INDEX])
}

/// The topic config of this name.
///
/// # Errors
/// As [`Configuration::key`].
pub fn key(name: &str) -> Result<&'static Key, ConfigError> {
    TopicConfig::key(name)
}

/// Checks configs that a topic is to set; returns them as they are to be stored.
///
/// # Errors
/// As [`Configuration::check`].
pub fn check(overrides: &Overrides) -> Result<Overrides, ConfigError> {
    TopicConfig::check(overrides)
}

/// The configuration of a topic with these overrides.
pub fn resolve(overrides: &Overrides) -> TopicConfig {
    TopicConfig::resolve(overrides)
}

/// A config as it is in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Its name, as in Kafka.
    pub name: &'static str,
    /// Its value.
    pub value: String,
    /// Whether the topic or group sets it itself.
    pub is_override: bool,
    /// What it means, with unit.
    pub documentation: &'static str,
}

/// The [`KEYS`] of a topic, those of compaction if it is compacted, and any other config that it
/// sets, by name.
pub fn describe(overrides: &Overrides) -> Vec<Setting> {
    let config = resolve(overrides);
    let is_set = |key: &&Key| overrides.contains_key(key.name);
    let setting = |key: &Key| Setting {
        name: key.name,
        // Lists and fractions stay as they were written: tools compare them as text.
        value: match (overrides.get(key.name), key.value_type()) {
            (Some(text), ValueType::List | ValueType::Double) => text.clone(),
            (Some(text), _) if !key.is_honoured() => text.clone(),
            _ => key.value_in(&config),
        },
        is_override: is_set(&key),
        documentation: key.documentation,
    };
    let compaction = COMPACTION
        .iter()
        .filter(|key| config.cleanup.compact || is_set(key));
    let others = listed_if_set().filter(is_set);
    let keys = KEYS.iter().chain(compaction).chain(others);
    let mut settings: Vec<_> = keys.map(setting).collect();
    settings.sort_indirect_by_key(|setting| setting.name);
    settings
}

impl<C: Configuration> Key<C> {
    /// The value in force when it is not set.
    pub fn default_value(&self) -> String {
        self.value_in(&C::default())
    }

    /// The type of its values.
    pub fn value_type(&self) -> ValueType {
        self.kind.value_type()
    }

    /// Whether it changes what the broker does. Otherwise it is only stored.
    pub fn is_honoured(&self) -> bool {
        matches!(self.effect, Effect::Honoured { .. })
    }

    fn value_in(&self, config: &C) -> String {
        match self.effect {
            Effect::Honoured { get, .. } => get(config).to_string(),
            Effect::StoredOnly { default } => default.to_owned(),
        }
    }

    fn parse(&self, text: &str) -> Result<Value, ConfigError> {
        let text = text.trim();
        self.kind.parse(text).ok_or_else(|| ConfigError::Invalid {
            subject: C::SUBJECT,
            name: self.name,
            value: shown(text),
            expected: self.kind.to_string(),
        })
    }
}

/// The part of a client's text that an error repeats.
fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::TimestampType;

    fn parse(overrides: &Overrides) -> Result<TopicConfig, ConfigError> {
        check(overrides).map(|checked| resolve(&checked))
    }

    fn one(name: &str, value: &str) -> Overrides {
        Overrides::from([(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn defaults_are_kafkas() {
        let defaults: Vec<_> = KEYS
            .iter()
            .map(|key| (key.name, key.default_value()))
            .collect();
        let expected = [
            ("cleanup.policy", "delete"),
            ("compression.type", "producer"),
            ("max.message.bytes", "1048588"),
            ("message.timestamp.after.max.ms", "3600000"),
            ("message.timestamp.before.max.ms", "9223372036854775807"),
            ("message.timestamp.type", "CreateTime"),
            ("min.insync.replicas", "1"),
            ("retention.bytes", "-1"),
            ("retention.ms", "604800000"),
            ("segment.bytes", "1073741824"),
            ("segment.ms", "604800000"),
            ("write.caching", "false"),
        ];
        assert_eq!(
            defaults,
            expected.map(|(name, value)| (name, value.to_owned()))
        );
    }

    #[test]
    fn every_default_is_a_value_that_its_config_takes() {
        for key in all() {
            let parsed = parse(&one(key.name, &key.default_value()));
            let mut expected = TopicConfig::default();
            // Only a topic that does not set it follows the brokers' configuration.
            expected.tiering.is_enabled = (key.name == REMOTE_STORAGE_ENABLE).then_some(false);
            expected.waits_for_queues = (key.name == "retention.wait.for.queues").then_some(true);
            assert_eq!(parsed, Ok(expected), "{}", key.name);
        }
    }

    #[test]
    fn the_tables_are_in_order_and_hold_no_name_twice() {
        assert!(KEYS.is_sorted_by(|a, b| a.name < b.name));
        assert!(KAFKA_ONLY.is_sorted_by(|a, b| a.name < b.name));
        assert!(UNSUPPORTED.is_sorted_by(|a, b| a.0 < b.0));
        assert!(
            UNSUPPORTED
                .iter()
                .all(|(name, _)| all().all(|key| key.name != *name))
        );
    }

    fn other_than_the_defaults() -> Overrides {
        Overrides::from(
            [
                ("retention.ms", " 5 "),
                ("retention.bytes", "0"),
                ("segment.bytes", "70000"),
                ("segment.ms", "1"),
                ("max.message.bytes", "128"),
                ("message.timestamp.type", "LogAppendTime"),
                ("message.timestamp.before.max.ms", "7"),
                ("message.timestamp.after.max.ms", "8"),
                ("min.insync.replicas", "2"),
                ("write.caching", "true"),
                ("min.cleanable.dirty.ratio", "0.25"),
                ("min.compaction.lag.ms", "2"),
                ("max.compaction.lag.ms", "3"),
                ("delete.retention.ms", "4"),
                ("cleanup.policy", "delete"),
                ("compression.type", "zstd"),
                ("compression.gzip.level", "9"),
                ("compression.zstd.level", "-5"),
                ("flush.messages", "10"),
                ("flush.ms", "11"),
                ("schema.validation.key", "id"),
                ("schema.validation.value", "full"),
                (
                    "confluent.key.subject.name.strategy",
                    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
                ),
                (
                    "confluent.value.subject.name.strategy",
                    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
                ),
                ("errors.deadletterqueue.group.enable", "true"),
                ("retention.wait.for.queues", "true"),
                ("search.index", "true"),
            ]
            .map(|(name, value)| (name.to_owned(), value.to_owned())),
        )
    }

    #[test]
    fn values_are_taken_in_their_bounds() {
        let overrides = other_than_the_defaults();
        let expected = TopicConfig {
            key_validation: crate::Validation::Id,
            value_validation: crate::Validation::Full,
            key_subjects: crate::SubjectStrategy::Record,
            value_subjects: crate::SubjectStrategy::TopicRecord,
            cleanup: crate::CleanupPolicy::default(),
            compaction: crate::Compaction {
                min_dirty_ratio: 0.25,
                min_lag_ms: 2,
                max_lag_ms: 3,
                delete_retention_ms: 4,
            },
            retention_ms: Some(5),
            retention_bytes: Some(0),
            segment_bytes: 69_632,
            segment_ms: 1,
            max_message_bytes: 128,
            timestamp_type: TimestampType::LogAppendTime,
            timestamp_before_max_ms: 7,
            timestamp_after_max_ms: 8,
            min_insync_replicas: 2,
            write_caching: true,
            recompression: crate::Recompression {
                codec: Some(highwater_proto::batch::Compression::Zstd),
                gzip_level: 9,
                zstd_level: -5,
            },
            flush_messages: 10,
            flush_ms: 11,
            owner: None,
            tiering: crate::Tiering::default(),
            takes_dead_letters: true,
            waits_for_queues: Some(true),
            has_search_index: true,
        };
        assert!(!expected.caches_writes());
        assert_eq!(parse(&overrides), Ok(expected));
        assert_eq!(
            parse(&one("retention.ms", "-1")).unwrap().retention_ms,
            None
        );
    }

    #[test]
    fn the_keys_of_tiered_storage_are_taken() {
        let overrides = [
            ("remote.storage.enable", "true"),
            ("remote.log.copy.disable", "true"),
            ("remote.log.delete.on.disable", "true"),
            ("local.retention.ms", "12"),
            ("local.retention.bytes", "-1"),
        ];
        let overrides = overrides.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let expected = crate::Tiering {
            is_enabled: Some(true),
            is_copy_disabled: true,
            deletes_on_disable: true,
            local_ms: 12,
            local_bytes: -1,
        };
        assert_eq!(parse(&overrides.into()).unwrap().tiering, expected);
    }

    #[test]
    fn what_is_stored_has_no_blanks_around_it() {
        let checked = check(&one("retention.ms", " 5 \t")).unwrap();
        assert_eq!(checked, one("retention.ms", "5"));
    }

    #[test]
    fn values_out_of_bounds_are_refused_by_name() {
        for (name, value) in [
            ("retention.ms", "-2"),
            ("retention.ms", "9223372036854775808"),
            ("retention.ms", "7d"),
            ("retention.ms", ""),
            ("segment.ms", "0"),
            ("segment.bytes", "65535"),
            ("segment.bytes", "2147483648"),
            ("max.message.bytes", "2147483648"),
            ("compression.gzip.level", "0"),
            ("compression.type", "zip"),
            ("min.cleanable.dirty.ratio", "NaN"),
            ("min.cleanable.dirty.ratio", "1.1"),
            ("leader.replication.throttled.replicas", "0:1,*"),
            (
                "leader.replication.throttled.replicas",
                &"0:1,".repeat(10_000),
            ),
            ("min.insync.replicas", "0"),
            ("write.caching", "yes"),
            ("message.timestamp.type", "createtime"),
            ("cleanup.policy", "purge"),
        ] {
            let error = parse(&one(name, value)).unwrap_err();
            let ConfigError::Invalid { name: named, .. } = &error else {
                panic!("{name}={value}: {error}");
            };
            assert_eq!(*named, name);
        }
    }

    #[test]
    fn an_unknown_name_is_refused_with_a_suggestion() {
        let suggested = |name: &str| match key(name).unwrap_err() {
            ConfigError::Unknown { suggestion, .. } => suggestion,
            other => panic!("{other}"),
        };
        assert_eq!(suggested("retention.msec"), Some("retention.ms"));
        assert_eq!(suggested("retension.bytes"), Some("retention.bytes"));
        assert_eq!(suggested("Retention.Ms"), Some("retention.ms"));
        assert_eq!(suggested("xyzzy"), None);
        let error = parse(&one("segmentbytes", "1")).unwrap_err();
        let text = "there is no topic config `segmentbytes`; did you mean `segment.bytes`?";
        assert_eq!(error.to_string(), text);
        assert!(key(&"x".repeat(10_000)).unwrap_err().to_string().len() < 200);
    }

    #[test]
    fn names_from_kafka_that_are_no_topic_configs_are_unsupported() {
        for (name, value) in [
            ("message.format.version", "2.8"),
            ("producer_byte_rate", "1"),
        ] {
            let error = parse(&one(name, value)).unwrap_err();
            assert!(
                matches!(error, ConfigError::Unsupported { .. }),
                "{name}: {error}"
            );
        }
    }

    #[test]
    fn a_config_of_another_version_stays_at_its_default() {
        let mut overrides = one("a.config.of.tomorrow", "1");
        overrides.insert("retention.ms".to_owned(), "5".to_owned());
        overrides.insert("segment.ms".to_owned(), "soon".to_owned());
        let expected = TopicConfig {
            retention_ms: Some(5),
            ..TopicConfig::default()
        };
        assert_eq!(resolve(&overrides), expected);
    }

    #[test]
    fn a_description_shows_what_is_in_force() {
        let settings = describe(&one("retention.ms", "5"));
        assert_eq!(settings.len(), KEYS.len());
        let overridden: Vec<_> = settings
            .iter()
            .filter(|setting| setting.is_override)
            .collect();
        assert_eq!(overridden.len(), 1);
        assert_eq!(
            (overridden[0].name, overridden[0].value.as_str()),
            ("retention.ms", "5")
        );
    }

    #[test]
    fn lists_and_stored_only_configs_are_shown_as_set() {
        for (name, value) in [
            ("cleanup.policy", "compact"),
            ("cleanup.policy", "delete,compact"),
            ("compression.type", "zstd"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("leader.replication.throttled.replicas", "0:1,1:2"),
        ] {
            let settings = describe(&check(&one(name, value)).unwrap());
            let shown = settings.iter().find(|setting| setting.name == name);
            assert_eq!(shown.unwrap().value, value);
        }
    }

    proptest! {
        #[test]
        fn no_text_makes_the_parser_panic(name in ".{0,40}", value in ".{0,40}", number: i64) {
            let _ = parse(&one(&name, &value));
            for key in all() {
                let _ = parse(&one(key.name, &value));
                if let Ok(config) = parse(&one(key.name, &number.to_string())) {
                    prop_assert_eq!(config, resolve(&one(key.name, &number.to_string())));
                }
            }
        }
    }
}
