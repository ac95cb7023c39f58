//! Whether a value fits a schema.

use std::mem;

use super::budget::Budget;
use super::model::{Id, MAX_RECURSION, Model, NOTHING, Properties, Rule, Schemas};
use super::pattern::{Matcher, Pattern};
use super::types::Types;
use super::value::{Member, Value, cut, quoted};
use crate::InvalidData;

/// Steps that a long division takes besides those for its digits.
const DIVISION_STEPS: usize = 8;
/// More values of an `enum` than a message has room for.
const MAX_SHOWN_VALUES: usize = 20;

enum Stop {
    /// Without a reason where nobody will read it.
    Mismatch(Option<Box<InvalidData>>),
    OverBudget,
}

type Outcome<T = ()> = Result<T, Stop>;

/// Refuses a value only if it is sure: what depends on a pattern that is not enforced passes.
pub(super) struct Validator<'a> {
    model: &'a Model,
    budget: &'a mut Budget,
    matcher: Matcher,
    depth: usize,
    is_quiet: bool,
    /// How often a pattern was met that is not enforced.
    guesses: usize,
}

impl<'a> Validator<'a> {
    pub(super) fn new(model: &'a Model, budget: &'a mut Budget) -> Self {
        let matcher = Matcher::default();
        Self {
            model,
            budget,
            matcher,
            depth: 0,
            is_quiet: false,
            guesses: 0,
        }
    }

    pub(super) fn validate(mut self, value: &Value<'_>) -> Result<(), InvalidData> {
        self.check(self.model.root, value)
            .map_err(|stop| match stop {
                Stop::Mismatch(Some(reason)) => *reason,
                _ => InvalidData::new(
                    "validating it takes too much work: simplify the schema's alternatives, \
                 references or patterns",
                ),
            })
    }

    /// Whether `value` fits the node, if that can be told.
    pub(super) fn decide(mut self, id: Id, value: &Value<'_>) -> Option<bool> {
        let fits = self.fits(id, value).ok()?;
        (!fits || self.guesses == 0).then_some(fits)
    }

    fn fits(&mut self, id: Id, value: &Value<'_>) -> Outcome<bool> {
        let was_quiet = mem::replace(&mut self.is_quiet, true);
        let outcome = self.check(id, value);
        self.is_quiet = was_quiet;
        match outcome {
            Err(Stop::OverBudget) => Err(Stop::OverBudget),
            outcome => Ok(outcome.is_ok()),
        }
    }

    fn check(&mut self, id: Id, value: &Value<'_>) -> Outcome {
        self.enter()?;
        let outcome = self.check_node(id, value);
        self.depth -= 1;
        outcome
    }

    fn check_node(&mut self, id: Id, value: &Value<'_>) -> Outcome {
        let (node, found) = (&self.model[id], Types::of(value));
        self.require(node.types.meets(found), || match node.types {
            Types::NONE => "the schema does not allow it".to_owned(),
            types => format!("expected {types}, found {found}"),
        })?;
        for rule in &node.rules {
            if !rule.subject().meets(found) {
                // Only dependencies come in any number.
                self.spend(matches!(rule, Rule::Dependency(..)).into())?;
                continue;
            }
            let guesses = self.guesses;
            match self.apply(id, rule, value) {
                Err(Stop::Mismatch(_)) if self.guesses > guesses && can_fail_by_fitting(rule) => {}
                outcome => outcome?,
            }
        }
        Ok(())
    }

    fn apply(&mut self, id: Id, rule: &Rule, value: &Value<'_>) -> Outcome {
        match rule {
            Rule::Also(other) => self.check(*other, value),
            Rule::Properties(properties) => self.properties(properties, value.members()),
            Rule::Items(items) => self.parts(value, |index| items.at(index)),
            Rule::PropertyNames(schema) => self.names(*schema, value.members()),
            Rule::Dependency(name, schema) => match self.has(value, name)? {
                true => self.check(*schema, value),
                false => Ok(()),
            },
            Rule::Contains { schema, min, max } => self.contains(*schema, *min, *max, value),
            Rule::AnyOf(branches) => self.choice(branches, false, value),
            Rule::OneOf(branches) => self.choice(branches, true, value),
            Rule::Not(other) => {
                let fits = self.fits(*other, value)?;
                self.require(!fits, || "it fits what \"not\" forbids".to_owned())
            }
            Rule::If {
                test,
                then,
                otherwise,
            } => {
                let branch = if self.fits(*test, value)? {
                    then
                } else {
                    otherwise
                };
                self.check(*branch, value)
            }
            Rule::Unevaluated(_, schema) => self.unevaluated(id, *schema, value),
            _ => self.assert(rule, value),
        }
    }

    /// The rules that have no schema in them.
    fn assert(&mut self, rule: &Rule, value: &Value<'_>) -> Outcome {
        let expected = |what: String| format!("expected {what}, found {}", value.shown());
        match (rule, value) {
            (Rule::Values(values), _) => {
                self.spend_on_bytes(value.weight() * comparisons(values.len()))?;
                self.require(values.binary_search(value).is_ok(), || {
                    let values: Vec<_> = values
                        .iter()
                        .take(MAX_SHOWN_VALUES)
                        .map(Value::shown)
                        .collect();
                    expected(cut(&values.join(" or ")))
                })
            }
            (Rule::Bound(bound), Value::Number(number)) => self
                .require(bound.admits(&number.decimal()), || {
                    expected(bound.to_string())
                }),
            (Rule::MultipleOf(divisor), Value::Number(number)) => {
                let number = number.decimal();
                self.spend(DIVISION_STEPS + number.digit_count())?;
                let problem = || expected(format!("a multiple of {divisor}"));
                self.require(number.is_multiple_of(divisor), problem)
            }
            (Rule::Size(size), _) => {
                let text = value.as_str().unwrap_or("");
                self.spend_on_bytes(text.len())?;
                let found = text.chars().count() + value.items().len() + value.members().len();
                self.require(size.admits(found), || {
                    format!("expected {size}, found {found}")
                })
            }
            (Rule::Pattern(pattern), Value::String(text)) => {
                let is_match = self.finds(pattern, text).unwrap_or(true);
                self.spend(1)?;
                let problem = || expected(format!("a match of {}", quoted(&pattern.source)));
                self.require(is_match, problem)
            }
            (Rule::Required(names), _) => names.iter().try_for_each(|name| {
                let has = self.has(value, name)?;
                let outcome = self.require(has, || "it is required, but missing".to_owned());
                outcome.map_err(|stop| stop.in_field(name))
            }),
            (Rule::UniqueItems, Value::Array(items)) => {
                self.spend_on_bytes(value.weight() * comparisons(items.len()))?;
                let twice = repeated(items);
                let problem = || format!("it has {} twice", twice.unwrap_or(value).shown());
                self.require(twice.is_none(), problem)
            }
            _ => Ok(()),
        }
    }

    fn properties(&mut self, properties: &Properties, members: &[Member<'_>]) -> Outcome {
        for Member { name, value, .. } in members {
            for id in self.schemas_for(properties, name)? {
                self.check(id, value).map_err(|stop| stop.in_field(name))?;
            }
        }
        Ok(())
    }

    fn schemas_for(&mut self, properties: &Properties, name: &str) -> Outcome<Schemas> {
        let schemas = properties.schemas_for(name, |pattern| self.finds(pattern, name));
        self.spend_on_name(name).map(|()| schemas)
    }

    /// Checks each item or property against the schema for its index, if there is one.
    fn parts(&mut self, value: &Value<'_>, schema: impl Fn(usize) -> Option<Id>) -> Outcome {
        self.spend_on_bytes(value.items().len() + value.members().len())?;
        for (index, item) in value.items().iter().enumerate() {
            if let Some(id) = schema(index) {
                self.check(id, item)
                    .map_err(|stop| stop.within(|why| why.in_item(index)))?;
            }
        }
        for (index, Member { name, value, .. }) in value.members().iter().enumerate() {
            if let Some(id) = schema(index) {
                self.check(id, value).map_err(|stop| stop.in_field(name))?;
            }
        }
        Ok(())
    }

    fn names(&mut self, schema: Id, members: &[Member<'_>]) -> Outcome {
        members.iter().try_for_each(|Member { name, .. }| {
            let fits = self.fits(schema, &Value::String(name.as_ref().into()))?;
            self.require(fits, || {
                format!("\"propertyNames\" forbids the key {}", quoted(name))
            })
        })
    }

    fn contains(&mut self, schema: Id, min: usize, max: usize, array: &Value<'_>) -> Outcome {
        let mut count = 0;
        for item in array.items() {
            count += usize::from(self.fits(schema, item)?);
        }
        self.require((min..=max).contains(&count), || {
            let (relation, limit) = if count < min {
                ("least", min)
            } else {
                ("most", max)
            };
            format!("{count} of its items fit \"contains\", but at {relation} {limit} must")
        })
    }

    fn choice(&mut self, branches: &[Id], is_exclusive: bool, value: &Value<'_>) -> Outcome {
        self.spend_on_bytes(size_of_val(branches))?;
        let (model, found) = (self.model, Types::of(value));
        let candidates = branches.iter().filter(|&&id| model[id].types.meets(found));
        // As for a value that may be null: the one branch can tell what is wrong.
        if candidates.clone().count() <= 1 {
            return self.check(candidates.copied().next().unwrap_or(NOTHING), value);
        }
        let mut count = 0;
        for &id in candidates {
            count += usize::from(self.fits(id, value)?);
            if count > usize::from(is_exclusive) {
                break;
            }
        }
        self.require(count == 1, || match count {
            0 => "it fits none of the schema's alternatives".to_owned(),
            _ => "it fits more than one alternative of \"oneOf\"".to_owned(),
        })
    }

    fn unevaluated(&mut self, id: Id, schema: Id, value: &Value<'_>) -> Outcome {
        let mut marks = vec![false; value.items().len() + value.members().len()];
        for rule in &self.model[id].rules {
            if !matches!(rule, Rule::Unevaluated(..)) {
                self.mark(rule, value, &mut marks)?;
            }
        }
        self.parts(value, |index| (!marks[index]).then_some(schema))
    }

    /// Marks the items or properties that `rule` speaks of, given that `value` keeps it.
    fn mark(&mut self, rule: &Rule, value: &Value<'_>, marks: &mut [bool]) -> Outcome {
        self.spend(1)?;
        self.spend_on_bytes(marks.len())?;
        let mut applied = Vec::new();
        match rule {
            _ if !rule.subject().meets(Types::of(value)) => {}
            Rule::Properties(properties) => {
                for (mark, member) in marks.iter_mut().zip(value.members()) {
                    *mark |= self.schemas_for(properties, &member.name)?.next().is_some();
                }
            }
            Rule::Items(items) => {
                (0..marks.len()).for_each(|index| marks[index] |= items.at(index).is_some());
            }
            Rule::Contains { schema, .. } => {
                for (mark, item) in marks.iter_mut().zip(value.items()) {
                    *mark |= self.fits(*schema, item)?;
                }
            }
            Rule::Unevaluated(..) => marks.fill(true),
            Rule::Also(id) => applied.push(*id),
            Rule::Dependency(name, id) => applied.extend(self.has(value, name)?.then_some(*id)),
            Rule::AnyOf(branches) | Rule::OneOf(branches) => {
                for &id in branches {
                    applied.extend(self.fits(id, value)?.then_some(id));
                }
            }
            Rule::If { test, then, .. } if self.fits(*test, value)? => applied.extend([test, then]),
            Rule::If { otherwise, .. } => applied.push(*otherwise),
            _ => {}
        }
        let model = self.model;
        self.enter()?;
        let mut rules = applied.into_iter().flat_map(|id| &model[id].rules);
        let outcome = rules.try_for_each(|rule| self.mark(rule, value, marks));
        self.depth -= 1;
        outcome
    }

    fn has(&mut self, object: &Value<'_>, name: &str) -> Outcome<bool> {
        self.spend_on_name(name)?;
        Ok(object.get(name).is_some())
    }

    fn finds(&mut self, pattern: &Pattern, text: &str) -> Option<bool> {
        let is_match = self.matcher.finds(pattern, text, self.budget);
        self.guesses += usize::from(is_match.is_none());
        is_match
    }

    fn require(&self, holds: bool, problem: impl FnOnce() -> String) -> Outcome {
        if holds {
            return Ok(());
        }
        let reason = || Box::new(InvalidData::new(problem()));
        Err(Stop::Mismatch((!self.is_quiet).then(reason)))
    }

    fn enter(&mut self) -> Outcome {
        if self.depth == MAX_RECURSION {
            self.budget.spend_all();
        }
        self.spend(1).map(|()| self.depth += 1)
    }

    fn spend(&mut self, steps: usize) -> Outcome {
        self.budget
            .spend(steps)
            .then_some(())
            .ok_or(Stop::OverBudget)
    }

    fn spend_on_bytes(&mut self, bytes: usize) -> Outcome {
        self.budget
            .spend_on_bytes(bytes)
            .then_some(())
            .ok_or(Stop::OverBudget)
    }

    fn spend_on_name(&mut self, name: &str) -> Outcome {
        self.spend(1).and(self.spend_on_bytes(name.len()))
    }
}

impl Stop {
    fn in_field(self, name: &str) -> Self {
        self.within(|reason| reason.in_field(&cut(name)))
    }

    fn within(self, place: impl FnOnce(InvalidData) -> InvalidData) -> Self {
        match self {
            Self::Mismatch(Some(reason)) => Self::Mismatch(Some(Box::new(place(*reason)))),
            other => other,
        }
    }
}

/// Whether a value may break `rule` because it was wrongly taken to fit a schema in it.
fn can_fail_by_fitting(rule: &Rule) -> bool {
    use Rule::{Contains, If, Not, OneOf, Unevaluated};
    matches!(
        rule,
        Not(_) | OneOf(_) | If { .. } | Contains { .. } | Unevaluated(..)
    )
}

/// How often a value is compared to find its place among so many.
fn comparisons(count: usize) -> usize {
    count.max(1).ilog2() as usize + 1
}

fn repeated<'v>(items: &'v [Value<'v>]) -> Option<&'v Value<'v>> {
    let mut sorted: Vec<_> = items.iter().collect();
    sorted.sort();
    sorted
        .windows(2)
        .find(|pair| pair[0] == pair[1])
        .map(|pair| pair[0])
}
