//! An app: its inputs, its settings, and the ways to run it.

use super::{Everywhere, SharedGraph, Stream, Table};
use crate::steps::source;
use crate::topology::{Graph, Node};
use crate::{Key, TestDriver, Topic, Value};

/// What happens to a record that cannot be decoded, or for which a function fails or panics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnUnreadable {
    /// It goes to the topic `<app>-dead`. The app ends only if more than half of 1,000 consecutive
    /// records of a partition go there.
    Dead,
    /// The app ends with an error that names the record.
    Stop,
}

/// A stream processing program. All running copies with the same name share its work.
#[must_use]
pub struct App {
    name: String,
    graph: SharedGraph,
    on_unreadable: OnUnreadable,
}

impl App {
    /// The name is also that of the app's consumer group, and begins the names of its topics. It
    /// may have letters, digits, `-` and `_`.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            graph: SharedGraph::default(),
            on_unreadable: OnUnreadable::Dead,
        }
    }

    /// What happens to records that cannot be processed. [`OnUnreadable::Dead`] unless set.
    pub fn unreadable(self, on_unreadable: OnUnreadable) -> Self {
        Self {
            on_unreadable,
            ..self
        }
    }

    /// Reads each record of a topic as an event.
    ///
    /// Steps that work by key expect the topic to be partitioned by key, as producers do by
    /// default. If it is not, call [`Stream::key_by`] first.
    pub fn stream<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> Stream<K, V> {
        self.read(topic, source::stream(topic))
    }

    /// Reads a topic as a table. The last record of a key wins, and a null value deletes the key.
    pub fn table<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> Table<K, V> {
        Table::new(self.read(topic, source::table(topic)))
    }

    /// Keeps a whole topic in the memory of each copy, for [`Stream::with_everywhere`].
    pub fn table_everywhere<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> Everywhere<K, V> {
        Everywhere::new(&self.graph, topic)
    }

    /// A topic has one committed offset, so it has one source.
    fn read<K: Key, V: Value, E: Value>(&self, topic: &Topic<K, V>, node: Node) -> Stream<K, E> {
        let mut graph = self.graph.lock();
        let is_table = |node: &Node| node.reading().map(|reading| reading.is_table);
        if let Some((index, earlier)) = graph.sources.get(topic.name()) {
            let is_same = earlier
                .downcast_ref()
                .is_some_and(|earlier| topic.is_same(earlier));
            if is_same && is_table(&graph.nodes[*index]) == is_table(&node) {
                return Stream::new(&self.graph, *index);
            }
            graph.problems.push(format!(
                "it reads the topic {} in two ways. Read it once and use the result twice; \
                 `latest()` makes a table of a stream",
                topic.name()
            ));
        }
        let index = graph.add(node);
        graph
            .sources
            .insert(topic.name().to_owned(), (index, Box::new(topic.clone())));
        Stream::new(&self.graph, index)
    }

    /// Runs the app in a test, without a broker.
    pub fn test(self) -> TestDriver {
        TestDriver::new(self.take_graph(), self.name, self.on_unreadable)
    }

    fn take_graph(&self) -> Graph {
        std::mem::take(&mut self.graph.lock())
    }
}
