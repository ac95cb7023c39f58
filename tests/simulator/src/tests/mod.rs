//! The deterministic simulator: seeds that must be clean.

mod erased;
mod held;
mod lossy;
mod planted;
mod queued;

use std::collections::BTreeSet;
use std::ops::Range;

use crate::{Counter, Counts, Options};

/// Seeds that were red once.
const KEPT: [u64; 6] = [532, 682, 1069, 1559, 3757, 12_911];
/// The same, without transactions and compaction.
const KEPT_PLAIN: [u64; 3] = [1307, 1491, 1637];
/// In these a coordinator lost replicas, because the brokers that could take them were dead, or a
/// retry met a move.
const KEPT_MANAGED: [u64; 4] = [49, 57, 58, 1780];
/// In these a broker's first read of the registry paused and missed a deletion, and a retry met a
/// move.
const KEPT_SCHEMAS: [u64; 2] = [20, 728];
/// In these an older checkpoint brought a harmed segment back, and an expired batch was retried.
const KEPT_ENDS: [u64; 2] = [119, 235];
/// In this the only voter of a group started after its producers were done.
const KEPT_RECOVERED: u64 = 309;
/// In these a point had a committed record of a compacted log that no client had seen, and a move
/// deleted its old replica before the other voters knew of the change.
const KEPT_BACKED_UP: [u64; 2] = [40, 1945];
/// In these a proposal is overruled before Raft has handed it over, unless the replica does so.
const OVERRULING: [u64; 2] = [7, 23];
/// Seeds that reach what few do. Others may do so after a change of the simulator.
const RARE: [u64; 2] = [40, 98];
/// The same with a cached partition.
const RARE_CACHED: u64 = 5;
/// The same with rights and feature levels that change.
const RARE_ADMINISTERED: u64 = 109;
/// The same with recoveries.
const RARE_RECOVERED: u64 = 13;
/// The same with clients that ask where partitions end.
const RARE_ENDS: u64 = 7;

/// Runs seeds that must be clean.
fn clean(seeds: impl IntoIterator<Item = u64, IntoIter: Send>, options: &Options) -> Counts {
    let (mut counts, mut red) = (Counts::default(), Vec::new());
    crate::run_all(seeds.into_iter(), options, |_, outcome| match outcome {
        Ok(summary) => counts += summary.counts,
        Err(failure) => red.push(failure.to_string()),
    });
    assert!(red.is_empty(), "{}", red.join("\n\n"));
    counts
}

/// The simulator cannot use the kit's function for this: the kit needs the whole broker.
fn is_thorough() -> bool {
    std::env::var_os("THOROUGH").is_some()
}

/// Few seeds, or many with `THOROUGH`.
fn seeds(few: u64, many: u64) -> Range<u64> {
    if is_thorough() { 0..many } else { 0..few }
}

/// Seeds that were red once run only with `THOROUGH`, since each fix has a test of its own.
fn kept(seeds: &[u64]) -> Vec<u64> {
    if is_thorough() {
        seeds.to_vec()
    } else {
        Vec::new()
    }
}

/// Runs further seeds until one has reached the state that `counter` counts.
fn reach(counts: &mut Counts, counter: Counter, options: &Options) {
    for seed in 100..500 {
        if counts[counter] > 0 {
            break;
        }
        eprintln!("seed {seed}{options} is tried for {counter:?}");
        *counts += clean([seed], options);
    }
}

/// Fails if a counter is zero, unless another test covers it.
fn assert_each_state_is_reached(counts: &Counts) {
    let elsewhere = [
        &queued::COUNTERS[..],
        &erased::COUNTERS[..],
        &held::COUNTERS[..],
        &lossy::COUNTERS[..],
    ]
    .concat();
    let is_covered = |it: &Counter| counts[*it] > 0 || elsewhere.contains(it);
    assert!(Counter::ALL.iter().all(is_covered), "{counts}");
}

fn with(change: impl FnOnce(&mut Options)) -> Options {
    let mut options = Options::default();
    change(&mut options);
    options
}

/// Runs the seeds with the usual options, and checks that their clients and faults were busy.
fn run_usual_seeds() -> Counts {
    let chosen = seeds(2, 40)
        .chain(kept(&KEPT))
        .chain(RARE)
        .chain(OVERRULING);
    let mut counts = clean(chosen.collect::<BTreeSet<_>>(), &Options::default());
    let plain = with(|it| it.is_plain = true);
    counts += clean(std::iter::once(0).chain(kept(&KEPT_PLAIN)), &plain);
    assert!(counts[Counter::AckedBatches] > 0, "{counts}");
    if is_thorough() {
        for (counter, least) in [
            (Counter::AckedBatches, 1_600),
            (Counter::AgedBatches, 80),
            (Counter::Transactions, 32),
            (Counter::CompactedRecords, 1_600),
            (Counter::CompactedTransactionalRecords, 0),
            (Counter::Leaders, 80),
        ] {
            assert!(counts[counter] > least, "{counter:?} of\n{counts}");
        }
    }
    counts
}

/// Without `THOROUGH`, too few seeds run to reach each rare state, so that is not checked.
#[test]
fn no_seed_breaks_a_promise_and_each_rare_state_is_reached() {
    let usual = Options::default();
    let mut counts = run_usual_seeds();
    let cached = BTreeSet::from_iter(seeds(1, 12).chain([RARE_CACHED]));
    counts += clean(cached, &with(|it| it.caches = true));
    counts += clean(seeds(3, 12), &with(|it| it.clones = true));
    counts += clean(seeds(2, 12), &with(|it| it.quiesces = true));
    let managed = with(|it| it.managed = true);
    counts += clean(seeds(3, 10).chain(kept(&KEPT_MANAGED)), &managed);
    let is_mostly_balancing = counts[Counter::BalancedMoves] > counts[Counter::ReplacingMoves];
    let administered = with(|it| it.administered = true);
    counts += clean(seeds(1, 4).chain([RARE_ADMINISTERED]), &administered);
    let recovered = with(|it| it.recovered = true);
    let chosen = seeds(1, 4)
        .chain([RARE_RECOVERED])
        .chain(kept(&[KEPT_RECOVERED]));
    counts += clean(chosen, &recovered);
    let schemas = with(|it| it.schemas = true);
    counts += clean(seeds(1, 6).chain(kept(&KEPT_SCHEMAS)), &schemas);
    let ends = with(|it| it.asks_for_ends = true);
    counts += clean(
        seeds(0, 4).chain([RARE_ENDS]).chain(kept(&KEPT_ENDS)),
        &ends,
    );
    let tiered = with(|it| it.tiers = true);
    counts += clean(seeds(1, 10), &tiered);
    counts += clean(
        seeds(1, 2),
        &with(|it| (it.tiers, it.recovered) = (true, true)),
    );
    let backed_up = with(|it| it.backs_up = true);
    counts += clean(seeds(1, 10).chain(kept(&KEPT_BACKED_UP)), &backed_up);
    if !is_thorough() {
        return;
    }
    assert!(is_mostly_balancing, "{counts}");
    // Few seeds get there, and which ones changes with the simulator.
    for (counter, options) in [
        (Counter::RepairedWhileFilling, &usual),
        (Counter::OverruledProposals, &usual),
        (Counter::TrimsAhead, &usual),
        (Counter::RemovedBrokers, &managed),
        (Counter::ReplacingMoves, &managed),
        (Counter::RaisedLevels, &administered),
        (Counter::HeldBackLevels, &administered),
        (Counter::RefusedOldBrokers, &administered),
        (Counter::AbandonedBatches, &recovered),
        (Counter::RecoveriesAmidMoves, &recovered),
        (Counter::RepeatedRecoveries, &recovered),
        (Counter::ReturnedReplicas, &recovered),
        (Counter::RereadRegistries, &schemas),
        (Counter::ReplacedLeadersAsked, &ends),
        (Counter::TailCopies, &tiered),
        (Counter::ReusedPieces, &backed_up),
    ] {
        reach(&mut counts, counter, options);
    }
    assert_each_state_is_reached(&counts);
    assert!(counts[Counter::Handovers] > 80, "{counts}");
}

#[test]
fn the_seventieth_broker_joins_by_a_snapshot_and_is_filled() {
    let scaled = crate::run_large(70, 1_400).unwrap_or_else(|red| panic!("{red}"));
    assert!(scaled.has_installed_snapshot);
    assert_eq!(scaled.replicas_of_last, 3 * 1_400 / 70);
    let costs = crate::compare_costs(7, &[100]).unwrap();
    assert_eq!(costs[0].len(), 5, "{costs:?}");
}

#[test]
fn a_segment_is_fetched_whole_where_logs_are_compacted() {
    // Few seeds do. The first does today, and may be another one after a change of the simulator.
    let is_refilled = std::iter::once(175).chain(0..400).any(|seed| {
        eprintln!("seed {seed} is tried for a refilled segment");
        let counts = clean([seed], &Options::default());
        counts[Counter::RefilledSegments] > 0 && counts[Counter::CompactedRecords] > 0
    });
    assert!(is_refilled, "no seed refills a segment and compacts");
}

#[test]
fn the_same_seed_does_the_same_again() {
    let (usual, managed) = (Options::default(), with(|it| it.managed = true));
    let schemas = with(|it| it.schemas = true);
    let mut runs = vec![(1, &usual), (1, &managed), (1, &schemas)];
    if is_thorough() {
        runs.extend([(16, &usual), (27, &usual)]);
    }
    for (seed, options) in runs {
        let [first, second] = [(); 2].map(|()| crate::run(seed, options).unwrap());
        assert_eq!(first, second, "seed {seed}{options}");
    }
    let traces = [2, 3].map(|seed| crate::run(seed, &usual).unwrap().trace_hash);
    assert_ne!(traces[0], traces[1]);
}
