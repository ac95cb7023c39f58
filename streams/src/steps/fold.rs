//! Aggregates all events of a key into a table.

use std::sync::Arc;

use super::RESULTS;
use super::expiry::Deleted;
use super::time_order::Waiting;
use crate::aggregate::check_stored;
use crate::error::Result;
use crate::state::{Cache, Persist, Store};
use crate::task::{Event, Pass, Setup, Step};
use crate::time::{Expiry, Timers};
use crate::topology::{Edge, FillRole, Node, Rows};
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
    open: fn(&Setup<'_>, &A) -> F,
) -> Node {
    let aggregate = Arc::new(aggregate);
    let node = Node::step(kind, vec![input], move |setup| {
        let mut step = Fold::<K, E, V, A, F> {
            aggregate: Arc::clone(&aggregate),
            apply: open(setup, &aggregate),
            states: Cache::new(setup, 0),
            expiry: setup.time_to_live.map(Expiry::new),
            emptied: (F::RETRACTS.then(|| Deleted::open(setup, 2))).transpose()?,
            waiting: Waiting::open(setup, [3, 4])?,
            newest: Time::MIN,
            to_give: None,
        };
        if let Some(expiry) = &mut step.expiry {
            (step.states).scan(setup.store, |key, (time, _)| expiry.watch(key, time))?;
        }
        Ok(step)
    });
    node.keyed().with_rows(Rows::Aggregates)
}

/// For each event, from the last to the first, a time that neither it nor a later one is behind.
/// Its own time will not do: behind a moved topic, far older ones of its key may follow.
fn oldest_to_come<K, E>(events: &[Event<K, E>], watermark: Time) -> Vec<Time> {
    let lower = |oldest: &mut Time, event: &Event<K, E>| {
        *oldest = event.time.min(*oldest);
        Some(*oldest)
    };
    events.iter().rev().scan(watermark, lower).collect()
}

struct Fold<K, E, V, A: Aggregate<V>, F> {
    aggregate: Arc<A>,
    apply: F,
    states: Cache<K, Tally, A::State>,
    /// The time of the newest event of any key, which deletes get.
    newest: Time,
    expiry: Option<Expiry<K>>,
    emptied: Option<Deleted<K>>,
    waiting: Waiting<K, E>,
    /// The keys whose rows a fill still needs.
    to_give: Option<Timers<K>>,
}

impl<K: Key, E, V, A: Aggregate<V>, F: Apply<K, E, A, A::State>> Fold<K, E, V, A, F> {
    /// Gives each row once, with its time.
    fn give_rows(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let keys = match &mut self.to_give {
            Some(keys) => keys,
            None => {
                let mut keys = Timers::new();
                (self.states).scan(pass.store, |key, (time, _)| {
                    pass.host.beat();
                    keys.add(time, key);
                })?;
                self.to_give.insert(keys)
            }
        };
        let mut out = Vec::new();
        while let Some((time, _, key)) = pass.fire(keys, Time::MAX) {
            let entry = self.states.get(pass.store, &key)?;
            entry.map_or(Ok(()), |(_, state)| check_stored(&*self.aggregate, state))?;
            let event = Event::computed(key, (), time);
            let finish = || Ok(entry.map(|(_, state)| self.aggregate.finish(state)));
            out.extend(pass.attempt(&event, finish)?.map(|row| event.with(row)));
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    /// Applies an event. No further one of the chunk is older than `oldest`.
    #[inline]
    fn add(
        &mut self,
        pass: &mut Pass<'_>,
        mut event: Event<K, E>,
        oldest: Time,
        out: &mut Vec<Event<K, Option<A::Output>>>,
    ) -> Result<()> {
        pass.begin(event.origin);
        let (aggregate, is_eager) = (&*self.aggregate, pass.step().node.needs_every_change);
        if let Some(emptied) = &mut self.emptied
            && self.states.get(pass.store, &event.key)?.is_none()
        {
            emptied.raise(pass, &mut event)?;
        }
        let (time, result) = self.states.update(pass.store, &event.key, |entry| {
            match (&mut self.expiry, &*entry) {
                (Some(expiry), None) => expiry.watch(event.key.clone(), event.time),
                (Some(expiry), Some(((time, _), _))) if expiry.has_expired(*time, oldest) => {
                    let (time, origin) = (*time + expiry.time_to_live, event.origin);
                    let delete = || Event::computed(event.key.clone(), None, time);
                    out.extend(is_eager.then(|| Event { origin, ..delete() }));
                    *entry = None;
                }
                _ => {}
            }
            self.apply.apply(pass.store, aggregate, entry, &event)?;
            // As at a commit, a row has the time of its newest event.
            let time = entry.as_ref().map_or(event.time, |((time, _), _)| *time);
            if entry.take_if(|((_, values), _)| *values <= 0).is_some()
                && let Some(emptied) = &mut self.emptied
            {
                emptied.note(pass, &event.key, time)?;
            }
            let finish = || entry.as_ref().map(|(_, state)| aggregate.finish(state));
            Result::<_>::Ok((time, is_eager.then(finish)))
        })??;
        self.newest = self.newest.max(time);
        out.extend(result.map(|result| Event { time, ..event }.with(result)));
        Ok(())
    }

    /// Deletes the keys that have expired, and returns them with the times of that.
    fn expire(&mut self, pass: &mut Pass<'_>) -> Result<Vec<(K, Time)>> {
        let mut expired = Vec::new();
        while let Some(expiry) = &mut self.expiry
            && let Some((due, key)) = pass.expire(expiry)
        {
            let entry = self.states.get(pass.store, &key)?;
            let used = entry.map(|((time, _), _)| *time);
            if let Some(key) = expiry.fired(key, used, due) {
                self.states.replace(pass.store, &key, None)?;
                self.newest = self.newest.max(due);
                expired.push((key, due));
            }
        }
        Ok(expired)
    }
}

impl<K: Key, E: Value + Stored, V: Value, A: Aggregate<V>, F> Step for Fold<K, E, V, A, F>
where
    F: Apply<K, E, A, A::State>,
{
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        if pass.fill == Some(FillRole::GiveRows) {
            return self.give_rows(pass);
        }
        let is_eager = pass.step().node.needs_every_change;
        let (arrived, mut out) = (pass.take(0), Vec::new());
        let events = self.waiting.sort(pass, arrived)?;
        let expires = self.expiry.is_some();
        let mut oldest = expires.then(|| oldest_to_come(&events, pass.watermark));
        for event in events {
            let oldest = oldest.as_mut().and_then(Vec::pop).unwrap_or(Time::MIN);
            self.add(pass, event, oldest, &mut out)?;
        }
        if let Some(emptied) = &mut self.emptied {
            emptied.forget(pass)?;
        }
        // An event may yet show that a key has expired in between, and its delete must not be late.
        if expires && is_eager && pass.is_provisional(pass.watermark) {
            pass.hold_at(pass.reached);
        }
        let expired = self.expire(pass)?.into_iter().filter(|_| is_eager);
        out.extend(expired.map(|(key, time)| Event::computed(key, None, time)));
        if !is_eager && self.states.unreported() > 0 {
            if !pass.releases(self.states.unreported()) {
                pass.hold();
                return Ok(());
            }
            self.states.report(|key, entry| {
                let time = entry.map_or(self.newest, |((time, _), _)| *time);
                let event = Event::computed(key.clone(), (), time);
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
        caches.extend(self.emptied.as_mut().map(Deleted::cache));
        caches.extend(self.waiting.caches());
        caches
    }
}
