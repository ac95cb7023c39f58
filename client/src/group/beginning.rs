//! Defines "from now on" for a group as one moment for all partitions. Pure.
//!
//! A group that starts at the end skips the records that a topic held at that time. Partitions
//! created later held none, so they are read in full whenever a member discovers them. Partitions
//! are numbered in creation order and never removed, so the initial partition count is enough.
//!
//! Members share the count in a [`note`] on each committed offset. If there is no note, because
//! other clients or an operator set all offsets, partitions above the last one with a committed
//! offset count as new.

use std::collections::HashMap;

use highwater_proto::TopicId;

use crate::{OffsetReset, StartOffset};

/// The prefix of the number in a note. Do not change it: members of other versions parse it.
const NOTE: &str = "partitions at first: ";

/// How many partitions topics had, by their ids.
pub(super) type Partitions = HashMap<TopicId, u32>;

/// Whether a reset skips existing records, so that later partitions must be told apart.
pub(super) fn skips_what_is_there(reset: OffsetReset) -> bool {
    match reset {
        OffsetReset::Latest | OffsetReset::Ago(_) => true,
        // These do not depend on when they are evaluated.
        OffsetReset::Earliest | OffsetReset::Timestamp(_) | OffsetReset::Fail => false,
    }
}

/// The note to commit with an offset, given the topic's partition count when the group started with
/// it.
pub(super) fn note(partitions: u32) -> String {
    format!("{NOTE}{partitions}")
}

/// The number in a note, which is the first line of an offset's metadata.
fn noted(text: &str) -> Option<u32> {
    text.lines().next()?.strip_prefix(NOTE)?.parse().ok()
}

/// How many partitions a topic had when the group began with it.
///
/// `committed` lists the partitions with a committed offset, and their notes. `when_joined` is the
/// partition count when this member joined, used if the group is new to the topic.
/// `all_are_committed` means that members commit their start, so a missing offset is significant.
pub(super) fn partitions_at_first<'a>(
    committed: impl Iterator<Item = (u32, &'a str)> + Clone,
    when_joined: u32,
    all_are_committed: bool,
) -> u32 {
    // If members started concurrently, the lowest count skips the fewest records.
    let noted = committed.clone().filter_map(|(_, text)| noted(text)).min();
    let last = committed.map(|(partition, _)| partition).max();
    match (noted, last) {
        (Some(noted), _) => noted,
        (None, Some(last)) if all_are_committed => last.saturating_add(1),
        _ => when_joined,
    }
}

/// The start of a partition without a committed offset. `at_first` is the topic's partition count
/// when the group started with it, if known. `None` if the reset policy gives no start.
pub(super) fn start(
    reset: OffsetReset,
    partition: u32,
    at_first: Option<u32>,
    now_ms: i64,
) -> Option<StartOffset> {
    if skips_what_is_there(reset) && at_first.is_some_and(|at_first| partition >= at_first) {
        return Some(StartOffset::Earliest);
    }
    Some(match reset {
        OffsetReset::Earliest => StartOffset::Earliest,
        OffsetReset::Latest => StartOffset::Latest,
        OffsetReset::Ago(age) => {
            let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            StartOffset::Timestamp(now_ms.saturating_sub(age_ms).max(0))
        }
        OffsetReset::Timestamp(timestamp_ms) => StartOffset::Timestamp(timestamp_ms),
        OffsetReset::Fail => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_note_is_read_by_every_version() {
        assert_eq!(note(12), "partitions at first: 12");
        assert_eq!(noted("partitions at first: 12"), Some(12));
        assert_eq!(noted("partitions at first: 12\na label"), Some(12));
        for other in ["", "12", "partitions at first: ", "partitions at first: x"] {
            assert_eq!(noted(other), None, "{other:?}");
        }
    }

    #[test]
    fn the_group_knows_better_than_a_member_that_joins_later() {
        let noted = note(4);
        let at_first = |committed: &[(u32, &str)], when_joined, all| {
            partitions_at_first(committed.iter().copied(), when_joined, all)
        };
        assert_eq!(at_first(&[], 6, true), 6, "the group begins here");
        assert_eq!(at_first(&[(0, &noted), (5, &note(5))], 6, true), 4);
        assert_eq!(at_first(&[(0, &noted), (5, "")], 6, false), 4);
        assert_eq!(at_first(&[(0, ""), (1, "other")], 6, true), 2);
        assert_eq!(
            at_first(&[(0, "")], 6, false),
            6,
            "who commits by hand may have had nothing to commit of the others"
        );
    }

    #[test]
    fn what_is_skipped_is_what_was_there_when_the_group_began() {
        let hour = OffsetReset::Ago(Duration::from_secs(3_600));
        for (reset, at_first, expected) in [
            (OffsetReset::Latest, Some(4), Some(StartOffset::Latest)),
            (OffsetReset::Latest, Some(3), Some(StartOffset::Earliest)),
            (OffsetReset::Latest, None, Some(StartOffset::Latest)),
            (hour, Some(4), Some(StartOffset::Timestamp(400_000))),
            (hour, Some(3), Some(StartOffset::Earliest)),
            (OffsetReset::Earliest, Some(4), Some(StartOffset::Earliest)),
            (
                OffsetReset::Timestamp(7),
                Some(3),
                Some(StartOffset::Timestamp(7)),
            ),
            (OffsetReset::Fail, Some(3), None),
        ] {
            assert_eq!(start(reset, 3, at_first, 4_000_000), expected, "{reset:?}");
        }
    }
}
