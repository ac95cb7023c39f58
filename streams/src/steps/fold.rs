//! Aggregates all events of a key into a table.

use std::marker::PhantomData;
use std::sync::Arc;

use super::RESULTS;
use crate::error::Result;
use crate::exact_sum::ExactSums;
use crate::state::{Cache, Persist, Store};
use crate::task::{Event, Pass, Step};
use crate::time::{Expiry, Timers};
use crate::topology::{Edge, FillRole, Node, Rows};
use crate::{Aggregate, Key, Time, Value};

/// A key's state, and the exact form of its sums of floats if the step `has_sums`.
pub(crate) type Group<'a, S> = (&'a mut S, &'a mut ExactSums);

/// `apply` changes the state by an event, and returns by how much the number of values changed.
pub(crate) fn node<K: Key, E: Value, V: Value, A: Aggregate<V>>(
    kind: &str,
    input: Edge,
    aggregate: A,
    has_sums: bool,
    apply: impl Fn(&A, Group<'_, A::State>, &E, Time) -> i64 + Value,
) -> Node {
    let aggregate = Arc::new(aggregate);
    let node = Node::step(kind, vec![input], move |setup| {
        let mut step = Fold::<K, E, V, A, _> {
            aggregate: Arc::clone(&aggregate),
            apply: apply.clone(),
            states: Cache::new(setup, 0),
            sums: has_sums.then(|| Cache::new(setup, 1)),
            expiry: setup.time_to_live.map(Expiry::new),
            newest: Time::MIN,
            to_give: None,
            events: PhantomData,
        };
        if let Some(expiry) = &mut step.expiry {
            (step.states).scan(setup.store, |key, (time, _)| expiry.watch(key, time))?;
        }
        Ok(step)
    });
    node.keyed().with_rows(Rows::Aggregates)
}

/// Those of one key, after the format, the time and the number of values of the state that they
/// belong to. `state_from` and a copy of 0.1.1 change only that state.
type Sums = (Option<(u32, (Time, i64))>, ExactSums);

struct Fold<K, E, V, A: Aggregate<V>, F> {
    aggregate: Arc<A>,
    apply: F,
    /// With the time of the key's newest event, and the number of its values.
    states: Cache<K, (Time, i64), A::State>,
    sums: Option<Cache<K, Sums, ()>>,
    /// The time of the newest event of any key, which deletes get.
    newest: Time,
    expiry: Option<Expiry<K>>,
    /// The keys whose rows a fill still needs.
    to_give: Option<Timers<K>>,
    events: PhantomData<E>,
}

impl<K: Key, E, V, A: Aggregate<V>, F> Fold<K, E, V, A, F> {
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
            let event = Event::computed(key, (), time);
            let finish = || Ok(entry.map(|(_, state)| self.aggregate.finish(state)));
            out.extend(pass.attempt(&event, finish)?.map(|row| event.with(row)));
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn swap_sums(&mut self, store: &Store, key: &K, new: Sums) -> Result<Sums> {
        let Some(sums) = &mut self.sums else {
            return Ok(Sums::default());
        };
        let old = sums.replace(store, key, new.0.is_some().then_some((new, ())))?;
        Ok(old.unwrap_or_default().0)
    }

    /// Deletes the keys that have expired, and returns them with the times of that.
    fn expire(&mut self, pass: &mut Pass<'_>) -> Result<Vec<(K, Time)>> {
        let mut expired = Vec::new();
        while let Some(expiry) = &mut self.expiry
            && let Some((due, key)) = pass.expire(expiry)
        {
            match self.states.get(pass.store, &key)? {
                Some(((time, _), _)) if !expiry.has_expired(*time, due) => expiry.watch(key, *time),
                _ => {
                    self.states.replace(pass.store, &key, None)?;
                    self.swap_sums(pass.store, &key, Sums::default())?;
                    self.newest = self.newest.max(due);
                    expired.push((key, due));
                }
            }
        }
        Ok(expired)
    }
}

impl<K: Key, E: Value, V: Value, A: Aggregate<V>, F> Step for Fold<K, E, V, A, F>
where
    F: Fn(&A, Group<'_, A::State>, &E, Time) -> i64 + Value,
{
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        if pass.fill == Some(FillRole::GiveRows) {
            return self.give_rows(pass);
        }
        let (aggregate, is_eager) = (
            Arc::clone(&self.aggregate),
            pass.step().node.needs_every_change,
        );
        let (aggregate, format) = (&*aggregate, self.states.format());
        let mut out = Vec::new();
        for mut event in pass.take::<K, E>(0) {
            pass.begin(event.origin);
            let (mut of, mut sums) = self.swap_sums(pass.store, &event.key, Sums::default())?;
            let result = self.states.update(pass.store, &event.key, |entry| {
                match (&mut self.expiry, &*entry) {
                    (Some(expiry), None) => expiry.watch(event.key.clone(), event.time),
                    (Some(expiry), Some(((time, _), _)))
                        if expiry.has_expired(*time, event.time) =>
                    {
                        *entry = None;
                    }
                    _ => {}
                }
                if of != entry.as_ref().map(|it| (format, it.0)) {
                    sums.clear();
                }
                let ((time, values), state) =
                    entry.get_or_insert_with(|| ((event.time, 0), aggregate.start()));
                *time = event.time.max(*time);
                *values += (self.apply)(aggregate, (state, &mut sums), &event.value, event.time);
                // As at a commit, a row has the time of its newest event.
                event.time = *time;
                self.newest = self.newest.max(*time);
                if *values <= 0 {
                    *entry = None;
                }
                of = entry.as_ref().map(|it| (format, it.0));
                is_eager.then(|| entry.as_ref().map(|(_, state)| aggregate.finish(state)))
            })?;
            self.swap_sums(pass.store, &event.key, (of, sums))?;
            out.extend(result.map(|result| event.with(result)));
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
                    Ok(entry.map(|(_, state)| aggregate.finish(state)))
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
        caches.extend(self.sums.as_mut().map(|sums| sums as &mut dyn Persist));
        caches
    }
}
