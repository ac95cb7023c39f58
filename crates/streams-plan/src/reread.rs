//! Keeps an app from processing both a dead letter's record and the copy that a replay has made.
//!
//! A replay appends the copy to the input. After a reset or a restore the app may read the original
//! again, and then skips the copy. If the original fails again, it makes a new dead letter.

use serde::{Deserialize, Serialize};

use crate::Plan;

/// The offsets of an input partition that a reset or a restore has made the app read again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RereadRange {
    /// The input.
    pub topic: String,
    /// Its partition.
    pub partition: u32,
    /// The first offset that is read again.
    pub start: u64,
    /// The end of the partition at that time.
    pub end: u64,
}

impl RereadRange {
    /// Whether it is a range of this partition.
    pub fn is_of(&self, topic: &str, partition: u32) -> bool {
        self.topic == topic && self.partition == partition
    }

    /// Whether the range has both the copy at `offset` and its original. `mark` is the value of the
    /// copy's header [`REPLAYED`](crate::headers::REPLAYED).
    pub fn has_copy_and_original(&self, offset: u64, mark: &[u8]) -> bool {
        let original = original_offset(mark);
        offset < self.end && original.is_some_and(|it| (self.start..offset).contains(&it))
    }
}

impl Plan {
    /// Whether an input with this `cleanup.policy` gets [`RereadRange`]s. In a compacted topic the
    /// copy of a record replaces the original. `None` is a policy that the user may not see.
    pub fn skips_copies_in(&self, topic: &str, cleanup_policy: Option<&String>) -> bool {
        match cleanup_policy {
            Some(policy) => !policy.contains("compact"),
            None => !self.keeps_last_value(topic),
        }
    }
}

fn original_offset(mark: &[u8]) -> Option<u64> {
    let (offset, _timestamp) = str::from_utf8(mark).ok()?.split_once('@')?;
    offset.parse().ok()
}
