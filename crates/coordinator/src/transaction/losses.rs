//! The recoveries that may have lost a part of an open transaction.
//!
//! Each has a number, and a later one a higher. A transaction stores the highest that it is known
//! not to be hit by. So a coordinator that hears of a recovery late still knows which transactions
//! are older, without a clock.

use std::collections::BTreeMap;

use highwater_proto::TopicIdPartition;

use super::{Participants, Transaction};
use crate::coordinator_of;

/// The number of the last such recovery of each partition and coordinator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    partitions: BTreeMap<TopicIdPartition, u64>,
    coordinators: Vec<u64>,
    latest: u64,
}

impl Losses {
    /// From the partitions that had one, and from all coordinators in index order, with 0 for none.
    pub fn new(partitions: BTreeMap<TopicIdPartition, u64>, coordinators: Vec<u64>) -> Self {
        let latest = partitions.values().chain(&coordinators).max();
        Self {
            latest: latest.copied().unwrap_or_default(),
            partitions,
            coordinators,
        }
    }

    /// The highest number; 0 if there was none.
    pub fn latest(&self) -> u64 {
        self.latest
    }

    /// The number up to which none has hit a transaction; `None` if one has.
    pub(crate) fn spared_until(&self, transaction: &Transaction) -> Option<u64> {
        let known = transaction.known_loss;
        if self.latest <= known {
            return Some(known);
        }
        let Participants { partitions, groups } = &transaction.participants;
        let of_partitions = partitions.iter().map(|it| self.partitions.get(it));
        let of_groups = groups.iter().map(|group| {
            let index = coordinator_of(group, self.coordinators.len());
            self.coordinators.get(index.0 as usize)
        });
        let mut losses = of_partitions.chain(of_groups).flatten();
        losses.all(|loss| *loss <= known).then_some(self.latest)
    }
}
