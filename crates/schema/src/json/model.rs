//! A schema as a graph of rules, the same for all drafts.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Index;
use std::{fmt, iter, option, vec};

use super::decimal::Decimal;
use super::pattern::Pattern;
use super::types::Types;
use super::value::{Value, cut};
use crate::limits::MAX_DEPTH;

/// Schemas that are applied within one another. A level of a record takes several: a reference, a
/// choice, the schema itself.
pub(super) const MAX_RECURSION: usize = 6 * MAX_DEPTH;

/// The index of a node.
pub(super) type Id = usize;
/// The schema `true`.
pub(super) const ANY: Id = 0;
/// The schema `false`.
pub(super) const NOTHING: Id = 1;

/// Those of a property. Takes no memory unless a pattern matches.
pub(super) type Schemas = iter::Chain<option::IntoIter<Id>, vec::IntoIter<Id>>;

/// Every cycle in it leads into a part of the value, and without doing so no path is longer than
/// [`MAX_DEPTH`].
#[derive(Debug)]
pub(super) struct Model {
    pub(super) nodes: Vec<Node>,
    pub(super) root: Id,
    /// Its memory, with that of its patterns.
    pub(super) bytes: usize,
}

/// A value fits if it has one of the types and keeps all rules.
#[derive(Debug)]
pub(super) struct Node {
    /// Narrowed to what the rules leave possible.
    pub(super) types: Types,
    /// In an order that does not depend on that of the keywords.
    pub(super) rules: Vec<Rule>,
    pub(super) has_default: bool,
}

#[derive(Debug, PartialEq)]
pub(super) enum Rule {
    /// `enum` or `const`, sorted.
    Values(Vec<Value<'static>>),
    Bound(Bound),
    MultipleOf(Decimal<'static>),
    Size(Size),
    Pattern(Pattern),
    Required(BTreeSet<String>),
    Properties(Properties),
    PropertyNames(Id),
    /// An object that has this property fits that schema.
    Dependency(String, Id),
    Items(Items),
    Contains {
        schema: Id,
        min: usize,
        max: usize,
    },
    UniqueItems,
    /// A reference, or a part of `allOf`.
    Also(Id),
    AnyOf(Vec<Id>),
    OneOf(Vec<Id>),
    Not(Id),
    If {
        test: Id,
        then: Id,
        otherwise: Id,
    },
    /// For the items or the properties that no other rule of the node speaks of.
    Unevaluated(Types, Id),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Side {
    Min,
    Max,
}

#[derive(Debug, PartialEq)]
pub(super) struct Bound {
    pub(super) side: Side,
    pub(super) limit: Decimal<'static>,
    pub(super) is_exclusive: bool,
}

/// A limit on the characters of a string, the items of an array or the properties of an object.
#[derive(Debug, PartialEq)]
pub(super) struct Size {
    pub(super) of: Types,
    pub(super) side: Side,
    pub(super) limit: usize,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Properties {
    pub(super) named: BTreeMap<String, Id>,
    pub(super) patterns: Vec<(Pattern, Id)>,
    pub(super) rest: Option<Id>,
}

#[derive(Debug, PartialEq)]
pub(super) struct Items {
    pub(super) prefix: Vec<Id>,
    pub(super) rest: Option<Id>,
}

impl Index<Id> for Model {
    type Output = Node;
    fn index(&self, id: Id) -> &Node {
        &self.nodes[id]
    }
}

impl Node {
    pub(super) fn new(types: Types, rules: Vec<Rule>) -> Self {
        Self {
            types,
            rules,
            has_default: false,
        }
    }
}

impl Rule {
    /// The types that it says something about. Values of others keep it.
    pub(super) fn subject(&self) -> Types {
        match self {
            Self::Bound(_) | Self::MultipleOf(_) => Types::NUMBER,
            Self::Size(Size { of, .. }) | Self::Unevaluated(of, _) => *of,
            Self::Pattern(_) => Types::STRING,
            Self::Required(_) | Self::Properties(_) => Types::OBJECT,
            Self::PropertyNames(_) | Self::Dependency(..) => Types::OBJECT,
            Self::Items(_) | Self::Contains { .. } | Self::UniqueItems => Types::ARRAY,
            _ => Types::ALL,
        }
    }

    /// The schemas that it applies to the value itself.
    pub(super) fn schemas_in_place(&self) -> Vec<Id> {
        match self {
            Self::Also(id) | Self::Not(id) | Self::Dependency(_, id) => vec![*id],
            Self::AnyOf(ids) | Self::OneOf(ids) => ids.clone(),
            Self::If {
                test,
                then,
                otherwise,
            } => vec![*test, *then, *otherwise],
            _ => Vec::new(),
        }
    }
}

impl Side {
    /// Whether what compares so with a limit is inside it or on it.
    pub(super) fn admits(self, ordering: Ordering) -> bool {
        match self {
            Self::Min => ordering.is_ge(),
            Self::Max => ordering.is_le(),
        }
    }
}

impl Bound {
    pub(super) fn admits(&self, number: &Decimal<'_>) -> bool {
        let ordering = number.cmp(&self.limit);
        self.side.admits(ordering) && !(self.is_exclusive && ordering.is_eq())
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let relation = match (self.side, self.is_exclusive) {
            (Side::Min, false) => "at least",
            (Side::Min, true) => "more than",
            (Side::Max, false) => "at most",
            (Side::Max, true) => "less than",
        };
        write!(f, "{relation} {}", cut(&self.limit.to_string()))
    }
}

impl Size {
    pub(super) fn admits(&self, size: usize) -> bool {
        self.side.admits(size.cmp(&self.limit))
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let relation = if self.side == Side::Min {
            "least"
        } else {
            "most"
        };
        let (one, many) = match self.of {
            Types::STRING => ("character", "characters"),
            Types::ARRAY => ("item", "items"),
            _ => ("property", "properties"),
        };
        let unit = if self.limit == 1 { one } else { many };
        write!(f, "at {relation} {} {unit}", self.limit)
    }
}

impl Properties {
    /// The schemas for the property `name`. A pattern of which `finds` cannot tell gives [`ANY`].
    pub(super) fn schemas_for(
        &self,
        name: &str,
        mut finds: impl FnMut(&Pattern) -> Option<bool>,
    ) -> Schemas {
        let matching = self.patterns.iter().filter_map(|(pattern, id)| {
            finds(pattern).map_or(Some(ANY), |is_match| is_match.then_some(*id))
        });
        let matching: Vec<_> = matching.collect();
        let rest = self.rest.filter(|_| matching.is_empty());
        self.named
            .get(name)
            .copied()
            .or(rest)
            .into_iter()
            .chain(matching)
    }
}

impl Items {
    pub(super) fn at(&self, index: usize) -> Option<Id> {
        self.prefix.get(index).copied().or(self.rest)
    }
}
