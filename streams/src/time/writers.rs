//! The watermark that an app has published for a topic that it writes.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_streams_plan::OutputWatermarks;

use super::{Bounds, Mark, Time};

/// A task that has not repeated for this long that it is idle may be dead, and counts as active.
const IDLENESS_LASTS: Duration = Duration::from_secs(3);
/// Beyond this, every other checkpoint of a partition is dropped, which only delays its watermark.
const MAX_CHECKPOINTS: usize = 4096;

#[derive(Default)]
pub(crate) struct WriterLog {
    /// By stage and partition, with the time of the record.
    tasks: BTreeMap<(String, u32), (Mark, Time)>,
    /// The highest that any copy has reported, by partition.
    ends: Vec<u64>,
    /// For each partition: a reader that has reached the offset has the watermark. Both ascend.
    checkpoints: Vec<Vec<(u64, Time)>>,
}

impl WriterLog {
    pub(crate) fn apply(&mut self, record: OutputWatermarks, partitions: u32, written_at: Time) {
        for task in record.tasks {
            let mark = Mark {
                watermark: Time::from_millis(task.watermark_ms),
                is_idle: task.is_idle,
            };
            self.tasks
                .insert((task.stage, task.partition), (mark, written_at));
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
        let bounds = self.tasks.values().map(|(mark, at)| {
            let is_idle = mark.is_idle && *at + IDLENESS_LASTS >= written_at;
            Bounds::of(mark.watermark, is_idle)
        });
        let watermark = bounds.fold(Bounds::NONE, Bounds::and).watermark();
        for (checkpoints, end) in self.checkpoints.iter_mut().zip(&self.ends) {
            add(checkpoints, *end, watermark);
        }
    }

    /// The watermark of a reader that has processed a partition up to `position`.
    pub(crate) fn watermark_at(&self, partition: u32, position: u64) -> Time {
        let checkpoints = self.checkpoints.get(partition as usize);
        let reached = checkpoints.and_then(|checkpoints| {
            checkpoints[..checkpoints.partition_point(|(end, _)| *end <= position)].last()
        });
        reached.map_or(Time::MIN, |(_, watermark)| *watermark)
    }
}

fn add(checkpoints: &mut Vec<(u64, Time)>, end: u64, watermark: Time) {
    if checkpoints.last().is_some_and(|last| last.1 >= watermark) {
        return;
    }
    checkpoints.pop_if(|last| last.0 == end);
    if checkpoints.len() == MAX_CHECKPOINTS {
        *checkpoints = checkpoints.iter().copied().skip(1).step_by(2).collect();
    }
    checkpoints.push((end, watermark));
}

#[cfg(test)]
mod tests {
    use highwater_streams_plan::TaskWatermark;

    use super::*;

    /// One of two tasks reports. Times are in seconds.
    fn report(log: &mut WriterLog, (partition, watermark, is_idle): (u32, i64, bool), end: u64) {
        let task = TaskWatermark {
            stage: "copy".to_owned(),
            partition,
            watermark_ms: watermark * 1000,
            is_idle,
        };
        let record = OutputWatermarks {
            stages: [("copy".to_owned(), 2)].into(),
            ends: vec![end],
            tasks: vec![task],
            ..OutputWatermarks::default()
        };
        log.apply(record, 1, Time::from_millis(watermark * 1000));
    }

    #[test]
    fn a_reader_gets_the_watermark_of_the_slowest_task_once_it_has_read_their_records() {
        let mut log = WriterLog::default();
        report(&mut log, (0, 50, false), 10);
        assert_eq!(log.watermark_at(0, 10), Time::MIN);
        report(&mut log, (1, 20, false), 8);
        report(&mut log, (1, 70, false), 30);
        let at = |position| log.watermark_at(0, position).as_millis();
        assert_eq!([9, 10, 29, 30].map(at), [i64::MIN, 20_000, 20_000, 50_000]);
    }

    #[test]
    fn the_published_form_is_stable() {
        let json = r#"{"topic_id":"t","stages":{"copy":1},"ends":[4],
            "tasks":[{"stage":"copy","partition":0,"watermark_ms":7,"is_idle":false}]}"#;
        let mut log = WriterLog::default();
        log.apply(serde_json::from_str(json).unwrap(), 1, Time::MIN);
        assert_eq!(log.watermark_at(0, 4).as_millis(), 7);
    }

    #[test]
    fn an_idle_task_is_passed_only_while_it_repeats_that() {
        let mut log = WriterLog::default();
        report(&mut log, (0, 10, true), 0);
        report(&mut log, (1, 12, false), 0);
        report(&mut log, (1, 20, false), 0);
        assert_eq!(log.watermark_at(0, 0).as_millis(), 12_000);
    }
}
