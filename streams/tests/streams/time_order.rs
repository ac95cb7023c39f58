//! Joins of tables and `regroup` with `in_time_order`, on random changes that arrive in any way.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_streams::aggregate::sum;
use highwater_streams::{App, Table, TestDriver, Topic};
use rand::prelude::*;

use crate::arrivals::time;

const KEYS: u32 = 6;
const SPAN: Duration = Duration::from_secs(20);
const SPAN_MS: i64 = 20_000;
const TOPICS: [&str; 3] = ["left", "right", "events"];
const EVENTS: usize = 2;

type Rows = Table<u32, u32>;
type Snapshot = BTreeMap<u32, u32>;

/// A change of a table, or an event whose value is its number.
#[derive(Clone, Copy)]
struct Record {
    topic: usize,
    key: u32,
    value: Option<u32>,
    /// Milliseconds after 10:00.
    time: i64,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Join,
    JoinOn,
    Regroup,
}

fn combine(left: Option<&u32>, right: Option<&u32>) -> u32 {
    (left.unwrap_or(&7) * 31 + right.unwrap_or(&11)) % 10_007
}

impl Step {
    fn build(self, left: &Rows, right: &Rows) -> Rows {
        match self {
            Self::Join => left.outer_join(right, |left, right| Some(combine(left, right))),
            Self::JoinOn => left.join_on(
                right,
                |left| left % KEYS,
                |left, right| Some(combine(Some(left), Some(right?))),
            ),
            Self::Regroup => {
                (left.regroup(|_, row| (row % 3, *row))).aggregate(sum(|row: &u32| *row))
            }
        }
    }

    fn calculate(self, left: &Snapshot, right: &Snapshot) -> Snapshot {
        let mut rows = Snapshot::new();
        for key in 0..KEYS {
            match (self, left.get(&key), right.get(&key)) {
                (Self::Join, None, None) | (Self::JoinOn | Self::Regroup, None, _) => {}
                (Self::Join, left, right) => rows.extend([(key, combine(left, right))]),
                (Self::JoinOn, Some(left), _) => {
                    let right = right.get(&(left % KEYS));
                    rows.extend(right.map(|right| (key, combine(Some(left), Some(right)))));
                }
                (Self::Regroup, Some(row), _) => *rows.entry(row % 3).or_default() += row,
            }
        }
        rows
    }
}

struct Case {
    chance: StdRng,
    steps: Vec<Step>,
    topics: [Topic<u32, u32>; 3],
    /// In the order of their arrival.
    records: Vec<Record>,
}

impl Case {
    /// The topics say that their disorder is at most `SPAN`.
    fn new(seed: u64, disorder: i64) -> Self {
        let mut chance = StdRng::seed_from_u64(seed);
        let (mut records, mut now) = (Vec::new(), 0);
        for number in 0..chance.random_range(1..150) {
            now += chance.random_range(0..[1, 2, 4000, 15_000][number as usize % 4]);
            let topic = chance.random_range(0..TOPICS.len());
            let row = chance
                .random_ratio(5, 6)
                .then(|| chance.random_range(0..99));
            records.push(Record {
                topic,
                key: chance.random_range(0..KEYS),
                value: if topic == EVENTS { Some(number) } else { row },
                time: now - chance.random_range(0..disorder),
            });
        }
        if chance.random() {
            let turns = [(); 3].map(|()| chance.random_range(0..3));
            records.sort_by_key(|record| turns[record.topic]);
        }
        let steps = (0..chance.random_range(1..4)).map(|_| chance.random_range(0..3));
        let steps = steps.map(|kind| [Step::Join, Step::JoinOn, Step::Regroup][kind]);
        Self {
            steps: steps.collect(),
            topics: TOPICS.map(|name| {
                let topic = Topic::json(name).disorder(SPAN).max_delay(Duration::MAX);
                topic.partitions(chance.random_range(1..4))
            }),
            chance,
            records,
        }
    }

    fn build(&self, app: &App, expires: bool) -> Rows {
        let (mut rows, mut right) = (app.table(&self.topics[0]), app.table(&self.topics[1]));
        if expires {
            right = right.expire_after(SPAN);
        }
        for (number, step) in self.steps.iter().enumerate() {
            rows = (step.build(&rows, &right).in_time_order()).named(&format!("step{number}"));
        }
        rows
    }

    fn feed(&mut self, driver: &TestDriver) {
        driver.set_clock(time(86_400_000));
        let is_backlog = self.chance.random();
        for record in &self.records {
            let input = driver.input(&self.topics[record.topic]);
            match record.value {
                Some(value) => input.send(record.key, value, time(record.time)),
                None => input.delete(record.key, time(record.time)),
            }
            match self.chance.random_range(0..10) {
                _ if is_backlog => {}
                0 => driver.crash(),
                1 | 2 => driver.commit(),
                _ => {}
            }
        }
        // What is not committed is read again, as a backlog.
        driver.crash();
    }

    /// The rows as of `now`. A change counts from the newest time that its key has had.
    fn calculate(&self, now: i64, expires: bool) -> Snapshot {
        let [mut rows, right] = [0, 1].map(|topic| {
            let row_of = |key: u32| {
                let changes = self.records.iter();
                let changes = changes.filter(|it| (it.topic, it.key) == (topic, key));
                let known = Vec::from_iter(changes.take_while(|it| it.time <= now));
                let age = now - known.iter().map(|it| it.time).max()?;
                let has_expired = expires && topic == 1 && age >= SPAN_MS;
                Some((key, known.last()?.value.filter(|_| !has_expired)?))
            };
            Snapshot::from_iter((0..KEYS).filter_map(row_of))
        });
        for step in &self.steps {
            rows = step.calculate(&rows, &right);
        }
        rows
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..crate::arrivals::seed_count() / 6
}

#[test]
fn each_event_finds_the_row_of_its_time() {
    for seed in seeds() {
        // A row expires by the time of its own change, so those of a key must be in order.
        let expires = seed % 3 == 0;
        let mut case = Case::new(seed, if expires { 1 } else { SPAN_MS });
        let (app, out) = (App::new("app"), Topic::json("out"));
        let rows = case.build(&app, expires).versioned(SPAN);
        let events = app.stream(&case.topics[EVENTS]);
        (events.with_table(&rows, |number, row| Some((number, row.copied())))).to(&out);
        let driver = app.test();
        case.feed(&driver);
        if expires {
            // The end of a run expires nothing.
            for topic in &case.topics {
                driver.input(topic).watermark(time(3_600_000));
            }
        }
        driver.finish();

        let found = BTreeMap::from_iter(driver.output(&out).take().into_iter().map(|it| it.1));
        let events = case.records.iter().filter(|it| it.topic == EVENTS);
        let expected = BTreeMap::from_iter(events.map(|event| {
            let rows = case.calculate(event.time, expires);
            (event.value.unwrap(), rows.get(&event.key).copied())
        }));
        assert_eq!(found, expected, "seed {seed}: {:?}", case.steps);
        assert_eq!(driver.late().len(), 0, "seed {seed}");
    }
}

#[test]
fn the_last_rows_are_exact_also_if_changes_are_far_behind_the_watermark() {
    for seed in seeds() {
        let mut case = Case::new(seed, 6 * SPAN_MS);
        case.records.retain(|record| record.topic != EVENTS);
        let (app, out) = (App::new("app"), Topic::json("out"));
        case.build(&app, false).to(&out);
        let driver = app.test();
        case.feed(&driver);
        driver.finish();

        let last = BTreeMap::from_iter(driver.output(&out).take_changes());
        let found = Snapshot::from_iter(last.into_iter().filter_map(|(key, it)| Some((key, it?))));
        let expected = case.calculate(3_600_000, false);
        assert_eq!(found, expected, "seed {seed}: {:?}", case.steps);
    }
}

#[test]
#[should_panic(expected = "`in_time_order` must directly follow a join of tables")]
fn it_is_refused_behind_another_step() {
    let app = App::new("app");
    let events = app.stream(&Topic::<u32, u32>::json("events"));
    events.count().in_time_order().to(&Topic::json("out"));
    app.test().commit();
}
