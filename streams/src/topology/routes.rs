//! The ways of events in a stored plan, to compare them between two programs.

use std::collections::BTreeSet;

use highwater_streams_plan::{Plan, is_sink};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place<'a> {
    Topic(&'a str),
    /// A step with state, and one of its inputs.
    Step(&'a str, usize),
}

pub(crate) struct Routes<'a> {
    plan: &'a Plan,
    /// From where to where, with only steps without state between.
    links: Vec<(Place<'a>, Place<'a>)>,
}

impl<'a> Routes<'a> {
    /// `None` for a plan of 0.1.1, which does not say how its steps are connected.
    pub(crate) fn new(plan: &'a Plan) -> Option<Self> {
        let mut links = Vec::new();
        for stage in &plan.stages {
            let (mut inputs, mut outputs) = (stage.inputs.iter(), stage.outputs.iter());
            // For each step, the nearest places that its results come from.
            let mut origins: Vec<Vec<Place<'_>>> = Vec::new();
            for (index, name) in stage.steps.iter().enumerate() {
                let (sources, state) = (stage.edges.get(index)?, plan.state.get(name));
                let has_state = state.is_some_and(|it| it.is_used && it.stage == stage.name);
                let mut own = Vec::new();
                if sources.is_empty() {
                    own.push(Place::Topic(&inputs.next()?.topic));
                }
                for (side, source) in sources.iter().enumerate() {
                    let from = origins.get(*source)?.iter().copied();
                    let to = match has_state {
                        _ if is_sink(stage.kinds.get(index)?) => Place::Topic(outputs.next()?),
                        true => Place::Step(name, side),
                        false => {
                            own.extend(from);
                            continue;
                        }
                    };
                    links.extend(from.map(|from| (from, to)));
                    own.push(to);
                }
                own.sort_unstable();
                own.dedup();
                origins.push(own);
            }
        }
        Some(Self { plan, links })
    }

    /// Whether the events of a moved topic go on to a step with state or an output that both plans
    /// have, and do so in only one of them.
    pub(crate) fn differ_behind(&self, other: &Self, topic: &'a str) -> bool {
        let topic = Place::Topic(topic);
        self.leads_further(other, topic) || other.leads_further(self, topic)
    }

    /// The places whose events reach a step.
    pub(crate) fn before(&self, step: &'a str) -> BTreeSet<Place<'a>> {
        let mut pending = Vec::from([0, 1].map(|side| Place::Step(step, side)));
        let mut found = BTreeSet::new();
        while let Some(place) = pending.pop() {
            let last = self.links.iter().filter(|(_, to)| *to == place);
            pending.extend(last.map(|(from, _)| *from).filter(|it| found.insert(*it)));
        }
        found
    }

    /// Whether only this plan leads from a place to one that `other` has too. An output behind a
    /// step with state gets the results of that step, so only the step counts.
    pub(crate) fn leads_further(&self, other: &Self, from: Place<'a>) -> bool {
        let (own, others) = (self.behind(from, |_| true), other.behind(from, |_| true));
        let direct = self.behind(from, |place| matches!(place, Place::Topic(_)));
        own.difference(&others).any(|place| {
            let counts = match place {
                Place::Topic(topic) => direct.contains(place) && !self.is_moved(topic),
                Place::Step(..) => true,
            };
            counts && other.links.iter().any(|(_, to)| to == place)
        })
    }

    pub(super) fn has_link(&self, from: Place<'_>, to: Place<'_>) -> bool {
        self.links.contains(&(from, to))
    }

    fn is_moved(&self, topic: &str) -> bool {
        let input = self.plan.input(topic);
        input.is_some_and(|input| input.moved_format.is_some())
    }

    /// The places that events reach from one, through those that `passes` lets them.
    fn behind(&self, from: Place<'a>, passes: impl Fn(Place<'a>) -> bool) -> BTreeSet<Place<'a>> {
        let (mut pending, mut reached) = (vec![from], BTreeSet::new());
        while let Some(place) = pending.pop() {
            let next = self.links.iter().filter(|(from, _)| *from == place);
            let next = next.map(|(_, to)| *to);
            pending.extend(next.filter(|to| reached.insert(*to) && passes(*to)));
        }
        reached
    }
}
