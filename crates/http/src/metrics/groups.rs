//! How far consumer groups are behind, on a page of its own: it has as many lines as groups have
//! partitions.

use std::collections::BTreeMap;

use highwater_net::metrics::Catalog;
use highwater_operations::{MeasuredGroups, PartitionLag};
use prometheus::{GaugeVec, IntGaugeVec};

/// Maximum partitions of groups with their own series. Above this, only topics and groups have
/// series.
const MAX_PARTITIONS: usize = 10_000;

/// Records and seconds, with the same labels.
struct Lag {
    records: IntGaugeVec,
    seconds: GaugeVec,
}

impl Lag {
    fn set(&self, labels: &[&str], sum: &Sum) {
        let records = i64::try_from(sum.records).unwrap_or(i64::MAX);
        self.records.with_label_values(labels).set(records);
        if let Some(seconds) = sum.seconds {
            self.seconds.with_label_values(labels).set(seconds);
        }
    }
}

/// The metrics of the page.
struct Groups {
    size: IntGaugeVec,
    group: Lag,
    topic: Lag,
    partition: Lag,
}

impl Groups {
    fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Lag of consumer groups");
        Self {
            size: catalog.gauges(
                "highwater_group_size",
                "Members of the group. 0 means that the group has committed offsets or queues, but \
                 no members",
                &["group"],
            ),
            group: Lag {
                records: catalog.gauges(
                    "highwater_group_lag_records",
                    "Records that the group has not committed yet, in the topics for which it has \
                     committed offsets. Partitions without a leader are left out",
                    &["group"],
                ),
                seconds: catalog.real_gauges(
                    "highwater_group_lag_seconds",
                    "Age of the oldest record that the group has not committed yet, by the \
                     record's timestamp; 0 if there is no such record. Absent if no record has a \
                     timestamp",
                    &["group"],
                ),
            },
            topic: Lag {
                records: catalog.gauges(
                    "highwater_group_topic_lag_records",
                    "Records in one topic that the group has not committed yet",
                    &["group", "topic"],
                ),
                seconds: catalog.real_gauges(
                    "highwater_group_topic_lag_seconds",
                    "Age of the oldest record in one topic that the group has not committed yet",
                    &["group", "topic"],
                ),
            },
            partition: Lag {
                records: catalog.gauges(
                    "highwater_group_partition_lag_records",
                    "Records in one partition that the group has not committed yet. Absent if the \
                     groups of this endpoint have more than 10,000 partitions in total",
                    &["group", "topic", "partition"],
                ),
                seconds: catalog.real_gauges(
                    "highwater_group_partition_lag_seconds",
                    "Age of the oldest record in one partition that the group has not committed \
                     yet. Absent if the groups of this endpoint have more than 10,000 partitions \
                     in total",
                    &["group", "topic", "partition"],
                ),
            },
        }
    }
}

/// A sum of lags.
#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    records: u64,
    seconds: Option<f64>,
}

impl Sum {
    fn add(&mut self, lag: &PartitionLag) {
        self.records = self.records.saturating_add(lag.records);
        self.seconds = match (self.seconds, lag.seconds) {
            (Some(one), Some(other)) => Some(one.max(other)),
            (one, other) => one.or(other),
        };
    }
}

/// The page.
pub(crate) fn render(measured: &MeasuredGroups) -> String {
    let mut catalog = Catalog::default();
    let groups = Groups::new(&mut catalog);
    for (group, members) in &measured.members {
        let members = i64::try_from(*members).unwrap_or(i64::MAX);
        groups.size.with_label_values(&[group]).set(members);
    }
    let lags = &measured.lags;
    let mut of_groups: BTreeMap<&str, Sum> = BTreeMap::new();
    let mut of_topics: BTreeMap<(&str, &str), Sum> = BTreeMap::new();
    for lag in lags {
        of_groups.entry(&lag.group).or_default().add(lag);
        let of_topic = of_topics.entry((&lag.group, &lag.topic)).or_default();
        of_topic.add(lag);
        if lags.len() <= MAX_PARTITIONS {
            let mut of_partition = Sum::default();
            of_partition.add(lag);
            let partition = lag.partition.to_string();
            let labels = [&lag.group[..], &lag.topic, &partition];
            groups.partition.set(&labels, &of_partition);
        }
    }
    for (group, sum) in of_groups {
        groups.group.set(&[group], &sum);
    }
    for ((group, topic), sum) in of_topics {
        groups.topic.set(&[group, topic], &sum);
    }
    catalog.render()
}

/// What the page may hold.
#[cfg(test)]
pub(super) fn catalog() -> Catalog {
    let mut catalog = Catalog::default();
    Groups::new(&mut catalog);
    catalog
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lag(topic: &str, partition: u32, records: u64, seconds: Option<f64>) -> PartitionLag {
        PartitionLag {
            group: "g".to_owned(),
            topic: topic.to_owned(),
            partition,
            records,
            seconds,
        }
    }

    fn page(lags: Vec<PartitionLag>) -> String {
        let members = BTreeMap::from([("g".to_owned(), 2), ("left".to_owned(), 0)]);
        render(&MeasuredGroups { lags, members })
    }

    #[test]
    fn lags_add_up_and_the_longest_time_counts() {
        let page = page(vec![
            lag("t", 0, 3, Some(1.5)),
            lag("t", 1, 4, None),
            lag("u", 0, 0, Some(0.0)),
        ]);
        for line in [
            "highwater_group_size{group=\"g\"} 2",
            "highwater_group_size{group=\"left\"} 0",
            "highwater_group_lag_records{group=\"g\"} 7",
            "highwater_group_lag_seconds{group=\"g\"} 1.5",
            "highwater_group_topic_lag_records{group=\"g\",topic=\"t\"} 7",
            "highwater_group_topic_lag_seconds{group=\"g\",topic=\"u\"} 0",
            "highwater_group_partition_lag_records{group=\"g\",partition=\"1\",topic=\"t\"} 4",
            "highwater_group_partition_lag_seconds{group=\"g\",partition=\"0\",topic=\"t\"} 1.5",
        ] {
            assert!(page.lines().any(|found| found == line), "{line}: {page}");
        }
        let timeless = "highwater_group_partition_lag_seconds{group=\"g\",partition=\"1\"";
        assert!(!page.contains(timeless), "{page}");
    }

    #[test]
    fn too_many_partitions_have_no_lines_of_their_own() {
        let most = u32::try_from(MAX_PARTITIONS).unwrap();
        let lags: Vec<_> = (0..=most).map(|number| lag("t", number, 1, None)).collect();
        let page = page(lags);
        assert!(
            page.contains("highwater_group_lag_records{group=\"g\"} 10001"),
            "no sum"
        );
        assert!(!page.contains("highwater_group_partition_lag_records{"));
    }
}
