//! The aborted index: where the records of aborted transactions are in the log.

use std::ops::Range;

use highwater_proto::ProducerId;
use highwater_proto::batch::BatchHeader;
use highwater_proto::internal::v1 as wire;
use highwater_storage::Offset;

/// A transaction that was aborted after it had written to the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset of its control batch.
    pub marker_offset: Offset,
    /// The last stable offset after the abort. No transaction that is aborted later begins below.
    pub(super) stable_offset: Offset,
}

/// The aborted transactions of a partition, ordered by their markers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AbortedIndex(Vec<AbortedTransaction>);

/// The aborted transactions that overlap a range of offsets, ordered by producer and offset.
#[derive(Debug, Default)]
pub struct Overlapping(Vec<AbortedTransaction>);

impl AbortedIndex {
    /// The transactions that have records or their marker in `offsets`, or that span them.
    pub fn overlapping(&self, offsets: Range<Offset>) -> Overlapping {
        let mut found = Vec::new();
        for aborted in &self.0[self.count_below(offsets.start)..] {
            if aborted.first_offset < offsets.end {
                found.push(*aborted);
            }
            if aborted.stable_offset >= offsets.end {
                break;
            }
        }
        found.sort_unstable_by_key(|aborted| (aborted.producer_id, aborted.marker_offset));
        Overlapping(found)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn push(&mut self, aborted: AbortedTransaction) {
        self.0.push(aborted);
    }

    /// The index without the transactions that end below `offset`, if there are any.
    pub(super) fn trimmed(&self, offset: Offset) -> Option<Self> {
        let count = self.count_below(offset);
        (count > 0).then(|| Self(self.0[count..].to_vec()))
    }

    fn count_below(&self, offset: Offset) -> usize {
        self.0
            .partition_point(|aborted| aborted.marker_offset < offset)
    }

    pub(super) fn encode(&self) -> Vec<wire::AbortedRange> {
        let encode = |aborted: &AbortedTransaction| wire::AbortedRange {
            producer_id: aborted.producer_id.0,
            first_offset: aborted.first_offset.0,
            marker_offset: aborted.marker_offset.0,
            stable_offset: aborted.stable_offset.0,
        };
        self.0.iter().map(encode).collect()
    }

    pub(super) fn decode(ranges: &[wire::AbortedRange]) -> Result<Self, String> {
        if !ranges.is_sorted_by_key(|range| range.marker_offset) {
            return Err("its aborted transactions are not in order".to_owned());
        }
        let decode = |range: &wire::AbortedRange| AbortedTransaction {
            producer_id: ProducerId(range.producer_id),
            first_offset: Offset(range.first_offset),
            marker_offset: Offset(range.marker_offset),
            stable_offset: Offset(range.stable_offset),
        };
        Ok(Self(ranges.iter().map(decode).collect()))
    }
}

impl Overlapping {
    /// Whether the range has no aborted records and no control batches.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The transactions.
    pub fn iter(&self) -> impl Iterator<Item = &AbortedTransaction> {
        self.0.iter()
    }

    /// Whether a stored batch of the range holds aborted records.
    pub fn contains(&self, batch: &BatchHeader) -> bool {
        let Some(stamp) = batch
            .producer
            .filter(|_| batch.transactional && !batch.control)
        else {
            return false;
        };
        let offset = Offset(batch.base_offset.0);
        let at = self
            .0
            .partition_point(|one| (one.producer_id, one.marker_offset) < (stamp.id, offset));
        self.0
            .get(at)
            .is_some_and(|one| one.producer_id == stamp.id && one.first_offset <= offset)
    }
}
