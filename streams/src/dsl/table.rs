//! Tables: the newest value of each key.

use std::sync::Arc;
use std::time::Duration;

use highwater_streams_plan::IN_TIME_ORDER;

use super::Stream;
use crate::steps::regroup::{self, Exchange};
use crate::steps::{expiry, foreign_key, suppress, table_join, versioned};
use crate::topology::{Edge, Node, Ordering, Rows};
use crate::{Key, Retract, Stored, Topic, Value};

/// The newest value of each key.
///
/// [`Table::to`] writes the newest value of each changed key at each commit. [`Table::changes`] and
/// the operators that depend on order get every value that a key has on the way.
#[derive(Clone)]
pub struct Table<K, V> {
    pub(super) updates: Stream<K, Option<V>>,
    /// All changes of a versioned table, and how long they are kept.
    pub(super) versions: Option<(Stream<K, Option<V>>, Duration)>,
    /// Further nodes of the operator that made it, each with the end of its name.
    parts: Vec<(usize, &'static str)>,
}

impl<K: Key, V: Value> Table<K, V> {
    pub(super) fn new(updates: Stream<K, Option<V>>) -> Self {
        Self {
            updates,
            versions: None,
            parts: Vec::new(),
        }
    }

    /// Keeps the rows that pass a test. A change that fails it becomes a delete.
    pub fn filter(&self, keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self {
        self.each("filter", move |key, value| {
            keep(key, &value).then_some(value)
        })
    }

    /// Replaces each value.
    pub fn map<W: Value>(&self, map: impl Fn(&K, &V) -> W + Send + Sync + 'static) -> Table<K, W> {
        self.each("map", move |key, value| Some(map(key, &value)))
    }

    fn each<W: Value>(
        &self,
        kind: &str,
        call: impl Fn(&K, V) -> Option<W> + Send + Sync + 'static,
    ) -> Table<K, W> {
        let call = Arc::new(call);
        let apply = |changes: &Stream<K, Option<V>>| {
            let call = Arc::clone(&call);
            changes.each(kind, move |event, row| {
                Ok(Some(row.and_then(|row| call(&event.key, row))))
            })
        };
        let versions = self
            .versions
            .as_ref()
            .map(|(all, history)| (apply(all), *history));
        Table {
            versions,
            ..Table::new(apply(&self.updates))
        }
    }

    /// Puts each row into a group, with a value to aggregate there. When a row changes, its old
    /// value leaves its old group, and its new value enters the new group.
    pub fn regroup<J: Key, W: Value + Stored>(
        &self,
        group: impl Fn(&K, &V) -> (J, W) + Send + Sync + 'static,
    ) -> Regrouped<J, W> {
        let rows = self.each("regroup", move |key, row| {
            Some(regroup::membership(group(key, &row)))
        });
        Regrouped(
            self.updates
                .add(regroup::node::<K, J, W>(rows.updates.movable(true))),
        )
    }

    /// Each change as an event. `None` is a delete. The operators that make the table then take
    /// their input in order, so that the changes are the same in each run.
    pub fn changes(&self) -> Stream<K, Option<V>> {
        self.updates
            .add(suppress::each_change::<K, V>(self.updates.edge()))
    }

    /// Writes the newest change of each key at each commit, as [`Stream::to`] does. A delete is a
    /// null value. If the app creates the topic, that is compacted, unless keys can be null.
    pub fn to(&self, topic: &Topic<K, V>) {
        let mut topic = topic.clone();
        topic.settings.is_compacted = K::DECIDES_PARTITION;
        let node = suppress::until_commit::<K, V>(self.updates.edge());
        let changes: Stream<K, Option<V>> = self.updates.add(node);
        changes.to_with_nulls(&topic);
    }

    /// Lets an operator that an upgrade adds begin with history. See [`Stream::from_history`].
    pub fn from_history(&self) -> Self {
        self.updates.from_history();
        self.clone()
    }

    /// Lets the operator that made this table take its input as it arrives. See
    /// [`Stream::in_arrival_order`].
    pub fn in_arrival_order(&self) -> Self {
        self.updates.in_arrival_order();
        for (part, _) in &self.parts {
            self.updates.graph.lock().nodes[*part].in_arrival_order = true;
        }
        self.clone()
    }

    /// Names the operator that made this table. See [`Stream::named`].
    pub fn named(&self, name: &str) -> Self {
        self.updates.named(name);
        for (part, ending) in &self.parts {
            self.updates.graph.lock().nodes[*part].name = format!("{name}-{ending}");
        }
        self.clone()
    }

    /// Lets the join or the `regroup` that made this table take its changes by their event times,
    /// instead of in the order of their logs. Input that is in order does not need it.
    ///
    /// Changes wait until the watermark has passed them, and so do the results. One that is behind
    /// its own watermark is taken at that watermark. The last change of a key in its table still
    /// wins, and counts from the newest time that the key has had; a few bytes stay for each key.
    ///
    /// Each join and `regroup` of a chain needs the call. An upgrade can add it once the
    /// repartition topics of the operator's stages are read: the operator keeps its state, and its
    /// versions are exact from the newest time that it has seen. No upgrade can remove it from an
    /// operator, or convert the types of the left rows and results of its `join_on` or the values
    /// of its `regroup`.
    pub fn in_time_order(&self) -> Self {
        let mut graph = self.updates.graph.lock();
        let last = &graph.nodes[self.updates.subject];
        let problem = (!last.can_sort).then(|| {
            format!(
                "`in_time_order` must directly follow a join of tables or the aggregate of a \
                 `regroup`, and follows `{}`. Put `sort_by_time` before the aggregate of a stream",
                last.kind
            )
        });
        let parts = self.parts.iter().map(|(part, _)| *part);
        for index in parts.chain([self.updates.subject]) {
            let node = &mut graph.nodes[index];
            node.in_time_order = true;
            node.uses_time = true;
            // The first part of `join_on` or `regroup` only sends changes to those that sort them.
            if node.can_sort || node.inputs.len() > 1 {
                node.ordering = Ordering::ByEventTime;
                node.retimes = true;
            }
            node.definition = format!("{}{IN_TIME_ORDER}", node.kind);
        }
        drop(graph);
        self.updates.graph.refuse(problem);
        self.clone()
    }

    /// Converts what the operator that made this table has stored. See [`Stream::state_from`].
    pub fn state_from<Old: Stored, New: Stored>(
        &self,
        convert: impl Fn(Old) -> New + Send + Sync + 'static,
    ) -> Self {
        self.updates.state_from(convert);
        for (part, _) in &self.parts {
            let nodes = &mut self.updates.graph.lock().nodes;
            nodes[*part].upgrades = nodes[self.updates.subject].upgrades.clone();
        }
        self.clone()
    }
}

/// Operators that store the values.
impl<K: Key, V: Value + Stored> Table<K, V> {
    /// A table with the keys that both tables have. An unchanged result is not sent again.
    ///
    /// A result has the time of its change, or that of its key's last result if that is newer.
    /// That time is forgotten once neither table has the key.
    pub fn join<R: Value + Stored, W: Value + PartialEq>(
        &self,
        right: &Table<K, R>,
        combine: impl Fn(&V, &R) -> W + Send + Sync + 'static,
    ) -> Table<K, W> {
        self.outer_join(right, move |left, right| Some(combine(left?, right?)))
    }

    /// A table with the keys that either table has, except where `combine` returns `None`.
    pub fn outer_join<R: Value + Stored, W: Value + PartialEq>(
        &self,
        right: &Table<K, R>,
        combine: impl Fn(Option<&V>, Option<&R>) -> Option<W> + Send + Sync + 'static,
    ) -> Table<K, W> {
        self.updates.graph.require_same(&right.updates.graph);
        let (left, right) = (self.updates.movable(true), right.updates.movable(true));
        Table::new(self.updates.add(table_join::node::<K, V, R, W>(
            left,
            right,
            Arc::new(combine),
        )))
    }

    /// Joins each row with the row of `right` whose key it names, and again when either changes.
    /// The result has this table's keys, except where `combine` returns `None`.
    ///
    /// It passes two repartition topics, and keeps a few bytes for each key that was ever in this
    /// table. If a later operator needs each change, it does so for `right` too, and a result is at
    /// least as new as both of its rows.
    pub fn join_on<J: Key, R: Value + Stored, W: Value + Stored>(
        &self,
        right: &Table<J, R>,
        foreign_key: impl Fn(&V) -> J + Send + Sync + 'static,
        combine: impl Fn(&V, Option<&R>) -> Option<W> + Send + Sync + 'static,
    ) -> Table<K, W> {
        self.updates.graph.require_same(&right.updates.graph);
        let rows = self.each("join_on", move |_, row| {
            Some(regroup::membership((foreign_key(&row), row)))
        });
        let requests: Stream<J, foreign_key::Request<V>> = (self.updates).add(
            foreign_key::subscribe::<K, J, V>(rows.updates.movable(true)),
        );
        let answers: Stream<K, foreign_key::Answer<W>> =
            self.updates.add(foreign_key::answer::<K, J, V, R, W>(
                requests.movable(true),
                right.updates.movable(true),
                Arc::new(combine),
            ));
        Table {
            parts: vec![(requests.subject, "left"), (answers.subject, "right")],
            ..Table::new(
                self.updates
                    .add(foreign_key::collect::<K, W>(answers.movable(true))),
            )
        }
    }

    /// Deletes a row `time_to_live` after its newest change, also from the operators that keep the
    /// table's rows. An event that is that much newer than a row does not find it with
    /// [`Stream::with_table`], also after `map`, `filter` and `versioned`. Rows that a lookup has
    /// stored under a program without the span are found until they are deleted.
    ///
    /// A key that is deleted and comes back counts from the time of its new row.
    ///
    /// It must come before [`Table::versioned`], not after it.
    ///
    /// Directly after a stream's `count`, `aggregate`, `reduce` or `fold` it deletes their state,
    /// for all operators that use the table. So a key restarts after that long without an event.
    /// An older event that comes afterwards does not undo that; see [`Stream::sort_by_time`].
    pub fn expire_after(&self, time_to_live: Duration) -> Self {
        let mut graph = self.updates.graph.lock();
        let node = &mut graph.nodes[self.updates.subject];
        if node.rows == Rows::Aggregates && self.parts.is_empty() {
            node.uses_time = true;
            node.ordering = Ordering::AtFrontier;
            let differs = *node.time_to_live.get_or_insert(time_to_live) != time_to_live;
            drop(graph);
            let problem = "an aggregate has `expire_after` with two spans, and only one state: \
                           aggregate the events once for each";
            (self.updates.graph).refuse(differs.then(|| problem.to_owned()));
            return self.clone();
        }
        drop(graph);
        let problem = || "a versioned table cannot have `expire_after`: put that first".to_owned();
        (self.updates.graph).refuse(self.versions.is_some().then(problem));
        let node = expiry::node::<K, V>(self.updates.movable(true), time_to_live);
        Self::new(self.updates.add(node))
    }

    /// Lets the change with the newest time win, instead of the last in the log.
    ///
    /// [`Stream::with_table`] then uses the value as of each event's time, once the watermark has
    /// passed it. Events more than `history` behind their own watermark go to the late topic, and
    /// so do such changes unless they are the newest of their key.
    ///
    /// Behind an aggregate or a join the last change wins, because it builds on the others. If it
    /// stems from an event that is out of order, it counts from the newest time of its key. That
    /// holds through `changes` and `latest` too, up to a new key, a `merge` or an operator that
    /// goes by time.
    pub fn versioned(&self, history: Duration) -> Self {
        let last_wins = is_computed(&self.updates.graph.lock().nodes, &self.updates.edge());
        let newest = self.updates.add(versioned::table::<K, V>(
            self.updates.movable(true),
            history,
            last_wins,
        ));
        Self {
            versions: Some((newest.output(versioned::VERSIONS), history)),
            ..Self::new(newest)
        }
    }

    /// Holds a key's change for `interval` by the clock, and then reports its newest value.
    pub fn at_most_every(&self, interval: Duration) -> Self {
        let node = suppress::for_interval::<K, V>(self.updates.movable(true), interval);
        Self::new(self.updates.add(node.with_rows(Rows::Delays)))
    }
}

/// Whether an edge has the rows that an operator computes of several events, by the same keys and
/// in the same order. A key's last change is then its newest.
fn is_computed<'a>(nodes: &'a [Node], mut edge: &'a Edge) -> bool {
    loop {
        let node = &nodes[edge.from.node];
        edge = match (node.rows, &node.inputs[..]) {
            (Rows::Aggregates | Rows::Derives | Rows::ShowsWindows, _) => return true,
            (Rows::Passes | Rows::LooksUp, [first, ..]) => first,
            (_, [only]) if !node.scatters_keys && !node.uses_time => only,
            _ => return false,
        };
    }
}

/// The rows of a table in new groups. See [`Table::regroup`].
#[must_use]
pub struct Regrouped<J, W>(Stream<J, Exchange<W>>);

impl<J: Key, W: Value + Stored> Regrouped<J, W> {
    /// An aggregate of each group. A group is deleted when its last row leaves.
    ///
    /// A value leaves a `sum` of `f32` or `f64`, or a `mean`, without a trace, even if it is a NaN.
    /// From a `sum` of any other type it is subtracted. So is a value that was in its group when
    /// the aggregate's state changed its type, or when version 0.1.1 wrote it: its rounding error,
    /// NaN or infinity stays until the group is empty.
    pub fn aggregate<A: Retract<W>>(self, aggregate: A) -> Table<J, A::Output> {
        let node = regroup::groups::<J, W, A>(self.0.movable(true), aggregate);
        Table {
            parts: vec![(self.0.subject, "rows")],
            ..Table::new(self.0.add(node))
        }
    }
}
