//! The view of a cluster: its state, and rates computed from two samples.
//!
//! Record rates come from high watermarks, byte rates from log sizes, and group progress from
//! committed offsets or the totals of queues. A value that shrank or is missing from a sample
//! counts as no movement. A topic created between the samples starts at zero.
#![expect(missing_docs, reason = "docs/reference/json.md describes each field")]

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_proto::CollectTree as _;
use serde::Serialize;

use super::sample::{Group, Partition, Sample, Topic};
use crate::count::{Accuracy, Held};

/// The cluster, as JSON. All lists are by name or id.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct View {
    /// Over which rates are taken.
    pub interval_ms: u64,
    pub brokers: Vec<BrokerView>,
    pub topics: Vec<TopicView>,
    pub groups: Vec<GroupView>,
}

/// A broker, as JSON.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct BrokerView {
    pub broker: u32,
    pub alive: bool,
    pub leaders: u64,
    pub replicas: u64,
}

/// A topic, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TopicView {
    pub topic: String,
    pub partitions: u64,
    /// Partitions without a leader.
    pub leaderless: u64,
    pub records_per_second: u64,
    pub bytes_per_second: u64,
    /// Records that its partitions hold together.
    pub records: u64,
    #[serde(skip_serializing_if = "Accuracy::is_exact")]
    pub records_accuracy: Accuracy,
    /// Bytes that are not compacted yet; only for a compacted topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dirty_bytes: Option<u64>,
}

/// A group, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GroupView {
    pub group: String,
    pub state: &'static str,
    pub members: u32,
    /// Records that are there and unread; null if unknown for every partition.
    pub lag: Option<u64>,
    #[serde(skip_serializing_if = "Accuracy::is_exact")]
    pub lag_accuracy: Accuracy,
    pub records_per_second: u64,
}

/// Compares two moments that are `elapsed` apart.
pub fn compare(before: &Sample, after: &Sample, elapsed: Duration) -> View {
    View {
        interval_ms: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
        brokers: brokers(after),
        topics: topics(before, after, elapsed),
        groups: groups(before, after, elapsed),
    }
}

fn brokers(after: &Sample) -> Vec<BrokerView> {
    let mut leaders: BTreeMap<u32, u64> = BTreeMap::new();
    let mut replicas: BTreeMap<u32, u64> = BTreeMap::new();
    for partition in after.topics.iter().flat_map(|topic| &topic.partitions) {
        if let Some(leader) = partition.leader {
            *leaders.entry(leader).or_default() += 1;
        }
        for &broker in &partition.replicas {
            *replicas.entry(broker).or_default() += 1;
        }
    }
    let of = |counts: &BTreeMap<u32, u64>, id| counts.get(&id).copied().unwrap_or_default();
    let view = |broker: &super::sample::Broker| BrokerView {
        broker: broker.id,
        alive: broker.is_up,
        leaders: of(&leaders, broker.id),
        replicas: of(&replicas, broker.id),
    };
    after.brokers.iter().map(view).collect()
}

fn topics(before: &Sample, after: &Sample, elapsed: Duration) -> Vec<TopicView> {
    let known: BTreeMap<&[u8], &Topic> = before
        .topics
        .iter()
        .map(|topic| (topic.id.as_slice(), topic))
        .collect_tree();
    let view = |topic: &Topic| {
        let earlier = known.get(topic.id.as_slice());
        let (mut records, mut bytes, mut held) = (0, 0, 0);
        for partition in &topic.partitions {
            let Some(log) = &partition.log else { continue };
            held += log
                .held
                .losses
                .records_in(log.held.start..log.high_watermark);
            let was = match earlier {
                None => Some((0, 0)),
                Some(topic) => topic.partition(partition.number).and_then(position),
            };
            if let Some((was_high_watermark, was_bytes)) = was {
                records += log
                    .held
                    .losses
                    .records_in(was_high_watermark..log.high_watermark);
                bytes += log.bytes.saturating_sub(was_bytes);
            }
        }
        let leaderless = topic.partitions.iter().filter(|each| each.leader.is_none());
        let accuracy =
            |each: &Partition| Held::accuracy(each.log.as_ref().map(|log| &log.held), None);
        TopicView {
            topic: topic.name.clone(),
            partitions: topic.partitions.len() as u64,
            leaderless: leaderless.count() as u64,
            records_per_second: per_second(records, elapsed),
            bytes_per_second: per_second(bytes, elapsed),
            records: held,
            records_accuracy: Accuracy::of_sum(topic.partitions.iter().map(accuracy)),
            dirty_bytes: topic
                .partitions
                .iter()
                .filter_map(|each| each.log.as_ref()?.dirty_bytes)
                .reduce(u64::saturating_add),
        }
    };
    after.topics.iter().map(view).collect()
}

fn position(partition: &Partition) -> Option<(u64, u64)> {
    let log = partition.log.as_ref()?;
    Some((log.high_watermark, log.bytes))
}

fn groups(before: &Sample, after: &Sample, elapsed: Duration) -> Vec<GroupView> {
    let known: BTreeMap<&str, &Group> = before
        .groups
        .iter()
        .map(|group| (group.id.as_str(), group))
        .collect_tree();
    let view = |group: &Group| {
        let earlier = known.get(group.id.as_str());
        let places = after.partitions_read_by(group);
        let places = places.iter();
        let places = places.map(|at| (after.held(&at.0, at.1), group.committed.get(at).copied()));
        let accuracies = places.clone().map(|(held, at)| Held::accuracy(held, at));
        let lags = places.filter_map(|(held, committed)| Some(held?.lag(committed)));
        let lags = lags.chain(group.queues.known.values().map(|queue| queue.lag));
        let unknown = group.queues.is_incomplete.then_some(Accuracy::AtLeast);
        let (lag, mut records) = (lags.reduce(u64::saturating_add), 0);
        for (place, &committed) in &group.committed {
            if let Some(was) = earlier.and_then(|group| group.committed.get(place)) {
                records += match after.held(&place.0, place.1) {
                    Some(held) => held.losses.records_in(*was..committed),
                    None => committed.saturating_sub(*was),
                };
            }
        }
        for (place, queue) in &group.queues.known {
            if let Some(was) = earlier.and_then(|group| group.queues.known.get(place)) {
                records += queue.finished.saturating_sub(was.finished);
            }
        }
        GroupView {
            group: group.id.clone(),
            state: group.state,
            members: group.members,
            lag,
            lag_accuracy: Accuracy::of_sum(accuracies.chain(unknown)),
            records_per_second: per_second(records, elapsed),
        }
    };
    after.groups.iter().map(view).collect()
}

/// The rate in a second, rounded; nothing where no time has passed.
fn per_second(count: u64, elapsed: Duration) -> u64 {
    let nanoseconds = elapsed.as_nanos();
    if nanoseconds == 0 {
        return 0;
    }
    let rate = (u128::from(count) * 1_000_000_000 + nanoseconds / 2) / nanoseconds;
    u64::try_from(rate).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Broker, Log, Queue, Queues};
    use super::*;

    const SECONDS: Duration = Duration::from_secs(2);

    fn partition(number: u32, leader: Option<u32>, start: u64, end: u64, bytes: u64) -> Partition {
        Partition {
            number,
            leader,
            replicas: vec![1, 2],
            log: leader.map(|_| Log {
                dirty_bytes: None,
                held: Held {
                    start,
                    end,
                    ..Held::default()
                },
                high_watermark: end,
                bytes,
            }),
        }
    }

    fn topic(name: &str, id: u8, partitions: Vec<Partition>) -> Topic {
        Topic {
            name: name.into(),
            id: vec![id],
            partitions,
        }
    }

    fn group(committed: &[(&str, u32, u64)]) -> Group {
        let committed = committed.iter();
        let place = |&(topic, partition, offset): &(&str, u32, u64)| {
            ((topic.to_owned(), partition), offset)
        };
        Group {
            id: "g".into(),
            state: "stable",
            members: 2,
            assigned: [].into(),
            committed: committed.map(place).collect(),
            queues: Queues::default(),
        }
    }

    fn sample(topics: Vec<Topic>, groups: Vec<Group>) -> Sample {
        Sample {
            brokers: vec![
                Broker { id: 1, is_up: true },
                Broker {
                    id: 2,
                    is_up: false,
                },
            ],
            topics,
            groups,
        }
    }

    fn topics(before: Vec<Topic>, after: Vec<Topic>) -> Vec<TopicView> {
        let (before, after) = (sample(before, Vec::new()), sample(after, Vec::new()));
        compare(&before, &after, SECONDS).topics
    }

    #[test]
    fn a_topic_is_as_fast_as_its_partitions_together() {
        let before = vec![
            partition(0, Some(1), 0, 10, 100),
            partition(1, Some(2), 5, 20, 200),
        ];
        let after = vec![
            partition(0, Some(1), 0, 16, 700),
            partition(1, Some(2), 15, 25, 150),
        ];
        let seen = topics(vec![topic("t", 1, before)], vec![topic("t", 1, after)]);
        let expected = TopicView {
            dirty_bytes: None,
            topic: "t".into(),
            partitions: 2,
            leaderless: 0,
            // 6 and 5 records, 600 bytes and what was trimmed.
            records_per_second: 6,
            bytes_per_second: 300,
            records: 26,
            records_accuracy: Accuracy::Exact,
        };
        assert_eq!(seen, [expected]);
    }

    #[test]
    fn what_nobody_leads_does_not_move() {
        let known = |leader| vec![topic("t", 1, vec![partition(0, leader, 0, 10, 9)])];
        let lost = topics(known(Some(1)), known(None));
        assert_eq!((lost[0].leaderless, lost[0].records_per_second), (1, 0));
        assert_eq!(lost[0].records_accuracy, Accuracy::AtLeast);
        let back = topics(known(None), known(Some(1)));
        assert_eq!((back[0].records_per_second, back[0].records), (0, 10));
    }

    #[test]
    fn a_topic_that_was_made_again_began_with_nothing() {
        let before = vec![topic("t", 1, vec![partition(0, Some(1), 0, 1_000, 9)])];
        let after = vec![topic("t", 2, vec![partition(0, Some(1), 0, 10, 8)])];
        assert_eq!(topics(before, after)[0].records_per_second, 5);
    }

    #[test]
    fn brokers_are_counted_by_what_they_lead_and_hold() {
        let partitions = vec![partition(0, Some(1), 0, 0, 0), partition(1, None, 0, 0, 0)];
        let now = sample(vec![topic("t", 1, partitions)], Vec::new());
        let seen = compare(&now, &now, SECONDS).brokers;
        let counts: Vec<_> = seen
            .iter()
            .map(|broker| (broker.broker, broker.alive, broker.leaders, broker.replicas))
            .collect();
        assert_eq!(counts, [(1, true, 1, 2), (2, false, 0, 2)]);
    }

    #[test]
    fn lag_is_of_the_partitions_whose_end_is_known_and_never_negative() {
        let partitions = vec![
            partition(0, Some(1), 0, 10, 0),
            partition(1, Some(1), 0, 10, 0),
            partition(2, None, 0, 0, 0),
        ];
        let topics = vec![topic("t", 1, partitions)];
        let seen = |before: &[_], after: &[_]| {
            let before = sample(topics.clone(), vec![group(before)]);
            let after = sample(topics.clone(), vec![group(after)]);
            let view = compare(&before, &after, SECONDS);
            (view.groups[0].lag, view.groups[0].records_per_second)
        };
        let before = [("t", 0, 2), ("t", 1, 12)];
        let after = [("t", 0, 6), ("t", 1, 12), ("t", 2, 5), ("gone", 0, 3)];
        assert_eq!(seen(&before, &after), (Some(4), 2));
        assert_eq!(seen(&[], &[("gone", 0, 3)]), (None, 0));
        // Set back.
        assert_eq!(seen(&after, &before), (Some(8), 0));
    }

    #[test]
    fn partitions_without_a_commit_count_in_a_topic_that_the_group_reads() {
        let partitions = || (0..3).map(|number| partition(number, Some(1), 0, 100, 0));
        let topics = ["t", "unread"].map(|name| topic(name, 1, partitions().collect()));
        let sample = sample(topics.into(), vec![group(&[("t", 0, 100)])]);
        assert_eq!(compare(&sample, &sample, SECONDS).groups[0].lag, Some(200));
    }

    #[test]
    fn a_share_group_has_the_lag_and_the_rate_of_its_queues() {
        let with_queue = |lag, finished, is_incomplete| {
            let queues = Queues {
                known: [(("t".to_owned(), 0), Queue { lag, finished })].into(),
                is_incomplete,
            };
            let group = Group {
                queues,
                ..group(&[])
            };
            sample(Vec::new(), vec![group])
        };
        let view = compare(&with_queue(9, 1, false), &with_queue(3, 7, true), SECONDS);
        let seen = &view.groups[0];
        assert_eq!((seen.lag, seen.records_per_second), (Some(3), 3));
        assert_eq!(seen.lag_accuracy, Accuracy::AtLeast);
    }

    #[test]
    fn rates_are_rounded_and_need_time() {
        assert_eq!(per_second(3, Duration::from_secs(2)), 2);
        assert_eq!(per_second(5, Duration::ZERO), 0);
        assert_eq!(per_second(u64::MAX, Duration::from_nanos(1)), u64::MAX);
    }
}
