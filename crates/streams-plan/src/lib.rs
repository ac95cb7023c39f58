//! Names and records of the topics that a `highwater-streams` app keeps.
//!
//! Tools use this crate to inspect an app without building the stream processor. An app's consumer
//! group has the app's name. Its plan topic is compacted, has one partition and holds JSON: a
//! [`Plan`] under [`PLAN_KEY`], a [`TaskReport`] under each [`task_key`], offsets under each
//! [`first_read_key`], a text under [`HALT_KEY`], the accepted [`losses`], and the records of a
//! [`takeover`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

pub mod configs;
mod deletes;
pub mod envelope;
mod halt;
pub mod held;
pub mod losses;
pub mod order;
mod past;
pub mod pattern;
pub mod progress;
pub mod retry;
pub mod state_log;
pub mod takeover;
mod version;

pub use deletes::{expired_deletes_cause, first_read_key};
pub use halt::HALT_KEY;
pub use version::{UNFINISHED, VERSION};

/// The names of the topics that an app creates.
pub mod topics {
    /// The plan and the status of each task.
    pub fn plan(app: &str) -> String {
        format!("{app}-plan")
    }

    /// The app that a name of [`plan`] stands for.
    pub fn parse_plan(name: &str) -> Option<&str> {
        name.strip_suffix("-plan")
    }

    /// Late events that the program does not handle. Created when first needed.
    pub fn late(app: &str) -> String {
        format!("{app}-late")
    }

    /// Records that could not be processed. Created when first needed.
    pub fn dead(app: &str) -> String {
        format!("{app}-dead")
    }

    /// The records that a replay gives the app again, in place of an input or a repartition topic.
    /// The first replay of such a record creates it.
    pub fn retry(app: &str, input: &str) -> String {
        format!("{app}-retry.{input}")
    }

    /// The app and the input that a name of [`retry`] stands for.
    pub fn parse_retry(name: &str) -> Option<(&str, &str)> {
        // The name of an app has no dot.
        let (first, input) = name.split_once('.')?;
        Some((first.strip_suffix("-retry")?, input))
    }

    /// The changelog of a stage's state.
    pub fn state(app: &str, stage: &str) -> String {
        format!("{app}-{stage}-state")
    }

    /// Events that are repartitioned for a step.
    pub fn moved(app: &str, step: &str) -> String {
        format!("{app}-{step}-moved")
    }

    /// The start of the names of all topics that the backfills of an app have. No other topic of
    /// the app begins so, because the names of operators have no dot.
    pub fn backfill_prefix(app: &str) -> String {
        format!("{app}-backfill.")
    }

    /// How far the app has written an output topic, as [`super::OutputWatermarks`] in JSON.
    pub fn watermarks(app: &str, output: &str) -> String {
        format!("{app}-watermarks.{output}")
    }

    /// The app and the output that a name of [`watermarks`] stands for.
    pub fn parse_watermarks(name: &str) -> Option<(&str, &str)> {
        // The name of an app has no dot.
        let (first, output) = name.split_once('.')?;
        Some((first.strip_suffix("-watermarks")?, output))
    }
}

/// The headers that late and dead records get in addition to their own. All values are text.
///
/// `TOPIC`, `PARTITION` and `OFFSET` are present if key and value are those of the record at that
/// place. Otherwise the app computed the event, and it is late, and the value is JSON. An
/// input record that is too large to copy has a JSON string that names its place instead.
pub mod headers {
    /// The start of all these names.
    pub const PREFIX: &str = "highwater.app.";
    /// Why the record was set aside.
    pub const REASON: &str = "highwater.app.reason";
    /// The step that set it aside.
    pub const STEP: &str = "highwater.app.step";
    /// The topic that it was read from.
    pub const TOPIC: &str = "highwater.app.topic";
    /// The partition that it was read from.
    pub const PARTITION: &str = "highwater.app.partition";
    /// Its offset there.
    pub const OFFSET: &str = "highwater.app.offset";
    /// For a dead record of a moved topic, the event's value as JSON if that has at most 64 KiB
    /// and fits beside the record.
    pub const JSON: &str = "highwater.app.json";
    /// For a dead letter of a repartition topic, its [`Placement`](crate::retry::Placement) as
    /// JSON.
    pub const PLACEMENT: &str = "highwater.app.way";
    /// On a dead letter, the [destinations](crate::retry) that have missed its record, as a JSON
    /// array. Older letters name none.
    pub const MISSED: &str = "highwater.app.missed";
    /// On a dead letter that must not be replayed, a destination that would get its record twice.
    pub const KEPT: &str = "highwater.app.kept";
    /// What release 0.1 has written in place of [`KEPT`], for a failure after `deduplicate`.
    pub const DEDUPLICATED: &str = "highwater.app.deduplicated";
    /// On the dead letter of a retried record, the offset of the letter that was replayed.
    pub const RETRY_OF: &str = "highwater.app.retry-of";
    /// `msgpack` on a late event that JSON cannot hold: its value is MessagePack.
    pub const ENCODING: &str = "highwater.app.encoding";
    /// On a record of a retry topic, a [`Retry`](crate::retry::Retry) as JSON. The copies that
    /// release 0.1 has appended to inputs have another value.
    pub const REPLAYED: &str = "highwater.app.replayed";
    /// On a record of a moved topic: `TOPIC/PARTITION/OFFSET` of the record that it stems from.
    pub const PLACE: &str = "highwater.app.place";
    /// The time of a late event, in milliseconds since 1970.
    pub const TIME: &str = "highwater.app.time";
    /// The watermark that a late event met, in milliseconds since 1970.
    pub const WATERMARK: &str = "highwater.app.watermark";
}

/// The key of the [`Plan`]. Without this record the app starts as a new one.
pub const PLAN_KEY: &str = "plan";

/// The `max.message.bytes` of the topics that an app owns, and so the limit of one result.
pub const MAX_WRITE_BYTES: usize = 8 << 20;

/// The key of a list of the inputs that are tables. Only a reset of 0.1.1 stored it alone.
pub const TABLES_KEY: &str = "tables";

/// The key of [`Plan::before_reset`] while there is no plan. A reset writes it.
pub const INPUTS_KEY: &str = "inputs";

/// The [`StepState::definition`] of the step that makes a table of a stream.
pub const LATEST: &str = "latest";
/// What follows the kind in the definition of a step with `in_time_order`.
pub const IN_TIME_ORDER: &str = ", in time order";

/// The start of every [`task_key`].
pub const TASK_KEY_PREFIX: &str = "task/";

/// The key of a [`TaskStatus`].
pub fn task_key(stage: &str, partition: u32) -> String {
    format!("{TASK_KEY_PREFIX}{stage}/{partition}")
}

/// The stage and the partition of a [`task_key`].
pub fn task_of_key(key: &str) -> Option<(&str, u32)> {
    let (stage, partition) = key.strip_prefix(TASK_KEY_PREFIX)?.rsplit_once('/')?;
    Some((stage, partition.parse().ok()?))
}

/// The [`Input::moved_format`] of the value of a record in a moved topic. `None` if it is no event.
pub fn moved_format(value: &[u8]) -> Option<u32> {
    let (envelope, value) = postcard::take_from_bytes::<envelope::Envelope>(value).ok()?;
    envelope.event_time_ms()?;
    Some(u32::from_be_bytes(*value.first_chunk()?))
}

/// How the copy that started last divides the app's work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// See [`VERSION`].
    #[serde(with = "version")]
    pub version: u32,
    /// The stages.
    pub stages: Vec<Stage>,
    /// The state of each step that has or had any, by the step's name.
    pub state: BTreeMap<String, StepState>,
    /// The topics that each copy holds whole, as a table. Empty in a plan of 0.1.1.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub everywhere: BTreeSet<String>,
    /// A hash of the program that has stored the plan. It tells an instance whether another
    /// topology is that of a later program, or of its own on other topics.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub program: String,
    /// The operators whose backfill has begun and not ended, each with whether it takes the old
    /// events. A changelog may have a part of their state.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub incomplete: BTreeMap<String, bool>,
    /// Only plans that were stored without a [`Plan::program`] have any, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fills: Vec<Fill>,
    /// The inputs that only earlier programs have read, without moved topics. The group still has
    /// their offsets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_inputs: Vec<Input>,
    /// The inputs as the last reset has found them. No step has read them so, but their records
    /// are still where they were.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub before_reset: Vec<Input>,
    /// The inputs in which the app has found keys outside the partitions that murmur2 gives for
    /// them. They pass a repartition topic before any operator works by key.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub repartitioned: BTreeSet<String>,
    /// The stateful operators of the program that the last upgrade of such operators has replaced.
    /// `None` after a rollback to that program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_operators: Option<BTreeSet<String>>,
    /// That program has started while no instance ran, and was refused only because events were on
    /// their way. So it may take the app over from running instances, which process those events.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_rollback: bool,
    /// By input, what a retried record would do. Empty if the library reads no retry topics.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub destinations: BTreeMap<String, retry::Destinations>,
}

/// A backfill that the tasks of release 0.1 make by themselves. Later releases begin an unfinished
/// one again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fill {
    /// Higher than that of each earlier upgrade. A task commits it when it has read the records.
    pub epoch: u64,
    /// The steps that need the records.
    pub steps: BTreeSet<String>,
    /// Those of them that begin with history. Any other lookup takes only the rows.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub with_history: BTreeSet<String>,
    /// All steps with state, and all moved topics, that the upgrade has added.
    pub added: BTreeSet<String>,
}

impl Plan {
    /// The input with this topic, in whichever stage reads it.
    pub fn input(&self, topic: &str) -> Option<&Input> {
        self.stages
            .iter()
            .flat_map(|stage| &stage.inputs)
            .find(|input| input.topic == topic)
    }

    /// Whether a later stage keeps the last value of events that come from this input. They may
    /// have other keys there, so the input does not show which of them is the newest.
    pub fn feeds_last_value(&self, topic: &str) -> bool {
        let (mut pending, mut reached) = (vec![topic], BTreeSet::new());
        while let Some(topic) = pending.pop() {
            let outputs = self.readers(topic).flat_map(|(stage, _)| &stage.outputs);
            let outputs = outputs.map(String::as_str);
            pending.extend(outputs.filter(|output| reached.insert(*output)));
        }
        let mut readers = reached.into_iter().flat_map(|output| self.readers(output));
        // A moved table only carries the rows that the stage before it has made.
        readers.any(|(stage, input)| {
            self.has_latest(stage) || input.is_table && input.moved_format.is_none()
        })
    }

    /// The stages that read a topic, each with that input.
    fn readers<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = (&'a Stage, &'a Input)> {
        self.stages.iter().flat_map(move |stage| {
            let inputs = stage
                .inputs
                .iter()
                .filter(move |input| input.topic == topic);
            inputs.map(move |input| (stage, input))
        })
    }

    fn has_latest(&self, stage: &Stage) -> bool {
        let mut states = stage.steps.iter().filter_map(|step| self.state.get(step));
        states.any(|state| state.definition == LATEST)
    }
}

/// Steps that run together, without repartitioning between them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// Its name.
    pub name: String,
    /// The number of its tasks. Task `n` reads partition `n` of each input.
    pub tasks: u32,
    /// Rises whenever the topology changes.
    pub format: u64,
    /// What it reads.
    pub inputs: Vec<Input>,
    /// The retry topics of those inputs that have one, with their numbers of partitions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retries: BTreeMap<String, u32>,
    /// The names of its steps, in order.
    pub steps: Vec<String>,
    /// The kinds of its steps, such as `key_by`, in the same order. Empty in a plan of 0.1.1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<String>,
    /// For each step, the indexes of the earlier steps that feed it. Empty in a plan of 0.1.1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<Vec<usize>>,
    /// The topics that it writes events to.
    pub outputs: Vec<String>,
    /// Its state log, if it keeps state.
    pub state_topic: Option<String>,
}

impl Stage {
    /// The kind of each step. Without [`Stage::kinds`] its name tells: a step is called after its
    /// kind unless the program names it.
    pub fn step_kinds(&self) -> &[String] {
        match self.kinds.len() == self.steps.len() {
            true => &self.kinds,
            false => &self.steps,
        }
    }

    /// Whether it has a step of this kind.
    pub fn has_step(&self, kind: &str) -> bool {
        self.step_kinds().iter().any(|one| one == kind)
    }

    /// The steps that feed the one at `index`. Without [`Stage::edges`] that is the step before
    /// it, or any earlier one where a merge or an output shows that the stage has branches.
    pub fn sources(&self, index: usize) -> Vec<usize> {
        if let Some(edges) = self.edges.get(index) {
            return edges.iter().copied().filter(|from| *from < index).collect();
        }
        let kinds = self.step_kinds();
        match index.checked_sub(1) {
            Some(last) if kinds[index] != "merge" && !is_sink(&kinds[last]) => vec![last],
            _ => (0..index).collect(),
        }
    }
}

/// Whether a step of this kind writes to a topic.
pub fn is_sink(kind: &str) -> bool {
    matches!(kind, "to" | "move")
}

/// A topic that a stage reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Input {
    /// The topic's name.
    pub topic: String,
    /// The topic's id. Empty for a moved topic, or if it is not known.
    pub id: String,
    /// The number of its partitions, or 0 if that is not known.
    pub partitions: u32,
    /// For a moved topic, the format of its values.
    pub moved_format: Option<u32>,
    /// For a repartition topic, where it stands among the stateless operators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<retry::Placement>,
    /// The offsets that the program has chosen to begin at, by partition. See [`Input::start`].
    pub starts: Vec<u64>,
    /// The first of the partitions that were added after the app had committed offsets of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added_from: Option<u32>,
    /// Whether it is read as a table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_table: bool,
    /// Whether it has gained partitions since the app first read it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_grown: bool,
    /// Whether the program reads it because it matches a pattern, and so can do without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_matched: bool,
    /// The epoch of the last [`Fill`] before the app began to read it, or to read it again. It has
    /// no part in the fills up to that one, whatever its offsets say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined_after: Option<u64>,
    /// If the app has begun to read it again, the task's watermark that the offset of each
    /// partition had then. It is the time of an earlier program, and not of the present steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_watermarks_ms: Vec<i64>,
}

/// What a step has stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepState {
    /// The stage whose state log holds it.
    pub stage: String,
    /// The number of partitions that its keys are spread over.
    pub partitions: u32,
    /// The step's kind, and those of its settings that give the state its meaning.
    pub definition: String,
    /// For each of the step's stores, the formats that its values may have.
    pub formats: Vec<BTreeSet<u32>>,
    /// For each of the step's stores, the type of its keys. Empty in a plan of 0.1.1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_types: Vec<String>,
    /// False if the program no longer has the step. The state is kept.
    pub is_used: bool,
    /// Whether its input waits for the frontier, so that it may hold events for a moment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_frontier: bool,
    /// The stores whose keys are pairs that end in the event's key. `None` in a plan of 0.1.1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paired_stores: Option<BTreeSet<u8>>,
}

impl StepState {
    /// The first type of key that differs, here and in `other`, as far as both say.
    pub fn other_key_type<'a>(&'a self, other: &'a Self) -> Option<(&'a String, &'a String)> {
        let mut stores = self.key_types.iter().zip(&other.key_types);
        stores.find(|(own, other)| own != other)
    }
}

/// What the tasks of one copy promise about a topic that they write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputWatermarks {
    /// The id of that topic.
    pub topic_id: String,
    /// The number of tasks of each stage that writes it.
    pub stages: BTreeMap<String, u32>,
    /// For each of its partitions an offset. What a task writes from there on is not older than the
    /// task's watermark, except for events that were out of order already.
    pub ends: Vec<u64>,
    /// The copy's tasks.
    pub tasks: Vec<TaskWatermark>,
}

/// A part of [`OutputWatermarks`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskWatermark {
    /// The task's stage.
    pub stage: String,
    /// The task's partition number.
    pub partition: u32,
    /// Its watermark at the output, in milliseconds since 1970.
    pub watermark_ms: i64,
    /// The stream time up to which it has processed its input. Plans of version 1 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frontier_ms: Option<i64>,
    /// It, or a task before it, has input that is not processed yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_lag: bool,
    /// Only plans of version 1 set this, for a task whose inputs were idle. Readers ignore it.
    pub is_idle: bool,
}

/// The record under a [`task_key`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    /// The task's figures.
    #[serde(flatten)]
    pub status: TaskStatus,
    /// Sentences about what an operator should know, such as a function that does not return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// What the owner of a task reported last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// The task's stage.
    pub stage: String,
    /// The task's partition number.
    pub partition: u32,
    /// The member id of the copy that runs it.
    pub owner: String,
    /// When this was reported, in milliseconds since 1970.
    pub reported_at_ms: i64,
    /// The watermark in milliseconds since 1970, if there is one yet.
    pub watermark_ms: Option<i64>,
    /// Input records that are not processed yet. It is 0 until a task that starts has looked
    /// them up.
    pub lag: u64,
    /// While the task restores its state, the records of the state log that are left.
    pub restore_records_left: Option<u64>,
    /// The approximate size of its state.
    pub state_bytes: u64,
    /// The input that keeps the watermark from rising. `None` if no step depends on time.
    pub held_by: Option<Hold>,
}

/// The partition that holds back a task's watermark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: u32,
    /// When the watermark last rose or the task started, in milliseconds since 1970.
    pub since_ms: i64,
    /// Why.
    pub reason: HoldReason,
}

/// Why a partition holds back a watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HoldReason {
    /// Its events are the oldest. This is the normal case.
    Oldest,
    /// Nothing arrives, and its leader has not confirmed that there is nothing to read.
    Unconfirmed,
    /// It is quiet and has had no recent event, so its time does not follow the clock.
    NoRecentEvents,
    /// It belongs to a moved topic, and a task that writes to it is behind.
    Upstream {
        /// The partition number of that task.
        task: u32,
    },
}

impl fmt::Display for HoldReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Oldest => f.write_str("its watermark is the lowest"),
            Self::Unconfirmed => {
                f.write_str("its leader does not respond, or a transaction is open in it")
            }
            Self::NoRecentEvents => f.write_str("it is quiet and has had no recent event"),
            Self::Upstream { task } => write!(f, "it waits for task {task} of the stage before"),
        }
    }
}
