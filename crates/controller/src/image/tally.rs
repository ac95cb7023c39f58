//! Counts over all partitions, which each change keeps true. With them, no frequent question has to
//! visit every partition.

use std::collections::BTreeMap;

use highwater_proto::BrokerId;

use crate::partition::Partition;

/// What one broker has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holding {
    /// Its replicas, with those that are being added and removed.
    pub(crate) replicas: usize,
    /// Its replicas of partitions that are not being changed.
    pub(crate) at_rest: usize,
    /// Its replicas once all moves are over.
    pub(crate) coming: usize,
    /// Of those, the preferred leaders.
    pub(crate) preferred_leaders: usize,
}

/// See the module's documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) partitions: usize,
    /// Partitions with a lost replica that are not being changed.
    pub(crate) awaiting_rebuild: usize,
    /// Only brokers that have something.
    holdings: BTreeMap<BrokerId, Holding>,
}

impl Tally {
    pub(crate) fn of(&self, broker: BrokerId) -> Holding {
        self.holdings.get(&broker).copied().unwrap_or_default()
    }

    pub(super) fn add<'a>(&mut self, partitions: impl IntoIterator<Item = &'a Partition>) {
        for partition in partitions {
            self.count(partition, |count| *count += 1);
        }
    }

    pub(super) fn subtract<'a>(&mut self, partitions: impl IntoIterator<Item = &'a Partition>) {
        for partition in partitions {
            self.count(partition, |count| *count -= 1);
        }
        self.holdings.retain(|_, holding| holding.replicas > 0);
    }

    fn count(&mut self, partition: &Partition, step: impl Fn(&mut usize)) {
        let is_at_rest = !partition.is_changing();
        step(&mut self.partitions);
        if is_at_rest && !partition.lost.is_empty() {
            step(&mut self.awaiting_rebuild);
        }
        let coming = partition.coming();
        for replica in partition.everybody() {
            let holding = self.holdings.entry(replica.broker).or_default();
            step(&mut holding.replicas);
            if is_at_rest {
                step(&mut holding.at_rest);
            }
            if coming.contains(replica) {
                step(&mut holding.coming);
            }
            if coming.first() == Some(replica) {
                step(&mut holding.preferred_leaders);
            }
        }
    }
}
