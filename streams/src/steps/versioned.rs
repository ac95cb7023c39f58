//! Tables that order their changes by event time.

use std::sync::Arc;
use std::time::Duration;

use super::lookup::Combine;
use super::version_1::OldEvents;
use super::versions::Versions;
use super::{LATE, RESULTS};
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, HeldEvents, Pass, Side, Sorter, Step};
use crate::topology::{Edge, Node, Ordering, Rows};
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
            sorter: Sorter::open(setup)?,
        })
    });
    Node {
        keeps_times: true,
        ..node
            .timed()
            .ordered(Ordering::IfExact)
            .with_rows(Rows::Passes)
    }
}

struct Newest<K, V> {
    history: Duration,
    last_wins: bool,
    times: Cache<K, Time, ()>,
    sorter: Sorter<K, Option<V>>,
}

impl<K: Key, V: Value + Stored> Step for Newest<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let (mut newest, mut all) = (Vec::new(), Vec::new());
        let changes = pass.take(0);
        self.sorter.admit(pass, changes)?;
        while let Some(mut change) = self.sorter.next(pass)? {
            let known = self.times.get(pass.store, &change.key)?;
            let known = known.map_or(Time::MIN, |(time, ())| *time);
            if self.last_wins {
                change.time = change.time.max(known);
            }
            let is_newest = known <= change.time;
            // The newest change of a key is its current row, however old it is.
            let oldest = pass.own_watermark(&change) - self.history;
            if change.time < oldest && !is_newest {
                pass.late(LATE, change, LateReason::HistoryExpired, oldest)?;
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

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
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
            sorter: Sorter::open(setup)?,
            old_events: OldEvents::open(setup, 1, 2)?,
            combine: Arc::clone(&combine),
        })
    });
    Node {
        definition: "with_table, versioned".to_owned(),
        ..node
            .timed()
            .ordered(Ordering::ByEventTime)
            .with_rows(Rows::LooksUpVersions)
    }
}

struct AsOf<K, V, R, W> {
    history: Duration,
    time_to_live: Option<Duration>,
    versions: Versions<K, R>,
    sorter: Sorter<K, V, Option<R>>,
    old_events: OldEvents<K, V>,
    combine: Combine<V, R, W>,
}

impl<K: Key, V: Value + Stored, R: Value + Stored, W: Value> AsOf<K, V, R, W> {
    /// The events that have arrived, without those whose versions are no longer kept.
    fn take_on_time(&self, pass: &mut Pass<'_>, kept_from: Time) -> Result<Vec<Event<K, V>>> {
        let mut on_time = Vec::new();
        for event in pass.take::<K, V>(0) {
            let is_late = event.time < pass.own_watermark(&event) - self.history;
            if !is_late && event.time >= kept_from {
                on_time.push(event);
                continue;
            }
            let mut watermark = pass.own_watermark(&event);
            if !is_late {
                pass.count_straggler();
                watermark = pass.closed();
            }
            pass.late(LATE, event, LateReason::HistoryExpired, watermark)?;
        }
        Ok(on_time)
    }

    fn look_up(&mut self, pass: &mut Pass<'_>, event: Event<K, V>) -> Result<Option<Event<K, W>>> {
        let (event, value) = event.split();
        let version = self.versions.row_at(pass.store, &event.key, event.time)?;
        // The delete of a row that has expired may come after this event.
        let lives = |since: Time| self.time_to_live.is_none_or(|it| event.time < since + it);
        let row = version
            .filter(|(since, _)| lives(*since))
            .map(|(_, row)| row);
        let result = pass.attempt(&event, || Ok((self.combine)(value, row)))?;
        Ok(result.flatten().map(|result| event.with(result)))
    }
}

impl<K: Key, V: Value + Stored, R: Value + Stored, W: Value> Step for AsOf<K, V, R, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let kept_from = pass.history_start(self.history);
        let mut events = self.take_on_time(pass, kept_from)?;
        self.old_events.move_to(pass, &mut events)?;
        let changes = pass.take::<K, Option<R>>(1);
        for change in &changes {
            pass.check_not_ended(change, pass.own_watermark(change))?;
        }
        self.sorter.admit_both(pass, events, changes)?;
        let mut out = Vec::new();
        while let Some(side) = self.sorter.next_side(pass)? {
            match side {
                Side::Left(event) => {
                    // A version of the event's own time would change the answer too.
                    pass.note_result(event.time.plus(1));
                    out.extend(self.look_up(pass, event)?);
                }
                Side::Right(change) => {
                    let version = (change.time, change.value);
                    self.versions
                        .insert(pass.store, &change.key, version, kept_from)?;
                }
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let [events, carried] = self.old_events.caches();
        let [newest, older, ends] = self.versions.caches();
        vec![newest, events, carried, older, ends]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
