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
                "Requests that write an object to the bucket",
            ),
            reads: catalog.counter(
                "highwater_remote_reads_total",
                "Requests that read from the bucket, either to serve readers or to verify the \
                 bucket's contents",
            ),
            failures: catalog.counter(
                "highwater_remote_failures_total",
                "Requests to the bucket that failed, or that returned data different from what had \
                 been written. These requests are retried",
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
                "Objects that were deleted because no retained restore point needs them",
            ),
            point_time: catalog.gauge(
                "highwater_remote_point_timestamp_seconds",
                "Time of the newest consistent restore point; 0 if there is none",
            ),
            unnamed: catalog.gauge(
                "highwater_remote_unnamed_objects",
                "Objects that no retained restore point refers to, but that this broker's last \
                 garbage collection had to keep: new objects, recent failed uploads, and files \
                 written by others",
            ),
            waiting_bytes: catalog.gauge(
                "highwater_remote_waiting_bytes",
                "Estimated bytes that the partitions led by this broker have yet to upload",
            ),
            findings: catalog.gauge(
                "highwater_remote_findings",
                "Serious health findings of this broker about the bucket, such as failing \
                 requests, the wrong bucket, or missing objects",
            ),
        }
    }
}
