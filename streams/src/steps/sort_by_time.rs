//! Passes events on in the order of their times, once the watermark has passed them.

use std::time::Duration;

use super::version_1::OldEvents;
use super::{LATE, RESULTS};
use crate::error::Result;
use crate::state::Persist;
use crate::task::{Event, HeldEvents, Pass, Sorter, Step};
use crate::topology::{Edge, Node, Ordering};
use crate::{Key, LateReason, Stored, Value};

pub(crate) fn node<K: Key, V: Value + Stored>(input: Edge) -> Node {
    let node = Node::step("sort_by_time", vec![input], |setup| {
        Ok(SortByTime::<K, V> {
            sorter: Sorter::open(setup)?,
            old: OldEvents::open(setup, 0, 1)?,
        })
    });
    node.timed().ordered(Ordering::ByEventTime)
}

/// The events of the first input, without those that are behind their watermark and so are late.
pub(super) fn take_on_time<K: Key, V: Value + Stored>(
    pass: &mut Pass<'_>,
    reason: LateReason,
) -> Result<Vec<Event<K, V>>> {
    let mut on_time = Vec::new();
    for event in pass.take::<K, V>(0) {
        let closed = pass.closed_to(&event, Duration::ZERO)?;
        if event.time < closed {
            pass.late(LATE, event, reason, closed)?;
        } else {
            on_time.push(event);
        }
    }
    Ok(on_time)
}

struct SortByTime<K, V> {
    sorter: Sorter<K, V>,
    old: OldEvents<K, V>,
}

impl<K: Key, V: Value + Stored> Step for SortByTime<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut events = take_on_time(pass, LateReason::WindowClosed)?;
        self.old.move_to(pass, &mut events)?;
        self.sorter.admit(pass, events)?;
        let mut out = Vec::new();
        while let Some(event) = self.sorter.next(pass)? {
            pass.note_result(event.time);
            out.push(event);
        }
        pass.close_until(Duration::ZERO);
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        self.old.caches().into()
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
