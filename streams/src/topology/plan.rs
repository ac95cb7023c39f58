//! The stages of an app, ready to run as tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_streams_plan::topics;

use super::planner::{self, Placed};
use super::{Graph, Node, Reading};
use crate::error::{Error, Result};
use crate::task::{Limits, TaskId, Tolerance};

const MAX_NAME_BYTES: usize = 100;

pub(crate) struct Plan {
    pub(crate) app: String,
    pub(crate) stages: Vec<Stage>,
    /// The topics that each copy holds whole.
    pub(super) everywhere: BTreeSet<String>,
    /// The number of partitions of each topic that steps write to.
    pub(crate) outputs: BTreeMap<Arc<str>, u32>,
    /// What the brokers accept in each topic that is written. The test driver has no limits.
    pub(crate) limits: BTreeMap<Arc<str>, Limits>,
    pub(crate) tolerance: Tolerance,
}

pub(crate) struct Stage {
    pub(crate) name: String,
    pub(crate) tasks: u32,
    /// The inputs of a step are indexes into this list, and come before it.
    pub(crate) steps: Vec<PlannedStep>,
}

pub(crate) struct PlannedStep {
    pub(crate) node: Node,
    pub(crate) partitions: u32,
    /// For each output, the step and the input of that step that read it last.
    pub(crate) last_readers: Vec<Option<(usize, usize)>>,
    /// This step or one after it, in any stage, depends on the watermark.
    pub(crate) time_matters: bool,
    /// No step before it in its stage holds events or the watermark back.
    pub(crate) is_direct: bool,
}

impl Plan {
    /// `existing` has the number of partitions of each topic that exists.
    pub(crate) fn new(
        app: &str,
        graph: &Graph,
        existing: &BTreeMap<String, u32>,
        tolerance: Tolerance,
    ) -> Result<Self> {
        Self::check(app, graph)?;
        let mut placed = planner::place(app, graph, existing)?;
        let read = placed.iter().filter_map(|placed| placed.node.reading());
        if let Some(topic) = duplicate(read.map(|reading| &*reading.topic.name)) {
            return Err(Error::Invalid(format!(
                "two steps need the topic {topic}. Give one another name with `.named(\"..\")`"
            )));
        }
        let time_matters = propagate_needs(&mut placed);
        let firsts: BTreeSet<_> = placed.iter().map(|placed| placed.stage).collect();
        let stages = firsts
            .into_iter()
            .map(|first| Stage::new(first, &placed, &time_matters));
        let mut outputs = BTreeMap::new();
        for placed in &placed {
            if let Some(topic) = &placed.node.target {
                let partitions = existing.get(&*topic.name).copied().or(topic.partitions);
                outputs
                    .entry(Arc::clone(&topic.name))
                    .or_insert(partitions.unwrap_or(placed.partitions));
            }
        }
        let everywhere = graph.everywhere.iter();
        Ok(Self {
            app: app.to_owned(),
            stages: stages.collect(),
            everywhere: everywhere
                .map(|(topic, _)| topic.name.to_string())
                .collect(),
            outputs,
            limits: BTreeMap::new(),
            tolerance,
        })
    }

    /// Finds the mistakes that do not depend on topics.
    pub(crate) fn check(app: &str, graph: &Graph) -> Result<()> {
        check(app, graph).map_err(Error::Invalid)
    }

    pub(crate) fn reading(&self, topic: &str) -> Option<&Reading> {
        let mut readings = self
            .stages
            .iter()
            .flat_map(Stage::inputs)
            .map(|(reading, _)| reading);
        readings.find(|reading| *reading.topic.name == *topic)
    }

    pub(crate) fn is_moved(&self, topic: &str) -> bool {
        self.reading(topic)
            .is_some_and(|reading| reading.moved_format.is_some())
    }

    pub(crate) fn state_topic(&self, stage: usize) -> Option<Arc<str>> {
        let stage = &self.stages[stage];
        let keeps_state = stage.steps.iter().any(|step| step.node.is_keyed)
            || stage
                .inputs()
                .any(|(reading, _)| reading.moved_format.is_some());
        keeps_state.then(|| topics::state(&self.app, &stage.name).into())
    }

    pub(crate) fn tasks(&self) -> impl Iterator<Item = TaskId> {
        let stages = self.stages.iter().enumerate();
        stages.flat_map(|(stage, Stage { tasks, .. })| {
            (0..*tasks).map(move |partition| TaskId { stage, partition })
        })
    }

    /// The stages that must finish before a bounded run can end a topic. A stage that feeds the
    /// program's own input in a loop is not waited for.
    pub(crate) fn writers_of(&self, topic: &str) -> impl Iterator<Item = usize> {
        let fed = if self.is_moved(topic) {
            BTreeSet::new()
        } else {
            self.stages_after(topic)
        };
        (0..self.stages.len()).filter(move |stage| {
            !fed.contains(stage)
                && self.stages[*stage]
                    .outputs()
                    .any(|output| **output == *topic)
        })
    }

    /// The stages that the records of a topic can reach.
    fn stages_after(&self, topic: &str) -> BTreeSet<usize> {
        let (mut reached, mut topics) = (BTreeSet::new(), vec![topic]);
        while let Some(topic) = topics.pop() {
            if let Some(stage) = self.reader_of(topic)
                && reached.insert(stage)
            {
                topics.extend(self.stages[stage].outputs().map(|output| &**output));
            }
        }
        reached
    }

    pub(crate) fn reader_of(&self, topic: &str) -> Option<usize> {
        self.stages
            .iter()
            .position(|stage| stage.topics_of(0).any(|input| **input == *topic))
    }

    /// The index of the stage that writes a moved topic.
    pub(crate) fn sender_of(&self, reading: &Reading) -> Option<usize> {
        reading.moved_format?;
        self.writers_of(&reading.topic.name).next()
    }
}

impl Stage {
    fn new(first: usize, placed: &[Placed], time_matters: &[bool]) -> Self {
        let members: Vec<_> = (first..placed.len())
            .filter(|index| placed[*index].stage == first)
            .collect();
        let mut steps: Vec<PlannedStep> = Vec::new();
        for (index, member) in members.iter().copied().enumerate() {
            let mut node = placed[member].node.clone();
            let mut is_direct = true;
            for (input, edge) in node.inputs.iter_mut().enumerate() {
                edge.from.node = members.partition_point(|member| *member < edge.from.node);
                let source = &mut steps[edge.from.node];
                let readers = &mut source.last_readers;
                readers.resize(readers.len().max(edge.from.output + 1), None);
                readers[edge.from.output] = Some((index, input));
                let is_table = source
                    .node
                    .reading()
                    .is_some_and(|reading| reading.is_table);
                is_direct &= source.is_direct && !source.node.is_keyed && !is_table;
            }
            steps.push(PlannedStep {
                node,
                partitions: placed[member].partitions,
                last_readers: Vec::new(),
                time_matters: time_matters[member],
                is_direct,
            });
        }
        let name = match steps.iter().find(|step| step.node.is_keyed) {
            Some(step) => step.node.name.clone(),
            None => {
                let reading = steps[0]
                    .node
                    .reading()
                    .expect("a stage begins with a source");
                format!("read.{}", reading.topic.name)
            }
        };
        let sources = steps.iter().filter(|step| step.node.reading().is_some());
        Self {
            name,
            tasks: sources.map(|step| step.partitions).max().unwrap_or(1),
            steps,
        }
    }

    /// The topics that it reads, with their numbers of partitions.
    pub(crate) fn inputs(&self) -> impl Iterator<Item = (&Reading, u32)> {
        self.steps
            .iter()
            .filter_map(|step| Some((step.node.reading()?, step.partitions)))
    }

    /// The topics that one task reads. Merged topics may differ in size.
    pub(crate) fn topics_of(&self, partition: u32) -> impl Iterator<Item = &Arc<str>> {
        let present = self
            .inputs()
            .filter(move |(_, partitions)| partition < *partitions);
        present.map(|(reading, _)| &reading.topic.name)
    }

    pub(crate) fn time_matters(&self) -> bool {
        self.steps.iter().any(|step| step.time_matters)
    }

    pub(crate) fn outputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.steps
            .iter()
            .filter_map(|step| Some(&step.node.target.as_ref()?.name))
    }
}

/// Passes what steps need on to the steps before them. Returns for which the watermark matters.
fn propagate_needs(placed: &mut [Placed]) -> Vec<bool> {
    let mut time_matters: Vec<_> = placed.iter().map(|placed| placed.node.uses_time).collect();
    for index in (0..placed.len()).rev() {
        let (before, rest) = placed.split_at_mut(index);
        let node = &rest[0].node;
        let is_moved = node
            .reading()
            .is_some_and(|reading| reading.moved_format.is_some());
        let sources = node.inputs.iter().map(|edge| edge.from.node);
        for source in sources.chain(is_moved.then(|| index - 1)) {
            time_matters[source] |= time_matters[index];
            before[source].node.needs_every_change |= node.needs_every_change;
        }
    }
    time_matters
}

fn check(app: &str, graph: &Graph) -> Result<(), String> {
    if let Some(problem) = graph.problems.first() {
        return Err(problem.clone());
    }
    if graph.nodes.is_empty() {
        return Err("it reads nothing. Begin with `app.stream(..)` or `app.table(..)`".to_owned());
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    for name in graph.nodes.iter().map(|node| &*node.name).chain([app]) {
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return Err(format!(
                "the name {name:?} must have 1 to {MAX_NAME_BYTES} letters, digits, `-` or `_`"
            ));
        }
    }
    if let Some(topic) = graph.topics().find(|topic| topic.partitions == Some(0)) {
        return Err(format!(
            "the topic {} needs at least one partition",
            topic.name
        ));
    }
    let keyed = graph.nodes.iter().filter(|node| node.is_keyed);
    match duplicate(keyed.map(|node| &*node.name)) {
        Some(name) => Err(format!(
            "two steps are called `{name}`, and state is stored under a step's name. Give one \
             another name with `.named(\"..\")`"
        )),
        None => Ok(()),
    }
}

pub(crate) fn duplicate<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut seen = BTreeSet::new();
    names.find(|name| !seen.insert(*name))
}
