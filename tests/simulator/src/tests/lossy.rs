//! Seeds in which the bucket loses and damages objects.

use crate::Counter;

use super::{clean, reach, seeds, with};

/// What only such runs count.
pub(super) const COUNTERS: [Counter; 4] = [
    Counter::LostObjects,
    Counter::LossesFoundByCollector,
    Counter::RewrittenObjects,
    Counter::ReplacedObjects,
];

#[test]
fn every_point_that_is_called_exact_restores_although_the_bucket_loses_objects() {
    let options = with(|it| (it.backs_up, it.loses_objects) = (true, true));
    let mut counts = clean(seeds(4, 12), &options);
    for counter in COUNTERS {
        reach(&mut counts, counter, &options);
        assert!(counts[counter] > 0, "{counter:?} of\n{counts}");
    }
}
