//! What the events of an input can overwrite, as far as the app's plan shows.
//!
//! The plan lists the steps and outputs of each stage, but not how they are connected. So an event
//! is taken to pass all steps of its stage, and to reach all its outputs.

use std::collections::BTreeSet;

use highwater_streams_plan::{Input, LATEST, Plan, Stage};

/// What an event that comes a second time can overwrite, from the best case to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Overwrites {
    #[default]
    Nothing,
    /// The row of its own key.
    OwnKey,
    /// The row of a key that only the program can compute.
    ComputedKey,
    /// The result of a window, join or pattern that had other events too.
    TimedResult,
}

/// Where the events of an input end up.
#[derive(Debug, Default)]
pub(super) struct Reach {
    pub(super) overwrites: Overwrites,
    /// They reach a window, a join of streams or a pattern, which may have closed.
    pub(super) is_timed: bool,
    /// The other inputs whose events become the same rows.
    pub(super) rivals: BTreeSet<String>,
}

impl Reach {
    /// `compacted` names the outputs that are compacted.
    pub(super) fn of(plan: &Plan, topic: &str, compacted: &BTreeSet<String>) -> Self {
        let mut reach = Self::default();
        if plan.feeds_last_value(topic) {
            reach.overwrites = Overwrites::ComputedKey;
        } else if plan.keeps_last_value(topic) {
            reach.overwrites = Overwrites::OwnKey;
        }
        let (mut pending, mut reached) = (vec![(topic, false)], BTreeSet::new());
        while let Some((read, was_timed)) = pending.pop() {
            for stage in plan.stages.iter().filter(|stage| has_events(stage, read)) {
                let is_timed = was_timed || definitions(plan, stage).any(closes);
                reach.is_timed |= is_timed;
                if writes_only_aggregates(plan, stage) {
                    continue;
                }
                let writes_rows = stage.outputs.iter().any(|name| compacted.contains(name));
                if writes_rows || definitions(plan, stage).any(|kind| kind == LATEST) {
                    let overwrites = if is_timed {
                        Overwrites::TimedResult
                    } else if read != topic || writes_rows && stage.has_step("key_by") {
                        Overwrites::ComputedKey
                    } else {
                        reach.rivals.extend(rivals(plan, stage, compacted));
                        Overwrites::OwnKey
                    };
                    reach.overwrites = reach.overwrites.max(overwrites);
                }
                let outputs = stage.outputs.iter().map(|output| (&**output, is_timed));
                pending.extend(outputs.filter(|output| reached.insert(*output)));
            }
        }
        reach.rivals.remove(topic);
        // A moved topic is trimmed, so it does not show which record of a key is the newest.
        let is_moved = |name: &str| plan.input(name).is_some_and(|it| it.moved_format.is_some());
        if reach.overwrites == Overwrites::OwnKey
            && (is_moved(topic) || reach.rivals.iter().any(|rival| is_moved(rival)))
        {
            reach.overwrites = Overwrites::ComputedKey;
        }
        reach
    }
}

/// Whether the stage reads the topic as a stream. The rows of a table become one with `changes`.
fn has_events(stage: &Stage, topic: &str) -> bool {
    event_inputs(stage).any(|input| input.topic == topic)
}

fn event_inputs(stage: &Stage) -> impl Iterator<Item = &Input> {
    let has_changes = stage.has_step("changes");
    let inputs = stage.inputs.iter();
    inputs.filter(move |input| has_changes || !input.is_table)
}

/// The definitions of the steps with state, in order.
fn definitions<'a>(plan: &'a Plan, stage: &'a Stage) -> impl DoubleEndedIterator<Item = &'a str> {
    let states = stage.steps.iter().filter_map(|step| plan.state.get(step));
    let states = states.filter(|state| state.is_used && state.stage == stage.name);
    states.map(|state| &*state.definition)
}

/// Whether a step stops waiting for events once the watermark has passed them.
fn closes(definition: &str) -> bool {
    let kind = definition.split(' ').next();
    matches!(kind, Some("windows" | "sessions" | "join" | "pattern"))
}

/// Whether the stage ends in an aggregate for each output. An aggregate adds an old event to what
/// it has, so its next result is the newest.
fn writes_only_aggregates(plan: &Plan, stage: &Stage) -> bool {
    let outputs = stage.outputs.len();
    let passes_on = |kind: &str| kind == "at_most_every" || kind == "table_join" && outputs == 1;
    let last = definitions(plan, stage).rev();
    let last = last.filter(|kind| !passes_on(kind));
    let aggregates = last.take_while(|kind| matches!(*kind, "aggregate" | "regroup"));
    aggregates.count() >= outputs.max(1)
}

/// The inputs that the stage merges, and those of other stages with one of its compacted outputs.
fn rivals(plan: &Plan, stage: &Stage, compacted: &BTreeSet<String>) -> Vec<String> {
    let is_shared = |output: &String| compacted.contains(output) && stage.outputs.contains(output);
    let mut inputs = Vec::new();
    for other in &plan.stages {
        if other.name != stage.name {
            let shares = other.outputs.iter().any(is_shared);
            inputs.extend(other.inputs.iter().filter(|_| shares));
        } else if stage.has_step("merge") {
            inputs.extend(event_inputs(stage));
        }
    }
    Vec::from_iter(inputs.into_iter().map(|input| input.topic.clone()))
}
