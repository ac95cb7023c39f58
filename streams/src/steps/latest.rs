//! Makes a table of a stream: the last event of each key is its row.

use highwater_streams_plan::LATEST;

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, HeldEvents, Pass, Sorter, Step};
use crate::time::OrderKey;
use crate::topology::{Edge, Node, Ordering, Rows};
use crate::{Key, Stored, Time, Value};

/// `by_time` if the events of a key come from several partitions or topics, so that their log has
/// no last one. The newest time wins then.
pub(crate) fn node<K: Key, V: Value + Stored, W: Value>(
    input: Edge,
    by_time: bool,
    row: fn(V) -> Option<W>,
) -> Node {
    let node = Node::step(LATEST, vec![input], move |setup| {
        Ok(Latest::<K, V, W> {
            sorter: Sorter::open(setup)?,
            winners: Cache::new(setup, 0),
            by_time,
            row,
        })
    });
    // The planner also lets it compare keys wherever the events of a key can overtake each other.
    let ordering = if by_time {
        Ordering::ComparesKeys
    } else {
        Ordering::IfExact
    };
    node.ordered(ordering).with_rows(Rows::Passes)
}

struct Latest<K, V, W> {
    sorter: Sorter<K, V>,
    /// The time and the order key of each key's row. They stay after a delete, which must win
    /// against an older event too.
    winners: Cache<K, (Time, OrderKey), ()>,
    by_time: bool,
    row: fn(V) -> Option<W>,
}

impl<K: Key, V, W> Latest<K, V, W> {
    fn wins(&mut self, pass: &Pass<'_>, event: &Event<K, V>) -> Result<bool> {
        let time = if self.by_time { event.time } else { Time::MIN };
        let mut order = event.order.clone();
        if let Some(((last_time, last_order), ())) = self.winners.get(pass.store, &event.key)? {
            // An event that the clock has decided has no place in the order, so it comes last.
            if order.position.by_clock && order < *last_order {
                order = last_order.clone();
            }
            if (time, &order) < (*last_time, last_order) {
                return Ok(false);
            }
        }
        self.winners
            .replace(pass.store, &event.key, Some(((time, order), ())))?;
        Ok(true)
    }
}

impl<K: Key, V: Value + Stored, W: Value> Step for Latest<K, V, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let compares = pass.step().node.ordering == Ordering::ComparesKeys;
        let events = pass.take(0);
        let mut out = Vec::with_capacity(events.len());
        self.sorter.admit(pass, events)?;
        while let Some(event) = self.sorter.next(pass)? {
            if !compares || self.wins(pass, &event)? {
                out.push(event.map(|_, value| (self.row)(value)));
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.winners]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
