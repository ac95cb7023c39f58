//! Joins two tables by key.

use std::sync::Arc;

use super::row_times::{RisingTimes, RowTimes};
use super::version_1::{OldDeletes, OldEvents};
use super::{LEFT, RESULTS, RIGHT};
use crate::error::{Result, catch_panic};
use crate::state::{Cache, Persist};
use crate::task::{Event, HeldEvents, Pass, Side, Sorter, Step};
use crate::topology::{Edge, Node, Ordering, Rows};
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
            times: RowTimes::new(setup, 2),
            inputs: [4, 5].map(|number| RisingTimes::new(setup, number)),
            sorter: Sorter::open(setup)?,
            old_deletes: OldDeletes::open(setup, 3)?,
            old_left: OldEvents::if_in_time_order(setup, 6, 7)?,
            old_right: OldEvents::if_in_time_order(setup, 8, 9)?,
            combine: Arc::clone(&combine),
        })
    });
    node.sortable()
        .ordered(Ordering::IfExact)
        .with_rows(Rows::Derives)
}

struct TableJoin<K, L, R, W> {
    left: Cache<K, (), L>,
    right: Cache<K, (), R>,
    /// For the keys that a side has.
    times: RowTimes<K>,
    inputs: [RisingTimes<K>; 2],
    sorter: Sorter<K, Option<L>, Option<R>>,
    old_deletes: OldDeletes<K>,
    old_left: Option<OldEvents<K, Option<L>>>,
    old_right: Option<OldEvents<K, Option<R>>>,
    combine: Combine<L, R, W>,
}

impl<K: Key, L: Value + Stored, R: Value + Stored, W: Value + PartialEq> Step
    for TableJoin<K, L, R, W>
{
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut left_changes = pass.take(0);
        let mut right_changes = pass.take(1);
        self.inputs[0].raise(pass.store, &mut left_changes)?;
        self.inputs[1].raise(pass.store, &mut right_changes)?;
        if let (Some(old_left), Some(old_right)) = (&mut self.old_left, &mut self.old_right) {
            old_left.move_to(pass, &mut left_changes)?;
            old_right.move_to(pass, &mut right_changes)?;
        }
        self.old_deletes.drop_all(pass)?;
        self.sorter.admit_both(pass, left_changes, right_changes)?;
        let Self {
            left,
            right,
            times,
            combine,
            ..
        } = self;
        let keys = pass.order_keys();
        let mut out = Vec::new();
        while let Some(side) = self.sorter.next_side(pass)? {
            out.extend(match side {
                Side::Left(mut change) => {
                    keys.of_input(&mut change.order, LEFT);
                    apply(pass, change, left, right, times, |l, r| combine(l, r))?
                }
                Side::Right(mut change) => {
                    keys.of_input(&mut change.order, RIGHT);
                    apply(pass, change, right, left, times, |r, l| combine(l, r))?
                }
            });
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let mut caches: Vec<&mut dyn Persist> = vec![
            &mut self.left,
            &mut self.right,
            self.times.cache(),
            self.old_deletes.cache(),
        ];
        caches.extend(self.inputs.iter_mut().filter_map(RisingTimes::cache));
        caches.extend(self.old_left.iter_mut().flat_map(OldEvents::caches));
        caches.extend(self.old_right.iter_mut().flat_map(OldEvents::caches));
        caches
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}

/// Applies the change of one side, and returns the change of the result if there is one.
fn apply<K: Key, A: Stored, B: Stored, W: PartialEq>(
    pass: &mut Pass<'_>,
    change: Event<K, Option<A>>,
    own: &mut Cache<K, (), A>,
    other: &mut Cache<K, (), B>,
    times: &mut RowTimes<K>,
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
    if !is_same || pass.step().needs.is_exact() {
        times.raise(pass.store, &mut event)?;
    }
    if is_gone {
        times.forget(pass.store, &event.key)?;
    }
    Ok((!is_same).then(|| event.with(new)))
}
