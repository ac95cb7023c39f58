//! The state of partitions and of the controller.

use highwater_cluster::{Partitions, Redundancy};
use highwater_consensus::machine::Role;
use highwater_machines::HostedPartitions;
use highwater_net::metrics::Catalog;
use highwater_partition::PartitionRole;
use prometheus::{IntGauge, IntGaugeVec};

use super::level;

#[derive(Debug)]
pub(super) struct ClusterLevels {
    topics: IntGauge,
    partitions: IntGaugeVec,
    under_replicated: IntGauge,
    leaderless: IntGauge,
    below_min_in_sync: IntGauge,
    moving: IntGauge,
    rack_exposed: IntGauge,
    rack_exposed_controller: IntGauge,
    producers: IntGaugeVec,
    controller: IntGauge,
    leads_controller: IntGauge,
    rules_index: IntGauge,
}

impl ClusterLevels {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Cluster");
        Self {
            topics: catalog.gauge("highwater_topics", "Topics in the cluster"),
            partitions: catalog.gauges(
                "highwater_partitions",
                "Partitions on this broker, by state: leading; electing (elected, but not serving \
                 yet); following; idle (no known leader, as with a sole replica before its first \
                 use); failed (writes are rejected)",
                &["state"],
            ),
            under_replicated: catalog.gauge(
                "highwater_under_replicated_partitions",
                "Partitions led by this broker that have out-of-sync replicas. Includes the \
                 partitions of group coordinators",
            ),
            leaderless: catalog.gauge(
                "highwater_partitions_without_leader",
                "Partitions in the whole cluster that cannot elect a leader, as seen by this \
                 broker: too few replicas can vote, or there has been no leader for 5 s. A replica \
                 that is down, quarantined, lost or being rebuilt cannot vote. Includes the \
                 partitions of group coordinators",
            ),
            below_min_in_sync: catalog.gauge(
                "highwater_partitions_below_min_insync",
                "Partitions led by this broker that reject new records because fewer than \
                 min.insync.replicas replicas are in sync",
            ),
            moving: catalog.gauge(
                "highwater_partitions_moving",
                "Partitions in the whole cluster whose replicas are being reassigned",
            ),
            rack_exposed: catalog.gauge(
                "highwater_rack_exposed_partitions",
                "Partitions in the whole cluster that would lose their majority if one rack \
                 failed, although there are enough racks to avoid that. Includes the partitions of \
                 group coordinators",
            ),
            rack_exposed_controller: catalog.gauge(
                "highwater_rack_exposed_controller",
                "1 if the controller would lose its majority of voters if one rack failed, \
                 although there are enough racks to avoid that",
            ),
            producers: catalog.gauges(
                "highwater_idempotent_producers",
                "Idempotent producers of the replicas on this broker, counted once per partition, \
                 by state: remembered, or evicted (displaced by other producers, but may still \
                 retry a batch). See topics.max_producers_per_broker",
                &["state"],
            ),
            controller: catalog.gauge(
                "highwater_controller_broker_id",
                "Id of the broker that leads the controller, as far as this broker knows. 0 means \
                 that the controller has no leader, so topics cannot be changed",
            ),
            leads_controller: catalog.gauge(
                "highwater_controller_leader",
                "1 on the broker that leads the controller",
            ),
            rules_index: catalog.gauge(
                "highwater_rules_index",
                "Index in the controller's log of the latest change to users, ACLs or quotas that \
                 this broker has applied. A broker with a lower value than the others is behind",
            ),
        }
    }

    pub(super) fn read(&self, partitions: &Partitions, redundancy: &Redundancy) {
        self.read_states(&partitions.hosted.load());
        self.under_replicated
            .set(level(redundancy.under_replicated.len()));
        let unwritable = partitions.unwritable();
        self.leaderless.set(level(unwritable.leaderless));
        self.below_min_in_sync
            .set(level(unwritable.below_min_in_sync));
        let exposure = &redundancy.exposure;
        self.rack_exposed.set(level(exposure.partitions));
        self.rack_exposed_controller
            .set(i64::from(exposure.has_controller));
        let held = partitions.hosted.producer_budget().held();
        for (state, count) in [("remembered", held.remembered), ("evicted", held.evicted)] {
            self.producers.with_label_values(&[state]).set(level(count));
        }
        let controller = partitions.controller();
        self.controller
            .set(i64::from(controller.map_or(0, |broker| broker.0)));
        let image = partitions.cluster.image();
        self.topics.set(level(image.client_topics().count()));
        self.moving.set(level(image.reassigned().len()));
        self.rules_index.set(level(image.policy_index().0));
        let leads = matches!(partitions.cluster.role(), Some(Role::Leader { .. }));
        self.leads_controller.set(i64::from(leads));
    }

    fn read_states(&self, partitions: &HostedPartitions) {
        let mut states = [
            ("leading", 0),
            ("electing", 0),
            ("following", 0),
            ("idle", 0),
            ("failed", 0),
        ];
        for partition in partitions.iter() {
            let state = match partition.shared.role() {
                PartitionRole::Serving { .. } => 0,
                PartitionRole::Opening { .. } => 1,
                PartitionRole::Following {
                    leader: Some(_), ..
                } => 2,
                PartitionRole::Following { leader: None, .. } => 3,
                PartitionRole::Quarantined => 4,
            };
            states[state].1 += 1;
        }
        for (state, count) in states {
            self.partitions.with_label_values(&[state]).set(count);
        }
    }
}
