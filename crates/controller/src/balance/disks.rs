//! How much each broker's disk holds and may hold.

use std::collections::{BTreeMap, BTreeSet};

use highwater_consensus::GroupId;
use highwater_proto::BrokerId;

use crate::image::ClusterImage;
use crate::partition::Partition;

/// What the brokers report of their disks. One that reports nothing has room for anything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disks {
    /// The bytes of logs that each broker should hold at most.
    pub(super) limits: BTreeMap<BrokerId, u64>,
    /// The bytes that it may hold for the sake of racks: halfway from its limit to a full disk.
    brims: BTreeMap<BrokerId, u64>,
    /// The bytes that it holds.
    used: BTreeMap<BrokerId, u64>,
    /// The bytes of each partition's largest replica.
    sizes: BTreeMap<GroupId, u64>,
    /// The brokers that find no bucket.
    pub without_bucket: BTreeSet<BrokerId>,
}

impl Disks {
    /// Adds a broker with its logs and their bytes. Logs should take at most `percent` of the space
    /// that is there for them, which is what they take and what is free.
    pub fn add(
        &mut self,
        broker: BrokerId,
        free_bytes: u64,
        logs: impl IntoIterator<Item = (GroupId, u64)>,
        percent: u32,
    ) {
        let mut space = free_bytes;
        for (group, bytes) in logs {
            space = space.saturating_add(bytes);
            let size = self.sizes.entry(group).or_default();
            *size = bytes.max(*size);
        }
        let limit = (space / 100).saturating_mul(percent.into());
        self.used.insert(broker, space - free_bytes);
        self.limits.insert(broker, limit);
        self.brims.insert(broker, limit.midpoint(space));
    }

    pub(crate) fn size_of(&self, group: GroupId) -> u64 {
        self.sizes.get(&group).copied().unwrap_or(0)
    }
}

/// How well a replica fits on a disk, the better first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fit {
    Easy,
    /// It takes the disk beyond the limit of balancing.
    Tight,
    /// It takes the disk beyond its brim.
    Over,
}

/// What is left on each disk while replicas are placed. By default, each has room for anything.
#[derive(Clone, Debug, Default)]
pub(crate) struct Room {
    within_limits: Usage,
    within_brims: Usage,
}

impl Room {
    /// With every replica at the size that it will have. It visits every partition.
    pub(crate) fn counted(image: &ClusterImage, disks: &Disks) -> Self {
        let mut usage = Usage::default();
        for partition in image.topics().flat_map(|topic| &topic.partitions) {
            usage.count(partition, disks.size_of(partition.group));
        }
        Self::of(&usage, disks)
    }

    /// With what the brokers hold, and all of each replica that is on its way to them. It visits
    /// only the moves.
    pub(crate) fn reported(image: &ClusterImage, disks: &Disks) -> Self {
        let mut usage = Usage {
            used: disks.used.clone(),
            ..Usage::default()
        };
        for (.., partition) in image.reassigned() {
            for new in partition.adding() {
                usage.add(new.broker, disks.size_of(partition.group));
            }
        }
        Self::of(&usage, disks)
    }

    fn of(usage: &Usage, disks: &Disks) -> Self {
        let within = |limits: &BTreeMap<_, _>| Usage {
            limits: limits.clone(),
            ..usage.clone()
        };
        Self {
            within_limits: within(&disks.limits),
            within_brims: within(&disks.brims),
        }
    }

    pub(crate) fn fit(&self, broker: BrokerId, bytes: u64) -> Fit {
        if self.within_limits.holds(broker, bytes) {
            Fit::Easy
        } else if self.within_brims.holds(broker, bytes) {
            Fit::Tight
        } else {
            Fit::Over
        }
    }

    pub(crate) fn take(&mut self, broker: BrokerId, bytes: u64) {
        self.within_limits.add(broker, bytes);
        self.within_brims.add(broker, bytes);
    }
}

/// The bytes on each broker while moves are planned.
#[derive(Clone, Debug, Default)]
pub(super) struct Usage {
    limits: BTreeMap<BrokerId, u64>,
    /// Once all moves are over.
    used: BTreeMap<BrokerId, u64>,
    /// Of replicas that go away. They make no room yet, because moves end in any order.
    leaving: BTreeMap<BrokerId, u64>,
}

impl Usage {
    pub(super) fn within(limits: BTreeMap<BrokerId, u64>) -> Self {
        Self {
            limits,
            ..Self::default()
        }
    }

    /// Counts a partition whose replicas have so many bytes each.
    pub(super) fn count(&mut self, partition: &Partition, bytes: u64) {
        for replica in partition.everybody() {
            match partition.coming().contains(replica) {
                true => self.add(replica.broker, bytes),
                false => raise(&mut self.leaving, replica.broker, bytes),
            }
        }
    }

    pub(super) fn add(&mut self, broker: BrokerId, bytes: u64) {
        raise(&mut self.used, broker, bytes);
    }

    pub(super) fn shift(&mut self, from: BrokerId, to: BrokerId, bytes: u64) {
        self.used.insert(from, self.of(from).saturating_sub(bytes));
        raise(&mut self.leaving, from, bytes);
        self.add(to, bytes);
    }

    pub(super) fn of(&self, broker: BrokerId) -> u64 {
        self.used.get(&broker).copied().unwrap_or(0)
    }

    /// Whether a broker is beyond its limit once all moves are over.
    pub(super) fn is_overfull(&self, broker: BrokerId) -> bool {
        let limit = self.limits.get(&broker);
        limit.is_some_and(|limit| self.of(broker) > *limit)
    }

    /// Whether a broker stays within its limit at all times if it takes a replica of so many bytes.
    pub(super) fn holds(&self, broker: BrokerId, bytes: u64) -> bool {
        let leaving = self.leaving.get(&broker).copied().unwrap_or(0);
        let most = self.of(broker).saturating_add(leaving);
        // Even an empty log needs some room.
        let most = most.saturating_add(bytes.max(1));
        self.limits.get(&broker).is_none_or(|limit| most <= *limit)
    }

    /// The same with an eighth of the limit to spare, so that a replica which grows a little does
    /// not have to move on.
    pub(super) fn holds_easily(&self, broker: BrokerId, bytes: u64) -> bool {
        let margin = self.limits.get(&broker).map_or(0, |limit| limit / 8);
        self.holds(broker, bytes.saturating_add(margin))
    }
}

fn raise(sums: &mut BTreeMap<BrokerId, u64>, broker: BrokerId, bytes: u64) {
    let sum = sums.entry(broker).or_default();
    *sum = sum.saturating_add(bytes);
}
