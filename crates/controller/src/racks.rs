//! Which brokers fail together.

use std::collections::BTreeMap;

use highwater_proto::BrokerId;

use crate::image::{BrokerState, ClusterImage};

/// The racks of a cluster's brokers. A broker without one is a rack of its own.
#[derive(Clone, Debug, Default)]
pub struct Racks {
    /// Each broker's rack, as the lowest id in it.
    of: BTreeMap<BrokerId, BrokerId>,
    /// For each rack, how many of its brokers take replicas.
    sizes: BTreeMap<BrokerId, usize>,
}

impl Racks {
    /// From each broker's id, its rack, and whether it takes replicas.
    pub fn new<'a>(brokers: impl IntoIterator<Item = (BrokerId, Option<&'a str>, bool)>) -> Self {
        let (mut racks, mut named) = (Self::default(), BTreeMap::new());
        for (id, name, is_active) in brokers {
            let rack = name.map_or(id, |name| *named.entry(name).or_insert(id));
            racks.of.insert(id, rack);
            *racks.sizes.entry(rack).or_default() += usize::from(is_active);
        }
        racks
    }

    /// How many of `others` are in the rack of `broker`, which does not count itself.
    #[must_use]
    pub fn neighbours(&self, broker: BrokerId, others: &[BrokerId]) -> usize {
        let rack = |id: BrokerId| self.of.get(&id).copied().unwrap_or(id);
        let is_neighbour = |other: &&BrokerId| **other != broker && rack(**other) == rack(broker);
        others.iter().filter(is_neighbour).count()
    }

    /// Whether voters on these brokers keep their majority without any one rack.
    #[must_use]
    pub fn survives_any_loss(&self, voters: &[BrokerId]) -> bool {
        let fits = |voter: &BrokerId| self.neighbours(*voter, voters) < spare(voters.len());
        voters.iter().all(fits)
    }

    /// Whether these voters lose their majority with one rack, although others would not.
    #[must_use]
    pub fn is_exposed(&self, voters: &[BrokerId]) -> bool {
        let room = |size: &usize| spare(voters.len()).min(*size);
        !self.survives_any_loss(voters)
            && self.sizes.values().map(room).sum::<usize>() >= voters.len()
    }

    /// Whether two brokers share a rack.
    #[must_use]
    pub fn are_shared(&self) -> bool {
        self.sizes.len() < self.of.len()
    }
}

/// How many of so many voters a majority can do without.
fn spare(voters: usize) -> usize {
    voters.saturating_sub(1) / 2
}

impl ClusterImage {
    /// The racks of its brokers.
    pub fn racks(&self) -> Racks {
        Racks::new(self.brokers().map(|broker| {
            let is_active = broker.state == BrokerState::Active;
            (broker.id, broker.rack.as_deref(), is_active)
        }))
    }
}

#[cfg(test)]
impl Racks {
    /// Brokers 1, 2 and so on, each in the rack that its letter names.
    pub(crate) fn lettered(letters: &str) -> Self {
        let names = (0..letters.len()).map(|at| letters.get(at..=at));
        Self::new(
            (1..)
                .zip(names)
                .map(|(id, name)| (BrokerId(id), name, true)),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_exposed_only_where_the_racks_allow_better() {
        for (racks, voters, survives, is_exposed) in [
            ("aabbc", &[1, 3, 5][..], true, false),
            ("aabbc", &[1, 2, 5], false, true),
            ("aabbc", &[1, 2, 3, 4, 5], true, false),
            ("aabb", &[1, 2, 3], false, false),
            ("aaabcc", &[1, 2, 3, 4, 5], false, true),
            ("aaabc", &[1, 2, 3, 4, 5], false, false),
            ("abc", &[1], false, false),
            ("abc", &[1, 2], false, false),
        ] {
            let voters = Vec::from_iter(voters.iter().copied().map(BrokerId));
            let known = Racks::lettered(racks);
            let found = (known.survives_any_loss(&voters), known.is_exposed(&voters));
            assert_eq!(found, (survives, is_exposed), "{racks} {voters:?}");
        }
    }
}
