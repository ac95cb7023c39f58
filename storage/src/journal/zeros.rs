//! When the journal writes zeros ahead of its groups.
//!
//! The first sync of a block must write metadata too, which more than doubles its time. With zeros
//! ahead one sync pays for the next thirty, but each block is written twice.

use crate::config::BLOCK_BYTES;
use crate::fs::Unwritten;

/// Bytes that are zeroed at once.
const AHEAD_BYTES: u64 = 128 << 10;
/// The largest group for which zeros save more than they cost.
const SMALL_GROUP_BYTES: u64 = 16 << 10;
/// The same for the average group, if only bytes count and the metadata of a first sync is a single
/// block.
const SMALL_AVERAGE_BYTES: u64 = BLOCK_BYTES * 3 / 2;
/// The average follows about so many groups.
const AVERAGED_GROUPS: u64 = 8;

/// The decisions for one file.
#[derive(Debug)]
pub(super) struct ZerosAhead {
    unwritten: Unwritten,
    /// Of the recent small groups.
    average_bytes: u64,
    /// The groups to come that still count as patient: other shards write some in between.
    patient_groups: u64,
}

impl ZerosAhead {
    pub(super) fn new(unwritten: Unwritten) -> Self {
        Self {
            unwritten,
            average_bytes: BLOCK_BYTES,
            patient_groups: 0,
        }
    }

    /// How many zeros to write behind a group of `bytes` that ends at `end`, with `room` after it.
    pub(super) fn behind(&mut self, bytes: u64, is_patient: bool, end: u64, room: u64) -> u64 {
        self.patient_groups = match is_patient {
            true => AVERAGED_GROUPS,
            false => self.patient_groups.saturating_sub(1),
        };
        if bytes > SMALL_GROUP_BYTES {
            return 0;
        }
        self.average_bytes = (self.average_bytes * (AVERAGED_GROUPS - 1) + bytes) / AVERAGED_GROUPS;
        let pays = self.patient_groups == 0
            || self.unwritten.is_journaled
            || self.average_bytes <= SMALL_AVERAGE_BYTES;
        if end <= self.unwritten.from || !pays {
            return 0;
        }
        let zeros = room.min(AHEAD_BYTES);
        self.unwritten.from = end + zeros;
        zeros
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentage of 16 MiB that is zeroed ahead of groups of so many blocks, in turn.
    fn zeroed_percent(from: u64, is_journaled: bool, is_patient: bool, blocks: &[u64]) -> u64 {
        const FILE_BYTES: u64 = 16 << 20;
        let mut ahead = ZerosAhead::new(Unwritten { from, is_journaled });
        let (mut end, mut zeros) = (0, 0);
        for bytes in blocks.iter().cycle().map(|blocks| blocks * BLOCK_BYTES) {
            end += bytes;
            let Some(room) = FILE_BYTES.checked_sub(end) else {
                break;
            };
            zeros += ahead.behind(bytes, is_patient, end, room);
        }
        zeros * 100 / FILE_BYTES
    }

    #[test]
    fn zeros_are_written_where_they_cost_less_than_the_metadata() {
        for (is_journaled, blocks, is_zeroed) in [
            (true, &[1][..], true),
            (true, &[3, 4, 1], true),
            (true, &[5], false),
            (false, &[1], true),
            (false, &[1, 1, 1, 2], true),
            (false, &[3, 4, 1], false),
        ] {
            let percent = zeroed_percent(0, is_journaled, true, blocks);
            let expected = if is_zeroed { 90..100 } else { 0..2 };
            assert!(expected.contains(&percent), "{blocks:?}: {percent}");
        }
    }

    #[test]
    fn records_that_have_not_waited_for_others_get_the_faster_sync() {
        assert!(zeroed_percent(0, false, false, &[3, 4, 1]) >= 90);
    }

    #[test]
    fn blocks_that_were_written_get_no_zeros() {
        assert_eq!(zeroed_percent(16 << 20, true, true, &[1]), 0);
        assert_eq!(zeroed_percent(8 << 20, true, true, &[1]), 48);
    }
}
