//! The purge of removed records from the disk.

use prometheus::{IntCounter, IntGauge};

use super::catalog::Catalog;

/// What is pending, done and left out.
#[derive(Clone, Debug)]
pub struct Purge {
    pub pending_since: IntGauge,
    pub completed: IntCounter,
    pub kept_segments: IntGauge,
}

impl Purge {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Purging");
        Self {
            pending_since: catalog.gauge(
                "highwater_purge_pending_since_timestamp_seconds",
                "Records that were removed after this time may still be on this broker's disk, in \
                 seconds since the Unix epoch; 0 if no purge is pending",
            ),
            completed: catalog.counter(
                "highwater_purges_total",
                "Purges of removed records that this broker has completed",
            ),
            kept_segments: catalog.gauge(
                "highwater_purge_kept_segments",
                "Segments in which the last purge left trimmed records, because their live records \
                 exceed `storage.purge_copy_bytes`",
            ),
        }
    }
}
