//! A cluster in one thread: brokers, disks, network, clients and their bad luck, all from one seed.
//!
//! The product's code runs from the shard down: [`Shard`](highwater_consensus::Shard) with the
//! machines of a real broker, and a real [`Store`](highwater_storage::Store) on a simulated disk.
//! Around it everything is simulated: the clock, the network, the threads (turns, syncs and
//! checkpoints are events that take virtual time) and the clients. All chance comes from the seed,
//! so a seed that goes red does so again.
//!
//! A run has two parts. First there is trouble: clients produce, read and trim while processes
//! crash, power fails, disks stall, fail, fill up, damage files and are lost, and the network
//! delays, loses, doubles, reorders and cuts. Then the trouble ends: every broker is there, and
//! within bounded virtual time every group must take writes and every replica be the same. What
//! must hold at each moment is listed in [`Check`].
//!
//! Some runs have a coordinator of consumer groups beside the partitions, to which a `committer`
//! commits offsets, and which has a group with members (`groups`). In some, records grow old and
//! clocks are days off (`ageing`). Some have `transactions`, some `compaction`, and some both in
//! the same partitions.
//! [`Options::caches`] adds a partition with `write.caching` (`caching`), and
//! [`Options::clones`] processes on copies of the disks of running brokers (`clones`). With
//! [`Options::managed`], the real controller places and moves the replicas (`managed`); such a run
//! may also change rights and feature levels, or recover partitions. [`Options::schemas`] adds the
//! schema registry (`schemas`), and [`Options::asks_for_ends`] clients that ask where partitions
//! end (`ends`). Those clients use brokers through a `session`. [`Options::tiers`] adds a bucket
//! (`tiering`), [`Options::backs_up`] points and the collector (`backup`), and [`Options::queued`]
//! workers that take single records (`queues`). With [`Options::quiesces`], idle groups sleep
//! (`quiescence`).
//!
//! `beginning` builds the `world`, which is the loop; `turn`, `link`,
//! `traffic`, `perils`, `backlog`, `damage` (with `harm` and `filling`), `membership`,
//! `replica_repair`, `range_repair` and `ending` are what it does. `ledger` (batches), `witness`
//! (what replicas say) and `durable` (disks) are the judges. `node`, `process`, `checkpointing`,
//! `disk` and `threads` stand in for a broker's threads, `log_copy` for what copies logs from
//! broker to broker. The product's state machines run inside `observed`.
//!
//! Left out: the services and the network code above the shard (but for the table that refuses
//! clones), a clone of a broker that is down or out of reach, and damage to a running broker's
//! files, to the end of a journal, to a replica that is being moved, and in managed runs.

mod ageing;
mod attempt;
mod backlog;
mod backup;
mod beginning;
mod bug;
mod caching;
mod chance;
mod checkpointing;
mod clones;
mod committer;
mod compaction;
mod counts;
mod damage;
mod disk;
mod durable;
mod ending;
mod ends;
mod erasure;
mod filling;
mod groups;
mod harm;
mod ledger;
mod link;
mod log_copy;
mod managed;
mod membership;
mod network;
mod node;
mod observed;
mod options;
mod perils;
mod plan;
mod process;
mod producer;
mod queues;
mod quiescence;
mod range_repair;
mod refill;
mod replica_repair;
mod schedule;
mod schemas;
mod session;
mod shrink;
mod threads;
mod tiering;
mod trace;
mod traffic;
mod transactions;
mod turn;
mod violation;
mod witness;
mod worker;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, PoisonError};

pub use bug::Bug;
pub use counts::{Counter, Counts};
pub use managed::{Costs, Scaled, compare_costs, run_large};
pub use options::Options;
pub use schedule::Time;
pub use shrink::shrink;
pub use violation::{Check, Failure, Happened, Violation};
use world::World;

/// A run that broke no promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Follows from every event of the run.
    pub trace_hash: u64,
    /// Lines of the trace.
    pub events: u64,
    /// What happened how often.
    pub counts: Counts,
    /// How long it lasted, in virtual time.
    pub time: Time,
}

/// Runs one seed.
///
/// # Errors
/// The first promise that was broken.
pub fn run(seed: u64, options: &Options) -> Result<Summary, Box<Failure>> {
    let mut world = World::new(seed, options);
    if options.prints {
        println!("{}", world.plan);
    }
    let outcome = catch_unwind(AssertUnwindSafe(|| world.run())).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        violation::broken(Check::NoPanic, text.unwrap_or_default())
    });
    match outcome {
        Ok(()) => Ok(Summary {
            trace_hash: world.trace.hash(),
            events: world.trace.lines(),
            counts: world.all_counts(),
            time: world.now(),
        }),
        Err(violation) => Err(world.into_failure(seed, options, violation)),
    }
}

/// Runs seeds on all cores, or on one if they print. `report` gets each as it ends.
pub fn run_all(
    seeds: impl Iterator<Item = u64> + Send,
    options: &Options,
    report: impl FnMut(u64, Result<Summary, Box<Failure>>) + Send,
) {
    let (seeds, report) = (Mutex::new(seeds), Mutex::new(report));
    let next = || seeds.lock().unwrap_or_else(PoisonError::into_inner).next();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..if options.prints { 1 } else { cores } {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let outcome = run(seed, options);
                    report.lock().unwrap_or_else(PoisonError::into_inner)(seed, outcome);
                }
            });
        }
    });
}

// The seeds are unit tests, so that `cargo test` compiles and optimises this crate only once.
#[cfg(test)]
mod tests;
