//! Refusals and delays.

use std::time::Duration;

use highwater_access::{Operation, QuotaKind, ResourceType};
use prometheus::{CounterVec, IntCounter, IntCounterVec};

use super::catalog::Catalog;

/// What access rules and quotas do to clients.
#[derive(Debug)]
pub struct Access {
    pub(crate) would_refuse: IntCounter,
    refused: IntCounterVec,
    throttled: CounterVec,
}

impl Access {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("ACLs and quotas");
        Self {
            refused: catalog.counters(
                "highwater_refused_operations_total",
                "Operations that the ACLs denied. The audit log identifies the clients",
                &["resource", "operation"],
            ),
            would_refuse: catalog.counter(
                "highwater_auth_would_refuse_total",
                "Operations that were carried out only because auth.enforce is false",
            ),
            throttled: catalog.real_counters(
                "highwater_throttled_seconds_total",
                "Time for which clients were delayed because they exceeded a quota",
                &["quota"],
            ),
        }
    }

    pub fn refused(&self, resource: ResourceType, operation: Operation) {
        self.refused
            .with_label_values(&[resource.name(), operation.name()])
            .inc();
    }

    pub(crate) fn throttled(&self, quota: QuotaKind, delay: Duration) {
        self.throttled
            .with_label_values(&[quota.name()])
            .inc_by(delay.as_secs_f64());
    }
}
