//! The ways of events in a stored plan, to compare them between two programs.

use std::collections::{BTreeMap, BTreeSet};

use highwater_streams_plan::{Plan, Way, is_sink};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place<'a> {
    Topic(&'a str),
    /// A step with state, and one of its inputs.
    Step(&'a str, usize),
    /// A step without state: its kind, its stage and its index there.
    Stateless(&'a str, &'a str, usize),
}

impl<'a> Place<'a> {
    fn stateless_kind(self) -> Option<&'a str> {
        match self {
            Self::Stateless(kind, ..) => Some(kind),
            Self::Topic(_) | Self::Step(..) => None,
        }
    }
}

pub(crate) struct Routes<'a> {
    plan: &'a Plan,
    /// From each place to the next.
    links: Vec<(Place<'a>, Place<'a>)>,
}

impl<'a> Routes<'a> {
    /// `None` for a plan of 0.1.1, which does not say how its steps are connected.
    pub(crate) fn new(plan: &'a Plan) -> Option<Self> {
        let mut links = Vec::new();
        for stage in &plan.stages {
            let (mut inputs, mut outputs) = (stage.inputs.iter(), stage.outputs.iter());
            // For each step, the places that its results come from.
            let mut origins: Vec<Vec<Place<'_>>> = Vec::new();
            for (index, name) in stage.steps.iter().enumerate() {
                let (sources, state) = (stage.edges.get(index)?, plan.state.get(name));
                let has_state = state.is_some_and(|it| it.is_used && it.stage == stage.name);
                let mut own = Vec::new();
                if sources.is_empty() {
                    own.push(Place::Topic(&inputs.next()?.topic));
                }
                for (side, source) in sources.iter().enumerate() {
                    let kind = stage.kinds.get(index)?;
                    let to = match has_state {
                        _ if is_sink(kind) => Place::Topic(outputs.next()?),
                        true => Place::Step(name, side),
                        false => Place::Stateless(kind, &stage.name, index),
                    };
                    links.extend(origins.get(*source)?.iter().map(|from| (*from, to)));
                    own.push(to);
                }
                own.dedup();
                origins.push(own);
            }
        }
        Some(Self { plan, links })
    }

    /// Whether the stages that a moved topic of `old` leads to have a step with state or an output
    /// that `new` has too.
    pub(crate) fn leads_to_kept(old: &'a Plan, new: &'a Plan, topic: &'a str) -> bool {
        let (old, new) = (Self::by_stages(old), Self::by_stages(new));
        let reached = old.behind(Place::Topic(topic), |it| old.is_moved(it));
        let mut kept = new.links.iter().map(|(_, to)| to);
        kept.any(|it| reached.contains(it) && old.is_taker(*it))
    }

    /// Leads each input to all steps with state and outputs of its stage, which any plan can tell.
    fn by_stages(plan: &'a Plan) -> Self {
        let mut links = Vec::new();
        for stage in &plan.stages {
            let states = plan.state.iter();
            let states = states.filter(|(_, it)| it.is_used && it.stage == stage.name);
            let steps = states.map(|(name, _)| Place::Step(name, 0));
            for to in steps.chain(stage.outputs.iter().map(|it| Place::Topic(it))) {
                links.extend(stage.inputs.iter().map(|it| (Place::Topic(&it.topic), to)));
            }
        }
        Self { plan, links }
    }

    /// What `next` does otherwise with the events of a moved topic that both plans have. It counts
    /// if they go on to a step with state or an output of both, and do so in only one.
    pub(crate) fn change_behind(&self, next: &Self, topic: &'a str) -> Option<String> {
        let from = Place::Topic(topic);
        if self.leads_further(next, from) || next.leads_further(self, from) {
            return Some("leads its events to other steps or outputs".to_owned());
        }
        let (own, next) = (self.way(topic), next.way(topic));
        let kind = own.kind_that_crosses(&next)?;
        Some(format!("has a `{kind}` on the other side of that topic"))
    }

    /// The steps around a moved topic.
    pub(super) fn way(&self, topic: &'a str) -> Way {
        let count = |places: BTreeSet<Place<'a>>| {
            let mut kinds = BTreeMap::new();
            for kind in places.into_iter().filter_map(Place::stateless_kind) {
                *kinds.entry(kind.to_owned()).or_default() += 1;
            }
            kinds
        };
        let behind = self.behind(Place::Topic(topic), |_| true);
        let ends = behind.iter().filter_map(|end| {
            let name = match *end {
                Place::Step(step, side) => format!("{step}/{side}"),
                Place::Topic(output) if !self.is_moved(*end) => output.to_owned(),
                Place::Topic(_) | Place::Stateless(..) => return None,
            };
            Some((name, count(&behind & &self.leading_to(&[*end]))))
        });
        Way {
            before: count(self.leading_to(&[Place::Topic(topic)])),
            behind: ends.collect(),
        }
    }

    /// Whether `next` leads the old records for a step another way, or to further steps with state
    /// or outputs. Those behind a moved topic cannot tell old records from new ones.
    pub(crate) fn differ_around(&self, next: &Self, step: &'a str) -> bool {
        let way = self.before(step);
        let moved = way.iter().copied().filter(|it| self.is_moved(*it));
        let gains_taker = |from: Place<'a>| {
            let [own, nexts] = [self, next].map(|it| it.behind(from, |_| true));
            nexts.difference(&own).any(|it| next.is_taker(*it))
        };
        way != next.before(step) || moved.chain([Place::Step(step, 0)]).any(gains_taker)
    }

    /// The topics and the steps with state whose events reach a step.
    pub(crate) fn before(&self, step: &'a str) -> BTreeSet<Place<'a>> {
        let mut found = self.leading_to(&[0, 1].map(|side| Place::Step(step, side)));
        found.retain(|it| it.stateless_kind().is_none());
        found
    }

    /// Whether only this plan leads from a place to one that `other` has too.
    fn leads_further(&self, other: &Self, from: Place<'a>) -> bool {
        let (own, others) = (self.behind(from, |_| true), other.behind(from, |_| true));
        own.difference(&others)
            .any(|place| self.is_taker(*place) && other.links.iter().any(|(_, to)| to == place))
    }

    /// Whether only steps without state lie between two places.
    pub(super) fn has_link(&self, from: Place<'_>, to: Place<'_>) -> bool {
        let reached = self.behind(from, |it| it.stateless_kind().is_some());
        reached.contains(&to)
    }

    /// Whether a place that events reach is a step with state or an output.
    fn is_taker(&self, place: Place<'_>) -> bool {
        place.stateless_kind().is_none() && !self.is_moved(place)
    }

    fn is_moved(&self, place: Place<'_>) -> bool {
        let Place::Topic(topic) = place else {
            return false;
        };
        let input = self.plan.input(topic);
        input.is_some_and(|input| input.moved_format.is_some())
    }

    /// The places whose events reach one of `ends`.
    fn leading_to(&self, ends: &[Place<'a>]) -> BTreeSet<Place<'a>> {
        let reversed = self.links.iter().map(|(from, to)| (*to, *from));
        follow(&reversed, ends, |_| true)
    }

    /// The places that events reach from one, through those that `passes` lets them.
    fn behind(&self, from: Place<'a>, passes: impl Fn(Place<'a>) -> bool) -> BTreeSet<Place<'a>> {
        follow(&self.links.iter().copied(), &[from], passes)
    }
}

/// The places that links lead to from `starts`, and on from those that `passes` accepts.
fn follow<'a>(
    links: &(impl Iterator<Item = (Place<'a>, Place<'a>)> + Clone),
    starts: &[Place<'a>],
    passes: impl Fn(Place<'a>) -> bool,
) -> BTreeSet<Place<'a>> {
    let (mut pending, mut reached) = (starts.to_vec(), BTreeSet::new());
    while let Some(place) = pending.pop() {
        let next = links.clone().filter(|(from, _)| *from == place);
        let next = next.map(|(_, to)| to);
        pending.extend(next.filter(|to| reached.insert(*to) && passes(*to)));
    }
    reached
}
