//! Reads the state that operators kept under plans of version 1, before they had sorters.
//!
//! Each type here empties its stores in the task's first pass, so the first commit converts them.
//! The stores keep their places among an operator's caches, because the plan lists formats by place.

use std::collections::hash_map::Entry;

use super::held::Held;
use crate::error::Result;
use crate::state::{Cache, HashMap, Persist};
use crate::task::{Event, Pass, Setup};
use crate::time::{OrderKey, Position, order_at};
use crate::{Key, Stored, Time};

/// The stream time of an old event is its event time, and it precedes the new events of that time.
fn old_order(time: Time, sequence: u64) -> OrderKey {
    OrderKey {
        path: sequence.to_be_bytes().into(),
        ..order_at(Position::start_of(time.as_millis(), Position::TIMER))
    }
}

/// Events that waited for the watermark, each as an entry.
pub(super) struct OldEvents<K, V> {
    held: Held<K, Time, V>,
    ids: Vec<(u64, K)>,
}

impl<K: Key, V: Stored> OldEvents<K, V> {
    /// The numbers are those of its two stores.
    pub(super) fn open(setup: &Setup<'_>, events: u8, carried: u8) -> Result<Self> {
        let held = Held::new(setup, events, carried);
        let mut ids = Vec::new();
        held.events.scan(setup.store, |id, _| ids.push(id))?;
        Ok(Self { held, ids })
    }

    /// For a join of tables or a `regroup`, which had these stores only with `in_time_order`.
    pub(super) fn if_in_time_order(
        setup: &Setup<'_>,
        events: u8,
        carried: u8,
    ) -> Result<Option<Self>> {
        if !setup.in_time_order {
            return Ok(None);
        }
        Self::open(setup, events, carried).map(Some)
    }

    /// Adds them to the events that the operator is about to give to its sorter.
    pub(super) fn move_to(
        &mut self,
        pass: &mut Pass<'_>,
        events: &mut Vec<Event<K, V>>,
    ) -> Result<()> {
        while pass.fill.is_none()
            && let Some(id) = self.ids.pop()
        {
            pass.host.beat();
            if let Some((time, value, origin)) = self.held.remove(pass, &id)? {
                let event = Event::computed(id.1, value, time, old_order(time, id.0));
                events.push(Event { origin, ..event });
            }
        }
        Ok(())
    }

    pub(super) fn caches(&mut self) -> [&mut dyn Persist; 2] {
        self.held.caches()
    }
}

/// The times at which keys were deleted. An operator that takes its input in order needs none.
pub(super) struct OldDeletes<K> {
    times: Cache<K, Time, ()>,
    keys: Vec<K>,
}

impl<K: Key> OldDeletes<K> {
    pub(super) fn open(setup: &Setup<'_>, number: u8) -> Result<Self> {
        let times = Cache::new(setup, number);
        let mut keys = Vec::new();
        times.scan(setup.store, |key, _| keys.push(key))?;
        Ok(Self { times, keys })
    }

    pub(super) fn drop_all(&mut self, pass: &Pass<'_>) -> Result<()> {
        while let Some(key) = self.keys.pop() {
            self.times.replace(pass.store, &key, None)?;
        }
        Ok(())
    }

    pub(super) fn cache(&mut self) -> &mut dyn Persist {
        &mut self.times
    }
}

/// The former rows of a lookup's table, which it kept for older events on their way.
pub(super) struct OldRows<K, R> {
    /// All former rows of a key, with the times at which they were replaced.
    lists: Cache<K, Vec<Time>, Vec<Option<R>>>,
    /// A later form with an entry for each, by sequence number and key.
    rows: Cache<(u64, K), Time, Option<R>>,
    listed: Vec<K>,
    /// In descending order of their times and sequence numbers.
    ids: Vec<(Time, u64, K)>,
}

impl<K: Key, R: Stored> OldRows<K, R> {
    pub(super) fn open(setup: &Setup<'_>) -> Result<Self> {
        let mut old = Self {
            lists: Cache::new(setup, 1),
            rows: Cache::paired(setup, 2),
            listed: Vec::new(),
            ids: Vec::new(),
        };
        old.lists.scan(setup.store, |key, _| old.listed.push(key))?;
        old.rows.scan(setup.store, |(sequence, key), time| {
            old.ids.push((time, sequence, key));
        })?;
        old.ids
            .sort_unstable_by_key(|(time, sequence, _)| std::cmp::Reverse((*time, *sequence)));
        Ok(old)
    }

    /// Makes each key's oldest row the current one, and adds the later rows to `changes`.
    pub(super) fn rewind(
        &mut self,
        pass: &Pass<'_>,
        current: &mut Cache<K, (), R>,
        changes: &mut Vec<Event<K, Option<R>>>,
    ) -> Result<()> {
        if pass.fill.is_some() || (self.listed.is_empty() && self.ids.is_empty()) {
            return Ok(());
        }
        let mut former: HashMap<K, Vec<(Time, Option<R>)>> = HashMap::default();
        while let Some(key) = self.listed.pop() {
            let (times, rows) = self
                .lists
                .replace(pass.store, &key, None)?
                .unwrap_or_default();
            former.insert(key, times.into_iter().zip(rows).collect());
        }
        while let Some((_, sequence, key)) = self.ids.pop() {
            let id = (sequence, key);
            let row = self.rows.replace(pass.store, &id, None)?;
            match former.entry(id.1) {
                Entry::Occupied(rows) => rows.into_mut().extend(row),
                Entry::Vacant(free) => free.insert(Vec::new()).extend(row),
            }
        }
        for (key, rows) in former {
            pass.host.beat();
            for (index, (replaced_at, row)) in rows.into_iter().enumerate().rev() {
                let later = current.replace(pass.store, &key, row.map(|row| ((), row)))?;
                let later = later.map(|((), row)| row);
                let order = old_order(replaced_at, index as u64);
                changes.push(Event::computed(key.clone(), later, replaced_at, order));
            }
        }
        Ok(())
    }

    pub(super) fn caches(&mut self) -> [&mut dyn Persist; 2] {
        [&mut self.lists, &mut self.rows]
    }
}
