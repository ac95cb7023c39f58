//! Which brokers are missing, and for how long.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_config::Balancing;
use highwater_controller::{AWAY_AFTER, Absence};
use highwater_proto::BrokerId;

use super::ControllerClient;

impl ControllerClient {
    /// Whether the cluster moves replicas unasked, by this broker's configuration.
    pub fn is_balancing(&self) -> bool {
        match self.config().cluster.balancing {
            Balancing::Auto => self.cluster.image().was_founded_balancing(),
            set => set == Balancing::On,
        }
    }

    /// The brokers that are down, and those that are to be replaced.
    pub fn absence(&self) -> Absence {
        let (down, image) = (self.brokers_down(), self.cluster.image());
        let patience = Duration::from_millis(self.config().cluster.replace_dead_after_ms);
        let replaces = self.is_balancing() && !patience.is_zero();
        let is_dead = |id: &BrokerId| {
            let mut useless_for = self.peers.crash_loop(*id);
            if down.contains(id) {
                useless_for = useless_for.max(self.peers.outage(*id));
            }
            replaces && useless_for >= patience && !image.is_in_maintenance(*id)
        };
        let dead = image.brokers().map(|it| it.id).filter(is_dead).collect();
        Absence { down, dead }
    }

    /// Brokers that are down as far as this one knows.
    pub(super) fn brokers_down(&self) -> BTreeSet<BrokerId> {
        let up = self.peers.liveness();
        let up = up.borrow();
        let image = self.cluster.image();
        let is_down = |id: &BrokerId| *id != self.peers.me().broker && !up.contains(id);
        image
            .brokers()
            .map(|broker| broker.id)
            .filter(is_down)
            .collect()
    }

    /// Brokers that have been silent or stalled for too long to be merely slow.
    pub fn brokers_away(&self) -> BTreeSet<BrokerId> {
        let image = self.cluster.image();
        let ids = image.brokers().map(|broker| broker.id);
        ids.filter(|id| self.peers.outage(*id) >= AWAY_AFTER)
            .collect()
    }
}
