//! Finds the part of a topology that a backfill runs.
//!
//! A new operator may need what the app has read already: a lookup needs the rows of its table, and
//! an operator with `from_history` the old events. Those are the *targets*. A backfill runs them,
//! the operators that lead old records to them, and the new operators and the outputs behind them.

mod scratch;

use std::collections::BTreeSet;

use highwater_streams_plan as stored;

pub(crate) use self::scratch::{Copying, Transfer};
use super::destinations::is_table_of_lookup;
use super::{Node, Plan, PlannedStep, Rows, Waits};
use crate::error::{Error, Result};

/// Decides which operators take old events. The new operators before one that does take them too.
/// An older operator never does, and an unfinished backfill goes on as it began.
pub(super) fn settle_history(nodes: &mut [Node], old: &stored::Plan) {
    let mut is_wanted = vec![false; nodes.len()];
    for (index, node) in nodes.iter_mut().enumerate().rev() {
        if node.is_keyed {
            node.wants_history = match old.incomplete.get(&node.name) {
                Some(with_history) => *with_history || is_wanted[index],
                None if old.state.contains_key(&node.name) => false,
                None => node.wants_history || is_wanted[index],
            };
            is_wanted[index] = node.wants_history;
        }
        for edge in &node.inputs {
            is_wanted[edge.from.node] |= is_wanted[index];
        }
    }
}

/// The index of a stage, and that of an operator in it.
type Id = (usize, usize);

/// Operators and edges of a plan.
#[derive(Default)]
struct Part {
    operators: BTreeSet<Id>,
    /// The inputs of these operators that get old records.
    edges: BTreeSet<(Id, usize)>,
}

impl Part {
    fn of(id: Id) -> Self {
        Self {
            operators: [id].into(),
            edges: BTreeSet::new(),
        }
    }

    fn add(&mut self, other: Self) {
        self.operators.extend(other.operators);
        self.edges.extend(other.edges);
    }

    /// Adds an operator and what supplies one of its inputs, unless that is nothing.
    fn add_input(&mut self, id: Id, input: usize, supply: Self) {
        if !supply.operators.is_empty() {
            self.add(supply);
            self.operators.insert(id);
            self.edges.insert((id, input));
        }
    }
}

/// What a target makes of old records.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// Each event counts, so it must come exactly once.
    Events,
    /// Only the last row of each key counts, so a change may come again after the backfill.
    Rows,
}

/// The operators that a backfill runs.
pub(crate) struct Backfill {
    part: Part,
    /// Those whose state the app keeps afterwards.
    kept: BTreeSet<Id>,
}

impl Backfill {
    /// `None` if no operator needs old records. Adds the warnings to `plan`.
    pub(crate) fn find(plan: &mut Plan, old: &stored::Plan) -> Result<Option<Self>> {
        let search = Search { plan, old };
        let mut part = Part::default();
        let mut origins = Vec::new();
        let mut warnings = Vec::new();
        for id in search.ids().filter(|id| search.is_target(*id)) {
            let node = search.node(id);
            let (supply, obstacle) = search.supply_target(id);
            if let Some(obstacle) = obstacle {
                warnings.push(refuse_or_warn(node, &obstacle)?);
            }
            if !supply.operators.is_empty() && !takes_only_rows(node) {
                origins.push(id);
            }
            part.add(supply);
        }
        for origin in origins {
            part.add(search.results_of(origin)?);
        }
        warnings.extend(search.warning_of_disorder(&part));
        let is_kept = |id: &Id| search.is_new(*id) || search.is_target(*id);
        let kept = part.operators.iter().copied().filter(is_kept).collect();
        plan.warnings.extend(warnings);
        Ok((!part.operators.is_empty()).then_some(Self { part, kept }))
    }

    /// The entries for [`stored::Plan::incomplete`].
    pub(crate) fn operators(&self, plan: &Plan) -> impl Iterator<Item = (String, bool)> {
        self.kept.iter().map(|(stage, step)| {
            let node = &plan.stages[*stage].steps[*step].node;
            (node.name.clone(), node.wants_history)
        })
    }

    /// The repartition topics of `plan` that old records pass.
    pub(crate) fn repartition_topics<'a>(&self, plan: &'a Plan) -> impl Iterator<Item = &'a str> {
        self.part.operators.iter().filter_map(|(stage, step)| {
            let node = &plan.stages[*stage].steps[*step].node;
            let topic = node.target.as_ref().filter(|_| node.is_move)?;
            Some(&*topic.name)
        })
    }
}

fn refuse_or_warn(target: &Node, obstacle: &str) -> Result<String> {
    let name = &target.name;
    if target.wants_history {
        return Err(Error::Invalid(format!(
            "operator `{name}` cannot get old events, because {obstacle}. Let it read the input \
             through new operators, or leave out `from_history`"
        )));
    }
    Ok(format!(
        "the new operator `{name}` gets only the rows that change from now on, because \
         {obstacle}. For all rows, write the table to a topic and read that as a table"
    ))
}

/// Whether it is a lookup that gets the rows of its table, and no old events.
fn takes_only_rows(node: &Node) -> bool {
    node.is_lookup() && !node.wants_history
}

struct Search<'a> {
    plan: &'a Plan,
    old: &'a stored::Plan,
}

impl<'a> Search<'a> {
    fn ids(&self) -> impl Iterator<Item = Id> + use<'a> {
        let stages = self.plan.stages.iter().enumerate();
        stages.flat_map(|(index, stage)| (0..stage.steps.len()).map(move |step| (index, step)))
    }

    fn step(&self, (stage, step): Id) -> &'a PlannedStep {
        &self.plan.stages[stage].steps[step]
    }

    fn node(&self, id: Id) -> &'a Node {
        &self.step(id).node
    }

    /// Whether it is a stateful operator without complete state.
    fn is_new(&self, id: Id) -> bool {
        let node = self.node(id);
        let is_stored = self.old.state.contains_key(&node.name);
        node.is_keyed && (!is_stored || self.old.incomplete.contains_key(&node.name))
    }

    fn is_target(&self, id: Id) -> bool {
        let node = self.node(id);
        if self.is_new(id) {
            return node.wants_history || node.is_lookup() || node.rows == Rows::Derives;
        }
        // A lookup that comes back has missed changes.
        node.is_lookup() && !self.old.state[&node.name].is_used
    }

    /// What leads old records to a target, and why some cannot reach it.
    fn supply_target(&self, id: Id) -> (Part, Option<String>) {
        let node = self.node(id);
        let mut part = Part::default();
        let mut obstacle = None;
        for (input, source) in self.plan.feeders_of(id).into_iter().enumerate() {
            let need = match node.rows {
                Rows::Derives | Rows::Delays => Need::Rows,
                _ if is_table_of_lookup(node, input) => Need::Rows,
                _ if takes_only_rows(node) => continue,
                _ => Need::Events,
            };
            match self.supply(source, need) {
                Ok(supply) => part.add_input(id, input, supply),
                Err(reason) => obstacle = Some(reason),
            }
        }
        (part, obstacle)
    }

    /// What makes old records come out of an operator. It is empty if the operator has had none.
    fn supply(&self, id: Id, need: Need) -> Result<Part, String> {
        let node = self.node(id);
        if let Some(reading) = node.reading() {
            let topic = &*reading.topic.name;
            if reading.moved_format.is_none() {
                let was_read = self.old.input_ever(topic).is_some();
                return Ok(if was_read {
                    Part::of(id)
                } else {
                    Part::default()
                });
            }
            if need == Need::Events && self.may_hold_events(topic) {
                return Err(format!(
                    "they pass {topic}, which may still hold some of them"
                ));
            }
        } else if self.is_target(id) && !takes_only_rows(node) {
            return Ok(self.supply_target(id).0);
        } else if self.is_new(id) {
            if !matches!(node.rows, Rows::Passes | Rows::Delays) {
                return Ok(Part::default());
            }
        } else if node.is_keyed {
            let sorts_by_time = self.step(id).waits == Waits::ForEventTime;
            match (node.rows, need) {
                // The inputs may have lost records that the stored rows include.
                (Rows::Aggregates, Need::Rows) => return Ok(Part::of(id)),
                (Rows::Passes, _) => {}
                (Rows::Derives, Need::Rows) if !sorts_by_time => {}
                _ => return Err(format!("operator `{}` before it has seen them", node.name)),
            }
        }
        let mut part = Part::default();
        for (input, source) in self.plan.feeders_of(id).into_iter().enumerate() {
            part.add_input(id, input, self.supply(source, need)?);
        }
        Ok(part)
    }

    /// A topic of an unfinished [`stored::Fill`] holds none, because the takeover deletes it.
    fn may_hold_events(&self, topic: &str) -> bool {
        let mut fills = self.old.fills.iter();
        self.old.input(topic).is_some() && !fills.any(|fill| fill.added.contains(topic))
    }

    /// The operators and outputs that get what a target makes of old records. Those results reach
    /// no older stateful operator.
    fn results_of(&self, target: Id) -> Result<Part> {
        let mut part = Part::default();
        let mut pending = vec![target];
        while let Some(source) = pending.pop() {
            for id in self.ids() {
                let node = self.node(id);
                let inputs = self.plan.feeders_of(id).into_iter().enumerate();
                for (input, _) in inputs.filter(|(_, from)| *from == source) {
                    if node.is_keyed && !self.is_new(id) && !self.is_target(id) {
                        refuse_events(self.node(target), node, input)?;
                        continue;
                    }
                    part.operators.insert(id);
                    if part.edges.insert((id, input)) && !is_table_of_lookup(node, input) {
                        pending.push(id);
                    }
                }
            }
        }
        Ok(part)
    }

    /// An older operator that runs again takes its input as it arrives, so it needs each key in
    /// one partition.
    fn warning_of_disorder(&self, part: &Part) -> Option<String> {
        let mut inputs = part.operators.iter().filter_map(|id| {
            let topic = &self.node(*id).reading()?.topic.name;
            let has_grown = self.old.has_grown(topic, self.step(*id).partitions);
            has_grown.then_some(topic)
        });
        let is_repeated = |(id, _): &&(Id, usize)| self.node(*id).is_keyed && !self.is_new(*id);
        let (repeated, _) = part.edges.iter().find(is_repeated)?;
        Some(format!(
            "{} has grown, so the backfill may pass the older records of a key through `{}` after \
             the newer ones. `versioned` lets the newest win",
            inputs.next()?,
            self.node(*repeated).name
        ))
    }
}

/// What a target still holds after the backfill, such as an open window, reaches the operators
/// behind it later. An older operator has had those events already.
fn refuse_events(target: &Node, older: &Node, input: usize) -> Result<()> {
    let mover = older.inputs[input].mover.as_ref();
    if older.rows == Rows::Passes || mover.is_some_and(|mover| mover.is_table) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "the old records for the new operator `{new}` would reach operator `{older}` a second \
         time. Give `{older}` another name, so that it begins empty, or leave out `from_history`",
        new = target.name,
        older = older.name
    )))
}
