//! Random input records, and when they are written.

use highwater_client::partition_of_key;
use rand::prelude::*;

use super::functions::{FIRST_CLOSING_KEY, KEYS};
use super::program::{Program, is_table_topic, pick};

/// The wall clock when a run begins, which is 2025-01-01T10:00:00Z.
pub(super) const START_MS: i64 = 1_735_725_600_000;
const DAY_MS: i64 = 86_400_000;
/// A record that is delayed by at most this is no straggler.
const MAX_DELAY_MS: i64 = 900;
/// Longer than any chain of windows, timers and expiries in a program.
const CLOSING_PAUSE_MS: i64 = 300_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InputKind {
    /// Each record is written at its event time.
    Ordered,
    Delayed,
    /// Delayed records of yesterday, written faster than they occurred.
    History,
    /// Delayed records with few different event times.
    EqualTimes,
    /// Delayed records of two keys, and perhaps none in one topic.
    EmptyPartitions,
    /// Delays of many seconds and stray event times. Only this kind has stragglers.
    Wild,
}

impl InputKind {
    pub(super) const ALL: [Self; 6] = [
        Self::Ordered,
        Self::Delayed,
        Self::History,
        Self::EqualTimes,
        Self::EmptyPartitions,
        Self::Wild,
    ];
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    /// The wall clock when the record is written.
    pub(super) written_ms: i64,
    pub(super) topic: usize,
    pub(super) partition: u32,
    pub(super) key: u32,
    /// `None` deletes a row.
    pub(super) value: Option<i64>,
    pub(super) time_ms: i64,
}

pub(super) struct Input {
    pub(super) kind: InputKind,
    /// In the order in which they are written.
    pub(super) records: Vec<Record>,
    /// Whether each partition ends with a record that is so much later that all timers fire.
    pub(super) is_closed: bool,
}

impl Input {
    pub(super) fn random(random: &mut StdRng, program: &Program, kind: InputKind) -> Self {
        let mut records = on_time(random, program, kind);
        for record in &mut records {
            record.written_ms += match kind {
                InputKind::Ordered => 0,
                InputKind::Wild if random.random_ratio(1, 10) => random.random_range(0..8000),
                _ => random.random_range(0..=MAX_DELAY_MS),
            };
        }
        records.sort_by_key(|record| record.written_ms);
        if kind != InputKind::Ordered {
            records = with_old_events(random, records);
        }
        let mut input = Self {
            kind,
            records,
            is_closed: program.depends_on_final_frontier() || random.random_ratio(1, 3),
        };
        if input.is_closed {
            input.close(program);
        }
        if kind == InputKind::History || (kind == InputKind::Wild && random.random()) {
            input.turn_into_history(random);
        }
        input
    }

    pub(super) fn last_written_ms(&self) -> i64 {
        self.records.last().map_or(START_MS, |last| last.written_ms)
    }

    fn close(&mut self, program: &Program) {
        let time_ms = self.last_written_ms() + CLOSING_PAUSE_MS;
        for topic in program.sources() {
            for partition in 0..program.topics[topic].partitions {
                let mut keys = FIRST_CLOSING_KEY..;
                let key = keys.find(|key| partition_of(program, topic, *key) == partition);
                self.records.push(Record {
                    written_ms: time_ms,
                    topic,
                    partition,
                    key: key.unwrap(),
                    value: if is_table_topic(topic) { None } else { Some(0) },
                    time_ms,
                });
            }
        }
    }

    fn turn_into_history(&mut self, random: &mut StdRng) {
        let speed = pick(random, &[1, 3, 20]);
        for record in &mut self.records {
            record.written_ms = START_MS + (record.written_ms - START_MS) / speed;
            record.time_ms -= DAY_MS;
            if self.kind == InputKind::Wild && random.random_ratio(1, 30) {
                record.time_ms += random.random_range(0..10_000);
            }
        }
    }
}

fn partition_of(program: &Program, topic: usize, key: u32) -> u32 {
    partition_of_key(key.to_string().as_bytes(), program.topics[topic].partitions)
}

/// Records that are written at their event times.
fn on_time(random: &mut StdRng, program: &Program, kind: InputKind) -> Vec<Record> {
    let mut topics = program.sources();
    let mut keys = KEYS.to_vec();
    if kind == InputKind::EmptyPartitions {
        keys.shuffle(random);
        keys.truncate(2);
        topics.shuffle(random);
        if topics.len() > 1 && random.random() {
            topics.pop();
        }
    }
    // Times on a grid often fall on the exact ends of windows and spans.
    let grid_ms = match kind {
        InputKind::EqualTimes => 500,
        _ => pick(random, &[1, 100]),
    };
    let mut now_ms = START_MS;
    let mut records = Vec::new();
    for _ in 0..random.random_range(15..60) {
        let longest_pause_ms = match random.random_range(0..200) {
            // Live watermarks then follow the clock.
            0 => 400_000,
            1..15 => 3000,
            _ => 200,
        };
        now_ms += random.random_range(0..longest_pause_ms);
        let time_ms = now_ms - now_ms % grid_ms;
        let topic = pick(random, &topics);
        let key = pick(random, &keys);
        let is_delete = is_table_topic(topic) && random.random_ratio(1, 6);
        records.push(Record {
            written_ms: time_ms,
            topic,
            partition: partition_of(program, topic, key),
            key,
            value: (!is_delete).then_some(random.random_range(0..1000)),
            time_ms,
        });
    }
    records
}

/// Adds events that break the disorder by far. Each directly follows a record of its partition and
/// so has that record's stream time, which keeps it from being a straggler.
fn with_old_events(random: &mut StdRng, records: Vec<Record>) -> Vec<Record> {
    let mut all = Vec::new();
    for record in records {
        all.push(record);
        if random.random_ratio(1, 8) {
            all.push(Record {
                value: Some(random.random_range(0..1000)),
                time_ms: record.time_ms - 100 * random.random_range(0..40),
                ..record
            });
        }
    }
    all
}
