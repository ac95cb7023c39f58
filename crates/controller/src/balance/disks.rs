//! How much each broker's disk holds and may hold.

use std::collections::{BTreeMap, HashMap};

use highwater_consensus::GroupId;
use highwater_proto::BrokerId;

/// What the brokers report of their disks. One that reports nothing has room for anything.
#[derive(Clone, Debug, Default)]
pub struct Disks {
    /// The bytes of logs that each broker should hold at most.
    pub(super) limits: BTreeMap<BrokerId, u64>,
    /// The bytes of each partition's largest replica.
    sizes: HashMap<GroupId, u64>,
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
        self.limits.insert(broker, limit);
    }

    pub(super) fn size_of(&self, group: GroupId) -> u64 {
        self.sizes.get(&group).copied().unwrap_or(0)
    }
}

/// The bytes on each broker while moves are planned.
#[derive(Clone, Debug, Default)]
pub(super) struct Usage {
    limits: BTreeMap<BrokerId, u64>,
    used: BTreeMap<BrokerId, u64>,
}

impl Usage {
    pub(super) fn within(limits: BTreeMap<BrokerId, u64>) -> Self {
        Self {
            limits,
            used: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, broker: BrokerId, bytes: u64) {
        let used = self.used.entry(broker).or_default();
        *used = used.saturating_add(bytes);
    }

    pub(super) fn shift(&mut self, from: BrokerId, to: BrokerId, bytes: u64) {
        self.used.insert(from, self.of(from).saturating_sub(bytes));
        self.add(to, bytes);
    }

    pub(super) fn of(&self, broker: BrokerId) -> u64 {
        self.used.get(&broker).copied().unwrap_or(0)
    }

    /// Whether a broker stays within its limit with so many more bytes.
    pub(super) fn holds(&self, broker: BrokerId, bytes: u64) -> bool {
        let limit = self.limits.get(&broker);
        limit.is_none_or(|limit| self.of(broker).saturating_add(bytes) <= *limit)
    }

    /// The same with an eighth of the limit to spare, so that a replica which grows a little does
    /// not have to move on.
    pub(super) fn holds_easily(&self, broker: BrokerId, bytes: u64) -> bool {
        let margin = self.limits.get(&broker).map_or(0, |limit| limit / 8);
        self.holds(broker, bytes.saturating_add(margin))
    }
}
