//! Validates the bytes of a batch before it is appended.

use bytes::Bytes;
use highwater_config::{Config, ProduceConfig, RequestsConfig};
use highwater_partition::FirstSequence;
use highwater_proto::batch::{self, BatchHeader, Compression, Compressor, Records};
use highwater_proto::{ApiError, Reason};
use highwater_storage::Offset;
use highwater_topic::{MAX_BATCH_BYTES, Recompression};

use super::producer_positions::PositionWriter;
use super::schemas::Validator;
use super::transactions::Enlistment;

/// The size limit for a compressed batch, and for its records, to be checked inline. That takes ten
/// to a hundred microseconds, about as long as handing it to a thread.
const AT_ONCE_BYTES: usize = 8 << 10;
const AT_ONCE_DECOMPRESSED_BYTES: usize = 64 << 10;
/// Headers that a compressed batch may have however small its topic's `max.message.bytes` is. A
/// reader that decodes them all needs about 100 MiB.
const HEADERS_IN_ANY_BATCH: u64 = 1 << 20;

/// A batch whose bytes match its header.
#[derive(Debug)]
pub struct CheckedBatch {
    pub(crate) batch: Bytes,
    pub(crate) header: BatchHeader,
    /// Whether its records are known to be readable. Otherwise it must be
    /// [screened](super::screening).
    pub(crate) is_readable: bool,
    /// Whether a wrong max timestamp is corrected when its records are read.
    pub(crate) normalizes: bool,
    /// The headers of its records, if they are compressed and have been read.
    compressed_headers: u64,
    pub(crate) first_sequence: FirstSequence,
    /// Present if it is transactional.
    pub(crate) transaction: Option<Enlistment>,
    /// If given, it is appended at this offset or not at all.
    pub(crate) expected_offset: Option<Offset>,
    /// Present if its keys must be checked against the rights of its sender.
    pub(crate) position_writer: Option<PositionWriter>,
}

impl CheckedBatch {
    /// A batch with a valid header, whose compressed records are not read yet.
    pub fn unread(batch: Bytes, header: BatchHeader) -> Self {
        Self {
            batch,
            header,
            is_readable: false,
            normalizes: false,
            compressed_headers: 0,
            first_sequence: FirstSequence::Zero,
            transaction: None,
            expected_offset: None,
            position_writer: None,
        }
    }

    /// Reads all records as a consumer would, and shows them to the validator in the same pass.
    pub(super) fn read(
        &mut self,
        limits: &batch::Limits,
        most: usize,
        validator: Option<&mut Validator>,
    ) -> Result<(), batch::Error> {
        let (batch, header) = (&self.batch, &self.header);
        let read = match validator.filter(|_| header.record_count > 0) {
            Some(it) => batch::visit_records(batch, header, limits, most, |one| it.visit(one)),
            None if self.is_readable => return Ok(()),
            None => batch::check_readable(batch, header, limits, most),
        };
        if let Some(records) = read?.filter(|_| !self.is_readable) {
            self.compressed_headers = records.header_count;
            let (declared, greatest) = (self.header.max_timestamp_ms, records.max_timestamp_ms);
            if self.normalizes && declared != greatest {
                let error = batch::Error::MaxTimestamp { declared, greatest };
                self.batch = batch::normalize(&self.batch, &error).ok_or(error)?;
                self.header = BatchHeader::parse(&self.batch)?;
            }
        }
        self.is_readable = true;
        Ok(())
    }

    /// The codec and level that its topic gives it, if that is not its own.
    pub(super) fn new_codec(&self, wanted: Recompression) -> Option<(Compression, i32)> {
        wanted
            .of(self.header.compression)
            .filter(|_| self.header.record_count > 0)
    }

    /// Gives a readable batch the codec of its topic. Blocks.
    pub(super) fn recompress(
        &mut self,
        wanted: Recompression,
        max_decompressed_bytes: usize,
    ) -> Result<(), batch::Error> {
        let Some((codec, level)) = self.new_codec(wanted) else {
            return Ok(());
        };
        let most = max_decompressed_bytes.max(self.batch.len());
        let records = Records::open(self.batch.clone(), most).map_err(|bad| bad.source)?;
        self.batch = records.recompress(&mut Compressor::with_level(codec, level))?;
        self.header = BatchHeader::parse(&self.batch)?;
        Ok(())
    }

    /// Refuses a batch that was read if compression has let it hold more headers than a plain batch
    /// of its topic can. A header may take two bytes before compression, and a hundred in a reader.
    pub(super) fn check_headers(&self, max_message_bytes: u64) -> Result<(), batch::Error> {
        let most = (max_message_bytes / batch::MIN_HEADER_BYTES)
            .clamp(HEADERS_IN_ANY_BATCH, batch::MAX_HEADERS.into());
        match self.compressed_headers {
            found if found > most => Err(batch::Error::TooManyHeaders { found, most }),
            _ => Ok(()),
        }
    }

    /// The bytes up to which its records may be decompressed inline; `None` if it is too large.
    pub(super) fn inline_limit(&self, max_decompressed_bytes: usize) -> Option<usize> {
        (self.header.compression == Compression::None || self.batch.len() <= AT_ONCE_BYTES)
            .then_some(max_decompressed_bytes.min(AT_ONCE_DECOMPRESSED_BYTES))
    }

    /// Reads the records unless that takes long.
    fn read_if_small(
        mut self,
        limits: &batch::Limits,
        max_decompressed_bytes: usize,
    ) -> Result<Self, ApiError> {
        let Some(most) = self.inline_limit(max_decompressed_bytes) else {
            return Ok(self);
        };
        match self.read(limits, most, None) {
            Ok(()) | Err(batch::Error::DecompressedTooLarge { .. }) => Ok(self),
            Err(error) => Err(ApiError::from(&error)),
        }
    }
}

/// The limits on batches and records of all topics. A topic's own `max.message.bytes` is checked by
/// its partition.
pub(crate) fn limits(requests: &RequestsConfig, produce: &ProduceConfig) -> batch::Limits {
    batch::Limits {
        max_batch_bytes: requests.max_batch_bytes().min(MAX_BATCH_BYTES),
        max_batch_records: produce.max_batch_records,
        max_key_bytes: produce.max_key_bytes,
        // Only the size of the batch limits it, before and after decompression.
        max_value_bytes: u32::MAX,
        max_headers: produce.max_headers,
        max_header_bytes: produce.max_header_bytes,
    }
}

/// The maximum decompressed size of a batch's records that every consumer and this broker accept.
pub(crate) fn max_decompressed_bytes(config: &Config) -> usize {
    let (produce, fetch) = (&config.produce, &config.fetch);
    produce
        .max_decompressed_bytes
        .max(fetch.max_decompressed_bytes) as usize
}

/// Checks a batch, which is passed on as it is, byte for byte.
///
/// # Errors
/// What is wrong with it.
pub(crate) fn check(
    batch: Bytes,
    limits: &batch::Limits,
    max_decompressed_bytes: usize,
) -> Result<CheckedBatch, ApiError> {
    let header = batch::validate(&batch, limits).map_err(|error| ApiError::from(&error))?;
    CheckedBatch::unread(batch, header).read_if_small(limits, max_decompressed_bytes)
}

/// Checks a batch that may have offsets without records. Blocks.
pub(super) fn check_with_gaps(
    batch: Bytes,
    limits: &batch::Limits,
    max_decompressed_bytes: usize,
) -> Result<CheckedBatch, ApiError> {
    let checked = batch::validate_with_gaps(&batch, limits, max_decompressed_bytes);
    let (header, compressed_headers) = checked.map_err(|error| ApiError::from(&error))?;
    Ok(CheckedBatch {
        is_readable: true,
        compressed_headers,
        ..CheckedBatch::unread(batch, header)
    })
}

/// Checks a batch as Kafka does, which [fills in](batch::normalize) some fields of the header.
///
/// # Errors
/// What is wrong with it.
pub(crate) fn check_and_normalize(
    mut batch: Bytes,
    limits: &batch::Limits,
    max_decompressed_bytes: usize,
) -> Result<CheckedBatch, ApiError> {
    // Each round fills in another of three fields.
    let header = loop {
        match batch::validate(&batch, limits) {
            Ok(header) => break header,
            // Clients would send a corrupt batch again, and this one would fail again.
            Err(error @ (batch::Error::Cut { .. } | batch::Error::TrailingBytes { .. })) => {
                return Err(ApiError::new(Reason::InvalidRecord, error.to_string()));
            }
            Err(error) => {
                batch = batch::normalize(&batch, &error).ok_or_else(|| ApiError::from(&error))?
            }
        }
    };
    if header.compression == Compression::Lz4 && has_linked_blocks(&batch[batch::HEADER_BYTES..]) {
        let message = "Java's consumers cannot read linked LZ4 blocks: send independent ones";
        return Err(ApiError::new(Reason::InvalidRecord, message));
    }
    let checked = CheckedBatch {
        normalizes: true,
        ..CheckedBatch::unread(batch, header)
    };
    checked.read_if_small(limits, max_decompressed_bytes)
}

fn has_linked_blocks(lz4_frame: &[u8]) -> bool {
    const INDEPENDENT: u8 = 1 << 5;
    matches!(lz4_frame, [0x04, 0x22, 0x4d, 0x18, flags, ..] if flags & INDEPENDENT == 0)
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::{BatchBuilder, NewRecord};

    use super::*;

    fn checked(value: &[u8], compression: Compression) -> CheckedBatch {
        let mut builder = BatchBuilder::new();
        let value = Some(value);
        let record = NewRecord {
            value,
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
        let batch = builder.finish(compression, None).unwrap();
        let limits = limits(&RequestsConfig::default(), &ProduceConfig::default());
        let checked = check(batch.clone(), &limits, 1 << 20).unwrap();
        assert_eq!(checked.batch.as_ptr(), batch.as_ptr(), "it is not copied");
        checked
    }

    #[test]
    fn small_compressed_batches_are_looked_into_at_once_and_larger_ones_later() {
        let is_readable = |value: &[u8]| checked(value, Compression::Zstd).is_readable;
        assert!(is_readable(b"small"));
        assert!(!is_readable(&[7; AT_ONCE_DECOMPRESSED_BYTES]));
        // Incompressible bytes.
        let mut random = vec![0; AT_ONCE_BYTES];
        rand::RngExt::fill(&mut rand::rng(), &mut random[..]);
        assert!(!is_readable(&random));
        assert!(checked(&random, Compression::None).is_readable);
    }
}
