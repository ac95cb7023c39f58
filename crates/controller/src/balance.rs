//! Plans the moves that spread replicas over racks, and then replicas and preferred leaders evenly
//! over brokers. Pure.
//!
//! Replicas always leave the broker that has the most for the one that has the fewest and fits, so
//! few of them move. No step puts more of a partition into one rack. Coordinators are spread among
//! themselves, because they would be lost in the count of all partitions.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::BrokerId;

use crate::command::PartitionMove;
use crate::image::{BrokerState, ClusterImage, Topic};
use crate::racks::Racks;

/// A partition while it is planned.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Placed {
    /// The preferred leader first.
    brokers: Vec<BrokerId>,
    /// It counts towards the load of its brokers, and stays.
    is_fixed: bool,
}

/// What is spread over brokers.
#[derive(Clone, Copy)]
enum Load {
    Replicas,
    Leaders,
}

impl Load {
    fn of(self, partition: &Placed) -> &[BrokerId] {
        match self {
            Self::Replicas => &partition.brokers,
            Self::Leaders => &partition.brokers[..partition.brokers.len().min(1)],
        }
    }
}

impl ClusterImage {
    /// The moves that balance the cluster; none if it is balanced. Those that copy records come
    /// first. Partitions that are being changed count where they will be.
    pub fn balancing_moves(&self) -> Vec<PartitionMove> {
        let active = self.brokers().filter(|it| it.state == BrokerState::Active);
        let brokers = active.map(|broker| broker.id).collect();
        let (coordinators, others): (Vec<_>, Vec<_>) = (self.topics())
            .map(AsRef::as_ref)
            .partition(|topic| topic.is_internal());
        let racks = self.racks();
        let mut moves = plan_topics(&coordinators, &brokers, &racks);
        moves.extend(plan_topics(&others, &brokers, &racks));
        moves.sort_by_key(|(copies, _)| !copies);
        moves.into_iter().map(|(_, planned)| planned).collect()
    }
}

/// Each move, and whether it copies records.
fn plan_topics(
    topics: &[&Topic],
    brokers: &BTreeSet<BrokerId>,
    racks: &Racks,
) -> Vec<(bool, PartitionMove)> {
    let mut partitions = Vec::new();
    for topic in topics {
        partitions.extend(topic.numbered().map(|(index, it)| (*topic, index, it)));
    }
    // Moves take from the front. In this order each topic gives in proportion to its size.
    partitions.sort_by_cached_key(|(topic, index, _)| {
        ((2 * u64::from(index.0) + 1) << 20) / topic.partitions.len() as u64
    });
    let placed = partitions.iter().map(|(topic, _, partition)| {
        let on = Vec::from_iter(partition.coming().iter().map(|replica| replica.broker));
        let is_whole = partition.lost.is_empty()
            && on.len() == topic.replication_factor as usize
            && on.iter().all(|id| brokers.contains(id));
        Placed {
            is_fixed: partition.is_changing() || !is_whole,
            brokers: on,
        }
    });
    let before = Vec::from_iter(placed);
    let after = plan(before.clone(), brokers, racks);
    let all = partitions.into_iter().zip(before.into_iter().zip(after));
    let changed = all.filter(|(_, (before, after))| before != after);
    let moves = changed.map(|((topic, partition, _), (before, after))| {
        let copies = after.brokers.iter().any(|id| !before.brokers.contains(id));
        let planned = PartitionMove {
            topic: topic.name.clone(),
            topic_id: Some(topic.id),
            partition,
            brokers: after.brokers,
        };
        (copies, planned)
    });
    moves.collect()
}

fn plan(mut partitions: Vec<Placed>, brokers: &BTreeSet<BrokerId>, racks: &Racks) -> Vec<Placed> {
    let mut loads = count(&partitions, brokers, Load::Replicas);
    for partition in partitions.iter_mut().filter(|it| !it.is_fixed) {
        while spread_once(&mut partition.brokers, &mut loads, racks) {}
    }
    let replace = |on: &mut [BrokerId], from, to| {
        let fits = on.contains(&from) && !on.contains(&to) && crowding(racks, on, from, to).is_le();
        let place = on.iter_mut().find(|id| fits && **id == from);
        place.map(|place| *place = to).is_some()
    };
    while level(&mut partitions, brokers, Load::Replicas, replace) {}
    let prefer = |on: &mut [BrokerId], from, to| {
        let rank = on.iter().position(|id| *id == to).filter(|_| on[0] == from);
        rank.map(|rank| on[..=rank].rotate_right(1)).is_some()
    };
    while level(&mut partitions, brokers, Load::Leaders, prefer) {}
    partitions
}

type Loads = BTreeMap<BrokerId, usize>;

fn count(partitions: &[Placed], brokers: &BTreeSet<BrokerId>, load: Load) -> Loads {
    let mut loads = Loads::from_iter(brokers.iter().map(|id| (*id, 0)));
    for id in partitions.iter().flat_map(|partition| load.of(partition)) {
        loads.entry(*id).and_modify(|count| *count += 1);
    }
    loads
}

fn shift(loads: &mut Loads, from: BrokerId, to: BrokerId) {
    loads.entry(from).and_modify(|count| *count -= 1);
    loads.entry(to).and_modify(|count| *count += 1);
}

/// Compares how many other replicas share a rack with one on `to`, and with the one on `from` that
/// it replaces.
fn crowding(racks: &Racks, on: &[BrokerId], from: BrokerId, to: BrokerId) -> std::cmp::Ordering {
    let then = racks.neighbours(to, on) - racks.neighbours(to, &[from]);
    then.cmp(&racks.neighbours(from, on))
}

/// Moves one replica of a partition from its fullest rack to its emptiest, if that is better.
fn spread_once(on: &mut [BrokerId], loads: &mut Loads, racks: &Racks) -> bool {
    let weight = |id: BrokerId| (racks.neighbours(id, on), loads[&id]);
    let ranks = (0..on.len()).filter(|rank| racks.neighbours(on[*rank], on) > 0);
    let Some(rank) = ranks.max_by_key(|rank| weight(on[*rank])) else {
        return false;
    };
    let others = loads.keys().copied().filter(|id| !on.contains(id));
    let better = others.filter(|to| crowding(racks, on, on[rank], *to).is_lt());
    let Some(to) = better.min_by_key(|id| weight(*id)) else {
        return false;
    };
    shift(loads, on[rank], to);
    on[rank] = to;
    true
}

/// Hands load from brokers to those with at least two less, where `hand_over` can. It tries each
/// partition once for each pair of brokers, and returns whether anything has changed.
fn level(
    partitions: &mut [Placed],
    brokers: &BTreeSet<BrokerId>,
    load: Load,
    hand_over: impl Fn(&mut [BrokerId], BrokerId, BrokerId) -> bool,
) -> bool {
    let mut loads = count(partitions, brokers, load);
    let mut held = BTreeMap::<BrokerId, Vec<usize>>::new();
    for (number, partition) in partitions.iter().enumerate().filter(|(_, it)| !it.is_fixed) {
        for id in load.of(partition) {
            held.entry(*id).or_default().push(number);
        }
    }
    let mut untried = BTreeMap::new();
    let mut has_changed = false;
    while let Some((&from, numbers)) = held.iter().max_by_key(|(id, _)| loads[id]) {
        let lighter = brokers.iter().filter(|to| loads[to] + 2 <= loads[&from]);
        let mut lighter = Vec::from_iter(lighter.copied());
        lighter.sort_by_key(|to| loads[to]);
        let taker = lighter.into_iter().find(|to| {
            let places = untried.entry((from, *to)).or_insert(0..numbers.len());
            places.any(|place| hand_over(&mut partitions[numbers[place]].brokers, from, *to))
        });
        match taker {
            Some(to) => shift(&mut loads, from, to),
            None => drop(held.remove(&from)),
        }
        has_changed |= taker.is_some();
    }
    has_changed
}
