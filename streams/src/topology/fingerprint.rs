//! Tells whether two stored plans have the same topology, and where the events of a repartition
//! topic go.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use highwater_streams_plan::{Plan, Stage, StepState, is_sink};

use super::Graph;

/// What instances must agree on to run side by side.
///
/// Stateless operators count only behind a repartition topic. So an event that one instance writes
/// to such a topic means the same to each instance that may read it.
#[derive(PartialEq, Eq)]
pub(crate) struct Fingerprint<'a> {
    stages: BTreeMap<&'a str, StageTopics<'a>>,
    operators: BTreeMap<&'a str, &'a StepState>,
    /// By repartition topic, its [`Route::receivers`] and [`Route::stateless_after`].
    routes: BTreeMap<&'a str, (BTreeSet<Receiver<'a>>, Vec<&'a str>)>,
    /// By operator in which events wait for the frontier, the receivers of its results.
    waiting_routes: BTreeMap<&'a str, BTreeSet<Receiver<'a>>>,
}

#[derive(PartialEq, Eq)]
struct StageTopics<'a> {
    /// By name, the number of partitions, and the format if it is a repartition topic.
    inputs: BTreeMap<&'a str, (u32, Option<u32>)>,
    outputs: BTreeSet<&'a str>,
}

impl<'a> Fingerprint<'a> {
    pub(crate) fn of(plan: &'a Plan) -> Self {
        let mut fingerprint = Self {
            stages: BTreeMap::new(),
            operators: BTreeMap::new(),
            routes: BTreeMap::new(),
            waiting_routes: BTreeMap::new(),
        };
        let flow = Flow::of(plan);
        for (name, state) in plan.state.iter().filter(|(_, state)| state.is_used) {
            fingerprint.operators.insert(name, state);
            if state.waits_for_frontier
                && let Some(route) = flow.route_after(name)
            {
                fingerprint.waiting_routes.insert(name, route.receivers);
            }
        }
        for stage in &plan.stages {
            let mut inputs = BTreeMap::new();
            for input in &stage.inputs {
                inputs.insert(&*input.topic, (input.partitions, input.moved_format));
                if input.moved_format.is_some()
                    && let Some(route) = flow.route_through(&input.topic)
                {
                    let behind = (route.receivers, route.stateless_after);
                    fingerprint.routes.insert(&input.topic, behind);
                }
            }
            for (topic, partitions) in &stage.retries {
                inputs.insert(topic, (*partitions, None));
            }
            let outputs = stage.outputs.iter().map(String::as_str).collect();
            let topics = StageTopics { inputs, outputs };
            fingerprint.stages.insert(&stage.name, topics);
        }
        fingerprint
    }
}

impl Graph {
    /// See [`Plan::program`]. Only instances of one build need to get the same value.
    pub(crate) fn program_hash(&self) -> String {
        let mut hasher = DefaultHasher::new();
        for node in &self.nodes {
            (&node.name, &node.definition, node.scatters_keys).hash(&mut hasher);
            let topic = node.reading().map(|it| &it.topic).or(node.target.as_ref());
            topic.map(|topic| &topic.name).hash(&mut hasher);
            for edge in &node.inputs {
                let format = edge.mover.as_ref().map(|mover| mover.format);
                (edge.from.node, edge.from.output, format).hash(&mut hasher);
            }
        }
        format!("{:016x}", hasher.finish())
    }
}

/// Something that keeps an event, so that the event must reach it exactly once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Receiver<'a> {
    /// A stateful operator, and one of its inputs.
    Operator(&'a str, usize),
    Output(&'a str),
}

impl Receiver<'_> {
    fn is_in(self, plan: &Plan) -> bool {
        match self {
            Self::Operator(name, _) => plan.state.get(name).is_some_and(|state| state.is_used),
            Self::Output(topic) => {
                let mut outputs = plan.stages.iter().flat_map(|stage| &stage.outputs);
                outputs.any(|output| output == topic)
            }
        }
    }
}

/// What the events in a repartition topic have passed, and what they have yet to pass.
pub(crate) struct Route<'a> {
    plan: &'a Plan,
    receivers: BTreeSet<Receiver<'a>>,
    /// The kinds of stateless operators, sorted. Those operators have no names to compare.
    stateless_before: Vec<&'a str>,
    stateless_after: Vec<&'a str>,
}

/// How the operators of a stored plan connect.
pub(crate) struct Flow<'a> {
    plan: &'a Plan,
    /// Empty if the plan does not store how its operators connect. It then has no routes.
    operators: Vec<Operator<'a>>,
}

impl<'a> Flow<'a> {
    pub(crate) fn of(plan: &'a Plan) -> Self {
        Self {
            plan,
            operators: operators(plan).unwrap_or_default(),
        }
    }

    /// The route of the events in a repartition topic. `None` if the plan does not read the topic.
    pub(crate) fn route_through(&self, topic: &str) -> Option<Route<'a>> {
        let operators = &self.operators;
        let source = operators.iter().position(|it| it.reads == Some(topic))?;
        let after = reachable(operators, source, |from, to| (from, to));
        let before = reachable(operators, source, |from, to| (to, from));
        let stateless = |indexes: &BTreeSet<usize>| {
            let all = indexes.iter().map(|index| &operators[*index]);
            let all = all.filter(|it| !it.is_stateful && it.reads.is_none() && !is_sink(it.kind));
            let mut kinds: Vec<_> = all.map(|operator| operator.kind).collect();
            kinds.sort_unstable();
            kinds
        };
        Some(Route {
            plan: self.plan,
            receivers: receivers(operators, &after),
            stateless_before: stateless(&before),
            stateless_after: stateless(&after),
        })
    }

    /// The route of the events that wait in a stateful operator. It has only their receivers.
    pub(crate) fn route_after(&self, operator: &str) -> Option<Route<'a>> {
        let mut all = self.operators.iter();
        let start = all.position(|it| it.is_stateful && it.name == operator)?;
        let after = reachable(&self.operators, start, |from, to| (from, to));
        Some(Route {
            plan: self.plan,
            receivers: receivers(&self.operators, &after),
            stateless_before: Vec::new(),
            stateless_after: Vec::new(),
        })
    }
}

impl Route<'_> {
    /// Whether the events reach anything that `later` has too.
    pub(crate) fn feeds(&self, later: &Plan) -> bool {
        self.receivers.iter().any(|receiver| receiver.is_in(later))
    }

    /// What could go wrong if events that have come by this route went on by `next`.
    pub(crate) fn conflict_with(&self, next: &Self) -> Option<String> {
        let mut changed = self.receivers.symmetric_difference(&next.receivers);
        if let Some(receiver) = changed.find(|it| it.is_in(self.plan) && it.is_in(next.plan)) {
            let (Receiver::Operator(name, _) | Receiver::Output(name)) = receiver;
            return Some(format!("would let `{name}` miss them or get them twice"));
        }
        let count = |kinds: &[&str], kind: &str| kinds.iter().filter(|it| **it == kind).count();
        let mut kinds = self.stateless_before.iter().chain(&next.stateless_before);
        let kind = kinds.find(|kind| {
            let before = count(&self.stateless_before, kind);
            let after = count(&self.stateless_after, kind);
            let before = before.cmp(&count(&next.stateless_before, kind));
            before.is_ne() && before.reverse() == after.cmp(&count(&next.stateless_after, kind))
        })?;
        Some(format!("has a `{kind}` on the other side of that topic"))
    }
}

/// What keeps the events that pass these operators.
fn receivers<'a>(operators: &[Operator<'a>], passed: &BTreeSet<usize>) -> BTreeSet<Receiver<'a>> {
    let mut receivers = BTreeSet::new();
    for operator in passed.iter().map(|index| &operators[*index]) {
        receivers.extend(operator.output.map(Receiver::Output));
        for (side, from) in operator.sources.iter().enumerate() {
            if operator.is_stateful && passed.contains(from) {
                receivers.insert(Receiver::Operator(operator.name, side));
            }
        }
    }
    receivers
}

/// Whether an input of a stateful operator reads a repartition topic, with at most stateless
/// operators in between. A plan that does not tell is taken to say yes.
pub(super) fn feeds_directly(plan: &Plan, topic: &str, operator: &str, side: usize) -> bool {
    fn reads(operators: &[Operator<'_>], index: usize, topic: &str) -> bool {
        let operator = &operators[index];
        match operator.reads {
            Some(read) => read == topic,
            None => {
                let mut sources = operator.sources.iter();
                !operator.is_stateful && sources.any(|from| reads(operators, *from, topic))
            }
        }
    }
    let Some(operators) = operators(plan) else {
        return true;
    };
    let reader = operators
        .iter()
        .find(|it| it.is_stateful && it.name == operator);
    let source = reader.and_then(|reader| reader.sources.get(side));
    source.is_some_and(|source| reads(&operators, *source, topic))
}

/// An operator of a stored plan.
struct Operator<'a> {
    name: &'a str,
    kind: &'a str,
    is_stateful: bool,
    /// Indexes among the operators of all stages. The reader of a repartition topic has its writer.
    sources: Vec<usize>,
    reads: Option<&'a str>,
    /// The topic that it writes, unless that is a repartition topic.
    output: Option<&'a str>,
}

/// The operators of all stages. `None` for a plan of 0.1.1, which has no edges.
fn operators(plan: &Plan) -> Option<Vec<Operator<'_>>> {
    let mut all = Vec::new();
    let mut writers = BTreeMap::new();
    for stage in &plan.stages {
        add_operators(plan, stage, &mut all, &mut writers)?;
    }
    for operator in &mut all {
        let writer = operator.reads.and_then(|topic| writers.get(topic));
        operator.sources.extend(writer);
    }
    Some(all)
}

/// Also notes the index of the operator that writes each repartition topic.
fn add_operators<'a>(
    plan: &'a Plan,
    stage: &'a Stage,
    all: &mut Vec<Operator<'a>>,
    writers: &mut BTreeMap<&'a str, usize>,
) -> Option<()> {
    let first = all.len();
    let mut inputs = stage.inputs.iter();
    let mut outputs = stage.outputs.iter();
    for (index, name) in stage.steps.iter().enumerate() {
        let kind = stage.kinds.get(index)?;
        let state = plan.state.get(name);
        let mut operator = Operator {
            name,
            kind,
            is_stateful: false,
            sources: stage.sources(index).iter().map(|it| first + it).collect(),
            reads: None,
            output: None,
        };
        if stage.edges.get(index)?.is_empty() {
            operator.reads = Some(&inputs.next()?.topic);
        } else if is_sink(kind) {
            let topic = outputs.next()?;
            if plan
                .input(topic)
                .is_some_and(|it| it.moved_format.is_some())
            {
                writers.insert(topic, all.len());
            } else {
                operator.output = Some(topic);
            }
        } else {
            operator.is_stateful = state.is_some_and(|it| it.is_used && it.stage == stage.name);
        }
        all.push(operator);
    }
    Some(())
}

/// The operators that edges lead to from `start`, which is among them. `orient` gets the two ends
/// of an edge, and returns them in the direction of the search.
fn reachable(
    operators: &[Operator<'_>],
    start: usize,
    orient: fn(usize, usize) -> (usize, usize),
) -> BTreeSet<usize> {
    let mut reached = BTreeSet::from([start]);
    let mut pending = vec![start];
    while let Some(current) = pending.pop() {
        for (index, operator) in operators.iter().enumerate() {
            for source in &operator.sources {
                let (from, to) = orient(*source, index);
                if from == current && reached.insert(to) {
                    pending.push(to);
                }
            }
        }
    }
    reached
}
