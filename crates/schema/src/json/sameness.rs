//! Whether parts of two schemas say the same, whatever their annotations and their definitions'
//! names. This makes unchanged parts compatible, even those too hard to reason about.

use std::collections::{HashMap, HashSet};
use std::ptr;

use super::budget::Budget;
use super::model::{Id, Model, Node, Rule};
use super::value::Value;

/// Pairs of nodes, one of each model.
type Pairs = Vec<(Id, Id)>;

/// The verdicts so far.
#[derive(Default)]
pub(super) struct Sameness(HashMap<[*const Node; 2], bool>);

impl Sameness {
    /// False also if the budget runs out.
    pub(super) fn of_nodes(
        &mut self,
        models: [&Model; 2],
        ids: (Id, Id),
        budget: &mut Budget,
    ) -> bool {
        let key = |(a, b): (Id, Id)| [&models[0][a], &models[1][b]].map(ptr::from_ref);
        // Each pair with the index of the one that led to it. Paths may be too long for the stack.
        let mut queue = vec![(ids, None)];
        let mut queued = HashSet::from([ids]);
        let mut index = 0;
        while let Some(&((a, b), _)) = queue.get(index) {
            let parts = match self.0.get(&key((a, b))) {
                Some(is_same) => is_same.then(Vec::new),
                None => node_parts(&models[0][a], &models[1][b], budget),
            };
            let Some(parts) = parts.filter(|parts| budget.spend(1 + parts.len() / 4)) else {
                let path = std::iter::successors(Some(index), |&index| queue[index].1);
                self.0
                    .extend(path.map(|index| (key(queue[index].0), false)));
                return false;
            };
            let new = parts.into_iter().filter(|pair| queued.insert(*pair));
            queue.extend(new.map(|pair| (pair, Some(index))));
            index += 1;
        }
        self.0
            .extend(queue.into_iter().map(|(pair, _)| (key(pair), true)));
        true
    }

    /// For rules that mean the same in any node, which `Unevaluated` does not.
    pub(super) fn of_rules(
        &mut self,
        models: [&Model; 2],
        rules: [&Rule; 2],
        budget: &mut Budget,
    ) -> bool {
        !matches!(rules[0], Rule::Unevaluated(..))
            && rule_parts(rules[0], rules[1], budget).is_some_and(|parts| {
                parts
                    .into_iter()
                    .all(|ids| self.of_nodes(models, ids, budget))
            })
    }
}

/// What must be the same for the nodes to be. None if they differ in themselves.
fn node_parts(a: &Node, b: &Node, budget: &mut Budget) -> Option<Pairs> {
    (a.types == b.types && a.rules.len() == b.rules.len()).then_some(())?;
    let mut parts = Vec::new();
    for (a, b) in a.rules.iter().zip(&b.rules) {
        parts.extend(rule_parts(a, b, budget)?);
    }
    Some(parts)
}

fn rule_parts(a: &Rule, b: &Rule, budget: &mut Budget) -> Option<Pairs> {
    (std::mem::discriminant(a) == std::mem::discriminant(b)).then_some(())?;
    budget.spend_on_bytes(weight(a) + weight(b)).then_some(())?;
    let is_alike = match (a, b) {
        (Rule::Properties(a), Rule::Properties(b)) => {
            let patterns = [a, b].map(|own| own.patterns.iter().map(|(pattern, _)| pattern));
            let [own, other] = patterns;
            a.named.keys().eq(b.named.keys())
                && own.eq(other)
                && a.rest.is_some() == b.rest.is_some()
        }
        (Rule::Items(a), Rule::Items(b)) => a.rest.is_some() == b.rest.is_some(),
        (Rule::Dependency(a, _), Rule::Dependency(b, _)) => a == b,
        (Rule::Unevaluated(a, _), Rule::Unevaluated(b, _)) => a == b,
        (
            Rule::Contains { min, max, .. },
            Rule::Contains {
                min: low,
                max: high,
                ..
            },
        ) => (min, max) == (low, high),
        _ => !schemas(a).is_empty() || a == b,
    };
    let (a, b) = is_alike.then(|| (schemas(a), schemas(b)))?;
    (a.len() == b.len()).then(|| a.into_iter().zip(b).collect())
}

fn schemas(rule: &Rule) -> Vec<Id> {
    match rule {
        Rule::Properties(own) => {
            let patterns = own.patterns.iter().map(|(_, id)| id);
            own.named
                .values()
                .chain(patterns)
                .chain(&own.rest)
                .copied()
                .collect()
        }
        Rule::Items(items) => items.prefix.iter().chain(&items.rest).copied().collect(),
        Rule::PropertyNames(schema) | Rule::Unevaluated(_, schema) => vec![*schema],
        Rule::Contains { schema, .. } => vec![*schema],
        _ => rule.schemas_in_place(),
    }
}

/// About the bytes that are read to compare it.
fn weight(rule: &Rule) -> usize {
    let text = |text: &String| size_of::<String>() + text.len();
    let own = match rule {
        Rule::Values(values) => values.iter().map(Value::weight).sum::<usize>() / 2,
        Rule::Bound(bound) => bound.limit.digit_count(),
        Rule::Pattern(pattern) => text(&pattern.source),
        Rule::Dependency(name, _) => text(name),
        Rule::Required(names) => names.iter().map(text).sum(),
        Rule::Properties(own) => {
            let sources = own.patterns.iter().map(|(pattern, _)| &pattern.source);
            own.named.keys().chain(sources).map(text).sum()
        }
        _ => 0,
    };
    own + size_of_val(&*schemas(rule))
}
