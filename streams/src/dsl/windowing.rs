//! A stream in windows.

use std::cell::Cell;

use super::{Stream, Table};
use crate::aggregate::{Fold, count, reduce};
use crate::steps::{LATE, RESULTS, window};
use crate::topology::Edge;
use crate::{Aggregate, Key, Late, Stored, Time, Value, Windowed, Windows};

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
    /// in the order of their ends, and then of the arrival of their first events. A later operator
    /// that depends on order takes those of one end by key.
    pub fn aggregate<A: Aggregate<V>>(&self, aggregate: A) -> Stream<K, Windowed<A::Output>> {
        let is_first = !self.has_aggregate.replace(true);
        let node = window::node::<K, V, A>(self.input.clone(), self.windows, aggregate, is_first);
        if !is_first {
            return self.late.add(node);
        }
        let mut graph = self.late.graph.lock();
        let placeholder = &mut graph.nodes[self.late.subject];
        placeholder.work = node.work;
        placeholder.ordering = node.ordering;
        drop(graph);
        self.late.output(RESULTS)
    }

    /// The values in each window, combined by a function. See [`reduce`].
    pub fn reduce(
        &self,
        combine: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> Stream<K, Windowed<V>> {
        self.aggregate(reduce(combine))
    }

    /// For each window, `initial` after `add` has changed it for each value. Sessions merge, so
    /// they need [`Windowing::reduce`] or an [`Aggregate`].
    pub fn fold<S: Value + Stored>(
        &self,
        initial: S,
        add: impl Fn(&mut S, &V) + Send + Sync + 'static,
    ) -> Stream<K, Windowed<S>> {
        let problem = || "`fold` cannot merge sessions. Use `reduce` or `aggregate`".to_owned();
        self.late
            .graph
            .refuse(self.windows.can_merge().then(problem));
        self.aggregate(Fold(initial, add))
    }

    /// Like [`Windowing::aggregate`], as a table by key and start. With [`Windows::early`] a result
    /// replaces the last one of its window, and a session is deleted when it merges into an earlier
    /// one or gets an earlier start.
    pub fn table<A: Aggregate<V>>(&self, aggregate: A) -> Table<(K, Time), Windowed<A::Output>> {
        let results = self.aggregate(aggregate);
        let withdrawn = results.output::<Time>(window::WITHDRAWN);
        let node = window::table::<K, A::Output>(results.edge(), withdrawn.edge());
        let mut rows = results.add(node);
        rows.subject = results.subject;
        Table::new(rows)
    }

    /// The events whose window had closed. If no operator uses them, they go to the topic
    /// `<app>-late`.
    pub fn late(&self) -> Stream<K, Late<V>> {
        self.late.clone()
    }
}
