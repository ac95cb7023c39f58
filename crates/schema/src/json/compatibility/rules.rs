//! When a rule of the reader follows from other rules of the writer.

use std::mem;

use super::{Check, Reader};
use crate::json::decimal::Decimal;
use crate::json::model::{Bound, Id, Items, Rule, Side};
use crate::json::shape::Shape;
use crate::json::types::Types;
use crate::json::value::quoted;

impl Check {
    pub(super) fn follows(&mut self, reader: Reader<'_>, rule: &Rule, writer: &Shape<'_>) -> bool {
        match rule {
            Rule::Also(id) => self.fits(reader.at(*id), writer),
            Rule::AnyOf(branches) => self.choice(reader, branches, false, writer),
            Rule::OneOf(branches) => {
                // Branches that the writer lets overlap get no benefit of the doubt.
                let has = |is_kind: fn(&&Rule) -> bool| writer.rules.iter().any(is_kind);
                let may_overlap = has(|own| matches!(own, Rule::AnyOf(_)))
                    && !has(|own| matches!(own, Rule::OneOf(_)));
                self.choice(reader, branches, self.is_strict || may_overlap, writer)
            }
            Rule::Required(names) => self.required(reader, names, writer),
            Rule::Properties(properties) => self.properties(reader, properties, writer),
            Rule::PropertyNames(id) => self.names(reader.at(*id), writer),
            Rule::Dependency(name, id) => self.dependency(name, reader.at(*id), writer),
            Rule::Items(items) => self.items(reader, items, writer),
            _ => {
                self.quietly(|this| this.is_implied(reader, rule, writer))
                    || self.refuse(|| problem(rule))
            }
        }
    }

    /// For the rules that fail as a whole.
    fn is_implied(&mut self, reader: Reader<'_>, rule: &Rule, writer: &Shape<'_>) -> bool {
        let is_integer = !writer.types.meets(Types::FRACTION);
        let mut own = writer.rules.iter();
        match *rule {
            Rule::Bound(ref bound) => {
                own.any(|own| matches!(own, Rule::Bound(own) if is_within(own, bound, is_integer)))
            }
            Rule::MultipleOf(ref divisor) => {
                is_integer && Decimal::new("1").is_multiple_of(divisor)
                    || own
                        .any(|own| matches!(own, Rule::MultipleOf(n) if n.is_multiple_of(divisor)))
            }
            Rule::Size(ref size) => size.admits(writer.size_limit(size.of, size.side)),
            Rule::UniqueItems => writer.size_limit(Types::ARRAY, Side::Max) <= 1,
            Rule::Contains { schema, min, max } => {
                self.contains(reader.at(schema), min, max, writer)
            }
            Rule::Not(id) => self.not(reader.at(id), writer),
            Rule::If {
                test,
                then,
                otherwise,
            } => self.condition(reader.at(test), [then, otherwise], writer),
            Rule::Unevaluated(_, id) => {
                let anything = Shape::new(writer.model, [], &mut self.budget);
                self.reads(reader.at(id), &anything)
            }
            _ => false,
        }
    }

    /// Each type of the writer may go to another branch.
    fn choice(
        &mut self,
        reader: Reader<'_>,
        branches: &[Id],
        is_exclusive: bool,
        writer: &Shape<'_>,
    ) -> bool {
        self.all(writer.types.each(), |this, one| {
            let writer = writer.clone().only(one);
            this.budget.spend(writer.size() / 4);
            let Some(index) = this.find_branch(reader, branches, &writer) else {
                return this.explain_choice(reader, branches, &writer);
            };
            let mut others = branches
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != index);
            !is_exclusive
                || others.all(|(_, &id)| this.excludes(reader.at(id), &writer))
                || this.refuse(|| {
                    format!(
                        "the writer allows {one} that might fit two alternatives of the reader's \
                         \"oneOf\": use \"anyOf\""
                    )
                })
        })
    }

    fn find_branch(
        &mut self,
        reader: Reader<'_>,
        branches: &[Id],
        writer: &Shape<'_>,
    ) -> Option<usize> {
        let last = self
            .last_branches
            .get(&branches.as_ptr())
            .copied()
            .unwrap_or(0);
        self.budget
            .spend_on_bytes(size_of_val(branches))
            .then_some(())?;
        let index = (last..branches.len()).chain(0..last).find(|&index| {
            let branch = reader.at(branches[index]);
            branch.node().types.meets(writer.types)
                && self.quietly(|this| this.fits(branch, writer))
        })?;
        self.last_branches.insert(branches.as_ptr(), index);
        Some(index)
    }

    /// Reports the problems of the branch that was meant, if only one can be. Always false.
    fn explain_choice(&mut self, reader: Reader<'_>, branches: &[Id], writer: &Shape<'_>) -> bool {
        if self.is_quiet {
            return false;
        }
        let mut meant: Vec<_> = branches.iter().map(|&id| reader.at(id)).collect();
        meant.retain(|branch| branch.node().types.meets(writer.types));
        if meant.len() > 1 {
            meant.retain(|&branch| !self.excludes(branch, writer));
        }
        if let [branch] = meant[..]
            && !self.fits(branch, writer)
        {
            return false;
        }
        let types = writer.types;
        self.refuse(|| format!("the writer allows {types} that no alternative of the reader takes"))
    }

    fn items(&mut self, reader: Reader<'_>, items: &Items, writer: &Shape<'_>) -> bool {
        let prefixes = writer.rules.iter().map(|rule| match rule {
            Rule::Items(own) => own.prefix.len(),
            _ => 0,
        });
        // This index stands for all from it on.
        let rest = prefixes.fold(items.prefix.len(), usize::max);
        let count = writer.size_limit(Types::ARRAY, Side::Max).min(rest + 1);
        self.all(0..count, |this, index| {
            let name = if index == rest {
                "[*]".to_owned()
            } else {
                format!("[{index}]")
            };
            let item = writer.item(index, &mut this.budget);
            items
                .at(index)
                .is_none_or(|id| this.reads_part(&name, reader.at(id), &item))
        })
    }

    fn contains(&mut self, item: Reader<'_>, min: usize, max: usize, writer: &Shape<'_>) -> bool {
        let mut has_enough = min == 0;
        let mut has_few = writer.size_limit(Types::ARRAY, Side::Max) <= max;
        for rule in &writer.rules {
            if let Rule::Contains {
                schema,
                min: low,
                max: high,
            } = **rule
            {
                let own = Shape::new(writer.model, [schema], &mut self.budget);
                has_enough |= low >= min && self.reads(item, &own);
                has_few |= high <= max && self.is_within(item, writer, schema);
            }
        }
        has_enough && has_few
    }

    fn not(&mut self, forbidden: Reader<'_>, writer: &Shape<'_>) -> bool {
        self.excludes(forbidden, writer)
            || (writer.rules.iter())
                .any(|own| matches!(own, Rule::Not(id) if self.is_within(forbidden, writer, *id)))
    }

    /// Where the writer has the same test, its branches add to what is known in the reader's.
    fn condition(&mut self, test: Reader<'_>, branches: [Id; 2], writer: &Shape<'_>) -> bool {
        let models = [test.model, writer.model];
        let own = writer.rules.iter().find_map(|rule| match **rule {
            Rule::If {
                test: own,
                then,
                otherwise,
            } => {
                let is_same = self
                    .sameness
                    .of_nodes(models, (test.id, own), &mut self.budget);
                is_same.then(|| [vec![own, then], vec![otherwise]])
            }
            _ => None,
        });
        let [passed, failed] = own
            .unwrap_or_default()
            .map(|ids| writer.and(ids, &mut self.budget));
        let [then, otherwise] = branches.map(|id| test.at(id));
        (self.excludes(test, writer) || self.reads_each_branch(then, &passed))
            && (self.reads_each_branch(otherwise, &failed) || self.fits(test, writer))
    }

    fn excludes(&mut self, reader: Reader<'_>, writer: &Shape<'_>) -> bool {
        let shape = Shape::new(reader.model, [reader.id], &mut self.budget);
        !self.budget.is_spent() && shape.excludes(writer, &mut self.budget)
    }

    /// With the roles swapped: whether all values of `reader` fit the node `id` of the writer.
    fn is_within(&mut self, reader: Reader<'_>, writer: &Shape<'_>, id: Id) -> bool {
        let shape = Shape::new(reader.model, [reader.id], &mut self.budget);
        let was_strict = mem::replace(&mut self.is_strict, true);
        let is_within = self.reads_each_branch(
            Reader {
                model: writer.model,
                id,
            },
            &shape,
        );
        self.is_strict = was_strict;
        is_within
    }
}

/// Whether all numbers that `inner` admits, or all such integers, are admitted by `outer`.
fn is_within(inner: &Bound, outer: &Bound, is_integer: bool) -> bool {
    let step = if inner.side == Side::Min { 1 } else { -1 };
    let next = || {
        inner
            .limit
            .to_integer()
            .map(|limit| (limit + step).to_string())
    };
    let admits_next = || next().is_some_and(|next| outer.admits(&Decimal::new(&next)));
    inner.side == outer.side
        && (outer.admits(&inner.limit)
            || inner.is_exclusive && (inner.limit == outer.limit || is_integer && admits_next()))
}

fn problem(rule: &Rule) -> String {
    let demand = match rule {
        Rule::Values(_) => "one of the values that it lists".to_owned(),
        Rule::Bound(bound) => bound.to_string(),
        Rule::MultipleOf(divisor) => format!("a multiple of {divisor}"),
        Rule::Size(size) => size.to_string(),
        Rule::Pattern(pattern) => format!("a match of {}", quoted(&pattern.source)),
        Rule::UniqueItems => "unique items".to_owned(),
        _ => {
            let keyword = match rule {
                Rule::Contains { .. } => "contains",
                Rule::Not(_) => "not",
                Rule::If { .. } => "if",
                Rule::Unevaluated(Types::ARRAY, _) => "unevaluatedItems",
                _ => "unevaluatedProperties",
            };
            return format!("the reader's {keyword:?} might refuse what the writer allows");
        }
    };
    format!("the reader requires {demand}, and the writer does not")
}
