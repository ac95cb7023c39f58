//! Which coordinator has a group or a transactional id.

use highwater_proto::{PartitionIndex, crc32c};

/// Which of `count` coordinators owns the group. The result never changes, because `count` is
/// fixed.
pub fn coordinator_of(group: &str, count: usize) -> PartitionIndex {
    let count = u32::try_from(count).unwrap_or(u32::MAX).max(1);
    PartitionIndex(crc32c(group.as_bytes()) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_where_it_always_was() {
        // Committed offsets are found by these: they must never change.
        let found: Vec<_> = ["", "a", "billing", "zz"]
            .map(|group| coordinator_of(group, 4).0)
            .into();
        assert_eq!(found, [0, 0, 0, 2]);
        let spread: std::collections::BTreeSet<_> = (0..100)
            .map(|number| coordinator_of(&format!("group-{number}"), 4).0)
            .collect();
        assert_eq!(spread.len(), 4);
    }
}
