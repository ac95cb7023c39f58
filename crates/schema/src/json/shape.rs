//! What is known of a value that fits several schemas at once.
//!
//! A shape may allow more than its schemas do, but never less.

use std::collections::BTreeSet;

use super::budget::Budget;
use super::model::{Id, Model, Properties, Rule, Side};
use super::pattern::Matcher;
use super::types::Types;
use super::validate::Validator;
use super::value::Value;

/// Levels of properties in which two shapes are searched for what tells them apart.
const MAX_TAG_DEPTH: usize = 2;

/// All values of the types that have few.
static LITERALS: [Value<'static>; 3] = [Value::Null, Value::Bool(false), Value::Bool(true)];

#[derive(Clone)]
pub(super) struct Shape<'a> {
    pub(super) model: &'a Model,
    /// With those that they include through references and `allOf`.
    pub(super) nodes: BTreeSet<Id>,
    pub(super) types: Types,
    pub(super) rules: Vec<&'a Rule>,
    /// Of the choices among this many rules, a branch has been taken.
    decided: usize,
}

impl<'a> Shape<'a> {
    pub(super) fn new(
        model: &'a Model,
        ids: impl IntoIterator<Item = Id>,
        budget: &mut Budget,
    ) -> Self {
        let (nodes, rules) = (BTreeSet::new(), Vec::new());
        Self {
            model,
            nodes,
            types: Types::ALL,
            rules,
            decided: 0,
        }
        .and(ids, budget)
    }

    /// Its values that also fit `ids`.
    pub(super) fn and(&self, ids: impl IntoIterator<Item = Id>, budget: &mut Budget) -> Self {
        let (mut shape, mut queue) = (self.clone(), Vec::from_iter(ids));
        while let Some(id) = queue.pop().filter(|_| budget.spend(1)) {
            if shape.nodes.insert(id) {
                shape.types = shape.types & self.model[id].types;
                for rule in &self.model[id].rules {
                    match rule {
                        Rule::Also(other) => queue.push(*other),
                        _ => shape.rules.push(rule),
                    }
                }
            }
        }
        budget.spend(shape.size());
        shape
    }

    pub(super) fn only(mut self, types: Types) -> Self {
        self.types = self.types & types;
        self
    }

    /// The steps that it takes to look through it.
    pub(super) fn size(&self) -> usize {
        self.nodes.len() + self.rules.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.types == Types::NONE
    }

    /// The branches of its next choice, and the shape to add one of them to.
    pub(super) fn next_choice(&self) -> Option<(&'a [Id], Self)> {
        let mut open = self.rules.iter().enumerate().skip(self.decided);
        open.find_map(|(index, rule)| match rule {
            Rule::AnyOf(ids) | Rule::OneOf(ids) => Some((
                &ids[..],
                Self {
                    decided: index + 1,
                    ..self.clone()
                },
            )),
            _ => None,
        })
    }

    /// All its values, if they can be listed.
    pub(super) fn values(&self, budget: &mut Budget) -> Option<Vec<&'a Value<'static>>> {
        let has_few = self.types.is_within(Types::NULL | Types::BOOLEAN);
        let listed = self.rules.iter().find_map(|rule| match rule {
            Rule::Values(values) => Some(&values[..]),
            _ => None,
        });
        let values = listed.or(has_few.then_some(&LITERALS))?;
        budget.spend(values.len()).then_some(())?;
        Some(
            values
                .iter()
                .filter(|value| self.may_have(value, budget))
                .collect(),
        )
    }

    fn may_have(&self, value: &Value<'_>, budget: &mut Budget) -> bool {
        let mut fits = |&id| Validator::new(self.model, budget).decide(id, value);
        let mut verdicts = self.nodes.iter().map_while(&mut fits);
        self.types.meets(Types::of(value)) && verdicts.all(|fits| fits)
    }

    pub(super) fn requires(&self, name: &str) -> bool {
        self.required().any(|names| names.contains(name))
    }

    fn required(&self) -> impl Iterator<Item = &'a BTreeSet<String>> {
        self.rules.iter().filter_map(|rule| match rule {
            Rule::Required(names) => Some(names),
            _ => None,
        })
    }

    /// The tightest limit on the size of its values of one type.
    pub(super) fn size_limit(&self, of: Types, side: Side) -> usize {
        let limits = self.rules.iter().filter_map(|rule| match rule {
            Rule::Size(size) if (size.of, size.side) == (of, side) => Some(size.limit),
            _ => None,
        });
        match side {
            Side::Min => limits.max().unwrap_or(0),
            Side::Max => limits.min().unwrap_or(usize::MAX),
        }
    }

    pub(super) fn properties(&self) -> impl Iterator<Item = &'a Properties> {
        self.rules.iter().filter_map(|rule| match rule {
            Rule::Properties(properties) => Some(properties),
            _ => None,
        })
    }

    pub(super) fn property(&self, name: &str, budget: &mut Budget) -> Self {
        let (mut ids, mut matcher) = (Vec::new(), Matcher::default());
        budget.spend(self.rules.len() / 4);
        for properties in self.properties() {
            if budget.spend_on_bytes(name.len()) {
                ids.extend(
                    properties.schemas_for(name, |pattern| matcher.finds(pattern, name, budget)),
                );
            }
        }
        Self::new(self.model, ids, budget)
    }

    pub(super) fn item(&self, index: usize, budget: &mut Budget) -> Self {
        budget.spend(self.rules.len() / 4);
        let ids = self.rules.iter().filter_map(|rule| match rule {
            Rule::Items(items) => items.at(index),
            _ => None,
        });
        Self::new(self.model, ids, budget)
    }

    /// Whether surely no value has both shapes.
    pub(super) fn excludes(&self, other: &Shape<'_>, budget: &mut Budget) -> bool {
        self.excludes_within(other, MAX_TAG_DEPTH, budget)
    }

    fn excludes_within(&self, other: &Shape<'_>, depth: usize, budget: &mut Budget) -> bool {
        let shared = self.types & other.types;
        if shared == Types::NONE {
            return true;
        }
        if let Some(values) = self.values(budget) {
            return !values.iter().any(|value| other.may_have(value, budget));
        }
        if let Some(values) = other.values(budget) {
            return !values.iter().any(|value| self.may_have(value, budget));
        }
        if shared != Types::OBJECT || depth == 0 {
            return false;
        }
        for name in self.required().flatten().chain(other.required().flatten()) {
            if !budget.spend(1) {
                break;
            }
            let (own, theirs) = (self.property(name, budget), other.property(name, budget));
            if own.excludes_within(&theirs, depth - 1, budget) {
                return true;
            }
        }
        false
    }
}
