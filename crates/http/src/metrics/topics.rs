//! Per-topic metrics, on a separate page because its length grows with the number of topics.

use std::collections::BTreeMap;

use highwater_machines::HostedPartitions;
use highwater_net::metrics::Catalog;
use prometheus::{IntCounterVec, IntGaugeVec};

/// The metrics of one page.
struct Topics {
    partitions: IntGaugeVec,
    log_bytes: IntGaugeVec,
    dirty_bytes: IntGaugeVec,
    records: IntCounterVec,
    held: IntGaugeVec,
}

impl Topics {
    fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Topics");
        Self {
            partitions: catalog.gauges(
                "highwater_topic_partitions",
                "Partitions of the topic on this broker",
                &["topic"],
            ),
            log_bytes: catalog.gauges(
                "highwater_topic_log_bytes",
                "Bytes of the topic's logs on this broker",
                &["topic"],
            ),
            dirty_bytes: catalog.gauges(
                "highwater_topic_dirty_bytes",
                "Bytes of a compacted topic's logs on this broker that are not cleaned yet",
                &["topic"],
            ),
            records: catalog.counters(
                "highwater_topic_records_total",
                "Records that were committed to the topic's partitions while this broker led \
                 them. The sum over all brokers counts each record once",
                &["topic"],
            ),
            held: catalog.gauges(
                "highwater_topic_records",
                "Records held by the topic's partitions on this broker: the sum of high watermark \
                 minus log start offset, without lost records",
                &["topic"],
            ),
        }
    }
}

#[derive(Default)]
struct Sums {
    partitions: i64,
    log_bytes: u64,
    dirty_bytes: Option<u64>,
    records: u64,
    held: u64,
}

/// Renders the page from the partitions' published state. Blocks briefly.
pub(crate) fn render(partitions: &HostedPartitions) -> String {
    let mut sums: BTreeMap<&str, Sums> = BTreeMap::new();
    for partition in partitions.iter() {
        let sum = sums.entry(&partition.topic.name).or_default();
        let committed = partition.log.committed();
        sum.partitions += 1;
        sum.log_bytes += partition.log.size().bytes;
        if let Some(status) = partition.shared.compaction() {
            *sum.dirty_bytes.get_or_insert(0) += status.dirty_bytes;
        }
        // The partitions of a topic share this count.
        sum.records = partition.shared.led_records();
        sum.held += partition
            .shared
            .losses()
            .records_in(committed.start.0..committed.end.0);
    }
    let mut catalog = Catalog::default();
    let topics = Topics::new(&mut catalog);
    let level = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    for (name, sum) in sums {
        let labels = &[name];
        topics
            .partitions
            .with_label_values(labels)
            .set(sum.partitions);
        let log_bytes = topics.log_bytes.with_label_values(labels);
        log_bytes.set(level(sum.log_bytes));
        if let Some(bytes) = sum.dirty_bytes {
            topics
                .dirty_bytes
                .with_label_values(labels)
                .set(level(bytes));
        }
        topics.records.with_label_values(labels).inc_by(sum.records);
        topics.held.with_label_values(labels).set(level(sum.held));
    }
    catalog.render()
}

/// What the page may hold.
#[cfg(test)]
pub(super) fn catalog() -> Catalog {
    let mut catalog = Catalog::default();
    Topics::new(&mut catalog);
    catalog
}
