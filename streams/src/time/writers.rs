//! The watermark and the frontier that an app has published for a topic that it writes.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_streams_plan::OutputWatermarks;

use super::Time;

/// Beyond this, every other checkpoint of a partition is dropped, which only delays its watermark.
const MAX_CHECKPOINTS: usize = 4096;
/// An app without lag is quiet once it has not written to the topic for this long. That is longer
/// than its own sorters hold an event by default.
const QUIET_AFTER: Duration = Duration::from_secs(3);

/// What the writers of a topic promise about the records that they write afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Published {
    pub(crate) watermark: Time,
    /// The writers have processed their own input up to this stream time.
    pub(crate) frontier: Time,
    /// They have input that is not processed yet.
    pub(crate) has_lag: bool,
}

impl Published {
    const NOTHING: Self = Self {
        watermark: Time::MIN,
        frontier: Time::MIN,
        has_lag: true,
    };

    /// What holds for two writers together.
    pub(crate) fn lowest(self, other: Self) -> Self {
        Self {
            watermark: self.watermark.min(other.watermark),
            frontier: self.frontier.min(other.frontier),
            has_lag: self.has_lag || other.has_lag,
        }
    }
}

#[derive(Default)]
pub(crate) struct WriterLog {
    /// By stage and partition.
    tasks: BTreeMap<(String, u32), Published>,
    /// The highest that any instance has reported, by partition.
    ends: Vec<u64>,
    /// When one of them rose last.
    written_at: Duration,
    /// For each partition, by ascending offset: what holds for a reader that has reached it.
    checkpoints: Vec<Vec<(u64, Published)>>,
}

impl WriterLog {
    pub(crate) fn apply(&mut self, record: OutputWatermarks, partitions: u32, now: Duration) {
        for task in record.tasks {
            let published = Published {
                watermark: Time::from_millis(task.watermark_ms),
                frontier: task.frontier_ms.map_or(Time::MAX, Time::from_millis),
                has_lag: task.has_lag,
            };
            self.tasks.insert((task.stage, task.partition), published);
        }
        let planned = |stage: &String| record.stages.get(stage).copied().unwrap_or(0);
        self.tasks.retain(|(stage, task), _| *task < planned(stage));
        // The app has not written to partitions that it does not know yet.
        self.ends.resize(partitions as usize, 0);
        self.checkpoints.resize(partitions as usize, Vec::new());
        for (known, end) in self.ends.iter_mut().zip(&record.ends) {
            if *end > *known {
                *known = *end;
                self.written_at = now;
            }
        }
        let expected: u64 = record.stages.values().copied().map(u64::from).sum();
        if (self.tasks.len() as u64) < expected {
            return;
        }
        let Some(lowest) = self.tasks.values().copied().reduce(Published::lowest) else {
            return;
        };
        for (checkpoints, end) in self.checkpoints.iter_mut().zip(&self.ends) {
            add(checkpoints, *end, lowest);
        }
    }

    /// What holds for a reader that has processed a partition up to `position`.
    ///
    /// The frontier of a quiet app may never rise, so it does not limit a reader that has read all
    /// its records. The partition then follows the others like any quiet one.
    pub(crate) fn published_at(&self, partition: u32, position: u64, now: Duration) -> Published {
        let checkpoints = self.checkpoints.get(partition as usize);
        let reached = checkpoints.and_then(|checkpoints| {
            checkpoints[..checkpoints.partition_point(|(end, _)| *end <= position)].last()
        });
        let mut published = reached.map_or(Published::NOTHING, |(_, published)| *published);
        let end = self.ends.get(partition as usize);
        let has_read_all = end.is_some_and(|end| position >= *end);
        if has_read_all && !published.has_lag && now >= self.written_at + QUIET_AFTER {
            published.frontier = Time::MAX;
        }
        published
    }
}

fn add(checkpoints: &mut Vec<(u64, Published)>, end: u64, mut published: Published) {
    if let Some((_, last)) = checkpoints.last() {
        published.watermark = published.watermark.max(last.watermark);
        if published == *last {
            return;
        }
    }
    checkpoints.pop_if(|last| last.0 == end);
    if checkpoints.len() == MAX_CHECKPOINTS {
        *checkpoints = checkpoints.iter().copied().skip(1).step_by(2).collect();
    }
    checkpoints.push((end, published));
}

#[cfg(test)]
mod tests {
    use highwater_streams_plan::TaskWatermark;

    use super::*;

    /// One of two tasks reports. Times are in seconds.
    fn report(log: &mut WriterLog, (partition, watermark): (u32, i64), end: u64, has_lag: bool) {
        let task = TaskWatermark {
            stage: "copy".to_owned(),
            partition,
            watermark_ms: watermark * 1000,
            frontier_ms: Some((watermark + 1) * 1000),
            has_lag,
            is_idle: false,
        };
        let record = OutputWatermarks {
            stages: [("copy".to_owned(), 2)].into(),
            ends: vec![end],
            tasks: vec![task],
            ..OutputWatermarks::default()
        };
        log.apply(record, 1, Duration::ZERO);
    }

    #[test]
    fn a_reader_gets_the_watermark_of_the_slowest_task_once_it_has_read_their_records() {
        let mut log = WriterLog::default();
        report(&mut log, (0, 50), 10, false);
        assert_eq!(log.published_at(0, 10, Duration::ZERO), Published::NOTHING);
        report(&mut log, (1, 20), 8, false);
        report(&mut log, (1, 70), 30, false);
        let at = |position| {
            log.published_at(0, position, Duration::ZERO)
                .watermark
                .as_millis()
        };
        assert_eq!([9, 10, 29, 30].map(at), [i64::MIN, 20_000, 20_000, 50_000]);
        assert_eq!(
            log.published_at(0, 29, Duration::ZERO).frontier.as_millis(),
            21_000
        );
    }

    #[test]
    fn only_a_quiet_writer_without_lag_lets_a_reader_pass_its_frontier() {
        let mut log = WriterLog::default();
        let passes = |log: &WriterLog, position, now| {
            log.published_at(0, position, now).frontier == Time::MAX
        };
        report(&mut log, (0, 50), 10, false);
        assert!(!passes(&log, 10, QUIET_AFTER));
        report(&mut log, (1, 20), 10, true);
        assert!(!passes(&log, 10, QUIET_AFTER));
        report(&mut log, (1, 20), 10, false);
        assert!(!passes(&log, 10, QUIET_AFTER / 2));
        assert!(passes(&log, 10, QUIET_AFTER));
        report(&mut log, (1, 30), 20, false);
        assert!(!passes(&log, 10, QUIET_AFTER));
    }

    #[test]
    fn the_published_form_is_stable() {
        let json = r#"{"topic_id":"t","stages":{"copy":1},"ends":[4],
            "tasks":[{"stage":"copy","partition":0,"watermark_ms":7,"is_idle":false}]}"#;
        let mut log = WriterLog::default();
        log.apply(serde_json::from_str(json).unwrap(), 1, Duration::ZERO);
        assert_eq!(
            log.published_at(0, 4, Duration::ZERO).watermark.as_millis(),
            7
        );
    }
}
