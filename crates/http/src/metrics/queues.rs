//! The queues of share groups in the partitions that this broker leads, for the page of groups.
//!
//! They are read from what each partition has published. Its Raft group is not asked, so an idle
//! one stays idle.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_cluster::{Partitions, queue_state};
use highwater_net::metrics::Catalog;
use highwater_proto::lag;
use highwater_proto::v1::{QueueObstacle, QueueState};
use prometheus::{GaugeVec, IntCounterVec, IntGaugeVec};

/// Maximum queues with their own series, of which each has twelve. Above this, the queues of a
/// group in a topic share theirs.
const MAX_QUEUES: usize = 2_000;

/// A queue in a partition that is led here.
struct LedQueue {
    group: String,
    topic: String,
    partition: u32,
    state: QueueState,
}

/// The metrics of queues.
struct Queues {
    records: IntGaugeVec,
    outcomes: IntCounterVec,
    age: GaugeVec,
    dead_letters: IntGaugeVec,
    dead_letters_blocked: IntGaugeVec,
}

impl Queues {
    fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Queues of share groups");
        Self {
            records: catalog.gauges(
                "highwater_queue_records",
                "Unfinished records, by state: available, locked (held by a worker), waiting (for \
                 their back-off, their due time or an open transaction), blocked (by an earlier \
                 record with the same key) or dead (not yet written to the dead-letter topic)",
                &["group", "topic", "partition", "state"],
            ),
            outcomes: catalog.counters(
                "highwater_queue_outcomes_total",
                "Records finished since the queue's last reset, by outcome: accepted, rejected, \
                 exhausted (reached the delivery limit) or lost (removed by retention or a trim). \
                 The counts continue after a leader change",
                &["group", "topic", "partition", "outcome"],
            ),
            age: catalog.real_gauges(
                "highwater_queue_oldest_record_age_seconds",
                "Age of the oldest unfinished record, by its timestamp; 0 if there is no such \
                 record. Absent if the record has no timestamp or is only in object storage, and \
                 while the broker's clock is untrusted",
                &["group", "topic", "partition"],
            ),
            dead_letters: catalog.gauges(
                "highwater_queue_dead_letters",
                "Dead letters that the queue keeps until they are replayed or discarded. Records \
                 in a dead-letter topic are not counted",
                &["group", "topic", "partition"],
            ),
            dead_letters_blocked: catalog.gauges(
                "highwater_queue_dead_letters_blocked",
                "1 while dead letters cannot be written. `highwater group explain` shows the \
                 reason",
                &["group", "topic", "partition"],
            ),
        }
    }

    /// Sets the series of these queues together.
    fn set(&self, labels: [&str; 3], states: &[&QueueState], now_ms: Option<i64>) {
        let [group, topic, partition] = labels;
        for (word, count) in states.iter().copied().flat_map(unfinished) {
            let labels = [group, topic, partition, word];
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            self.records.with_label_values(&labels).add(count);
        }
        for (word, count) in states.iter().copied().flat_map(outcomes) {
            let labels = [group, topic, partition, word];
            self.outcomes.with_label_values(&labels).inc_by(count);
        }
        if let Some(age) = states.iter().filter_map(|state| age(state, now_ms)).max() {
            self.age.with_label_values(&labels).set(age.as_secs_f64());
        }
        let kept: u64 = states.iter().map(|state| state.dead_letters).sum();
        let kept = i64::try_from(kept).unwrap_or(i64::MAX);
        self.dead_letters.with_label_values(&labels).set(kept);
        let mut obstacles = states.iter().map(|state| state.obstacle());
        let is_blocked = obstacles.any(|obstacle| obstacle == QueueObstacle::DeadLetterBlocked);
        let blocked = self.dead_letters_blocked.with_label_values(&labels);
        blocked.set(i64::from(is_blocked));
    }
}

fn unfinished(state: &QueueState) -> [(&'static str, u64); 5] {
    [
        ("available", state.available),
        ("locked", state.locked),
        ("waiting", state.waiting),
        ("blocked", state.blocked),
        ("dead", state.dead),
    ]
}

fn outcomes(state: &QueueState) -> [(&'static str, u64); 4] {
    [
        ("accepted", state.accepted),
        ("rejected", state.rejected),
        ("exhausted", state.exhausted),
        ("lost", state.lost),
    ]
}

/// That of the oldest record which is not done; zero if there is none, or it is from the future.
fn age(state: &QueueState, now_ms: Option<i64>) -> Option<Duration> {
    if lag::of_queue(state) == 0 {
        return Some(Duration::ZERO);
    }
    let ms = now_ms?.saturating_sub(state.oldest_timestamp_ms?);
    Some(Duration::from_millis(u64::try_from(ms).unwrap_or(0)))
}

/// This part of the page. Blocks, for the time of one record of each queue that has some.
pub(crate) fn render(partitions: &Partitions, now_ms: Option<i64>) -> String {
    let (hosted, image) = (partitions.hosted.load(), partitions.cluster.image());
    let mut led = Vec::new();
    for here in hosted.iter().filter(|it| it.shared.role().is_serving()) {
        let queues = here.shared.queues();
        for (group, _) in queues.iter() {
            let state = queue_state(here, group, &image.share_config(group), now_ms);
            led.extend(state.map(|state| LedQueue {
                group: group.to_string(),
                topic: here.topic.name.clone(),
                partition: here.index.0,
                state,
            }));
        }
    }
    text(&led, now_ms)
}

fn text(led: &[LedQueue], now_ms: Option<i64>) -> String {
    let mut series: BTreeMap<(&str, &str, Option<u32>), Vec<&QueueState>> = BTreeMap::new();
    for queue in led {
        let partition = (led.len() <= MAX_QUEUES).then_some(queue.partition);
        let labels = (queue.group.as_str(), queue.topic.as_str(), partition);
        series.entry(labels).or_default().push(&queue.state);
    }
    let mut catalog = Catalog::default();
    let queues = Queues::new(&mut catalog);
    for ((group, topic, partition), states) in series {
        let partition = partition.map_or(String::new(), |number| number.to_string());
        queues.set([group, topic, partition.as_str()], &states, now_ms);
    }
    catalog.render()
}

/// What this part of the page may hold.
#[cfg(test)]
pub(super) fn catalog() -> Catalog {
    let mut catalog = Catalog::default();
    Queues::new(&mut catalog);
    catalog
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 10_000;

    fn led(partition: u32, state: QueueState) -> LedQueue {
        LedQueue {
            group: "g".to_owned(),
            topic: "t".to_owned(),
            partition,
            state,
        }
    }

    fn stuck() -> QueueState {
        QueueState {
            dead: 2,
            lost: 3,
            oldest_timestamp_ms: Some(NOW_MS - 1_500),
            obstacle: QueueObstacle::DeadLetterBlocked.into(),
            ..QueueState::default()
        }
    }

    /// The value of the series whose line has all of these words.
    fn value<'a>(page: &'a str, words: &[&str]) -> Option<&'a str> {
        let mut lines = page.lines();
        let line = lines.find(|line| words.iter().all(|word| line.contains(word)))?;
        line.rsplit(' ').next()
    }

    #[test]
    fn each_queue_has_its_series() {
        let queues = [led(0, stuck()), led(1, QueueState::default())];
        let page = text(&queues, Some(NOW_MS));
        let of = |page: &str, word: &str| {
            let partitions = ["partition=\"0\"", "partition=\"1\""];
            partitions.map(|partition| value(page, &[word, partition]).unwrap_or("-").to_owned())
        };
        assert_eq!(of(&page, "state=\"dead\""), ["2", "0"]);
        assert_eq!(of(&page, "outcome=\"lost\""), ["3", "0"]);
        assert_eq!(of(&page, "dead_letters_blocked"), ["1", "0"]);
        assert_eq!(of(&page, "age_seconds"), ["1.5", "0"]);
        assert_eq!(of(&text(&queues, None), "age_seconds"), ["-", "0"]);
    }

    #[test]
    fn too_many_queues_are_added_up_by_topic() {
        let most = u32::try_from(MAX_QUEUES).unwrap();
        let queues = Vec::from_iter((0..=most).map(|number| led(number, stuck())));
        let page = text(&queues, Some(NOW_MS));
        let of = |word| value(&page, &[word, "group=\"g\""]);
        assert_eq!(of("state=\"dead\""), Some("4002"));
        assert_eq!(of("dead_letters_blocked"), Some("1"));
        assert_eq!(of("age_seconds"), Some("1.5"));
        assert!(!page.contains("partition=\"0\""), "{page}");
    }
}
