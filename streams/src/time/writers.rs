//! The watermark and the frontier that an app has published for a topic that it writes.

use std::collections::BTreeMap;

use highwater_streams_plan::OutputWatermarks;

use super::Time;

/// Beyond this, every other checkpoint of a partition is dropped, which only delays its watermark.
const MAX_CHECKPOINTS: usize = 4096;

/// What the writers of a topic promise about the records that they write afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Published {
    pub(crate) watermark: Time,
    /// The writers have processed their own input up to this stream time.
    pub(crate) frontier: Time,
}

impl Published {
    const NOTHING: Self = Self {
        watermark: Time::MIN,
        frontier: Time::MIN,
    };

    /// What holds for two writers together.
    pub(crate) fn lowest(self, other: Self) -> Self {
        Self {
            watermark: self.watermark.min(other.watermark),
            frontier: self.frontier.min(other.frontier),
        }
    }
}

#[derive(Default)]
pub(crate) struct WriterLog {
    /// By stage and partition.
    tasks: BTreeMap<(String, u32), Published>,
    /// The highest that any instance has reported, by partition.
    ends: Vec<u64>,
    /// For each partition, by ascending offset: what holds for a reader that has reached it.
    checkpoints: Vec<Vec<(u64, Published)>>,
}

impl WriterLog {
    pub(crate) fn apply(&mut self, record: OutputWatermarks, partitions: u32) {
        for task in record.tasks {
            let published = Published {
                watermark: Time::from_millis(task.watermark_ms),
                frontier: task.frontier_ms.map_or(Time::MAX, Time::from_millis),
            };
            self.tasks.insert((task.stage, task.partition), published);
        }
        let planned = |stage: &String| record.stages.get(stage).copied().unwrap_or(0);
        self.tasks.retain(|(stage, task), _| *task < planned(stage));
        // The app has not written to partitions that it does not know yet.
        self.ends.resize(partitions as usize, 0);
        self.checkpoints.resize(partitions as usize, Vec::new());
        for (known, end) in self.ends.iter_mut().zip(&record.ends) {
            *known = *end.max(known);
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
    pub(crate) fn published_at(&self, partition: u32, position: u64) -> Published {
        let checkpoints = self.checkpoints.get(partition as usize);
        let reached = checkpoints.and_then(|checkpoints| {
            checkpoints[..checkpoints.partition_point(|(end, _)| *end <= position)].last()
        });
        reached.map_or(Published::NOTHING, |(_, published)| *published)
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
    fn report(log: &mut WriterLog, (partition, watermark): (u32, i64), end: u64) {
        let task = TaskWatermark {
            stage: "copy".to_owned(),
            partition,
            watermark_ms: watermark * 1000,
            frontier_ms: Some((watermark + 1) * 1000),
            is_idle: false,
        };
        let record = OutputWatermarks {
            stages: [("copy".to_owned(), 2)].into(),
            ends: vec![end],
            tasks: vec![task],
            ..OutputWatermarks::default()
        };
        log.apply(record, 1);
    }

    #[test]
    fn a_reader_gets_the_watermark_of_the_slowest_task_once_it_has_read_their_records() {
        let mut log = WriterLog::default();
        report(&mut log, (0, 50), 10);
        assert_eq!(log.published_at(0, 10), Published::NOTHING);
        report(&mut log, (1, 20), 8);
        report(&mut log, (1, 70), 30);
        let at = |position| log.published_at(0, position).watermark.as_millis();
        assert_eq!([9, 10, 29, 30].map(at), [i64::MIN, 20_000, 20_000, 50_000]);
        assert_eq!(log.published_at(0, 29).frontier.as_millis(), 21_000);
    }

    #[test]
    fn the_published_form_is_stable() {
        let json = r#"{"topic_id":"t","stages":{"copy":1},"ends":[4],
            "tasks":[{"stage":"copy","partition":0,"watermark_ms":7,"is_idle":false}]}"#;
        let mut log = WriterLog::default();
        log.apply(serde_json::from_str(json).unwrap(), 1);
        assert_eq!(log.published_at(0, 4).watermark.as_millis(), 7);
    }
}
