//! The aborted index: where the records of aborted transactions are in the log.

use std::ops::Range;
use std::sync::Arc;

use highwater_proto::ProducerId;
use highwater_proto::batch::BatchHeader;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, newtype, records};
use highwater_storage::Offset;

/// Entries in each chunk of the index but the last.
const CHUNK: usize = if cfg!(test) { 2 } else { 512 };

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

records! {
    AbortedTransaction as wire::AbortedRange {
        producer_id,
        first_offset with newtype,
        marker_offset with newtype,
        stable_offset with newtype
    }
}

/// The aborted transactions of a partition, ordered by their markers. Readers hold earlier
/// versions, which share all full chunks with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AbortedIndex(Vec<Arc<Vec<AbortedTransaction>>>);

/// The aborted transactions that overlap a range of offsets, ordered by producer and offset.
#[derive(Debug, Default)]
pub struct Overlapping(Vec<AbortedTransaction>);

impl AbortedIndex {
    /// The transactions that have records or their marker in `offsets`, or that span them.
    pub fn overlapping(&self, offsets: Range<Offset>) -> Overlapping {
        let mut found = Vec::new();
        for aborted in self.ending_from(offsets.start) {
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

    /// The index of those transactions alone.
    pub(super) fn part(&self, offsets: Range<Offset>) -> Self {
        let mut found = self.overlapping(offsets).0;
        found.sort_unstable_by_key(|aborted| (aborted.marker_offset, aborted.stable_offset));
        Self::of(found.into_iter())
    }

    /// The transactions of several indexes of one log that end at or after `offset`.
    pub(super) fn union<'a>(all: impl Iterator<Item = &'a Self>, offset: Offset) -> Self {
        let mut all = Vec::from_iter(all.flat_map(|it| it.ending_from(offset)).copied());
        all.sort_unstable_by_key(|it| (it.marker_offset, it.stable_offset, it.producer_id));
        all.dedup();
        Self::of(all.into_iter())
    }

    /// The offset after the last marker; 0 if there is none.
    pub fn end(&self) -> Offset {
        let last = self.0.last().and_then(|chunk| chunk.last());
        last.map_or(Offset(0), |it| it.marker_offset.plus(1))
    }

    /// Whether it holds so many of the `most` transactions that the next chunk takes them over.
    pub fn is_crowded(&self, most: usize) -> bool {
        self.len() >= most.div_ceil(2)
    }

    pub(super) fn len(&self) -> usize {
        self.0.iter().map(|chunk| chunk.len()).sum()
    }

    pub(super) fn push(&mut self, aborted: AbortedTransaction) {
        match self.0.last_mut() {
            Some(last) if last.len() < CHUNK => Arc::make_mut(last).push(aborted),
            _ => self.0.push(Arc::new(vec![aborted])),
        }
    }

    /// The index without the transactions that end below `offset`, if there are any.
    pub(super) fn trimmed(&self, offset: Offset) -> Option<Self> {
        let oldest = self.ending_from(Offset(0)).next()?;
        (oldest.marker_offset < offset).then(|| Self::of(self.ending_from(offset).copied()))
    }

    fn of(all: impl Iterator<Item = AbortedTransaction>) -> Self {
        let all: Vec<_> = all.collect();
        Self(
            all.chunks(CHUNK)
                .map(|chunk| Arc::new(chunk.to_vec()))
                .collect(),
        )
    }

    /// The transactions whose marker is at or after `offset`.
    pub(super) fn ending_from(&self, offset: Offset) -> impl Iterator<Item = &AbortedTransaction> {
        let is_below = move |aborted: &AbortedTransaction| aborted.marker_offset < offset;
        let first = self
            .0
            .partition_point(|chunk| chunk.last().is_some_and(is_below));
        self.0[first..]
            .iter()
            .flat_map(move |chunk| &chunk[chunk.partition_point(is_below)..])
    }

    pub(super) fn encode(&self) -> Vec<wire::AbortedRange> {
        self.ending_from(Offset(0))
            .map(AbortedTransaction::encode)
            .collect()
    }

    pub(super) fn decode(ranges: &[wire::AbortedRange]) -> Result<Self, String> {
        if !ranges.is_sorted_by_key(|range| range.marker_offset) {
            return Err("its aborted transactions are not in order".to_owned());
        }
        let aborted: Vec<AbortedTransaction> = Wire::decode(ranges.to_vec())?;
        Ok(Self::of(aborted.into_iter()))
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

    /// Takes out the transactions for which `is_taken` is true.
    pub fn extract(
        &mut self,
        is_taken: impl Fn(&AbortedTransaction) -> bool,
    ) -> Vec<AbortedTransaction> {
        self.0.extract_if(.., |one| is_taken(one)).collect()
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
