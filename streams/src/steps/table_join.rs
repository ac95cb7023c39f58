//! Joins two tables by key.

use std::sync::Arc;

use super::RESULTS;
use super::expiry::Deleted;
use super::row_times::RowTimes;
use super::time_order::{Sides, TableInput};
use crate::error::{Result, catch_panic};
use crate::state::{Cache, Persist};
use crate::task::{Event, Pass, Side, Step};
use crate::topology::{Edge, Node, Rows};
use crate::{Key, Stored, Value};

type Combine<L, R, W> = Arc<dyn Fn(Option<&L>, Option<&R>) -> Option<W> + Send + Sync>;

pub(crate) fn node<K: Key, L: Value + Stored, R: Value + Stored, W: Value + PartialEq>(
    left: Edge,
    right: Edge,
    combine: Combine<L, R, W>,
) -> Node {
    let node = Node::step("table_join", vec![left, right], move |setup| {
        Ok(TableJoin::<K, L, R, W> {
            left: Cache::new(setup, 0),
            right: Cache::new(setup, 1),
            times: Times {
                rows: RowTimes::new(setup, 2),
                gone: Deleted::open(setup, 3)?,
            },
            inputs: [4, 5].map(|number| TableInput::new(setup, number)),
            waiting: Sides::open(setup, [6, 7], [8, 9])?,
            combine: Arc::clone(&combine),
        })
    });
    node.sortable().with_rows(Rows::Derives)
}

struct TableJoin<K, L, R, W> {
    left: Cache<K, (), L>,
    right: Cache<K, (), R>,
    times: Times<K>,
    inputs: [TableInput<K>; 2],
    waiting: Sides<K, Option<L>, Option<R>>,
    combine: Combine<L, R, W>,
}

struct Times<K> {
    /// For the keys that a side has.
    rows: RowTimes<K>,
    gone: Deleted<K>,
}

impl<K: Key, L: Value + Stored, R: Value + Stored, W: Value + PartialEq> Step
    for TableJoin<K, L, R, W>
{
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let Self {
            left,
            right,
            times,
            inputs,
            waiting,
            combine,
        } = self;
        let arrived = (inputs[0].take(pass, 0)?, inputs[1].take(pass, 1)?);
        let (mut admitted, mut out) = (waiting.admit(pass, arrived.0, arrived.1)?, Vec::new());
        while let Some(side) = waiting.next(pass, &mut admitted)? {
            out.extend(match side {
                Side::Left(change) => {
                    apply(pass, change, left, right, times, |l, r| combine(l, r))?
                }
                Side::Right(change) => {
                    apply(pass, change, right, left, times, |r, l| combine(l, r))?
                }
            });
        }
        times.gone.forget(pass)?;
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let Times { rows, gone } = &mut self.times;
        let mut caches: Vec<&mut dyn Persist> =
            vec![&mut self.left, &mut self.right, rows.cache(), gone.cache()];
        caches.extend(self.inputs.iter_mut().filter_map(TableInput::cache));
        caches.extend(self.waiting.caches());
        caches
    }
}

/// Applies the change of one side, and returns the change of the result if there is one.
fn apply<K: Key, A: Stored, B: Stored, W: PartialEq>(
    pass: &mut Pass<'_>,
    change: Event<K, Option<A>>,
    own: &mut Cache<K, (), A>,
    other: &mut Cache<K, (), B>,
    times: &mut Times<K>,
    combine: impl Fn(Option<&A>, Option<&B>) -> Option<W>,
) -> Result<Option<Event<K, Option<W>>>> {
    let (mut event, row) = change.split();
    let partner = other.get(pass.store, &event.key)?.map(|(_, row)| row);
    let result =
        |row: Option<&A>| (row.is_some() || partner.is_some()).then(|| combine(row, partner))?;
    let Some(new) = pass.attempt(&event, || Ok(result(row.as_ref())))? else {
        return Ok(None);
    };
    let is_gone = row.is_none() && partner.is_none();
    let old = own.replace(pass.store, &event.key, row.map(|row| ((), row)))?;
    // A program that panics on the old row must still be able to replace it.
    let is_same = catch_panic(|| result(old.as_ref().map(|(_, row)| row)) == new) == Ok(true);
    // A row without a partner gives no result, but the next result builds on it.
    if !is_same || pass.step().needs.time {
        times.gone.raise(pass, &mut event)?;
        times.rows.raise(pass.store, &mut event)?;
    }
    if is_gone {
        times.rows.forget(pass.store, &event.key)?;
        times.gone.note(pass, &event.key, event.time)?;
    }
    Ok((!is_same).then(|| event.with(new)))
}
