//! Streams of events.

use std::fmt::Display;
use std::marker::PhantomData;
use std::sync::Arc;

use highwater_streams_plan::LATEST;

use super::{Everywhere, Found, Join, SharedGraph, Table, Windowing};
use crate::error::Result;
use crate::state::Upgrade;
use crate::steps::{
    RESULTS, fold, join, lookup, moved, pattern, process, sink, stateless, versioned,
};
use crate::task::{Event, Pass};
use crate::topology::{Edge, Node, Port};
use crate::{Aggregate, Key, Pattern, Process, Stored, Time, Topic, Value, Windows, Within};

/// Events, each with a key, a value and a time. Any number of steps may use one stream.
///
/// Functions run on worker threads. They may run again for the same event after a failure, so what
/// they do outside of the app happens at least once.
#[derive(Clone)]
pub struct Stream<K, V> {
    pub(super) graph: SharedGraph,
    port: Port,
    /// The node that `named` and `state_from` apply to.
    pub(super) subject: usize,
    events: PhantomData<(K, V)>,
}

impl<K: Key, V: Value> Stream<K, V> {
    /// Keeps the events whose value passes a test.
    pub fn filter(&self, keep: impl Fn(&V) -> bool + Send + Sync + 'static) -> Self {
        self.each("filter", move |_, value| Ok(keep(&value).then_some(value)))
    }

    /// Replaces each value.
    pub fn map<W: Value>(&self, map: impl Fn(V) -> W + Send + Sync + 'static) -> Stream<K, W> {
        self.map_events(move |_, value, _| map(value))
    }

    /// Replaces each value, with a function that also sees the key and the time.
    pub fn map_events<W: Value>(
        &self,
        map: impl Fn(&K, V, Time) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.each("map", move |event, value| {
            Ok(Some(map(&event.key, value, event.time)))
        })
    }

    /// Replaces each value. On an error the event ends here, and its record goes to the dead topic.
    /// What other steps made of that record stays. For an event without a record, such as the
    /// result of a window, an error ends the app. See
    /// [`OnUnreadable`](crate::OnUnreadable).
    pub fn try_map<W: Value, E: Display>(
        &self,
        map: impl Fn(V) -> Result<W, E> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.each("try_map", move |_, value| {
            map(value).map(Some).map_err(|error| error.to_string())
        })
    }

    /// Replaces each value by any number of values.
    pub fn flat_map<I: IntoIterator<Item: Value>>(
        &self,
        expand: impl Fn(V) -> I + Send + Sync + 'static,
    ) -> Stream<K, I::Item> {
        self.stateless("flat_map", move |pass| {
            stateless::flat_map::<K, V, I>(pass, &expand)
        })
    }

    /// Shows each event to a function, and passes it on.
    pub fn inspect(&self, look: impl Fn(&K, &V, Time) + Send + Sync + 'static) -> Self {
        self.each("inspect", move |event, value| {
            look(&event.key, &value, event.time);
            Ok(Some(value))
        })
    }

    /// Sends each event to the stream with the index that `choose` returns. With an index of `N` or
    /// more its record goes to the dead topic.
    pub fn split<const N: usize>(
        &self,
        choose: impl Fn(&V) -> usize + Send + Sync + 'static,
    ) -> [Self; N] {
        let step: Self = self.stateless("split", move |pass| {
            stateless::split::<K, V>(pass, N, &choose)
        });
        std::array::from_fn(|output| step.output(output))
    }

    /// Gives each event a new key. Events are repartitioned only if a later step works by key,
    /// which adds one commit interval to their delay.
    pub fn key_by<J: Key>(&self, key: impl Fn(&V) -> J + Send + Sync + 'static) -> Stream<J, V> {
        self.rekey(move |_, value| key(value))
    }

    /// Like [`Stream::key_by`], with a function that also sees the old key.
    pub fn rekey<J: Key>(&self, key: impl Fn(&K, &V) -> J + Send + Sync + 'static) -> Stream<J, V> {
        let node = stateless::node("key_by", vec![self.edge()], move |pass| {
            stateless::each(
                pass,
                |event, value| Ok(Some((key(&event.key, &value), value))),
                |Event { time, origin, .. }, (key, value)| Event {
                    key,
                    value,
                    time,
                    origin,
                },
            )
        });
        self.add(Node {
            scatters_keys: true,
            ..node
        })
    }

    /// Combines each event with the row that `key` selects in a table that each copy holds whole.
    /// Nothing is repartitioned. A result of `None` drops the event.
    pub fn with_everywhere<J: Key, R: Value, W: Value>(
        &self,
        table: &Everywhere<J, R>,
        key: impl Fn(&V) -> J + Send + Sync + 'static,
        combine: impl Fn(V, Option<&R>) -> Option<W> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.graph.require_same(&table.graph);
        let rows = table.rows.clone();
        self.stateless("with_everywhere", move |pass| {
            let rows = rows.read();
            let call = |_: &Event<K, ()>, value| {
                let row = rows.get(&key(&value));
                Ok(combine(value, row))
            };
            stateless::each(pass, call, Event::with)
        })
    }

    /// Names the step that made this stream. A step is called by its kind unless named, and steps
    /// with state need different names. A step with a new name begins with empty state.
    pub fn named(&self, name: &str) -> Self {
        name.clone_into(&mut self.graph.lock().nodes[self.subject].name);
        self.clone()
    }

    /// Lets the step that made this stream read what an earlier program stored as another type:
    /// its state, or the values that it receives.
    ///
    /// Entries are converted when they are used, so the call must stay in the program.
    pub fn state_from<Old: Stored, New: Stored>(
        &self,
        convert: impl Fn(Old) -> New + Send + Sync + 'static,
    ) -> Self {
        self.graph.lock().nodes[self.subject]
            .upgrades
            .extend(Upgrade::all(convert));
        self.clone()
    }

    /// Writes each event to a topic, which is created if it does not exist. The record's timestamp
    /// is the event's time, or the clock's if the topic would refuse that as too far ahead.
    pub fn to(&self, topic: &Topic<K, V>) {
        self.add::<K, V>(sink::node(self.edge(), topic, |value: &V| Some(value)));
    }

    /// The last value of each key.
    pub fn latest(&self) -> Table<K, V>
    where
        V: Stored,
    {
        // Keyed, so that one task decides which value of a key is the last.
        let node = stateless::node(LATEST, vec![self.movable(false)], |pass| {
            stateless::each(
                pass,
                |_: &Event<K, ()>, value: V| Ok(Some(Some(value))),
                Event::with,
            )
        });
        Table::new(self.add(node.keyed()))
    }

    pub(super) fn new(graph: &SharedGraph, node: usize) -> Self {
        Self {
            graph: graph.clone(),
            port: Port {
                node,
                output: RESULTS,
            },
            subject: node,
            events: PhantomData,
        }
    }

    pub(super) fn add<J: Key, W: Value>(&self, node: Node) -> Stream<J, W> {
        Stream::new(&self.graph, self.graph.lock().add(node))
    }

    /// Another output of the same node.
    pub(super) fn output<W: Value>(&self, output: usize) -> Stream<K, W> {
        Stream {
            port: Port {
                output,
                ..self.port
            },
            ..Stream::new(&self.graph, self.subject)
        }
    }

    pub(super) fn edge(&self) -> Edge {
        Edge {
            from: self.port,
            mover: None,
        }
    }

    pub(super) fn movable(&self, is_table: bool) -> Edge
    where
        V: Stored,
    {
        Edge {
            from: self.port,
            mover: Some(moved::mover::<K, V>(is_table)),
        }
    }

    fn stateless<W: Value>(
        &self,
        kind: &str,
        run: impl Fn(&mut Pass<'_>) -> Result<()> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.add(stateless::node(kind, vec![self.edge()], run))
    }

    pub(super) fn each<W: Value>(
        &self,
        kind: &str,
        call: impl Fn(&Event<K, ()>, V) -> Result<Option<W>, String> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.stateless(kind, move |pass| stateless::each(pass, &call, Event::with))
    }

    /// Maps the results of a step in a way that the program sees as part of that step.
    pub(super) fn finish<W: Value>(
        &self,
        kind: &str,
        call: impl Fn(&K, V) -> Option<W> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        Stream {
            subject: self.subject,
            ..self.each(kind, move |event, value| Ok(call(&event.key, value)))
        }
    }
}

/// Steps that may have to repartition or store the values.
impl<K: Key, V: Value + Stored> Stream<K, V> {
    /// The events of both streams.
    pub fn merge(&self, other: &Self) -> Self {
        self.graph.require_same(&other.graph);
        let inputs = vec![self.movable(false), other.movable(false)];
        self.add(stateless::node("merge", inputs, stateless::merge::<K, V>))
    }

    /// The number of events of each key.
    pub fn count(&self) -> Table<K, u64> {
        self.aggregate(crate::aggregate::count()).named("count")
    }

    /// An aggregate of all values of each key.
    pub fn aggregate<A: Aggregate<V>>(&self, aggregate: A) -> Table<K, A::Output> {
        let add = |aggregate: &A, state: &mut A::State, value: &V, time| {
            aggregate.add(state, value, time);
            1
        };
        Table::new(self.add(fold::node::<K, V, V, A>(
            "aggregate",
            self.movable(false),
            aggregate,
            add,
        )))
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
    /// Of the events and table changes that have arrived, the oldest is handled first. For results
    /// that do not depend on arrival, use a [`Table::versioned`].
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
