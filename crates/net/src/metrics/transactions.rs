//! Transactions.

use prometheus::{Gauge, IntCounter, IntGauge};

use super::catalog::Catalog;

/// What becomes of the transactions that this broker coordinates.
#[derive(Clone, Debug)]
pub struct Transactions {
    pub committed: IntCounter,
    pub aborted: IntCounter,
    pub timed_out: IntCounter,
    pub orphans: IntCounter,
    pub open: IntGauge,
    pub oldest_seconds: Gauge,
}

impl Transactions {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Transactions");
        Self {
            committed: catalog.counter(
                "highwater_transactions_committed_total",
                "Transactions whose commit markers this broker has delivered",
            ),
            aborted: catalog.counter(
                "highwater_transactions_aborted_total",
                "Transactions whose abort markers this broker has delivered",
            ),
            timed_out: catalog.counter(
                "highwater_transactions_timed_out_total",
                "Transactions that this broker aborted because of their timeout",
            ),
            orphans: catalog.counter(
                "highwater_transactions_orphaned_total",
                "Transactions that a partition or a group aborted because no coordinator knew them",
            ),
            open: catalog.gauge(
                "highwater_transactions_open",
                "Transactions that this broker coordinates and that are not complete",
            ),
            oldest_seconds: catalog.real_gauge(
                "highwater_transactions_oldest_open_seconds",
                "Age of the oldest open transaction that this broker coordinates. Consumers with \
                 read_committed wait for that transaction",
            ),
        }
    }
}
