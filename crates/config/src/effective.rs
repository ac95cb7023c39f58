//! A configuration that was put together and checked, with where each value comes from.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use highwater_proto::CollectTree as _;
use serde_json::json;

use super::Config;
use super::error::{Error, Problem, Source};
use super::keys::{self, Key};

/// A valid configuration, made by [`Layers::load`](super::Layers::load).
#[derive(Clone, Debug)]
pub struct Effective {
    config: Config,
    /// Keys that are not at their default.
    sources: BTreeMap<&'static str, Source>,
}

impl Effective {
    pub(super) fn new(config: Config, sources: BTreeMap<&'static str, Source>) -> Self {
        Self { config, sources }
    }

    /// What a program has put together, which has checked it.
    pub(super) fn of_program(config: Config) -> Self {
        let (table, defaults) = (keys::table_of(&config), keys::table_of(&Config::default()));
        let set =
            keys::all().filter(|key| keys::value(&table, *key) != keys::value(&defaults, *key));
        let sources = set.map(|key| (key.name, Source::Program)).collect_tree();
        Self { config, sources }
    }

    /// Takes over `config`, in which `key` has its value from `source`.
    pub(super) fn update(&mut self, config: Config, key: &'static str, source: Source) {
        self.config = config;
        self.sources.insert(key, source);
    }

    /// The values.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The values alone.
    #[must_use]
    pub fn into_config(self) -> Config {
        self.config
    }

    /// How many keys were set somewhere.
    #[must_use]
    pub fn set_count(&self) -> usize {
        self.sources.len()
    }

    /// Where the value of a key comes from.
    #[must_use]
    pub fn source(&self, key: &str) -> Source {
        self.sources.get(key).cloned().unwrap_or(Source::Default)
    }

    /// Checks that no traces are asked for, in a program that cannot export them.
    ///
    /// # Errors
    /// `otlp.endpoint` is set.
    pub fn refuse_traces(&self) -> Result<(), Error> {
        let (key, endpoint) = ("otlp.endpoint", &self.config.otlp.endpoint);
        let problem = (!endpoint.is_empty()).then(|| Problem::Value {
            place: self.source(key),
            key: key.to_owned(),
            value: format!("{endpoint:?}"),
            reason: "it must be empty, unless the broker is built with the feature `otlp`"
                .to_owned(),
        });
        Error::of(Vec::from_iter(problem)).map_or(Ok(()), Err)
    }

    /// Every key with its value, as the TOML file that would set them, and the source of each as a
    /// comment.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let table = keys::table_of(&self.config);
        let mut text = String::new();
        for (section, _) in keys::sections() {
            if !section.is_empty() && keys::in_section(section).next().is_some() {
                writeln!(text, "\n[{section}]").expect("writing to a String cannot fail");
            }
            for key in keys::in_section(section) {
                let (name, value) = (key.last_name(), keys::value(&table, key));
                writeln!(text, "{name} = {value}  # {}", self.source(key.name))
                    .expect("writing to a String cannot fail");
            }
        }
        text
    }

    /// Every key with value, default and source, as a JSON array.
    #[must_use]
    pub fn to_json(&self) -> String {
        let (table, defaults) = (
            keys::table_of(&self.config),
            keys::table_of(&Config::default()),
        );
        let object = |key: Key| {
            let (kind, place) = self.source(key.name).parts();
            json!({
                "key": key.name,
                "value": keys::value(&table, key),
                "default": keys::value(&defaults, key),
                "source": kind,
                "place": place,
            })
        };
        let lines: Vec<_> = keys::all()
            .map(|key| format!("  {}", object(key)))
            .collect();
        format!("[\n{}\n]\n", lines.join(",\n"))
    }
}
