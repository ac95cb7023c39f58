//! The names that files declare, and what a name means where it is used.

use std::collections::{BTreeSet, HashMap};

use super::file::{MAX_NAME_BYTES, is_identifier, qualified, quoted};
use crate::limits::MAX_DEPTH;

/// Packages, messages, enums and extensions of a schema and its imports. Each holds its full name.
const MAX_SYMBOLS: usize = 50_000;
/// Parts of a full name. Each is a scope that a look-up may have to search.
const MAX_PARTS: usize = 2 * MAX_DEPTH;

/// The scope around all packages.
pub(super) const ROOT: usize = 0;

/// A tree of names. A scope is the index of a package or a message in it.
pub(super) struct Symbols(Vec<Symbol>);

pub(super) struct Symbol {
    pub name: String,
    pub meaning: Meaning,
    /// The index of the source that declares it.
    pub source: usize,
    parent: Option<usize>,
    children: HashMap<String, usize>,
}

/// With indexes into the types.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    Package,
    Message(usize),
    Enum(usize),
    Extension,
    Service,
}

impl Symbols {
    pub(super) fn new() -> Self {
        let (name, children) = (String::new(), HashMap::new());
        Self(vec![Symbol {
            name,
            meaning: Meaning::Package,
            source: 0,
            parent: None,
            children,
        }])
    }

    pub(super) fn get(&self, scope: usize) -> &Symbol {
        &self.0[scope]
    }

    /// The scope that `declare` made of `name`.
    pub(super) fn inner(&self, scope: usize, name: &str) -> usize {
        self.0[scope].children[name]
    }

    pub(super) fn declare(
        &mut self,
        scope: usize,
        part: &str,
        meaning: Meaning,
        source: usize,
    ) -> Result<usize, String> {
        let name = qualified(&self.0[scope].name, part);
        if let Some(&known) = self.0[scope].children.get(part) {
            return match (self.0[known].meaning, meaning) {
                (Meaning::Package, Meaning::Package) => Ok(known),
                _ => Err(format!("{name} is declared twice")),
            };
        }
        if !is_identifier(part) {
            return Err(format!("{} is not a name", quoted(part)));
        }
        if name.len() > MAX_NAME_BYTES || name.split('.').count() > MAX_PARTS {
            return Err(format!(
                "the name {} has more than {MAX_NAME_BYTES} bytes or {MAX_PARTS} parts",
                quoted(&name)
            ));
        }
        let (index, parent, children) = (self.0.len(), Some(scope), HashMap::new());
        if index > MAX_SYMBOLS {
            return Err(format!(
                "it has more than {MAX_SYMBOLS} types, with those of its imports"
            ));
        }
        self.0[scope].children.insert(part.to_owned(), index);
        self.0.push(Symbol {
            name,
            meaning,
            source,
            parent,
            children,
        });
        Ok(index)
    }

    /// Looks `name` up as `protoc` does: its first part from `scope` outwards, and the other parts
    /// only within what that found.
    pub(super) fn resolve(
        &self,
        scope: usize,
        name: &str,
        visible: &BTreeSet<usize>,
        is_wanted: impl Fn(Meaning) -> bool,
    ) -> Option<&Symbol> {
        let (scope, name) = name
            .strip_prefix('.')
            .map_or((scope, name), |full| (ROOT, full));
        let is_visible =
            |one: &Symbol| one.meaning == Meaning::Package || visible.contains(&one.source);
        let is_match = |one: &&Symbol| is_visible(one) && is_wanted(one.meaning);
        let child = |parent: &Symbol, part: &str| parent.children.get(part).map(|at| self.get(*at));
        let scopes = std::iter::successors(Some(self.get(scope)), |one| {
            one.parent.map(|at| self.get(at))
        });
        let Some((first, rest)) = name.split_once('.') else {
            return scopes.filter_map(|scope| child(scope, name)).find(is_match);
        };
        let mut starts = scopes.filter_map(|scope| child(scope, first));
        let start = starts.find(|one| is_visible(one) && one.meaning != Meaning::Extension)?;
        rest.split('.').try_fold(start, child).filter(is_match)
    }

    /// Whether a scope from `scope` outwards, other than the outermost, declares `part`.
    pub(super) fn is_shadowed(&self, scope: usize, part: &str) -> bool {
        let scopes = std::iter::successors(Some(scope), |scope| self.0[*scope].parent);
        let mut inner = scopes.filter(|scope| *scope != ROOT);
        inner.any(|scope| self.0[scope].children.contains_key(part))
    }
}
