//! Finds sequences of events.

mod deadlines;
mod definition;
mod search;

use std::sync::Arc;
use std::time::Duration;

use self::deadlines::Deadlines;
pub use self::definition::{Match, Pattern};
use self::search::{Attempt, Search};
use super::RESULTS;
use super::sort_by_time::take_on_time;
use super::version_1::OldEvents;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Due, Event, HeldEvents, Next, Pass, Sorter, Step};
use crate::time::OrderKey;
use crate::topology::{Edge, Node, Ordering};
use crate::{Key, LateReason, Stored, Time, Value};

pub(crate) const TIMED_OUT: usize = 2;

pub(crate) fn node<K: Key, V: Value + Stored>(input: Edge, pattern: Pattern<V>) -> Node {
    let (definition, pattern) = (pattern.describe(), Arc::new(pattern));
    let node = Node::step("find", vec![input], move |setup| {
        let own = Arc::clone(&pattern);
        let fits = move |attempts: &Vec<Attempt>, events: &Vec<V>| own.admits(attempts, events);
        let mut step = Finder::<K, V> {
            pattern: Arc::clone(&pattern),
            sorter: Sorter::open(setup)?,
            old_events: OldEvents::open(setup, 0, 2)?,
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
        ..node.timed().ordered(Ordering::ByEventTime)
    }
}

struct Finder<K, V> {
    pattern: Arc<Pattern<V>>,
    sorter: Sorter<K, V>,
    old_events: OldEvents<K, V>,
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
            key,
            value,
            time,
            order,
            ..
        } = event;
        self.search(pass, &key, &order, |search| {
            search.accept(next, value, time)
        })
    }

    /// Changes the attempts of a key, and emits what ends.
    fn search(
        &mut self,
        pass: &mut Pass<'_>,
        key: &K,
        cause: &OrderKey,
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
            let keys = pass.order_keys();
            let event = |(index, found): (u64, Match<V>)| {
                let time = found.end;
                Event::computed(key.clone(), found, time, keys.nth(cause, index))
            };
            pass.put(RESULTS, (0..).zip(search.matches).map(event).collect());
            pass.put(TIMED_OUT, (0..).zip(search.timed_out).map(event).collect());
            self.deadlines.follow(key, attempts);
            entry.take_if(|(attempts, _)| attempts.is_empty());
        })
    }
}

impl<K: Key, V: Value + Stored> Step for Finder<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut events = take_on_time(pass, LateReason::PatternPassed)?;
        self.old_events.move_to(pass, &mut events)?;
        self.sorter.admit(pass, events)?;
        loop {
            let timers = &mut self.deadlines.timers;
            let due = Due::timer(timers.next_due());
            match self.sorter.next_or_timer(pass, due)? {
                Some(Next::Event(event)) => {
                    pass.note_result(event.time);
                    self.look_at(pass, event)?;
                }
                Some(Next::Timer(fired)) => {
                    let (end, _, (key, start)) = timers.pop(Time::MAX).expect("the timer is due");
                    pass.note_result(end);
                    let order = pass.order_keys().of_row(&fired.order, &key);
                    self.search(pass, &key, &order, |search| search.expire(start, end))?;
                }
                None => break,
            }
        }
        pass.close_until(Duration::ZERO);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let [events, carried] = self.old_events.caches();
        vec![events, &mut self.searches, carried]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
