//! Random programs run twice: undisturbed, and in passes of a few timers with commits and crashes
//! between any two. The results are the same.

mod program;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_client::partition_of_key;
use highwater_kit::setting;
use rand::prelude::*;
use tokio::runtime::{Builder, Runtime};

use self::program::{KEYS, Program, SPAN, topic};
use super::super::Simulation;
use crate::error::Result;
use crate::host::Host;
use crate::task::{Announce, TopicWriter, Worked};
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

/// Runs the tasks of a simulation a little at a time.
struct Disturber {
    chance: StdRng,
    /// Calls make progress only while this is driven.
    runtime: Runtime,
}

impl Disturber {
    fn new(seed: u64, simulation: &mut Simulation) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let host = Host::new(Some(runtime.handle().clone()));
        for simulated in &mut simulation.tasks {
            simulated.host = Arc::clone(&host);
        }
        simulation.crash()?;
        let chance = StdRng::seed_from_u64(seed);
        Ok(Self { chance, runtime })
    }

    /// Gives each task at most one pass, and returns whether anything happened.
    fn turn(&mut self, simulation: &mut Simulation, is_gentle: bool) -> Result<bool> {
        let mut is_busy = self.runtime.metrics().num_alive_tasks() > 0;
        if is_gentle || self.chance.random() {
            self.runtime.block_on(tokio::task::yield_now());
        }
        for it in &mut simulation.tasks {
            if !is_gentle && self.chance.random_ratio(1, 8) {
                it.reopen(&simulation.plan, simulation.now)?;
                it.is_finished = false;
            }
            if is_gentle || self.chance.random() {
                it.fetch(&simulation.topics, simulation.now)?;
            }
            if is_gentle || self.chance.random_ratio(3, 4) {
                let most = *[1, 1, 1, 2, 8].choose(&mut self.chance).unwrap();
                is_busy |= it.task.work(&it.store, most, simulation.now)? != Worked::Nothing;
            }
        }
        if !is_busy || self.chance.random() {
            is_busy |= simulation.seal(Announce::Changes)?;
        }
        Ok(is_busy || self.runtime.metrics().num_alive_tasks() > 0)
    }

    /// Works until nothing more happens. With `ends` the inputs end stage by stage.
    fn settle(&mut self, simulation: &mut Simulation, ends: bool) -> Result<()> {
        for turn in 0..20_000 {
            let is_unfinished = ends && simulation.end_complete_inputs();
            if !self.turn(simulation, true)? && !is_unfinished {
                return Ok(());
            }
            // The last turns are gentle, because a task may need many in a row.
            for _ in (0..self.chance.random_range(0..6)).filter(|_| turn < 1000) {
                self.turn(simulation, false)?;
                // What a timer by the clock emits after the end of time is late.
                if !ends && self.chance.random_ratio(1, 6) {
                    simulation.now.wall = simulation.now.wall + SPAN;
                    simulation.now.elapsed += SPAN;
                }
            }
        }
        panic!("the tasks do not come to an end");
    }
}

/// See [`topic`].
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    results: Vec<(u32, i64, Time)>,
    table: BTreeMap<u32, i64>,
    sums: BTreeMap<u32, i64>,
    late: Vec<String>,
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
            ..Self::default()
        };
        outcome.results.sort();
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

fn run(seed: u64, input: Input, is_disturbed: bool) -> Outcome {
    let mut chance = StdRng::seed_from_u64(seed);
    let (program, partitions) = (
        Program::new(chance.random(), input == Input::Backlog),
        chance.random_range(1..3),
    );
    println!("seed {seed}: {input:?}, {}", program.steps.join(" "));
    let driver = program.app.test().partitions(partitions);
    driver.run(|simulation| {
        simulation.now.wall = at("23:00");
        let disturber = is_disturbed.then(|| Disturber::new(seed, simulation));
        let mut disturber = disturber.transpose()?;
        let mut settle = |simulation: &mut Simulation, ends| match &mut disturber {
            Some(disturber) => disturber.settle(simulation, ends),
            None if ends => simulation.finish(),
            None => simulation.settle(),
        };
        for burst in input.bursts(&mut chance) {
            append(simulation, &burst, partitions);
            settle(simulation, false)?;
        }
        for _ in 0..4 {
            simulation.now.wall = simulation.now.wall + Duration::from_mins(1);
            settle(simulation, false)?;
        }
        settle(simulation, true)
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
    let disturbed = run(seed, input, true);
    if input != Input::Stragglers {
        assert_eq!(disturbed.late, [""; 0], "seed {seed}");
        assert_eq!(disturbed, run(seed, input, false), "seed {seed}");
    }
}

#[test]
fn results_do_not_depend_on_where_passes_end_and_tasks_commit_or_crash() {
    (0..setting("HIGHWATER_STREAMS_INTERRUPTIONS", 40)).for_each(check);
}
