//! Seeds in which partitions of a cluster with a backup are recovered.

use crate::Counter;

use super::{clean, reach, seeds, with};

/// What only such runs count.
pub(super) const COUNTERS: [Counter; 2] = [Counter::OnlyCopies, Counter::ReleasedHolds];

#[test]
fn the_bucket_keeps_what_a_recovery_gives_up_until_it_is_released() {
    let options = with(|it| (it.backs_up, it.recovered) = (true, true));
    let mut counts = clean(seeds(3, 6), &options);
    for counter in COUNTERS {
        reach(&mut counts, counter, &options);
        assert!(counts[counter] > 0, "{counter:?} of\n{counts}");
    }
    assert!(counts[Counter::CollectedObjects] > 0, "{counts}");
}
