//! Scrubbing, and the repair of damaged ranges.

use prometheus::{IntCounter, IntGauge};

use super::catalog::Catalog;

/// What was read, found and repaired.
#[derive(Clone, Debug)]
pub struct Scrub {
    pub read_bytes: IntCounter,
    pub completed: IntGauge,
    pub damaged_ranges: IntGauge,
    pub repaired_segments: IntCounter,
}

impl Scrub {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Scrubbing");
        Self {
            read_bytes: catalog.counter(
                "highwater_scrub_read_bytes_total",
                "Bytes of stored data that were read to verify their checksums",
            ),
            completed: catalog.gauge(
                "highwater_scrub_completed_timestamp_seconds",
                "When scrubbing last completed a pass over all replicas on this broker, in seconds \
                 since the Unix epoch; 0 if no pass has completed since startup",
            ),
            damaged_ranges: catalog.gauge(
                "highwater_damaged_ranges",
                "Corrupt ranges that running replicas on this broker cannot read, and that are not \
                 repaired yet",
            ),
            repaired_segments: catalog.counter(
                "highwater_repaired_segments_total",
                "Corrupt segments that were repaired from other replicas. If this counter grows, \
                 check the disk",
            ),
        }
    }
}
