//! Finds lookups whose first events are older than all rows of their table.
//!
//! Such events find no row. That is right if the table really was empty then, and wrong if its rows
//! were only loaded later. The records cannot tell which, so the program must: with
//! `Topic::starts_empty` or `Topic::load_first`.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use futures::TryStreamExt;
use highwater_client::GroupCommits;
use highwater_proto::batch::Record;
use highwater_streams_plan::{self as stored, progress::Metadata};

use super::deployment::Catalog;
use super::session::Session;
use super::{Instance, first_records};
use crate::Time;
use crate::error::{Error, Result, catch_panic};
use crate::state::Store;
use crate::task::{Decoded, Setup};
use crate::topic::Clock;
use crate::topology::{Graph, Plan, Reading, Rows};

/// Events and rows that are written together need not have their times in order.
const TOLERANCE: Duration = Duration::from_secs(1);
/// How many records of a partition are searched for one that has an event time.
const SEARCHED_RECORDS: usize = 100;
/// The pause between two looks at an empty topic doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// For each topic and partition, the offset from which the app reads. `None` is the earliest.
type Starts = BTreeMap<String, Vec<Option<u64>>>;

/// A lookup, and one table input of it that the app has not read yet.
pub(super) struct UnreadTable {
    operator: String,
    /// The name in the program, which may be a pattern.
    name: String,
    rows: Starts,
    events: Starts,
}

enum Comparison {
    /// One of the two sides has no record yet.
    Open,
    RowsComeFirst,
    /// With the message for the user.
    EventsComeFirst(String),
}

/// The tables that must be checked under a plan.
pub(super) fn unread_tables(
    graph: &Graph,
    plan: &stored::Plan,
    existing: &Catalog,
    commits: &GroupCommits,
) -> Vec<UnreadTable> {
    let starts_of = |readings: &[&Reading]| {
        let names = readings.iter().map(|reading| &reading.topic.name);
        let topics = names.flat_map(|name| graph.matching(name, existing));
        let mut starts = Starts::new();
        for input in topics.filter_map(|topic| plan.input(topic)) {
            let offsets = first_records::next_offsets(input, commits);
            starts.insert(input.topic.clone(), offsets);
        }
        starts
    };
    let mut unread = Vec::new();
    for lookup in graph.nodes.iter().filter(|node| node.rows == Rows::LooksUp) {
        let mut streams = sources(graph, lookup.inputs[0].from.node);
        streams.retain(|stream| stream.topic.clock != Clock::Processing);
        let tables = sources(graph, lookup.inputs[1].from.node);
        if streams.is_empty() || !tables.iter().all(|table| table.is_table) {
            continue;
        }
        for table in tables {
            let topic = &table.topic;
            if topic.is_loaded_first || topic.starts_empty || topic.clock == Clock::Processing {
                continue;
            }
            let rows = starts_of(&[table]);
            if !rows.keys().any(|topic| has_read(commits, topic)) {
                unread.push(UnreadTable {
                    operator: lookup.name.clone(),
                    name: topic.name.to_string(),
                    rows,
                    events: starts_of(&streams),
                });
            }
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

/// An offset that a command has set does not count, since the app has no rows from before it.
fn has_read(commits: &GroupCommits, topic: &str) -> bool {
    commits.offsets.iter().any(|(at, commit)| {
        *at.topic == *topic && commit.offset.0 > 0 && Metadata::parse(&commit.metadata).is_some()
    })
}

/// Fails if events come before their table. Returns the tables for which that is not known yet.
pub(super) async fn check(
    instance: &Instance,
    plan: &Plan,
    tables: Vec<UnreadTable>,
) -> Result<Vec<UnreadTable>> {
    let mut open = Vec::new();
    for table in tables {
        match table.compare(instance, plan).await? {
            Comparison::Open => open.push(table),
            Comparison::RowsComeFirst => {}
            Comparison::EventsComeFirst(message) => return Err(Error::Invalid(message)),
        }
    }
    Ok(open)
}

/// Warns when a table that was open at the start turns out to come after its events.
pub(super) async fn watch(session: &Session) -> Infallible {
    let instance = &session.instance;
    let mut open: Vec<_> = session.deployment.unread_tables.iter().collect();
    let mut pause = FIRST_PAUSE;
    while !open.is_empty() {
        tokio::time::sleep(pause).await;
        pause = LONGEST_PAUSE.min(2 * pause);
        for table in std::mem::take(&mut open) {
            match table.compare_if_written(instance, session.plan()).await {
                Ok(Comparison::Open) => open.push(table),
                Ok(Comparison::RowsComeFirst) => {}
                Ok(Comparison::EventsComeFirst(message)) => report(session, table, message),
                Err(error) => {
                    tracing::debug!(%error, "cannot read the first records of a lookup");
                    open.push(table);
                }
            }
        }
    }
    std::future::pending().await
}

fn report(session: &Session, table: &UnreadTable, message: String) {
    let note = format!("{message}. `highwater app reset` looks up the earlier events again");
    session.instance.warn(&note, &note);
    if let Some(state) = session.deployment.stored.state.get(&table.operator) {
        let mut board = session.instance.board();
        let notes = board.stage_notes.entry(state.stage.clone()).or_default();
        notes.insert(note);
    }
}

impl UnreadTable {
    /// Costs one request for each topic as long as one side is empty.
    async fn compare_if_written(&self, instance: &Instance, plan: &Plan) -> Result<Comparison> {
        if is_written(instance, &self.rows).await? && is_written(instance, &self.events).await? {
            return self.compare(instance, plan).await;
        }
        Ok(Comparison::Open)
    }

    async fn compare(&self, instance: &Instance, plan: &Plan) -> Result<Comparison> {
        let Some(first_row) = first_time(instance, plan, &self.rows).await? else {
            return Ok(Comparison::Open);
        };
        let Some(first_event) = first_time(instance, plan, &self.events).await? else {
            return Ok(Comparison::Open);
        };
        if first_event >= first_row - TOLERANCE {
            return Ok(Comparison::RowsComeFirst);
        }
        let Self { operator, name, .. } = self;
        Ok(Comparison::EventsComeFirst(format!(
            "the events of the lookup `{operator}` begin at {first_event}, and the rows of {name} \
             only at {first_row}, so the events in between find no row. If the rows apply to older \
             events too, give {name} `Topic::load_first`. If the table really had no rows then, \
             give it `Topic::starts_empty`"
        )))
    }
}

async fn is_written(instance: &Instance, topics: &Starts) -> Result<bool> {
    for (topic, starts) in topics {
        let partitions = instance.client.admin().topic(topic).await?.partitions;
        let mut partitions = partitions.iter().zip(starts);
        if partitions.any(|(of, start)| of.end.0 > start.unwrap_or(0).max(of.start.0)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The lowest event time among the first records of all partitions.
async fn first_time(instance: &Instance, plan: &Plan, topics: &Starts) -> Result<Option<Time>> {
    let mut times = Vec::new();
    for (topic, starts) in topics {
        let mut samples = first_records::read(instance, topic, starts, SEARCHED_RECORDS);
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
