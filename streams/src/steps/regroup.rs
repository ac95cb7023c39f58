//! Turns the changes of a table into values that leave and enter groups.

use std::marker::PhantomData;

use super::RESULTS;
use super::fold::{self, Apply, Tally};
use super::row_times::RisingTimes;
use crate::error::{Error, Result};
use crate::exact_sum::{self, ExactSums};
use crate::state::{Cache, Format, Persist, Store};
use crate::task::{Event, HeldEvents, Pass, Setup, Sorter, Step};
use crate::topic::key_bytes;
use crate::topology::{Edge, Node, Ordering, Rows};
use crate::{Key, Retract, Stored, Value};

/// The value that leaves a group, and the one that enters it.
pub(crate) type Exchange<W> = (Option<W>, Option<W>);

/// A row's value for its group, after the bytes of the group's key.
pub(crate) type Membership<W> = (Option<Vec<u8>>, W);

pub(crate) fn membership<J: Key, W>((group, value): (J, W)) -> Membership<W> {
    (key_bytes(&group, &mut Vec::new()).map(Vec::from), value)
}

/// A key that a step has kept as bytes.
pub(super) fn read_key<K: Key>(pass: &Pass<'_>, bytes: Option<&[u8]>) -> Result<K> {
    K::read(bytes).map_err(|error| {
        let step = &pass.step().node.name;
        Error::Incompatible(format!(
            "a key of operator `{step}` cannot be read: {error}"
        ))
    })
}

/// The input is a table of `Membership`s.
pub(crate) fn node<K: Key, J: Key, W: Value + Stored>(input: Edge) -> Node {
    let node = Node::step("regroup-rows", vec![input], |setup| {
        Ok(Regroup::<K, J, W> {
            rows: Cache::new(setup, 0),
            input: RisingTimes::new(setup, 1),
            sorter: Sorter::open(setup)?,
            group: PhantomData,
        })
    });
    Node {
        scatters_keys: true,
        ..node.ordered(Ordering::IfExact).with_rows(Rows::Derives)
    }
}

/// The input has the `Exchange`s of each group.
pub(crate) fn groups<J: Key, W: Value + Stored, A: Retract<W>>(input: Edge, aggregate: A) -> Node {
    let commutes = aggregate.commutes_with_exact_sums();
    let open = |setup: &Setup<'_>, aggregate: &A| {
        let has_sums = exact_sum::has_sums(aggregate);
        Exchanges {
            // A plan notes formats by position, so those of waiting changes must not shift.
            sums: (has_sums || setup.in_time_order).then(|| Cache::new(setup, 1)),
            has_sums,
            format: Format::<A::State>::new(&[]).id,
        }
    };
    fold::node::<J, _, W, A, _>("regroup", input, aggregate, commutes, open).sortable()
}

/// Those of one group, after the format and the tally of the state that they belong to.
/// `state_from` and a copy of 0.1.1 change only that state.
type Sums = (Option<(u32, Tally)>, ExactSums);

/// Applies the exchanges of each group, and keeps the terms of its sums of floats if it has any.
struct Exchanges<J> {
    sums: Option<Cache<J, Sums, ()>>,
    has_sums: bool,
    format: u32,
}

impl<J: Key, W, A: Retract<W>> Apply<J, Exchange<W>, A, A::State> for Exchanges<J> {
    const RETRACTS: bool = true;

    fn apply(
        &mut self,
        store: &Store,
        aggregate: &A,
        entry: &mut Option<(Tally, A::State)>,
        event: &Event<J, Exchange<W>>,
    ) -> Result<()> {
        let (old, new) = (event.value.0.as_ref(), event.value.1.as_ref());
        let exchange = |state: &mut A::State| {
            old.inspect(|old| aggregate.remove(state, old));
            new.inspect(|new| aggregate.insert(state, new, event.time));
            i64::from(new.is_some()) - i64::from(old.is_some())
        };
        let Some(cache) = self.sums.as_mut().filter(|_| self.has_sums) else {
            fold::change(aggregate, entry, event.time, exchange);
            return Ok(());
        };
        let owner = |entry: &Option<(Tally, A::State)>| Some((self.format, entry.as_ref()?.0));
        cache.update(store, &event.key, |stored| {
            let own = stored.take().filter(|((of, _), ())| *of == owner(entry));
            let mut sums = own.map(|((_, sums), ())| sums).unwrap_or_default();
            fold::change(aggregate, entry, event.time, |state| {
                exact_sum::correct(aggregate, (state, &mut sums), (old, new), exchange)
            });
            let of = owner(entry).filter(|(_, (_, values))| *values > 0);
            *stored = of.is_some().then_some(((of, sums), ()));
        })
    }

    fn cache(&mut self) -> Option<&mut dyn Persist> {
        Some(self.sums.as_mut()?)
    }
}

struct Regroup<K, J, W> {
    rows: Cache<K, Option<Vec<u8>>, W>,
    input: RisingTimes<K>,
    sorter: Sorter<K, Option<Membership<W>>>,
    group: PhantomData<J>,
}

impl<K: Key, J: Key, W: Value + Stored> Step for Regroup<K, J, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut out: Vec<Event<J, Exchange<W>>> = Vec::new();
        let changes = pass.take(0);
        self.sorter.admit(pass, changes)?;
        while let Some(mut change) = self.sorter.next(pass)? {
            self.input
                .raise(pass.store, std::slice::from_mut(&mut change))?;
            let new = change.value;
            let old = self.rows.replace(pass.store, &change.key, new.clone())?;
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
            for (index, (group, value)) in (0..).zip(exchanges.into_iter().flatten()) {
                let key = read_key(pass, group.as_deref())?;
                // `rows` has changed, so the group must get this, whatever becomes of the record.
                let order = pass.order_keys().nth(&change.order, index);
                out.push(Event::computed(key, value, change.time, order));
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let mut caches: Vec<&mut dyn Persist> = vec![&mut self.rows];
        caches.extend(self.input.cache());
        caches
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
