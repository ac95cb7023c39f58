//! Decides which operators take their input in order, and which input topics depend on each other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_streams_plan::LATEST;

use super::Node;
use super::needs::{Loading, Needs, sources};
use super::planner::Placed;
use crate::time::{Neighbours, Position};
use crate::topic::Clock;

/// How the results of an operator depend on the order of its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ordering {
    /// They do not.
    Ignores,
    /// Its last rows do not, but the changes on the way to them do. A count is an example.
    IfExact,
    /// Like `IfExact`, and it reads the order keys itself, or lets the program see each change.
    ComparesKeys,
    /// They do, and they should come quickly.
    AtFrontier,
    /// They do, and they wait for the watermark anyway.
    AtWatermark,
    /// It takes events by their event times.
    ByEventTime,
}

/// What an event waits for in the sorter before an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waits {
    /// The order does not matter.
    ForNothing,
    /// The order matters, but the program has chosen that of arrival.
    InArrivalOrder,
    /// The frontier must pass its order key.
    ForFrontier,
    /// The watermark must pass its own watermark.
    ForWatermark,
    /// The watermark must pass its event time.
    ForEventTime,
}

impl Waits {
    pub(super) fn of(node: &Node, needs: Needs, loading: Loading) -> Self {
        let waits = match node.ordering {
            Ordering::ByEventTime => return Self::ForEventTime,
            Ordering::AtWatermark => Self::ForWatermark,
            Ordering::AtFrontier => Self::ForFrontier,
            Ordering::IfExact | Ordering::ComparesKeys if node.is_keyed && needs.is_exact() => {
                Self::ForFrontier
            }
            _ => return Self::ForNothing,
        };
        if node.in_arrival_order || loading == Loading::First {
            return Self::InArrivalOrder;
        }
        waits
    }

    pub(crate) fn sorts(self) -> bool {
        !matches!(self, Self::ForNothing | Self::InArrivalOrder)
    }
}

/// Finds the operators for which the last event of a key wins, although the events of that key can
/// overtake each other on their way: `latest`, and whatever takes a table whose keys are spread
/// over partitions or topics.
pub(super) fn sort_scattered_input(placed: &mut [Placed]) {
    // For each node: whether a key's events can overtake each other, and whether they are the
    // changes of such a table.
    let mut is_unordered: Vec<bool> = Vec::new();
    let mut is_scattered_table: Vec<bool> = Vec::new();
    let mut is_table: Vec<bool> = Vec::new();
    for index in 0..placed.len() {
        let inputs = sources(placed, index);
        let any = |flags: &[bool]| inputs.iter().any(|(_, source)| flags[*source]);
        let node = &mut placed[index].node;
        if node.kind == LATEST && any(&is_unordered) {
            node.ordering = Ordering::ComparesKeys;
        }
        if node.ordering == Ordering::IfExact && any(&is_scattered_table) {
            node.ordering = Ordering::AtFrontier;
        }
        let merges = inputs.len() > 1;
        let unordered = match (node.reading(), node.ordering) {
            (Some(reading), _) => reading.moved_format.is_some(),
            (None, Ordering::Ignores) => !node.retimes && (merges || any(&is_unordered)),
            (None, ordering) => ordering == Ordering::IfExact,
        };
        let own_table = node.reading().is_some_and(|it| it.is_table) && inputs.is_empty();
        let passes_table = !node.is_keyed && node.ordering == Ordering::Ignores && any(&is_table);
        let scattered = (own_table && node.scatters_keys)
            || (passes_table && (merges || any(&is_scattered_table)));
        is_unordered.push(unordered);
        is_scattered_table.push(scattered);
        is_table.push(own_table || passes_table);
    }
}

/// For each node, the disorder of its input and that of its results.
pub(super) fn disorders(placed: &[Placed]) -> Vec<(Duration, Duration)> {
    let mut all: Vec<(Duration, Duration)> = Vec::new();
    for (index, Placed { node, .. }) in placed.iter().enumerate() {
        let timed_inputs = sources(placed, index)
            .into_iter()
            .filter(|(input, _)| !node.ignores_time_of(*input));
        let of_inputs = timed_inputs.map(|(_, source)| all[source].1).max();
        let of_topic = node
            .reading()
            .filter(|reading| reading.topic.clock != Clock::Processing)
            .map(|reading| reading.topic.time.disorder);
        let disorder = of_inputs.or(of_topic).unwrap_or_default();
        if node.retimes {
            all.push((disorder, Duration::ZERO));
        } else {
            all.push((disorder, disorder.saturating_add(node.grace)));
        }
    }
    all
}

/// For each source of an input topic, its place among them. Tables go first, so that an event finds
/// the rows of its own time.
pub(super) fn ranks(placed: &[Placed], needs: &[Needs]) -> Vec<u16> {
    let mut topics = BTreeMap::new();
    for (index, Placed { node, .. }) in placed.iter().enumerate() {
        if let Some(reading) = node.reading().filter(|it| it.moved_format.is_none()) {
            let feeds_tables = reading.is_table || (needs[index].rows && !needs[index].lookups);
            topics.insert((!feeds_tables, &reading.topic.name), index);
        }
    }
    let mut ranks = vec![Position::FIRST_TOPIC; placed.len()];
    for (rank, index) in (Position::FIRST_TOPIC..Position::RESULT).zip(topics.into_values()) {
        ranks[index] = rank;
    }
    ranks
}

/// The sources of input topics that a node's events stem from.
#[derive(Clone, Default)]
struct Ancestors {
    all: BTreeSet<usize>,
    /// Those that its frontier depends on.
    of_frontier: BTreeSet<usize>,
    /// Those that its watermark depends on.
    of_watermark: BTreeSet<usize>,
}

/// For each source of an input topic, the groups of topics that it meets at an operator.
pub(super) fn neighbours(
    placed: &[Placed],
    waits: &[Waits],
    loadings: &[Loading],
) -> Vec<Neighbours> {
    let mut groups = Groups {
        numbers: BTreeMap::new(),
        neighbours: vec![Neighbours::default(); placed.len()],
    };
    let is_stream = |source: &usize| {
        placed[*source]
            .node
            .reading()
            .is_some_and(|it| !it.is_table)
    };
    let mut ancestors: Vec<Ancestors> = Vec::new();
    for (index, Placed { node, .. }) in placed.iter().enumerate() {
        let inputs = sources(placed, index);
        let mut own = Ancestors::default();
        if inputs.is_empty() {
            own.of_watermark.insert(index);
            if !loadings[index].goes_first() {
                own.all.insert(index);
                own.of_frontier.insert(index);
            }
        }
        for (input, source) in inputs {
            own.all.extend(&ancestors[source].all);
            own.of_frontier.extend(&ancestors[source].of_frontier);
            if !node.ignores_time_of(input) {
                own.of_watermark.extend(&ancestors[source].of_watermark);
            }
        }
        let is_published = node.published_target().is_some();
        if is_published || waits[index] == Waits::ForFrontier {
            groups.add(&own.all, &own.of_frontier, |it| &mut it.for_frontier);
        }
        if is_published || node.uses_time {
            // A table can hold time back, but cannot move it beyond the streams that it meets.
            let mut leaders = own.of_watermark.clone();
            if leaders.iter().any(is_stream) {
                leaders.retain(is_stream);
            }
            groups.add(&leaders, &own.of_watermark, |it| &mut it.for_watermark);
        }
        if node.retimes {
            own.of_frontier.clear();
        }
        ancestors.push(own);
    }
    groups.neighbours
}

struct Groups {
    numbers: BTreeMap<BTreeSet<usize>, usize>,
    /// By node.
    neighbours: Vec<Neighbours>,
}

impl Groups {
    /// Lets each of `followers` follow the group of `members`, with the bound that `list` selects.
    fn add(
        &mut self,
        members: &BTreeSet<usize>,
        followers: &BTreeSet<usize>,
        list: fn(&mut Neighbours) -> &mut Vec<usize>,
    ) {
        let next = self.numbers.len();
        let number = *self.numbers.entry(members.clone()).or_insert(next);
        if number == next {
            for member in members {
                self.neighbours[*member].member_of.push(number);
            }
        }
        for follower in followers {
            let groups = list(&mut self.neighbours[*follower]);
            if !groups.contains(&number) {
                groups.push(number);
            }
        }
    }
}
