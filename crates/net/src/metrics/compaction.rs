//! The work of the cleaner.

use prometheus::{IntCounter, IntGauge};

use super::catalog::Catalog;

/// What compaction has done and has left to do.
#[derive(Clone, Debug)]
pub struct Compaction {
    pub passes: IntCounter,
    pub failures: IntCounter,
    pub read_bytes: IntCounter,
    pub removed_records: IntCounter,
    pub dirty_bytes: IntGauge,
    pub stuck_replicas: IntGauge,
}

impl Compaction {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Compaction");
        Self {
            passes: catalog.counter(
                "highwater_compaction_passes_total",
                "Cleaning passes that were completed",
            ),
            failures: catalog.counter(
                "highwater_compaction_failures_total",
                "Cleaning passes that failed. A failed pass is retried",
            ),
            read_bytes: catalog.counter(
                "highwater_compaction_read_bytes_total",
                "Bytes that the log cleaner has read. A pass reads the dirty part of a log at \
                 least twice",
            ),
            removed_records: catalog.counter(
                "highwater_compaction_removed_records_total",
                "Records that completed passes have removed",
            ),
            dirty_bytes: catalog.gauge(
                "highwater_compaction_dirty_bytes",
                "Bytes of compacted topics on this broker that are not cleaned yet",
            ),
            stuck_replicas: catalog.gauge(
                "highwater_compaction_stuck_replicas",
                "Replicas that are due for cleaning, but whose cleaning fails, is blocked or is \
                 disabled",
            ),
        }
    }
}
