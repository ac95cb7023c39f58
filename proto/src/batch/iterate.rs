//! Taking batches apart.

use bytes::{Bytes, BytesMut};

use super::compression::decompress;
use super::record::{self, Header, Layout};
use super::{BatchHeader, Error, HEADER_BYTES, MAX_HEADERS, MIN_RECORD_BYTES, TimestampType};
use crate::Offset;

/// A batch whose contents contradict its header or its checksum.
#[derive(Debug, thiserror::Error)]
#[error("the batch at offset {offset} cannot be read from offset {record_offset} on")]
pub struct BadBatch {
    /// Base offset of the batch.
    pub offset: Offset,
    /// The first record that could not be read.
    pub record_offset: Offset,
    /// What is wrong.
    pub source: Error,
}

/// One record, its parts sharing the memory of the batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its place in the partition.
    pub offset: Offset,
    /// Milliseconds since 1970: of its creation, or of its append where the topic is configured so.
    pub timestamp_ms: i64,
    /// `None` and empty are different.
    pub key: Option<Bytes>,
    /// `None` is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// Decoded when asked for.
    pub headers: Headers,
}

/// A record without its value, whose key is borrowed from the batch.
#[derive(Debug)]
pub struct RecordKey<'a> {
    /// As [`Record::timestamp_ms`].
    pub timestamp_ms: i64,
    /// `None` and empty are different.
    pub key: Option<&'a [u8]>,
    /// Decoded when asked for.
    pub headers: Headers,
}

/// The headers of a record, decoded one by one as they are iterated.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Headers {
    /// Exactly `count` well-formed headers.
    bytes: Bytes,
    count: u32,
}

impl Headers {
    /// How many are left.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Whether none is left.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The bytes that those which are left take in a batch.
    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The headers, leaving these untouched.
    #[must_use]
    pub fn iter(&self) -> Self {
        self.clone()
    }

    /// Decodes them all, to copy them into another record. Unlike `collect`, this takes a bounded
    /// amount of memory, whatever a stored record holds.
    ///
    /// # Errors
    /// [`Error::TooManyHeaders`] if they are more than any broker takes.
    pub fn try_to_vec(&self) -> Result<Vec<Header>, Error> {
        if self.count > MAX_HEADERS {
            return Err(Error::TooManyHeaders {
                found: self.count.into(),
                most: MAX_HEADERS.into(),
            });
        }
        Ok(self.iter().collect())
    }

    /// The value of the last header with this key. `None` if there is none, or it has no value.
    #[must_use]
    #[inline]
    pub fn get(&self, key: &str) -> Option<Bytes> {
        if self.is_empty() {
            return None;
        }
        self.exact().filter(|(name, _)| name == key).last()?.1
    }

    /// Keys and values as they were sent, also where a key is not UTF-8, leaving these untouched.
    pub fn exact(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> + use<> {
        let mut headers = self.clone();
        std::iter::from_fn(move || headers.next_exact())
    }

    fn next_exact(&mut self) -> Option<(Bytes, Option<Bytes>)> {
        self.count = self.count.checked_sub(1)?;
        let header = record::take_header(&mut self.bytes);
        Some(header.expect("checked when the record was parsed"))
    }
}

impl Iterator for Headers {
    type Item = Header;

    fn next(&mut self) -> Option<Header> {
        let (key, value) = self.next_exact()?;
        Some(Header {
            key: String::from_utf8_lossy(&key).into_owned(),
            value,
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len(), Some(self.len()))
    }
}

impl ExactSizeIterator for Headers {}

impl FromIterator<Header> for Headers {
    fn from_iter<T: IntoIterator<Item = Header>>(headers: T) -> Self {
        let (mut bytes, mut count) = (BytesMut::new(), 0);
        for header in headers {
            record::put_header(&mut bytes, &header);
            count += 1;
        }
        Self {
            bytes: bytes.freeze(),
            count,
        }
    }
}

impl IntoIterator for &Headers {
    type Item = Header;
    type IntoIter = Headers;

    fn into_iter(self) -> Headers {
        self.iter()
    }
}

/// The records of one batch, in order. There may be fewer records than offsets, or none, so a
/// reader continues at [`BatchHeader::next_offset`]. A control batch yields no records.
///
/// Uncompressed records share the memory of the batch; compressed ones that of one decompressed
/// copy. After an error the iterator ends.
#[derive(Clone, Debug)]
pub struct Records {
    header: BatchHeader,
    /// The records, decompressed.
    pub(super) body: Bytes,
    pub(super) at: usize,
    /// Records given out so far.
    given: u32,
    /// The least offset delta that the next record may have.
    next_delta: u32,
    ended: bool,
}

impl Records {
    /// Opens a batch: parses the header, verifies the checksum, decompresses.
    /// `max_decompressed_bytes` bounds what the records may take, compressed or not.
    ///
    /// # Errors
    /// The first thing that is wrong with the batch as a whole.
    pub fn open(batch: Bytes, max_decompressed_bytes: usize) -> Result<Self, BadBatch> {
        let at = |offset, source| BadBatch {
            offset,
            record_offset: offset,
            source,
        };
        let header = BatchHeader::parse(&batch).map_err(|source| at(Offset(0), source))?;
        Self::open_body(header, &batch, max_decompressed_bytes)
            .map_err(|source| at(header.base_offset, source))
    }

    fn open_body(header: BatchHeader, batch: &Bytes, max_bytes: usize) -> Result<Self, Error> {
        super::validate::check_length(&header, batch)?;
        super::validate::check_checksum(&header, batch)?;
        let stored = batch.slice(HEADER_BYTES..);
        // If all records were removed, there is nothing to decompress.
        let body = match stored.is_empty() || header.control {
            true => Bytes::new(),
            false => decompress(header.compression, &stored, max_bytes)?,
        };
        let most = body.len() / MIN_RECORD_BYTES;
        if !header.control && header.record_count as usize > most {
            return Err(Error::RecordCount {
                found: header.record_count,
                most: most as u64,
            });
        }
        Ok(Self {
            header,
            body,
            at: 0,
            given: 0,
            next_delta: 0,
            ended: header.control,
        })
    }

    /// The header of the batch.
    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Bytes of memory that the records share: the decompressed size.
    #[must_use]
    pub fn body_bytes(&self) -> usize {
        self.body.len()
    }

    /// Where the next record is in the body, and its timestamp.
    #[inline]
    pub(super) fn next_layout(&mut self) -> Result<Option<(Layout, i64)>, Error> {
        if self.given == self.header.record_count {
            let left = self.body.len() - self.at;
            if left > 0 {
                return Err(Error::BytesAfterRecords { bytes: left as u64 });
            }
            return Ok(None);
        }
        let malformed = |problem| Error::Record {
            record: self.given,
            problem,
        };
        // Those that follow need offsets, too.
        let following = self.header.record_count - self.given - 1;
        let offset_deltas = self.next_delta..self.header.offset_count - following;
        let layout = record::parse_stored(&self.body, self.at, offset_deltas).map_err(malformed)?;
        let timestamp_ms = match self.header.timestamp_type {
            TimestampType::LogAppendTime => self.header.max_timestamp_ms,
            TimestampType::CreateTime => self
                .header
                .base_timestamp_ms
                .checked_add(layout.timestamp_delta_ms)
                .ok_or_else(|| malformed(record::Problem::Timestamp))?,
        };
        self.at = layout.end;
        self.given += 1;
        self.next_delta = layout.offset_delta + 1;
        Ok(Some((layout, timestamp_ms)))
    }

    #[inline]
    fn next_record(&mut self) -> Result<Option<Record>, Error> {
        let Some((layout, timestamp_ms)) = self.next_layout()? else {
            return Ok(None);
        };
        let headers = self.headers_of(&layout);
        let record = Record {
            offset: self.offset_at(layout.offset_delta),
            timestamp_ms,
            key: layout.key.map(|range| self.body.slice(range)),
            value: layout.value.map(|range| self.body.slice(range)),
            headers,
        };
        Ok(Some(record))
    }

    /// The key of the next record. This is cheaper than iterating, which counts two references to
    /// the batch for each record.
    ///
    /// # Errors
    /// The record is malformed. Stop reading the batch then.
    #[inline]
    pub fn next_key(&mut self) -> Result<Option<RecordKey<'_>>, Error> {
        if self.ended {
            return Ok(None);
        }
        let Some((layout, timestamp_ms)) = self.next_layout()? else {
            return Ok(None);
        };
        Ok(Some(RecordKey {
            timestamp_ms,
            headers: self.headers_of(&layout),
            key: layout.key.map(|range| &self.body[range]),
        }))
    }

    #[inline]
    fn headers_of(&self, layout: &Layout) -> Headers {
        if layout.header_count == 0 {
            return Headers::default();
        }
        Headers {
            bytes: self.body.slice(layout.headers.clone()),
            count: layout.header_count,
        }
    }

    #[inline]
    pub(super) fn offset_at(&self, offset_delta: u32) -> Offset {
        self.header.base_offset.plus(u64::from(offset_delta))
    }
}

impl Iterator for Records {
    type Item = Result<Record, BadBatch>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        match self.next_record() {
            Ok(Some(record)) => Some(Ok(record)),
            Ok(None) => {
                self.ended = true;
                None
            }
            Err(source) => {
                self.ended = true;
                Some(Err(BadBatch {
                    offset: self.header.base_offset,
                    record_offset: self.offset_at(self.next_delta),
                    source,
                }))
            }
        }
    }
}

impl std::iter::FusedIterator for Records {}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::prelude::*;

    use super::*;
    use crate::batch::{
        BatchBuilder, Compression, NewRecord, header, set_log_append_time, set_position,
    };

    const PLENTY: usize = 1 << 20;

    #[test]
    fn more_headers_than_a_broker_takes_are_not_decoded() {
        let empty = |count: u32| Headers {
            bytes: vec![0; 2 * count as usize].into(),
            count,
        };
        assert_eq!(empty(1).try_to_vec().unwrap(), [Header::new("", "")]);
        let error = empty(MAX_HEADERS + 1).try_to_vec().unwrap_err();
        assert!(matches!(error, Error::TooManyHeaders { .. }), "{error}");
    }

    fn three_records(codec: Compression) -> BytesMut {
        let mut builder = BatchBuilder::new();
        for (i, text) in ["a", "b", "c"].into_iter().enumerate() {
            let record = NewRecord {
                timestamp_ms: 10 + i as i64,
                value: Some(text.as_bytes()),
                ..NewRecord::default()
            };
            builder.append(&record).unwrap();
        }
        BytesMut::from(&builder.finish(codec, None).unwrap()[..])
    }

    fn reseal(batch: &mut BytesMut) {
        let crc = header::checksum(batch);
        batch[header::CRC_AT..header::CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    }

    #[test]
    fn records_carry_offsets_from_the_patched_base() {
        let mut batch = three_records(Compression::Zstd);
        set_position(&mut batch, Offset(1_000), 7).unwrap();
        let records = Records::open(batch.freeze(), PLENTY).unwrap();
        let seen: Vec<_> = records
            .map(|record| record.map(|r| (r.offset.0, r.timestamp_ms, r.value.unwrap())))
            .collect::<Result<_, _>>()
            .unwrap();
        assert_eq!(
            seen,
            [
                (1_000, 10, Bytes::from("a")),
                (1_001, 11, Bytes::from("b")),
                (1_002, 12, Bytes::from("c"))
            ]
        );
    }

    #[test]
    fn append_time_replaces_every_record_timestamp() {
        let mut batch = three_records(Compression::None);
        set_log_append_time(&mut batch, 99).unwrap();
        let records = Records::open(batch.freeze(), PLENTY).unwrap();
        assert!(records.map(Result::unwrap).all(|r| r.timestamp_ms == 99));
    }

    #[test]
    fn a_lie_is_reported_with_the_offset_where_reading_stopped() {
        let mut batch = three_records(Compression::None);
        set_position(&mut batch, Offset(50), 1).unwrap();
        let second_offset_delta = HEADER_BYTES + 8 + 3;
        assert_eq!(batch[second_offset_delta], 2);
        batch[second_offset_delta] = 4;
        reseal(&mut batch);
        let mut records = Records::open(batch.freeze(), PLENTY).unwrap();
        assert_eq!(records.next().unwrap().unwrap().offset, Offset(50));
        let error = records.next().unwrap().unwrap_err();
        assert_eq!(
            (error.offset, error.record_offset),
            (Offset(50), Offset(51))
        );
        assert!(records.next().is_none());
    }

    #[test]
    fn a_flipped_bit_is_reported_before_any_record() {
        let mut batch = three_records(Compression::None);
        set_position(&mut batch, Offset(50), 1).unwrap();
        let last = batch.len() - 1;
        batch[last] ^= 1;
        let error = Records::open(batch.freeze(), PLENTY).unwrap_err();
        assert_eq!(error.offset, Offset(50));
        assert!(matches!(error.source, Error::Checksum { .. }));
    }

    #[test]
    fn bytes_after_the_last_record_are_an_error() {
        let mut batch = three_records(Compression::None);
        batch.extend_from_slice(&[0]);
        let length = u32::try_from(batch.len() - 12).unwrap();
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        reseal(&mut batch);
        let last = Records::open(batch.freeze(), PLENTY).unwrap().last();
        assert!(matches!(
            last,
            Some(Err(BadBatch {
                source: Error::BytesAfterRecords { bytes: 1 },
                ..
            }))
        ));
    }

    #[test]
    fn headers_decode_when_asked_for() {
        let headers = [
            Header {
                key: "trace".into(),
                value: Some(Bytes::from_static(b"1")),
            },
            Header {
                key: "trace".into(),
                value: None,
            },
        ];
        let mut builder = BatchBuilder::new();
        let record = NewRecord {
            headers: &headers,
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
        let batch = builder.finish(Compression::None, None).unwrap();
        let record = Records::open(batch, PLENTY).unwrap().next().unwrap();
        let decoded = record.unwrap().headers;
        assert_eq!(decoded.len(), 2);
        assert_eq!(decoded.iter().collect::<Vec<_>>(), headers);
    }

    #[test]
    fn a_header_key_of_other_bytes_than_utf_8_is_read_and_its_bytes_are_there() {
        let header = Header {
            key: "caf_".into(),
            value: Some(Bytes::from_static(b"1")),
        };
        let record = NewRecord {
            headers: std::slice::from_ref(&header),
            ..NewRecord::default()
        };
        let mut builder = BatchBuilder::new();
        builder.append(&record).unwrap();
        let batch = builder.finish(Compression::None, None).unwrap();
        let mut batch = BytesMut::from(&batch[..]);
        let at = batch.iter().rposition(|byte| *byte == b'_').unwrap();
        batch[at] = 0xe9;
        reseal(&mut batch);
        let record = Records::open(batch.freeze(), PLENTY).unwrap().next();
        let headers = record.unwrap().unwrap().headers;
        let exact = (Bytes::from_static(b"caf\xe9"), header.value.clone());
        assert_eq!(headers.exact().collect::<Vec<_>>(), [exact]);
        let read: Vec<_> = headers.map(|header| header.key).collect();
        assert_eq!(read, ["caf\u{fffd}"]);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            if let Ok(records) = Records::open(Bytes::from(bytes), PLENTY) {
                records.for_each(drop);
            }
        }

        /// The checksum is made to fit, so that the mutation reaches what lies behind it.
        #[test]
        fn mutated_batches_never_panic(
            codec in 0_usize..5,
            changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        ) {
            let mut batch = three_records(Compression::ALL[codec]);
            for (at, byte) in changes {
                let at = at.index(batch.len());
                batch[at] = byte;
            }
            reseal(&mut batch);
            if let Ok(records) = Records::open(batch.freeze(), PLENTY) {
                for record in records.flatten() {
                    record.headers.for_each(drop);
                }
            }
        }
    }
}
