//! The graph of steps that a program builds, and its division into stages.

mod backfill;
mod compatibility;
mod destinations;
mod fingerprint;
mod needs;
mod ordering;
mod patterns;
mod plan;
mod planner;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::batch::Record;

pub(crate) use self::backfill::{Backfill, Copying, Transfer};
pub(crate) use self::destinations::{Names, Routes, is_table_of_lookup, remembers};
pub(crate) use self::fingerprint::{Fingerprint, Flow};
pub(crate) use self::needs::{Loading, Needs};
pub(crate) use self::ordering::{Ordering, Waits};
pub(crate) use self::plan::{Plan, PlannedStep, RetryTopic, Stage, duplicate};
use crate::error::{Error, Result};
use crate::state::Upgrade;
use crate::task::{Setup, Source, Step};
use crate::topic::{TopicSettings, pattern};
use crate::{Fetch, OnUnreadable};

pub(crate) type BuildStep = Arc<dyn Fn(&Setup<'_>) -> Result<Box<dyn Step>> + Send + Sync>;
pub(crate) type BuildSource = Arc<dyn Fn(&Setup<'_>) -> Box<dyn Source> + Send + Sync>;
pub(crate) type ApplyRecord = Arc<dyn Fn(&Record) -> Result<(), String> + Send + Sync>;
pub(crate) type ClearRows = Arc<dyn Fn() + Send + Sync>;
pub(crate) type ToJson = fn(&Record) -> Option<String>;
pub(crate) type FetchFor = Arc<dyn Fn(&Bytes) -> Option<Fetch> + Send + Sync>;
/// Whether values of the format with this id can be read without `state_from`.
pub(crate) type ReadsFormat = fn(u32) -> bool;

/// Invariant: a node's inputs come before it.
#[derive(Default)]
pub(crate) struct Graph {
    pub(crate) nodes: Vec<Node>,
    /// The source node of each topic that is read, and its `Topic` with the type of its events.
    pub(crate) sources: BTreeMap<String, (usize, Box<dyn Any + Send + Sync>)>,
    /// The topics that each copy reads whole.
    pub(crate) everywhere: Vec<WholeTopic>,
    /// Mistakes in the program, which are reported when the app starts.
    pub(crate) problems: Vec<String>,
    /// The old and the new name of each type whose keys have kept their bytes.
    pub(crate) renamed_key_types: Vec<(String, String)>,
}

/// A table that each copy keeps of all partitions of a topic.
pub(crate) struct WholeTopic {
    pub(crate) topic: TopicSettings,
    pub(crate) apply: ApplyRecord,
    pub(crate) clear: ClearRows,
}

impl Graph {
    pub(crate) fn add(&mut self, mut node: Node) -> usize {
        node.number = self.nodes.len() as u64;
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Applies a record to the tables that hold its topic whole. Returns why one skipped it.
    pub(crate) fn update_everywhere(
        &self,
        topic: &str,
        partition: u32,
        record: &Record,
        on_unreadable: OnUnreadable,
    ) -> Result<Option<String>> {
        let tables = self.everywhere.iter().filter(|it| *it.topic.name == *topic);
        match tables.fold(None, |first, table| first.or((table.apply)(record).err())) {
            Some(cause) if on_unreadable == OnUnreadable::Stop => Err(Error::Poison {
                topic: topic.to_owned(),
                partition,
                offset: record.offset.0,
                cause,
            }),
            skipped => Ok(skipped),
        }
    }

    /// Empties the tables that each copy holds of a topic.
    pub(crate) fn clear_everywhere(&self, topic: &str) {
        let tables = self.everywhere.iter().filter(|it| *it.topic.name == *topic);
        tables.for_each(|table| (table.clear)());
    }

    /// The topics that the program names.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &TopicSettings> {
        self.inputs()
            .chain(self.nodes.iter().filter_map(|node| node.target.as_ref()))
    }

    /// The topics that the program reads.
    pub(crate) fn inputs(&self) -> impl Iterator<Item = &TopicSettings> {
        let sources = self
            .nodes
            .iter()
            .filter_map(|node| Some(&node.reading()?.topic));
        sources.chain(self.everywhere.iter().map(|table| &table.topic))
    }
}

/// One output of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub(crate) node: usize,
    pub(crate) output: usize,
}

/// One input of a node.
#[derive(Clone)]
pub(crate) struct Edge {
    pub(crate) from: Port,
    /// Present if the planner may put a moved topic here.
    pub(crate) mover: Option<Mover>,
}

/// Both ends of a moved topic.
#[derive(Clone)]
pub(crate) struct Mover {
    pub(crate) sink: BuildStep,
    pub(crate) source: BuildSource,
    pub(crate) to_json: ToJson,
    pub(crate) format: u32,
    pub(crate) reads_format: ReadsFormat,
    pub(crate) is_table: bool,
}

/// How a source node reads its topic.
#[derive(Clone)]
pub(crate) struct Reading {
    pub(crate) topic: TopicSettings,
    pub(crate) source: BuildSource,
    pub(crate) is_table: bool,
    pub(crate) moved_format: Option<u32>,
    /// For a moved topic, whose records only the app can read.
    pub(crate) to_json: Option<ToJson>,
    pub(crate) reads_format: ReadsFormat,
    pub(crate) fetch: Option<FetchFor>,
    /// Unites the topics that match a pattern.
    pub(crate) merge: Option<BuildStep>,
}

#[derive(Clone)]
pub(crate) enum Work {
    Read(Reading),
    Step(BuildStep),
}

#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) kind: String,
    /// Its place in the program, which orders the timers of different operators.
    pub(crate) number: u64,
    /// The kind, and the settings that must not change while the step has state.
    pub(crate) definition: String,
    pub(crate) work: Work,
    pub(crate) inputs: Vec<Edge>,
    /// The topic that it writes to.
    pub(crate) target: Option<TopicSettings>,
    pub(crate) upgrades: Vec<Upgrade>,
    /// All events of a key must reach the same task. Only these steps keep state.
    pub(crate) is_keyed: bool,
    /// Its events are not in the partitions of their keys.
    pub(crate) scatters_keys: bool,
    /// It depends on the watermark.
    pub(crate) uses_time: bool,
    /// How its results depend on the order of its input.
    pub(crate) ordering: Ordering,
    /// The program lets it take its input as it arrives.
    pub(crate) in_arrival_order: bool,
    /// The stream time of its results is their event time, since they waited for the watermark.
    pub(crate) retimes: bool,
    /// How long a join of streams accepts events behind the watermark.
    pub(crate) grace: Duration,
    /// A later operator uses the events for which a join of streams has found no partner.
    pub(crate) emits_unmatched: bool,
    /// It shows the places of events to the program.
    pub(crate) shows_place: bool,
    pub(crate) rows: Rows,
    /// It has state, and passes rows on with the times that they came with.
    pub(crate) keeps_times: bool,
    /// It ends a join of tables or a `regroup`, which can have `in_time_order`.
    pub(crate) can_sort: bool,
    /// It is a part of one that has.
    pub(crate) in_time_order: bool,
    /// If an upgrade adds it, it gets the events that the app has read already.
    pub(crate) wants_history: bool,
    /// For an aggregate: an operator that reads its rows from the records of its changelog.
    pub(crate) stored_rows: Option<BuildStep>,
    /// How long its entries live, or the rows that it looks up.
    pub(crate) time_to_live: Option<Duration>,
    /// Its target is a moved topic.
    pub(crate) is_move: bool,
}

/// What a step does with the rows of tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rows {
    Ignores,
    /// It looks up events of its first input in the current rows of its second.
    LooksUp,
    /// The same, in the rows as of each event's time.
    LooksUpVersions,
    /// It makes a table of other tables, and needs all their rows.
    Derives,
    /// It passes rows on, and a second time changes nothing in its state.
    Passes,
    /// It passes rows on later.
    Delays,
    /// It aggregates events into rows, and can give all of them at once.
    Aggregates,
    /// It makes rows of the results of windows.
    ShowsWindows,
}

impl Node {
    pub(crate) fn new(kind: &str, work: Work, inputs: Vec<Edge>) -> Self {
        Self {
            name: kind.to_owned(),
            kind: kind.to_owned(),
            number: 0,
            definition: kind.to_owned(),
            work,
            inputs,
            target: None,
            upgrades: Vec::new(),
            is_keyed: false,
            scatters_keys: false,
            uses_time: false,
            ordering: Ordering::Ignores,
            in_arrival_order: false,
            retimes: false,
            grace: Duration::ZERO,
            emits_unmatched: false,
            shows_place: false,
            rows: Rows::Ignores,
            keeps_times: false,
            can_sort: false,
            in_time_order: false,
            wants_history: false,
            stored_rows: None,
            time_to_live: None,
            is_move: false,
        }
    }

    pub(crate) fn step<S: Step>(
        kind: &str,
        inputs: Vec<Edge>,
        build: impl Fn(&Setup<'_>) -> Result<S> + Send + Sync + 'static,
    ) -> Self {
        let build: BuildStep = Arc::new(move |setup| Ok(Box::new(build(setup)?)));
        Self::new(kind, Work::Step(build), inputs)
    }

    pub(crate) fn keyed(self) -> Self {
        Self {
            is_keyed: true,
            ..self
        }
    }

    pub(crate) fn timed(self) -> Self {
        Self {
            uses_time: true,
            ..self.keyed()
        }
    }

    pub(crate) fn sortable(self) -> Self {
        Self {
            can_sort: true,
            ..self.keyed()
        }
    }

    /// An operator that works by key and takes its input in some order.
    pub(crate) fn ordered(self, ordering: Ordering) -> Self {
        Self {
            retimes: self.retimes || ordering == Ordering::ByEventTime,
            ordering,
            ..self.keyed()
        }
    }

    /// Whether the input at this index is the table of a plain lookup. Such a table has no say in
    /// the time of the results, so a silent one never stops a window.
    pub(crate) fn ignores_time_of(&self, input: usize) -> bool {
        self.rows == Rows::LooksUp && input == 1
    }

    /// Whether it looks up the events of its first input in the rows of its second.
    pub(crate) fn is_lookup(&self) -> bool {
        matches!(self.rows, Rows::LooksUp | Rows::LooksUpVersions)
    }

    pub(crate) fn with_rows(self, rows: Rows) -> Self {
        Self { rows, ..self }
    }

    /// The output whose watermark the app publishes, if the step writes one.
    pub(crate) fn published_target(&self) -> Option<&Arc<str>> {
        let name = &self
            .target
            .as_ref()
            .filter(|it| it.publishes_watermark)?
            .name;
        (!self.is_move && !pattern::is_pattern(name)).then_some(name)
    }

    pub(crate) fn reading(&self) -> Option<&Reading> {
        match &self.work {
            Work::Read(reading) => Some(reading),
            Work::Step(_) => None,
        }
    }
}
