//! The threads of storage, consensus and partition under many schedules: see
//! `docs/internals/threads.md`. They stand in this crate because it sees all three.
#![allow(clippy::unwrap_used, reason = "tests")]

mod disk;
mod journal;
mod long_polls;
mod partition;
mod publishing;
mod rolling;
mod shards;

use highwater_storage::sync::shuttle::scheduler::{PctScheduler, RandomScheduler};
use highwater_storage::sync::shuttle::{Config, Runner};

/// Each schedule by priorities changes them one time less than this.
const DEPTH: usize = 3;

/// Runs `model` under `schedules` schedules, times `HIGHWATER_THREADS_EFFORT`. Half of them switch
/// threads at random, which finds narrow windows. The others go by priorities, which finds what
/// needs a thread to fall far behind. A panic or a deadlock fails the test.
fn explore(schedules: usize, model: fn()) {
    let effort = std::env::var("HIGHWATER_THREADS_EFFORT");
    let effort = effort.map_or(1, |effort| effort.parse().expect("the effort is a number"));
    let half = schedules * effort / 2;
    let mut config = Config::new();
    // The warning is that all atomics are taken to be sequentially consistent.
    config.silence_warnings = true;
    Runner::new(RandomScheduler::new_from_seed(1, half), config.clone()).run(model);
    Runner::new(PctScheduler::new_from_seed(1, DEPTH, half), config).run(model);
}
