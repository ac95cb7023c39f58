//! Aggregates all events of a key into a table.

use std::marker::PhantomData;
use std::sync::Arc;

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, Occasion, Pass, Step};
use crate::topology::{Edge, Node};
use crate::{Aggregate, Key, Time, Value};

/// `apply` changes the state by an event, and returns by how much the number of values changed.
pub(crate) fn node<K: Key, E: Value, V: Value, A: Aggregate<V>>(
    kind: &str,
    input: Edge,
    aggregate: A,
    apply: impl Fn(&A, &mut A::State, &E, Time) -> i64 + Value,
) -> Node {
    let aggregate = Arc::new(aggregate);
    let node = Node::step(kind, vec![input], move |setup| {
        Ok(Fold::<K, E, V, A, _> {
            aggregate: Arc::clone(&aggregate),
            apply: apply.clone(),
            states: Cache::new(setup, 0),
            newest: Time::MIN,
            events: PhantomData,
        })
    });
    node.keyed()
}

struct Fold<K, E, V, A: Aggregate<V>, F> {
    aggregate: Arc<A>,
    apply: F,
    /// With the time of the key's newest event, and the number of its values.
    states: Cache<K, (Time, i64), A::State>,
    /// The time of the newest event of any key, which deletes get.
    newest: Time,
    events: PhantomData<E>,
}

impl<K: Key, E: Value, V: Value, A: Aggregate<V>, F> Step for Fold<K, E, V, A, F>
where
    F: Fn(&A, &mut A::State, &E, Time) -> i64 + Value,
{
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let (aggregate, is_eager) = (&*self.aggregate, pass.step().node.needs_every_change);
        let mut out = Vec::new();
        for event in pass.take::<K, E>(0) {
            pass.origin = event.origin;
            self.newest = self.newest.max(event.time);
            let result = self.states.update(pass.store, &event.key, |entry| {
                let ((time, values), state) =
                    entry.get_or_insert_with(|| ((event.time, 0), aggregate.start()));
                *time = event.time.max(*time);
                *values += (self.apply)(aggregate, state, &event.value, event.time);
                if *values <= 0 {
                    *entry = None;
                }
                is_eager.then(|| entry.as_ref().map(|(_, state)| aggregate.finish(state)))
            })?;
            out.extend(result.map(|result| event.with(result)));
        }
        if !is_eager && self.states.changed().next().is_some() {
            if pass.occasion == Occasion::Chunk {
                pass.hold();
                return Ok(());
            }
            for (key, entry) in self.states.changed() {
                let time = entry.map_or(self.newest, |((time, _), _)| *time);
                let event = Event::computed(key.clone(), (), time);
                let result = pass.attempt(&event, || {
                    Ok(entry.map(|(_, state)| aggregate.finish(state)))
                })?;
                out.extend(result.map(|result| event.with(result)));
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.states]
    }
}
