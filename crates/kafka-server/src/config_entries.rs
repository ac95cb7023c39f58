//! The configs of topics, groups and brokers as Kafka describes them, with source and synonyms.

use highwater_config::Config;
use highwater_kafka::messages::{DescribeConfigsResourceResult, DescribeConfigsSynonym};
use highwater_operations::{BrokerMetadata, default_replication_factor};
use highwater_proto::SortIndirect as _;
use highwater_topic::ShareConfig;
use highwater_topic::config_keys::{self, Configuration, Key, Overrides, ValueType};

use super::cluster_configs;

pub(super) type Entry = DescribeConfigsResourceResult;

const BROKER_SETTING: &str =
    "Follows from the broker's configuration, which `highwater cluster config get` shows.";

/// Where a value comes from.
#[derive(Clone, Copy)]
enum Source {
    Topic = 1,
    Cluster = 3,
    BrokerSettings = 4,
    Default = 5,
    Group = 8,
}

/// Every config of a topic that sets `overrides`, by name.
pub(super) fn of_topic(config: &Config, overrides: &Overrides) -> Vec<Entry> {
    let is_tiered = config.remote.is_default() && !config_keys::resolve(overrides).cleanup.compact;
    let of_key = |key: &Key| {
        let default = match key.name {
            config_keys::REMOTE_STORAGE_ENABLE if is_tiered => {
                (true.to_string(), Source::BrokerSettings)
            }
            _ => (key.default_value(), Source::Default),
        };
        of_overridable(key, (overrides, Source::Topic), default)
    };
    let is_listed = |key: &&Key| {
        config_keys::own().all(|own| own.name != key.name) || overrides.contains_key(key.name)
    };
    sorted(config_keys::all().filter(is_listed).map(of_key))
}

/// The same for a group. The defaults are those of a group that Kafka's clients found.
pub(super) fn of_group(overrides: &Overrides) -> Vec<Entry> {
    sorted(ShareConfig::keys().map(|key| {
        let default = (key.default_value(), Source::Default);
        of_overridable(key, (overrides, Source::Group), default)
    }))
}

fn of_overridable<C: Configuration>(
    key: &Key<C>,
    (overrides, own_source): (&Overrides, Source),
    (default, default_source): (String, Source),
) -> Entry {
    let own = overrides.get(key.name);
    let own = own.map(|value| synonym(key.name, value.clone(), own_source));
    let default = |name: &str| synonym(name, default.clone(), default_source);
    let in_force = own.clone().unwrap_or_else(|| default(key.name));
    Entry {
        synonyms: own
            .into_iter()
            .chain(key.broker_name.map(default))
            .collect(),
        documentation: Some(key.documentation.to_owned()),
        ..entry(in_force, key.value_type())
    }
}

/// The `values` that are set for the whole cluster.
pub(super) fn of_cluster(values: &Overrides) -> Vec<Entry> {
    let of_value = |(name, value): (&String, &String)| {
        let set = synonym(name, value.clone(), Source::Cluster);
        Entry {
            synonyms: vec![set.clone()],
            ..entry(set, ValueType::String)
        }
    };
    values.iter().map(of_value).collect()
}

/// The defaults of topics, and the settings of this broker that Kafka has a name for, by name.
/// `own` has the address at which the caller reaches it.
pub(super) fn of_broker(
    config: &Config,
    of_cluster: &Overrides,
    broker_count: usize,
    own: Option<&BrokerMetadata>,
) -> Vec<Entry> {
    let of_setting = |name: &str, value_type, value: String, default: String| {
        let own = match of_cluster.contains_key(name) {
            true => Some(synonym(name, value, Source::Cluster)),
            false => (value != default).then(|| synonym(name, value, Source::BrokerSettings)),
        };
        let default = synonym(name, default, Source::Default);
        let in_force = own.clone().unwrap_or_else(|| default.clone());
        Entry {
            read_only: !cluster_configs::is_alterable(name),
            documentation: Some(BROKER_SETTING.to_owned()),
            synonyms: own.into_iter().chain([default]).collect(),
            ..entry(in_force, value_type)
        }
    };
    let topic_defaults = config_keys::all().filter_map(|key| {
        let value = key.default_value();
        Some(Entry {
            documentation: Some(key.documentation.to_owned()),
            ..of_setting(key.broker_name?, key.value_type(), value.clone(), value)
        })
    });
    let defaults = settings(&Config::default(), broker_count);
    let settings = settings(config, broker_count).into_iter().zip(defaults);
    let settings =
        settings.map(|((name, kind, value), (.., default))| of_setting(name, kind, value, default));
    let listeners = listeners(config, own).into_iter();
    let listeners =
        listeners.map(|(name, value)| of_setting(name, ValueType::List, value, String::new()));
    sorted(topic_defaults.chain(settings).chain(listeners))
}

fn listeners(config: &Config, own: Option<&BrokerMetadata>) -> [(&'static str, String); 2] {
    let protocol = match (config.auth.methods.is_empty(), config.server.kafka.tls) {
        (true, false) => "PLAINTEXT",
        (true, true) => "SSL",
        (false, false) => "SASL_PLAINTEXT",
        (false, true) => "SASL_SSL",
    };
    let advertised = own.map(|own| match own.host.contains(':') {
        true => format!("{protocol}://[{}]:{}", own.host, own.port),
        false => format!("{protocol}://{}:{}", own.host, own.port),
    });
    [
        ("advertised.listeners", advertised.unwrap_or_default()),
        (
            "listeners",
            format!("{protocol}://{}", config.server.kafka.address),
        ),
    ]
}

fn settings(config: &Config, broker_count: usize) -> Vec<(&'static str, ValueType, String)> {
    let int = |name, value: u32| (name, ValueType::Int, value.to_string());
    let flag = |name, value: bool| (name, ValueType::Boolean, value.to_string());
    let text = |name, value: &str| (name, ValueType::String, value.to_owned());
    let narrow = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
    let (topics, groups) = (&config.topics, &config.groups);
    vec![
        flag(
            "auto.create.topics.enable",
            config.server.kafka.auto_create_topics,
        ),
        flag("auto.leader.rebalance.enable", true),
        int("broker.id", config.broker_id),
        text("broker.rack", &config.rack),
        int(
            "default.replication.factor",
            default_replication_factor(topics.default_replication_factor, broker_count),
        ),
        flag("delete.topic.enable", true),
        int("fetch.max.bytes", config.fetch.max_bytes),
        int(
            "group.max.session.timeout.ms",
            groups.max_session_timeout_ms,
        ),
        int("group.max.size", narrow(groups.max_members as u64)),
        int(
            "group.min.session.timeout.ms",
            groups.min_session_timeout_ms,
        ),
        // Consoles read this to choose the requests that they use.
        text("inter.broker.protocol.version", "4.0"),
        (
            "log.dirs",
            ValueType::List,
            config.data_dir.display().to_string(),
        ),
        int("log.retention.hours", 7 * 24),
        int("node.id", config.broker_id),
        int("num.partitions", topics.default_partitions),
        int(
            "offset.metadata.max.bytes",
            narrow(groups.max_metadata_bytes as u64),
        ),
        int(
            "offsets.retention.minutes",
            narrow(groups.offsets_retention_ms.div_ceil(60_000)),
        ),
        int("offsets.topic.num.partitions", groups.coordinators),
        int(
            "socket.request.max.bytes",
            config.requests.max_kafka_produce_bytes(),
        ),
    ]
}

fn entry(in_force: DescribeConfigsSynonym, value_type: ValueType) -> Entry {
    Entry {
        name: in_force.name,
        value: in_force.value,
        config_source: in_force.source,
        config_type: match value_type {
            ValueType::Boolean => 1,
            ValueType::String => 2,
            ValueType::Int => 3,
            ValueType::Long => 5,
            ValueType::Double => 6,
            ValueType::List => 7,
        },
        ..Default::default()
    }
}

fn synonym(name: &str, value: String, source: Source) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym {
        name: name.to_owned(),
        value: Some(value),
        source: source as i8,
    }
}

fn sorted(entries: impl Iterator<Item = Entry>) -> Vec<Entry> {
    let mut entries: Vec<_> = entries.collect();
    entries.sort_indirect_by(|a, b| a.name.cmp(&b.name));
    entries
}
