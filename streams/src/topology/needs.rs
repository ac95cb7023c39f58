//! What steps need of the steps before them, in any stage.

use std::time::Duration;

use super::Rows;
use super::planner::Placed;

/// What a step, or one after it, depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Needs {
    /// The watermark.
    pub(crate) time: bool,
    /// The watermark, if only to publish it with an output.
    pub(crate) published_time: bool,
    /// Its events become the rows of a lookup.
    pub(crate) rows: bool,
    /// Its events look up such rows.
    pub(crate) lookups: bool,
    /// The places of its events.
    pub(crate) place: bool,
    /// That each event is in the partition of its key.
    pub(crate) placed_keys: bool,
    /// Its events reach a later step with state, without a moved topic in between.
    pub(crate) state: bool,
}

impl Needs {
    /// Whether results depend on the order of its events among those of other inputs.
    pub(crate) fn is_ordered(self) -> bool {
        self.rows || self.lookups
    }

    pub(crate) fn carries_time(self) -> bool {
        self.time || self.published_time
    }
}

/// The indexes of the nodes that feed one, each with the index of that input.
pub(super) fn sources(placed: &[Placed], index: usize) -> Vec<(usize, usize)> {
    let node = &placed[index].node;
    if node.reading().is_some_and(|it| it.moved_format.is_some()) {
        return vec![(0, index - 1)];
    }
    Vec::from_iter(node.inputs.iter().map(|edge| edge.from.node).enumerate())
}

/// How long the rows of a node live, if no step behind `expire_after` changes their times.
fn time_to_live(placed: &[Placed], index: usize) -> Option<Duration> {
    let node = &placed[index].node;
    match sources(placed, index)[..] {
        [(_, source)] if !node.is_keyed || node.keeps_times => time_to_live(placed, source),
        _ => node.time_to_live,
    }
}

pub(super) fn propagate(placed: &mut [Placed]) -> Vec<Needs> {
    let mut all = vec![Needs::default(); placed.len()];
    for index in (0..placed.len()).rev() {
        let node = &placed[index].node;
        all[index].time |= node.uses_time;
        all[index].published_time |= node.published_target().is_some();
        all[index].place |= node.shows_place;
        let (own, is_lookup) = (all[index], node.rows == Rows::LooksUp);
        let placed_keys = node.is_keyed || (own.placed_keys && !node.scatters_keys);
        let state = node.is_keyed || (own.state && !node.is_move);
        let needs_every_change = node.needs_every_change;
        if matches!(node.rows, Rows::LooksUp | Rows::LooksUpVersions) {
            placed[index].node.time_to_live = time_to_live(placed, node.inputs[1].from.node);
        }
        for (input, source) in sources(placed, index) {
            if placed[index].node.in_time_order {
                placed[index].node.input_spans[input] = time_to_live(placed, source);
            }
            placed[source].node.needs_every_change |= needs_every_change;
            let needs = &mut all[source];
            needs.placed_keys |= placed_keys && !placed[source].node.is_move;
            needs.state |= state;
            // A lookup takes nothing from its table but the rows.
            if is_lookup && input == 1 {
                needs.rows = true;
                continue;
            }
            needs.time |= own.time;
            needs.published_time |= own.published_time;
            needs.rows |= own.rows;
            needs.lookups |= own.lookups || is_lookup;
            needs.place |= own.place;
        }
    }
    all
}

/// For each node, whether all topics that it stems from are loaded first.
pub(super) fn loaded_first(placed: &[Placed]) -> Vec<bool> {
    let mut all: Vec<bool> = Vec::new();
    for (index, Placed { node, .. }) in placed.iter().enumerate() {
        let sources = sources(placed, index);
        all.push(match node.reading() {
            Some(reading) if sources.is_empty() => reading.topic.is_loaded_first,
            _ => sources.iter().all(|(_, source)| all[*source]),
        });
    }
    all
}
