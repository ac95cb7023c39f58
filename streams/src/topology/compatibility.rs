//! Compares a plan with the one that the app has stored, and makes the next one to store.

use std::collections::BTreeSet;

use highwater_streams_plan as stored;

use super::{Fingerprint, Node, Plan, PlannedStep, Reading, Waits, Work, duplicate};
use crate::error::{Error, Result};
use crate::state::{Persist, Store};
use crate::task::Setup;

impl Plan {
    /// Gives each stage the name that its state is stored under, and checks that the state fits.
    /// Inputs that are new have no id and no starts in the result.
    pub(crate) fn succeed(&mut self, old: &stored::Plan) -> Result<stored::Plan> {
        check_version(old)?;
        for stage in &mut self.stages {
            let mut keyed = stage.steps.iter().filter(|step| step.node.is_keyed);
            if let Some(state) = keyed.find_map(|step| old.state.get(&step.node.name)) {
                stage.name.clone_from(&state.stage);
            }
        }
        if let Some(name) = duplicate(self.stages.iter().map(|stage| &*stage.name)) {
            return Err(Error::Incompatible(format!(
                "the operators of stage `{name}` no longer run together, but share a changelog. \
                 Keep what led their events to one repartition topic, or restore a savepoint"
            )));
        }
        let mut new = stored::Plan {
            version: stored::VERSION,
            stages: Vec::new(),
            state: old.state.clone(),
            everywhere: self.everywhere.clone(),
            program: String::new(),
            incomplete: old.incomplete.clone(),
            fills: Vec::new(),
            former_inputs: self.former_inputs(old),
            before_reset: old.before_reset.clone(),
            repartitioned: old.repartitioned.clone(),
            previous_operators: None,
            allows_rollback: false,
            destinations: old.destinations.clone(),
        };
        new.state
            .values_mut()
            .for_each(|state| state.is_used = false);
        for stage in &self.stages {
            for step in stage.steps.iter().filter(|step| step.node.is_keyed) {
                let before = old.state.get(&step.node.name);
                let state = step_state(&stage.name, step, before, &self.renamed_key_types)?;
                if before.is_some_and(|it| !it.is_used) && !step.node.is_lookup() {
                    self.warnings.push(warning_of_return(&step.node.name));
                }
                new.incomplete.remove(&step.node.name);
                new.state.insert(step.node.name.clone(), state);
            }
        }
        for (name, before) in &old.state {
            if before.is_used && !new.state[name].is_used {
                self.warnings.push(format!(
                    "this program lacks the operator `{name}`, which misses all events from now \
                     on. The rows that it has given stay in later operators and outputs. If this \
                     is an earlier program that has started by mistake, stop it and restart the \
                     other instances"
                ));
            }
        }
        new.stages = (0..self.stages.len())
            .map(|index| self.describe(index, old))
            .collect();
        let is_same = Fingerprint::of(old) == Fingerprint::of(&new);
        let newest = old.stages.iter().map(|stage| stage.format).max();
        for stage in &mut new.stages {
            let before = old
                .stages
                .iter()
                .find(|it| is_same && it.name == stage.name);
            stage.format = before.map_or(newest.unwrap_or(0) + 1, |before| before.format);
        }
        new.previous_operators = previous_operators(old, &new);
        new.allows_rollback = old.allows_rollback && old.used_operators() == new.used_operators();
        Ok(new)
    }

    fn former_inputs(&self, old: &stored::Plan) -> Vec<stored::Input> {
        let last = old.stages.iter().flat_map(|stage| &stage.inputs);
        let all = old.former_inputs.iter().chain(last);
        all.filter(|input| input.moved_format.is_none() && self.reading(&input.topic).is_none())
            .cloned()
            .collect()
    }

    fn describe(&self, index: usize, old: &stored::Plan) -> stored::Stage {
        let stage = &self.stages[index];
        let inputs = stage.inputs().map(|(reading, partitions)| {
            let topic = &reading.topic.name;
            stored::Input {
                topic: topic.to_string(),
                partitions,
                moved_format: reading.moved_format,
                has_grown: old.has_grown(topic, partitions),
                is_table: reading.is_table,
                is_matched: reading.merge.is_some(),
                joined_after: None,
                placement: self.placement(topic),
                // One that comes back keeps its starts, and so skips nothing in new partitions.
                ..old.known_input(topic).cloned().unwrap_or_default()
            }
        });
        let retries = stage.retries.iter();
        let nodes = || stage.steps.iter().map(|step| &step.node);
        let sources = |node: &Node| node.inputs.iter().map(|edge| edge.from.node).collect();
        stored::Stage {
            name: stage.name.clone(),
            tasks: stage.tasks,
            format: 0,
            inputs: inputs.collect(),
            retries: retries
                .map(|it| (it.name.to_string(), it.partitions))
                .collect(),
            steps: nodes().map(|node| node.name.clone()).collect(),
            kinds: nodes().map(|node| node.kind.clone()).collect(),
            edges: nodes().map(sources).collect(),
            outputs: stage.outputs().map(ToString::to_string).collect(),
            state_topic: self.state_topic(index).map(|topic| topic.to_string()),
        }
    }

    /// A step behind a moved topic that gets `in_time_order`. The changes that `old` has sent it
    /// may have times that fall, and must not be sorted.
    pub(crate) fn new_sorter(&self, topic: &str, old: &stored::Plan) -> Option<&str> {
        let steps = self.stages[self.reader_of(topic)?].steps.iter();
        let is_new =
            |node: &&Node| (old.state.get(&node.name)).is_some_and(|it| begins_to_sort(node, it));
        steps
            .map(|step| &step.node)
            .find(is_new)
            .map(|node| &*node.name)
    }

    /// The step that reads a topic.
    pub(crate) fn source_of(&self, topic: &str) -> Option<(&PlannedStep, &Reading)> {
        let steps = self.stages.iter().flat_map(|stage| &stage.steps);
        let mut sources = steps.filter_map(|step| Some((step, step.node.reading()?)));
        sources.find(|(_, reading)| *reading.topic.name == *topic)
    }

    /// Whether this plan can process what an earlier one left in a moved topic.
    pub(crate) fn can_read(&self, topic: &str, format: u32) -> bool {
        self.source_of(topic).is_some_and(|(step, reading)| {
            let converts = |own| converts(&step.node, format, own);
            reading.moved_format.is_some_and(converts) || (reading.reads_format)(format)
        })
    }
}

fn check_version(old: &stored::Plan) -> Result<()> {
    let problem = match old.version {
        stored::UNFINISHED => {
            "`highwater app reset` or `app restore` has not finished. Wait for it, or run it again"
        }
        version if version > stored::VERSION => "a newer version of highwater-streams wrote it",
        _ => return Ok(()),
    };
    Err(Error::Incompatible(problem.into()))
}

fn warning_of_return(operator: &str) -> String {
    format!(
        "operator `{operator}` is back with its old state, and lacks the events that were read \
         without it. Under another name it can begin with `from_history`"
    )
}

fn previous_operators(old: &stored::Plan, new: &stored::Plan) -> Option<BTreeSet<String>> {
    let before = old.used_operators();
    if before == new.used_operators() {
        return old.previous_operators.clone();
    }
    if old.stages.is_empty() || old.is_rolled_back_by(new) {
        return None;
    }
    Some(before)
}

/// Whether each key of the type named `old` has the same bytes as its equal of the type `new`.
fn keeps_keys(old: &str, new: &str, renamed: &[(String, String)]) -> bool {
    let is_renamed = |(from, to): &(String, String)| {
        // An operator may store a key together with a window or a sequence number.
        keeps_bytes(&old.replace(from, to), new)
    };
    keeps_bytes(old, new) || renamed.iter().any(is_renamed)
}

/// Whether the two names differ at most in wider integers.
fn keeps_bytes(old: &str, new: &str) -> bool {
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '_';
    let mut parts = old.split(is_separator).zip(new.split(is_separator));
    old.matches(is_separator).eq(new.matches(is_separator))
        && parts.all(|(old, new)| old == new || is_wider_integer(old, new))
}

/// Keys are written as text, so an integer keeps its bytes in any type that can hold it.
fn is_wider_integer(old: &str, new: &str) -> bool {
    let value_bits = |name: &str| {
        let (sign, width) = name.split_at_checked(1)?;
        let width = match width {
            "size" => usize::BITS,
            width => width.parse().ok()?,
        };
        match sign {
            "u" => Some(width),
            "i" => width.checked_sub(1),
            _ => None,
        }
    };
    let loses_sign = old.starts_with('i') && new.starts_with('u');
    let bits = value_bits(old).zip(value_bits(new));
    !loses_sign && bits.is_some_and(|(old, new)| old <= new)
}

/// The other way is refused, because the changes that wait in the step would be lost.
fn begins_to_sort(node: &Node, old: &stored::StepState) -> bool {
    node.in_time_order && old.definition == node.kind
}

fn converts(node: &Node, from: u32, to: u32) -> bool {
    from == to
        || node
            .upgrades
            .iter()
            .any(|upgrade| upgrade.reads(from) && upgrade.to == to)
}

fn step_state(
    stage: &str,
    step: &PlannedStep,
    before: Option<&stored::StepState>,
    renamed_key_types: &[(String, String)],
) -> Result<stored::StepState> {
    let mut empty = match &step.node.work {
        Work::Step(build) => Some(build(&Setup::new(step, &Store::default()))?),
        Work::Read(_) => None,
    };
    let stores = empty.as_mut().map_or_else(Vec::new, |step| step.caches());
    let mut state = before.cloned().unwrap_or_else(|| stored::StepState {
        stage: stage.to_owned(),
        partitions: step.partitions,
        definition: step.node.definition.clone(),
        ..stored::StepState::default()
    });
    let conflict = conflict(stage, step, &stores, &state, renamed_key_types);
    if let Some(conflict) = conflict {
        let name = &step.node.name;
        return Err(Error::Incompatible(format!(
            "operator `{name}` {conflict}. Under another name the operator begins with empty state"
        )));
    }
    let count = state.formats.len().max(stores.len());
    state.formats.resize(count, BTreeSet::new());
    for (known, store) in state.formats.iter_mut().zip(&stores) {
        known.insert(store.format());
    }
    Ok(stored::StepState {
        definition: step.node.definition.clone(),
        key_types: stores.iter().map(|it| it.key_type()).collect(),
        is_used: true,
        waits_for_frontier: step.waits == Waits::ForFrontier,
        paired_stores: Some(stores.iter().filter_map(|it| it.paired_store()).collect()),
        ..state
    })
}

fn conflict(
    stage: &str,
    step: &PlannedStep,
    stores: &[&mut dyn Persist],
    old: &stored::StepState,
    renamed_key_types: &[(String, String)],
) -> Option<String> {
    let node = &step.node;
    let reads = |store: &dyn Persist, old| converts(node, old, store.format()) || store.reads(old);
    let key_types = stores.iter().map(|store| store.key_type());
    let mut key_types = old.key_types.iter().zip(key_types);
    let other_keys = key_types.find(|(old, new)| !keeps_keys(old, new, renamed_key_types));
    let mut stores = old.formats.iter().zip(stores);
    if old.definition != node.definition && !begins_to_sort(node, old) {
        Some(format!(
            "was \"{}\" and is \"{}\"",
            old.definition, node.definition
        ))
    } else if old.stage != stage {
        Some(format!(
            "has its state in stage `{}` and would run in `{stage}`",
            old.stage
        ))
    } else if let Some((old, new)) = other_keys {
        Some(format!(
            "had keys of type `{old}` and has `{new}`, so it would not find its state. If the keys \
             have the same bytes, say so with `App::renamed_key_type({old:?}, {new:?})`"
        ))
    } else if !stores.all(|(known, own)| known.iter().all(|old| reads(&**own, *old))) {
        let remedy = "Convert each that it has ever stored with a `.state_from(|old: Old| ..)`";
        Some(format!("has stored another type. {remedy}"))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::Settings;
    use crate::{App, Key, Topic};

    /// The next stored plan of a count by `key`.
    fn upgrade<K: Key>(old: &stored::Plan, key: fn(&String) -> K) -> Result<stored::Plan> {
        upgrade_app(App::new("app"), old, key)
    }

    fn upgrade_app<K: Key>(
        app: App,
        old: &stored::Plan,
        key: fn(&String) -> K,
    ) -> Result<stored::Plan> {
        let events = app.stream(&Topic::<String, _>::text("in"));
        events.key_by(key).count().to(&Topic::json("out"));
        let topics = [("in".into(), 1)].into();
        let tolerance = Settings::new("app").tolerance;
        Plan::new("app", &app.take_graph(), &topics, old, tolerance)?.succeed(old)
    }

    #[test]
    fn another_type_of_key_is_refused() {
        let old = upgrade(&stored::Plan::default(), String::clone).unwrap();
        let pair = |word: &String| (word.len(), Some(word.clone()));
        let error = upgrade(&old, pair).unwrap_err().to_string();
        let expected = "had keys of type `String` and has `(usize, Option<String>)`";
        assert!(error.contains(expected), "{error}");
    }

    #[test]
    fn a_key_type_may_change_if_the_program_says_that_it_keeps_its_bytes() {
        let old = upgrade(&stored::Plan::default(), |_| 1_u64).unwrap();
        let app = App::new("app").renamed_key_type("u64", "String");
        let new = upgrade_app(app, &old, String::clone).unwrap();
        upgrade(&new, String::clone).unwrap();
    }

    #[test]
    fn an_integer_key_may_become_wider_only() {
        let old = upgrade(&stored::Plan::default(), |_| (1_u32, true)).unwrap();
        upgrade(&old, |_| (1_u64, true)).unwrap();
        upgrade(&old, |_| (1_i64, true)).unwrap();
        for (old, new) in [
            ("u64", "u32"),
            ("u32", "i32"),
            ("i8", "u64"),
            ("u8", "(u8, u8)"),
        ] {
            assert!(!keeps_bytes(old, new), "{old} {new}");
        }
    }
}
