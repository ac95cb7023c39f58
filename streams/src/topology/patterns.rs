//! Replaces each input whose name is a pattern by the topics that match it.

use std::collections::BTreeMap;

use highwater_streams_plan::topics;

use super::{Edge, Graph, Node, Port, Work};
use crate::error::{Error, Result};
use crate::topic::pattern;

impl Graph {
    /// The topics that an input reads. A pattern leaves out those that this app writes or names as
    /// another input, and those that apps and brokers keep for themselves.
    pub(crate) fn matching<'a, T>(
        &'a self,
        input: &'a str,
        existing: &'a BTreeMap<String, T>,
    ) -> impl Iterator<Item = &'a String> {
        let is_named = |name: &str| {
            let mut targets = self.nodes.iter().filter_map(|node| node.target.as_ref());
            targets.any(|target| pattern::matches(&target.name, name))
                || self.inputs().any(|other| *other.name == *name)
        };
        existing.keys().filter(move |name| {
            **name == input
                || pattern::matches(input, name) && !is_named(name) && !is_internal(name, existing)
        })
    }

    /// The nodes, with a source for each topic that matches a pattern and a merge of these.
    pub(super) fn expand(&self, existing: &BTreeMap<String, u32>) -> Result<Vec<Node>> {
        for input in self.inputs() {
            let name = &input.name;
            if self.matching(name, existing).next().is_none() {
                return Err(Error::Invalid(match pattern::is_pattern(name) {
                    true => format!("no topic that this user may read matches its input {name}"),
                    false => format!(
                        "its input topic {name} does not exist, or this user may not read it. \
                         Create it with `highwater topic create {name}`"
                    ),
                }));
            }
        }
        let (mut nodes, mut indexes) = (Vec::new(), Vec::new());
        for node in &self.nodes {
            let mut node = node.clone();
            for edge in &mut node.inputs {
                edge.from.node = indexes[edge.from.node];
            }
            if let Work::Read(reading) = &node.work
                && let Some(merge) = &reading.merge
            {
                let mut inputs = Vec::new();
                for name in self.matching(&reading.topic.name, existing) {
                    let mut reading = reading.clone();
                    reading.topic.name = name.as_str().into();
                    let from = Port {
                        node: nodes.len(),
                        output: 0,
                    };
                    inputs.push(Edge { from, mover: None });
                    nodes.push(Node {
                        work: Work::Read(reading),
                        ..node.clone()
                    });
                }
                node = Node {
                    name: "read".to_owned(),
                    ..Node::new("merge", Work::Step(merge.clone()), inputs)
                };
            }
            indexes.push(nodes.len());
            nodes.push(node);
        }
        Ok(nodes)
    }
}

fn is_internal<T>(name: &str, existing: &BTreeMap<String, T>) -> bool {
    let has_app = || {
        let mut apps = name.match_indices('-').map(|(end, _)| &name[..end]);
        apps.any(|app| existing.contains_key(&topics::plan(app)))
    };
    let endings = ["-plan", "-state", "-moved", "-late", "-dead"];
    let is_of_app = endings.iter().any(|ending| name.ends_with(ending))
        || topics::parse_watermarks(name).is_some()
        || topics::parse_retry(name).is_some();
    name.starts_with("__") || is_of_app && has_app()
}
