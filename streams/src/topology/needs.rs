//! What steps need of the steps before them, in any stage.

use std::time::Duration;

use super::ordering::Waits;
use super::planner::Placed;
use super::{Ordering, Port, Rows};
use crate::steps::LATE;

/// What a step, or one after it, depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Needs {
    /// The watermark.
    pub(crate) time: bool,
    /// The watermark, if only to publish it with an output.
    pub(crate) published_time: bool,
    /// A later operator depends on the watermark, and so on the stream times of its results.
    pub(crate) stream_times: bool,
    /// A later operator depends on the order keys of its results.
    pub(crate) order: bool,
    /// A later operator waits for its frontier, or the app publishes that with an output.
    pub(crate) frontier: bool,
    /// A later operator needs each change of its table at once, and not only at a commit.
    pub(crate) every_change: bool,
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
    /// Whether each single result matters, and not only the last row of each key.
    pub(crate) fn is_exact(self) -> bool {
        self.order || self.stream_times
    }

    pub(crate) fn carries_time(self) -> bool {
        self.time || self.published_time
    }
}

/// When the records that a step stems from count. A step has the greatest value of its inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loading {
    /// Before all events, because they are all of `load_first` topics.
    First,
    /// The same, but a key can be in several partitions, so operators must sort the records.
    FirstSorted,
    /// At their place in the order of events.
    WithEvents,
}

impl Loading {
    pub(crate) fn goes_first(self) -> bool {
        self != Self::WithEvents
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

fn is_read(placed: &[Placed], node: usize, output: usize) -> bool {
    let mut edges = placed.iter().flat_map(|it| &it.node.inputs);
    edges.any(|edge| edge.from == Port { node, output })
}

/// How long the rows of a node live, if no step behind `expire_after` changes their times.
fn time_to_live(placed: &[Placed], index: usize) -> Option<Duration> {
    let node = &placed[index].node;
    match sources(placed, index)[..] {
        [(_, source)] if !node.is_keyed || node.keeps_times => time_to_live(placed, source),
        _ => node.time_to_live,
    }
}

/// The needs of each node, and what each waits for.
pub(super) fn propagate(placed: &mut [Placed], loadings: &[Loading]) -> (Vec<Needs>, Vec<Waits>) {
    let mut all = vec![Needs::default(); placed.len()];
    let mut waits = vec![Waits::ForNothing; placed.len()];
    for index in (0..placed.len()).rev() {
        let node = &placed[index].node;
        all[index].time |= node.uses_time;
        all[index].published_time |= node.published_target().is_some();
        all[index].frontier |= node.published_target().is_some();
        all[index].place |= node.shows_place;
        let (own, is_lookup) = (all[index], node.rows == Rows::LooksUp);
        let placed_keys = node.is_keyed || (own.placed_keys && !node.scatters_keys);
        let state = node.is_keyed || (own.state && !node.is_move);
        waits[index] = Waits::of(node, own, loadings[index]);
        let takes_order = waits[index].sorts() || node.ordering == Ordering::ComparesKeys;
        let takes_changes = takes_order || is_lookup || node.uses_time;
        // The former keys of late events order them also behind an operator that retimes.
        let keeps_keys = !node.retimes || is_read(placed, index, LATE);
        let passes_order = own.order && keeps_keys && !node.in_arrival_order;
        let takes_frontier = waits[index] == Waits::ForFrontier || (own.frontier && !node.retimes);
        if matches!(node.rows, Rows::LooksUp | Rows::LooksUpVersions) {
            placed[index].node.time_to_live = time_to_live(placed, node.inputs[1].from.node);
        }
        for (input, source) in sources(placed, index) {
            let needs = &mut all[source];
            needs.placed_keys |= placed_keys && !placed[source].node.is_move;
            needs.state |= state;
            needs.order |= takes_order || passes_order;
            needs.frontier |= takes_frontier;
            needs.every_change |= takes_changes || own.every_change;
            // A lookup takes nothing from its table but the rows.
            if is_lookup && input == 1 {
                needs.rows = true;
                continue;
            }
            needs.time |= own.time;
            needs.stream_times |= own.time;
            needs.published_time |= own.published_time;
            needs.rows |= own.rows;
            needs.lookups |= own.lookups || is_lookup;
            needs.place |= own.place;
        }
    }
    (all, waits)
}

/// The [`Loading`] of each node.
pub(super) fn loadings(placed: &[Placed]) -> Vec<Loading> {
    let mut all: Vec<Loading> = Vec::new();
    for (index, Placed { node, .. }) in placed.iter().enumerate() {
        let sources = sources(placed, index);
        let inherited = sources.iter().map(|(_, source)| all[*source]).max();
        let is_loaded_first = node.reading().is_some_and(|it| it.topic.is_loaded_first);
        all.push(match inherited {
            Some(loading) => loading,
            None if !is_loaded_first => Loading::WithEvents,
            None if node.scatters_keys => Loading::FirstSorted,
            None => Loading::First,
        });
    }
    all
}
