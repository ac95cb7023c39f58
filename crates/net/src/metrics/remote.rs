//! The traffic with object storage.

use prometheus::{IntCounter, IntGauge};

use super::catalog::Catalog;

/// What was written and read, and what waits.
#[derive(Clone, Debug)]
pub struct Remote {
    pub writes: IntCounter,
    pub reads: IntCounter,
    pub failures: IntCounter,
    pub written_bytes: IntCounter,
    pub loaded_bytes: IntCounter,
    pub deleted: IntCounter,
    pub waiting_bytes: IntGauge,
    pub point_time: IntGauge,
    pub unnamed: IntGauge,
    pub findings: IntGauge,
}

impl Remote {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Object storage");
        Self {
            writes: catalog.counter(
                "highwater_remote_writes_total",
                "Requests that write an object",
            ),
            reads: catalog.counter(
                "highwater_remote_reads_total",
                "Requests that read from the bucket: for readers, and to check what it holds",
            ),
            failures: catalog.counter(
                "highwater_remote_failures_total",
                "Requests that failed, or whose answer was not what had been written. They are \
                 tried again",
            ),
            written_bytes: catalog.counter(
                "highwater_remote_written_bytes_total",
                "Bytes of the objects that were written",
            ),
            loaded_bytes: catalog.counter(
                "highwater_remote_loaded_bytes_total",
                "Bytes that were loaded from the bucket for readers",
            ),
            deleted: catalog.counter(
                "highwater_remote_deleted_objects_total",
                "Objects that were deleted because no kept point needs them",
            ),
            point_time: catalog.gauge(
                "highwater_remote_point_timestamp_seconds",
                "Time of the newest exact point of the backup; 0 if there is none",
            ),
            unnamed: catalog.gauge(
                "highwater_remote_unnamed_objects",
                "Objects that no kept point names, and that this broker's last pass of the \
                 collector had to leave: new ones, recent failed uploads, and files of others",
            ),
            waiting_bytes: catalog.gauge(
                "highwater_remote_waiting_bytes",
                "Estimated bytes that the partitions led by this broker have yet to upload",
            ),
            findings: catalog.gauge(
                "highwater_remote_findings",
                "Health findings of this broker about a bucket that fails, is another one, or \
                 lacks objects",
            ),
        }
    }
}
