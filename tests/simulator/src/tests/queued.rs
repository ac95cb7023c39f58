//! Seeds with queues.

use crate::Counter;

use super::{clean, reach, seeds, with};

/// In this a deposed leader refused dead letters as out of order, which its successor had stored.
const KEPT: u64 = 351;
/// Seeds that reach what few do. Others may do so after a change of the simulator.
const RARE: [u64; 2] = [6, 12];

/// What only runs with queues count.
pub(super) const COUNTERS: [Counter; 21] = [
    Counter::AcceptedRecords,
    Counter::Redeliveries,
    Counter::CommittedDeliveries,
    Counter::RefusedVerdicts,
    Counter::ExhaustedRecords,
    Counter::LostRecords,
    Counter::DeadLetters,
    Counter::RepeatedLetters,
    Counter::RepeatedOpens,
    Counter::ResetQueues,
    Counter::ReopenedQueues,
    Counter::DeliveriesAfterResets,
    Counter::VerdictsAcrossResets,
    Counter::LateControls,
    Counter::LateControlsAfterDrops,
    Counter::StepsBehindOpens,
    Counter::IndefiniteSteps,
    Counter::InheritedLocks,
    Counter::DraftsWithBlocked,
    Counter::DraftsWithWaiting,
    Counter::DraftsInDoubt,
];

#[test]
fn no_queue_breaks_a_promise_and_each_rare_state_is_reached() {
    let queued = with(|it| it.queued = true);
    let mut counts = clean(seeds(2, 6).chain(RARE).chain([KEPT]), &queued);
    counts += clean(
        seeds(0, 1),
        &with(|it| (it.queued, it.tiers) = (true, true)),
    );
    assert!(counts[Counter::AcceptedRecords] > 200, "{counts}");
    for counter in COUNTERS {
        reach(&mut counts, counter, &queued);
        assert!(counts[counter] > 0, "{counter:?} of\n{counts}");
    }
}

#[test]
fn a_seed_with_queues_does_the_same_again() {
    let queued = with(|it| it.queued = true);
    // This one also resets and drops them.
    let [first, second] = [(); 2].map(|()| crate::run(1, &queued).unwrap());
    assert_eq!(first, second);
}
