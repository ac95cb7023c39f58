//! The check that a broker makes before it accepts a compressed batch: that consumers can decode it
//! to the end.

use super::compression::Pieces;
use super::record::{self, Problem, RecordView};
use super::validate::check_limits;
use super::{BatchHeader, Compression, Error, HEADER_BYTES, Limits, varint};

/// What the header of a compressed batch does not prove about its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompressedRecords {
    /// Their greatest timestamp, in milliseconds since 1970.
    pub max_timestamp_ms: i64,
    /// Their headers together.
    pub header_count: u64,
}

/// Checks that the records of a batch that [`validate`](super::validate()) has passed can be read:
/// that they can be decompressed to no more than `max_decompressed_bytes`, are as many as the
/// header says, are well-formed and keep to `limits`. `None` for an uncompressed batch, whose
/// records are checked already.
///
/// Holds some pieces of what is decompressed at a time, or the largest record where that is more.
///
/// # Errors
/// The first thing that a reader would stop at, or that exceeds a limit.
pub fn check_readable(
    batch: &[u8],
    header: &BatchHeader,
    limits: &Limits,
    max_decompressed_bytes: usize,
) -> Result<Option<CompressedRecords>, Error> {
    if header.compression == Compression::None {
        return Ok(None);
    }
    visit_records(batch, header, limits, max_decompressed_bytes, |_| {})
}

/// As [`check_readable`], and shows each record to `visit`, also those of an uncompressed batch,
/// which are not checked again. The batch may have gaps.
///
/// # Errors
/// As [`check_readable`].
pub fn visit_records(
    batch: &[u8],
    header: &BatchHeader,
    limits: &Limits,
    max_decompressed_bytes: usize,
    mut visit: impl FnMut(RecordView<'_>),
) -> Result<Option<CompressedRecords>, Error> {
    let body = batch.get(HEADER_BYTES..).unwrap_or_default();
    if header.compression != Compression::None {
        return read_compressed(body, header, limits, max_decompressed_bytes, &mut visit).map(Some);
    }
    let mut at = 0;
    for record in 0..header.record_count {
        let skimmed = RecordView::skim(body, at);
        let (view, end) = skimmed.map_err(|problem| Error::Record { record, problem })?;
        visit(view);
        at = end;
    }
    Ok(None)
}

fn read_compressed(
    body: &[u8],
    header: &BatchHeader,
    limits: &Limits,
    max_decompressed_bytes: usize,
    visit: &mut dyn FnMut(RecordView<'_>),
) -> Result<CompressedRecords, Error> {
    let parse = |bytes: &[u8], at, index| {
        let parsed = match header.is_dense() {
            true => record::parse(bytes, at, index),
            false => record::parse_stored(bytes, at, index..header.offset_count),
        };
        parsed.map_err(|problem| Error::Record {
            record: index,
            problem,
        })
    };
    let mut found = CompressedRecords {
        max_timestamp_ms: i64::MIN,
        header_count: 0,
    };
    let mut pieces = Pieces::new(header.compression, body, max_decompressed_bytes)?;
    let (mut bytes, mut at) = (Vec::new(), 0);
    for index in 0..header.record_count {
        if !is_whole(&bytes[at..]) {
            // What was checked makes room for the next pieces.
            bytes.drain(..at);
            at = 0;
            while !is_whole(&bytes) && pieces.append_next(&mut bytes)? {}
        }
        if at == bytes.len() {
            return Err(Error::RecordCount {
                found: header.record_count,
                most: u64::from(index),
            });
        }
        let layout = parse(&bytes, at, index)?;
        check_limits(index, &layout, limits)?;
        let timestamp_ms = header
            .base_timestamp_ms
            .checked_add(layout.timestamp_delta_ms)
            .ok_or(Error::Record {
                record: index,
                problem: Problem::Timestamp,
            })?;
        visit(RecordView::new(&bytes, &layout));
        found.max_timestamp_ms = found.max_timestamp_ms.max(timestamp_ms);
        found.header_count += u64::from(layout.header_count);
        at = layout.end;
    }
    bytes.drain(..at);
    while bytes.is_empty() && pieces.append_next(&mut bytes)? {}
    if bytes.is_empty() {
        return Ok(found);
    }
    Err(Error::BytesAfterRecords {
        bytes: bytes.len() as u64,
    })
}

/// Whether `bytes` begin with a whole record, or with a malformed one that more bytes cannot fix.
fn is_whole(bytes: &[u8]) -> bool {
    match varint::read_i32(bytes) {
        Some((length, prefix)) => {
            usize::try_from(length).map_or(true, |length| bytes.len() - prefix >= length)
        }
        None => bytes.len() >= varint::MAX_I32_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use proptest::prelude::*;

    use super::*;
    use crate::batch::{BatchBuilder, NewRecord, Records, header};

    const PLENTY: usize = 1 << 20;

    fn batch(codec: Compression, values: &[Vec<u8>]) -> BytesMut {
        let mut builder = BatchBuilder::new();
        for value in values {
            let record = NewRecord {
                value: Some(value),
                ..NewRecord::default()
            };
            builder.append(&record).unwrap();
        }
        BytesMut::from(&builder.finish(codec, None).unwrap()[..])
    }

    /// A batch of three records whose header was changed, or what is behind it.
    fn changed(codec: Compression, change: impl FnOnce(&mut BytesMut)) -> BytesMut {
        let mut batch = batch(codec, &[vec![1; 100], vec![2], vec![]]);
        change(&mut batch);
        let length = u32::try_from(batch.len() - 12).unwrap();
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        reseal(&mut batch);
        batch
    }

    fn reseal(batch: &mut BytesMut) {
        let crc = header::checksum(batch);
        batch[header::CRC_AT..header::CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    }

    fn check(batch: &[u8], most: usize) -> Result<(), Error> {
        let header = BatchHeader::parse(batch).unwrap();
        check_readable(batch, &header, &Limits::default(), most).map(drop)
    }

    fn claim_records(batch: &mut BytesMut, count: u32) {
        batch[23..27].copy_from_slice(&(count - 1).to_be_bytes());
        batch[57..61].copy_from_slice(&count.to_be_bytes());
    }

    #[test]
    fn what_readers_would_stop_at_is_refused() {
        for codec in &Compression::ALL[1..] {
            check(&changed(*codec, |_| {}), PLENTY).unwrap();
            let fewer = changed(*codec, |batch| claim_records(batch, 4));
            let error = check(&fewer, PLENTY).unwrap_err();
            assert!(matches!(error, Error::RecordCount { found: 4, most: 3 }));
            let more = changed(*codec, |batch| claim_records(batch, 2));
            let error = check(&more, PLENTY).unwrap_err();
            assert!(matches!(error, Error::BytesAfterRecords { bytes: 7 }));
            let cut = changed(*codec, |batch| batch.truncate(batch.len() - 9));
            let error = check(&cut, PLENTY).unwrap_err();
            assert!(matches!(error, Error::Decompress { .. }), "{codec}");
            let nonsense = changed(*codec, |batch| {
                batch.truncate(HEADER_BYTES);
                batch.extend_from_slice(b"this is not compressed");
            });
            let error = check(&nonsense, PLENTY).unwrap_err();
            assert!(matches!(error, Error::Decompress { .. }), "{codec}");
        }
    }

    #[test]
    fn records_larger_than_a_piece_are_checked_and_the_limit_is_exact() {
        let values = [vec![7; 3 * Pieces::BYTES], vec![8; 10], vec![9; 100_000]];
        for codec in &Compression::ALL[1..] {
            let batch = batch(*codec, &values).freeze();
            let body_bytes = Records::open(batch.clone(), PLENTY).unwrap().body_bytes();
            check(&batch, body_bytes).unwrap();
            let error = check(&batch, body_bytes - 1).unwrap_err();
            assert!(matches!(error, Error::DecompressedTooLarge { .. }));
        }
    }

    proptest! {
        /// A reader is the measure, whatever a batch holds.
        #[test]
        fn exactly_what_can_be_read_passes(
            codec in 1_usize..5,
            lengths in proptest::collection::vec(0_usize..90_000, 1..6),
            changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
            most in 1_usize..500_000,
        ) {
            let values: Vec<_> = lengths.into_iter().map(|length| vec![b'v'; length]).collect();
            let mut batch = batch(Compression::ALL[codec], &values);
            for (at, byte) in changes {
                let at = HEADER_BYTES + at.index(batch.len() - HEADER_BYTES);
                batch[at] = byte;
            }
            reseal(&mut batch);
            let batch = Bytes::from(batch);
            let is_read = Records::open(batch.clone(), most)
                .is_ok_and(|mut records| records.all(|record| record.is_ok()));
            prop_assert_eq!(check(&batch, most).is_ok(), is_read);
        }
    }
}
