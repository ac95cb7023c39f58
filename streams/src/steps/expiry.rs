//! Steps that remember for a while when they saw a key.

use std::marker::PhantomData;
use std::time::Duration;

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, Pass, Setup, Step};
use crate::time::Expiry;
use crate::topology::{Edge, Node, Rows};
use crate::{Key, Time, Value};

struct Seen<K> {
    times: Cache<K, Time, ()>,
    expiry: Expiry<K>,
}

impl<K: Key> Seen<K> {
    fn open(setup: &Setup<'_>, number: u8, span: Duration) -> Result<Self> {
        let (times, mut expiry) = (Cache::new(setup, number), Expiry::new(span));
        times.scan(setup.store, |key, time| expiry.watch(key, time))?;
        Ok(Self { times, expiry })
    }

    fn last(&mut self, pass: &Pass<'_>, key: &K) -> Result<Option<Time>> {
        Ok(self.times.get(pass.store, key)?.map(|(time, ())| *time))
    }

    fn note(&mut self, pass: &Pass<'_>, key: &K, time: Time) -> Result<()> {
        self.times.update(pass.store, key, |entry| match entry {
            Some((last, ())) => *last = time.max(*last),
            None => {
                *entry = Some((time, ()));
                self.expiry.watch(key.clone(), time);
            }
        })
    }

    /// Forgets a deleted key. One with a newer row still expires, because whoever lets the newest
    /// time win keeps that row.
    fn delete(&mut self, pass: &Pass<'_>, key: &K, time: Time) -> Result<()> {
        if let Some(last) = self.last(pass, key)?.filter(|last| *last <= time) {
            self.times.replace(pass.store, key, None)?;
            self.expiry.release(key.clone(), last);
        }
        Ok(())
    }

    /// Forgets the next key that has expired, and returns it with the time of that.
    fn forget(&mut self, pass: &mut Pass<'_>) -> Result<Option<(Time, K)>> {
        while let Some((due, key)) = pass.expire(&mut self.expiry) {
            let last = self.last(pass, &key)?;
            if let Some(key) = self.expiry.fired(key, last, due) {
                self.times.replace(pass.store, &key, None)?;
                return Ok(Some((due, key)));
            }
        }
        Ok(None)
    }
}

/// When keys were deleted, until the watermark has passed that. Behind a moved topic an older
/// change may still come, and for a later step that goes by time its row must not be older than the
/// delete.
pub(super) struct Deleted<K>(Seen<K>);

impl<K: Key> Deleted<K> {
    /// `number` is that of its cache.
    pub(super) fn open(setup: &Setup<'_>, number: u8) -> Result<Self> {
        Seen::open(setup, number, Duration::ZERO).map(Self)
    }

    pub(super) fn note(&mut self, pass: &Pass<'_>, key: &K, time: Time) -> Result<()> {
        match pass.step().needs.time {
            true => self.0.note(pass, key, time),
            false => Ok(()),
        }
    }

    /// Gives an event the time of its key's delete, if that is newer.
    pub(super) fn raise<V>(&mut self, pass: &Pass<'_>, event: &mut Event<K, V>) -> Result<()> {
        if let Some(time) = self.0.last(pass, &event.key)? {
            event.time = event.time.max(time);
        }
        Ok(())
    }

    /// These timers give no results, so later stages need not wait for them.
    pub(super) fn forget(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let is_idle = pass.is_idle;
        while self.0.forget(pass)?.is_some() {}
        pass.is_idle = is_idle && !pass.has_fired_enough();
        Ok(())
    }

    pub(super) fn cache(&mut self) -> &mut dyn Persist {
        &mut self.0.times
    }
}

/// Passes on an event unless it has passed on one of its key that is less than `span` away.
pub(crate) fn deduplicate<K: Key, V: Value>(input: Edge, span: Duration) -> Node {
    let open = move |setup: &Setup<'_>| {
        Ok(Deduplicate::<K, V> {
            seen: Seen::open(setup, 0, span)?,
            older: Cache::new(setup, 1),
            values: PhantomData,
        })
    };
    Node {
        time_to_live: Some(span),
        ..Node::step("deduplicate", vec![input], open).timed()
    }
}

struct Deduplicate<K, V> {
    /// The newest event that has passed.
    seen: Seen<K>,
    /// The times of the others, in order, while events near them may still come. Behind a moved
    /// topic these can be far behind the newest.
    older: Cache<K, Vec<Time>, ()>,
    values: PhantomData<V>,
}

impl<K: Key, V> Deduplicate<K, V> {
    /// Whether an event passes, which is then noted.
    fn admits(&mut self, pass: &Pass<'_>, key: &K, time: Time) -> Result<bool> {
        if let Some(last) = self.seen.last(pass, key)? {
            let expiry = &self.seen.expiry;
            let is_near = |it: &Time| !expiry.has_expired(time.min(*it), time.max(*it));
            if is_near(&last) {
                return Ok(false);
            }
            let older = self.older.get(pass.store, key)?;
            let older = older.map_or(&[][..], |(times, ())| times);
            let (before, after) = older.split_at(older.partition_point(|it| *it < time));
            if before.last().into_iter().chain(after.first()).any(is_near) {
                return Ok(false);
            }
            let (further, closed) = (
                time.min(last),
                pass.closed(Duration::ZERO).min(pass.reached),
            );
            self.older.update(pass.store, key, |entry| {
                let (times, ()) = entry.get_or_insert_default();
                times.insert(times.partition_point(|it| *it < further), further);
                times.drain(..times.partition_point(|it| expiry.has_expired(*it, closed)));
                entry.take_if(|(times, ())| times.is_empty());
            })?;
        }
        self.seen.note(pass, key, time)?;
        Ok(true)
    }
}

impl<K: Key, V: Value> Step for Deduplicate<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut out = Vec::new();
        for event in pass.take::<K, V>(0) {
            if self.admits(pass, &event.key, event.time)? {
                out.push(event);
            }
        }
        while let Some((_, key)) = self.seen.forget(pass)? {
            if self.older.get(pass.store, &key)?.is_some() {
                self.older.replace(pass.store, &key, None)?;
            }
        }
        pass.holds_from = Time::MAX;
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.seen.times, &mut self.older]
    }
}

/// Passes on the changes of a table, and deletes a row `span` after its last change.
pub(crate) fn rows<K: Key, V: Value>(input: Edge, span: Duration) -> Node {
    let open =
        move |setup: &Setup<'_>| Ok(Expire::<K, V>(Seen::open(setup, 0, span)?, PhantomData));
    let node = Node::step("expire_after", vec![input], open);
    Node {
        time_to_live: Some(span),
        ..node.timed().with_rows(Rows::Passes)
    }
}

struct Expire<K, V>(Seen<K>, PhantomData<V>);

impl<K: Key, V: Value> Step for Expire<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut changes = pass.take::<K, Option<V>>(0);
        for change in &changes {
            match change.value {
                Some(_) => self.0.note(pass, &change.key, change.time)?,
                None => self.0.delete(pass, &change.key, change.time)?,
            }
        }
        // While a task fills, the deletes would not reach all steps that need them.
        while pass.fill.is_none()
            && let Some((due, key)) = self.0.forget(pass)?
        {
            // The app that writes an input can raise its watermark after the input has ended.
            let is_overtaken = pass.is_provisional(pass.before);
            let time = if is_overtaken { pass.before } else { due };
            changes.push(Event::computed(key, None, time));
        }
        pass.put(RESULTS, changes);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.0.times]
    }
}
