//! Every group config. Those of share groups have Kafka's names and, but for the copy in a dead
//! letter, its defaults; their ranges are wider. Kafka does not have those that begin with `queue`.

use highwater_proto::SortIndirect as _;

use super::table::stored_only;
use super::value::{Kind, Value};
use super::{ConfigError, Configuration, Effect, Key, Overrides, Setting};
use crate::{OffsetReset, ShareConfig};

/// The name of the config that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The name under which brokers store who has named that topic. Users neither see nor set it.
pub const DEAD_LETTER_AUTHOR: &str = "errors.deadletterqueue.author";
/// The name of the config whose bounds depend on the brokers' configuration.
pub const SESSION_TIMEOUT: &str = "share.session.timeout.ms";
const BACKOFF: &str = "queue.retry.backoff.ms";
/// The name of the config that says where new queues begin.
pub const OFFSET_RESET: &str = "share.auto.offset.reset";
const ISOLATION_LEVEL: &str = "share.isolation.level";

/// The words for `false` and `true`.
const ORDERS: [&str; 2] = ["none", "key"];
const ISOLATIONS: [&str; 2] = ["read_uncommitted", "read_committed"];

const AT_ONCE: &str = "Has no effect, because the broker computes assignments immediately.";
const CONSUMER: &str = "Has no effect. The broker settings in the section `groups` apply instead.";
const STREAMS: &str = "Has no effect, because the broker does not support Kafka's streams group \
                       protocol.";

/// The configs of share groups, by name.
static SHARE: &[Key<ShareConfig>] = &[
    Key {
        name: "errors.deadletterqueue.copy.record.enable",
        broker_name: None,
        documentation: "With `true`, a dead letter has the key, value and headers of the original \
                        record. With `false`, it has only the headers that describe the record's \
                        origin.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.copies_dead_records),
            set: |config, value| config.copies_dead_records = *value == Value::Flag(true),
        },
    },
    Key {
        name: DEAD_LETTER_TOPIC,
        broker_name: None,
        documentation: "The topic for records that are rejected or reach the delivery limit. That \
                        topic must set `errors.deadletterqueue.group.enable`. If this is empty, \
                        dead letters stay in their original topic.",
        kind: Kind::TopicName,
        effect: Effect::Honoured {
            get: |config| Value::text(config.dead_letter_topic.as_deref().unwrap_or_default()),
            set: |config, value| config.dead_letter_topic = value.name(),
        },
    },
    Key {
        name: "queue.dead.letters.keep",
        broker_name: None,
        documentation: "Whether a group without a dead-letter topic keeps the records that are \
                        rejected or reach the delivery limit. With `false`, the group skips those \
                        records.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.keeps_dead_letters),
            set: |config, value| config.keeps_dead_letters = *value == Value::Flag(true),
        },
    },
    Key {
        name: "queue.delay.header",
        broker_name: None,
        documentation: "The name of a header that holds the record's due time, in ISO 8601 or as \
                        seconds or milliseconds since the Unix epoch. If this is empty, no header \
                        delays records.",
        kind: Kind::HeaderName,
        effect: Effect::Honoured {
            get: |config| Value::text(config.delay_header.as_deref().unwrap_or_default()),
            set: |config, value| config.delay_header = value.name(),
        },
    },
    Key {
        name: "queue.delay.ms",
        broker_name: None,
        documentation: "A record is not delivered until this many milliseconds after its \
                        timestamp.",
        kind: Kind::Long(0),
        effect: Effect::Honoured {
            get: |config| Value::of(config.delay_ms),
            set: |config, value| config.delay_ms = value.natural(),
        },
    },
    Key {
        name: "queue.order",
        broker_name: None,
        documentation: "With `key`, a record is not delivered while an earlier record with the \
                        same key is unfinished.",
        kind: Kind::OneOf(&ORDERS),
        effect: Effect::Honoured {
            get: |config| Value::text(ORDERS[usize::from(config.orders_by_key)]),
            set: |config, value| config.orders_by_key = value.has("key"),
        },
    },
    Key {
        name: "queue.retry.backoff.max.ms",
        broker_name: None,
        documentation: "The back-off between two deliveries of a record stops doubling at this \
                        many milliseconds.",
        kind: Kind::Long(0),
        effect: Effect::Honoured {
            get: |config| Value::of(config.max_backoff_ms),
            set: |config, value| config.max_backoff_ms = value.natural(),
        },
    },
    Key {
        name: BACKOFF,
        broker_name: None,
        documentation: "The back-off in milliseconds after a record's first failed delivery. It \
                        doubles with each further failure. The default is 1000 for a group that \
                        was created over gRPC, and otherwise 0.",
        kind: Kind::Long(0),
        effect: Effect::Honoured {
            get: |config| Value::of(config.backoff_ms.unwrap_or(0)),
            set: |config, value| config.backoff_ms = Some(value.natural()),
        },
    },
    Key {
        name: OFFSET_RESET,
        broker_name: None,
        documentation: "Where the group starts to read a partition: `earliest`, `latest`, or an \
                        age such as `by_duration:PT1H`. The default is `earliest` for a group that \
                        was created over gRPC, and otherwise `latest`.",
        kind: Kind::OffsetReset,
        effect: Effect::Honoured {
            get: |config| Value::Text(config.start(false).to_string()),
            set: |config, value| config.offset_reset = OffsetReset::parse(&value.to_string()),
        },
    },
    Key {
        name: "share.delivery.count.limit",
        broker_name: Some("group.share.delivery.count.limit"),
        documentation: "The maximum number of times that a record is delivered. If the last \
                        delivery fails, the record becomes a dead letter.",
        kind: Kind::Int(1, 1_000),
        effect: Effect::Honoured {
            get: |config| Value::of(u64::from(config.delivery_limit)),
            set: |config, value| config.delivery_limit = value.small(),
        },
    },
    Key {
        name: "share.heartbeat.interval.ms",
        broker_name: Some("group.share.heartbeat.interval.ms"),
        documentation: "The interval between a member's heartbeats in milliseconds. The broker \
                        limits it to a third of the session timeout.",
        kind: Kind::Int(10, 3_600_000),
        effect: Effect::Honoured {
            get: |config| Value::of(u64::from(config.heartbeat_interval_ms)),
            set: |config, value| config.heartbeat_interval_ms = value.small(),
        },
    },
    Key {
        name: ISOLATION_LEVEL,
        broker_name: None,
        documentation: "With `read_committed`, records of open and aborted transactions are not \
                        delivered. The default is `read_committed` for a group that was created \
                        over gRPC, and otherwise `read_uncommitted`.",
        kind: Kind::OneOf(&ISOLATIONS),
        effect: Effect::Honoured {
            get: |config| Value::text(ISOLATIONS[usize::from(config.reads_committed(false))]),
            set: |config, value| config.read_committed = Some(value.has("read_committed")),
        },
    },
    Key {
        name: "share.partition.max.record.locks",
        broker_name: Some("group.share.partition.max.record.locks"),
        documentation: "The maximum number of records of one partition that the group's members \
                        can have locked at the same time.",
        kind: Kind::Int(1, 100_000),
        effect: Effect::Honoured {
            get: |config| Value::of(u64::from(config.max_locks)),
            set: |config, value| config.max_locks = value.small(),
        },
    },
    Key {
        name: "share.record.lock.duration.ms",
        broker_name: Some("group.share.record.lock.duration.ms"),
        documentation: "How many milliseconds a member has to acknowledge a record. After that, \
                        the lock expires and the record is delivered again.",
        kind: Kind::Int(1_000, 43_200_000),
        effect: Effect::Honoured {
            get: |config| Value::of(u64::from(config.lock_ms)),
            set: |config, value| config.lock_ms = value.small(),
        },
    },
    Key {
        name: "share.renew.acknowledge.enable",
        broker_name: None,
        documentation: "Whether a member may renew its lock on a record.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.allows_renewal),
            set: |config, value| config.allows_renewal = *value == Value::Flag(true),
        },
    },
    Key {
        name: SESSION_TIMEOUT,
        broker_name: Some("group.share.session.timeout.ms"),
        documentation: "A member is removed after this many milliseconds without a heartbeat. The \
                        value must be between the broker settings `groups.min_session_timeout_ms` \
                        and `groups.max_session_timeout_ms`.",
        kind: Kind::Int(10, 86_400_000),
        effect: Effect::Honoured {
            get: |config| Value::of(u64::from(config.session_timeout_ms)),
            set: |config, value| config.session_timeout_ms = value.small(),
        },
    },
];

static AUTHOR: Key<ShareConfig> = Key {
    name: DEAD_LETTER_AUTHOR,
    broker_name: None,
    documentation: "The user whose permissions the brokers use to copy dead letters.",
    kind: Kind::Text,
    effect: Effect::Honoured {
        get: |config| Value::text(config.dead_letter_author.as_deref().unwrap_or_default()),
        set: |config, value| config.dead_letter_author = value.name(),
    },
};

/// The other group configs of Kafka 4.3, by name.
static KAFKA_ONLY: &[Key<ShareConfig>] = &[
    number("consumer.assignment.interval.ms", 0, "1000", AT_ONCE),
    number("consumer.heartbeat.interval.ms", 1, "5000", CONSUMER),
    number("consumer.session.timeout.ms", 1, "45000", CONSUMER),
    number("share.assignment.interval.ms", 0, "1000", AT_ONCE),
    number("streams.assignment.interval.ms", 0, "1000", STREAMS),
    number("streams.heartbeat.interval.ms", 1, "5000", STREAMS),
    number("streams.initial.rebalance.delay.ms", 0, "3000", STREAMS),
    number("streams.num.standby.replicas", 0, "0", STREAMS),
    number("streams.session.timeout.ms", 1, "45000", STREAMS),
];

/// A number that is stored only.
const fn number(
    name: &'static str,
    least: i32,
    default: &'static str,
    documentation: &'static str,
) -> Key<ShareConfig> {
    let kind = Kind::Int(least, i32::MAX);
    stored_only(name, None, kind, default, documentation)
}

impl Configuration for ShareConfig {
    const SUBJECT: &'static str = "group";

    fn keys() -> impl Iterator<Item = &'static Key<Self>> {
        SHARE.iter().chain(KAFKA_ONLY)
    }

    fn key(name: &str) -> Result<&'static Key<Self>, ConfigError> {
        if name == DEAD_LETTER_AUTHOR {
            return Ok(&AUTHOR);
        }
        super::find(name)
    }
}

/// The configs of share groups, and any other that a group sets, by name. A default that depends on
/// how the group was founded is empty.
pub fn describe(overrides: &Overrides) -> Vec<Setting> {
    let setting = |key: &Key<ShareConfig>| Setting {
        name: key.name,
        value: match (overrides.get(key.name), key.name) {
            (Some(text), _) => text.clone(),
            (None, OFFSET_RESET | ISOLATION_LEVEL | BACKOFF) => String::new(),
            (None, _) => key.default_value(),
        },
        is_override: overrides.contains_key(key.name),
        documentation: key.documentation,
    };
    let listed =
        ShareConfig::keys().filter(|key| key.is_honoured() || overrides.contains_key(key.name));
    let mut settings: Vec<_> = listed.map(setting).collect();
    settings.sort_indirect_by_key(|setting| setting.name);
    settings
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn overrides(pairs: &[(&str, &str)]) -> Overrides {
        let owned = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
        pairs.iter().map(owned).collect()
    }

    fn parse(pairs: &[(&str, &str)]) -> Result<ShareConfig, ConfigError> {
        ShareConfig::check(&overrides(pairs)).map(|checked| ShareConfig::resolve(&checked))
    }

    #[test]
    fn the_tables_are_in_order() {
        assert!(SHARE.is_sorted_by(|a, b| a.name < b.name));
        assert!(KAFKA_ONLY.is_sorted_by(|a, b| a.name < b.name));
    }

    #[test]
    fn every_default_is_a_value_that_its_config_takes() {
        for key in ShareConfig::keys() {
            let expected = ShareConfig {
                offset_reset: (key.name == OFFSET_RESET).then_some(OffsetReset::Latest),
                read_committed: (key.name == ISOLATION_LEVEL).then_some(false),
                backoff_ms: (key.name == BACKOFF).then_some(0),
                ..ShareConfig::default()
            };
            let default = key.default_value();
            let parsed = parse(&[(key.name, default.as_str())]);
            assert_eq!(parsed, Ok(expected), "{}", key.name);
        }
    }

    #[test]
    fn each_config_sets_its_field() {
        let parsed = parse(&[
            ("errors.deadletterqueue.copy.record.enable", "false"),
            ("errors.deadletterqueue.topic.name", " dead "),
            (DEAD_LETTER_AUTHOR, "User:ada"),
            ("queue.dead.letters.keep", "false"),
            ("queue.delay.header", "due"),
            ("queue.delay.ms", "1"),
            ("queue.order", "key"),
            ("queue.retry.backoff.max.ms", "3"),
            ("queue.retry.backoff.ms", "2"),
            ("share.auto.offset.reset", "by_duration:PT1H"),
            ("share.delivery.count.limit", "1000"),
            ("share.heartbeat.interval.ms", "500"),
            ("share.isolation.level", "read_committed"),
            ("share.partition.max.record.locks", "1"),
            ("share.record.lock.duration.ms", "1000"),
            ("share.renew.acknowledge.enable", "false"),
            ("share.session.timeout.ms", "2000"),
            ("consumer.session.timeout.ms", "7"),
        ]);
        let expected = ShareConfig {
            offset_reset: Some(OffsetReset::ByDuration(3_600_000)),
            read_committed: Some(true),
            lock_ms: 1_000,
            delivery_limit: 1_000,
            max_locks: 1,
            allows_renewal: false,
            session_timeout_ms: 2_000,
            heartbeat_interval_ms: 500,
            dead_letter_topic: Some("dead".to_owned()),
            copies_dead_records: false,
            dead_letter_author: Some("User:ada".to_owned()),
            keeps_dead_letters: false,
            backoff_ms: Some(2),
            max_backoff_ms: 3,
            delay_ms: 1,
            delay_header: Some("due".to_owned()),
            orders_by_key: true,
        };
        assert_eq!(parsed, Ok(expected));
    }

    #[test]
    fn values_out_of_bounds_are_refused_by_name() {
        for (name, value) in [
            ("errors.deadletterqueue.topic.name", "a b"),
            ("queue.delay.header", "a\nb"),
            ("queue.delay.ms", "-1"),
            ("queue.order", "time"),
            ("share.auto.offset.reset", "none"),
            ("share.auto.offset.reset", "by_duration:1h"),
            ("share.delivery.count.limit", "0"),
            ("share.delivery.count.limit", "1001"),
            ("share.partition.max.record.locks", "100001"),
            ("share.record.lock.duration.ms", "999"),
            ("share.record.lock.duration.ms", "43200001"),
            ("consumer.session.timeout.ms", "0"),
        ] {
            let error = parse(&[(name, value)]).unwrap_err().to_string();
            let expected = format!("group config `{name}` is `{value}`, it must be ");
            assert!(error.starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn an_unknown_name_is_refused_with_a_suggestion() {
        assert_eq!(
            parse(&[("queue.ordr", "key")]).unwrap_err().to_string(),
            "there is no group config `queue.ordr`; did you mean `queue.order`?"
        );
        let of_topics = parse(&[("retention.ms", "1")]);
        assert!(matches!(of_topics, Err(ConfigError::Unknown { .. })));
    }

    #[test]
    fn a_description_shows_what_was_set_and_no_default_that_may_be_wrong() {
        let set = [
            (OFFSET_RESET, "by_duration:P1D"),
            ("consumer.session.timeout.ms", "7"),
        ];
        let settings = describe(&overrides(&set));
        assert_eq!(settings.len(), SHARE.len() + 1);
        for (name, value, is_override) in [
            (OFFSET_RESET, "by_duration:P1D", true),
            (ISOLATION_LEVEL, "", false),
            ("share.delivery.count.limit", "5", false),
        ] {
            let shown = settings.iter().find(|it| it.name == name).unwrap();
            assert_eq!((&*shown.value, shown.is_override), (value, is_override));
        }
    }

    proptest! {
        #[test]
        fn no_text_makes_the_parser_panic(value in "(by_duration:P)?[0-9DTHMS.é-]{0,30}") {
            for key in ShareConfig::keys() {
                let _ = parse(&[(key.name, value.as_str())]);
            }
        }
    }
}
