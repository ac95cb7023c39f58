//! Passes on an event unless one of its key has passed that is less than a span away.

use std::time::Duration;

use smallvec::{SmallVec, smallvec};

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist, Store};
use crate::task::{Event, HeldEvents, Pass, Setup, Sorter, Step};
use crate::time::Expiry;
use crate::topology::{Edge, Node, Ordering};
use crate::{Key, Stored, Time, Value};

/// The time of an event that has passed, and the time from which it is remembered for the span. The
/// second is the event's own watermark if that is later, so that duplicates among very old events
/// are found too.
type Passed = (Time, Time);

pub(crate) fn node<K: Key, V: Value + Stored>(input: Edge, span: Duration) -> Node {
    let open = move |setup: &Setup<'_>| Deduplicate::<K, V>::open(setup, span);
    let node = Node::step("deduplicate", vec![input], open);
    Node {
        time_to_live: Some(span),
        ..node.timed().ordered(Ordering::AtFrontier)
    }
}

struct Deduplicate<K, V> {
    sorter: Sorter<K, V>,
    passed: Cache<K, SmallVec<[Passed; 1]>, ()>,
    expiry: Expiry<K>,
    /// Plans of version 1 kept the time of each key's newest event, and those of the others.
    old_newest: Cache<K, Time, ()>,
    old_others: Cache<K, Vec<Time>, ()>,
    /// The number of keys that are still stored in that form.
    old_keys: usize,
}

fn remembered_from(passed: &[Passed]) -> Option<Time> {
    passed.iter().map(|(_, from)| *from).max()
}

impl<K: Key, V: Stored> Deduplicate<K, V> {
    fn open(setup: &Setup<'_>, span: Duration) -> Result<Self> {
        let mut step = Self {
            sorter: Sorter::open(setup)?,
            passed: Cache::new(setup, 2),
            expiry: Expiry::new(span),
            old_newest: Cache::new(setup, 0),
            old_others: Cache::new(setup, 1),
            old_keys: 0,
        };
        step.passed.scan(setup.store, |key, passed| {
            let from = remembered_from(passed.as_slice()).unwrap_or(Time::MIN);
            step.expiry.watch(key, from);
        })?;
        step.old_newest.scan(setup.store, |key, time| {
            step.expiry.watch(key, time);
            step.old_keys += 1;
        })?;
        Ok(step)
    }

    /// The events of a key that have passed. An old entry is converted when it is used, since all
    /// together may not fit a commit.
    fn passed(&mut self, store: &Store, key: &K) -> Result<&[Passed]> {
        if self.old_keys > 0
            && let Some((newest, ())) = self.old_newest.replace(store, key, None)?
        {
            self.old_keys -= 1;
            let (others, ()) = self
                .old_others
                .replace(store, key, None)?
                .unwrap_or_default();
            let all = others.into_iter().chain([newest]).map(|time| (time, time));
            self.passed.replace(store, key, Some((all.collect(), ())))?;
        }
        let entry = self.passed.get(store, key)?;
        Ok(entry.map_or(&[], |(passed, ())| passed.as_slice()))
    }

    /// Whether an event passes, which is then noted.
    fn admits(&mut self, pass: &mut Pass<'_>, event: &Event<K, V>) -> Result<bool> {
        let span = self.expiry.time_to_live;
        let watermark = pass.own_watermark(event).max(pass.closed());
        if pass.own_watermark(event) < watermark && event.time < watermark {
            // The event that it repeats may be forgotten already.
            pass.count_straggler();
        }
        let is_remembered = |(_, from): &Passed| watermark < *from + span;
        let is_near = |(time, _): &Passed| event.time.max(*time) < event.time.min(*time) + span;
        let passed = self.passed(pass.store, &event.key)?;
        if passed.iter().any(|it| is_remembered(it) && is_near(it)) {
            return Ok(false);
        }
        let from = event.time.max(watermark);
        let new = (event.time, from);
        self.passed.update(pass.store, &event.key, |entry| {
            if let Some((passed, ())) = entry {
                passed.retain(|it| is_remembered(it));
                passed.push(new);
            } else {
                self.expiry.watch(event.key.clone(), from);
                *entry = Some((smallvec![new], ()));
            }
        })?;
        Ok(true)
    }

    /// These timers only free space, so they can wait for the watermark and need no order.
    fn forget(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let watermark = pass.watermark();
        while let Some((due, _, key)) = pass.fire(&mut self.expiry.timers, watermark) {
            let from = remembered_from(self.passed(pass.store, &key)?);
            if let Some(key) = self.expiry.fired(key, from, due) {
                self.passed.replace(pass.store, &key, None)?;
            }
        }
        Ok(())
    }
}

impl<K: Key, V: Value + Stored> Step for Deduplicate<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let events = pass.take(0);
        let mut out = Vec::with_capacity(events.len());
        self.sorter.admit(pass, events)?;
        while let Some(event) = self.sorter.next(pass)? {
            if self.admits(pass, &event)? {
                out.push(event);
            }
        }
        self.forget(pass)?;
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.old_newest, &mut self.old_others, &mut self.passed]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
