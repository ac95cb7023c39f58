//! Joins each event with the value that a table has at that moment.
//!
//! The delete of a row that expires waits for the watermark, which can be far behind the events. So
//! the step keeps the time of each such row, and compares it with that of the event.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::RESULTS;
use super::row_times::RowTimes;
use crate::error::Result;
use crate::state::{Cache, HashMap, Persist, Store};
use crate::task::{Event, Pass, Setup, Side, Step, interleave};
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
        Ok(Lookup::<K, V, R, W> {
            rows: Cache::new(setup, 0),
            replaced: Replaced::open(setup)?,
            times: RowTimes::new(setup, 3),
            time_to_live: setup.time_to_live,
            combine: Arc::clone(&combine),
        })
    });
    Node {
        needs_every_change: true,
        ..node.keyed().with_rows(Rows::LooksUp)
    }
}

struct Lookup<K, V, R, W> {
    rows: Cache<K, (), R>,
    replaced: Replaced<K, R>,
    /// The time of the newest change of each row that expires.
    times: RowTimes<K>,
    time_to_live: Option<Duration>,
    combine: Combine<V, R, W>,
}

impl<K: Key, V: Value, R: Value + Stored, W: Value> Lookup<K, V, R, W> {
    /// When a row expires that has last changed at this time.
    fn end_of(&self, changed_at: Option<Time>) -> Option<Time> {
        Some(changed_at? + self.time_to_live?)
    }

    fn change(&mut self, pass: &mut Pass<'_>, change: Event<K, Option<R>>) -> Result<()> {
        let (store, key, expires) = (pass.store, change.key, self.time_to_live.is_some());
        let before = self.times.last(store, &key)?;
        if expires && change.value.is_some() {
            self.times.note(store, &key, change.time)?;
        } else if before.is_some() {
            self.times.forget(store, &key)?;
        }
        let old = (self.rows).replace(store, &key, change.value.map(|row| ((), row)))?;
        // The watermark of a table that is read ahead can pass the events that look it up.
        let has_expired_early = expires && pass.is_early_by_timer(change.origin, change.time);
        if pass.is_early(change.origin) || has_expired_early {
            let mut old = old.map(|(_, row)| row);
            if let Some(end) = self.end_of(before).filter(|end| *end < change.time) {
                self.replaced.keep(store, key.clone(), end, old.take())?;
            }
            self.replaced.keep(store, key, change.time, old)?;
        }
        Ok(())
    }

    fn look_up(&mut self, pass: &mut Pass<'_>, event: Event<K, V>) -> Result<Option<Event<K, W>>> {
        let (event, value) = event.split();
        let changed_at = match self.time_to_live {
            Some(_) => self.times.last(pass.store, &event.key)?,
            None => None,
        };
        let has_expired = self.end_of(changed_at).is_some_and(|end| end <= event.time);
        let row = match self.replaced.row_at(pass.store, &event.key, event.time)? {
            Some(then) => then.as_ref(),
            None if has_expired => None,
            None => self.rows.get(pass.store, &event.key)?.map(|(_, row)| row),
        };
        let result = pass.attempt(&event, || Ok((self.combine)(value, row)))?;
        Ok(result.flatten().map(|result| event.with(result)))
    }
}

impl<K: Key, V: Value, R: Value + Stored, W: Value> Step for Lookup<K, V, R, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        self.replaced.convert_lists(pass.store)?;
        let mut out = Vec::new();
        for side in interleave::<K, V, Option<R>>(pass.take(0), pass.take(1)) {
            match side {
                Side::Right(change) => self.change(pass, change)?,
                Side::Left(event) => out.extend(self.look_up(pass, event)?),
            }
        }
        self.replaced.forget(pass)?;
        pass.holds_from = Time::MAX;
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let Replaced { lists, rows, .. } = &mut self.replaced;
        vec![&mut self.rows, lists, rows, self.times.cache()]
    }
}

/// The rows that older events on their way still need. There are none unless a backlog comes
/// through a moved topic, and then a key can have as many as the table's backlog.
struct Replaced<K, R> {
    /// By sequence number and key, with the time at which the row was replaced.
    rows: Cache<(u64, K), Time, Option<R>>,
    /// The times and sequence numbers of each key's rows, ascending.
    by_key: HashMap<K, VecDeque<(Time, u64)>>,
    timers: Timers<K>,
    /// Another form that a state log may have: all times and rows of a key in one entry.
    lists: Cache<K, Vec<Time>, Vec<Option<R>>>,
    listed: Vec<K>,
}

impl<K: Key, R: Stored> Replaced<K, R> {
    fn open(setup: &Setup<'_>) -> Result<Self> {
        let (lists, mut listed) = (Cache::new(setup, 1), Vec::new());
        lists.scan(setup.store, |key, _| listed.push(key))?;
        let (rows, mut timers) = (Cache::paired(setup, 2), Timers::new());
        let mut by_key = HashMap::<K, VecDeque<_>>::default();
        rows.scan(setup.store, |(sequence, key): (u64, K), time| {
            timers.restore(time, sequence, key.clone());
            by_key.entry(key).or_default().push_back((time, sequence));
        })?;
        for own in by_key.values_mut() {
            own.make_contiguous().sort_unstable();
        }
        Ok(Self {
            rows,
            by_key,
            timers,
            lists,
            listed,
        })
    }

    fn convert_lists(&mut self, store: &Store) -> Result<()> {
        while let Some(key) = self.listed.pop() {
            let (times, rows) = self.lists.replace(store, &key, None)?.unwrap_or_default();
            for (time, row) in times.into_iter().zip(rows) {
                self.keep(store, key.clone(), time, row)?;
            }
        }
        Ok(())
    }

    fn keep(&mut self, store: &Store, key: K, time: Time, row: Option<R>) -> Result<()> {
        let own = self.by_key.entry(key.clone()).or_default();
        let time = own.back().map_or(time, |(last, _)| time.max(*last));
        let sequence = self.timers.add(time, key.clone());
        own.push_back((time, sequence));
        let id = (sequence, key);
        self.rows.replace(store, &id, Some((time, row))).map(drop)
    }

    /// What the table had for a key at `time`, if that has been replaced since.
    fn row_at(&mut self, store: &Store, key: &K, time: Time) -> Result<Option<&Option<R>>> {
        let own = self.by_key.get(key);
        let next = own.and_then(|own| own.get(own.partition_point(|(until, _)| *until <= time)));
        let Some((_, sequence)) = next else {
            return Ok(None);
        };
        let entry = self.rows.get(store, &(*sequence, key.clone()))?;
        Ok(entry.map(|(_, row)| row))
    }

    /// Drops the rows that no event needs any more.
    fn forget(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        while let Some((_, sequence, key)) = pass.fire(&mut self.timers, pass.lookups_from) {
            if let Some(own) = self.by_key.get_mut(&key) {
                own.pop_front();
                if own.is_empty() {
                    self.by_key.remove(&key);
                }
            }
            self.rows.replace(pass.store, &(sequence, key), None)?;
        }
        Ok(())
    }
}
