//! Free space, and the size of the logs.

use highwater_machines::HostedPartitions;
use highwater_net::metrics::Catalog;
use prometheus::{IntCounter, IntGauge};

use super::{Sources, follow, level};

#[derive(Debug)]
pub(super) struct DiskLevels {
    disk_free: IntGauge,
    disk_floor: IntGauge,
    disk_refusing: IntGauge,
    log_bytes: IntGauge,
    log_segments: IntGauge,
    open_segments: IntGauge,
    log_entries: IntCounter,
    log_entry_bytes: IntCounter,
    written_bytes: IntCounter,
    referenced_bytes: IntCounter,
}

impl DiskLevels {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Disk");
        Self {
            disk_free: catalog.gauge(
                "highwater_disk_free_bytes",
                "Bytes that are free on the file system of the data directory",
            ),
            disk_floor: catalog.gauge(
                "highwater_disk_floor_bytes",
                "Free space below which the broker rejects new records (storage.min_free_bytes)",
            ),
            disk_refusing: catalog.gauge(
                "highwater_disk_refusing",
                "1 while the broker rejects new records because free space has fallen to \
                 highwater_disk_floor_bytes",
            ),
            log_bytes: catalog.gauge(
                "highwater_log_bytes",
                "Bytes of the logs of all partitions on this broker",
            ),
            log_segments: catalog.gauge(
                "highwater_log_segments",
                "Segments of the logs of all partitions on this broker",
            ),
            open_segments: catalog.gauge(
                "highwater_open_segment_files",
                "Segment files that are open",
            ),
            log_entries: catalog.counter(
                "highwater_log_entries_total",
                "Raft entries written to logs, including batches, elections and controller events",
            ),
            log_entry_bytes: catalog.counter(
                "highwater_log_entry_bytes_total",
                "Bytes of the Raft entries written to logs",
            ),
            written_bytes: catalog.counter(
                "highwater_written_bytes_total",
                "Bytes written to the journal or referenced by the journal, plus bytes that topics \
                 with write.caching wrote to memory only",
            ),
            referenced_bytes: catalog.counter(
                "highwater_journal_referenced_bytes_total",
                "Bytes that were written only once: they were synced in their segments, and the \
                 journal holds only a reference to them",
            ),
        }
    }

    pub(super) fn read(&self, sources: &Sources, partitions: &HostedPartitions) {
        let store = sources.health.store();
        let space = store.space();
        self.disk_free.set(level(space.free_bytes));
        self.disk_floor.set(level(space.floor_bytes));
        self.disk_refusing.set(i64::from(space.refusing));
        self.open_segments.set(level(store.open_segments()));
        follow(&self.written_bytes, store.written_bytes());
        follow(&self.referenced_bytes, store.referenced_bytes());
        let (mut bytes, mut count) = (0, 0);
        for partition in partitions.iter() {
            let size = partition.log.size();
            bytes += size.bytes;
            count += size.segments;
        }
        self.log_bytes.set(level(bytes));
        self.log_segments.set(level(count));
        let counters = sources.shards.counters();
        let entries = counters.iter().map(|shard| shard.entries()).sum();
        follow(&self.log_entries, entries);
        let bytes = counters.iter().map(|shard| shard.entry_bytes()).sum();
        follow(&self.log_entry_bytes, bytes);
    }
}
