//! The same records give the same results: random programs run as a backlog, live and with kills,
//! on one instance and on five, and each run must equal the [`oracle`].
//!
//! A default run has a few programs that cover every operator. `HIGHWATER_STREAMS_PROGRAMS` sets
//! the number of programs instead. `HIGHWATER_SEED` sets the first seed, and alone it runs only
//! that program and prints its input.

mod app;
mod cluster;
mod functions;
mod input;
mod oracle;
mod outcome;
mod program;

use std::collections::HashSet;
use std::mem::discriminant;

use highwater_kit::{quick_or_thorough, setting};
use rand::prelude::*;

use self::cluster::{Cluster, Mode};
use self::input::{Input, InputKind};
use self::outcome::Outcome;
use self::program::{Operator, Program, pick};
use crate::error::catch_panic;

/// Joins of joins can have so many results that a run would take minutes.
const MAX_EVENTS_PER_STEP: usize = 400;

/// The runs of each program, with their numbers of instances.
const RUNS: [(Mode, usize); 7] = [
    (Mode::Backlog, 1),
    (Mode::Backlog, 5),
    (Mode::Live, 1),
    (Mode::Live, 5),
    (Mode::Killed, 1),
    (Mode::Killed, 5),
    (Mode::CaughtUp, 1),
];

struct Case {
    seed: u64,
    program: Program,
    input: Input,
    expected: Outcome,
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let kind = pick(&mut random, &InputKind::ALL);
        loop {
            let program = Program::random(&mut random, kind == InputKind::Wild);
            let input = Input::random(&mut random, &program, kind);
            if let Some(expected) = oracle::expected(&program, &input.records, MAX_EVENTS_PER_STEP)
            {
                return Self {
                    seed,
                    program,
                    input,
                    expected,
                };
            }
        }
    }

    /// Describes the first run that breaks the promise.
    fn check(&self) -> Result<(), String> {
        let mut random = StdRng::seed_from_u64(self.seed);
        for (mode, instances) in RUNS {
            let run = || self.run(mode, instances, random.random());
            if let Err(fault) = catch_panic(run).flatten() {
                let Self { seed, program, .. } = self;
                let kind = self.input.kind;
                return Err(format!(
                    "HIGHWATER_SEED={seed}: {kind:?} input, {mode:?}, {instances} instances: \
                     {fault}\n{program}"
                ));
            }
        }
        Ok(())
    }

    fn may_have_stragglers(&self, mode: Mode) -> bool {
        match mode {
            Mode::Backlog => false,
            Mode::Live | Mode::Killed => self.input.kind == InputKind::Wild,
            // A bounded run does not wait for delayed records.
            Mode::CaughtUp => true,
        }
    }

    fn run(&self, mode: Mode, instances: usize, seed: u64) -> Result<(), String> {
        let cluster = Cluster::new(&self.program, mode, instances, seed);
        let mut cluster = cluster.map_err(|error| error.to_string())?;
        cluster
            .run(&self.input)
            .map_err(|error| error.to_string())?;
        let stragglers = cluster.simulation.stragglers();
        if stragglers > 0 && self.may_have_stragglers(mode) {
            return Ok(());
        }
        let outcome = Outcome::read(&self.program, &mut cluster.simulation);
        match outcome.difference(&self.expected) {
            None if stragglers == 0 => Ok(()),
            difference => Err(format!(
                "{stragglers} stragglers{}",
                difference.unwrap_or_default()
            )),
        }
    }
}

/// The first seeds that have each operator and each kind of input between them.
fn covering_seeds() -> Vec<u64> {
    let mut operators = HashSet::new();
    let mut kinds = HashSet::new();
    let mut seeds = Vec::new();
    for seed in 0..100 {
        let case = Case::new(seed);
        let mut adds_one = kinds.insert(discriminant(&case.input.kind));
        for step in &case.program.steps {
            adds_one |= operators.insert(discriminant(&step.operator));
        }
        if adds_one {
            seeds.push(seed);
        }
    }
    assert_eq!(kinds.len(), InputKind::ALL.len());
    assert_eq!(operators.len(), Operator::COUNT);
    seeds
}

fn seeds() -> Vec<u64> {
    let is_chosen = std::env::var_os("HIGHWATER_SEED").is_some();
    let usual_count = if is_chosen {
        1
    } else {
        quick_or_thorough(0, 100)
    };
    let first = setting("HIGHWATER_SEED", 0);
    match setting("HIGHWATER_STREAMS_PROGRAMS", usual_count) {
        0 => covering_seeds(),
        count => (first..first + count).collect(),
    }
}

#[test]
fn every_run_of_a_program_equals_the_oracle() {
    let seeds = seeds();
    let mut failed = Vec::new();
    for seed in &seeds {
        let case = Case::new(*seed);
        if seeds.len() == 1 {
            for record in &case.input.records {
                println!("{record:?}");
            }
        }
        if let Err(report) = case.check() {
            println!("{report}");
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
}
