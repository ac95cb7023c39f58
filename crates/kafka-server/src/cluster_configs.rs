//! The configuration that is set for the whole cluster, as the configs of Kafka's default broker.
//!
//! Every live key goes by its own name. Those that Kafka has too also go by Kafka's.

use highwater_config::live_key;
use highwater_operations::{Cluster, ConfigEdit, ConfigEdits};
use highwater_proto::{ApiError, CollectTree as _, Reason};
use highwater_topic::config_keys::Overrides;

use super::call::Call;

/// A key that Kafka has too.
struct Alias {
    kafka: &'static str,
    key: &'static str,
    /// How many of the key's units make one of Kafka's.
    scale: u64,
}

const ALIASES: [Alias; 4] = [
    alias(
        "auto.create.topics.enable",
        "server.kafka.auto_create_topics",
        1,
    ),
    alias(
        "default.replication.factor",
        "topics.default_replication_factor",
        1,
    ),
    alias("num.partitions", "topics.default_partitions", 1),
    alias(
        "offsets.retention.minutes",
        "groups.offsets_retention_ms",
        60_000,
    ),
];

const fn alias(kafka: &'static str, key: &'static str, scale: u64) -> Alias {
    Alias { kafka, key, scale }
}

fn alias_named(kafka: &str) -> Option<&'static Alias> {
    ALIASES.iter().find(|alias| alias.kafka == kafka)
}

/// Whether one of Kafka's configs of brokers can be changed here.
pub(super) fn is_alterable(kafka: &str) -> bool {
    alias_named(kafka).is_some()
}

/// What is set, with Kafka's names and units where it has some.
pub(super) fn values(cluster: &Cluster) -> Overrides {
    let as_kafkas = |(key, value): (&String, &String)| {
        let Some(alias) = ALIASES.iter().find(|alias| alias.key == key) else {
            return (key.clone(), value.clone());
        };
        let scaled = value
            .parse()
            .map(|it: u64| it.div_ceil(alias.scale).to_string());
        (
            alias.kafka.to_owned(),
            scaled.unwrap_or_else(|_| value.clone()),
        )
    };
    let image = cluster.partitions.cluster.image();
    image.cluster_config().iter().map(as_kafkas).collect_tree()
}

/// Applies all edits or none. As in Kafka, any name may be unset.
pub(super) async fn apply(
    cluster: &Cluster,
    call: &Call,
    change: ConfigEdits,
) -> Result<(), ApiError> {
    let (mut set, mut unset) = (Overrides::new(), Vec::new());
    for (name, edit) in change.edits {
        let (key, scale) = alias_named(&name).map_or((&*name, 1), |it| (it.key, it.scale));
        match edit {
            ConfigEdit::Set(value) => {
                let number = value.trim().parse::<u64>().ok().filter(|_| scale > 1);
                let scaled = number.map(|number| number.saturating_mul(scale).to_string());
                set.insert(key.to_owned(), scaled.unwrap_or(value));
            }
            ConfigEdit::Unset => unset.extend(live_key(key).map(str::to_owned)),
            ConfigEdit::Append(_) | ConfigEdit::Subtract(_) => {
                let problem = "no config of brokers is a list: set it or delete it";
                return Err(ApiError::new(Reason::InvalidConfig, problem));
            }
        }
    }
    if change.reset_others {
        cluster.controller.catch_up().await;
        let image = cluster.partitions.cluster.image();
        let stored = image.cluster_config().keys();
        unset.extend(stored.filter(|key| !set.contains_key(*key)).cloned());
    }
    if set.is_empty() && unset.is_empty() {
        return Ok(());
    }
    let altering = cluster.alter_config(&call.caller, set, unset, change.validate_only);
    altering.await
}
