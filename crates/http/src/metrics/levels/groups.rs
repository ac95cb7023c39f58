//! The consumer groups that this broker coordinates.

use highwater_machines::{HostedCoordinator, HostedPartitions};
use highwater_net::metrics::Catalog;
use prometheus::IntGauge;

use super::level;

#[derive(Debug)]
pub(super) struct GroupLevels {
    coordinators: IntGauge,
    groups: IntGauge,
    group_members: IntGauge,
}

impl GroupLevels {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Consumer groups");
        Self {
            coordinators: catalog.gauge(
                "highwater_group_coordinators",
                "Group coordinators led by this broker. Once any group has been used, the sum over \
                 all brokers equals groups.coordinators",
            ),
            groups: catalog.gauge(
                "highwater_groups",
                "Consumer groups that this broker coordinates",
            ),
            group_members: catalog.gauge(
                "highwater_group_members",
                "Members of the consumer groups that this broker coordinates",
            ),
        }
    }

    pub(super) fn read(&self, partitions: &HostedPartitions) {
        let leads =
            |coordinator: &&HostedCoordinator| coordinator.partition.shared.role().is_serving();
        let led: Vec<_> = partitions.coordinators().filter(leads).collect();
        let sum = |count: fn(&HostedCoordinator) -> usize| {
            level(led.iter().map(|one| count(one)).sum::<usize>())
        };
        self.coordinators.set(level(led.len()));
        self.groups
            .set(sum(|coordinator| coordinator.view.groups()));
        self.group_members
            .set(sum(|coordinator| coordinator.view.members()));
    }
}
