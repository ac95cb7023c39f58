//! The configuration of a running broker. Some keys can change while it runs: for the whole cluster
//! through the controller, or for this broker when it reads its own configuration again.
//!
//! The cluster's value wins. What a broker cannot use, such as a key of a later version, it leaves
//! out, so that no stored value can keep it from starting.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::watch;
use toml::Value;
use tracing::level_filters::LevelFilter;
use tracing::{info, warn};

use super::error::{Error, Problem, Source};
use super::layers::with_value;
use super::{AUDIT_TARGET, Config, Effective, keys};

/// The keys that act at once. The bounds of none depend on another of them.
const LIVE_KEYS: &[&str] = &[
    "cluster.balance_after_ms",
    "cluster.balance_disk_percent",
    "cluster.balancing",
    "cluster.moves_at_once",
    "cluster.replace_dead_after_ms",
    "cluster.seeding_bytes_per_second",
    "compaction.active_segment_ms",
    "compaction.bytes_per_second",
    "compaction.enabled",
    "compaction.key_map_bytes",
    "compaction.replica_wait_ms",
    "groups.offsets_check_ms",
    "groups.offsets_retention_ms",
    "log.level",
    "remote.wait_for_restore",
    "scrub.bytes_per_second",
    "scrub.interval_ms",
    "server.kafka.auto_create_topics",
    "storage.differential_checkpoints",
    "topics.default_partitions",
    "topics.default_replication_factor",
    "upkeep.retention",
];
/// The longest value that the cluster stores.
const MAX_VALUE_BYTES: usize = 4096;

/// Values as text, by key.
type Values = BTreeMap<String, String>;

/// The key with this name, if it acts at once.
#[must_use]
pub fn live_key(name: &str) -> Option<&'static str> {
    LIVE_KEYS.iter().copied().find(|key| *key == name)
}

/// The configuration in force on a broker. Clones see the same.
#[derive(Clone, Debug)]
pub struct LiveConfig(watch::Sender<State>);

#[derive(Debug)]
struct State {
    own: Effective,
    cluster: Arc<Values>,
    /// The keys whose value in force is the cluster's.
    of_cluster: BTreeSet<&'static str>,
    in_force: Arc<Config>,
}

/// The value of one key, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ValueInForce {
    pub key: &'static str,
    /// Of a URL, the login and the query are hidden.
    pub value: String,
    pub default: String,
    /// `cluster`, `flag`, `environment`, `file`, `program` or `default`.
    pub source: &'static str,
    /// The flag, the variable, or the file with its line.
    pub place: Option<String>,
    pub is_live: bool,
}

impl LiveConfig {
    /// Begins with a broker's own configuration.
    #[must_use]
    pub fn new(own: Effective) -> Self {
        Self(watch::Sender::new(State {
            in_force: Arc::new(own.config().clone()),
            own,
            cluster: Arc::default(),
            of_cluster: BTreeSet::new(),
        }))
    }

    /// Begins with a valid configuration from the program that embeds the broker.
    #[must_use]
    pub fn of_program(config: Config) -> Self {
        Self::new(Effective::of_program(config))
    }

    /// The values in force.
    #[must_use]
    pub fn get(&self) -> Arc<Config> {
        Arc::clone(&self.0.borrow().in_force)
    }

    /// Whether the value in force of a key is the cluster's.
    #[must_use]
    pub fn is_set_for_cluster(&self, key: &str) -> bool {
        self.0.borrow().of_cluster.contains(key)
    }

    /// Waits until the values in force meet a condition.
    pub async fn wait_for(&self, is_met: impl Fn(&Config) -> bool) {
        let mut states = self.0.subscribe();
        // Fails only without a sender, and this is one.
        drop(states.wait_for(|state| is_met(&state.in_force)).await);
    }

    /// Waits until the values in force are others than those `seen`.
    pub async fn changed_from(&self, seen: &Config) {
        self.wait_for(|config| config != seen).await;
    }

    /// Takes up the cluster's values. `newest` is called under a lock, so that old values never
    /// replace newer ones.
    pub fn follow(&self, newest: impl Fn() -> Arc<Values>) {
        if self.0.borrow().cluster == newest() {
            return;
        }
        self.0.send_modify(|state| {
            state.cluster = newest();
            state.combine();
        });
    }

    /// Takes the keys that act at once from the broker's own configuration, which was read again.
    /// Returns the other keys whose values differ from those at the start.
    pub fn reload(&self, new: &Effective) -> Vec<&'static str> {
        let (table, mut waiting) = (keys::table_of(new.config()), Vec::new());
        self.0.send_modify(|state| {
            let old = keys::table_of(state.own.config());
            for key in keys::all() {
                let value = keys::value(&table, key);
                let changed = live_key(key.name)
                    .and_then(|name| with_value(state.own.config(), name, &text(value)).ok());
                match changed {
                    Some(config) => state.own.update(config, key.name, new.source(key.name)),
                    None if value != keys::value(&old, key) => waiting.push(key.name),
                    None => {}
                }
            }
            state.combine();
        });
        waiting
    }

    /// Checks a value for the whole cluster, and returns it as it is to be stored. `None` checks
    /// only the key.
    ///
    /// # Errors
    /// There is no such key, it needs a restart, or this broker could not use the value.
    pub fn check(&self, name: &str, value: Option<&str>) -> Result<Option<String>, Error> {
        let refused = |reason: &str| {
            let shown: String = value.unwrap_or_default().chars().take(64).collect();
            Error::one(Problem::Value {
                place: Source::Program,
                key: name.to_owned(),
                value: format!("{shown:?}"),
                reason: reason.to_owned(),
            })
        };
        let Some(key) = keys::find(name) else {
            let name: String = name.chars().take(128).collect();
            return Err(Error::one(Problem::UnknownKey {
                place: Source::Program,
                nearest: keys::nearest(&name, keys::all().map(|key| key.name.to_owned())),
                key: name,
            }));
        };
        if live_key(name).is_none() {
            let key = name.to_owned();
            return Err(Error::one(Problem::NeedsRestart { key }));
        }
        let Some(value) = value else {
            return Ok(None);
        };
        if value.len() > MAX_VALUE_BYTES {
            return Err(refused("it must have at most 4096 bytes"));
        }
        let config = with_value(&self.get(), name, value.trim())?;
        if name == "log.level" && !is_whole_level(&config) {
            return Err(refused(
                "it must be error, warn, info, debug or trace, which may be followed by \
                 ,MODULE=LEVEL",
            ));
        }
        // Whoever may change configs is among those whom the audit log watches.
        if name == "log.level" && value.contains(AUDIT_TARGET) {
            return Err(refused(
                "only a broker's own configuration may filter the audit log",
            ));
        }
        Ok(Some(text(keys::value(&keys::table_of(&config), key))))
    }

    /// Every key, in the order of the reference.
    #[must_use]
    pub fn describe(&self) -> Vec<ValueInForce> {
        let state = self.0.borrow();
        let table = keys::table_of(&*state.in_force);
        let defaults = keys::table_of(&Config::default());
        let describe = |key: keys::Key| {
            let (source, place) = match state.of_cluster.contains(key.name) {
                true => ("cluster", None),
                false => state.own.source(key.name).parts(),
            };
            ValueInForce {
                key: key.name,
                value: without_secrets(text(keys::value(&table, key))),
                default: text(keys::value(&defaults, key)),
                source,
                place,
                is_live: live_key(key.name).is_some(),
            }
        };
        keys::all().map(describe).collect()
    }
}

impl State {
    fn combine(&mut self) {
        let mut config = self.own.config().clone();
        self.of_cluster.clear();
        for (name, value) in &*self.cluster {
            match live_key(name).map(|key| (key, with_value(&config, key, value))) {
                Some((key, Ok(changed))) => {
                    config = changed;
                    self.of_cluster.insert(key);
                }
                Some((_, Err(error))) => warn!(%error, "a value of the cluster is left out here"),
                None => warn!(
                    key = name,
                    "this version cannot change a key that the cluster sets"
                ),
            }
        }
        let (old, new) = (keys::table_of(&*self.in_force), keys::table_of(&config));
        for key in keys::all().filter(|key| keys::value(&old, *key) != keys::value(&new, *key)) {
            let value = text(keys::value(&new, key));
            info!(key = key.name, value, "the configuration has changed");
        }
        self.in_force = Arc::new(config);
    }
}

/// Whether `log.level` has no doubtful word, and a level for the modules that it does not name.
fn is_whole_level(config: &Config) -> bool {
    let level = config.log.read_level();
    let mut parts = level.directives.split(',');
    let has_level = parts.any(|part| part.parse::<LevelFilter>().is_ok());
    has_level && level.note.is_none() && !config.log.level.is_empty()
}

/// A value as it is written in a flag.
fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Secrets are in files of their own, but a URL may have one in its login or its query.
fn without_secrets(value: String) -> String {
    let Some((scheme, rest)) = value.split_once("://") else {
        return value;
    };
    let (login, rest) = rest
        .rsplit_once('@')
        .map_or(("", rest), |it| ("***@", it.1));
    let (rest, query) = rest.split_once('?').map_or((rest, ""), |it| (it.0, "?***"));
    format!("{scheme}://{login}{rest}{query}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Layers;

    fn own(values: &[(&str, &str)]) -> Effective {
        let set = |layers: Layers, (key, value): &(&str, &str)| layers.flag("--set", *key, *value);
        values.iter().fold(Layers::new(), set).load().unwrap()
    }

    fn follow(live: &LiveConfig, values: &[(&str, &str)]) {
        let values = values
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()));
        let values = Arc::new(Values::from_iter(values));
        live.follow(|| Arc::clone(&values));
    }

    fn shown(live: &LiveConfig, key: &str) -> String {
        let value = live
            .describe()
            .into_iter()
            .find(|it| it.key == key)
            .unwrap();
        format!("{} by {}", value.value, value.source)
    }

    #[test]
    fn the_value_of_the_cluster_wins_while_it_is_set() {
        let live = LiveConfig::new(own(&[("log.level", "warn")]));
        follow(&live, &[("log.level", "debug")]);
        assert_eq!(live.get().log.level, "debug");
        let new = own(&[("log.level", "error"), ("rack", "b")]);
        assert_eq!(live.reload(&new), ["rack"]);
        assert_eq!(shown(&live, "log.level"), "debug by cluster");
        assert_eq!(shown(&live, "rack"), " by default");
        follow(&live, &[]);
        assert_eq!(shown(&live, "log.level"), "error by flag");
        assert!(live.reload(&own(&[])).is_empty());
        assert_eq!(shown(&live, "log.level"), "info by default");
    }

    #[test]
    fn what_a_broker_cannot_use_is_left_out_and_the_rest_acts() {
        let live = LiveConfig::new(own(&[("topics.max_partitions_per_topic", "5")]));
        let (too_many, usable) = (
            ("topics.default_partitions", "6"),
            ("scrub.interval_ms", "50"),
        );
        follow(
            &live,
            &[("later.key", "1"), ("rack", "a"), too_many, usable],
        );
        assert_eq!(shown(&live, "topics.default_partitions"), "1 by default");
        assert_eq!(shown(&live, "rack"), " by default");
        assert_eq!(shown(&live, "scrub.interval_ms"), "50 by cluster");
    }

    #[test]
    fn a_wrong_change_is_refused_with_its_reason() {
        let live = LiveConfig::new(own(&[]));
        let stored = live.check("scrub.interval_ms", Some(" 1_000"));
        assert_eq!(stored.unwrap().unwrap(), "1000");
        for (key, value, reason) in [
            ("log.levl", None, "did you mean `log.level`?"),
            ("rack", Some("a"), "only at its start"),
            ("log.level", Some("degub"), "it must be error, warn"),
            ("log.level", Some("raft=debug"), "it must be error, warn"),
            ("log.level", Some("info,audit=off"), "filter the audit log"),
            ("log.level", Some(""), "it must be error, warn"),
            ("log.level", Some(&"x".repeat(5000)), "at most 4096 bytes"),
            ("scrub.interval_ms", Some("1h"), "written without a unit"),
            (
                "topics.default_partitions",
                Some("0"),
                "must lie between 1 and",
            ),
        ] {
            let said = live.check(key, value).unwrap_err().to_string();
            assert!(said.contains(reason), "{said}");
        }
    }

    #[test]
    fn each_live_key_exists() {
        assert!(LIVE_KEYS.iter().all(|name| keys::find(name).is_some()));
    }

    #[test]
    fn a_url_is_shown_without_its_login_and_query() {
        let url = "http://ada:secret@collector:4317/v1?token=secret";
        let live = LiveConfig::new(own(&[("otlp.endpoint", url)]));
        let expected = "http://***@collector:4317/v1?*** by flag";
        assert_eq!(shown(&live, "otlp.endpoint"), expected);
    }
}
