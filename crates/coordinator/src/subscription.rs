//! Subscriptions, and how they resolve to topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_access::Scope;
use highwater_proto::{CollectTree as _, TopicId, whole_name_pattern};
use regex::{Regex, RegexBuilder};

use super::catalog::Catalog;

/// Maximum size of a compiled regular expression. A typical one takes a few KiB, but nested
/// repetitions can grow without bound.
const MAX_COMPILED_BYTES: usize = 256 << 10;

/// The topics that a member subscribes to: by name, and by a regular expression that must match the
/// whole name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// The topic names.
    pub names: BTreeSet<String>,
    /// The regular expression, already validated.
    pub regex: Option<String>,
    /// The topics that access rules let the expression match; `None`: all. The coordinator sets it.
    pub readable: Option<Arc<Scope>>,
}

impl Subscription {
    /// Whether it has neither names nor an expression.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.regex.is_none()
    }

    /// Checks that the regular expression compiles within the size limit.
    ///
    /// # Errors
    /// A message for the user that says why it does not.
    pub fn check(&self) -> Result<(), String> {
        let Some(pattern) = &self.regex else {
            return Ok(());
        };
        compile(pattern).map(drop).map_err(|error| match error {
            regex::Error::CompiledTooBig(limit) => {
                format!("it takes more than {limit} bytes when it is compiled")
            }
            error => error.to_string(),
        })
    }
}

fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(&whole_name_pattern(pattern))
        .size_limit(MAX_COMPILED_BYTES)
        .dfa_size_limit(MAX_COMPILED_BYTES)
        .build()
}

/// Resolves subscriptions to topic ids in one catalog. It caches the matches of each expression.
pub(super) struct Resolver<'a> {
    pub(super) catalog: &'a Catalog,
    matches: BTreeMap<String, BTreeSet<TopicId>>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(catalog: &'a Catalog) -> Self {
        Self {
            catalog,
            matches: BTreeMap::new(),
        }
    }

    /// The topics of a subscription. An expression that does not compile matches nothing.
    pub(super) fn topics(&mut self, subscription: &Subscription) -> BTreeSet<TopicId> {
        let named = subscription
            .names
            .iter()
            .filter_map(|name| self.catalog.id_of(name));
        let mut topics: BTreeSet<_> = named.collect_tree();
        if let Some(pattern) = &subscription.regex {
            let catalog = self.catalog;
            let matching = self.matches.entry(pattern.clone()).or_insert_with(|| {
                let Ok(regex) = compile(pattern) else {
                    return BTreeSet::new();
                };
                let names = catalog.names().filter(|(name, _)| regex.is_match(name));
                names.map(|(_, id)| id).collect_tree()
            });
            let is_readable = |id: &TopicId| {
                let named = subscription.readable.as_ref().zip(catalog.topic(*id));
                named.is_none_or(|(readable, topic)| readable.contains(&topic.name))
            };
            topics.extend(matching.iter().copied().filter(is_readable));
        }
        topics
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::CatalogTopic;

    fn id(number: u128) -> TopicId {
        TopicId(Uuid::from_u128(number))
    }

    fn catalog() -> Catalog {
        let topic = |(number, name): (u128, &str)| {
            let topic = CatalogTopic {
                name: name.to_owned(),
                racks: vec![BTreeSet::new()],
            };
            (id(number), topic)
        };
        let topics = [(1, "orders"), (2, "orders.eu"), (3, "bills")];
        Catalog::new(1, topics.map(topic))
    }

    fn topics(names: &[&str], regex: Option<&str>) -> Vec<TopicId> {
        let subscription = Subscription {
            readable: None,
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            regex: regex.map(str::to_owned),
        };
        subscription.check().unwrap();
        let catalog = catalog();
        let mut resolver = Resolver::new(&catalog);
        resolver.topics(&subscription).into_iter().collect()
    }

    #[test]
    fn names_and_expressions_add_up() {
        assert_eq!(topics(&["bills", "nothing"], None), [id(3)]);
        assert_eq!(topics(&["bills"], Some(r"orders\..*")), [id(2), id(3)]);
        assert_eq!(
            topics(&[], Some("order|bills")),
            [id(3)],
            "whole names match"
        );
    }

    #[test]
    fn expressions_are_read_as_re2_reads_them() {
        assert_eq!(topics(&[], Some(r"\w{6}")), [id(1)]);
        assert_eq!(topics(&[], Some(r"[\w.-]{7,249}")), [id(2)]);
        assert_eq!(topics(&[], Some(r"\Qorders.\E.*")), [id(2)]);
    }

    #[test]
    fn expressions_that_cannot_be_used_are_refused() {
        for pattern in ["(", "(((a{100}){100}){100})", "(?=a)"] {
            let subscription = Subscription {
                readable: None,
                names: BTreeSet::new(),
                regex: Some(pattern.to_owned()),
            };
            subscription.check().unwrap_err();
        }
    }
}
