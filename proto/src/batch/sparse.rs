//! Batches with fewer records than offsets: taking records out, and splitting what is left into
//! batches without gaps.

use bytes::{BufMut, Bytes, BytesMut};

use super::record::{self, Layout};
use super::{BatchHeader, Compression, Compressor, Error, HEADER_BYTES, Records, patch, varint};
use crate::Offset;

/// Shorter runs are not worth compressing.
const MIN_COMPRESSED_RUN_BYTES: usize = 16 << 10;

/// What compaction needs to know of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedRecord<'a> {
    /// Its place in the partition.
    pub offset: Offset,
    /// `None` and empty are different.
    pub key: Option<&'a [u8]>,
    /// Whether its value is null.
    pub is_tombstone: bool,
}

/// What [`Records::retain`] leaves of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Retained {
    /// The batch as it is.
    All,
    /// No record.
    Nothing,
    /// A new batch with the same offsets, producer and codec.
    Part {
        /// The batch.
        batch: Bytes,
        /// The max timestamp in its header.
        max_timestamp_ms: i64,
    },
}

impl Records {
    /// The next record without its value and headers, which is cheaper than iterating.
    ///
    /// # Errors
    /// What is wrong with the record.
    pub fn next_keyed(&mut self) -> Result<Option<KeyedRecord<'_>>, Error> {
        Ok(self.next_data()?.map(|(layout, _)| self.keyed(&layout)))
    }

    /// Keeps the records for which `keep` holds, byte for byte. `compressor` is replaced if it is
    /// for another codec than the batch's.
    ///
    /// # Errors
    /// What is wrong with a record; [`Error::Compress`].
    pub fn retain(
        mut self,
        compressor: &mut Compressor,
        mut keep: impl FnMut(KeyedRecord<'_>) -> bool,
    ) -> Result<Retained, Error> {
        let mut header = BatchHeader {
            record_count: 0,
            max_timestamp_ms: i64::MIN,
            ..*self.header()
        };
        // Nothing is copied until a record is removed.
        let (mut body, mut kept) = (Vec::new(), self.at..self.at);
        while let Some((layout, timestamp_ms)) = self.next_data()? {
            if keep(self.keyed(&layout)) {
                header.record_count += 1;
                header.max_timestamp_ms = header.max_timestamp_ms.max(timestamp_ms);
                kept.end = layout.end;
            } else {
                if body.is_empty() && !kept.is_empty() {
                    body.reserve(self.body.len() - kept.start);
                }
                body.extend_from_slice(&self.body[kept]);
                kept = layout.end..layout.end;
            }
        }
        if header.record_count == 0 {
            return Ok(Retained::Nothing);
        }
        if header.record_count == self.header().record_count {
            return Ok(Retained::All);
        }
        body.extend_from_slice(&self.body[kept]);
        Ok(Retained::Part {
            batch: assemble(header, &body, compressor)?,
            max_timestamp_ms: header.max_timestamp_ms,
        })
    }

    /// The same batch in the codec of `compressor`.
    ///
    /// # Errors
    /// [`Error::Compress`].
    pub fn recompress(&self, compressor: &mut Compressor) -> Result<Bytes, Error> {
        let header = BatchHeader {
            compression: compressor.codec(),
            ..*self.header()
        };
        assemble(header, &self.body, compressor)
    }

    /// The records from `from` on, with each run of adjacent offsets as a batch of its own and
    /// without a producer. Stops after the run with which they reach `max_bytes`.
    ///
    /// # Errors
    /// What is wrong with a record; [`Error::Compress`].
    pub fn into_dense(mut self, from: Offset, max_bytes: u64) -> Result<Vec<Bytes>, Error> {
        let mut compressor = Compressor::new(Compression::None);
        let (mut batches, mut bytes) = (Vec::new(), 0);
        let mut run: Option<Run> = None;
        while let Some((layout, timestamp_ms)) = self.next_data()? {
            let offset = self.offset_at(layout.offset_delta);
            if offset < from {
                continue;
            }
            if let Some(ended) = run.take_if(|run| !run.continues_with(offset, timestamp_ms)) {
                let batch = ended.finish(&mut compressor)?;
                bytes += batch.len() as u64;
                batches.push(batch);
                if bytes >= max_bytes {
                    return Ok(batches);
                }
            }
            run.get_or_insert_with(|| Run::new(self.header(), offset, timestamp_ms))
                .push(timestamp_ms, &self.body[layout.contents_at..layout.end]);
        }
        batches.extend(run.map(|run| run.finish(&mut compressor)).transpose()?);
        Ok(batches)
    }

    /// Control batches have no records to give.
    #[inline]
    fn next_data(&mut self) -> Result<Option<(Layout, i64)>, Error> {
        if self.header().control {
            return Ok(None);
        }
        self.next_layout()
    }

    #[inline]
    fn keyed(&self, layout: &Layout) -> KeyedRecord<'_> {
        KeyedRecord {
            offset: self.offset_at(layout.offset_delta),
            key: layout.key.clone().map(|range| &self.body[range]),
            is_tombstone: layout.value.is_none(),
        }
    }
}

/// Records with adjacent offsets.
struct Run {
    header: BatchHeader,
    body: BytesMut,
}

impl Run {
    fn new(original: &BatchHeader, base_offset: Offset, timestamp_ms: i64) -> Self {
        let header = BatchHeader {
            base_offset,
            base_timestamp_ms: timestamp_ms,
            max_timestamp_ms: timestamp_ms,
            producer: None,
            transactional: false,
            offset_count: 0,
            record_count: 0,
            ..*original
        };
        Self {
            header,
            body: BytesMut::new(),
        }
    }

    fn continues_with(&self, offset: Offset, timestamp_ms: i64) -> bool {
        offset == self.header.next_offset()
            && timestamp_ms
                .checked_sub(self.header.base_timestamp_ms)
                .is_some()
    }

    /// Adds a record; `contents` are its key, value and headers as they are encoded.
    fn push(&mut self, timestamp_ms: i64, contents: &[u8]) {
        let header = &mut self.header;
        let deltas = [
            timestamp_ms - header.base_timestamp_ms,
            i64::from(header.record_count),
        ];
        let delta_bytes: usize = deltas.into_iter().map(varint::encoded_len).sum();
        record::put_varint(
            &mut self.body,
            record::length(1 + delta_bytes + contents.len()),
        );
        self.body.put_u8(0);
        for delta in deltas {
            record::put_varint(&mut self.body, delta);
        }
        self.body.extend_from_slice(contents);
        header.record_count += 1;
        header.offset_count += 1;
        header.max_timestamp_ms = header.max_timestamp_ms.max(timestamp_ms);
    }

    fn finish(mut self, compressor: &mut Compressor) -> Result<Bytes, Error> {
        if self.body.len() < MIN_COMPRESSED_RUN_BYTES {
            self.header.compression = Compression::None;
        }
        assemble(self.header, &self.body, compressor)
    }
}

/// The batch of `header` and the encoded records in `body`, with its length and checksum.
fn assemble(
    mut header: BatchHeader,
    body: &[u8],
    compressor: &mut Compressor,
) -> Result<Bytes, Error> {
    let codec = header.compression;
    let mut batch = BytesMut::zeroed(HEADER_BYTES);
    if codec == Compression::None {
        batch.extend_from_slice(body);
    } else {
        if compressor.codec() != codec {
            *compressor = Compressor::new(codec);
        }
        compressor
            .compress(body, &mut batch)
            .map_err(|source| Error::Compress { codec, source })?;
    }
    // A length that does not fit is refused when the header is parsed again below.
    header.batch_bytes = u32::try_from(batch.len()).unwrap_or(u32::MAX);
    batch[..HEADER_BYTES].copy_from_slice(&header.encode());
    patch::rewrite(&mut batch, |_| {})?;
    Ok(batch.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, Header, NewRecord, Record};

    const KEPT: [u64; 6] = [1, 2, 3, 5, 7, 8];

    fn open(batch: &Bytes) -> Records {
        Records::open(batch.clone(), 1 << 20).unwrap()
    }

    fn read(batch: &Bytes) -> Vec<Record> {
        open(batch).map(Result::unwrap).collect()
    }

    /// Ten records, and the batch that has only `KEPT` of them.
    fn thinned(codec: Compression) -> (Vec<Record>, Bytes) {
        let header = Header {
            key: "twice".to_owned(),
            value: None,
        };
        let mut builder = BatchBuilder::new();
        for number in 0..10 {
            let record = NewRecord {
                timestamp_ms: 1000 - 70 * i64::from(number),
                key: Some(&[number]),
                value: (number != 5).then_some(&[7; 6000]),
                headers: &[header.clone(), header.clone()],
            };
            builder.append(&record).unwrap();
        }
        let whole = builder.finish(codec, None).unwrap();
        let compressor = &mut Compressor::new(Compression::None);
        assert_eq!(
            open(&whole).retain(compressor, |_| true).unwrap(),
            Retained::All
        );
        assert_eq!(
            open(&whole).retain(compressor, |_| false).unwrap(),
            Retained::Nothing
        );
        let retained = open(&whole).retain(compressor, |record| KEPT.contains(&record.offset.0));
        let Ok(Retained::Part {
            batch,
            max_timestamp_ms: 930,
        }) = retained
        else {
            panic!("{retained:?}");
        };
        (read(&whole), batch)
    }

    #[test]
    fn retained_records_are_unchanged_with_every_codec() {
        use Compression::{Gzip, Lz4, Snappy, Zstd};
        for codec in [Compression::None, Gzip, Snappy, Lz4, Zstd] {
            let (mut expected, batch) = thinned(codec);
            expected.retain(|record| KEPT.contains(&record.offset.0));
            assert_eq!(read(&batch), expected);
            let header = *open(&batch).header();
            assert_eq!(
                (header.compression, header.next_offset()),
                (codec, Offset(10))
            );

            let runs = open(&batch).into_dense(Offset(0), u64::MAX).unwrap();
            assert_eq!(runs.len(), 3);
            assert!(runs.iter().all(|run| open(run).header().is_dense()));
            assert_eq!(runs.iter().flat_map(read).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn runs_begin_at_the_offset_and_end_at_the_limit() {
        let (all, batch) = thinned(Compression::None);
        let runs = open(&batch).into_dense(Offset(2), 1).unwrap();
        assert_eq!(runs.len(), 1);
        assert_eq!(read(&runs[0]), all[2..4]);
        assert_eq!(open(&batch).into_dense(Offset(9), 1).unwrap().len(), 0);
    }
}
