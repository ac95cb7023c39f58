//! Streams of events.

use std::fmt::Display;
use std::marker::PhantomData;

use super::{Everywhere, SharedGraph, Table};
use crate::error::Result;
use crate::state::Upgrade;
use crate::steps::{RESULTS, moved, sink, stateless};
use crate::task::{Event, Pass};
use crate::topic::pattern::is_pattern;
use crate::topology::{Edge, Node, Ordering, Port};
use crate::{Key, Metadata, Stored, Time, Topic, Value};

/// Events, each with a key, a value and a time. Any number of operators may use one stream.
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
    /// What other operators made of that record stays. For an event without a record, such as the
    /// result of a window, an error ends the app. See [`OnUnreadable`](crate::OnUnreadable).
    pub fn try_map<W: Value, E: Display>(
        &self,
        map: impl Fn(V) -> Result<W, E> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.each("try_map", move |_, value| {
            map(value).map(Some).map_err(|error| error.to_string())
        })
    }

    /// Replaces each value, and drops the events for which the function returns `None`.
    pub fn filter_map<W: Value>(
        &self,
        map: impl Fn(V) -> Option<W> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.each("filter_map", move |_, value| Ok(map(value)))
    }

    /// Replaces each value, with a function that sees the topic, partition and offset of the
    /// event's record, and can read and change its headers.
    ///
    /// An event keeps these through all operators that make it of one record. A pair of a join has
    /// those of one of its two events. Results of windows and patterns and changes of tables have
    /// none.
    pub fn map_with_metadata<W: Value>(
        &self,
        map: impl Fn(&K, V, &mut Metadata) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        let node = stateless::node("map", vec![self.edge()], move |pass| {
            stateless::with_metadata::<K, V, W>(pass, &map)
        });
        self.add(Node {
            shows_place: true,
            ..node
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

    /// Gives each event a new key. Events are repartitioned only if a later operator works by key,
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
                |event, (key, value)| event.with_key(key).with(value),
            )
        });
        self.add(Node {
            scatters_keys: true,
            ..node
        })
    }

    /// Combines each event with the row that `key` selects in a table that each instance holds
    /// whole. Nothing is repartitioned. A result of `None` drops the event.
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

    /// Names the operator that made this stream. An operator is called by its kind unless named,
    /// and operators with state need different names. An operator with a new name begins with empty
    /// state.
    pub fn named(&self, name: &str) -> Self {
        name.clone_into(&mut self.graph.lock().nodes[self.subject].name);
        self.clone()
    }

    /// Lets the operator that made this stream read what an earlier program stored as another type:
    /// its state, or the values that it receives.
    ///
    /// Entries are converted when they are used, so the call must stay in the program. It converts
    /// exactly `Old`: each other type that the operator has stored needs a call of its own, also
    /// one that only lacks an optional field of `Old`.
    pub fn state_from<Old: Stored, New: Stored>(
        &self,
        convert: impl Fn(Old) -> New + Send + Sync + 'static,
    ) -> Self {
        let upgrades = Upgrade::all(convert);
        let problem = || {
            format!(
                "`state_from` cannot tell a stored `{}` from a `{}`, and would convert nothing. \
                 Make the new type a struct whose fields have other names, or remove the call",
                std::any::type_name::<Old>(),
                std::any::type_name::<New>()
            )
        };
        let is_same = upgrades[0].from == upgrades[0].to;
        self.graph.refuse(is_same.then(problem));
        self.graph.lock().nodes[self.subject]
            .upgrades
            .extend(upgrades);
        self.clone()
    }

    /// If an upgrade adds the operator that made this stream, that operator first gets the events
    /// that the app has read already and that its inputs still have. So do the new operators with
    /// state before it. The other operators do not see them again, and wait meanwhile.
    ///
    /// The operator must work by key, and no older operator with state may be before it.
    pub fn from_history(&self) -> Self {
        let mut graph = self.graph.lock();
        let node = &mut graph.nodes[self.subject];
        node.wants_history = true;
        let problem = format!(
            "`from_history` must directly follow an operator that works by key, and follows `{}`",
            node.name
        );
        let is_wrong = !node.is_keyed;
        graph.problems.extend(is_wrong.then_some(problem));
        self.clone()
    }

    /// Lets the operator that made this stream take its input as it arrives. Beside a quiet
    /// partition it then answers a second or two sooner, but its results can vary from run to run.
    pub fn in_arrival_order(&self) -> Self {
        let mut graph = self.graph.lock();
        let node = &mut graph.nodes[self.subject];
        node.in_arrival_order = true;
        if !node.is_keyed || node.ordering == Ordering::ByEventTime {
            let problem = format!(
                "`in_arrival_order` must directly follow an operator that works by key and does \
                 not sort by event time, and follows `{}`",
                node.name
            );
            graph.problems.push(problem);
        }
        self.clone()
    }

    /// Writes each event to a topic, which is created if it does not exist. The record has the
    /// event's headers. Its timestamp is the event's time, or the clock's if the topic would refuse
    /// that as too far ahead.
    pub fn to(&self, topic: &Topic<K, V>) {
        self.write(topic, |value: &V| Some(value));
    }

    /// Writes each event to the topic that `choose` names, as [`Stream::to`] does. `topics` has a
    /// name such as `orders-*`, which those names must match. An operator writes at most 1,000
    /// topics.
    pub fn to_each(
        &self,
        topics: &Topic<K, V>,
        choose: impl Fn(&K, &V) -> String + Send + Sync + 'static,
    ) {
        self.add::<K, V>(sink::chosen(self.edge(), topics, choose));
    }

    /// The last value of each key. Behind [`Stream::key_by`] or [`Stream::merge`], where the events
    /// of a key have no common log, that is the value with the newest time.
    pub fn latest(&self) -> Table<K, V>
    where
        V: Stored,
    {
        self.latest_of(Some)
    }

    pub(super) fn write<W: Value>(
        &self,
        topic: &Topic<K, W>,
        value_of: impl Fn(&V) -> Option<&W> + Send + Sync + 'static,
    ) {
        let name = topic.name();
        let problem = || format!("it writes to the pattern {name}, which only `to_each` can");
        self.graph.refuse(is_pattern(name).then(problem));
        self.add::<K, V>(sink::node(self.edge(), topic, value_of));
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

    /// Maps the results of an operator in a way that the program sees as part of that operator.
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

impl<K: Key, V: Value> Stream<K, Option<V>> {
    /// Like [`Stream::to`], but `None` is written as a null value, which deletes the key from a
    /// compacted topic.
    pub fn to_with_nulls(&self, topic: &Topic<K, V>) {
        self.write(topic, Option::as_ref);
    }
}
