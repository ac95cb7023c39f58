//! Joins each event with the row that a table has after all changes that precede the event.
//!
//! The delete of a row that expires waits for events that are out of order. So the operator keeps
//! the time of each such row, and compares it with that of the event.

use std::sync::Arc;
use std::time::Duration;

use super::RESULTS;
use super::row_times::RowTimes;
use super::version_1::OldRows;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, HeldEvents, Pass, Side, Sorter, Step};
use crate::topology::{Edge, Node, Ordering, Rows};
use crate::{Key, Stored, Value};

pub(crate) type Combine<V, R, W> = Arc<dyn Fn(V, Option<&R>) -> Option<W> + Send + Sync>;

pub(crate) fn node<K: Key, V: Value + Stored, R: Value + Stored, W: Value>(
    stream: Edge,
    table: Edge,
    combine: Combine<V, R, W>,
) -> Node {
    let node = Node::step("with_table", vec![stream, table], move |setup| {
        Ok(Lookup::<K, V, R, W> {
            rows: Cache::new(setup, 0),
            sorter: Sorter::open(setup)?,
            old_rows: OldRows::open(setup)?,
            times: RowTimes::new(setup, 3),
            time_to_live: setup.time_to_live,
            combine: Arc::clone(&combine),
        })
    });
    node.ordered(Ordering::AtFrontier).with_rows(Rows::LooksUp)
}

struct Lookup<K, V, R, W> {
    rows: Cache<K, (), R>,
    sorter: Sorter<K, V, Option<R>>,
    old_rows: OldRows<K, R>,
    /// The time of the newest change of each row that expires.
    times: RowTimes<K>,
    time_to_live: Option<Duration>,
    combine: Combine<V, R, W>,
}

impl<K: Key, V: Value, R: Value + Stored, W: Value> Lookup<K, V, R, W> {
    fn change(&mut self, pass: &Pass<'_>, change: Event<K, Option<R>>) -> Result<()> {
        let key = &change.key;
        if self.time_to_live.is_some() && change.value.is_some() {
            self.times.note(pass.store, key, change.time)?;
        } else if self.times.last(pass.store, key)?.is_some() {
            self.times.forget(pass.store, key)?;
        }
        let row = change.value.map(|row| ((), row));
        self.rows.replace(pass.store, key, row).map(drop)
    }

    fn look_up(&mut self, pass: &mut Pass<'_>, event: Event<K, V>) -> Result<Option<Event<K, W>>> {
        let (event, value) = event.split();
        let mut row = self.rows.get(pass.store, &event.key)?.map(|(_, row)| row);
        if let Some(span) = self.time_to_live
            && let Some(changed_at) = self.times.last(pass.store, &event.key)?
            && changed_at + span <= event.time
        {
            row = None;
        }
        if let Some(former) = self.old_rows.row_for(pass.store, &event)? {
            row = former.as_ref();
        }
        let result = pass.attempt(&event, || Ok((self.combine)(value, row)))?;
        Ok(result.flatten().map(|result| event.with(result)))
    }
}

impl<K: Key, V: Value + Stored, R: Value + Stored, W: Value> Step for Lookup<K, V, R, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let events = pass.take(0);
        let changes = pass.take(1);
        let mut out = Vec::with_capacity(events.len());
        self.sorter.admit_both(pass, events, changes)?;
        while let Some(side) = self.sorter.next_side(pass)? {
            match side {
                Side::Right(change) => self.change(pass, change)?,
                Side::Left(event) => out.extend(self.look_up(pass, event)?),
            }
        }
        self.old_rows.forget(pass)?;
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let [lists, rows] = self.old_rows.caches();
        vec![&mut self.rows, lists, rows, self.times.cache()]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
