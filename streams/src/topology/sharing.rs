//! Finds steps that share a moved topic in the stored plan, and between which an upgrade has put
//! steps without state. The topic stays where it is, and the new steps run behind it. So the steps
//! with state stay together, and none misses an event that is on its way.

use super::{Edge, Node};

/// An input of a step with state that a node leads to through steps that keep the key.
pub(super) struct Reader<'a> {
    pub(super) node: &'a Node,
    pub(super) side: usize,
    /// The first step on that way, unless the input is the node itself.
    pub(super) first: Option<usize>,
    /// No step on the way changes the type of the values.
    keeps_type: bool,
}

impl Reader<'_> {
    pub(super) fn edge(&self) -> &Edge {
        &self.node.inputs[self.side]
    }
}

pub(super) fn readers(nodes: &[Node], of: usize) -> Vec<Reader<'_>> {
    let mut found = Vec::new();
    for node in nodes.iter().filter(|node| node.is_keyed) {
        for (side, edge) in node.inputs.iter().enumerate() {
            let (mut from, mut first, mut keeps_type) = (edge.from, None, true);
            while from.node > of
                && let between = &nodes[from.node]
                && let [input] = &between.inputs[..]
                && !between.is_keyed
                && !between.scatters_keys
            {
                keeps_type &= ["filter", "inspect"].contains(&&*between.kind);
                (first, from) = (Some(from.node), input.from);
            }
            if (from.node, from.output) == (of, 0) {
                found.push(Reader {
                    node,
                    side,
                    first,
                    keeps_type,
                });
            }
        }
    }
    found
}

/// A moved topic that stays before the steps that an upgrade has added.
pub(super) struct Shared<'a> {
    /// The step that the topic is named after.
    pub(super) owner: &'a Reader<'a>,
    /// An input with the type of the topic's values.
    pub(super) typed: &'a Reader<'a>,
    /// The steps that now read the topic in place of the node.
    pub(super) firsts: Vec<usize>,
}

/// `has_topic` says whether the stored plan has a moved topic with a reader's name, and `shares`
/// whether it has a second reader behind the topic of the first.
pub(super) fn find<'a>(
    readers: &'a [Reader<'a>],
    has_topic: impl Fn(&Reader<'_>) -> bool,
    shares: impl Fn(&Reader<'_>, &Reader<'_>) -> bool,
) -> Option<Shared<'a>> {
    let owners = || readers.iter().filter(|reader| has_topic(reader));
    owners().find_map(|owner| {
        let is_parted = |reader: &&Reader<'_>| {
            shares(owner, reader) && owners().all(|other| other.first != reader.first)
        };
        let parted = Vec::from_iter(readers.iter().filter(is_parted));
        let all = || [owner].into_iter().chain(parted.iter().copied());
        Some(Shared {
            owner,
            typed: all().find(|reader| reader.keeps_type && !parted.is_empty())?,
            firsts: all().filter_map(|reader| reader.first).collect(),
        })
    })
}
