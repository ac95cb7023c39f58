//! Seeds in which keys are erased.

use crate::Counter;

use super::{clean, seeds, with};

/// What only such runs count. Few seeds reach the last, so `tests/long` covers that.
pub(super) const COUNTERS: [Counter; 3] = [
    Counter::ErasedSegments,
    Counter::ErasedObjects,
    Counter::RepeatedErasures,
];

#[test]
fn an_erasure_completes_amid_faults_and_its_records_stay_gone() {
    let counts = clean(seeds(3, 10), &with(|it| it.erases = true));
    assert!(counts[Counter::ErasedSegments] > 0, "{counts}");
    assert!(counts[Counter::ErasedObjects] > 0, "{counts}");
}
