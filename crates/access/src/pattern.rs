//! Sets of resource names.

use std::collections::BTreeSet;
use std::fmt;

use crate::error::{Error, check_name};

/// The literal name that stands for all names.
pub(crate) const WILDCARD: &str = "*";

/// One name, all names with a prefix, or all names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern {
    /// The name or prefix. The name `*` stands for all names.
    pub name: String,
    /// Whether `name` is a prefix.
    pub is_prefix: bool,
}

impl Pattern {
    /// Exactly this name, or all names for `*`.
    pub fn literal(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            is_prefix: false,
        }
    }

    /// Reads a pattern as people write it: `orders`, `orders-*` or `*`.
    pub fn glob(text: &str) -> Self {
        match text.strip_suffix(WILDCARD) {
            None | Some("") => Self::literal(text),
            Some(prefix) => Self {
                name: prefix.to_owned(),
                is_prefix: true,
            },
        }
    }

    /// Whether it stands for all names.
    pub fn is_wildcard(&self) -> bool {
        !self.is_prefix && self.name == WILDCARD
    }

    /// Whether `name` is one of its names.
    pub fn matches(&self, name: &str) -> bool {
        match self.is_prefix {
            true => name.starts_with(&self.name),
            false => self.name == name || self.name == WILDCARD,
        }
    }

    /// Whether it matches every name that `other` matches.
    fn covers(&self, other: &Self) -> bool {
        self.matches(&other.name) && (self.is_prefix || self.is_wildcard() || !other.is_prefix)
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.is_prefix && self.name == WILDCARD {
            return Err(Error::invalid(
                "the prefix `*` only matches names that begin with a star: use the literal \
                 name `*` for all names",
            ));
        }
        check_name("the name of a resource", &self.name)
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        f.write_str(if self.is_prefix { WILDCARD } else { "" })
    }
}

/// The names on which a login may perform one operation, including names that do not exist yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// Patterns of the allow rules.
    pub allowed: BTreeSet<Pattern>,
    /// Patterns of the deny rules.
    pub denied: BTreeSet<Pattern>,
}

impl Scope {
    /// Whether `name` is allowed and not denied.
    pub fn contains(&self, name: &str) -> bool {
        let matches = |pattern: &Pattern| pattern.matches(name);
        self.allowed.iter().any(matches) && !self.denied.iter().any(matches)
    }

    /// Whether each allowed pattern is denied as a whole.
    pub fn is_empty(&self) -> bool {
        let is_denied = |allowed| self.denied.iter().any(|denied| denied.covers(allowed));
        self.allowed.iter().all(is_denied)
    }
}
