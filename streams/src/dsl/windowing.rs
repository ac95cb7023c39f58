//! A stream in windows.

use std::cell::Cell;

use super::Stream;
use crate::aggregate::count;
use crate::steps::{LATE, RESULTS, window};
use crate::topology::Edge;
use crate::{Aggregate, Key, Late, Stored, Value, Windowed, Windows};

/// A stream whose events are grouped by key and time. See [`Stream::window`].
#[must_use]
pub struct Windowing<K, V> {
    input: Edge,
    windows: Windows,
    /// Its node is a count until the first aggregate replaces it, so `late` may be called first.
    late: Stream<K, Late<V>>,
    has_aggregate: Cell<bool>,
}

impl<K: Key, V: Value + Stored> Windowing<K, V> {
    pub(super) fn new(stream: &Stream<K, V>, windows: Windows) -> Self {
        let input = stream.movable(false);
        let node = window::node::<K, V, _>(input.clone(), windows, count(), true);
        Self {
            input,
            windows,
            late: stream.add::<K, V>(node).output(LATE),
            has_aggregate: Cell::new(false),
        }
    }

    /// The number of events in each window.
    pub fn count(&self) -> Stream<K, Windowed<u64>> {
        self.aggregate(count())
    }

    /// An aggregate of the values in each window. Windows that close together give their results
    /// in the order of their ends, and then of their first events.
    pub fn aggregate<A: Aggregate<V>>(&self, aggregate: A) -> Stream<K, Windowed<A::Output>> {
        let is_first = !self.has_aggregate.replace(true);
        let node = window::node::<K, V, A>(self.input.clone(), self.windows, aggregate, is_first);
        if !is_first {
            return self.late.add(node);
        }
        self.late.graph.lock().nodes[self.late.subject].work = node.work;
        self.late.output(RESULTS)
    }

    /// The events whose window had closed. If no step uses them, they go to the topic `<app>-late`.
    pub fn late(&self) -> Stream<K, Late<V>> {
        self.late.clone()
    }
}
