//! Finds lookups whose first events are older than all rows of their table.
//!
//! Such events find no row. That is right if the table really was empty then, and wrong if its rows
//! were only loaded later. The records cannot tell which, so the program must: with
//! `Topic::starts_empty` or `Topic::load_first`.
//!
//! An instance makes the check when it starts. If the events or the table are still empty then, it
//! repeats the check before it commits their first records. Only live events may find the table
//! empty without such a call, because the app has seen for itself that there were no rows.
//!
//! The rows of a `load_first` table apply to events of any age, so it only must not be empty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use highwater_proto::batch::Record;
use highwater_streams_plan as stored;

use super::draft::Survey;
use super::first_records::{self, Search};
use super::losses::KnownLosses;
use super::offsets::{has_read, next_offsets};
use super::session::Session;
use super::{Instance, Until};
use crate::Time;
use crate::error::{Error, Result, catch_panic};
use crate::state::Store;
use crate::task::{Commit, Decoded, Setup, TaskId};
use crate::time::RECENT;
use crate::topic::Clock;
use crate::topology::{Graph, Plan, Reading, Rows};

/// Events and rows that are written together need not have their times in order.
const TOLERANCE: Duration = Duration::from_secs(1);
/// How many records of a partition are searched for one that has an event time.
const SEARCHED_RECORDS: usize = 100;

/// For each topic and partition, the offset from which the app reads. `None` is the earliest.
type Starts = BTreeMap<String, Vec<Option<u64>>>;

/// A lookup, and one table input of it that the app has not read yet.
pub(super) struct UnreadTable {
    operator: String,
    /// The name in the program, which may be a pattern.
    name: String,
    rows: Starts,
    events: Starts,
    /// It is a `load_first` table, which had no rows when the app was planned.
    is_loaded_first: bool,
    /// The lookup waits for the table, or for the app that writes it, so the rows may still come.
    waits_for_rows: bool,
    /// Events from this time on are live for this instance.
    live_since: Time,
    /// Locked during a comparison, so that no other worker commits meanwhile.
    watch: tokio::sync::Mutex<Watch>,
}

/// Tells when the check must be repeated.
#[derive(Default)]
struct Watch {
    awaited: Awaited,
    /// The offsets of the commits that have been checked, by topic and partition.
    offsets: BTreeMap<(Arc<str>, u32), u64>,
}

/// The side whose first record the check needs next.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Awaited {
    #[default]
    EitherSide,
    Events,
    Rows,
    Nothing,
}

enum Comparison {
    NoEvents,
    NoRows { first_event: Time },
    RowsComeFirst,
    EventsComeFirst { first_event: Time, first_row: Time },
}

impl Comparison {
    /// The side that must get a record before the comparison can change.
    fn awaited(&self) -> Awaited {
        match self {
            Self::NoEvents => Awaited::Events,
            Self::NoRows { .. } => Awaited::Rows,
            Self::RowsComeFirst | Self::EventsComeFirst { .. } => Awaited::Nothing,
        }
    }
}

/// The tables that must be checked under the new plan.
pub(super) fn unread_tables(
    instance: &Instance,
    plan: &Plan,
    [old, new]: [&stored::Plan; 2],
    survey: &Survey,
    losses: &KnownLosses,
) -> Vec<UnreadTable> {
    let Survey {
        existing, commits, ..
    } = survey;
    let graph = &instance.graph;
    let starts_of = |readings: &[&Reading]| {
        let names = readings.iter().map(|reading| &reading.topic.name);
        let topics = names.flat_map(|name| graph.matching(name, existing));
        let mut starts = Starts::new();
        for input in topics.filter_map(|topic| new.input(topic)) {
            let offsets = next_offsets(input, commits);
            starts.insert(input.topic.clone(), offsets);
        }
        starts
    };
    let is_read = |starts: &Starts| starts.keys().any(|topic| has_read(commits, losses, topic));
    let mut unread = Vec::new();
    for lookup in graph.nodes.iter().filter(|node| node.rows == Rows::LooksUp) {
        let mut streams = sources(graph, lookup.inputs[0].from.node);
        streams.retain(|stream| stream.topic.clock != Clock::Processing);
        let tables = sources(graph, lookup.inputs[1].from.node);
        if streams.is_empty() || !tables.iter().all(|table| table.is_table) {
            continue;
        }
        let events = starts_of(&streams);
        let has_run = old.state.get(&lookup.name).is_some_and(|it| it.is_used);
        let has_passed_check = has_run && is_read(&events);
        for table in tables {
            let topic = &table.topic;
            if topic.starts_empty || (topic.clock == Clock::Processing && !topic.is_loaded_first) {
                continue;
            }
            let rows = starts_of(&[table]);
            let has_writers = rows.keys().any(|topic| plan.writers.contains_key(topic));
            let is_awaited = has_writers || topic.time.max_delay == Some(Duration::MAX);
            let waits_for_rows =
                is_awaited && !topic.is_loaded_first && instance.until == Until::Stopped;
            let is_known = rows.keys().all(|topic| old.input(topic).is_some());
            if is_read(&rows) || (has_passed_check && is_known && !waits_for_rows) {
                continue;
            }
            unread.push(UnreadTable {
                operator: lookup.name.clone(),
                name: topic.name.to_string(),
                rows,
                events: events.clone(),
                is_loaded_first: topic.is_loaded_first,
                waits_for_rows,
                live_since: instance.now().wall - RECENT,
                watch: tokio::sync::Mutex::default(),
            });
        }
    }
    unread
}

/// The inputs that the events of a node stem from. A lookup takes none from its table.
fn sources(graph: &Graph, index: usize) -> Vec<&Reading> {
    let mut reached = BTreeSet::from([index]);
    let mut readings = Vec::new();
    while let Some(index) = reached.pop_last() {
        let node = &graph.nodes[index];
        readings.extend(node.reading());
        let inputs = match node.rows {
            Rows::LooksUp | Rows::LooksUpVersions => &node.inputs[..1],
            _ => &node.inputs[..],
        };
        reached.extend(inputs.iter().map(|edge| edge.from.node));
    }
    readings
}

/// Leaves out the `load_first` tables that have rows, which the tasks will load.
pub(super) async fn without_loaded(
    instance: &Instance,
    plan: &Plan,
    tables: Vec<UnreadTable>,
) -> Result<Vec<UnreadTable>> {
    let mut left = Vec::new();
    for table in tables {
        if !table.is_loaded_first || first_time(instance, plan, &table.rows).await?.is_none() {
            left.push(table);
        }
    }
    Ok(left)
}

/// Fails if events come before their table.
pub(super) async fn check_at_start(
    instance: &Instance,
    plan: &Plan,
    tables: &mut [UnreadTable],
) -> Result<()> {
    for table in tables {
        let comparison = table.compare(instance, plan).await?;
        if let Some(problem) = table.problem(&comparison) {
            return Err(Error::Invalid(problem));
        }
        table.watch.get_mut().awaited = comparison.awaited();
    }
    Ok(())
}

/// Fails if these commits have the first events or rows of a lookup, and old events come first.
pub(super) async fn check_before_commit(
    session: &Session,
    commits: &[(TaskId, Commit)],
) -> Result<()> {
    for table in &session.deployment.unread_tables {
        let mut watch = table.watch.lock().await;
        let advanced = table.advanced_partitions(&watch, commits);
        if advanced.is_empty() {
            continue;
        }
        let comparison = table.compare(&session.instance, session.plan()).await?;
        let has_both_sides = comparison.awaited() == Awaited::Nothing;
        if table.is_loaded_first && has_both_sides && watch.awaited != Awaited::Rows {
            // The tasks have loaded an empty table, so these first events may have missed its rows.
            return session.give_up_plan().await;
        }
        match (table.problem(&comparison), &comparison) {
            (Some(problem), Comparison::EventsComeFirst { first_event, .. })
                if *first_event >= table.live_since =>
            {
                report(session, table, &problem);
            }
            (Some(problem), _) => return Err(Error::Invalid(problem)),
            (None, _) => {}
        }
        watch.offsets.extend(advanced);
        watch.awaited = comparison.awaited();
    }
    Ok(())
}

/// Live events were right to find no row, but the user may have meant to load the table earlier.
fn report(session: &Session, table: &UnreadTable, problem: &str) {
    let note = format!("{problem}. `highwater app reset` looks up the earlier events again");
    session.instance.warn(&note, &note);
    if let Some(state) = session.deployment.stored.state.get(&table.operator) {
        let mut board = session.instance.board();
        let notes = board.stage_notes.entry(state.stage.clone()).or_default();
        notes.insert(note);
    }
}

impl UnreadTable {
    /// The partitions of the awaited side in which the commits go further than the checked ones.
    fn advanced_partitions(
        &self,
        watch: &Watch,
        commits: &[(TaskId, Commit)],
    ) -> Vec<((Arc<str>, u32), u64)> {
        let is_awaited = |topic: &str| match watch.awaited {
            Awaited::EitherSide => self.events.contains_key(topic) || self.rows.contains_key(topic),
            Awaited::Events => self.events.contains_key(topic),
            Awaited::Rows => self.rows.contains_key(topic),
            Awaited::Nothing => false,
        };
        let mut advanced = Vec::new();
        for (task, commit) in commits {
            for (topic, progress) in &commit.progress {
                if !is_awaited(topic) {
                    continue;
                }
                let partition = (Arc::clone(topic), task.partition);
                if progress.offset > watch.offsets.get(&partition).copied().unwrap_or(0) {
                    advanced.push((partition, progress.offset));
                }
            }
        }
        advanced
    }

    async fn compare(&self, instance: &Instance, plan: &Plan) -> Result<Comparison> {
        let Some(first_event) = first_time(instance, plan, &self.events).await? else {
            return Ok(Comparison::NoEvents);
        };
        let Some(first_row) = first_time(instance, plan, &self.rows).await? else {
            return Ok(Comparison::NoRows { first_event });
        };
        if first_event >= first_row - TOLERANCE {
            return Ok(Comparison::RowsComeFirst);
        }
        Ok(Comparison::EventsComeFirst {
            first_event,
            first_row,
        })
    }

    /// The message for the user, if events would find no row that they may be meant to find.
    fn problem(&self, comparison: &Comparison) -> Option<String> {
        let Self { operator, name, .. } = self;
        let cause = match *comparison {
            Comparison::NoEvents | Comparison::RowsComeFirst => return None,
            Comparison::EventsComeFirst { .. } if self.is_loaded_first => return None,
            Comparison::NoRows { first_event } => {
                if self.waits_for_rows || first_event >= self.live_since {
                    return None;
                }
                format!(
                    "begin at {first_event}, and {name} is empty, so they find no row. Load the \
                     table before the events"
                )
            }
            Comparison::EventsComeFirst {
                first_event,
                first_row,
            } => format!(
                "begin at {first_event}, and the rows of {name} only at {first_row}, so the events \
                 in between find no row"
            ),
        };
        let mut remedy = String::new();
        if !self.is_loaded_first {
            remedy =
                format!(" If the rows apply to older events too, give {name} `Topic::load_first`.");
        }
        Some(format!(
            "the events of the lookup `{operator}` {cause}.{remedy} If the table really had no \
             rows then, give it `Topic::starts_empty`"
        ))
    }
}

/// The lowest event time among the first records of all partitions.
async fn first_time(instance: &Instance, plan: &Plan, topics: &Starts) -> Result<Option<Time>> {
    let search = Search {
        read: SEARCHED_RECORDS,
        kept: SEARCHED_RECORDS,
        is_wanted: &|_, _| true,
    };
    let mut times = Vec::new();
    for (topic, starts) in topics {
        let mut samples = first_records::read(instance, topic, starts, search);
        while let Some((_, records)) = samples.try_next().await? {
            for record in records {
                if let Some(time) = event_time(plan, topic, &record).await {
                    times.push(time);
                    break;
                }
            }
        }
    }
    Ok(times.into_iter().min())
}

/// `None` for a record that is no event, or that has no time of its own.
async fn event_time(plan: &Plan, topic: &str, record: &Record) -> Option<Time> {
    let (step, reading) = plan.source_of(topic)?;
    if !reading.topic.is_timed_by_value {
        return Some(Time::from_millis(record.timestamp_ms));
    }
    let value = record.value.as_ref()?;
    let decode = || {
        let mut source = (reading.source)(&Setup::new(step, &Store::default()));
        match catch_panic(|| source.decode(record)) {
            Ok(Ok(Decoded::Event(time))) => Some(time),
            _ => None,
        }
    };
    if let Some(time) = decode() {
        return Some(time);
    }
    let fetch = reading.fetch.as_ref()?;
    let fetching = catch_panic(|| fetch(value)).ok()??;
    fetching.await.ok()?;
    decode()
}
