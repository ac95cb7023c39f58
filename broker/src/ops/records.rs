//! The records of stored batches, decompressed and decoded.

use bytes::Bytes;
use highwater_proto::ApiError;
use highwater_proto::batch::{self, BadBatch};
use highwater_storage::Offset;

use super::reader::StoredBatches;
use crate::api_error;

/// Bytes of memory that a decoded record takes beside its key, value and headers, rounded up.
const RECORD_BYTES: usize = 160;

/// The records decoded from batches.
#[derive(Debug, Default)]
pub(super) struct Decoded {
    pub(super) records: Vec<batch::Record>,
    /// The offset after them.
    pub(super) next_offset: Offset,
    /// Memory that they take.
    pub(super) bytes: u64,
}

/// The records at `offset` and above. Stops when they take `max_bytes` of memory, but gives the
/// rest of a batch at least. Blocks for as long as decompression takes.
///
/// # Errors
/// `DATA_LOSS` if the first batch does not match its header.
pub(super) fn decode(
    stored: StoredBatches,
    offset: Offset,
    max_bytes: u64,
    max_decompressed_bytes: usize,
) -> Result<Decoded, ApiError> {
    let mut all = Decoded {
        next_offset: offset,
        ..Decoded::default()
    };
    let mut batches = stored.batches.into_iter();
    while all.bytes < max_bytes {
        let Some(batch) = batches.next() else {
            // Skip following offsets that have no records, so that they are not read again.
            all.next_offset = all.next_offset.max(stored.next_offset);
            break;
        };
        match decode_one(batch, all.next_offset, max_decompressed_bytes) {
            Ok(decoded) => {
                all.next_offset = decoded.next_offset;
                all.bytes += decoded.bytes;
                all.records.extend(decoded.records);
            }
            Err(bad) if all.records.is_empty() => return Err(api_error::of_bad_batch(&bad)),
            Err(_) => break,
        }
    }
    Ok(all)
}

fn decode_one(
    batch: Bytes,
    from: Offset,
    max_decompressed_bytes: usize,
) -> Result<Decoded, BadBatch> {
    let reader = batch::Records::open(batch, max_decompressed_bytes)?;
    let mut decoded = Decoded {
        records: Vec::new(),
        next_offset: Offset(reader.header().next_offset().0),
        bytes: reader.body_bytes() as u64,
    };
    for record in reader {
        let record = record?;
        if record.offset.0 >= from.0 {
            decoded.bytes += (RECORD_BYTES * (1 + record.headers.len())) as u64;
            decoded.records.push(record);
        }
    }
    Ok(decoded)
}

#[cfg(test)]
mod tests {
    use highwater_proto::Reason;
    use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, set_position};

    use super::*;

    fn batch(base_offset: u64, values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new();
        for value in values {
            let record = NewRecord {
                timestamp_ms: 9,
                value: Some(value.as_bytes()),
                ..NewRecord::default()
            };
            builder.append(&record).unwrap();
        }
        let mut bytes = builder.finish(Compression::Lz4, None).unwrap().to_vec();
        set_position(&mut bytes, highwater_proto::Offset(base_offset), 1).unwrap();
        bytes.into()
    }

    fn read(batches: Vec<Bytes>, next_offset: u64) -> StoredBatches {
        StoredBatches {
            bytes: batches.iter().map(|batch| batch.len() as u64).sum(),
            batches,
            next_offset: Offset(next_offset),
        }
    }

    fn values(decoded: &Decoded) -> Vec<(u64, String)> {
        let value = |record: &batch::Record| {
            let value = record.value.clone().unwrap().to_vec();
            (record.offset.0, String::from_utf8(value).unwrap())
        };
        decoded.records.iter().map(value).collect()
    }

    #[test]
    fn records_begin_at_the_offset_asked_for() {
        let read = read(vec![batch(10, &["a", "b", "c"]), batch(13, &["d"])], 14);
        let answered = decode(read, Offset(11), 1 << 20, 1 << 20).unwrap();
        assert_eq!(
            values(&answered),
            [
                (11, "b".to_owned()),
                (12, "c".to_owned()),
                (13, "d".to_owned())
            ]
        );
        assert_eq!(answered.next_offset, Offset(14));
    }

    #[test]
    fn decoding_stops_between_batches_when_the_limit_is_reached() {
        let read = read(vec![batch(0, &["a", "b"]), batch(2, &["c"])], 3);
        let answered = decode(read, Offset(0), 1, 1 << 20).unwrap();
        assert_eq!(values(&answered).len(), 2);
        assert_eq!(answered.next_offset, Offset(2));
    }

    #[test]
    fn batches_without_a_record_to_give_do_not_hide_those_behind_them() {
        let mut ends_in_a_hole = batch(0, &["a"]).to_vec();
        ends_in_a_hole[26] = 4;
        batch::set_producer(&mut ends_in_a_hole, None).unwrap();
        let read = read(vec![ends_in_a_hole.into(), batch(5, &["b"])], 9);
        let answered = decode(read.clone(), Offset(2), 1, 1 << 20).unwrap();
        assert_eq!(values(&answered), []);
        assert_eq!(answered.next_offset, Offset(5));
        let answered = decode(read, Offset(2), 1 << 20, 1 << 20).unwrap();
        assert_eq!(values(&answered), [(5, "b".to_owned())]);
        assert_eq!(answered.next_offset, Offset(9));
    }

    #[test]
    fn a_batch_that_lies_is_data_loss_but_what_stands_before_it_is_read() {
        let large = "x".repeat(1000);
        let bad = batch(1, &[&large]);
        let error = decode(read(vec![bad.clone()], 2), Offset(1), 1 << 20, 100).unwrap_err();
        assert_eq!(error.reason, Reason::DataLoss);
        let answered = decode(
            read(vec![batch(0, &["a"]), bad], 2),
            Offset(0),
            1 << 20,
            100,
        );
        let answered = answered.unwrap();
        assert_eq!(values(&answered).len(), 1);
        assert_eq!(answered.next_offset, Offset(1));
    }
}
