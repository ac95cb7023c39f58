//! Decides where events go through a moved topic, and so which steps form a stage.
//!
//! An input of a keyed step is moved if its key changed, or if its number of partitions differs
//! from the other input's. Inputs are also moved where a stage would otherwise feed itself, since
//! its watermark would then wait for itself.

use std::collections::BTreeMap;

use highwater_streams_plan::topics;

use super::{Edge, Graph, Node, Port, Reading, Work};
use crate::error::{Error, Result};
use crate::topic::TopicSettings;

/// A node whose inputs refer to other placed nodes of the same stage.
pub(super) struct Placed {
    pub(super) node: Node,
    /// The index of the stage's first node.
    pub(super) stage: usize,
    /// The number of tasks that its events occur in.
    pub(super) partitions: u32,
}

/// A moved topic. Its source is the node after its sink.
struct Move {
    from: Port,
    sink: usize,
}

struct Planner<'a> {
    app: &'a str,
    existing: &'a BTreeMap<String, u32>,
    placed: Vec<Placed>,
    moves: Vec<Move>,
}

/// `existing` has the number of partitions of each topic that exists.
pub(super) fn place(
    app: &str,
    graph: &Graph,
    existing: &BTreeMap<String, u32>,
) -> Result<Vec<Placed>> {
    if let Some(missing) = graph
        .inputs()
        .find(|topic| !existing.contains_key(&*topic.name))
    {
        let name = &missing.name;
        return Err(Error::Invalid(format!(
            "its input topic {name} does not exist, or this user may not read it. \
                 Create it with `highwater topic create {name}`"
        )));
    }
    let mut planner = Planner {
        app,
        existing,
        placed: Vec::new(),
        moves: Vec::new(),
    };
    let mut indexes = Vec::new();
    for (index, node) in graph.nodes.iter().enumerate() {
        let mut node = node.clone();
        for edge in &mut node.inputs {
            edge.from.node = indexes[edge.from.node];
        }
        let partitions = match node.reading() {
            Some(reading) => existing[&*reading.topic.name],
            None => planner.connect(&mut node),
        };
        indexes.push(planner.push(node, partitions));
        planner.keep_moves(graph, index, indexes[index]);
    }
    Ok(planner.placed)
}

impl Planner<'_> {
    /// Adds a node, and joins the stages of its inputs.
    fn push(&mut self, node: Node, partitions: u32) -> usize {
        let index = self.placed.len();
        let joined: Vec<_> = node
            .inputs
            .iter()
            .map(|edge| self.source(edge).stage)
            .collect();
        let stage = joined.iter().copied().min().unwrap_or(index);
        for placed in &mut self.placed {
            if joined.contains(&placed.stage) {
                placed.stage = stage;
            }
        }
        self.placed.push(Placed {
            node,
            stage,
            partitions,
        });
        index
    }

    /// Adds the moved topics behind a node that exist already. Steps share such a topic, and a new
    /// step must not rename it by coming first.
    fn keep_moves(&mut self, graph: &Graph, original: usize, placed: usize) {
        if !self.placed[placed].node.scatters_keys {
            return;
        }
        for reader in graph.nodes.iter().filter(|reader| reader.is_keyed) {
            if let [edge] = &reader.inputs[..]
                && edge.from.node == original
                && let Some(partitions) = self.existing.get(&self.moved_topic(reader, 0))
            {
                let mut reader = reader.clone();
                reader.inputs[0].from.node = placed;
                if self.moved_copies(&reader.inputs[0]).next().is_none() {
                    self.add_move(&reader, 0, *partitions);
                }
            }
        }
    }

    fn source(&self, edge: &Edge) -> &Placed {
        &self.placed[edge.from.node]
    }

    fn is_by_key(&self, edge: &Edge, partitions: u32) -> bool {
        let source = self.source(edge);
        !source.node.scatters_keys && source.partitions == partitions
    }

    /// Moves the inputs that need it, and returns the node's number of partitions.
    fn connect(&mut self, node: &mut Node) -> u32 {
        let partitions = self.partitions_for(node);
        // Where each input can be read without a new topic.
        let direct = |edge: &Edge| {
            if !node.is_keyed || self.is_by_key(edge, partitions) {
                return Some(edge.from);
            }
            self.moved_copies(edge)
                .find(|port| self.placed[port.node].partitions == partitions)
        };
        let mut ports: Vec<_> = node.inputs.iter().map(direct).collect();
        if self.would_feed_itself(node, &ports) {
            ports.fill(None);
        }
        for (side, port) in ports.into_iter().enumerate() {
            node.inputs[side].from = port.unwrap_or_else(|| self.add_move(node, side, partitions));
        }
        node.scatters_keys |= !node
            .inputs
            .iter()
            .all(|edge| self.is_by_key(edge, partitions));
        partitions
    }

    fn moved_copies(&self, edge: &Edge) -> impl Iterator<Item = Port> {
        let moves = self.moves.iter().filter(|moved| moved.from == edge.from);
        moves.map(|moved| Port {
            node: moved.sink + 1,
            output: 0,
        })
    }

    /// A moved topic keeps its size, so that the topics before it may grow.
    fn partitions_for(&self, node: &Node) -> u32 {
        let sources = || node.inputs.iter().map(|edge| self.source(edge));
        let widest = sources().map(|source| source.partitions).max().unwrap_or(1);
        let mut topics = (0..node.inputs.len()).map(|side| self.moved_topic(node, side));
        let own = topics.find_map(|topic| self.existing.get(&topic).copied());
        if !node.is_keyed {
            return own.filter(|_| node.inputs.len() > 1).unwrap_or(widest);
        }
        let by_key = sources().filter(|source| !source.node.scatters_keys);
        let mut shared = node.inputs.iter().flat_map(|edge| self.moved_copies(edge));
        own.or_else(|| by_key.map(|source| source.partitions).max())
            .or_else(|| shared.next().map(|port| self.placed[port.node].partitions))
            .unwrap_or(widest)
    }

    fn would_feed_itself(&self, node: &Node, ports: &[Option<Port>]) -> bool {
        let stage = |port: &Port| self.placed[port.node].stage;
        ports.iter().flatten().map(stage).any(|own| {
            node.inputs
                .iter()
                .zip(ports)
                .any(|(edge, port)| match port {
                    Some(port) => self.feeds(own, stage(port)),
                    None => own == stage(&edge.from) || self.feeds(own, stage(&edge.from)),
                })
        })
    }

    /// Whether moved topics lead from one stage to another.
    fn feeds(&self, from: usize, to: usize) -> bool {
        let leaving = self
            .moves
            .iter()
            .filter(|moved| self.placed[moved.sink].stage == from);
        let mut reached = leaving.map(|moved| self.placed[moved.sink + 1].stage);
        reached.any(|next| next == to || self.feeds(next, to))
    }

    fn moved_topic(&self, node: &Node, side: usize) -> String {
        let suffix = if node.inputs.len() == 1 {
            ""
        } else {
            ["-left", "-right"][side]
        };
        topics::moved(self.app, &format!("{}{suffix}", node.name))
    }

    fn add_move(&mut self, reader: &Node, side: usize, partitions: u32) -> Port {
        let edge = &reader.inputs[side];
        let mover = edge
            .mover
            .clone()
            .expect("inputs of keyed steps and merges have movers");
        let mut topic = TopicSettings::new(&self.moved_topic(reader, side));
        topic.partitions = Some(partitions);
        let mut sink = Node::new("move", Work::Step(mover.sink), vec![edge.clone()]);
        sink.target = Some(topic.clone());
        let sink = self.push(sink, self.source(edge).partitions);
        self.moves.push(Move {
            from: edge.from,
            sink,
        });

        let reading = Reading {
            topic,
            source: mover.source,
            is_table: mover.is_table,
            moved_format: Some(mover.format),
            to_json: Some(mover.to_json),
        };
        let mut source = Node::new("read", Work::Read(reading), Vec::new());
        source.upgrades.clone_from(&reader.upgrades);
        Port {
            node: self.push(source, partitions),
            output: 0,
        }
    }
}
