//! Tables that order their changes by event time.

use std::sync::Arc;
use std::time::Duration;

use super::lookup::Combine;
use super::reorder::Reorder;
use super::versions::Versions;
use super::{LATE, RESULTS};
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Pass, Step};
use crate::topology::{Edge, Node, Rows};
use crate::{Key, LateReason, Stored, Time, Value};

/// The output with all changes that are not late, including those older than the newest.
pub(crate) const VERSIONS: usize = 2;

/// With `last_wins` a change is never older than the one before it.
pub(crate) fn table<K: Key, V: Value + Stored>(
    input: Edge,
    history: Duration,
    last_wins: bool,
) -> Node {
    let node = Node::step("versioned", vec![input], move |setup| {
        Ok(Newest::<K, V> {
            history,
            last_wins,
            times: Cache::new(setup, 0),
            value: std::marker::PhantomData,
        })
    });
    Node {
        needs_every_change: true,
        keeps_times: true,
        ..node.timed().with_rows(Rows::Passes)
    }
}

struct Newest<K, V> {
    history: Duration,
    last_wins: bool,
    times: Cache<K, Time, ()>,
    value: std::marker::PhantomData<V>,
}

impl<K: Key, V: Value + Stored> Step for Newest<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let (mut newest, mut all) = (Vec::new(), Vec::new());
        for mut change in pass.take::<K, Option<V>>(0) {
            let known = self.times.get(pass.store, &change.key)?;
            let known = known.map_or(Time::MIN, |(time, ())| *time);
            if self.last_wins {
                change.time = change.time.max(known);
            }
            let is_newest = known <= change.time;
            // The newest change of a key is its current row, however old it is.
            let is_expired = change.time < pass.before.held_back(self.history);
            if is_expired && !is_newest && pass.fill.is_none() {
                pass.late(LATE, change, LateReason::HistoryExpired)?;
                continue;
            }
            if is_newest {
                self.times
                    .replace(pass.store, &change.key, Some((change.time, ())))?;
                newest.push(change.clone());
            }
            all.push(change);
        }
        pass.put(RESULTS, newest);
        pass.put(VERSIONS, all);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.times]
    }
}

/// Joins each event with the value that the table had at the event's time.
pub(crate) fn lookup<K: Key, V: Value + Stored, R: Value + Stored, W: Value>(
    stream: Edge,
    versions: Edge,
    history: Duration,
    combine: Combine<V, R, W>,
) -> Node {
    let node = Node::step("with_table", vec![stream, versions], move |setup| {
        Ok(AsOf::<K, V, R, W> {
            history,
            time_to_live: setup.time_to_live,
            versions: Versions::new(setup, [0, 3, 4]),
            waiting: Reorder::open(setup, 1, 2)?,
            combine: Arc::clone(&combine),
        })
    });
    Node {
        definition: "with_table, versioned".to_owned(),
        ..node.timed().with_rows(Rows::LooksUpVersions)
    }
}

struct AsOf<K, V, R, W> {
    history: Duration,
    time_to_live: Option<Duration>,
    versions: Versions<K, R>,
    waiting: Reorder<K, V>,
    combine: Combine<V, R, W>,
}

impl<K: Key, V: Value + Stored, R: Value + Stored, W: Value> Step for AsOf<K, V, R, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let oldest = pass.history_start(self.history);
        // A pass may have left events that the watermark has passed by more than the history.
        let needed_from = oldest.min(self.waiting.oldest());
        for change in pass.take::<K, Option<R>>(1) {
            let version = (change.time, change.value);
            (self.versions).insert(pass.store, &change.key, version, needed_from)?;
        }
        for event in pass.take::<K, V>(0) {
            if event.time < oldest {
                pass.late(LATE, event, LateReason::HistoryExpired)?;
            } else {
                self.waiting.push(pass, event)?;
            }
        }
        let mut out = Vec::new();
        // While a task fills, the later steps do not run.
        while pass.fill.is_none()
            && let Some(event) = self.waiting.pop(pass, pass.watermark)?
        {
            let (event, value) = event.split();
            let version = self.versions.row_at(pass.store, &event.key, event.time)?;
            // A row that is replaced before the watermark passes its span gets no delete.
            let lives = |since: Time| self.time_to_live.is_none_or(|it| event.time < since + it);
            let row = version.and_then(|(since, row)| lives(since).then_some(row));
            let result = pass.attempt(&event, || Ok((self.combine)(value, row)))?;
            out.extend(result.flatten().map(|result| event.with(result)));
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let [events, carried] = self.waiting.caches();
        let [newest, older, ends] = self.versions.caches();
        vec![newest, events, carried, older, ends]
    }
}
