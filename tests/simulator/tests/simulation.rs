//! The deterministic simulator: seeds that must be clean, and bugs that it must find.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on says where")]

use std::sync::Mutex;

use highwater_simulator::{self as sim, Bug, Failure, Options, Summary};

/// Seeds that were red once.
const KEPT: [u64; 3] = [532, 682, 1069];
/// The same, without transactions and compaction.
const KEPT_PLAIN: [u64; 3] = [1307, 1491, 1637];
/// A seed that finds each bug soon. It is tried first, and may be another one after a change of the
/// simulator.
const FINDERS: [(Bug, u64); Bug::ALL.len()] = [
    (Bug::AckBeforeSync, 1),
    (Bug::ReplyBeforeSync, 2),
    (Bug::VoteNotPersisted, 58),
    (Bug::IdentityReused, 0),
    (Bug::NamesNotSynced, 1),
    (Bug::LostTailForgotten, 0),
    (Bug::ReadToLogEnd, 22),
    (Bug::ProducersNotInSnapshot, 16),
    (Bug::TransactionsNotInSnapshot, 1),
    (Bug::DamageUnnoticed, 3),
    (Bug::DamageAccepted, 3),
    (Bug::ClockBelieved, 7),
    (Bug::CloneAdmitted, 0),
    (Bug::MoveEndsEarly, 0),
    (Bug::ReferenceBeforeBytes, 1),
];

/// Runs seeds on all cores, each on one. What came of them, in any order.
fn run_all(seeds: impl Iterator<Item = u64> + Send) -> Vec<Result<Summary, Box<Failure>>> {
    let (seeds, outcomes) = (Mutex::new(seeds), Mutex::new(Vec::new()));
    let next = || seeds.lock().unwrap().next();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let options = Options {
                        is_plain: KEPT_PLAIN.contains(&seed),
                        ..Options::default()
                    };
                    let outcome = sim::run(seed, options);
                    outcomes.lock().unwrap().push(outcome);
                }
            });
        }
    });
    outcomes.into_inner().unwrap()
}

#[test]
fn no_seed_breaks_a_promise() {
    let is_thorough = std::env::var_os("THOROUGH").is_some();
    let seeds = if is_thorough { 0..100 } else { 0..10 };
    let mut red = Vec::new();
    let (mut compacted, mut compacted_transactional) = (0, 0);
    let (mut acked, mut aged, mut leaders) = (0, 0, 0);
    let mut transactions = 0;
    for outcome in run_all(seeds.chain(KEPT).chain(KEPT_PLAIN)) {
        match outcome {
            Ok(summary) => {
                acked += summary.acked_batches;
                aged += summary.aged_batches;
                transactions += summary.transactions;
                compacted += summary.compacted_records;
                compacted_transactional += summary.compacted_transactional_records;
                leaders += summary.leaders;
            }
            Err(failure) => red.push(failure.to_string()),
        }
    }
    assert!(red.is_empty(), "{}", red.join("\n\n"));
    // The runs did something: batches went through, grew old and left, and leaders changed.
    assert!(acked > 1_600, "{acked} batches were acknowledged");
    assert!(aged > 80, "{aged} batches went for their age");
    assert!(
        transactions > 32,
        "{transactions} transactions were committed"
    );
    assert!(compacted > 1_600, "{compacted} records were compacted");
    assert!(compacted_transactional > 0, "no transaction was compacted");
    assert!(leaders > 80, "{leaders} leaders were elected");
}

#[test]
fn no_power_loss_breaks_a_promise_of_a_cached_partition() {
    let is_thorough = std::env::var_os("THOROUGH").is_some();
    let options = Options {
        caches: true,
        ..Options::default()
    };
    let mut lost = 0;
    for seed in if is_thorough { 0..30 } else { 0..5 } {
        let summary = sim::run(seed, options).unwrap_or_else(|red| panic!("{red} --cached"));
        lost += summary.lost_cached_batches;
    }
    assert!(lost > 0, "no batch went with a page cache");
}

#[test]
fn clones_of_running_brokers_are_refused() {
    let is_thorough = std::env::var_os("THOROUGH").is_some();
    let options = Options {
        clones: true,
        ..Options::default()
    };
    let (mut clones, mut refused) = (0, 0);
    for seed in if is_thorough { 0..30 } else { 0..8 } {
        let summary = sim::run(seed, options).unwrap_or_else(|red| panic!("{red} --cloned"));
        clones += summary.clones;
        refused += summary.refused_clones;
    }
    assert!(clones > 0, "no clone ran");
    assert!(refused > 0, "none of {clones} clones was refused");
}

#[test]
fn the_controller_balances_and_replaces_without_breaking_a_promise() {
    let is_thorough = std::env::var_os("THOROUGH").is_some();
    let options = Options {
        managed: true,
        ..Options::default()
    };
    let (mut balanced, mut replaced, mut removed) = (0, 0, 0);
    // In these a coordinator lost replicas, because the brokers that could take them were dead.
    let once_red = [49, 57, 58];
    for seed in (0..if is_thorough { 24 } else { 4 }).chain(once_red) {
        let summary = sim::run(seed, options).unwrap_or_else(|red| panic!("{red} --managed"));
        balanced += summary.managed.balanced;
        replaced += summary.managed.replaced;
        removed += summary.managed.removed;
    }
    assert!(balanced > replaced && replaced > 0, "{balanced} {replaced}");
    assert!(removed > 0, "no broker was decommissioned");
    let [first, second] = [(); 2].map(|()| sim::run(1, options).unwrap());
    assert_eq!(first, second);
}

#[test]
fn the_seventieth_broker_joins_by_a_snapshot_and_is_filled() {
    let scaled = sim::run_large(70, 1_400).unwrap_or_else(|red| panic!("{red}"));
    assert!(scaled.has_installed_snapshot);
    assert_eq!(scaled.replicas_of_last, 3 * 1_400 / 70);
    let costs = sim::compare_costs(7, &[100]).unwrap();
    assert_eq!(costs[0].len(), 5, "{costs:?}");
}

/// Few seeds get there, and which ones changes with the simulator, so this looks for the first.
#[test]
fn a_segment_is_repaired_while_another_replica_is_filled() {
    let is_repaired = (0..400).any(|seed| {
        let summary = sim::run(seed, Options::default()).unwrap_or_else(|red| panic!("{red}"));
        summary.repaired_while_filling > 0
    });
    assert!(is_repaired, "no seed repairs a segment during a filling");
}

#[test]
fn a_segment_is_fetched_whole_where_logs_are_compacted() {
    // Few seeds do. The first does today, and may be another one after a change of the simulator.
    let is_refilled = std::iter::once(40).chain(0..400).any(|seed| {
        let summary = sim::run(seed, Options::default()).unwrap_or_else(|red| panic!("{red}"));
        summary.refilled_segments > 0 && summary.compacted_records > 0
    });
    assert!(is_refilled, "no seed refills a segment and compacts");
}

#[test]
fn the_same_seed_does_the_same_again() {
    for seed in [1, 16, 27] {
        let [first, second] = [(); 2].map(|()| sim::run(seed, Options::default()).unwrap());
        assert_eq!(first, second, "seed {seed}");
    }
    let traces = [2, 3].map(|seed| sim::run(seed, Options::default()).unwrap().trace_hash);
    assert_ne!(traces[0], traces[1]);
}

/// The simulator is only worth something if it goes red for the bugs that it is there for.
#[test]
fn every_planted_bug_is_found() {
    let is_found = |bug, finder| {
        std::iter::once(finder).chain(0..60).any(|seed| {
            let options = Options {
                bug: Some(bug),
                ..Options::default()
            };
            sim::run(seed, options).is_err()
        })
    };
    let mut missed = Bug::ALL.to_vec();
    for (bug, finder) in FINDERS {
        missed.retain(|other| *other != bug || !is_found(bug, finder));
    }
    assert!(missed.is_empty(), "no seed goes red for {missed:?}");
}
