//! Finds where the records of an input have lasting effects, so that a retry can repeat none.
//!
//! A destination is a sink, an input of a stateful operator, or an operator that nothing reads. Its
//! name survives a correction of the program, which the position of a stateless operator does not.

use std::collections::{BTreeMap, BTreeSet};

use highwater_streams_plan::LATEST;
use highwater_streams_plan::retry::{Destination, Destinations, Placement, Refusal};

use super::{Node, Plan, PlannedStep, Rows};
use crate::topic::pattern;

/// Each retried row lists the partitions of all inputs of its table, so there is a limit.
const MAX_ROW_INPUTS: usize = 16;

pub(crate) type Names = BTreeSet<String>;

/// The ways of one input's records through its stage.
pub(crate) struct Routes {
    /// By step and input: the destinations that the events there reach first, in any stage.
    ahead: Vec<Vec<Names>>,
    /// By step: the first stateful destinations that a record has passed when it leaves the step.
    /// `None` if it does not get there.
    passed: Vec<Option<Names>>,
    /// The destinations before which a record can wait for its turn, and so arrive in a later pass.
    after_sorters: Names,
    has_flat_map: bool,
    /// A record is copied to several branches, and branches are merged.
    has_diamond: bool,
}

impl Routes {
    pub(crate) fn new(plan: &Plan, stage: usize, source: usize) -> Self {
        let steps = &plan.stages[stage].steps;
        let ahead = plan.destinations_ahead(stage);
        let mut passed: Vec<Option<Names>> = vec![None; steps.len()];
        passed[source] = Some(Names::new());
        for (index, step) in steps.iter().enumerate() {
            for (input, edge) in step.node.inputs.iter().enumerate() {
                let Some(mut names) = passed[edge.from.node].clone() else {
                    continue;
                };
                if is_table_of_lookup(&step.node, input) {
                    continue;
                }
                if names.is_empty() && remembers(&step.node, input) {
                    names.clone_from(&ahead[index][input]);
                }
                passed[index].get_or_insert_default().extend(names);
            }
        }
        let mut routes = Self {
            ahead,
            passed,
            after_sorters: Names::new(),
            has_flat_map: false,
            has_diamond: false,
        };
        routes.find_siblings(steps);
        routes
    }

    fn find_siblings(&mut self, steps: &[PlannedStep]) {
        let mut read_ports = BTreeSet::new();
        let mut has_fork = false;
        for (index, step) in steps.iter().enumerate() {
            let ports = step.node.inputs.iter().map(|edge| edge.from);
            let ports: Vec<_> = ports.filter(|port| self.is_direct(port.node)).collect();
            for port in &ports {
                has_fork |= !read_ports.insert((port.node, port.output));
            }
            if ports.is_empty() || remembers(&step.node, 0) {
                continue;
            }
            self.has_flat_map |= step.node.kind == "flat_map";
            self.has_diamond |= has_fork && step.node.kind == "merge" && ports.len() > 1;
            if step.waits.sorts() {
                self.after_sorters.extend(self.ahead[index][0].clone());
            }
        }
    }

    /// Whether other events of a record may reach a destination in another pass than one that has
    /// failed. A panic drops all events of a `flat_map` together.
    pub(crate) fn may_get_siblings_apart(&self, destination: &str, is_panic: bool) -> bool {
        self.after_sorters.contains(destination)
            && (self.has_diamond || (self.has_flat_map && !is_panic))
    }

    /// The destinations that the events at an input of a step reach first.
    pub(crate) fn ahead(&self, step: usize, input: usize) -> &Names {
        &self.ahead[step][input]
    }

    /// The destinations that the results of a step reach first.
    pub(crate) fn after(&self, steps: &[PlannedStep], step: usize) -> Names {
        after_step(steps, &self.ahead, step)
    }

    /// The first stateful destinations that a record has passed when it leaves a step.
    pub(crate) fn passed(&self, step: usize) -> Option<&Names> {
        self.passed[step].as_ref()
    }

    /// Whether a record leaves a step without having passed a destination.
    pub(crate) fn is_direct(&self, step: usize) -> bool {
        self.passed(step).is_some_and(Names::is_empty)
    }
}

/// The results of a lookup never stem from the record of a row.
pub(crate) fn is_table_of_lookup(node: &Node, input: usize) -> bool {
    node.is_lookup() && input == 1
}

/// Whether it matters to an operator if an event comes twice. A lookup keeps nothing of its events,
/// and `latest` only makes the same row again.
pub(crate) fn remembers(node: &Node, input: usize) -> bool {
    let passes_again = node.kind == LATEST || (node.is_lookup() && input == 0);
    node.is_keyed && !passes_again
}

/// What has become of a record on its way to a step.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Flow {
    /// The first destination that it has passed.
    destination: Option<String>,
    has_new_key: bool,
    /// It has passed a window, a join of streams or a pattern.
    is_timed: bool,
    /// An operator has added it to its state, so the result is the newest even for an old record.
    is_aggregated: bool,
}

impl Flow {
    fn pass(&mut self, node: &Node) {
        match node.kind.as_str() {
            "key_by" => self.has_new_key = true,
            "window" | "window_by_count" | "join" | "find" | "sort_by_time" => {
                self.is_timed = true;
                self.is_aggregated = false;
            }
            "regroup" | "join_on" => {
                self.has_new_key = true;
                self.is_aggregated = true;
            }
            _ if matches!(node.rows, Rows::Aggregates | Rows::Derives) => self.is_aggregated = true,
            _ => {}
        }
    }
}

/// Where the records of one input go.
#[derive(Default)]
struct Reach {
    destinations: Destinations,
    /// The tables in which they replace rows: by name, the destinations on the way, and the flow.
    tables: Vec<(String, Names, Flow)>,
}

/// What the inputs of the program write to a table or a compacted output.
#[derive(Default)]
struct Writers {
    inputs: Names,
    /// Not all rows are results of aggregates, so an old record can make an old row.
    takes_records: bool,
    has_computed_keys: bool,
}

impl Plan {
    /// By input, what a retried record would do at each destination.
    pub(crate) fn destinations(&self) -> BTreeMap<String, Destinations> {
        let ahead: Vec<_> = (0..self.stages.len())
            .map(|stage| self.destinations_ahead(stage))
            .collect();
        let mut reaches = Vec::new();
        let mut tables = BTreeMap::<String, Writers>::new();
        for (stage, planned) in self.stages.iter().enumerate() {
            for (source, step) in planned.steps.iter().enumerate() {
                let Some(reading) = step.node.reading() else {
                    continue;
                };
                let reach = self.reach(&ahead, stage, source);
                for (name, _, flow) in &reach.tables {
                    let writers = tables.entry(name.clone()).or_default();
                    if reading.moved_format.is_none() {
                        writers.inputs.insert(reading.topic.name.to_string());
                        writers.takes_records |= !flow.is_aggregated;
                        writers.has_computed_keys |= flow.has_new_key || flow.is_timed;
                    }
                }
                reaches.push((reading, reach));
            }
        }
        let mut all = BTreeMap::new();
        for (reading, mut reach) in reaches {
            for (table, names, flow) in &reach.tables {
                // A repartition topic is trimmed, so it does not show the newest record of a key.
                let is_trimmed = reading.moved_format.is_some();
                for name in names {
                    let destination = reach.destinations.entry(name.clone()).or_default();
                    restrict(destination, &tables[table], flow, is_trimmed);
                }
            }
            all.insert(reading.topic.name.to_string(), reach.destinations);
        }
        all
    }

    /// `None` if the topic is no repartition topic.
    pub(crate) fn placement(&self, topic: &str) -> Option<Placement> {
        let mut upstream = BTreeSet::new();
        let mut pending = vec![self.sender_of(topic)?];
        while let Some(step) = pending.pop() {
            if upstream.insert(step) {
                pending.extend(self.feeders_of(step));
            }
        }
        let mut before = BTreeMap::new();
        let mut others = BTreeMap::new();
        for (stage, planned) in self.stages.iter().enumerate() {
            for (step, PlannedStep { node, .. }) in planned.steps.iter().enumerate() {
                if node.is_keyed || node.target.is_some() || node.reading().is_some() {
                    continue;
                }
                let side = if upstream.contains(&(stage, step)) {
                    &mut before
                } else {
                    &mut others
                };
                *side.entry(node.kind.clone()).or_default() += 1;
            }
        }
        Some(Placement {
            before,
            others: Some(others),
        })
    }

    /// Follows the records of a source through all stages.
    fn reach(&self, ahead: &[Vec<Vec<Names>>], stage: usize, source: usize) -> Reach {
        let mut reach = Reach::default();
        let mut indirect = Names::new();
        let mut visited = BTreeSet::new();
        let mut pending = vec![(stage, source, Flow::default())];
        while let Some((stage, from, arriving)) = pending.pop() {
            let steps = &self.stages[stage].steps;
            for (index, input) in readers(steps, from) {
                let node = &steps[index].node;
                let mut flow = arriving.clone();
                match (self.destination(&steps[index], input), &flow.destination) {
                    (Some(name), None) => flow.destination = Some(name),
                    (name, _) => indirect.extend(name),
                }
                flow.pass(node);
                let names = match &flow.destination {
                    Some(name) => Names::from([name.clone()]),
                    None => ahead[stage][index][input].clone(),
                };
                for name in &names {
                    reach.destinations.entry(name.clone()).or_default().is_timed |= flow.is_timed;
                }
                if let Some(table) = table_read(&steps[from].node, node) {
                    reach.tables.push((table, names.clone(), arriving.clone()));
                }
                if let Some(table) = self.table_written(node) {
                    reach.tables.push((table, names, flow.clone()));
                }
                let reader = self.source_after(node);
                // Others may write an output too, so the input does not show its newest rows.
                flow.has_new_key |= reader.is_some() && !node.is_move;
                let (next_stage, next_step) = reader.unwrap_or((stage, index));
                let next = (next_stage, next_step, flow);
                if !is_table_of_lookup(node, input) && visited.insert(next.clone()) {
                    pending.push(next);
                }
            }
        }
        for name in indirect {
            reach.destinations.entry(name).or_insert(Destination {
                refusal: Some(Refusal::Rerouted),
                ..Destination::default()
            });
        }
        reach
    }

    /// A name for the table in which the events that a step takes replace rows, if they do.
    fn table_written(&self, node: &Node) -> Option<String> {
        if node.kind == LATEST {
            return Some(format!("operator {}", node.name));
        }
        let name = &node.target.as_ref().filter(|_| !node.is_move)?.name;
        let mut written = self.limits.iter();
        let is_compacted =
            written.any(|(topic, limits)| limits.needs_key && pattern::matches(name, topic));
        (is_compacted || self.everywhere.contains(&**name)).then(|| format!("topic {name}"))
    }

    /// The stage and the index of the source that reads what a step writes.
    fn source_after(&self, node: &Node) -> Option<(usize, usize)> {
        let topic = &node.target.as_ref()?.name;
        let stage = self.reader_of(topic)?;
        let reads = |step: &PlannedStep| {
            step.node
                .reading()
                .is_some_and(|it| it.topic.name == *topic)
        };
        Some((stage, self.stages[stage].steps.iter().position(reads)?))
    }

    /// The name of an input of a step, if that is a destination.
    fn destination(&self, step: &PlannedStep, input: usize) -> Option<String> {
        let node = &step.node;
        if node.is_move {
            return None;
        }
        if let Some(target) = &node.target {
            let steps = self.stages.iter().flat_map(|stage| &stage.steps);
            let earlier = steps.filter(|other| {
                let other_target = other.node.target.as_ref();
                other.node.number < node.number
                    && other_target.is_some_and(|it| it.name == target.name)
            });
            return Some(match earlier.count() {
                0 => format!("topic {}", target.name),
                earlier => format!("topic {}, sink {}", target.name, earlier + 1),
            });
        }
        let is_read = step.last_readers.iter().any(Option::is_some);
        match input {
            _ if is_read && !remembers(node, input) => None,
            0 => Some(format!("operator {}", node.name)),
            _ => Some(format!("operator {}, input {}", node.name, input + 1)),
        }
    }

    /// By step and input: the destinations that the events there reach first, in any stage.
    fn destinations_ahead(&self, stage: usize) -> Vec<Vec<Names>> {
        let steps = &self.stages[stage].steps;
        let mut ahead = vec![Vec::new(); steps.len()];
        for (index, step) in steps.iter().enumerate().rev() {
            if step.node.inputs.is_empty() {
                continue;
            }
            let after = match self.source_after(&step.node).filter(|_| step.node.is_move) {
                Some((next, source)) => after_step(
                    &self.stages[next].steps,
                    &self.destinations_ahead(next),
                    source,
                ),
                None => after_step(steps, &ahead, index),
            };
            for input in 0..step.node.inputs.len() {
                let own = self.destination(step, input);
                ahead[index].push(own.map_or_else(|| after.clone(), |name| Names::from([name])));
            }
        }
        ahead
    }
}

/// A name for the table that a source reads, if it reads one. The topics of a pattern share a name.
fn table_read(source: &Node, reader: &Node) -> Option<String> {
    let reading = source.reading()?;
    if !reading.is_table || reading.moved_format.is_some() {
        return None;
    }
    if reader.kind == "merge" {
        return Some(format!("pattern {}", source.number));
    }
    Some(format!("table {}", reading.topic.name))
}

fn after_step(steps: &[PlannedStep], ahead: &[Vec<Names>], step: usize) -> Names {
    let edges = readers(steps, step);
    edges
        .flat_map(|(index, input)| ahead[index][input].clone())
        .collect()
}

/// The steps that take the results of one, each with that input.
fn readers(steps: &[PlannedStep], from: usize) -> impl Iterator<Item = (usize, usize)> {
    steps.iter().enumerate().flat_map(move |(index, step)| {
        let edges = step.node.inputs.iter().enumerate();
        edges.filter_map(move |(input, edge)| (edge.from.node == from).then_some((index, input)))
    })
}

/// Keeps a record from overwriting a newer row of a table that it reaches through `destination`.
fn restrict(destination: &mut Destination, writers: &Writers, flow: &Flow, is_trimmed: bool) {
    if !writers.takes_records {
        return;
    }
    if flow.is_timed {
        destination.refusal = Some(Refusal::TimedResult);
    } else if is_trimmed || writers.has_computed_keys || writers.inputs.len() > MAX_ROW_INPUTS {
        destination.refusal.get_or_insert(Refusal::ComputedKey);
    } else {
        destination.row_inputs.extend(writers.inputs.clone());
    }
}
