//! Replica placement: prefers live, active brokers in different racks with the fewest replicas.
//!
//! Each replica goes to the best broker by these criteria, in order: it is up; its disk stays
//! below its brim; its rack has no replica of the partition; its disk stays within the limit of
//! balancing; it holds the fewest replicas. On a tie, the first replica goes to the broker with the
//! fewest preferred leaderships, and the others to those with the most. The chosen broker with the
//! fewest becomes the preferred leader. So replica and leader counts differ by at most one between
//! brokers, if all partitions have the same replication factor and neither racks, disks nor failed
//! brokers constrain the choice.

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::{BrokerId, CollectTree as _};

use super::balance::{Fit, Room};
use super::image::{BrokerState, ClusterImage};
use super::racks::Racks;

/// A broker that replicas can go to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct BrokerLoad {
    is_down: bool,
    is_in_maintenance: bool,
    replicas: usize,
    preferred_leaders: usize,
}

/// Gives brokers to new replicas, one partition after the other.
#[derive(Clone, Debug)]
pub(super) struct Placement {
    places: BTreeMap<BrokerId, BrokerLoad>,
    /// Of all brokers: one that gets nothing may still hold a replica.
    racks: Racks,
    room: Room,
}

impl Placement {
    /// Starts from the replicas in `image`. The brokers in `avoid` are down and are a last resort.
    pub(super) fn new(image: &ClusterImage, avoid: &BTreeSet<BrokerId>, room: Room) -> Self {
        let place = |broker: &super::Broker| BrokerLoad {
            is_down: avoid.contains(&broker.id),
            is_in_maintenance: image.is_in_maintenance(broker.id),
            replicas: image.tally.of(broker.id).coming,
            preferred_leaders: image.tally.of(broker.id).preferred_leaders,
        };
        let active = image.brokers().filter(|it| it.state == BrokerState::Active);
        Self {
            places: active
                .map(|broker| (broker.id, place(broker)))
                .collect_tree(),
            racks: image.racks(),
            room,
        }
    }

    /// From here on these brokers get nothing.
    pub(super) fn exclude(&mut self, brokers: &BTreeSet<BrokerId>) {
        self.places.retain(|id, _| !brokers.contains(id));
    }

    /// Brokers for a partition of `replicas` replicas, the preferred leader first. `replicas` is at
    /// most the number of brokers.
    pub(super) fn place(&mut self, replicas: usize) -> Vec<BrokerId> {
        let mut chosen: Vec<BrokerId> = Vec::new();
        let best = |chosen: &[BrokerId]| self.best(chosen, 0, &|_| true);
        while let Some(id) = best(&chosen).filter(|_| chosen.len() < replicas) {
            chosen.push(id);
        }
        let leader = chosen.iter().enumerate().min_by_key(|(_, id)| {
            let place = &self.places[*id];
            let is_over = self.room.fit(**id, 0) == Fit::Over;
            (place.is_down, is_over, place.preferred_leaders, **id)
        });
        if let Some((rank, _)) = leader {
            // The others keep their order, which also spreads leaders after a failover.
            chosen[..=rank].rotate_right(1);
        }
        for (rank, id) in chosen.iter().enumerate() {
            if let Some(place) = self.places.get_mut(id) {
                place.replicas += 1;
                place.preferred_leaders += usize::from(rank == 0);
            }
        }
        chosen
    }

    /// One more broker for a partition of so many bytes that is on those of `held`, as a follower.
    pub(super) fn extend(&mut self, held: &[BrokerId], bytes: u64) -> Option<BrokerId> {
        let id = self.best(held, bytes, &|_| true)?;
        Some(self.take(id, bytes))
    }

    /// The broker that takes over a replica from `old`, one of `held`, without going beyond its
    /// brim. With `may_wait`, one that is down goes before one that would crowd a rack.
    pub(super) fn succeed(
        &mut self,
        old: BrokerId,
        held: &[BrokerId],
        bytes: u64,
        may_wait: bool,
    ) -> Option<BrokerId> {
        let staying = Vec::from_iter(held.iter().copied().filter(|id| *id != old));
        let fits = |id| self.room.fit(id, bytes) != Fit::Over;
        let company = |id| self.racks.neighbours(id, &staying);
        let keeps_racks = |id| may_wait && fits(id) && company(id) <= company(old);
        // A move to a broker in maintenance waits if that stops, as it never counts as dead.
        let is_steady = |id| !self.places[&id].is_down && !self.places[&id].is_in_maintenance;
        let is_ideal = |id| is_steady(id) && fits(id) && company(id) <= company(old);
        let id = (self.best(&staying, bytes, &is_ideal))
            .or_else(|| self.best(&staying, bytes, &keeps_racks))
            .or_else(|| self.best(&staying, bytes, &fits))?;
        Some(self.take(id, bytes))
    }

    fn take(&mut self, id: BrokerId, bytes: u64) -> BrokerId {
        if let Some(place) = self.places.get_mut(&id) {
            place.replicas += 1;
        }
        self.room.take(id, bytes);
        id
    }

    /// The broker of `held` to drop first: one that is down or takes no replicas, then one whose
    /// rack holds several of the replicas, then one whose disk is too full, then the most loaded.
    /// On a tie, the last.
    pub(super) fn shrink(&mut self, held: &[BrokerId]) -> Option<BrokerId> {
        let ranked = held.iter().enumerate();
        let worst = ranked.max_by_key(|(rank, id)| match self.places.get(*id) {
            None => (true, 0, Fit::Easy, 0, *rank),
            // On a tie, keep the leader.
            Some(place) => (
                place.is_down,
                self.racks.neighbours(**id, held),
                self.room.fit(**id, 0),
                place.replicas.saturating_sub(usize::from(*rank == 0)),
                *rank,
            ),
        });
        let id = *worst?.1;
        if let Some(place) = self.places.get_mut(&id) {
            place.replicas = place.replicas.saturating_sub(1);
        }
        Some(id)
    }

    /// The best broker that `is_allowed`, beside those that were chosen for the same partition.
    fn best(
        &self,
        chosen: &[BrokerId],
        bytes: u64,
        is_allowed: &dyn Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let places = self.places.iter().map(|(id, place)| (*id, place));
        let candidates = places.filter(|(id, _)| !chosen.contains(id) && is_allowed(*id));
        let best = candidates.min_by_key(|(id, place)| {
            let leaders = if chosen.is_empty() {
                place.preferred_leaders
            } else {
                usize::MAX - place.preferred_leaders
            };
            let (others, fit) = (
                self.racks.neighbours(*id, chosen),
                self.room.fit(*id, bytes),
            );
            let is_unfit = (place.is_down, fit == Fit::Over);
            (is_unfit, others, fit, place.replicas, leaders, *id)
        });
        best.map(|(id, _)| id)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Brokers, numbered from 1, on these racks.
    fn placement(racks: &[Option<u8>], down: &BTreeSet<BrokerId>) -> Placement {
        let places = (1..).map(BrokerId).take(racks.len()).map(|id| {
            let place = BrokerLoad {
                is_down: down.contains(&id),
                ..BrokerLoad::default()
            };
            (id, place)
        });
        let names = Vec::from_iter(racks.iter().map(|rack| rack.map(|it| it.to_string())));
        let brokers = (1..).map(BrokerId).zip(&names);
        Placement {
            places: places.collect(),
            racks: Racks::new(brokers.map(|(id, name)| (id, name.as_deref(), true))),
            room: Room::default(),
        }
    }

    #[test]
    fn a_broker_in_maintenance_succeeds_only_if_no_other_can() {
        for (count, heir) in [(3, 3), (2, 2)] {
            let mut placement = placement(&vec![None; count], &BTreeSet::new());
            placement.places.remove(&BrokerId(1));
            placement
                .places
                .entry(BrokerId(2))
                .or_default()
                .is_in_maintenance = true;
            let found = placement.succeed(BrokerId(1), &[BrokerId(1)], 0, true);
            assert_eq!(found, Some(BrokerId(heir)));
        }
    }

    fn spread(placement: &Placement, count: impl Fn(&BrokerLoad) -> usize) -> usize {
        let counts = || placement.places.values().map(&count);
        counts().max().unwrap_or(0) - counts().min().unwrap_or(0)
    }

    /// Racks of these brokers; a broker without one is a rack of its own.
    fn racks_of(racks: &[Option<u8>], brokers: impl IntoIterator<Item = BrokerId>) -> usize {
        let rack = |id: BrokerId| match racks[id.0 as usize - 1] {
            Some(rack) => (Some(rack), None),
            None => (None, Some(id)),
        };
        brokers.into_iter().map(rack).collect::<BTreeSet<_>>().len()
    }

    proptest! {
        #[test]
        fn replicas_are_balanced(
            brokers in 1..10_usize,
            factors in proptest::collection::vec(1..5_usize, 1..80),
        ) {
            let mut placement = placement(&vec![None; brokers], &BTreeSet::new());
            for factor in factors {
                placement.place(factor.min(brokers));
                prop_assert!(spread(&placement, |place| place.replicas) <= 1);
            }
        }

        #[test]
        fn preferred_leaders_are_balanced(
            brokers in 1..10_usize,
            factor in 1..6_usize,
            partitions in 1..200_usize
        ) {
            let mut placement = placement(&vec![None; brokers], &BTreeSet::new());
            for _ in 0..partitions {
                placement.place(factor.min(brokers));
                prop_assert!(spread(&placement, |place| place.preferred_leaders) <= 1);
            }
        }

        #[test]
        fn no_rack_holds_two_replicas_where_another_holds_none(
            racks in proptest::collection::vec(proptest::option::of(0..4_u8), 1..10),
            factors in proptest::collection::vec(1..5_usize, 1..40),
        ) {
            let mut placement = placement(&racks, &BTreeSet::new());
            let all = racks_of(&racks, placement.places.keys().copied());
            for factor in factors {
                let factor = factor.min(racks.len());
                let chosen = placement.place(factor);
                prop_assert_eq!(chosen.iter().collect::<BTreeSet<_>>().len(), factor);
                prop_assert_eq!(racks_of(&racks, chosen), factor.min(all));
            }
        }

        #[test]
        fn brokers_that_are_down_take_what_the_others_cannot(
            racks in proptest::collection::vec(proptest::option::of(0..3_u8), 2..8),
            down in proptest::collection::btree_set(1..8_u32, 0..5),
            factor in 1..6_usize,
        ) {
            let down: BTreeSet<_> = down.into_iter().map(BrokerId).collect();
            let mut placement = placement(&racks, &down);
            let up = placement.places.values().filter(|place| !place.is_down).count();
            let chosen = placement.place(factor.min(racks.len()));
            let chosen_up = chosen.iter().filter(|id| !down.contains(id)).count();
            prop_assert_eq!(chosen_up, up.min(chosen.len()));
            prop_assert!(up == 0 || !down.contains(&chosen[0]), "a leader that is down");
        }
    }

    #[test]
    fn one_after_the_other_leads_where_all_hold_all() {
        let mut placement = placement(&[None; 3], &BTreeSet::new());
        let mut leaders = |_| placement.place(3)[0].0;
        let leaders: Vec<_> = (0..6).map(&mut leaders).collect();
        assert_eq!(leaders, [1, 2, 3, 1, 2, 3]);
    }
}
