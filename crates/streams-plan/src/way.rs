//! The steps around a moved topic, to compare them between two programs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Plan;

/// The number of steps without state, by kind. Such steps have no names.
type Kinds = BTreeMap<String, usize>;

/// What the events in a moved topic have passed, and what they have yet to pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Way {
    /// The steps that lead to the topic.
    pub before: Kinds,
    /// The steps that lead from it to each output, and to each `STEP/INPUT` of a step with state.
    pub behind: BTreeMap<String, Kinds>,
}

impl Way {
    /// The kind of a step that is before the topic on one way, and behind it on the other. An event
    /// would pass it twice, or never. It counts if one side has fewer of a kind and the other more.
    pub fn kind_that_crosses<'a>(&'a self, other: &'a Self) -> Option<&'a str> {
        let trend = |own: &Kinds, others: &Kinds, kind: &str| own.get(kind).cmp(&others.get(kind));
        let mut kinds = self.before.keys().chain(other.before.keys());
        let crossing = kinds.find(|kind| {
            let before = trend(&self.before, &other.before, kind);
            let mut ends = self.behind.iter();
            before.is_ne()
                && ends.any(|(end, own)| {
                    let others = other.behind.get(end);
                    others.is_some_and(|others| trend(own, others, kind) == before.reverse())
                })
        });
        crossing.map(String::as_str)
    }

    /// Whether an event that has come this way to a moved topic can go on from there in `plan`: no
    /// step has changed sides, and it still reaches each step with state and output that stays.
    pub fn goes_on_in(&self, plan: &Plan, topic: &str) -> bool {
        let stays = |end: &String| match end.split_once('/') {
            Some((step, _)) => plan.state.get(step).is_some_and(|state| state.is_used),
            None => plan.stages.iter().any(|stage| stage.outputs.contains(end)),
        };
        let mut ends = self.behind.keys().filter(|end| stays(end));
        let next = plan.input(topic).and_then(|input| input.way.as_ref());
        next.is_none_or(|next| {
            self.kind_that_crosses(next).is_none() && ends.all(|end| next.behind.contains_key(end))
        })
    }
}
