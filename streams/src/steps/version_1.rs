//! Reads the state that operators kept under plans of version 1, before they had sorters.
//!
//! Waiting events and the times of deletes leave their stores in the task's first pass, so the
//! first commit converts them. The stores keep their places among an operator's caches, because the
//! plan lists formats by place.

use super::held::Held;
use crate::error::Result;
use crate::state::{Cache, HashMap, Persist, Store};
use crate::task::{Event, Pass, Setup};
use crate::time::{OrderKey, Position, Timers, order_at};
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
        while let Some(id) = self.ids.pop() {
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
///
/// They are used as they are until no such event can come. As changes in the sorter they could
/// overwrite a later result of an aggregate or a join, which may have an earlier stream time.
pub(super) struct OldRows<K, R> {
    /// All former rows of a key, with the times at which they were replaced.
    lists: Cache<K, Vec<Time>, Vec<Option<R>>>,
    /// A later form with an entry for each, by sequence number and key.
    rows: Cache<(u64, K), Time, Option<R>>,
    /// When each row of a key was replaced, in ascending order, with its index in the list or its
    /// sequence number.
    replaced: HashMap<K, Vec<(Time, u64)>>,
    /// The keys, by the times of their last replacements.
    timers: Timers<K>,
}

impl<K: Key, R: Stored> OldRows<K, R> {
    pub(super) fn open(setup: &Setup<'_>) -> Result<Self> {
        let mut old = Self {
            lists: Cache::new(setup, 1),
            rows: Cache::paired(setup, 2),
            replaced: HashMap::default(),
            timers: Timers::new(),
        };
        old.lists.scan(setup.store, |key, times| {
            let numbered = times.into_iter().zip(0..);
            old.replaced.insert(key, numbered.collect());
        })?;
        old.rows.scan(setup.store, |(sequence, key), time| {
            old.replaced.entry(key).or_default().push((time, sequence));
        })?;
        for (key, replaced) in &mut old.replaced {
            replaced.sort_unstable();
            let last = replaced.last().map_or(Time::MIN, |(time, _)| *time);
            old.timers.add(last, key.clone());
        }
        Ok(old)
    }

    /// What the table had for the key of an event at its time, if that has been replaced since.
    #[inline]
    pub(super) fn row_for<V>(
        &mut self,
        store: &Store,
        event: &Event<K, V>,
    ) -> Result<Option<&Option<R>>> {
        let Some(replaced) = self.replaced.get(&event.key) else {
            return Ok(None);
        };
        let time = event.time.max(event.stream_time());
        let index = replaced.partition_point(|(until, _)| *until <= time);
        let Some((_, sequence)) = replaced.get(index) else {
            return Ok(None);
        };
        if let Some((_, list)) = self.lists.get(store, &event.key)? {
            return Ok(list.get(index));
        }
        let entry = self.rows.get(store, &(*sequence, event.key.clone()))?;
        Ok(entry.map(|(_, row)| row))
    }

    /// Drops the rows that no event needs any more. The sorter must have held the bounds back.
    pub(super) fn forget(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut until = Time::MAX;
        if pass.step().waits.sorts() {
            until = Time::from_millis(pass.mark().frontier.time_ms) - pass.step().disorder;
        }
        while self.timers.next_due().is_some_and(|due| due <= until)
            && pass.may_fire()
            && let Some((_, _, key)) = self.timers.pop(until)
        {
            let replaced = self.replaced.remove(&key).unwrap_or_default();
            if self.lists.get(pass.store, &key)?.is_some() {
                self.lists.replace(pass.store, &key, None)?;
                continue;
            }
            for (_, sequence) in replaced {
                let id = (sequence, key.clone());
                self.rows.replace(pass.store, &id, None)?;
            }
        }
        Ok(())
    }

    pub(super) fn caches(&mut self) -> [&mut dyn Persist; 2] {
        [&mut self.lists, &mut self.rows]
    }
}
