//! The records of stored batches, decompressed and decoded.

use bytes::Bytes;
use highwater_cluster::api_error;
use highwater_proto::batch::{self, BadBatch};
use highwater_proto::{ApiError, Reason};
use highwater_storage::Offset;

use super::reader::Reader;
use super::stored_batches::StoredBatches;

/// Bytes of memory that a decoded record takes beside its key, value and headers, rounded up.
const RECORD_BYTES: u64 = 160;

/// The records decoded from batches.
#[derive(Debug, Default)]
pub(super) struct Decoded {
    pub(super) records: Vec<batch::Record>,
    /// The offset after them.
    pub(super) next_offset: Offset,
    /// Memory that they take.
    pub(super) bytes: u64,
}

/// The memory that decoding may use.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// No further batch is begun at this size.
    pub(super) wanted_bytes: u64,
    /// No record is added beyond this size, even inside a batch.
    pub(super) max_bytes: u64,
    /// Bytes of the records of one batch.
    pub(super) max_decompressed_bytes: usize,
}

impl Reader {
    /// An answer leaves a quarter of the memory budget to others, so that it can be paid for.
    pub(super) fn decoding_limits(&self, wanted_bytes: u64) -> Limits {
        Limits {
            wanted_bytes,
            max_bytes: self.budget.total_bytes() / 4 * 3,
            max_decompressed_bytes: self.config.fetch.max_decompressed_bytes as usize,
        }
    }
}

/// The records at `offset` and above. Blocks for as long as decompression takes.
///
/// # Errors
/// `DATA_LOSS` if the first batch does not match its header; `LIMIT_EXCEEDED` if the first record
/// alone takes too much memory.
pub(super) fn decode(
    stored: StoredBatches,
    offset: Offset,
    limits: Limits,
) -> Result<Decoded, ApiError> {
    let mut all = Decoded {
        next_offset: offset,
        ..Decoded::default()
    };
    let mut batches = stored.batches.into_iter();
    while all.bytes < limits.wanted_bytes {
        let Some(batch) = batches.next() else {
            // Skip following offsets that have no records, so that they are not read again.
            all.next_offset = all.next_offset.max(stored.next_offset);
            break;
        };
        let room = limits.max_bytes.saturating_sub(all.bytes);
        let (decoded, left_out) =
            match decode_one(batch, all.next_offset, room, limits.max_decompressed_bytes) {
                Ok(decoded) => decoded,
                Err(bad) if all.records.is_empty() => return Err(api_error::of_bad_batch(&bad)),
                Err(_) => break,
            };
        all.next_offset = decoded.next_offset;
        if left_out.is_none() || !decoded.records.is_empty() {
            all.bytes += decoded.bytes.min(room);
        }
        all.records.extend(decoded.records);
        match left_out {
            // The next read begins with it, and has all the room.
            Some(_) if all.bytes > 0 => break,
            Some(record) => return Err(too_large(&record)),
            None => {}
        }
    }
    Ok(all)
}

/// The records from `from` on that fit into `room` bytes, and the first that does not.
fn decode_one(
    batch: Bytes,
    from: Offset,
    room: u64,
    max_decompressed_bytes: usize,
) -> Result<(Decoded, Option<batch::Record>), BadBatch> {
    let reader = batch::Records::open(batch, max_decompressed_bytes)?;
    let mut decoded = Decoded {
        records: Vec::new(),
        next_offset: Offset(reader.header().next_offset().0),
        bytes: reader.body_bytes() as u64,
    };
    for record in reader {
        let record = record?;
        if record.offset.0 < from.0 {
            continue;
        }
        let bytes = decoded.bytes + RECORD_BYTES * (1 + record.headers.len() as u64);
        if bytes > room {
            decoded.next_offset = Offset(record.offset.0);
            return Ok((decoded, Some(record)));
        }
        decoded.bytes = bytes;
        decoded.records.push(record);
    }
    Ok((decoded, None))
}

fn too_large(record: &batch::Record) -> ApiError {
    let (offset, headers) = (record.offset, record.headers.len());
    ApiError::new(
        Reason::LimitExceeded,
        format!(
            "the record at offset {offset} has {headers} headers, which take more memory as a \
             plain record than requests.memory_bytes allows. Retrying does not help: fetch \
             batches instead of records, or continue after it"
        ),
    )
    .with("limit", "requests.memory_bytes")
    .with("offset", offset)
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::{BatchBuilder, Compression, Header, NewRecord, set_position};

    use super::*;

    fn decode(
        stored: StoredBatches,
        offset: Offset,
        wanted_bytes: u64,
        max_decompressed_bytes: usize,
    ) -> Result<Decoded, ApiError> {
        let limits = Limits {
            wanted_bytes,
            max_bytes: 10_000,
            max_decompressed_bytes,
        };
        super::decode(stored, offset, limits)
    }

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
    fn a_batch_beyond_the_memory_comes_in_parts_and_a_record_beyond_it_is_refused_for_good() {
        let mut builder = BatchBuilder::new();
        for count in [25, 25, 25, 100, 0] {
            let record = NewRecord {
                headers: &vec![Header::new("", ""); count],
                ..NewRecord::default()
            };
            builder.append(&record).unwrap();
        }
        let stored = read(vec![builder.finish(Compression::Gzip, None).unwrap()], 5);
        let from = |offset| decode(stored.clone(), Offset(offset), 1, 1 << 20);
        for (offset, count, next) in [(0, 2, 2), (2, 1, 3), (4, 1, 5)] {
            let part = from(offset).unwrap();
            assert_eq!((part.records.len(), part.next_offset.0), (count, next));
            assert!(part.bytes <= 10_000);
        }
        let error = from(3).unwrap_err();
        assert_eq!(error.reason, Reason::LimitExceeded);
        assert_eq!(error.metadata["offset"], "3");
        assert!(!error.is_retriable());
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
