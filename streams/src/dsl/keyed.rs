//! The operators of a stream that work by key.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use super::{Found, Join, Stream, Table, Windowing};
use crate::aggregate::{Fold, reduce};
use crate::steps::{
    calls, deduplicate, fold, join, latest, lookup, pattern, process, sort_by_time, stateless,
    versioned, window,
};
use crate::topic::pattern::is_pattern;
use crate::topology::{Node, Rows};
use crate::{Aggregate, Calls, Failed, Key, Pattern, Process, Stored, Value, Windows, Within};

/// Operators that may have to repartition or store the values.
impl<K: Key, V: Value + Stored> Stream<K, V> {
    /// The events of both streams.
    pub fn merge(&self, other: &Self) -> Self {
        self.graph.require_same(&other.graph);
        let inputs = vec![self.movable(false), other.movable(false)];
        self.add(stateless::node("merge", inputs, stateless::merge::<K, V>))
    }

    pub(super) fn latest_of<W: Value>(&self, row: fn(V) -> Option<W>) -> Table<K, W> {
        let input = self.movable(false);
        let by_time = mixes_logs(&self.graph.lock().nodes, input.from.node);
        Table::new(self.add(latest::node::<K, V, W>(input, by_time, row)))
    }

    /// The values of each key, combined by a function in the order of their logs, merged by time.
    /// See [`reduce`].
    pub fn reduce(&self, combine: impl Fn(V, V) -> V + Send + Sync + 'static) -> Table<K, V> {
        self.aggregate(reduce(combine)).named("reduce")
    }

    /// For each key, `initial` after `add` has changed it for each value.
    pub fn fold<S: Value + Stored>(
        &self,
        initial: S,
        add: impl Fn(&mut S, &V) + Send + Sync + 'static,
    ) -> Table<K, S> {
        self.aggregate(Fold(initial, add)).named("fold")
    }

    /// Drops an event if one of its key has passed that is less than `span` older or newer. So of
    /// duplicates the first is kept. To go by an id in the value, make that the key.
    pub fn deduplicate(&self, span: Duration) -> Self {
        self.add(deduplicate::node::<K, V>(self.movable(false), span))
    }

    /// Holds each event until the watermark has passed it, so that events come in the order of
    /// their times. Those that are behind their own watermark go to the topic `<app>-late`.
    pub fn sort_by_time(&self) -> Self {
        self.add(sort_by_time::node::<K, V>(self.movable(false)))
    }

    /// An aggregate of each `size` events of a key, with the time of the last.
    /// Fewer events give nothing.
    pub fn window_by_count<A: Aggregate<V>>(
        &self,
        size: u64,
        aggregate: A,
    ) -> Stream<K, A::Output> {
        let problem = || "`window_by_count` needs a size of at least 1".to_owned();
        self.graph.refuse((size == 0).then(problem));
        self.add(window::by_count::<K, V, A>(
            self.movable(false),
            size,
            aggregate,
        ))
    }

    /// Replaces each value by the result of an asynchronous call, or by [`Failed`].
    ///
    /// Calls run side by side on the Tokio runtime that started the app, also those of one key.
    /// The results of a key keep the order of its events. Commits do not wait for calls: one that
    /// is open at a crash or a stop is made again.
    pub fn map_async<W: Value, E: Display, F>(
        &self,
        calls: Calls,
        call: impl Fn(K, V) -> F + Send + Sync + 'static,
    ) -> Stream<K, Result<W, Failed<V>>>
    where
        F: Future<Output = Result<W, E>> + Send + 'static,
    {
        self.graph.refuse(calls.problem());
        self.add(calls::node(
            self.movable(false),
            calls.limit,
            calls.caller(call),
        ))
    }

    /// The number of events of each key.
    pub fn count(&self) -> Table<K, u64> {
        self.aggregate(crate::aggregate::count()).named("count")
    }

    /// An aggregate of all values of each key. Unless it [commutes](Aggregate::commutes), it takes
    /// them in order, and so waits a second or two beside a quiet partition.
    pub fn aggregate<A: Aggregate<V>>(&self, aggregate: A) -> Table<K, A::Output> {
        let input = self.movable(false);
        let commutes = aggregate.commutes();
        let node =
            fold::node::<K, V, V, A, _>("aggregate", input, aggregate, commutes, |_, _| fold::Add);
        Table::new(self.add(node))
    }

    /// Groups the events of each key by time.
    pub fn window(&self, windows: Windows) -> Windowing<K, V> {
        self.graph.refuse(windows.problem());
        Windowing::new(self, windows)
    }

    /// Pairs events of two streams that have the same key and are close in time.
    pub fn join<R: Value + Stored>(&self, right: &Stream<K, R>, within: Within) -> Join<K, V, R> {
        self.graph.require_same(&right.graph);
        Join(self.add(join::node::<K, V, R>(
            self.movable(false),
            right.movable(false),
            within,
        )))
    }

    /// Looks for a pattern among the events of each key.
    pub fn find(&self, pattern: Pattern<V>) -> Found<K, V> {
        self.graph.refuse(pattern.problem());
        Found(self.add(pattern::node::<K, V>(self.movable(false), pattern)))
    }

    /// Combines each event with the table's value for its key. A result of `None` drops the event.
    ///
    /// An event finds the row after all changes that precede it, when both logs are merged by time.
    /// Beside a quiet table it waits a second or two for such changes. With
    /// [`Topic::load_first`](crate::Topic::load_first) it finds the current row instead. To go by
    /// the event times of changes that are out of order, see [`Table::versioned`].
    pub fn with_table<R: Value + Stored, W: Value>(
        &self,
        table: &Table<K, R>,
        combine: impl Fn(V, Option<&R>) -> Option<W> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.graph.require_same(&table.updates.graph);
        let (events, combine) = (self.movable(false), Arc::new(combine));
        self.add(match &table.versions {
            Some((versions, history)) => {
                versioned::lookup::<K, V, R, W>(events, versions.movable(true), *history, combine)
            }
            None => lookup::node::<K, V, R, W>(events, table.updates.movable(true), combine),
        })
    }

    /// Runs code with its own state and timers for each key.
    pub fn process<P: Process<K, V>>(&self, process: P) -> Stream<K, P::Out> {
        self.add(process::node(self.movable(false), process))
    }
}

/// Whether the events of one key come out of a node from several partitions or topics, each event
/// still with its own time. Behind an operator that computes its results, the last one counts.
fn mixes_logs(nodes: &[Node], index: usize) -> bool {
    let node = &nodes[index];
    if let Some(reading) = node.reading() {
        return is_pattern(&reading.topic.name);
    }
    match node.kind.as_str() {
        "key_by" | "merge" => true,
        "deduplicate" | "map_async" => mixes_logs(nodes, node.inputs[0].from.node),
        _ if node.is_keyed && node.rows != Rows::LooksUp => false,
        _ => mixes_logs(nodes, node.inputs[0].from.node),
    }
}

impl<K: Key, V: Value + Stored> Stream<K, Option<V>> {
    /// Like [`Stream::latest`], but `None` deletes the key.
    pub fn latest_with_deletes(&self) -> Table<K, V> {
        self.latest_of(std::convert::identity)
    }
}
