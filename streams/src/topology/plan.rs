//! The stages of an app, ready to run as tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_streams_plan::{self as stored, topics};

use super::needs::{self, Loading, Needs};
use super::planner::{self, Given, Placed};
use super::{Graph, Node, Reading, Waits, backfill, ordering};
use crate::Time;
use crate::error::{Error, Result};
use crate::task::{Limits, Progress, Retrying, TaskId, Tolerance};
use crate::time::{Neighbours, Position, TopicTime};
use crate::topic::pattern;

/// How long a task waits for a slower input that does not advance.
const PATIENCE: Duration = Duration::from_secs(2);
const MAX_NAME_BYTES: usize = 100;

#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) app: String,
    pub(crate) stages: Vec<Stage>,
    /// The topics that each copy holds whole.
    pub(super) everywhere: BTreeSet<String>,
    /// The number of partitions of each topic that steps write to.
    pub(crate) outputs: BTreeMap<Arc<str>, u32>,
    /// For each output that is a pattern, the number of partitions of the topics that it creates.
    patterns: BTreeMap<Arc<str>, u32>,
    /// What the brokers accept in each topic that is written. The test driver has no limits.
    pub(crate) limits: BTreeMap<Arc<str>, Limits>,
    pub(crate) tolerance: Tolerance,
    /// For each input whose watermark other apps publish, their names.
    pub(crate) writers: BTreeMap<String, Vec<String>>,
    pub(crate) patience: Duration,
    /// Limits how long a frontier waits beside a quiet partition. Only the test driver has a limit.
    pub(crate) max_straggler_wait: Duration,
    /// What the program's author should know about it, or about this upgrade.
    pub(crate) warnings: Vec<String>,
    /// Present if a stage has retry topics.
    pub(crate) retrying: Option<Arc<Retrying>>,
    /// See [`Graph::renamed_key_types`].
    pub(super) renamed_key_types: Vec<(String, String)>,
}

#[derive(Clone)]
pub(crate) struct Stage {
    pub(crate) name: String,
    pub(crate) tasks: u32,
    /// The inputs of a step are indexes into this list, and come before it.
    pub(crate) steps: Vec<PlannedStep>,
    pub(crate) retries: Vec<RetryTopic>,
}

/// The records that replays give a stage again.
#[derive(Clone)]
pub(crate) struct RetryTopic {
    pub(crate) name: Arc<str>,
    pub(crate) partitions: u32,
    /// The index of the source that has read their originals.
    pub(crate) source: usize,
}

#[derive(Clone)]
pub(crate) struct PlannedStep {
    pub(crate) node: Node,
    pub(crate) partitions: u32,
    /// For each output, the step and the input of that step that read it last.
    pub(crate) last_readers: Vec<Option<(usize, usize)>>,
    pub(crate) needs: Needs,
    pub(crate) loading: Loading,
    /// What its events wait for before it takes them.
    pub(crate) waits: Waits,
    /// An event's own watermark is its stream time less this.
    pub(crate) disorder: Duration,
    /// The same for its results.
    pub(crate) result_disorder: Duration,
    /// For an input topic, its [`Position::input`].
    pub(crate) rank: u16,
    /// For an input topic, the topics that it meets.
    pub(crate) neighbours: Neighbours,
    /// A backfill runs it again for the operators after it, so its late events are known already.
    pub(crate) is_repeated: bool,
}

impl PlannedStep {
    /// For an input topic: the position that a partition with this progress has reached.
    pub(crate) fn position_of(&self, partition: u32, progress: &Progress) -> Position {
        let settings = self.node.reading().map(|reading| reading.topic.time);
        let stream_time = settings.map_or(Time::MIN, |it| progress.known.newest(it));
        let next_record = Position {
            partition,
            offset: progress.offset,
            ..Position::start_of(stream_time.as_millis(), self.rank)
        };
        let reached = Position::start_of(progress.reached.as_millis(), Position::FIRST_TOPIC);
        next_record.max(reached)
    }
}

impl Plan {
    /// `existing` has the number of partitions of each topic that exists.
    pub(crate) fn new(
        app: &str,
        graph: &Graph,
        existing: &BTreeMap<String, u32>,
        old: &stored::Plan,
        tolerance: Tolerance,
    ) -> Result<Self> {
        Self::check(app, graph)?;
        let mut nodes = graph.expand(existing)?;
        backfill::settle_history(&mut nodes, old);
        let given = Given { app, existing, old };
        let mut placed = planner::place(&nodes, given);
        let read = placed.iter().filter_map(|placed| placed.node.reading());
        if let Some(topic) = duplicate(read.map(|reading| &*reading.topic.name)) {
            return Err(Error::Invalid(format!(
                "two operators need the topic {topic}. Give one another name with \
                 `.named(\"..\")`, or let only one pattern match it"
            )));
        }
        let everywhere = graph.everywhere.iter();
        let mut plan = Self {
            app: app.to_owned(),
            stages: Vec::new(),
            everywhere: everywhere.map(|it| it.topic.name.to_string()).collect(),
            outputs: BTreeMap::new(),
            patterns: BTreeMap::new(),
            limits: BTreeMap::new(),
            tolerance,
            writers: BTreeMap::new(),
            patience: PATIENCE,
            max_straggler_wait: Duration::MAX,
            warnings: Vec::new(),
            retrying: None,
            renamed_key_types: graph.renamed_key_types.clone(),
        };
        plan.add_outputs(&placed, existing);
        plan.stages = stages(&mut placed);
        Ok(plan)
    }

    fn add_outputs(&mut self, placed: &[Placed], existing: &BTreeMap<String, u32>) {
        for placed in placed {
            let Some(topic) = &placed.node.target else {
                continue;
            };
            let found = existing.iter();
            let found = found.filter(|(name, _)| pattern::matches(&topic.name, name));
            self.outputs
                .extend(found.map(|(name, size)| (name.as_str().into(), *size)));
            let missing = match pattern::is_pattern(&topic.name) {
                true => &mut self.patterns,
                false => &mut self.outputs,
            };
            let partitions = topic.partitions.unwrap_or(placed.partitions);
            missing.entry(Arc::clone(&topic.name)).or_insert(partitions);
        }
    }

    /// The number of partitions that a topic which the app writes has, or is created with.
    pub(crate) fn size_of(&self, topic: &str) -> u32 {
        let of_pattern = || {
            let mut patterns = self.patterns.iter();
            patterns.find_map(|(pattern, size)| pattern::matches(pattern, topic).then_some(size))
        };
        self.outputs
            .get(topic)
            .or_else(of_pattern)
            .map_or(1, |size| *size)
    }

    /// A topic that is created for a pattern has the limits that are noted for the pattern.
    pub(crate) fn limits_of(&self, topic: &str) -> Option<Limits> {
        let mut all = self.limits.iter();
        let of_pattern = || all.find(|(pattern, _)| pattern::matches(pattern, topic));
        let found = self.limits.get_key_value(topic).or_else(of_pattern);
        found.map(|(_, limits)| *limits)
    }

    /// The outputs that are patterns.
    pub(crate) fn output_patterns(&self) -> impl Iterator<Item = &Arc<str>> {
        self.patterns.keys()
    }

    /// Whether only tables are written to a topic, so that it needs only the last row of a key.
    pub(crate) fn is_compacted(&self, topic: &str) -> bool {
        let steps = self.stages.iter().flat_map(|stage| &stage.steps);
        let targets = steps.filter_map(|step| step.node.target.as_ref());
        let mut targets = targets.filter(|it| *it.name == *topic).peekable();
        targets.peek().is_some() && targets.all(|target| target.is_compacted)
    }

    /// For each output whose watermark is published, the number of tasks of each stage that writes
    /// it.
    pub(crate) fn published(&self) -> BTreeMap<Arc<str>, BTreeMap<String, u32>> {
        let mut published: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for stage in &self.stages {
            for topic in stage
                .steps
                .iter()
                .filter_map(|it| it.node.published_target())
            {
                let stages = published.entry(Arc::clone(topic)).or_default();
                stages.insert(stage.name.clone(), stage.tasks);
            }
        }
        published
    }

    /// What the progress of all partitions says about the time of each input.
    pub(crate) fn topic_times<'a>(
        &self,
        partitions: impl Iterator<Item = (&'a str, Progress)>,
    ) -> BTreeMap<Arc<str>, TopicTime> {
        let mut own = BTreeMap::new();
        for (topic, progress) in partitions {
            if let Some(reading) = self.reading(topic).filter(|it| it.moved_format.is_none()) {
                let entry = own.entry(Arc::clone(&reading.topic.name));
                let time = entry.or_insert(TopicTime::UNKNOWN);
                time.add_partition(progress.known, reading.topic.time);
            }
        }
        let reached = BTreeMap::from_iter(own.keys().map(|it| (it, self.stages_after(it))));
        let mut all = own.clone();
        for (topic, time) in &mut all {
            let meets = |other| other != topic && !reached[other].is_disjoint(&reached[topic]);
            for (_, other) in own.iter().filter(|(other, _)| meets(*other)) {
                time.add_neighbour(*other);
            }
        }
        all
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

    /// The source of each of the program's own input topics.
    pub(crate) fn input_sources(&self) -> BTreeMap<&str, &PlannedStep> {
        let steps = self.stages.iter().flat_map(|stage| &stage.steps);
        let sources = steps.filter_map(|step| {
            let reading = step.node.reading().filter(|it| it.moved_format.is_none())?;
            Some((&*reading.topic.name, step))
        });
        sources.collect()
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
                    .any(|output| pattern::matches(output, topic))
        })
    }

    /// The stages that the records of a topic can reach.
    pub(super) fn stages_after(&self, topic: &str) -> BTreeSet<usize> {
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

    /// The number of tasks that write a repartition topic. `None` for any other topic.
    pub(crate) fn senders_of(&self, reading: &Reading) -> Option<u32> {
        reading.moved_format?;
        let (stage, step) = self.sender_of(&reading.topic.name)?;
        Some(self.stages[stage].steps[step].partitions)
    }

    /// The indexes of the stage and the step that write a repartition topic.
    pub(super) fn sender_of(&self, topic: &str) -> Option<(usize, usize)> {
        let writes = |step: &PlannedStep| {
            let target = step.node.target.as_ref();
            step.node.is_move && target.is_some_and(|target| *target.name == *topic)
        };
        let mut stages = self.stages.iter().enumerate();
        stages.find_map(|(index, stage)| Some((index, stage.steps.iter().position(writes)?)))
    }

    /// The topics that the events of a repartition topic have come through. Each follows those that
    /// feed it.
    pub(crate) fn topics_before(&self, topic: &str) -> Vec<Arc<str>> {
        let mut topics = Vec::new();
        let Some((stage, sender)) = self.sender_of(topic) else {
            return topics;
        };
        let mut pending = BTreeSet::from([sender]);
        while let Some(step) = pending.pop_last() {
            let node = &self.stages[stage].steps[step].node;
            if let Some(reading) = node.reading() {
                topics.extend(self.topics_before(&reading.topic.name));
                topics.push(Arc::clone(&reading.topic.name));
            }
            pending.extend(node.inputs.iter().map(|edge| edge.from.node));
        }
        topics
    }

    /// The steps that feed a step, by input. The reader of a repartition topic has its sender.
    pub(super) fn feeders_of(&self, (stage, step): (usize, usize)) -> Vec<(usize, usize)> {
        let node = &self.stages[stage].steps[step].node;
        if let Some(reading) = node.reading() {
            return self.sender_of(&reading.topic.name).into_iter().collect();
        }
        let edges = node.inputs.iter();
        edges.map(|edge| (stage, edge.from.node)).collect()
    }
}

fn stages(placed: &mut [Placed]) -> Vec<Stage> {
    let loadings = needs::loadings(placed);
    ordering::sort_scattered_input(placed);
    let (needs, waits) = needs::propagate(placed, &loadings);
    let disorders = ordering::disorders(placed);
    let ranks = ordering::ranks(placed, &needs);
    let neighbours = ordering::neighbours(placed, &waits, &loadings);
    let step = |index: usize| PlannedStep {
        node: placed[index].node.clone(),
        partitions: placed[index].partitions,
        last_readers: Vec::new(),
        needs: needs[index],
        loading: loadings[index],
        waits: waits[index],
        disorder: disorders[index].0,
        result_disorder: disorders[index].1,
        rank: ranks[index],
        neighbours: neighbours[index].clone(),
        is_repeated: false,
    };
    let firsts: BTreeSet<_> = placed.iter().map(|placed| placed.stage).collect();
    Vec::from_iter(firsts.into_iter().map(|it| Stage::new(it, placed, step)))
}

impl Stage {
    fn new(first: usize, placed: &[Placed], step_of: impl Fn(usize) -> PlannedStep) -> Self {
        let members: Vec<_> = (first..placed.len())
            .filter(|index| placed[*index].stage == first)
            .collect();
        let mut steps: Vec<PlannedStep> = Vec::new();
        for member in &members {
            let mut step = step_of(*member);
            for edge in &mut step.node.inputs {
                edge.from.node = members.partition_point(|member| *member < edge.from.node);
            }
            steps.push(step);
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
        Self::of_steps(name, steps)
    }

    /// The edges of `steps` must be indexes into that list.
    pub(super) fn of_steps(name: String, mut steps: Vec<PlannedStep>) -> Self {
        for index in 0..steps.len() {
            let (earlier, rest) = steps.split_at_mut(index);
            rest[0].last_readers.clear();
            for (input, edge) in rest[0].node.inputs.iter().enumerate() {
                let readers = &mut earlier[edge.from.node].last_readers;
                readers.resize(readers.len().max(edge.from.output + 1), None);
                readers[edge.from.output] = Some((index, input));
            }
        }
        let sources = steps.iter().filter(|step| step.node.reading().is_some());
        Self {
            name,
            tasks: sources.map(|step| step.partitions).max().unwrap_or(1),
            steps,
            retries: Vec::new(),
        }
    }

    /// The topics that it reads, with their numbers of partitions.
    pub(crate) fn inputs(&self) -> impl Iterator<Item = (&Reading, u32)> {
        self.steps
            .iter()
            .filter_map(|step| Some((step.node.reading()?, step.partitions)))
    }

    /// The topics that one task reads, with the retry topics last. They may differ in size.
    pub(crate) fn topics_of(&self, partition: u32) -> impl Iterator<Item = &Arc<str>> {
        let present = self
            .inputs()
            .filter(move |(_, partitions)| partition < *partitions);
        let retries = self.retries_of(partition).map(|topic| &topic.name);
        present
            .map(|(reading, _)| &reading.topic.name)
            .chain(retries)
    }

    pub(crate) fn retries_of(&self, partition: u32) -> impl Iterator<Item = &RetryTopic> {
        self.retries
            .iter()
            .filter(move |topic| partition < topic.partitions)
    }

    pub(crate) fn time_matters(&self) -> bool {
        self.steps.iter().any(|step| step.needs.time)
    }

    /// Whether an operator in this stage or a later one depends on the order of its events.
    pub(crate) fn order_matters(&self) -> bool {
        self.steps.iter().any(|step| step.needs.order)
    }

    /// Whether its watermark matters to this app or to those that read its outputs.
    pub(crate) fn carries_time(&self) -> bool {
        self.steps.iter().any(|step| step.needs.carries_time())
    }

    /// Whether a source takes part in the watermark of the stage's tasks.
    pub(crate) fn counts(&self, source: &PlannedStep) -> bool {
        match self.time_matters() {
            true => source.needs.time,
            false => source.needs.published_time || !self.carries_time(),
        }
    }

    pub(crate) fn outputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.steps
            .iter()
            .filter_map(|step| Some(&step.node.target.as_ref()?.name))
    }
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
    let mut whole = graph.everywhere.iter().map(|table| &table.topic);
    if let Some(topic) = whole.find(|topic| pattern::is_pattern(&topic.name)) {
        return Err(format!(
            "`table_everywhere` takes one topic, and {} is a pattern",
            topic.name
        ));
    }
    let keyed = graph.nodes.iter().filter(|node| node.is_keyed);
    match duplicate(keyed.map(|node| &*node.name)) {
        Some(name) => Err(format!(
            "two operators are called `{name}`, and state is stored under an operator's name. \
             Give one another name with `.named(\"..\")`"
        )),
        None => Ok(()),
    }
}

pub(crate) fn duplicate<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut seen = BTreeSet::new();
    names.find(|name| !seen.insert(*name))
}
