//! Which brokers' disks are too full for records.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use highwater_proto::{BrokerId, CollectTree as _};

use super::Peers;

impl Peers {
    /// Announces whether this broker's disk is full, and whether it was a moment ago. In both cases
    /// peers transfer no leadership to it.
    pub fn set_full(&self, is_full: bool, was_full: bool) {
        self.shared.is_full.store(is_full, Ordering::Relaxed);
        self.shared.was_full.store(was_full, Ordering::Relaxed);
    }

    /// Whether a broker's disk is full. For a peer, this is its last report.
    pub fn is_full(&self, broker: BrokerId) -> bool {
        if broker == self.me().broker {
            self.shared.is_full.load(Ordering::Relaxed)
        } else {
            self.shared.liveness().is_full(broker)
        }
    }

    /// Whether this broker's disk is full, or was a moment ago.
    pub fn was_full(&self) -> bool {
        self.shared.was_full.load(Ordering::Relaxed)
    }

    /// The peers that are up and have full disks. It takes no lock while there are none.
    pub fn full(&self) -> BTreeSet<BrokerId> {
        if !self.shared.is_peer_full.load(Ordering::Relaxed) {
            return BTreeSet::new();
        }
        self.shared.liveness().full().collect_tree()
    }
}
