//! Finds sequences of events.

mod deadlines;
mod definition;
mod search;

use std::sync::Arc;
use std::time::Duration;

use self::deadlines::Deadlines;
pub use self::definition::{Match, Pattern};
use self::search::{Attempt, Search};
use super::reorder::Reorder;
use super::{LATE, RESULTS};
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, Origin, Pass, Step};
use crate::topology::{Edge, Node};
use crate::{Key, LateReason, Stored, Value};

pub(crate) const TIMED_OUT: usize = 2;

pub(crate) fn node<K: Key, V: Value + Stored>(input: Edge, pattern: Pattern<V>) -> Node {
    let (definition, pattern) = (pattern.describe(), Arc::new(pattern));
    let node = Node::step("find", vec![input], move |setup| {
        let own = Arc::clone(&pattern);
        let fits = move |attempts: &Vec<Attempt>, events: &Vec<V>| own.admits(attempts, events);
        let mut step = Finder::<K, V> {
            pattern: Arc::clone(&pattern),
            waiting: Reorder::open(setup, 0, 2)?,
            searches: Cache::new(setup, 1).checking(fits),
            deadlines: Deadlines::new(pattern.within),
        };
        if pattern.within.is_some() {
            let watch = |key, attempts: Vec<Attempt>| step.deadlines.follow(&key, &attempts);
            step.searches.scan(setup.store, watch)?;
        }
        Ok(step)
    });
    Node {
        definition,
        ..node.timed()
    }
}

struct Finder<K, V> {
    pattern: Arc<Pattern<V>>,
    waiting: Reorder<K, V>,
    searches: Cache<K, Vec<Attempt>, Vec<V>>,
    deadlines: Deadlines<K>,
}

impl<K: Key, V: Value + Stored> Finder<K, V> {
    fn look_at(&mut self, pass: &mut Pass<'_>, event: Event<K, V>) -> Result<()> {
        let (attempts, events): (&[Attempt], &[V]) =
            match self.searches.get(pass.store, &event.key)? {
                Some((attempts, events)) => (attempts, events),
                None => (&[], &[]),
            };
        let advance = || {
            Ok(self
                .pattern
                .advance(attempts, events, &event.value, event.time))
        };
        let next = pass.attempt(&event, advance)?;
        let Some(next) = next.filter(|next| !next.is_empty() || !attempts.is_empty()) else {
            return Ok(());
        };
        let Event {
            key, value, time, ..
        } = event;
        self.search(pass, &key, |search| search.accept(next, value, time))
    }

    /// Changes the attempts of a key, and emits what ends.
    fn search(
        &mut self,
        pass: &mut Pass<'_>,
        key: &K,
        change: impl FnOnce(&mut Search<'_, V>),
    ) -> Result<()> {
        self.searches.update(pass.store, key, |entry| {
            let (attempts, events) = entry.get_or_insert_default();
            let mut search = Search {
                pattern: &self.pattern,
                attempts,
                events,
                matches: Vec::new(),
                timed_out: Vec::new(),
            };
            change(&mut search);
            search.drop_unused_events();
            let ended = search.matches.iter().chain(&search.timed_out);
            pass.count_copies(ended.flat_map(Match::events).count());
            let event = |found: Match<V>| Event::computed(key.clone(), (), found.end).with(found);
            pass.put(RESULTS, search.matches.into_iter().map(event).collect());
            pass.put(TIMED_OUT, search.timed_out.into_iter().map(event).collect());
            self.deadlines.follow(key, attempts);
            entry.take_if(|(attempts, _)| attempts.is_empty());
        })
    }
}

impl<K: Key, V: Value + Stored> Step for Finder<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let passed = pass.closed(Duration::ZERO);
        for event in pass.take::<K, V>(0) {
            if event.time < passed {
                pass.late(LATE, event, LateReason::PatternPassed)?;
            } else {
                // A match has no headers.
                let origin = Origin::NONE;
                self.waiting.push(pass, Event { origin, ..event })?;
            }
        }
        // Events and deadlines take turns in the order of their times.
        let watermark = pass.watermark;
        loop {
            let timers = &mut self.deadlines.timers;
            let until = timers
                .next_due()
                .map_or(watermark, |due| due.min(watermark));
            if let Some(event) = self.waiting.pop(pass, until)? {
                self.look_at(pass, event)?;
            } else if let Some((end, _, (key, start))) = pass.fire(timers, watermark) {
                self.search(pass, &key, |search| search.expire(start, end))?;
            } else {
                return Ok(());
            }
        }
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let [events, carried] = self.waiting.caches();
        vec![events, &mut self.searches, carried]
    }
}
