//! Decides where events go through a moved topic, and so which steps form a stage.
//!
//! An input of a keyed step is moved if its key changed, or if its number of partitions differs
//! from the other input's. Inputs are also moved where a stage would otherwise feed itself, since
//! its watermark would then wait for itself.
//!
//! State stays in the stage and with the number of partitions that the stored plan has for it.
//! Where an upgrade or a topic that has grown would change either, the input is moved instead.
//! A topic that has grown is moved for all later steps too, since its old records stay in place.
//! If that would part steps that share a state log, their stage gets all its inputs moved.
//!
//! A task has one watermark, which never falls. So if a step depends on time, an upgrade joins no
//! two stages of the stored plan.

use std::collections::{BTreeMap, BTreeSet};

use highwater_streams_plan::{self as stored, topics};

use super::{Edge, Node, Port, Reading, Work, fingerprint};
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
    topic: String,
    from: Port,
    sink: usize,
}

impl Move {
    fn source(&self) -> Port {
        Port {
            node: self.sink + 1,
            output: 0,
        }
    }
}

/// What a program is planned for.
#[derive(Clone, Copy)]
pub(super) struct Given<'a> {
    pub(super) app: &'a str,
    /// The number of partitions of each topic that exists.
    pub(super) existing: &'a BTreeMap<String, u32>,
    pub(super) old: &'a stored::Plan,
}

struct Planner<'a> {
    given: Given<'a>,
    nodes: &'a [Node],
    /// The stages of the stored plan that read the program's inputs only through moved topics.
    detached: BTreeSet<&'a str>,
    placed: Vec<Placed>,
    moves: Vec<Move>,
    /// A step depends on the watermark.
    uses_time: bool,
}

pub(super) fn place(nodes: &[Node], given: Given<'_>) -> Vec<Placed> {
    let mut detached = BTreeSet::new();
    loop {
        let planner = attempt(nodes, given, detached.clone());
        let parted = planner.parted_homes();
        if parted.is_subset(&detached) {
            return planner.placed;
        }
        detached.extend(parted);
    }
}

fn attempt<'a>(nodes: &'a [Node], given: Given<'a>, detached: BTreeSet<&'a str>) -> Planner<'a> {
    let mut planner = Planner {
        given,
        nodes,
        detached,
        placed: Vec::new(),
        moves: Vec::new(),
        uses_time: nodes.iter().any(|node| node.uses_time),
    };
    let mut indexes = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let mut node = node.clone();
        for edge in &mut node.inputs {
            edge.from.node = indexes[edge.from.node];
        }
        let partitions = match node.reading() {
            Some(reading) => given.existing[&*reading.topic.name],
            None => planner.connect(&mut node, planner.detached_partitions(index)),
        };
        let has_misplaced_keys = |it: &Reading| {
            let topic = &*it.topic.name;
            given.old.has_grown(topic, partitions) || given.old.repartitioned.contains(topic)
        };
        node.scatters_keys |= node.reading().is_some_and(has_misplaced_keys);
        indexes.push(planner.push(node, partitions));
        planner.keep_moves(index, indexes[index]);
    }
    planner.reunite();
    planner
}

impl<'a> Planner<'a> {
    /// Adds a node, and joins the stages of its inputs.
    fn push(&mut self, node: Node, partitions: u32) -> usize {
        let index = self.placed.len();
        let stages = node.inputs.iter().map(|edge| self.source(edge).stage);
        let joined = Vec::from_iter(stages.chain([index]));
        self.placed.push(Placed {
            node,
            stage: index,
            partitions,
        });
        self.join(&joined);
        index
    }

    fn join(&mut self, stages: &[usize]) {
        let first = stages.iter().copied().min().unwrap_or(0);
        for placed in &mut self.placed {
            if stages.contains(&placed.stage) {
                placed.stage = first;
            }
        }
    }

    /// Adds the repartition topics behind a node of the program that exist already. Operators share
    /// such a topic, and a new operator must not rename it by coming first.
    fn keep_moves(&mut self, node: usize, placed: usize) {
        let results = Port { node, output: 0 };
        for reader in self.nodes.iter().filter(|reader| reader.is_keyed) {
            if !matches!(&reader.inputs[..], [only] if only.from == results) {
                continue;
            }
            let mut reader = reader.clone();
            reader.inputs[0].from.node = placed;
            let is_first = self.placed[placed].node.scatters_keys
                && self.moved_copies(&reader.inputs[0]).next().is_none();
            let topic = self.moved_topic(&reader, 0);
            if (is_first || self.had_move(&reader, 0))
                && self.moves.iter().all(|moved| moved.topic != topic)
                && let Some(partitions) = self.given.existing.get(&topic)
            {
                self.add_move(&reader, 0, *partitions);
            }
        }
    }

    /// Whether the stored plan has a moved topic for this input.
    fn had_move(&self, node: &Node, side: usize) -> bool {
        let topic = self.moved_topic(node, side);
        self.given.old.input(&topic).is_some()
    }

    /// The stage of the stored plan that has a step's state.
    fn home_of_state(&self, node: &Node) -> Option<&'a str> {
        let state = self.given.old.state.get(&node.name);
        state.filter(|_| node.is_keyed).map(|state| &*state.stage)
    }

    /// The stage of the stored plan that a stage continues, if its state or its time matters.
    /// Stages with different homes stay apart.
    fn home_of_stage(&self, stage: usize) -> Option<&'a str> {
        let old = self.given.old;
        let members = || self.placed.iter().filter(|placed| placed.stage == stage);
        let of_input = |topic: &str| {
            let mut stages = old.stages.iter();
            let stage = stages.find(|it| it.inputs.iter().any(|input| input.topic == topic))?;
            let mut states = old.state.values();
            let has_state = states.any(|state| state.is_used && state.stage == stage.name);
            (has_state || self.uses_time).then_some(&*stage.name)
        };
        let readings = || members().filter_map(|placed| placed.node.reading());
        (members().find_map(|placed| self.home_of_state(&placed.node)))
            .or_else(|| readings().find_map(|reading| of_input(&reading.topic.name)))
    }

    /// Joins stages whose steps have their state in one log, as when a join between them is gone.
    fn reunite(&mut self) {
        let mut homes: BTreeMap<&str, usize> = BTreeMap::new();
        for index in 0..self.placed.len() {
            let Some(home) = self.home_of_state(&self.placed[index].node) else {
                continue;
            };
            let first = *homes.entry(home).or_insert(index);
            let (one, other) = (self.placed[first].stage, self.placed[index].stage);
            let is_parallel = !self.feeds(one, other) && !self.feeds(other, one);
            if is_parallel && self.misses_nothing(home, [one, other]) {
                self.join(&[one, other]);
            }
        }
    }

    /// A new moved topic lacks the events that are on their way in an old one. The start checks
    /// that, unless the stored plan is of 0.1.1 and does not say where they go.
    fn misses_nothing(&self, home: &str, stages: [usize; 2]) -> bool {
        let old = self.given.old;
        let before =
            (old.stages.iter()).filter(|stage| stage.name == home && stage.edges.is_empty());
        let mut inputs = before.flat_map(|stage| &stage.inputs);
        let is_read = |moved: &&Move| stages.contains(&self.placed[moved.sink + 1].stage);
        let mut read = self.moves.iter().filter(is_read);
        inputs.all(|input| input.moved_format.is_none())
            || read.all(|moved| old.input(&moved.topic).is_some())
    }

    /// The stages of the stored plan whose steps with state are in several stages now.
    fn parted_homes(&self) -> BTreeSet<&'a str> {
        let mut stages = BTreeMap::new();
        let parted = self.placed.iter().filter_map(|placed| {
            let home = self.home_of_state(&placed.node)?;
            (*stages.entry(home).or_insert(placed.stage) != placed.stage).then_some(home)
        });
        parted.collect()
    }

    /// The number of partitions of the step of a detached stage that a node of the program is, or
    /// leads to without a new key or a moved topic of that step.
    fn detached_partitions(&self, index: usize) -> Option<u32> {
        let of_state = |node: &Node| {
            self.home_of_state(node)
                .filter(|home| self.detached.contains(home))?;
            Some(self.given.old.state[&node.name].partitions)
        };
        if self.nodes[index].is_keyed || self.detached.is_empty() {
            return of_state(&self.nodes[index]);
        }
        self.nodes.iter().enumerate().find_map(|(next, node)| {
            let side = node.inputs.iter().position(|it| it.from.node == index)?;
            match node.is_keyed {
                true => of_state(node).filter(|_| !self.had_move(node, side)),
                false if node.scatters_keys => None,
                false => self.detached_partitions(next),
            }
        })
    }

    /// Whether only steps without state lie between the program's inputs and an edge.
    fn is_from_inputs(&self, edge: &Edge) -> bool {
        let node = &self.source(edge).node;
        match node.reading() {
            Some(reading) => reading.moved_format.is_none(),
            None => !node.is_keyed && node.inputs.iter().all(|it| self.is_from_inputs(it)),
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
    fn connect(&mut self, node: &mut Node, detached: Option<u32>) -> u32 {
        // Steps without state belong to a detached stage only behind one of its steps or topics.
        let is_before = !node.is_keyed && node.inputs.iter().all(|it| self.is_from_inputs(it));
        let can_move = node.inputs.iter().all(|edge| edge.mover.is_some());
        let detached = detached.filter(|_| can_move && !is_before);
        let partitions = detached.unwrap_or_else(|| self.partitions_for(node));
        let is_in_detached = |edge: &Edge| {
            let home = self.home_of_stage(self.source(edge).stage);
            home.is_some_and(|home| self.detached.contains(home)) && !self.is_from_inputs(edge)
        };
        let joins_detached =
            detached.is_some() || (can_move && node.inputs.iter().any(is_in_detached));
        let port = |side: usize| {
            let is_detached = joins_detached && self.is_from_inputs(&node.inputs[side]);
            self.direct(node, side, partitions, is_detached)
        };
        let mut ports = Vec::from_iter((0..node.inputs.len()).map(port));
        let stages = ports.iter().flatten().map(|it| self.placed[it.node].stage);
        let homes = BTreeSet::from_iter(stages.filter_map(|stage| self.home_of_stage(stage)));
        if can_move && (homes.len() > 1 || self.would_feed_itself(node, &ports)) {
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

    /// Where an input can be read without a moved topic of its own.
    fn direct(&self, node: &Node, side: usize, partitions: u32, is_detached: bool) -> Option<Port> {
        let edge = &node.inputs[side];
        if !node.is_keyed {
            // A merge keeps its moved topic, if its name shows that the topic is its own.
            let namesakes = self.nodes.iter().filter(|it| it.name == node.name);
            let keeps = edge.mover.is_some() && self.had_move(node, side) && namesakes.count() == 1;
            return (!is_detached && !keeps).then_some(edge.from);
        }
        let topic = self.moved_topic(node, side);
        match self.moves.iter().find(|moved| moved.topic == topic) {
            Some(own) if own.from == edge.from => return Some(own.source()),
            None if self.had_move(node, side) => return None,
            _ => {}
        }
        let own = (self.is_by_key(edge, partitions) && !is_detached).then_some(edge.from);
        let shared = self.moved_copies(edge).filter(|port| {
            let source = &self.placed[port.node];
            source.partitions == partitions
                && (source.node.reading())
                    .is_some_and(|it| self.may_share(node, side, &it.topic.name))
        });
        let home = self.home_of_state(node);
        let stage_home = |port: &Port| self.home_of_stage(self.placed[port.node].stage);
        let ports = own.into_iter().chain(shared);
        let ports = ports.filter(|port| home.zip(stage_home(port)).is_none_or(|(a, b)| a == b));
        ports.min_by_key(|port| home.is_some() && stage_home(port) != home)
    }

    /// Whether an operator may read the repartition topic of another. The events that an existing
    /// topic may hold must not reach an operator that has had them by another way or in a backfill.
    fn may_share(&self, node: &Node, side: usize, topic: &str) -> bool {
        let old = self.given.old;
        if old.input(topic).is_none() {
            return true;
        }
        if self.home_of_state(node).is_none() {
            return !node.wants_history;
        }
        fingerprint::feeds_directly(old, topic, &node.name, side)
    }

    fn moved_copies(&self, edge: &Edge) -> impl Iterator<Item = Port> {
        let is_copy = |moved: &&Move| moved.from == edge.from;
        self.moves.iter().filter(is_copy).map(Move::source)
    }

    /// A moved topic keeps its size, so that the topics before it may grow.
    fn partitions_for(&self, node: &Node) -> u32 {
        let sources = || node.inputs.iter().map(|edge| self.source(edge));
        let widest = sources().map(|source| source.partitions).max().unwrap_or(1);
        let mut topics = (0..node.inputs.len()).map(|side| self.moved_topic(node, side));
        let own = topics.find_map(|topic| self.given.existing.get(&topic).copied());
        if !node.is_keyed {
            return own.filter(|_| node.inputs.len() > 1).unwrap_or(widest);
        }
        let by_key = sources().filter(|source| !source.node.scatters_keys);
        let mut shared = node.inputs.iter().flat_map(|edge| self.moved_copies(edge));
        let state = self.given.old.state.get(&node.name);
        (state.map(|state| state.partitions).or(own))
            .or_else(|| by_key.map(|source| source.partitions).max())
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
        let suffix = match node.inputs.len() {
            2 => ["-left", "-right"][side],
            _ => "",
        };
        topics::moved(self.given.app, &format!("{}{suffix}", node.name))
    }

    fn add_move(&mut self, reader: &Node, side: usize, mut partitions: u32) -> Port {
        let (edge, name) = (&reader.inputs[side], self.moved_topic(reader, side));
        let mut moves = self.moves.iter();
        if !reader.is_keyed {
            // Merges may have one name. A stage could feed itself if they shared a topic, and the
            // topic of each side may have got its size from another of them.
            partitions = *self.given.existing.get(&name).unwrap_or(&partitions);
        } else if let Some(kept) = moves.find(|it| it.topic == name && it.from == edge.from) {
            return kept.source();
        }
        let mover = edge
            .mover
            .clone()
            .expect("inputs of keyed steps and merges have movers");
        let mut topic = TopicSettings::new(&name);
        topic.partitions = Some(partitions);
        let mut sink = Node::new("move", Work::Step(mover.sink), vec![edge.clone()]);
        (sink.target, sink.is_move) = (Some(topic.clone()), true);
        let sink = self.push(sink, self.source(edge).partitions);
        self.moves.push(Move {
            topic: name,
            from: edge.from,
            sink,
        });

        let reading = Reading {
            topic,
            source: mover.source,
            is_table: mover.is_table,
            moved_format: Some(mover.format),
            to_json: Some(mover.to_json),
            reads_format: mover.reads_format,
            fetch: None,
            merge: None,
        };
        let mut source = Node::new("read", Work::Read(reading), Vec::new());
        source.upgrades.clone_from(&reader.upgrades);
        Port {
            node: self.push(source, partitions),
            output: 0,
        }
    }
}
