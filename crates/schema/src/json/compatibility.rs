//! Whether every value that a writer's schema allows fits a reader's.
//!
//! Each rule of the reader must follow from the [`Shape`] of the writer: because the writer has the
//! same rule, or a stricter one, or so few values that all can be validated. If that fails, each
//! branch of the writer's `anyOf` or `oneOf` is tried on its own. What is not shown is a problem.
//!
//! Two things pass as they do in Confluent's registry, though a validator may refuse such a record:
//! - The reader requires a property for which it has a `default`.
//! - A value fits one branch of the reader's `oneOf`, and perhaps another too.

mod objects;
mod rules;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::{mem, ptr};

use super::budget::Budget;
use super::model::{Id, MAX_RECURSION, Model, Node, Rule};
use super::sameness::Sameness;
use super::shape::Shape;
use super::types::Types;
use super::validate::Validator;
use super::value::{Value, cut};
use crate::InvalidData;
use crate::limits::MAX_PROBLEMS;

/// A node of the reader's schema.
#[derive(Clone, Copy)]
struct Reader<'a> {
    model: &'a Model,
    id: Id,
}

/// That a node reads all values of a shape.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Claim {
    reader: *const Node,
    writer: (BTreeSet<Id>, Types),
    is_strict: bool,
}

/// Its methods say true for what they have shown. Once the budget is spent they show nothing more.
pub(super) struct Check {
    budget: Budget,
    sameness: Sameness,
    /// Claims that hold, if those do that are still being examined. This ends recursion.
    assumed: HashSet<Claim>,
    /// The same in order, so that a claim that fails takes back those made since.
    trail: Vec<Claim>,
    /// Claims that failed, and whether the reason was reported.
    failed: HashMap<Claim, bool>,
    /// The branch of each of the reader's choices that last fitted. Most keep their order.
    last_branches: HashMap<*const Id, usize>,
    depth: usize,
    /// Without the two exceptions.
    is_strict: bool,
    /// While trying one way of several, whose failure is no problem yet.
    is_quiet: bool,
    path: Vec<String>,
    problems: Vec<String>,
}

impl<'a> Reader<'a> {
    fn node(self) -> &'a Node {
        &self.model[self.id]
    }

    fn at(self, id: Id) -> Self {
        Self { id, ..self }
    }
}

impl Default for Check {
    fn default() -> Self {
        Self {
            budget: Budget::for_check(),
            sameness: Sameness::default(),
            assumed: HashSet::new(),
            trail: Vec::new(),
            failed: HashMap::new(),
            last_branches: HashMap::new(),
            depth: 0,
            is_strict: false,
            is_quiet: false,
            path: Vec::new(),
            problems: Vec::new(),
        }
    }
}

impl Check {
    #[cfg(test)]
    pub(super) fn strict() -> Self {
        Self {
            is_strict: true,
            ..Self::default()
        }
    }

    pub(super) fn problems(mut self, reader: &Model, writer: &Model) -> Vec<String> {
        let writer = Shape::new(writer, [writer.root], &mut self.budget);
        let reads = self.reads(
            Reader {
                model: reader,
                id: reader.root,
            },
            &writer,
        );
        if !reads && self.problems.is_empty() {
            let problem = "the reader's and the writer's schema are too complex to compare: \
                           change less at once, or simplify their alternatives and references";
            self.problems.push(problem.to_owned());
        }
        self.problems
    }

    /// For an item or a property, which `name` stands for in messages.
    fn reads_part(&mut self, name: &str, reader: Reader<'_>, writer: &Shape<'_>) -> bool {
        self.path.push(cut(name));
        let reads = self.reads(reader, writer);
        self.path.pop();
        reads
    }

    /// For a value of which nothing is known but the nodes of its shape.
    fn reads(&mut self, reader: Reader<'_>, writer: &Shape<'_>) -> bool {
        let claim = Claim {
            reader: ptr::from_ref(reader.node()),
            writer: (writer.nodes.clone(), writer.types),
            is_strict: self.is_strict,
        };
        if self.assumed.contains(&claim) {
            return true;
        }
        if self
            .failed
            .get(&claim)
            .is_some_and(|&is_reported| is_reported || self.is_quiet)
        {
            return false;
        }
        let before = self.trail.len();
        self.assumed.insert(claim.clone());
        self.trail.push(claim.clone());
        let reads = self.reads_each_branch(reader, writer);
        if !reads {
            for claim in self.trail.drain(before..) {
                self.assumed.remove(&claim);
            }
            self.failed.insert(claim, !self.is_quiet);
        }
        reads
    }

    fn reads_each_branch(&mut self, reader: Reader<'_>, writer: &Shape<'_>) -> bool {
        let Some((branches, rest)) = writer.next_choice() else {
            return self.fits(reader, writer);
        };
        self.nested(|this| {
            this.quietly(|this| this.fits(reader, writer))
                || branches.iter().all(|&branch| {
                    let writer = rest.and([branch], &mut this.budget);
                    this.reads_each_branch(reader, &writer)
                })
        })
    }

    /// Without looking into the writer's choices.
    fn fits(&mut self, reader: Reader<'_>, writer: &Shape<'_>) -> bool {
        if !self.budget.spend(1 + writer.size() / 4) {
            return false;
        }
        let models = [reader.model, writer.model];
        let is_same = |&id: &Id| {
            self.sameness
                .of_nodes(models, (reader.id, id), &mut self.budget)
        };
        if writer.is_empty() || writer.nodes.iter().any(is_same) {
            return true;
        }
        if let Some(values) = writer.values(&mut self.budget) {
            return self.all(values, |this, value| this.takes(reader, value));
        }
        let node = reader.node();
        if !writer.types.is_within(node.types) {
            return self.refuse_types(writer.types - node.types, node.types);
        }
        let keeps = |this: &mut Self, rule| this.keeps(reader, rule, writer);
        self.nested(|this| this.all(&node.rules, keeps))
    }

    fn takes(&mut self, reader: Reader<'_>, value: &Value<'_>) -> bool {
        let verdict = Validator::new(reader.model, &mut self.budget).decide(reader.id, value);
        verdict == Some(true)
            || self.refuse(|| {
                let verb = if verdict.is_some() { "does" } else { "might" };
                format!(
                    "the writer allows {}, and the reader {verb} not",
                    value.shown()
                )
            })
    }

    fn keeps(&mut self, reader: Reader<'_>, rule: &Rule, writer: &Shape<'_>) -> bool {
        let models = [reader.model, writer.model];
        let is_affordable = self.budget.spend(1 + writer.size() / 4);
        let is_same = |own: &&Rule| {
            self.sameness
                .of_rules(models, [rule, own], &mut self.budget)
        };
        !rule.subject().meets(writer.types)
            || is_affordable
                && (writer.rules.iter().any(is_same) || self.follows(reader, rule, writer))
    }

    /// Goes on after a failure only to report more.
    fn all<T>(
        &mut self,
        cases: impl IntoIterator<Item = T>,
        mut holds: impl FnMut(&mut Self, T) -> bool,
    ) -> bool {
        let mut all_hold = true;
        for case in cases {
            all_hold &= holds(self, case);
            let is_done = self.is_quiet || self.problems.len() == MAX_PROBLEMS;
            if !self.budget.spend(1) || !all_hold && is_done {
                return false;
            }
        }
        all_hold
    }

    fn nested(&mut self, show: impl FnOnce(&mut Self) -> bool) -> bool {
        if self.depth == MAX_RECURSION / 2 {
            self.budget.spend_all();
        }
        self.depth += 1;
        let is_shown = self.budget.spend(1) && show(self);
        self.depth -= 1;
        is_shown
    }

    fn quietly(&mut self, show: impl FnOnce(&mut Self) -> bool) -> bool {
        let was_quiet = mem::replace(&mut self.is_quiet, true);
        let is_shown = show(self);
        self.is_quiet = was_quiet;
        is_shown
    }

    fn refuse_types(&mut self, written: Types, read: Types) -> bool {
        self.refuse(|| format!("the writer allows {written}, but the reader takes {read}"))
    }

    /// Notes a problem at the current place. Always false.
    fn refuse(&mut self, problem: impl FnOnce() -> String) -> bool {
        if !self.is_quiet && !self.budget.is_spent() && self.problems.len() < MAX_PROBLEMS {
            let problem = InvalidData::new(problem());
            let problem = self
                .path
                .iter()
                .rfold(problem, |inner, name| inner.in_field(name));
            let problem = problem.to_string();
            if !self.problems.contains(&problem) {
                self.problems.push(problem);
            }
        }
        false
    }
}
