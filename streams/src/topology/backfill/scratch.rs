//! Makes the plan of a backfill, which has changelogs and repartition topics of its own.
//!
//! Its operators are those of the app's plan, with the same partitions, order keys and waits. So
//! the state that they have at the end is the one that they would have had in the app.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_streams_plan::{self as stored, held, state_log, topics};

use super::{Backfill, Id};
use crate::steps::{RESULTS, source, stateless};
use crate::time::{Mark, Neighbours, Position};
use crate::topology::{
    Edge, Loading, Needs, Node, Plan, PlannedStep, Port, Rows, Stage, Waits, Work,
};
use crate::{Time, Topic};

/// The state that a backfill copies from one of its changelogs to one of the app.
pub(crate) struct Transfer {
    pub(crate) from: Arc<str>,
    pub(crate) to: Arc<str>,
    pub(crate) partitions: u32,
    pub(crate) operators: BTreeMap<String, Copying>,
}

/// What becomes of the entries that the app's changelog has of an operator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Copying {
    /// There are none, or the new ones overwrite them.
    Add,
    /// They are deleted first.
    Replace,
    /// They stay. An older `expire_after` so learns of the rows that it has deleted and that the
    /// backfill has brought back, and deletes them again.
    AddMissing,
}

impl Transfer {
    /// What to do with a record of a changelog. `None` if it is not copied.
    pub(crate) fn copying(&self, key: &[u8]) -> Option<Copying> {
        let copying = *self.operators.get(state_log::operator(key)?)?;
        let is_of_sorter = held::Entry::parse(state_log::split_part(key).0).is_some();
        (copying != Copying::AddMissing || !is_of_sorter).then_some(copying)
    }
}

impl Backfill {
    /// The topic that has a backfill's offsets. Those of the app's group must stay.
    pub(crate) fn offsets_topic(app: &str) -> String {
        topics::state(app, "backfill.offsets")
    }

    /// `existing` has the number of partitions of each topic. No record that the app has yet to
    /// read precedes `unread`.
    pub(crate) fn plan(
        &self,
        app: &Plan,
        existing: &BTreeMap<String, u32>,
        unread: Position,
    ) -> Plan {
        let mut plan = app.clone();
        plan.tolerance.leaves_failed_out = true;
        plan.warnings.clear();
        plan.stages = (0..app.stages.len())
            .filter_map(|stage| self.stage(app, stage, existing, unread))
            .collect();
        plan.outputs.retain(|topic, _| !app.is_moved(topic));
        for topic in self.repartition_topics(app) {
            let partitions = app.size_of(topic);
            plan.outputs.insert(scratch_topic(app, topic), partitions);
        }
        plan
    }

    pub(crate) fn transfers(&self, app: &Plan, old: &stored::Plan) -> Vec<Transfer> {
        let mut transfers = Vec::new();
        for (index, stage) in app.stages.iter().enumerate() {
            let mut operators = BTreeMap::new();
            for (step, planned) in stage.steps.iter().enumerate() {
                let copying = self.copying((index, step), &planned.node, old);
                operators.extend(copying.map(|it| (planned.node.name.clone(), it)));
            }
            if !operators.is_empty() {
                transfers.push(Transfer {
                    from: topics::state(&app.app, &scratch_stage(stage)).into(),
                    to: topics::state(&app.app, &stage.name).into(),
                    partitions: stage.tasks,
                    operators,
                });
            }
        }
        transfers
    }

    fn copying(&self, id: Id, node: &Node, old: &stored::Plan) -> Option<Copying> {
        if !self.kept.contains(&id) {
            let expires = node.rows == Rows::Passes && node.time_to_live.is_some();
            return (expires && self.part.operators.contains(&id)).then_some(Copying::AddMissing);
        }
        let state = old.state.get(&node.name);
        let is_new = state.is_none() && !old.incomplete.contains_key(&node.name);
        // A lookup that has run already may hold events, which the backfill does not bring.
        let has_run = super::takes_only_rows(node) && state.is_some_and(|state| state.is_used);
        Some(if is_new || has_run {
            Copying::Add
        } else {
            Copying::Replace
        })
    }

    /// `None` if no operator of the app's stage takes part.
    fn stage(
        &self,
        app: &Plan,
        index: usize,
        existing: &BTreeMap<String, u32>,
        unread: Position,
    ) -> Option<Stage> {
        let stage = &app.stages[index];
        let mut steps = vec![silent_input(unread)];
        let mut changelog = None;
        // By their indexes in the app's stage.
        let mut places = BTreeMap::new();
        for id in self.part.operators.range((index, 0)..(index + 1, 0)) {
            let mut step = stage.steps[id.1].clone();
            for (input, edge) in step.node.inputs.iter_mut().enumerate() {
                if self.part.edges.contains(&(*id, input)) {
                    edge.from.node = places[&edge.from.node];
                } else {
                    edge.from = results_of(0);
                }
            }
            if step.node.is_keyed && !self.kept.contains(id) {
                if let Some(stored_rows) = step.node.stored_rows.clone() {
                    let source = *changelog.get_or_insert_with(|| {
                        let topic = topics::state(&app.app, &stage.name);
                        steps.push(changelog_source(&topic, existing[&topic]));
                        steps.len() - 1
                    });
                    step.node.work = Work::Step(stored_rows);
                    step.node.inputs[0].from = results_of(source);
                    step.waits = Waits::ForNothing;
                } else if !reads_one_partition(stage, id.1) {
                    // What it held at the end would be lost with its state.
                    step.waits = Waits::InArrivalOrder;
                }
                step.is_repeated = true;
            }
            use_scratch_topics(app, &mut step.node);
            places.insert(id.1, steps.len());
            steps.push(step);
        }
        (!places.is_empty()).then(|| Stage::of_steps(scratch_stage(stage), steps))
    }
}

fn scratch_stage(stage: &Stage) -> String {
    format!("backfill.stage.{}", stage.name)
}

fn scratch_topic(app: &Plan, repartition_topic: &str) -> Arc<str> {
    let rest = &repartition_topic[app.app.len() + 1..];
    format!("{}{rest}", topics::backfill_prefix(&app.app)).into()
}

fn use_scratch_topics(app: &Plan, node: &mut Node) {
    if let Work::Read(reading) = &mut node.work
        && reading.moved_format.is_some()
    {
        reading.topic.name = scratch_topic(app, &reading.topic.name);
    }
    if let Some(topic) = &mut node.target {
        // The readers of an output wait for the app, which has the rest of its results.
        topic.publishes_watermark = false;
        if node.is_move {
            topic.name = scratch_topic(app, &topic.name);
        }
    }
}

/// Whether all input of an operator comes from one partition, so that none of it has to wait.
fn reads_one_partition(stage: &Stage, index: usize) -> bool {
    let node = &stage.steps[index].node;
    match (node.reading(), &node.inputs[..]) {
        (Some(reading), _) => reading.moved_format.is_none(),
        (None, [only]) => node.stored_rows.is_none() && reads_one_partition(stage, only.from.node),
        (None, _) => false,
    }
}

fn results_of(node: usize) -> Port {
    Port {
        node,
        output: RESULTS,
    }
}

/// Stands for each input that gets no old records, such as the events of a new lookup. What the
/// operator has of its other input from `unread` on stays held, since those events may precede it.
///
/// It has no watermark, because the times of those events can be far behind their positions. A
/// versioned lookup would otherwise drop versions that they need.
fn silent_input(unread: Position) -> PlannedStep {
    let bounds = Mark {
        watermark: Time::MIN,
        frontier: unread,
    };
    let inputs: Vec<Edge> = Vec::new();
    let node = stateless::node("silence", inputs, move |pass| {
        pass.hold_at(bounds);
        Ok(())
    });
    unordered_step(node, 1)
}

fn changelog_source(topic: &str, partitions: u32) -> PlannedStep {
    let topic = Topic::<Bytes, Bytes>::bytes(topic);
    PlannedStep {
        loading: Loading::First,
        ..unordered_step(source::table(&topic), partitions)
    }
}

fn unordered_step(node: Node, partitions: u32) -> PlannedStep {
    PlannedStep {
        node,
        partitions,
        last_readers: Vec::new(),
        needs: Needs::default(),
        loading: Loading::WithEvents,
        waits: Waits::ForNothing,
        disorder: std::time::Duration::ZERO,
        result_disorder: std::time::Duration::ZERO,
        rank: Position::FIRST_TOPIC,
        neighbours: Neighbours::default(),
        is_repeated: false,
    }
}
