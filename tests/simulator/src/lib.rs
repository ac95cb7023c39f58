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
//! commits offsets. In some, records grow old and clocks are days off (`ageing`). Some have
//! `transactions`, some `compaction`, and some both in the same partitions.
//! [`Options::caches`] adds a partition with `write.caching` (`caching`), and
//! [`Options::clones`] processes on copies of the disks of running brokers (`clones`). With
//! [`Options::managed`], the real controller places and moves the replicas (`managed`).
//!
//! `beginning` builds the `world`, which is the loop;
//! `traffic`, `perils`, `damage` (with `harm` and `filling`), `membership`,
//! `replica_repair`, `range_repair` and `ending` are what it does. `ledger` (batches), `witness`
//! (what replicas say) and `durable` (disks) are the judges. `node`, `process`, `checkpointing`,
//! `disk` and `threads` stand in for a broker's threads, `log_copy` for what copies logs from
//! broker to broker.
//!
//! Left out: the services and the network code above the shard (but for the table that refuses
//! clones), a clone of a broker that is down or out of reach, and damage to a running broker's
//! files, to the end of a journal, to a replica that is being moved, and in managed runs.

mod ageing;
mod attempt;
mod beginning;
mod bug;
mod caching;
mod chance;
mod checkpointing;
mod clones;
mod committer;
mod compaction;
mod damage;
mod disk;
mod durable;
mod ending;
mod filling;
mod harm;
mod ledger;
mod log_copy;
mod managed;
mod membership;
mod network;
mod node;
mod perils;
mod plan;
mod process;
mod producer;
mod range_repair;
mod refill;
mod replica_repair;
mod schedule;
mod threads;
mod trace;
mod traffic;
mod transactions;
mod violation;
mod witness;
mod world;

pub use bug::Bug;
pub use managed::{Costs, Managed, Scaled, compare_costs, run_large};
pub use schedule::Time;
pub use violation::{Check, Failure, Violation};

use world::World;

/// A run that broke no promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Follows from every event of the run.
    pub trace_hash: u64,
    /// Lines of the trace.
    pub events: u64,
    /// Batches that were acknowledged.
    pub acked_batches: u64,
    /// Batches that went because they were too old.
    pub aged_batches: u64,
    /// Transactions whose commit was acknowledged.
    pub transactions: u64,
    /// Records that compaction removed, counted on each replica.
    pub compacted_records: u64,
    /// Those of them that transactions wrote.
    pub compacted_transactional_records: u64,
    /// Acknowledged batches that went with a page cache.
    pub lost_cached_batches: u64,
    /// Damaged segments that were repaired from other replicas.
    pub repaired_segments: u64,
    /// Those of them that were repaired while another replica was being filled.
    pub repaired_while_filling: u64,
    /// Missing or damaged segments that were fetched whole.
    pub refilled_segments: u64,
    /// Processes that started on a copy of a running broker's disk.
    pub clones: u64,
    /// Those of them that a broker refused as duplicates.
    pub refused_clones: u64,
    /// What the controller did, in a managed run.
    pub managed: Managed,
    /// Leaders that were elected.
    pub leaders: u64,
    /// How long it lasted, in virtual time.
    pub time: Time,
}

/// How to run a seed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Prints each event as it happens.
    pub prints: bool,
    /// A bug to plant.
    pub bug: Option<Bug>,
    /// Leaves out transactions and compaction, for a seed that was red without them.
    pub is_plain: bool,
    /// Adds a cached partition and power losses, and leaves out failing and damaged disks.
    pub caches: bool,
    /// Adds processes that start on a copy of a running broker's disk.
    pub clones: bool,
    /// Runs the controller and its balancer, and leaves out failing and damaged disks.
    pub managed: bool,
}

/// Runs one seed.
///
/// # Errors
/// The first promise that was broken.
pub fn run(seed: u64, options: Options) -> Result<Summary, Box<Failure>> {
    let mut world = World::new(seed, options);
    let outcome = world.run();
    let time = world.now();
    match outcome {
        Ok(()) => Ok(Summary {
            trace_hash: world.trace.hash(),
            events: world.trace.lines(),
            acked_batches: world.ledger.acked(),
            aged_batches: world.ageing.gone,
            transactions: world.transactions.acknowledged(),
            compacted_records: world.compaction.removed,
            compacted_transactional_records: world.compaction.removed_transactional,
            lost_cached_batches: world.caching.lost,
            repaired_segments: world.range_repairs.segments,
            repaired_while_filling: world.range_repairs.while_filling,
            refilled_segments: world.range_repairs.refilled,
            clones: world.clones.started,
            refused_clones: world.clones.refused,
            managed: world.management.counts,
            leaders: world.witness.leaders() as u64,
            time,
        }),
        Err(violation) => Err(world.into_failure(seed, violation)),
    }
}
