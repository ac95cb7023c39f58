//! Random programs on random inputs that arrive in any way. The results are those of a plain
//! calculation, and an event is late only if it broke the stated disorder.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_kit::{quick_or_thorough, setting};
use highwater_streams::aggregate::{count, sum};
use highwater_streams::{
    App, Pattern, Session, Sliding, Stream, TestDriver, Time, Topic, Tumbling, Windowed, Within, at,
};
use rand::prelude::*;
use serde::{Deserialize, Serialize};

const SPAN: i64 = 20_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Event {
    id: u32,
    side: usize,
    /// The record's key, and another one.
    keys: [u32; 2],
    /// Milliseconds after 10:00. No two events have the same.
    time: i64,
}

type Events = Stream<u32, Event>;
/// A key, and numbers that describe a result.
type Row = (u32, Vec<i64>);

#[derive(Clone, Copy, Debug)]
enum Program {
    Tumbling,
    LeftJoin,
    MergedTumbling,
    Sliding,
    Sessions,
    WindowOverWindows,
    AsOf,
    Absence,
    SortedPairs,
    Deduplicated,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Arrival {
    LoadedFirst,
    LoadedLater,
    LeftThenRight,
    RightThenLeft,
    Live,
}

fn span() -> Duration {
    Duration::from_millis(SPAN.unsigned_abs())
}

/// Milliseconds after 10:00.
pub(crate) fn time(millis: i64) -> Time {
    Time::from_millis(at("10:00").as_millis() + millis)
}

fn window_row(window: Windowed<u64>) -> Vec<i64> {
    let [start, end] = [window.start, window.end].map(|it| it.as_millis() - time(0).as_millis());
    vec![start, end, window.value.cast_signed()]
}

fn pair(left: &Event, right: Option<&Event>) -> Vec<i64> {
    vec![left.id.into(), right.map_or(-1, |right| right.id.into())]
}

/// The counts of windows of this size that begin so often.
fn windows(events: &[&Event], size: i64, every: i64) -> Vec<Vec<i64>> {
    let mut counts = BTreeMap::<i64, i64>::new();
    for event in events {
        for back in 0..size / every {
            *counts
                .entry((event.time / every - back) * every)
                .or_default() += 1;
        }
    }
    Vec::from_iter(
        counts
            .into_iter()
            .map(|(at, count)| vec![at, at + size, count]),
    )
}

impl Program {
    /// For the first three, a late event is as if it had not been sent.
    const ALL: [Self; 10] = [
        Self::Tumbling,
        Self::LeftJoin,
        Self::MergedTumbling,
        Self::Sliding,
        Self::Sessions,
        Self::WindowOverWindows,
        Self::AsOf,
        Self::Absence,
        Self::SortedPairs,
        Self::Deduplicated,
    ];

    fn build(self, left: &Events, right: &Events) -> Stream<u32, Vec<i64>> {
        let counts = |events: &Events, windows| events.window(windows).count();
        match self {
            Self::Tumbling => counts(left, Tumbling::of(span())).map(window_row),
            Self::MergedTumbling => {
                counts(&left.merge(right), Tumbling::of(span())).map(window_row)
            }
            Self::Sliding => counts(left, Sliding::of(span() * 2, span())).map(window_row),
            Self::Sessions => counts(left, Session::with_gap(span())).map(window_row),
            Self::WindowOverWindows => (counts(left, Tumbling::of(span())).key_by(|_| 0))
                .window(Tumbling::of(span() * 3))
                .aggregate(sum(|window: &Windowed<u64>| window.value))
                .named("total")
                .map(window_row),
            Self::LeftJoin => left.join(right, Within::around(span())).left(pair),
            Self::AsOf => {
                // `latest` would leave out the versions that are out of order.
                let rows = right.sort_by_time().latest().versioned(span());
                left.with_table(&rows, |event, row| Some(pair(&event, row)))
            }
            Self::Absence => {
                let pattern = Pattern::first("left", |event: &Event| event.side == 0)
                    .without("right", |event| event.side == 1);
                let found = left.merge(right).find(pattern.within(span()).overlapping());
                found.map(|_, found| pair(&found.get("left")[0], None))
            }
            Self::SortedPairs => (left.sort_by_time())
                .window_by_count(2, (count(), sum(|event: &Event| i64::from(event.id))))
                .map(|(_, ids)| vec![ids]),
            Self::Deduplicated => (left.merge(left).deduplicate(Duration::from_millis(1)))
                .map(|event| pair(&event, None)),
        }
    }

    /// The events of one key, each side in the order of time.
    fn calculate(self, left: &[&Event], right: &[&Event]) -> Vec<Vec<i64>> {
        let near = |of: &Event, range: std::ops::RangeInclusive<i64>| {
            Vec::from_iter(
                right
                    .iter()
                    .filter(|it| range.contains(&(it.time - of.time))),
            )
        };
        let each = left.iter();
        match self {
            Self::Tumbling => windows(left, SPAN, SPAN),
            Self::MergedTumbling => windows(&[left, right].concat(), SPAN, SPAN),
            Self::Sliding => windows(left, 2 * SPAN, SPAN),
            Self::WindowOverWindows => windows(left, 3 * SPAN, 3 * SPAN),
            Self::Deduplicated => each.map(|event| pair(event, None)).collect(),
            Self::Sessions => (left.chunk_by(|one, next| next.time - one.time < SPAN))
                .map(|it| {
                    vec![
                        it[0].time,
                        it[it.len() - 1].time + SPAN,
                        it.len().try_into().unwrap(),
                    ]
                })
                .collect(),
            Self::LeftJoin => {
                Vec::from_iter(each.flat_map(|event| match &near(event, -SPAN..=SPAN)[..] {
                    [] => vec![pair(event, None)],
                    partners => partners.iter().map(|it| pair(event, Some(it))).collect(),
                }))
            }
            Self::AsOf => each
                .map(|it| pair(it, near(it, i64::MIN..=0).pop().copied()))
                .collect(),
            Self::Absence => (each.filter(|it| near(it, 0..=SPAN - 1).is_empty()))
                .map(|event| pair(event, None))
                .collect(),
            Self::SortedPairs => (left.as_chunks::<2>().0.iter())
                .map(|two| vec![i64::from(two[0].id + two[1].id)])
                .collect(),
        }
    }
}

struct Case {
    chance: StdRng,
    program: Program,
    arrival: Arrival,
    /// For each side, the index of the key that the program works by.
    keys: [usize; 2],
    disorder: i64,
    /// In the order of their arrival, with its time.
    events: Vec<(i64, Event)>,
    /// The ids of those that break the disorder.
    stragglers: BTreeSet<u32>,
}

impl Case {
    fn new(seed: u64) -> Self {
        use Arrival::{LeftThenRight, Live, LoadedFirst, LoadedLater, RightThenLeft};
        let mut chance = StdRng::seed_from_u64(seed);
        let program = chance.random_range(0..Program::ALL.len());
        let disorder = chance.random_range(0..15_000);
        let arrivals = [LoadedFirst, LoadedLater, LeftThenRight, RightThenLeft, Live];
        let arrival = *arrivals.choose(&mut chance).unwrap();
        let (mut events, mut stragglers, mut now) = (Vec::new(), BTreeSet::new(), 0);
        let delays: [i64; 2] = [(); 2].map(|()| chance.random_range(0..20_000));
        for id in 0..chance.random_range(1..120) {
            now += chance.random_range(1..[50, 5000, 5000, 60_000][id as usize % 4]);
            let side = chance.random_range(0..2);
            let mut arrives = now + delays[side] + chance.random_range(0..=disorder);
            if program < 3 && chance.random_ratio(1, 15) {
                arrives += 200_000;
                stragglers.insert(id);
            }
            // A producer pauses for 20 s in each two minutes.
            arrives = arrives.max(arrives / 120_000 * 120_000 + 20_000);
            let keys = [(); 2].map(|()| chance.random_range(0..4));
            events.push((
                arrives,
                Event {
                    id,
                    side,
                    keys,
                    time: now,
                },
            ));
        }
        events.sort_by_key(|(arrives, event)| match arrival {
            LeftThenRight => (event.side, *arrives),
            RightThenLeft => (1 - event.side, *arrives),
            _ => (0, *arrives),
        });
        Self {
            keys: [(); 2].map(|()| chance.random_range(0..2)),
            program: Program::ALL[program],
            chance,
            arrival,
            disorder,
            events,
            stragglers,
        }
    }

    fn inputs(&mut self, app: &App) -> ([Topic<u32, Event>; 2], [Events; 2]) {
        let topics = ["left", "right"].map(|name| {
            let topic = Topic::<u32, Event>::json(name).partitions(self.chance.random_range(1..5));
            topic.disorder(Duration::from_millis(self.disorder.unsigned_abs()))
        });
        let streams = [0, 1].map(|side| match self.keys[side] {
            0 => app.stream(&topics[side]),
            _ => app.stream(&topics[side]).key_by(|event| event.keys[1]),
        });
        (topics, streams)
    }

    fn feed(&mut self, driver: &TestDriver, topics: &[Topic<u32, Event>; 2]) {
        let is_live = self.arrival == Arrival::Live;
        driver.set_clock(time(if is_live { 0 } else { 86_400_000 }));
        let mut clock = 0;
        for (arrives, event) in &self.events {
            if is_live {
                let waited = arrives - std::mem::replace(&mut clock, *arrives);
                driver.advance_clock(Duration::from_millis(waited.unsigned_abs()));
            }
            let input = driver.input(&topics[event.side]);
            input.send(event.keys[0], event.clone(), time(event.time));
            match self.chance.random_range(0..10) {
                _ if self.arrival == Arrival::LoadedFirst => {}
                0 => driver.crash(),
                1 | 2 => driver.commit(),
                3 if !is_live => driver.advance_clock(Duration::from_mins(10)),
                _ => {}
            }
        }
        // What is not committed is read again, as a backlog.
        driver.crash();
        driver.advance_clock(Duration::from_mins(10));
        driver.finish();
    }

    fn expected(&self, late: &BTreeSet<u32>) -> Vec<Row> {
        let mut by_key = BTreeMap::<u32, [Vec<&Event>; 2]>::new();
        for (_, event) in self.events.iter().filter(|it| !late.contains(&it.1.id)) {
            let is_total = matches!(self.program, Program::WindowOverWindows);
            let key = if is_total {
                0
            } else {
                event.keys[self.keys[event.side]]
            };
            let side = &mut by_key.entry(key).or_default()[event.side];
            side.insert(side.partition_point(|it| it.time < event.time), event);
        }
        let rows = by_key.iter().flat_map(|(key, [left, right])| {
            let rows = self.program.calculate(left, right);
            rows.into_iter().map(|row| (*key, row))
        });
        rows.collect()
    }
}

/// How many random cases to run. Tests with slower cases run a fraction of them.
pub(crate) fn seed_count() -> u64 {
    setting("HIGHWATER_STREAMS_SEEDS", quick_or_thorough(90, 450))
}

fn check(seed: u64) {
    let mut case = Case::new(seed);
    let (app, out) = (App::new("app"), Topic::json("out"));
    let (topics, [left, right]) = case.inputs(&app);
    case.program.build(&left, &right).to(&out);
    let driver = app.test();
    case.feed(&driver, &topics);

    let about = format!("seed {seed}: {:?}, {:?}", case.program, case.arrival);
    let late = driver.late().into_iter().map(|it| it.value.unwrap());
    let late = late.map(|json| serde_json::from_slice::<Event>(&json).expect(&about).id);
    let late = BTreeSet::from_iter(late);
    assert!(
        late.is_subset(&case.stragglers),
        "{about}: {late:?} are late"
    );
    let (mut found, mut expected) = (driver.output(&out).take(), case.expected(&late));
    found.sort();
    expected.sort();
    assert_eq!(found, expected, "{about}");
}

#[test]
fn results_do_not_depend_on_how_or_when_the_input_arrives() {
    (0..seed_count()).for_each(check);
}

/// The fold itself notes which events it has put together.
fn check_expiry(seed: u64) {
    let (mut case, app) = (Case::new(seed), App::new("app"));
    (case.events).retain(|(_, event)| !case.stragglers.contains(&event.id));
    let (topics, [left, right]) = case.inputs(&app);
    let states = Arc::<Mutex<BTreeSet<BTreeSet<i64>>>>::default();
    let noted = Arc::clone(&states);
    let add = move |times: &mut BTreeSet<i64>, event: &Event| {
        times.insert(event.time);
        noted.lock().unwrap().insert(times.clone());
    };
    let events = left.merge(&right).sort_by_time();
    let rows = events.fold(BTreeSet::new(), add);
    rows.expire_after(span()).to(&Topic::json("out"));
    case.feed(&app.test(), &topics);

    let key_and_time = |(_, event): &(i64, Event)| (event.keys[case.keys[event.side]], event.time);
    let events = Vec::from_iter(BTreeSet::from_iter(case.events.iter().map(key_and_time)));
    let runs = events.chunk_by(|one, next| one.0 == next.0 && next.1 - one.1 < SPAN);
    let runs = BTreeSet::from_iter(runs.map(|run| BTreeSet::from_iter(run.iter().map(|it| it.1))));
    let states = states.lock().unwrap();
    let is_whole = |run: &BTreeSet<i64>| states.iter().any(|state| run.is_subset(state));
    assert!(runs.iter().all(is_whole), "seed {seed}: a run was split");
    let is_of_one_run = |state: &BTreeSet<i64>| runs.iter().any(|run| state.is_subset(run));
    let are_apart = states.iter().all(is_of_one_run);
    assert!(are_apart, "seed {seed}: runs were mixed");
}

#[test]
fn an_aggregate_of_sorted_events_expires_neither_early_nor_late() {
    (0..seed_count() / 4).for_each(check_expiry);
}
