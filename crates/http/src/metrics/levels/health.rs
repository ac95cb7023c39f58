//! Readiness, findings, and failed or damaged logs.

use highwater_cluster::Redundancy;
use highwater_net::health::HealthState;
use highwater_net::metrics::Catalog;
use highwater_operations::partition_findings;
use prometheus::{IntGauge, IntGaugeVec};

use super::{Sources, level};

#[derive(Debug)]
pub(super) struct HealthLevels {
    ready: IntGauge,
    findings: IntGaugeVec,
    directory_failed: IntGauge,
    failed_logs: IntGauge,
    damaged_logs: IntGauge,
}

impl HealthLevels {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Health");
        Self {
            ready: catalog.gauge(
                "highwater_ready",
                "1 while the broker serves clients, as reported by /readyz",
            ),
            findings: catalog.gauges(
                "highwater_health_findings",
                "Open health findings of this broker; `highwater cluster health` lists them",
                &["state"],
            ),
            directory_failed: catalog.gauge(
                "highwater_data_directory_failed",
                "1 after a write or sync of the journal or of a checkpoint has failed. The broker \
                 acknowledges nothing until it is restarted on a healthy disk",
            ),
            failed_logs: catalog.gauge(
                "highwater_failed_logs",
                "Logs that reject new records because a write failed",
            ),
            damaged_logs: catalog.gauge(
                "highwater_damaged_logs",
                "Logs that reject new records because reads found corruption. Corruption found \
                 during startup is counted in highwater_health_findings",
            ),
        }
    }

    pub(super) fn set_ready(&self, ready: bool) {
        self.ready.set(i64::from(ready));
    }

    pub(super) fn read(&self, sources: &Sources, redundancy: &Redundancy) {
        let health = &sources.health;
        let now = sources.peers.clock().unchecked();
        let mut findings = health.findings();
        findings.extend(partition_findings(&sources.partitions, redundancy, now.0));
        for (label, state) in [
            ("warning", HealthState::Warning),
            ("critical", HealthState::Critical),
        ] {
            let of_state = findings.iter().filter(|finding| finding.state == state);
            self.findings
                .with_label_values(&[label])
                .set(level(of_state.count()));
        }
        let directory = health.store().health();
        self.directory_failed
            .set(i64::from(directory.poisoned.is_some()));
        self.failed_logs.set(level(directory.poisoned_logs.len()));
        self.damaged_logs.set(level(directory.damaged_logs.len()));
    }
}
