//! Joins each event with the value that a table has at that moment.

use std::sync::Arc;

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, Pass, Side, Step, interleave};
use crate::time::Timers;
use crate::topology::{Edge, Node, Rows};
use crate::{Key, Stored, Time, Value};

pub(crate) type Combine<V, R, W> = Arc<dyn Fn(V, Option<&R>) -> Option<W> + Send + Sync>;

pub(crate) fn node<K: Key, V: Value, R: Value + Stored, W: Value>(
    stream: Edge,
    table: Edge,
    combine: Combine<V, R, W>,
) -> Node {
    let node = Node::step("with_table", vec![stream, table], move |setup| {
        let mut step = Lookup::<K, V, R, W> {
            rows: Cache::new(setup, 0),
            replaced: Cache::new(setup, 1),
            timers: Timers::new(),
            combine: Arc::clone(&combine),
        };
        step.replaced.scan(setup.store, |key, times| {
            for time in times {
                step.timers.add(time, key.clone());
            }
        })?;
        Ok(step)
    });
    Node {
        needs_every_change: true,
        ..node.keyed().with_rows(Rows::LooksUp)
    }
}

struct Lookup<K, V, R, W> {
    rows: Cache<K, (), R>,
    /// The rows that older events on their way still need, after the ascending times at which they
    /// were replaced. It is empty unless a backlog comes through a moved topic.
    replaced: Cache<K, Vec<Time>, Vec<Option<R>>>,
    timers: Timers<K>,
    combine: Combine<V, R, W>,
}

impl<K: Key, V: Value, R: Value + Stored, W: Value> Lookup<K, V, R, W> {
    fn change(&mut self, pass: &mut Pass<'_>, change: Event<K, Option<R>>) -> Result<()> {
        let row = change.value.map(|row| ((), row));
        let old = self.rows.replace(pass.store, &change.key, row)?;
        if pass.is_early(change.origin) {
            let time = self.replaced.update(pass.store, &change.key, |entry| {
                let (times, rows) = entry.get_or_insert_default();
                let time = times.last().map_or(change.time, |it| change.time.max(*it));
                times.push(time);
                rows.push(old.map(|(_, row)| row));
                time
            })?;
            self.timers.add(time, change.key);
        }
        Ok(())
    }

    fn look_up(&mut self, pass: &mut Pass<'_>, event: Event<K, V>) -> Result<Option<Event<K, W>>> {
        let (event, value) = event.split();
        let mut row = self.rows.get(pass.store, &event.key)?.map(|(_, row)| row);
        if self.timers.next_due().is_some()
            && let Some((times, rows)) = self.replaced.get(pass.store, &event.key)?
            && let Some(then) = rows.get(times.partition_point(|time| *time <= event.time))
        {
            row = then.as_ref();
        }
        let result = pass.attempt(&event, || Ok((self.combine)(value, row)))?;
        Ok(result.flatten().map(|result| event.with(result)))
    }
}

impl<K: Key, V: Value, R: Value + Stored, W: Value> Step for Lookup<K, V, R, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut out = Vec::new();
        for side in interleave::<K, V, Option<R>>(pass.take(0), pass.take(1)) {
            match side {
                Side::Right(change) => self.change(pass, change)?,
                Side::Left(event) => out.extend(self.look_up(pass, event)?),
            }
        }
        while let Some((due, _, key)) = pass.fire(&mut self.timers, pass.lookups_from) {
            self.replaced.update(pass.store, &key, |entry| {
                entry.take_if(|(times, rows)| {
                    let passed = times.partition_point(|time| *time <= due);
                    times.drain(..passed);
                    rows.drain(..passed);
                    times.is_empty()
                });
            })?;
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.rows, &mut self.replaced]
    }
}
