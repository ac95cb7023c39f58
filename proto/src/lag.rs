//! The lag of a group in a partition: the records that are there and unread.

use std::ops::Range;

use crate::loss::Losses;
use crate::v1::QueueState;

/// The offsets that a group has yet to read, of those that a partition holds. Without a commit, or
/// with one whose records are deleted, these are all.
#[must_use]
pub fn unread(committed: Option<u64>, held: Range<u64>) -> Range<u64> {
    let next = committed.unwrap_or(0).max(held.start);
    next.min(held.end)..held.end
}

/// The number of [`unread`] offsets, without those that were skipped after a loss.
#[must_use]
pub fn records(committed: Option<u64>, held: Range<u64>, losses: &Losses) -> u64 {
    losses.records_in(unread(committed, held))
}

/// The lag of a share group: the records of its queue that are not done.
#[must_use]
pub fn of_queue(queue: &QueueState) -> u64 {
    let unfinished = [queue.locked, queue.waiting, queue.blocked, queue.dead];
    (unfinished.into_iter()).fold(queue.available, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_that_are_there_count() {
        let losses = Losses::default();
        for (committed, lag) in [(None, 10), (Some(4), 10), (Some(15), 5), (Some(25), 0)] {
            assert_eq!(records(committed, 10..20, &losses), lag, "{committed:?}");
        }
        // A trim between the two lookups puts the start behind the end.
        assert_eq!(records(Some(4), Range { start: 30, end: 20 }, &losses), 0);
    }
}
