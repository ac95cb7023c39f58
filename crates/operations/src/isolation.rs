//! What a reader sees of transactions.

use highwater_partition::{AbortedIndex, AbortedTransaction};
use highwater_proto::batch::BatchHeader;
use highwater_storage::Offset;

use super::reader::Marks;
use super::stored_batches::{StoredBatches, stored_header};

/// Which records of transactions a reader wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Those below the last stable offset that are not aborted.
    Committed,
    /// All below the high watermark.
    Uncommitted,
}

/// The side that drops control batches and aborted records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilteredBy {
    Broker,
    /// As Kafka's clients do, with a list of the aborted transactions.
    Client,
}

impl Isolation {
    /// The offset up to which a reader may read.
    pub fn end(self, marks: Marks) -> Offset {
        match self {
            Self::Committed => marks.last_stable_offset,
            Self::Uncommitted => marks.high_watermark,
        }
    }
}

impl StoredBatches {
    /// Drops the batches that the reader must not get. Returns the aborted transactions that it has
    /// to skip itself, ordered by first offset.
    pub(super) fn isolate(
        &mut self,
        from: Offset,
        index: &AbortedIndex,
        isolation: Isolation,
        by: FilteredBy,
    ) -> Vec<AbortedTransaction> {
        let mut aborted = match isolation {
            Isolation::Committed => index.overlapping(from..self.next_offset),
            Isolation::Uncommitted => Default::default(),
        };
        let mut list = Vec::new();
        if by == FilteredBy::Client {
            // A client skips a producer's records up to the marker, which a repair may have lost.
            list = aborted.extract(|aborted| !self.passes_over(aborted.marker_offset));
            list.sort_unstable_by_key(|aborted| aborted.first_offset);
            if aborted.is_empty() {
                return list;
            }
        }
        self.batches.retain(|batch| {
            let is_hidden = BatchHeader::is_transactional(batch)
                && stored_header(batch).is_some_and(|header| {
                    header.control && by == FilteredBy::Broker || aborted.contains(&header)
                });
            if is_hidden {
                self.bytes -= batch.len() as u64;
            }
            !is_hidden
        });
        list
    }

    /// Whether the read goes beyond `offset` without a batch that begins there.
    fn passes_over(&self, offset: Offset) -> bool {
        let base = |batch: &[u8]| stored_header(batch).map(|header| header.base_offset.0);
        offset < self.next_offset
            && (self
                .batches
                .binary_search_by_key(&Some(offset.0), |batch| base(batch)))
            .is_err()
    }
}
