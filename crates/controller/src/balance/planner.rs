//! The steps of a plan, on lists of brokers.
//!
//! No step puts more of a partition into one rack, unless it replaces a dead broker, and none fills
//! a disk beyond its limit, in whatever order the moves end: the room that one makes is left to the
//! next plan. Each lowers the first of these that it changes: replicas that share a rack, bytes
//! beyond the limits, differences in counts. So planning ends.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::BrokerId;

use super::disks::Usage;
use crate::racks::Racks;

/// A partition while it is planned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Placed {
    /// The preferred leader first.
    pub(super) brokers: Vec<BrokerId>,
    /// Of one replica.
    pub(super) bytes: u64,
    /// It counts towards the load of its brokers, and stays.
    pub(super) is_fixed: bool,
}

/// What is spread over brokers.
#[derive(Clone, Copy)]
pub(super) enum Load {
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

type Loads = BTreeMap<BrokerId, usize>;

pub(super) struct Planner {
    /// The brokers that take replicas.
    pub(super) brokers: BTreeSet<BrokerId>,
    pub(super) racks: Racks,
    pub(super) usage: Usage,
}

impl Planner {
    /// Gives each replica on a `dead` broker a place on another, if there is any. Those in
    /// maintenance come last: a move to one that stops would wait, as it never counts as dead.
    pub(super) fn replace_dead(
        &mut self,
        partitions: &mut [Placed],
        dead: &BTreeSet<BrokerId>,
        is_in_maintenance: impl Fn(BrokerId) -> bool,
    ) {
        let mut loads = count(partitions, &self.brokers, Load::Replicas);
        for partition in partitions.iter_mut().filter(|it| !it.is_fixed) {
            for rank in 0..partition.brokers.len() {
                if !dead.contains(&partition.brokers[rank]) {
                    continue;
                }
                let mut staying = partition.brokers.clone();
                staying.retain(|id| !dead.contains(id));
                let weight = |id: &BrokerId| {
                    (
                        is_in_maintenance(*id),
                        self.racks.neighbours(*id, &staying),
                        loads[id],
                    )
                };
                if let Some(to) = self.takers(partition).min_by_key(weight) {
                    self.hand(partition, rank, to, &mut loads);
                }
            }
        }
    }

    /// Gives each partition the number of replicas beside it, if it has fewer and all of them find
    /// a place. Returns whether any has grown.
    pub(super) fn fill_up(&mut self, partitions: &mut [Placed], wanted: &[usize]) -> bool {
        let mut loads = count(partitions, &self.brokers, Load::Replicas);
        let mut has_grown = false;
        for (partition, wanted) in partitions.iter_mut().zip(wanted) {
            let missing = wanted.saturating_sub(partition.brokers.len());
            if partition.is_fixed || missing == 0 || self.takers(partition).count() < missing {
                continue;
            }
            for _ in 0..missing {
                let on = &partition.brokers;
                let weight = |id: &BrokerId| (self.racks.neighbours(*id, on), loads[id]);
                let to = self.takers(partition).min_by_key(weight);
                let to = to.expect("the takers were counted");
                partition.brokers.push(to);
                self.usage.add(to, partition.bytes);
                loads.entry(to).and_modify(|count| *count += 1);
            }
            has_grown = true;
        }
        has_grown
    }

    /// Spreads each partition over the racks, relieves disks that are beyond their limits, and
    /// evens out the counts. Returns whether racks or disks called for a move.
    pub(super) fn balance(&mut self, partitions: &mut [Placed]) -> (bool, bool) {
        let (mut for_racks, mut for_disks) = (false, false);
        loop {
            let mut loads = count(partitions, &self.brokers, Load::Replicas);
            let mut has_spread = false;
            for partition in partitions.iter_mut().filter(|it| !it.is_fixed) {
                while self.spread_once(partition, &mut loads) {
                    has_spread = true;
                }
            }
            let has_relieved = self.relieve(partitions, &mut loads);
            (for_racks, for_disks) = (for_racks || has_spread, for_disks || has_relieved);
            if !(self.level_replicas(partitions) || has_spread || has_relieved) {
                break;
            }
        }
        let mut prefer = |partition: &mut Placed, from, to| {
            let on = &mut partition.brokers;
            let rank = on.iter().position(|id| *id == to).filter(|_| on[0] == from);
            rank.map(|rank| on[..=rank].rotate_right(1)).is_some()
        };
        while level(partitions, &self.brokers, Load::Leaders, &mut prefer) {}
        (for_racks, for_disks)
    }

    /// The brokers that have no replica of a partition, and room for one.
    fn takers(&self, partition: &Placed) -> impl Iterator<Item = BrokerId> {
        let takes = |id: &BrokerId| {
            !partition.brokers.contains(id) && self.usage.holds(*id, partition.bytes)
        };
        self.brokers.iter().copied().filter(takes)
    }

    fn hand(&mut self, partition: &mut Placed, rank: usize, to: BrokerId, loads: &mut Loads) {
        let from = std::mem::replace(&mut partition.brokers[rank], to);
        self.usage.shift(from, to, partition.bytes);
        shift(loads, from, to);
    }

    /// Moves one replica of a partition from its fullest rack to its emptiest, if that is better.
    fn spread_once(&mut self, partition: &mut Placed, loads: &mut Loads) -> bool {
        let (on, racks) = (&partition.brokers, &self.racks);
        let weight = |id: BrokerId| (racks.neighbours(id, on), loads[&id]);
        let ranks = (0..on.len()).filter(|rank| racks.neighbours(on[*rank], on) > 0);
        let Some(rank) = ranks.max_by_key(|rank| weight(on[*rank])) else {
            return false;
        };
        let takers = self.takers(partition);
        let better = takers.filter(|to| crowding(racks, on, on[rank], *to).is_lt());
        let Some(to) = better.min_by_key(|id| weight(*id)) else {
            return false;
        };
        self.hand(partition, rank, to, loads);
        true
    }

    /// Moves replicas off the disks that are beyond their limits, the largest first, to the
    /// emptiest that fit.
    fn relieve(&mut self, partitions: &mut [Placed], loads: &mut Loads) -> bool {
        if !self.brokers.iter().any(|id| self.usage.is_overfull(*id)) {
            return false;
        }
        let movable = partitions
            .iter_mut()
            .filter(|it| !it.is_fixed && it.bytes > 0);
        let mut largest_first = Vec::from_iter(movable);
        largest_first.sort_by_key(|partition| Reverse(partition.bytes));
        let mut has_changed = false;
        for partition in largest_first {
            for rank in 0..partition.brokers.len() {
                let from = partition.brokers[rank];
                if !self.usage.is_overfull(from) {
                    continue;
                }
                let fit = |to: &BrokerId| fits(&self.racks, &self.usage, partition, from, *to);
                let takers = self.brokers.iter().copied().filter(fit);
                if let Some(to) = takers.min_by_key(|id| self.usage.of(*id)) {
                    self.hand(partition, rank, to, loads);
                    has_changed = true;
                }
            }
        }
        has_changed
    }

    fn level_replicas(&mut self, partitions: &mut [Placed]) -> bool {
        let (racks, usage) = (&self.racks, &mut self.usage);
        level(
            partitions,
            &self.brokers,
            Load::Replicas,
            &mut |partition, from, to| {
                let rank = partition.brokers.iter().position(|id| *id == from);
                let Some(rank) = rank.filter(|_| fits(racks, usage, partition, from, to)) else {
                    return false;
                };
                partition.brokers[rank] = to;
                usage.shift(from, to, partition.bytes);
                true
            },
        )
    }
}

/// Whether a replica can go from one broker to another without harm to racks or disks.
fn fits(racks: &Racks, usage: &Usage, partition: &Placed, from: BrokerId, to: BrokerId) -> bool {
    !partition.brokers.contains(&to)
        && usage.holds_easily(to, partition.bytes)
        && crowding(racks, &partition.brokers, from, to).is_le()
}

pub(super) fn count(partitions: &[Placed], brokers: &BTreeSet<BrokerId>, load: Load) -> Loads {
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
fn crowding(racks: &Racks, on: &[BrokerId], from: BrokerId, to: BrokerId) -> Ordering {
    let then = racks.neighbours(to, on) - racks.neighbours(to, &[from]);
    then.cmp(&racks.neighbours(from, on))
}

/// Hands load from brokers to those with at least two less, where `hand_over` can. It tries each
/// partition once for each pair of brokers, and returns whether anything has changed.
fn level(
    partitions: &mut [Placed],
    brokers: &BTreeSet<BrokerId>,
    load: Load,
    hand_over: &mut dyn FnMut(&mut Placed, BrokerId, BrokerId) -> bool,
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
            places.any(|place| hand_over(&mut partitions[numbers[place]], from, *to))
        });
        match taker {
            Some(to) => shift(&mut loads, from, to),
            None => drop(held.remove(&from)),
        }
        has_changed |= taker.is_some();
    }
    has_changed
}
