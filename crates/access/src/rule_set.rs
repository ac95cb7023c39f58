//! All rules of a cluster, indexed for decisions.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use highwater_proto::SortIndirect as _;

use crate::pattern::WILDCARD;
use crate::principal::EVERYBODY;
use crate::{
    Effect, Login, Operation, Pattern, Principal, Resource, ResourceType, Rule, RuleFilter, Scope,
};

/// Near misses that an explanation shows.
const MAX_CLOSEST: usize = 3;

/// The topics that hold the commits of all groups and the schemas of all topics. Reading them would
/// bypass the deny rules on those groups and topics, so a wildcard does not allow it.
const SHARED_TOPICS: [&str; 2] = ["__consumer_offsets", "__highwater_schemas"];

/// The rules of one principal by the name in their pattern. Each list is sorted and not empty.
type ByName = BTreeMap<String, Vec<Rule>>;

/// A set of rules. A decision takes a few lookups in ordered maps and allocates nothing. Clones
/// share the rules of each principal until these change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleSet {
    by_principal: BTreeMap<Principal, Arc<ByName>>,
    pub(crate) count: usize,
    /// The sum of [`text_bytes`].
    pub(crate) bytes: usize,
}

impl RuleSet {
    /// The rules that a filter selects, by principal and then by name.
    pub fn select<'a>(&'a self, filter: &'a RuleFilter) -> impl Iterator<Item = &'a Rule> {
        let principals = self
            .by_principal
            .range::<Principal, _>(only(filter.principal.as_ref()));
        principals
            .flat_map(|(_, names)| names.range::<String, _>(only(filter.name.as_ref())))
            .flat_map(|(_, rules)| rules)
            .filter(|rule| filter.selects(rule))
    }

    /// The names of one type on which the rules let a login perform an operation.
    pub fn scope(&self, login: &Login, operation: Operation, kind: ResourceType) -> Scope {
        let mut scope = Scope::default();
        for rule in self.of_type(login, kind) {
            if rule.covers(operation) && rule.host.includes(login.address) {
                let patterns = match rule.effect {
                    Effect::Allow => &mut scope.allowed,
                    Effect::Deny => &mut scope.denied,
                };
                patterns.insert(rule.pattern.clone());
            }
        }
        for name in SHARED_TOPICS {
            let is_allowed = || {
                self.deciding(login, operation, Resource::Topic(name))
                    .is_some()
            };
            if kind == ResourceType::Topic && scope.contains(name) && !is_allowed() {
                scope.denied.insert(Pattern::glob(name));
            }
        }
        scope
    }

    /// A matching deny rule, or else a matching allow rule.
    pub(crate) fn deciding(
        &self,
        login: &Login,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<&Rule> {
        let candidates = self
            .of(login)
            .flat_map(|names| prefixes(names, resource.name()).chain(names.get(WILDCARD)));
        candidates
            .flatten()
            .filter(|rule| rule.resource_type == resource.kind())
            .filter(|rule| differences(rule, login, operation, resource) == 0)
            .min_by_key(|rule| rule.effect == Effect::Allow)
    }

    /// Allow rules that miss in only one respect, those with the most similar name first.
    pub(crate) fn closest(
        &self,
        login: &Login,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Vec<Rule> {
        let mut near: Vec<_> = self
            .of_type(login, resource.kind())
            .filter(|rule| rule.effect == Effect::Allow)
            .filter(|rule| differences(rule, login, operation, resource) == 1)
            .collect();
        near.sort_indirect_by_key(|rule| {
            std::cmp::Reverse(shared_bytes(&rule.pattern.name, resource.name()))
        });
        near.into_iter().take(MAX_CLOSEST).cloned().collect()
    }

    pub(crate) fn contains(&self, rule: &Rule) -> bool {
        let names = self.by_principal.get(&rule.principal);
        let rules = names.and_then(|names| names.get(&rule.pattern.name));
        rules.is_some_and(|rules| rules.binary_search(rule).is_ok())
    }

    pub(crate) fn insert(&mut self, rule: &Rule) {
        let names = self.by_principal.entry(rule.principal.clone()).or_default();
        let rules = Arc::make_mut(names)
            .entry(rule.pattern.name.clone())
            .or_default();
        if let Err(at) = rules.binary_search(rule) {
            rules.insert(at, rule.clone());
            self.count += 1;
            self.bytes += text_bytes(rule);
        }
    }

    pub(crate) fn remove(&mut self, rule: &Rule) -> Option<Rule> {
        let names = Arc::make_mut(self.by_principal.get_mut(&rule.principal)?);
        let rules = names.get_mut(&rule.pattern.name)?;
        let removed = rules.remove(rules.binary_search(rule).ok()?);
        if rules.is_empty() {
            names.remove(&rule.pattern.name);
        }
        if names.is_empty() {
            self.by_principal.remove(&rule.principal);
        }
        self.count -= 1;
        self.bytes -= text_bytes(rule);
        Some(removed)
    }

    fn of(&self, login: &Login) -> impl Iterator<Item = &ByName> {
        let principals = login.principals().map(Principal::as_str).chain([EVERYBODY]);
        principals.filter_map(|principal| self.by_principal.get(principal).map(Arc::as_ref))
    }

    fn of_type(&self, login: &Login, kind: ResourceType) -> impl Iterator<Item = &Rule> {
        let rules = self.of(login).flat_map(BTreeMap::values).flatten();
        rules.filter(move |rule| rule.resource_type == kind)
    }
}

/// The part of a rule's stored size that varies.
pub(crate) fn text_bytes(rule: &Rule) -> usize {
    rule.principal.as_str().len() + rule.pattern.name.len()
}

/// The range of one key, or of all keys.
fn only<K>(key: Option<&K>) -> (Bound<&K>, Bound<&K>) {
    let bound = key.map_or(Bound::Unbounded, Bound::Included);
    (bound, bound)
}

/// Whether the rule's pattern includes the resource, for this operation.
fn names(rule: &Rule, operation: Operation, resource: Resource<'_>) -> bool {
    let reads_shared_topic = operation == Operation::Read
        && resource.kind() == ResourceType::Topic
        && SHARED_TOPICS.contains(&resource.name());
    if reads_shared_topic && rule.effect == Effect::Allow && rule.pattern.name == WILDCARD {
        return false;
    }
    rule.pattern.matches(resource.name())
}

/// In how many of name, operation and host a rule misses.
fn differences(rule: &Rule, login: &Login, operation: Operation, resource: Resource<'_>) -> u8 {
    u8::from(!names(rule, operation, resource))
        + u8::from(!rule.covers(operation))
        + u8::from(!rule.host.includes(login.address))
}

/// The entries whose key is `name` or a prefix of it.
///
/// If the greatest key up to `name` is not such a prefix, none is longer than the part that this
/// key shares with `name`. So each step shortens the name and skips all keys in between.
fn prefixes<'a>(names: &'a ByName, mut name: &str) -> impl Iterator<Item = &'a Vec<Rule>> {
    std::iter::from_fn(move || {
        while !name.is_empty() {
            let up_to = (Bound::Unbounded, Bound::Included(name));
            let (key, rules) = names.range::<str, _>(up_to).next_back()?;
            let shared = shared_bytes(key, name);
            let is_prefix = shared == key.len();
            name = &name[..name.floor_char_boundary(shared.saturating_sub(is_prefix.into()))];
            if is_prefix {
                return Some(rules);
            }
        }
        None
    })
}

fn shared_bytes(one: &str, other: &str) -> usize {
    one.bytes()
        .zip(other.bytes())
        .take_while(|(a, b)| a == b)
        .count()
}

#[cfg(test)]
mod tests;
