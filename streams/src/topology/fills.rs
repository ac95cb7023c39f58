//! Finds the steps that an upgrade adds and that need what the app has read already, and the steps
//! that lead old records to them.
//!
//! A lookup takes its rows directly. Each other such step gets moved topics of its own, and so a
//! stage whose time begins with the history.

use std::collections::{BTreeMap, BTreeSet};

use highwater_streams_plan as stored;

use super::needs::sources;
use super::planner::{Given, Placed};
use super::{Node, Rows};

/// What a step does while its task fills new steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FillRole {
    Run,
    /// A lookup takes the rows, and no events.
    TakeRows,
    /// An aggregate gives the rows that it has, and takes nothing.
    GiveRows,
}

impl FillRole {
    pub(crate) fn takes(self, input: usize) -> bool {
        self == Self::Run || (self == Self::TakeRows && input == 1)
    }
}

pub(super) fn is_lookup(node: &Node) -> bool {
    matches!(node.rows, Rows::LooksUp | Rows::LooksUpVersions) && !node.wants_history
}

/// Whether a step that needs old records takes them at an input. A lookup takes only rows.
fn takes_old_records(node: &Node, input: usize) -> bool {
    input == 1 || !is_lookup(node)
}

/// Whether old records can pass a node on their way to a later step.
fn lets_pass(node: &Node) -> bool {
    !node.is_keyed || node.rows == Rows::Passes
}

/// The new steps before a new one that wants history want it too. For an older step the program has
/// no say: its last fill may be open and must go on as it began, and one that comes back has none.
fn settle_history(nodes: &mut [Node], old: &stored::Plan) {
    // Whether a new step behind the node wants history.
    let mut is_wanted = vec![false; nodes.len()];
    for (index, node) in nodes.iter_mut().enumerate().rev() {
        let name = &node.name;
        let spreads = match old.state.get(name) {
            _ if !node.is_keyed => is_wanted[index],
            None => {
                node.wants_history |= is_wanted[index];
                node.wants_history
            }
            Some(state) => {
                let last = old.fills.iter().rfind(|fill| fill.steps.contains(name));
                node.wants_history =
                    state.is_used && last.is_some_and(|fill| fill.with_history.contains(name));
                false
            }
        };
        for edge in &node.inputs {
            is_wanted[edge.from.node] |= spreads;
        }
    }
}

/// The new steps that need old records. One that delays rows needs them for any new step behind it.
pub(super) fn wanting(nodes: &mut [Node], old: &stored::Plan) -> BTreeSet<String> {
    let is_new = |node: &Node| node.is_keyed && !old.state.contains_key(&node.name);
    settle_history(nodes, old);
    // Whether the app has read something that a node stems from.
    let mut has_past: Vec<bool> = Vec::new();
    let mut steps = BTreeSet::new();
    for node in nodes.iter() {
        let mut inputs = node.inputs.iter().map(|edge| has_past[edge.from.node]);
        let is_wanting = match node.reading() {
            None if is_lookup(node) => {
                let is_used = old.state.get(&node.name).is_some_and(|it| it.is_used);
                !is_used && inputs.clone().nth(1) == Some(true)
            }
            None if node.wants_history || node.rows == Rows::Derives => {
                is_new(node) && inputs.clone().any(|has| has)
            }
            _ => false,
        };
        steps.extend(is_wanting.then(|| node.name.clone()));
        let own = match node.reading() {
            Some(reading) => old.input_ever(&reading.topic.name).is_some(),
            // Its state may stem from other inputs than those that it has now.
            None if node.is_keyed && !is_new(node) => true,
            None if is_new(node) && node.rows == Rows::Aggregates && !is_wanting => false,
            None => inputs.any(|has| has),
        };
        has_past.push(own);
    }
    // Whether a step behind the node needs old records out of it.
    let mut is_needed = vec![false; nodes.len()];
    for (index, node) in nodes.iter().enumerate().rev() {
        if is_needed[index] && has_past[index] && node.rows == Rows::Delays && is_new(node) {
            steps.insert(node.name.clone());
        }
        if (is_needed[index] && lets_pass(node)) || (node.is_keyed && steps.contains(&node.name)) {
            for (input, edge) in node.inputs.iter().enumerate() {
                is_needed[edge.from.node] |= takes_old_records(node, input);
            }
        }
    }
    steps
}

/// The stored fills, without the steps that the program lacks. One that comes back may have other
/// steps behind it, so it must not get old records from a task that has not run meanwhile.
pub(super) fn continued(nodes: &[Node], old: &stored::Plan) -> Vec<stored::Fill> {
    let is_kept = |step: &String| nodes.iter().any(|it| it.is_keyed && it.name == *step);
    let mut fills = old.fills.clone();
    for fill in &mut fills {
        fill.steps.retain(is_kept);
        fill.with_history.retain(is_kept);
    }
    fills
}

/// The names of the steps with state and of the moved topics that `old` does not have.
pub(super) fn added(placed: &[Placed], old: &stored::Plan) -> BTreeSet<String> {
    let names = placed.iter().filter_map(|Placed { node, .. }| {
        let moved = node.target.as_ref().filter(|_| node.is_move);
        let topic = moved.filter(|topic| old.input(&topic.name).is_none());
        let step = (node.is_keyed && !old.state.contains_key(&node.name)).then_some(&node.name);
        topic.map(|topic| topic.name.to_string()).or(step.cloned())
    });
    names.collect()
}

/// A new step that gets old records, and an older step with state that would take what it makes of
/// them for new events. A step that takes a table only replaces its rows, but passes them on as
/// changes unless it is a lookup.
pub(super) fn step_that_would_repeat<'a>(
    placed: &'a [Placed],
    Given { old, filled, .. }: Given<'_>,
    route: &Route<'_>,
) -> Option<(&'a str, &'a str)> {
    let passes_old_records = route.behind_moves();
    // For each node, a new step whose old records come out of it.
    let mut origins: Vec<Option<&str>> = Vec::new();
    for (index, Placed { node, .. }) in placed.iter().enumerate() {
        let takes_table = |input: usize| {
            node.is_keyed
                && node.inputs[input]
                    .mover
                    .as_ref()
                    .is_some_and(|it| it.is_table)
        };
        let origin_among = |with_tables: bool| {
            let inputs = sources(placed, index).into_iter();
            let mut inputs = inputs.filter(|(input, _)| with_tables || !takes_table(*input));
            inputs.find_map(|(_, source)| origins[source])
        };
        let origin = origin_among(false);
        let is_old = node.is_keyed && old.state.contains_key(&node.name);
        if let Some(origin) = origin.filter(|_| is_old && !lets_pass(node)) {
            return Some((origin, node.name.as_str()));
        }
        let is_filled = filled.contains(&node.name) && !is_lookup(node);
        let is_origin = node.is_keyed && (is_filled || (passes_old_records[index] && !is_old));
        let passed = origin_among(!matches!(node.rows, Rows::LooksUp | Rows::LooksUpVersions));
        origins.push(passed.or(is_origin.then_some(&*node.name)));
    }
    None
}

/// The part of each node in a fill.
pub(super) struct Route<'a> {
    placed: &'a [Placed],
    fill: &'a stored::Fill,
    pub(super) roles: BTreeMap<usize, FillRole>,
    /// The steps that old records cannot reach, each with the reason.
    pub(super) blocked: Vec<(&'a Node, String)>,
}

impl<'a> Route<'a> {
    pub(super) fn new(placed: &'a [Placed], fill: &'a stored::Fill) -> Self {
        let mut route = Self {
            placed,
            fill,
            roles: BTreeMap::new(),
            blocked: Vec::new(),
        };
        for (index, Placed { node, .. }) in placed.iter().enumerate() {
            if !node.is_keyed || !fill.steps.contains(&node.name) {
                continue;
            }
            let (inputs, mut runs) = (sources(placed, index).into_iter(), false);
            for (input, source) in inputs.filter(|(input, _)| takes_old_records(node, *input)) {
                let keeps_rows = match node.rows {
                    Rows::LooksUp | Rows::LooksUpVersions => input == 1,
                    rows => matches!(rows, Rows::Derives | Rows::Delays),
                };
                match route.lead_through(source, keeps_rows) {
                    Ok(is_filled) => runs |= is_filled,
                    Err(reason) => route.blocked.push((node, reason)),
                }
            }
            if runs && is_lookup(node) {
                route.roles.insert(index, FillRole::TakeRows);
            }
        }
        route
    }

    /// A moved topic that gets old records, and a step or an output behind it that does not want
    /// them. The topic's readers cannot tell old records from new ones.
    pub(super) fn bystander(&self) -> Option<(&'a str, &'a str)> {
        // For each node, a moved topic whose old records come out of it.
        let mut topics: Vec<Option<&str>> = Vec::new();
        for (index, Placed { node, .. }) in self.placed.iter().enumerate() {
            let is_in = |steps: &BTreeSet<String>| node.is_keyed && steps.contains(&node.name);
            let wants = |input: usize| {
                (is_in(&self.fill.steps) && takes_old_records(node, input))
                    || (is_in(&self.fill.added) && lets_pass(node))
            };
            let inputs = sources(self.placed, index).into_iter();
            let mut unwanted = inputs.filter(|(input, _)| !wants(*input));
            let topic = unwanted.find_map(|(_, source)| topics[source]);
            let target = node.target.as_ref().map(|target| &*target.name);
            let keeper = (!lets_pass(node)).then_some(&*node.name);
            let taker = target.filter(|_| !node.is_move).or(keeper);
            if let Some(found) = topic.zip(taker) {
                return Some(found);
            }
            topics.push(topic.or(target.filter(|_| self.roles.contains_key(&index))));
        }
        None
    }

    /// For each node, whether it passes on the old records of a moved topic. It takes them for new
    /// ones, so all steps behind it get them.
    fn behind_moves(&self) -> Vec<bool> {
        let mut all: Vec<bool> = Vec::new();
        for (index, Placed { node, .. }) in self.placed.iter().enumerate() {
            let inputs = sources(self.placed, index);
            let gets = inputs.iter().any(|(_, source)| all[*source]);
            all.push(
                (gets && lets_pass(node)) || (node.is_move && self.roles.contains_key(&index)),
            );
        }
        all
    }

    /// Lets old records come out of a node. Returns whether its stage has to fill for that.
    ///
    /// An aggregate gives its rows from the start whenever its task opens, so only a step that
    /// `keeps_rows` can take them.
    fn lead_through(&mut self, index: usize, keeps_rows: bool) -> Result<bool, String> {
        let (node, added) = (&self.placed[index].node, &self.fill.added);
        if let Some(reading) = node.reading().filter(|it| it.moved_format.is_some()) {
            let topic = &*reading.topic.name;
            if !added.contains(topic) {
                return Err(format!("its events have passed {topic}, which keeps none"));
            }
            return self.lead_through(index - 1, keeps_rows).map(|_| false);
        }
        let role = match node.rows {
            _ if !node.is_keyed => FillRole::Run,
            _ if self.fill.steps.contains(&node.name) && !is_lookup(node) => return Ok(false),
            Rows::Passes => FillRole::Run,
            _ if added.contains(&node.name) => return Ok(false),
            Rows::Aggregates if keeps_rows => FillRole::GiveRows,
            _ => return Err(format!("step `{}` before it has seen them", node.name)),
        };
        let mut runs = role == FillRole::GiveRows || node.reading().is_some();
        if role == FillRole::Run {
            for (_, source) in sources(self.placed, index) {
                runs |= self.lead_through(source, keeps_rows)?;
            }
        }
        if runs {
            self.roles.insert(index, role);
        }
        Ok(runs)
    }
}
