//! Random programs run twice: undisturbed, and in passes of a few timers with commits, crashes,
//! restores and an upgrade between any two. The results are the same.

mod disturber;
mod program;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use highwater_client::partition_of_key;
use highwater_kit::{quick_or_thorough, setting};
use rand::prelude::*;

use self::disturber::Disturber;
use self::program::{KEYS, Program, SPAN, topic};
use super::super::Simulation;
use crate::error::Result;
use crate::task::TopicWriter;
use crate::{TestDriver, Time, at};

/// A topic, a key, a value and a time.
type Sent = (&'static str, u32, i64, Time);

/// How the input arrives.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Input {
    /// In the order of time, and before the app starts.
    Backlog,
    /// In bursts, within the stated disorder.
    Bursts,
    /// Some events are far behind. Which steps still take them depends on the commits.
    Stragglers,
}

impl Input {
    fn bursts(self, chance: &mut StdRng) -> Vec<Vec<Sent>> {
        let (mut bursts, mut now) = (vec![Vec::new()], at("10:00"));
        if self == Self::Backlog {
            bursts[0].extend((0..KEYS).map(|key| ("references", key, key.into(), now)));
        }
        for _ in 0..chance.random_range(20..80) {
            let pause = [300, 30_000][usize::from(chance.random_ratio(1, 12))];
            now = now.plus(chance.random_range(1..pause));
            let (mut name, mut key, mut time) = ("events", chance.random_range(0..KEYS), now);
            match self {
                Self::Backlog if chance.random_ratio(1, 3) => (name, key) = ("rows", key % 3),
                Self::Backlog => {}
                Self::Stragglers if chance.random_ratio(1, 5) => time = now - SPAN * 4,
                _ => time = now.plus(-chance.random_range(0..5000)),
            }
            if self != Self::Backlog && chance.random_ratio(1, 15) {
                bursts.push(Vec::new());
            }
            let sent = (name, key, chance.random_range(0..100), time);
            bursts.last_mut().unwrap().push(sent);
        }
        bursts
    }
}

fn append(simulation: &mut Simulation, burst: &[Sent], partitions: u32) {
    for (name, key, value, time) in burst {
        let (key, value) = (key.to_string().into_bytes(), value.to_string().into_bytes());
        let mut writer = TopicWriter::new(&simulation.plan, name);
        let partition = partition_of_key(&key, partitions);
        (writer.write(partition, *time, Some(&key), Some(&value), &[])).unwrap();
        simulation.append(writer.take().remove(0));
    }
}

/// See [`topic`].
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    results: Vec<(u32, i64, Time)>,
    table: BTreeMap<u32, i64>,
    sums: BTreeMap<u32, i64>,
    late: Vec<String>,
    dead: Vec<(String, Option<Bytes>)>,
}

impl Outcome {
    fn of(driver: &TestDriver) -> Self {
        let output = |name| driver.output(&topic(name));
        let mut closed = BTreeSet::new();
        for window in output("closed").take() {
            assert!(closed.insert(window), "{window:?} has closed twice");
        }
        let mut outcome = Self {
            results: output("results").take_timed(),
            late: Vec::from_iter(driver.late().into_iter().map(|late| late.step)),
            dead: Vec::from_iter(
                driver
                    .dead()
                    .into_iter()
                    .map(|dead| (dead.step, dead.value)),
            ),
            ..Self::default()
        };
        outcome.results.sort();
        outcome.dead.sort();
        for (key, row) in output("table").take_changes() {
            outcome.table.remove(&key);
            outcome.table.extend(row.map(|row| (key, row)));
        }
        for (key, sum) in output("sums").take() {
            *outcome.sums.entry(key).or_default() += sum;
        }
        outcome
    }
}

fn settle(
    simulation: &mut Simulation,
    disturber: &mut Option<Disturber>,
    ends: bool,
) -> Result<()> {
    match disturber {
        Some(disturber) => disturber.settle(simulation, ends),
        None if ends => simulation.finish(),
        None => simulation.settle(),
    }
}

/// A disturbed run begins with the program's first version, and any other with its second.
fn run(seed: u64, input: Input, mut disturber: Option<Disturber>) -> Outcome {
    let mut chance = StdRng::seed_from_u64(seed);
    let (of_program, partitions) = (chance.random(), chance.random_range(1..3));
    let first = Program::new(of_program, input == Input::Backlog, false);
    let program = Program::new(of_program, input == Input::Backlog, true);
    println!("seed {seed}: {input:?}, {}", program.steps.join(" "));
    let [first, driver] = [first.app, program.app].map(|app| app.test().partitions(partitions));
    let bursts = input.bursts(&mut chance);
    let upgrade = chance.random_range(0..bursts.len());
    driver.run(|simulation| {
        simulation.now.wall = at("23:00");
        if let Some(disturber) = &mut disturber {
            disturber.deploy(simulation, &first)?;
        }
        for (index, burst) in bursts.iter().enumerate() {
            append(simulation, burst, partitions);
            if let Some(disturber) = disturber.as_mut().filter(|_| index == upgrade) {
                for _ in 0..disturber.chance.random_range(0..100) {
                    disturber.turn(simulation, false)?;
                }
                disturber.deploy(simulation, &driver)?;
            }
            settle(simulation, &mut disturber, false)?;
        }
        let probes = Vec::from_iter((0..KEYS).map(|key| ("probes", key, 0, at("11:00"))));
        append(simulation, &probes, partitions);
        for _ in 0..4 {
            simulation.now.wall = simulation.now.wall + Duration::from_mins(1);
            settle(simulation, &mut disturber, false)?;
        }
        settle(simulation, &mut disturber, true)
    });
    let mut outcome = Outcome::of(&driver);
    // The end of the input fires no timers by the clock, so it leaves what they hold.
    if program.steps.iter().any(|step| step.starts_with("clock")) {
        outcome.sums.clear();
    }
    outcome
}

fn check(seed: u64) {
    let input = match seed % 4 {
        0 => Input::Backlog,
        1 => Input::Stragglers,
        _ => Input::Bursts,
    };
    let is_in_time = input != Input::Stragglers;
    let disturber = Disturber::new(seed, seed % 9 == 2, is_in_time);
    let disturbed = run(seed, input, Some(disturber));
    if is_in_time {
        assert_eq!(disturbed.late, [""; 0], "seed {seed}");
        assert_eq!(disturbed, run(seed, input, None), "seed {seed}");
    }
}

#[test]
fn results_do_not_depend_on_where_passes_end_and_tasks_commit_or_crash() {
    let count = setting("HIGHWATER_STREAMS_INTERRUPTIONS", quick_or_thorough(8, 24));
    (0..count).for_each(check);
}
