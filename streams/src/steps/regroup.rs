//! Turns the changes of a table into values that leave and enter groups.

use std::marker::PhantomData;

use super::RESULTS;
use super::fold::{self, Group};
use crate::error::{Error, Result};
use crate::state::{Cache, Persist};
use crate::task::{Event, Pass, Step};
use crate::topic::key_bytes;
use crate::topology::{Edge, Node, Rows};
use crate::{Key, Retract, Stored, Value, exact_sum};

/// The value that leaves a group, and the one that enters it.
pub(crate) type Exchange<W> = (Option<W>, Option<W>);

/// A row's value for its group, after the bytes of the group's key.
pub(crate) type Membership<W> = (Option<Vec<u8>>, W);

pub(crate) fn membership<J: Key, W>((group, value): (J, W)) -> Membership<W> {
    (key_bytes(&group, &mut Vec::new()).map(Vec::from), value)
}

/// The input is a table of `Membership`s.
pub(crate) fn node<K: Key, J: Key, W: Value + Stored>(input: Edge) -> Node {
    let node = Node::step("regroup-rows", vec![input], |setup| {
        Ok(Regroup::<K, J, W> {
            rows: Cache::new(setup, 0),
            group: PhantomData,
        })
    });
    Node {
        scatters_keys: true,
        ..node.keyed().with_rows(Rows::Derives)
    }
}

/// The input has the `Exchange`s of each group.
pub(crate) fn groups<J: Key, W: Value, A: Retract<W>>(input: Edge, aggregate: A) -> Node {
    let exchange = |aggregate: &A, group: Group<'_, A::State>, (old, new): &Exchange<W>, time| {
        let (old, new) = (old.as_ref(), new.as_ref());
        exact_sum::correct(aggregate, group, (old, new), |state| {
            if let Some(old) = old {
                aggregate.remove(state, old);
            }
            if let Some(new) = new {
                aggregate.insert(state, new, time);
            }
        });
        i64::from(new.is_some()) - i64::from(old.is_some())
    };
    let has_sums = exact_sum::has_sums(&aggregate);
    fold::node::<J, _, W, A>("regroup", input, aggregate, has_sums, exchange)
}

struct Regroup<K, J, W> {
    rows: Cache<K, Option<Vec<u8>>, W>,
    group: PhantomData<J>,
}

impl<K: Key, J: Key, W: Value + Stored> Step for Regroup<K, J, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut out: Vec<Event<J, Exchange<W>>> = Vec::new();
        for Event {
            key,
            value: new,
            time,
            ..
        } in pass.take::<K, Option<Membership<W>>>(0)
        {
            let old = self.rows.replace(pass.store, &key, new.clone())?;
            let exchanges = match (old, new) {
                // One event, so that the group is never seen without the row.
                (Some((from, old)), Some((to, new))) if from == to => {
                    [Some((to, (Some(old), Some(new)))), None]
                }
                (old, new) => [
                    old.map(|(from, old)| (from, (Some(old), None))),
                    new.map(|(to, new)| (to, (None, Some(new)))),
                ],
            };
            for (group, value) in exchanges.into_iter().flatten() {
                let key = J::read(group.as_deref())
                    .map_err(|error| Error::step(&pass.step().node.name, error))?;
                // `rows` has changed, so the group must get this, whatever becomes of the record.
                out.push(Event::computed(key, value, time));
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.rows]
    }
}
