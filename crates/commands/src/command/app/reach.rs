//! What the events of an input can overwrite, as far as the app's plan shows.
//!
//! An event is taken to pass all steps of its stage. It can overwrite the rows of a compacted
//! output unless all that is written there has passed an aggregate.

use std::collections::BTreeSet;

use highwater_streams_plan::{IN_TIME_ORDER, Input, LATEST, Plan, Stage, is_sink};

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
        let holds_rows = |name: &String| {
            let mut stages = plan.stages.iter();
            compacted.contains(name)
                && stages.any(|stage| Direct::of(plan, stage).outputs.contains(&&**name))
        };
        let (mut pending, mut reached) = (vec![(topic, false)], BTreeSet::new());
        while let Some((read, was_timed)) = pending.pop() {
            for stage in plan.stages.iter().filter(|stage| has_events(stage, read)) {
                let is_timed = was_timed || definitions(plan, stage).flatten().any(closes);
                reach.is_timed |= is_timed;
                let direct = Direct::of(plan, stage);
                if direct.keeps_rows || stage.outputs.iter().any(holds_rows) {
                    let overwrites = if is_timed {
                        Overwrites::TimedResult
                    } else if read != topic || writers(plan, stage, compacted).any(rekeys) {
                        Overwrites::ComputedKey
                    } else {
                        let others = writers(plan, stage, compacted);
                        let others = others.filter(|other| other.name != stage.name);
                        let inputs = others.flat_map(|other| &other.inputs);
                        let inputs = inputs.chain(event_inputs(stage));
                        reach.rivals.extend(inputs.map(|input| input.topic.clone()));
                        Overwrites::OwnKey
                    };
                    reach.overwrites = reach.overwrites.max(overwrites);
                }
                let outputs = direct.outputs.iter().map(|output| (*output, is_timed));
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

/// Whether a step of this name is behind a `deduplicate` in the stage that reads `topic`.
pub(super) fn is_behind_deduplicate(plan: &Plan, topic: &str, step: &str) -> bool {
    let mut stages = plan.stages.iter().filter(|stage| has_events(stage, topic));
    stages.any(|stage| {
        let mut is_behind: Vec<bool> = Vec::new();
        for kind in stage.step_kinds() {
            let mut sources = stage.sources(is_behind.len()).into_iter();
            is_behind.push(kind == "deduplicate" || sources.any(|from| is_behind[from]));
        }
        let mut steps = stage.steps.iter().zip(is_behind);
        steps.any(|(name, is_behind)| name == step && is_behind)
    })
}

/// Whether the changes of a table may reach a moved topic as events. The plan that a reset leaves
/// does not tell.
pub(super) fn moves_changes(plan: &Plan) -> bool {
    let moves_events = |output: &String| {
        (plan.input(output)).is_some_and(|input| input.moved_format.is_some() && !input.is_table)
    };
    let mut stages = plan.stages.iter().filter(|stage| stage.has_step("changes"));
    plan.stages.is_empty() || stages.any(|stage| stage.outputs.iter().any(moves_events))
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

fn rekeys(stage: &Stage) -> bool {
    stage.has_step("key_by")
}

/// The definition of each step, in order; `None` for one without state.
fn definitions<'a>(plan: &'a Plan, stage: &'a Stage) -> impl Iterator<Item = Option<&'a str>> {
    stage.steps.iter().map(|step| {
        let state = plan.state.get(step);
        let state = state.filter(|state| state.is_used && state.stage == stage.name);
        state.map(|state| &*state.definition)
    })
}

/// Whether a step stops waiting for events once the watermark has passed them.
fn closes(definition: &str) -> bool {
    let kind = definition.split(' ').next().unwrap_or_default();
    let windows = ["windows", "sessions", "days", "weeks", "months", "years"];
    windows.contains(&kind) || ["join", "pattern", "sort_by_time"].contains(&kind)
}

/// What events reach in a stage without passing an aggregate. An aggregate adds an old event to
/// what it has, so its next result is the newest. So is that of a join of tables.
#[derive(Default)]
struct Direct<'a> {
    outputs: Vec<&'a str>,
    /// They reach `latest()`.
    keeps_rows: bool,
}

impl<'a> Direct<'a> {
    fn of(plan: &Plan, stage: &'a Stage) -> Self {
        let kinds = stage.step_kinds();
        // There is one output for each sink, in order. An old plan hides the kinds of some steps.
        let is_paired = kinds.iter().filter(|kind| is_sink(kind)).count() == stage.outputs.len();
        let (mut direct, mut outputs) = (Self::default(), stage.outputs.iter().map(String::as_str));
        let mut is_newest: Vec<bool> = Vec::new();
        for (definition, kind) in definitions(plan, stage).zip(kinds) {
            let sources = stage.sources(is_newest.len());
            let gets_newest = !sources.is_empty() && sources.iter().all(|from| is_newest[*from]);
            direct.keeps_rows |= !gets_newest && definition == Some(LATEST);
            if is_sink(kind) && is_paired {
                direct
                    .outputs
                    .extend(outputs.next().filter(|_| !gets_newest));
            }
            let definition = definition.map(|it| it.trim_end_matches(IN_TIME_ORDER));
            is_newest.push(match definition {
                Some("aggregate" | "regroup" | "table_join" | "join_on") => true,
                None | Some("at_most_every" | "expire_after" | LATEST) => gets_newest,
                Some(_) => false,
            });
        }
        direct.outputs.extend(outputs);
        direct
    }
}

/// The stages that write to one of the compacted outputs of `stage`, which is among them.
fn writers<'a>(
    plan: &'a Plan,
    stage: &'a Stage,
    compacted: &'a BTreeSet<String>,
) -> impl Iterator<Item = &'a Stage> {
    let is_shared = |output: &String| compacted.contains(output) && stage.outputs.contains(output);
    let stages = plan.stages.iter();
    stages.filter(move |other| other.outputs.iter().any(is_shared))
}

#[cfg(test)]
mod tests {
    use highwater_streams_plan::StepState;

    use super::*;

    #[test]
    fn only_the_result_of_a_step_that_builds_on_its_state_is_the_newest() {
        let is_direct = |definition: &str| {
            let steps = Vec::from(["read", "step", "to"].map(String::from));
            let stage = Stage {
                kinds: steps.clone(),
                steps,
                edges: vec![vec![], vec![0], vec![1]],
                outputs: vec!["out".into()],
                ..Stage::default()
            };
            let mut plan = Plan::default();
            let state = StepState {
                definition: definition.into(),
                is_used: true,
                ..StepState::default()
            };
            plan.state.insert("step".into(), state);
            Direct::of(&plan, &stage).outputs == ["out"]
        };
        let steps = ["table_join", "table_join, in time order", "sort_by_time"];
        assert_eq!(steps.map(is_direct), [false, false, true]);
    }
}
