//! Erasure: removing the records that have certain keys.
//!
//! A [`Selection`] finds those records and takes them out of their batches. A [`Pass`] does that in
//! the segments of one replica. Every entry stays, and a batch that loses all its records stays as
//! a bare header. So offsets do not change, and chunks can still be cut from the log.

mod keys;
mod pass;
#[cfg(test)]
mod tests;

use highwater_proto::batch::{self, Compressor, KeyedRecord, Records, Retained};
use highwater_proto::description::ErasureCheck;
use highwater_storage::{Frame, Offset};
pub use keys::Keys;
pub use pass::{Pass, Step};

use crate::has_records;

/// No configuration admits a larger batch. A lower limit would leave its records behind.
const MAX_DECOMPRESSED_BYTES: usize = 1 << 31;

/// The records of one partition that an erasure removes.
#[derive(Clone, Debug)]
pub struct Selection {
    /// Their keys.
    pub keys: Keys,
    /// Records from this offset on were written after the request, and stay.
    pub end: Offset,
}

/// Why records could not be read or erased. The log is intact.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The keys of a batch are unknown.
    #[error("the batch at offset {offset} cannot be read ({source}): trim the partition past it")]
    Batch {
        /// Its base offset.
        offset: Offset,
        /// What is wrong with it.
        source: batch::Error,
    },
    /// Segments were removed or replaced during the read.
    #[error("the log is changing")]
    Overtaken,
    /// The disk failed or is full.
    #[error(transparent)]
    Storage(#[from] highwater_storage::Error),
}

impl Selection {
    /// Counts the records and the matches in `frames`.
    ///
    /// # Errors
    /// [`Error::Batch`].
    pub fn check(&self, frames: &[Frame]) -> Result<ErasureCheck, Error> {
        let mut check = ErasureCheck::default();
        for frame in frames {
            check.bytes += frame.payload.len() as u64;
            let Some(mut records) = self.open(frame)? else {
                continue;
            };
            while let Some(record) = records.next_keyed().map_err(bad_batch(frame))? {
                check.records += 1;
                check.matches += u64::from(self.matches(record));
            }
        }
        Ok(check)
    }

    /// Takes the selected records out of a frame. Returns whether it had any.
    ///
    /// # Errors
    /// [`Error::Batch`].
    pub fn erase(&self, frame: &mut Frame, compressor: &mut Compressor) -> Result<bool, Error> {
        let Some(records) = self.open(frame)? else {
            return Ok(false);
        };
        let header = *records.header();
        let retained = records.retain(compressor, |record| !self.matches(record));
        match retained.map_err(bad_batch(frame))? {
            Retained::All => return Ok(false),
            Retained::Nothing => {
                let count = header.offset_count;
                frame.payload = batch::empty(header.base_offset, count, header.leader_epoch);
                frame.max_timestamp_ms = -1;
            }
            Retained::Part {
                batch,
                max_timestamp_ms,
            } => {
                frame.payload = batch;
                frame.max_timestamp_ms = max_timestamp_ms;
            }
        }
        Ok(true)
    }

    /// `None` if the frame can hold no selected record. Transaction markers always stay.
    fn open(&self, frame: &Frame) -> Result<Option<Records>, Error> {
        if !has_records(frame) || frame.base_offset >= self.end {
            return Ok(None);
        }
        let opened = Records::open(frame.payload.clone(), MAX_DECOMPRESSED_BYTES);
        let records = opened.map_err(|bad| bad_batch(frame)(bad.source))?;
        let header = records.header();
        Ok((!header.control && header.record_count > 0).then_some(records))
    }

    fn matches(&self, record: KeyedRecord<'_>) -> bool {
        record.offset.0 < self.end.0 && record.key.is_some_and(|key| self.keys.contains(key))
    }
}

fn bad_batch(frame: &Frame) -> impl FnOnce(batch::Error) -> Error + use<> {
    let offset = frame.base_offset;
    move |source| Error::Batch { offset, source }
}
