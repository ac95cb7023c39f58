//! The id of a recovered cluster says what it was recovered from.
//!
//! The id is all that an operator carries from one stopped broker to the next, so it is what lets
//! each of them notice a mistake. It is a UUID of version 8:
//!
//! ```text
//!   0        9             12     14      16
//!   +--------+-------------+------+-------+
//!   | random | predecessor | term | index |
//!   +--------+-------------+------+-------+
//! ```
//! The predecessor is the start of the earlier cluster's id. Term and index are the low bits,
//! big-endian, of the last entry in the controller's log.

use highwater_storage::{RaftIndex, Term};
use uuid::{Builder, Uuid, Version};

/// A cluster, and where a copy of its controller's log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    cluster: [u8; 3],
    term: i16,
    index: i16,
}

impl Origin {
    pub(super) fn new(cluster: Uuid, term: Term, index: RaftIndex) -> Self {
        let low_bits = |number: u64| {
            let [.., high, low] = number.to_be_bytes();
            i16::from_be_bytes([high, low])
        };
        let [a, b, c, ..] = cluster.into_bytes();
        Self {
            cluster: [a, b, c],
            term: low_bits(term.0),
            index: low_bits(index.0),
        }
    }

    /// `None` for a cluster that was founded or forked, or recovered by version 0.1.1.
    pub(super) fn of(recovered: Uuid) -> Option<Self> {
        let [.., a, b, c, term_high, term_low, high, low] = recovered.into_bytes();
        (recovered.get_version() == Some(Version::Custom)).then_some(Self {
            cluster: [a, b, c],
            term: i16::from_be_bytes([term_high, term_low]),
            index: i16::from_be_bytes([high, low]),
        })
    }

    /// Draws the id of a cluster that is recovered from here.
    pub(super) fn new_cluster_id(self) -> Uuid {
        let mut bytes = Uuid::new_v4().into_bytes();
        bytes[9..12].copy_from_slice(&self.cluster);
        bytes[12..14].copy_from_slice(&self.term.to_be_bytes());
        bytes[14..].copy_from_slice(&self.index.to_be_bytes());
        Builder::from_custom_bytes(bytes).into_uuid()
    }

    pub(super) fn is_in(self, cluster: Uuid) -> bool {
        cluster.as_bytes().starts_with(&self.cluster)
    }

    /// Whether this log ends later. That is exact for logs less than 32,768 entries apart.
    pub(super) fn is_newer_than(self, other: Self) -> bool {
        let terms = self.term.wrapping_sub(other.term);
        self.cluster == other.cluster && (terms, self.index.wrapping_sub(other.index)) > (0, 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: Uuid = uuid::uuid!("26be6f63-9967-48a0-8805-24f58553dd21");

    fn at(term: u64, index: u64) -> Origin {
        Origin::new(CLUSTER, Term(term), RaftIndex(index))
    }

    #[test]
    fn an_id_ends_with_its_origin() {
        let id = at(2, 0x1_000f).new_cluster_id();
        assert!(id.to_string().ends_with("26-be6f0002000f"), "{id}");
        assert_eq!(Origin::of(id), Some(at(2, 0x1_000f)));
        assert_eq!(Origin::of(CLUSTER), None);
    }

    #[test]
    fn the_term_counts_first_and_numbers_may_wrap() {
        for (newer, older) in [(at(2, 5), at(1, 9)), (at(1, 65_537), at(1, 65_530))] {
            assert!(newer.is_newer_than(older));
            assert!(!older.is_newer_than(newer) && !older.is_newer_than(older));
        }
    }
}
