//! Aggregates all events of a key into a table.

use std::sync::Arc;

use super::version_1::{OldDeletes, OldEvents};
use super::{RESULTS, stored_rows};
use crate::error::Result;
use crate::state::{Cache, Persist, Store};
use crate::task::{Due, Event, HeldEvents, Next, Pass, Setup, Sorter, Step};
use crate::time::{Expiry, OrderKey};
use crate::topology::{Edge, Node, Ordering, Rows};
use crate::{Aggregate, Key, Stored, Time, Value};

/// The time of a key's newest event, and the number of its values.
pub(crate) type Tally = (Time, i64);

/// What an event does to the entry of its key.
pub(crate) trait Apply<K, E, A, S>: Send + 'static {
    /// Whether values can leave an entry, so that it becomes empty.
    const RETRACTS: bool = false;

    /// Changes `entry` by way of [`change`].
    fn apply(
        &mut self,
        store: &Store,
        aggregate: &A,
        entry: &mut Option<(Tally, S)>,
        event: &Event<K, E>,
    ) -> Result<()>;

    /// What it keeps beside the entries.
    fn cache(&mut self) -> Option<&mut dyn Persist> {
        None
    }
}

/// Each event is a further value.
pub(crate) struct Add;

impl<K, V, A: Aggregate<V>> Apply<K, V, A, A::State> for Add {
    fn apply(
        &mut self,
        _: &Store,
        aggregate: &A,
        entry: &mut Option<(Tally, A::State)>,
        event: &Event<K, V>,
    ) -> Result<()> {
        change(aggregate, entry, event.time, |state| {
            aggregate.add(state, &event.value, event.time);
            1
        });
        Ok(())
    }
}

/// `change` returns by how much it has changed the number of values.
pub(crate) fn change<V, A: Aggregate<V>>(
    aggregate: &A,
    entry: &mut Option<(Tally, A::State)>,
    time: Time,
    change: impl FnOnce(&mut A::State) -> i64,
) {
    let ((newest, values), state) = entry.get_or_insert_with(|| ((time, 0), aggregate.start()));
    *newest = time.max(*newest);
    *values += change(state);
}

pub(crate) fn node<
    K: Key,
    E: Value + Stored,
    V: Value,
    A: Aggregate<V>,
    F: Apply<K, E, A, A::State>,
>(
    kind: &str,
    input: Edge,
    aggregate: A,
    commutes: bool,
    open: fn(&Setup<'_>, &A) -> F,
) -> Node {
    let aggregate = Arc::new(aggregate);
    let stored_rows = stored_rows::step::<K, V, A>(Arc::clone(&aggregate));
    let node = Node::step(kind, vec![input], move |setup| {
        let mut step = Fold::<K, E, V, A, F> {
            aggregate: Arc::clone(&aggregate),
            apply: open(setup, &aggregate),
            states: Cache::new(setup, 0),
            expiry: setup.time_to_live.map(Expiry::new),
            sorter: Sorter::open(setup)?,
            old_deletes: (F::RETRACTS.then(|| OldDeletes::open(setup, 2))).transpose()?,
            old_events: OldEvents::if_in_time_order(setup, 3, 4)?,
            newest: Time::MIN,
        };
        if let Some(expiry) = &mut step.expiry {
            (step.states).scan(setup.store, |key, (time, _)| expiry.watch(key, time))?;
        }
        Ok(step)
    });
    let ordering = if commutes {
        Ordering::IfExact
    } else {
        Ordering::AtFrontier
    };
    Node {
        stored_rows: Some(stored_rows),
        ..node.ordered(ordering).with_rows(Rows::Aggregates)
    }
}

struct Fold<K, E, V, A: Aggregate<V>, F> {
    aggregate: Arc<A>,
    apply: F,
    states: Cache<K, Tally, A::State>,
    /// The time of the newest event of any key, which deletes get.
    newest: Time,
    expiry: Option<Expiry<K>>,
    sorter: Sorter<K, E>,
    old_deletes: Option<OldDeletes<K>>,
    old_events: Option<OldEvents<K, E>>,
}

impl<K: Key, E, V, A: Aggregate<V>, F: Apply<K, E, A, A::State>> Fold<K, E, V, A, F> {
    #[inline]
    fn on_event(
        &mut self,
        pass: &mut Pass<'_>,
        mut event: Event<K, E>,
        out: &mut Vec<Event<K, Option<A::Output>>>,
    ) -> Result<()> {
        pass.begin(event.origin);
        let aggregate = &*self.aggregate;
        let is_eager = pass.step().needs.every_change;
        let keys = pass.order_keys();
        let (time, result) = self.states.update(pass.store, &event.key, |entry| {
            match (&mut self.expiry, &*entry) {
                (Some(expiry), None) => expiry.watch(event.key.clone(), event.time),
                // The timer waits for events that are out of order, and has not fired yet.
                (Some(expiry), Some(((time, _), _))) if expiry.has_expired(*time, event.time) => {
                    if is_eager {
                        let time = *time + expiry.time_to_live;
                        let delete = event.sibling(None, keys.nth(&event.order, 0));
                        out.push(Event { time, ..delete });
                    }
                    *entry = None;
                }
                _ => {}
            }
            self.apply.apply(pass.store, aggregate, entry, &event)?;
            // As at a commit, a row has the time of its newest event.
            let time = entry.as_ref().map_or(event.time, |((time, _), _)| *time);
            entry.take_if(|((_, values), _)| *values <= 0);
            let finish = || entry.as_ref().map(|(_, state)| aggregate.finish(state));
            Result::<_>::Ok((time, is_eager.then(finish)))
        })??;
        self.newest = self.newest.max(time);
        if let Some(result) = result {
            if self.expiry.is_some() {
                event.order = keys.nth(&event.order, 1);
            }
            out.push(Event { time, ..event }.with(result));
        }
        Ok(())
    }

    /// Deletes the key of the first timer if it has expired.
    fn on_timer(
        &mut self,
        pass: &Pass<'_>,
        order: &OrderKey,
        out: &mut Vec<Event<K, Option<A::Output>>>,
    ) -> Result<()> {
        let Some(expiry) = &mut self.expiry else {
            return Ok(());
        };
        let Some((due, _, key)) = expiry.timers.pop(Time::MAX) else {
            return Ok(());
        };
        let entry = self.states.get(pass.store, &key)?;
        let used = entry.map(|((time, _), _)| *time);
        if let Some(key) = expiry.fired(key, used, due) {
            self.states.replace(pass.store, &key, None)?;
            self.newest = self.newest.max(due);
            if pass.step().needs.every_change {
                let order = pass.order_keys().of_row(order, &key);
                out.push(Event::computed(key, None, due, order));
            }
        }
        Ok(())
    }
}

impl<K: Key, E: Value + Stored, V: Value, A: Aggregate<V>, F> Step for Fold<K, E, V, A, F>
where
    F: Apply<K, E, A, A::State>,
{
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut events = pass.take(0);
        if let Some(old) = &mut self.old_events {
            old.move_to(pass, &mut events)?;
        }
        if let Some(old) = &mut self.old_deletes {
            old.drop_all(pass)?;
        }
        self.sorter.admit(pass, events)?;
        let mut out = Vec::new();
        loop {
            let due = Due::expiry(self.expiry.as_ref().and_then(|it| it.timers.next_due()));
            match self.sorter.next_or_timer(pass, due)? {
                Some(Next::Event(event)) => self.on_event(pass, event, &mut out)?,
                Some(Next::Timer(fired)) => self.on_timer(pass, &fired.order, &mut out)?,
                None => break,
            }
        }
        if !pass.step().needs.every_change && self.states.unreported() > 0 {
            if !pass.releases(self.states.unreported()) {
                pass.hold();
                return Ok(());
            }
            self.states.report(|key, entry| {
                let time = entry.map_or(self.newest, |((time, _), _)| *time);
                let event = Event::by_clock(key.clone(), (), time);
                let result = pass.attempt(&event, || {
                    Ok(entry.map(|(_, state)| self.aggregate.finish(state)))
                })?;
                out.extend(result.map(|result| event.with(result)));
                Ok(())
            })?;
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let mut caches: Vec<&mut dyn Persist> = vec![&mut self.states];
        caches.extend(self.apply.cache());
        caches.extend(self.old_deletes.as_mut().map(OldDeletes::cache));
        caches.extend(self.old_events.iter_mut().flat_map(OldEvents::caches));
        caches
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
