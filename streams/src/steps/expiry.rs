//! Passes on the changes of a table, and deletes a row a span after its last change.

use std::time::Duration;

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Due, Event, HeldEvents, Next, Pass, Setup, Sorter, Step};
use crate::time::{Expiry, OrderKey};
use crate::topology::{Edge, Node, Ordering, Rows};
use crate::{Key, Stored, Time, Value};

pub(crate) fn node<K: Key, V: Value + Stored>(input: Edge, span: Duration) -> Node {
    let open = move |setup: &Setup<'_>| {
        let mut step = Expire::<K, V> {
            sorter: Sorter::open(setup)?,
            times: Cache::new(setup, 0),
            expiry: Expiry::new(span),
            out: Vec::new(),
        };
        step.times
            .scan(setup.store, |key, time| step.expiry.watch(key, time))?;
        Ok(step)
    };
    let node = Node::step("expire_after", vec![input], open).timed();
    Node {
        time_to_live: Some(span),
        ..node.ordered(Ordering::AtFrontier).with_rows(Rows::Passes)
    }
}

struct Expire<K, V> {
    sorter: Sorter<K, Option<V>>,
    /// The time of each row's newest change.
    times: Cache<K, Time, ()>,
    expiry: Expiry<K>,
    out: Vec<Event<K, Option<V>>>,
}

impl<K: Key, V> Expire<K, V> {
    fn last(&mut self, pass: &Pass<'_>, key: &K) -> Result<Option<Time>> {
        Ok(self.times.get(pass.store, key)?.map(|(time, ())| *time))
    }

    fn on_change(&mut self, pass: &Pass<'_>, mut change: Event<K, Option<V>>) -> Result<()> {
        let last = self.last(pass, &change.key)?;
        let keys = pass.order_keys();
        // The timer waits for events that are out of order, and has not fired yet. This holds for
        // a delete too: operators that go by time must see when the row has expired.
        if let Some(last) = last.filter(|last| self.expiry.has_expired(*last, change.time)) {
            let time = last + self.expiry.time_to_live;
            let delete = change.sibling(None, keys.nth(&change.order, 0));
            self.out.push(Event { time, ..delete });
        }
        if change.value.is_some() {
            if last.is_none() {
                self.expiry.watch(change.key.clone(), change.time);
            }
            let newest = last.map_or(change.time, |last| last.max(change.time));
            self.times
                .replace(pass.store, &change.key, Some((newest, ())))?;
        } else if let Some(last) = last.filter(|last| *last <= change.time) {
            // A key with a newer row still expires, because whoever lets the newest time win keeps
            // that row.
            self.times.replace(pass.store, &change.key, None)?;
            self.expiry.release(change.key.clone(), last);
        }
        change.order = keys.nth(&change.order, 1);
        self.out.push(change);
        Ok(())
    }

    fn on_timer(&mut self, pass: &Pass<'_>, order: &OrderKey) -> Result<()> {
        let Some((due, _, key)) = self.expiry.timers.pop(Time::MAX) else {
            return Ok(());
        };
        let last = self.last(pass, &key)?;
        if let Some(key) = self.expiry.fired(key, last, due) {
            self.times.replace(pass.store, &key, None)?;
            let order = pass.order_keys().of_row(order, &key);
            self.out.push(Event::computed(key, None, due, order));
        }
        Ok(())
    }
}

impl<K: Key, V: Value + Stored> Step for Expire<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let changes = pass.take(0);
        self.sorter.admit(pass, changes)?;
        loop {
            let due = Due::expiry(self.expiry.timers.next_due());
            match self.sorter.next_or_timer(pass, due)? {
                Some(Next::Event(change)) => self.on_change(pass, change)?,
                Some(Next::Timer(fired)) => self.on_timer(pass, &fired.order)?,
                None => break,
            }
        }
        pass.put(RESULTS, std::mem::take(&mut self.out));
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.times]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
