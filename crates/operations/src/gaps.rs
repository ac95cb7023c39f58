//! Offsets without records: reading past them, and splitting compacted batches for clients that
//! expect a record at each offset of a batch.

use bytes::Bytes;
use highwater_cluster::api_error;
use highwater_machines::HostedPartition;
use highwater_proto::ApiError;
use highwater_proto::batch::{BadBatch, Records};
use highwater_storage::Offset;

use super::batch_intake::max_decompressed_bytes;
use super::reader::Reader;
use super::stored_batches::{StoredBatches, stored_header};

impl Reader {
    /// Reads from `offset` until it has found a batch or reached `end`. One read of the log can
    /// stop in a gap: before a batch that exceeds `max_bytes`, or that is not in memory. `None`
    /// while the records at `offset` are being loaded.
    pub(super) async fn read_past_gaps(
        &self,
        partition: &HostedPartition,
        offset: Offset,
        end: Offset,
        max_bytes: u64,
    ) -> Result<Option<StoredBatches>, ApiError> {
        let (mut next, mut passed) = (offset, None);
        while let Some(stored) = self.read_batches(partition, next, end, max_bytes).await? {
            let is_in_gap = stored.batches.is_empty() && next < stored.next_offset;
            if !is_in_gap || stored.next_offset >= end {
                return Ok(Some(stored));
            }
            (next, passed) = (stored.next_offset, Some(stored));
        }
        Ok(passed)
    }

    /// Splits sparse batches, and returns the others unchanged.
    pub(super) async fn without_gaps(
        &self,
        stored: StoredBatches,
        from: Offset,
        max_bytes: u64,
    ) -> Result<StoredBatches, ApiError> {
        if !stored.batches.iter().any(is_sparse) {
            return Ok(stored);
        }
        let most = max_decompressed_bytes(&self.config);
        self.reads
            .run(move || split(stored, from, max_bytes, most))
            .await?
    }
}

/// Whether compaction has taken records out of a batch.
fn is_sparse(batch: &Bytes) -> bool {
    stored_header(batch).is_some_and(|header| !header.is_dense())
}

/// Splits sparse batches into runs of adjacent offsets from `from` on. These may be larger than
/// what is stored, so it stops at `max_bytes`, but gives one batch at least. Blocks.
///
/// # Errors
/// `DATA_LOSS` if the first batch is not what its header says.
fn split(
    mut stored: StoredBatches,
    from: Offset,
    max_bytes: u64,
    max_decompressed_bytes: usize,
) -> Result<StoredBatches, ApiError> {
    stored.bytes = 0;
    for batch in std::mem::take(&mut stored.batches) {
        // One byte more, so that runs which end early always include one that does not fit.
        let wanted = max_bytes.saturating_sub(stored.bytes) + 1;
        let runs = match runs_of(batch, from, wanted, max_decompressed_bytes) {
            Ok(runs) => runs,
            Err(bad) if stored.batches.is_empty() => return Err(api_error::of_bad_batch(&bad)),
            Err(_) => return Ok(cut_short(stored, from)),
        };
        for run in runs {
            let bytes = stored.bytes + run.len() as u64;
            if bytes <= max_bytes || stored.batches.is_empty() {
                stored.bytes = bytes;
                stored.batches.push(run);
            }
            if bytes > max_bytes {
                return Ok(cut_short(stored, from));
            }
        }
    }
    Ok(stored)
}

fn runs_of(
    batch: Bytes,
    from: Offset,
    max_bytes: u64,
    max_decompressed_bytes: usize,
) -> Result<Vec<Bytes>, BadBatch> {
    if !is_sparse(&batch) {
        return Ok(vec![batch]);
    }
    let records = Records::open(batch, max_decompressed_bytes)?;
    let offset = records.header().base_offset;
    let runs = records.into_dense(highwater_proto::Offset(from.0), max_bytes);
    runs.map_err(|source| BadBatch {
        offset,
        record_offset: offset,
        source,
    })
}

/// Makes the reader continue directly after the last returned batch.
fn cut_short(mut stored: StoredBatches, from: Offset) -> StoredBatches {
    let last = stored.batches.last().and_then(|last| stored_header(last));
    stored.next_offset = last.map_or(from, |last| Offset(last.next_offset().0));
    stored
}
