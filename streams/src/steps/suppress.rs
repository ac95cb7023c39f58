//! Passes on the changes of a table: each, or only the newest of a key once a commit or an
//! interval.

use std::time::Duration;

use super::{RESULTS, stateless};
use crate::error::Result;
use crate::state::{Cache, HashMap, Persist};
use crate::task::{Event, Origin, Pass, Step};
use crate::time::Timers;
use crate::topology::{Edge, Node, Ordering};
use crate::{Key, Stored, Time, Value};

/// Passes on each change of a table, which makes that table exact.
pub(crate) fn each_change<K: Key, V: Value>(input: Edge) -> Node {
    let node = stateless::node("changes", vec![input], |pass| {
        let mut changes = pass.take::<K, Option<V>>(0);
        for change in &mut changes {
            change.origin = Origin::NONE;
        }
        pass.put(RESULTS, changes);
        Ok(())
    });
    Node {
        ordering: Ordering::ComparesKeys,
        ..node
    }
}

pub(crate) fn until_commit<K: Key, V: Value>(input: Edge) -> Node {
    Node::step("changes", vec![input], |_| {
        Ok(UntilCommit::<K, Option<V>> {
            places: HashMap::default(),
            held: Vec::new(),
            bytes: 0,
        })
    })
}

struct UntilCommit<K, V> {
    places: HashMap<K, usize>,
    held: Vec<Event<K, V>>,
    /// The values need not be serializable, so the record of a key's first change stands for them.
    bytes: usize,
}

impl<K: Key, V: Value> Step for UntilCommit<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        for mut event in pass.take::<K, V>(0) {
            let origin = std::mem::replace(&mut event.origin, Origin::NONE);
            if let Some(place) = self.places.get(&event.key) {
                self.held[*place] = event;
            } else {
                self.bytes += size_of::<(K, usize, Event<K, V>)>() + pass.record_bytes(origin);
                self.places.insert(event.key.clone(), self.held.len());
                self.held.push(event);
            }
        }
        if pass.releases(self.held.len()) {
            self.places.clear();
            self.bytes = 0;
            pass.put(RESULTS, std::mem::take(&mut self.held));
        } else if !self.held.is_empty() {
            pass.hold();
        }
        Ok(())
    }

    fn held_bytes(&self) -> usize {
        self.bytes
    }
}

pub(crate) fn for_interval<K: Key, V: Value + Stored>(input: Edge, interval: Duration) -> Node {
    let node = Node::step("at_most_every", vec![input], move |setup| {
        let mut step = ForInterval::<K, V> {
            interval,
            held: Cache::new(setup, 0),
            timers: Timers::new(),
        };
        step.held.scan(setup.store, |key, (due, sequence, _)| {
            step.timers.restore(due, sequence, key)
        })?;
        Ok(step)
    });
    Node {
        in_arrival_order: true,
        ..node.keyed()
    }
}

struct ForInterval<K, V> {
    interval: Duration,
    /// With the timer, which runs by the clock, and the time of the change.
    held: Cache<K, (Time, u64, Time), Option<V>>,
    timers: Timers<K>,
}

impl<K: Key, V: Value + Stored> Step for ForInterval<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let due = pass.now.wall + self.interval;
        for event in pass.take::<K, Option<V>>(0) {
            self.held.update(pass.store, &event.key, |entry| {
                let (due, sequence) = match entry {
                    Some(((due, sequence, _), _)) => (*due, *sequence),
                    None => (due, self.timers.add(due, event.key.clone())),
                };
                *entry = Some(((due, sequence, event.time), event.value));
            })?;
        }
        let until = if pass.is_draining() {
            Time::MAX
        } else {
            pass.clock
        };
        // The watermark has advanced while changes were held, and must not make them late.
        let earliest = pass.closed();
        let mut out = Vec::new();
        while let Some((_, _, key)) = pass.fire_by_clock(&mut self.timers, until) {
            if let Some(((_, _, time), value)) = self.held.replace(pass.store, &key, None)? {
                out.push(Event::by_clock(key, value, time.max(earliest)));
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.held]
    }
}
