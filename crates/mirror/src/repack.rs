//! Turns fetched batches into batches that a producer may send.
//!
//! Stored batches can be tiny, have gaps, and belong to transactions. Their records are encoded
//! again into batches that are as large as the target allows, and dense unless offsets are kept.

use std::ops::Range;

use bytes::Bytes;
use highwater_proto::Offset;
use highwater_proto::batch::{
    self, BadBatch, BatchBuilder, Compression, NewRecord, Record, Records,
};
use highwater_proto::loss::{Losses, UNKNOWN_END_DISTANCE};

use crate::checkpoint::{Mark, Tail};
use crate::offset_map::{Anchor, OffsetMap};
use crate::{Error, Fetched, Result};

/// The most that the records of one fetched batch may take when decompressed.
pub(crate) const MAX_DECOMPRESSED_BYTES: usize = 128 << 20;
/// Larger batches gain nothing, and consumers must hold them whole.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// Keeps the checkpoint of a batch at about 256 KiB.
const MAX_ANCHORS: usize = 16 << 10;
/// Bounds the output for a fetch that was compressed extremely well. The rest is fetched again.
const MAX_OUTPUT_BYTES: usize = 16 << 20;
/// More than the framing of any codec.
const FRAMING_BYTES: usize = 64;

/// A longer gap is skipped like a loss, since Kafka's protocol does not tell of losses. Empty
/// batches would be more than a thousand.
const MAX_FILLED_GAP: u64 = UNKNOWN_END_DISTANCE / 10;

/// Which offsets the copies get.
pub(crate) enum Numbering {
    /// Consecutive ones.
    Dense,
    /// Those of the source, whose `losses` are skipped. `None` if the target cannot skip offsets.
    Kept { losses: Option<Losses> },
}

/// One write to the target.
#[derive(Debug)]
pub(crate) enum Piece {
    Batch(Batch),
    /// The target skips the offsets before this one.
    Skip(u64),
}

/// A batch for the target, still without a producer id.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) bytes: Bytes,
    pub(crate) map: OffsetMap,
    pub(crate) records: u32,
    /// The offsets after its last record.
    pub(crate) end: Anchor,
    /// `None` if it has no records.
    pub(crate) tail: Option<Tail>,
}

/// Repacks the records from `next.source` on, for the offsets from `next.target` on. Also returns
/// the source offset to fetch afterwards.
pub(crate) fn repack(
    fetched: Fetched,
    next: Anchor,
    max_message_bytes: usize,
    numbering: Numbering,
) -> Result<(Vec<Piece>, u64)> {
    // Compression makes random bytes a little longer.
    let room = (max_message_bytes - max_message_bytes / 16).saturating_sub(FRAMING_BYTES);
    let mut packer = Packer {
        builder: BatchBuilder::new(),
        map: None,
        compression: Compression::None,
        batch_bytes: room.min(MAX_BATCH_BYTES),
        last: None,
        numbering,
        next,
        output: Vec::new(),
        output_bytes: 0,
    };
    for batch in fetched.batches {
        let records = Records::open(batch, MAX_DECOMPRESSED_BYTES)?;
        let compression = records.header().compression;
        for record in records {
            let record = record?;
            if packer.output_bytes >= MAX_OUTPUT_BYTES {
                packer.flush()?;
                return Ok((packer.output, packer.next.source));
            }
            if record.offset.0 >= packer.next.source {
                packer.push(record, compression)?;
            }
        }
    }
    packer.flush()?;
    let end = fetched.next_offset.max(packer.next.source);
    // A reader may be at `end`, so the target's own records must not begin before it. A gap that
    // goes on in the next fetch is left until its length is known.
    if packer.keeps_offsets() && end >= fetched.stable_end {
        packer.skip_to(end);
    }
    Ok((packer.output, end))
}

struct Packer {
    builder: BatchBuilder,
    /// Of the records in `builder`; `None` while it is empty.
    map: Option<OffsetMap>,
    /// The codec of the first compressed record in `builder`.
    compression: Compression,
    batch_bytes: usize,
    /// The last record in `builder`.
    last: Option<Record>,
    numbering: Numbering,
    next: Anchor,
    output: Vec<Piece>,
    output_bytes: usize,
}

impl Packer {
    fn keeps_offsets(&self) -> bool {
        matches!(self.numbering, Numbering::Kept { .. })
    }

    fn push(&mut self, record: Record, compression: Compression) -> Result<()> {
        let refusal = |why: &dyn std::fmt::Display| {
            let offset = record.offset;
            Error::permanent(format!(
                "the record at offset {offset} cannot be copied: {why}"
            ))
            .remedy("delete the source's records up to it, or copy the topic in another way")
        };
        let headers = record.headers.try_to_vec().map_err(|it| refusal(&it))?;
        // Decoding has replaced any bytes of a name that are not UTF-8.
        let mut names = record.headers.exact().map(|(name, _)| name);
        if names.any(|name| std::str::from_utf8(&name).is_err()) {
            return Err(refusal(&"the name of a header is not UTF-8"));
        }
        let copy = NewRecord {
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        if self.keeps_offsets() {
            self.push_at(record.offset.0, &copy)?;
        } else {
            self.push_next(record.offset.0, &copy)?;
        }
        if self.compression == Compression::None {
            self.compression = compression;
        }
        self.last = Some(record);
        if (self.map.as_ref()).is_some_and(|map| map.anchors().len() == MAX_ANCHORS) {
            self.flush()?;
        }
        Ok(())
    }

    /// Adds the record that has this `offset` in the source at the target's next offset.
    fn push_next(&mut self, offset: u64, record: &NewRecord<'_>) -> Result<()> {
        // A record that is too large, or too distant in time, begins the next batch.
        let appended = self.builder.append_within(record, self.batch_bytes);
        if !matches!(appended, Ok(Some(_))) {
            self.flush()?;
            self.builder.append(record)?;
        }
        let anchor = Anchor {
            source: offset,
            target: self.next.target,
        };
        self.next = Anchor {
            source: anchor.source + 1,
            target: anchor.target + 1,
        };
        let map = self.map.get_or_insert_with(|| OffsetMap::new(anchor));
        map.push(anchor);
        Ok(())
    }

    /// Adds a record at the offset that it has in the source.
    fn push_at(&mut self, offset: u64, record: &NewRecord<'_>) -> Result<()> {
        if offset > self.next.target && self.next_skip(offset).is_some() {
            self.flush()?;
            self.skip_to(offset);
        }
        let gap = |next: Anchor| u32::try_from(offset - next.target).unwrap_or(u32::MAX);
        let appended = self
            .builder
            .append_after_gap(gap(self.next), record, self.batch_bytes);
        if !matches!(appended, Ok(Some(_))) {
            self.flush()?;
            if !matches!(
                self.builder
                    .append_after_gap(gap(self.next), record, usize::MAX),
                Ok(Some(_))
            ) {
                self.skip_to(offset);
                self.builder.append(record)?;
            }
        }
        self.map
            .get_or_insert_with(|| OffsetMap::new(Anchor::same(self.next.target)));
        self.next = Anchor::same(offset + 1);
        Ok(())
    }

    /// The first run of offsets before `end` that the target is to skip.
    fn next_skip(&self, end: u64) -> Option<Range<u64>> {
        let Numbering::Kept {
            losses: Some(losses),
        } = &self.numbering
        else {
            return None;
        };
        let start = self.next.target;
        let mut lost = losses.iter().map(|loss| &loss.offsets);
        let lost = lost.find(|lost| start < lost.end && lost.start < end);
        let filled_to = lost.map_or(end, |lost| lost.start.max(start));
        if filled_to - start > MAX_FILLED_GAP {
            return Some(start..filled_to);
        }
        lost.map(|lost| filled_to..lost.end.min(end))
    }

    /// Takes the offsets before `end` without records. The builder is empty.
    fn skip_to(&mut self, end: u64) {
        while self.next.target < end {
            let Some(skipped) = self.next_skip(end) else {
                return self.fill_to(end);
            };
            self.fill_to(skipped.start);
            self.output.push(Piece::Skip(skipped.end));
            self.next = Anchor::same(skipped.end);
        }
    }

    /// Adds batches without records, which take the offsets before `end`.
    fn fill_to(&mut self, end: u64) {
        while self.next.target < end {
            let count = u32::try_from(end - self.next.target).unwrap_or(u32::MAX);
            let count = count.min(batch::MAX_OFFSETS_WITH_GAPS);
            let map = OffsetMap::new(Anchor::same(self.next.target));
            self.next = Anchor::same(self.next.target + u64::from(count));
            self.output.push(Piece::Batch(Batch {
                bytes: batch::empty(Offset(0), count, batch::NO_LEADER_EPOCH),
                map,
                records: 0,
                end: self.next,
                tail: None,
            }));
        }
    }

    fn flush(&mut self) -> Result<()> {
        if let Some(map) = self.map.take() {
            let compression = std::mem::replace(&mut self.compression, Compression::None);
            let records = self.builder.record_count();
            // The builder's buffer has spare capacity, which would add up over many batches.
            let bytes = Bytes::copy_from_slice(&self.builder.finish(compression, None)?);
            self.output_bytes += bytes.len() + size_of_val(map.anchors());
            let end = self.next;
            let last = self.last.take();
            self.output.push(Piece::Batch(Batch {
                bytes,
                map,
                records,
                end,
                tail: last.map(|record| Tail::after(Mark::of(&record), end.target - 1)),
            }));
        }
        Ok(())
    }
}

impl From<BadBatch> for Error {
    fn from(error: BadBatch) -> Self {
        Self::permanent(format!("{error}: {}", error.source))
    }
}

impl From<batch::Error> for Error {
    fn from(error: batch::Error) -> Self {
        Self::permanent(format!("invalid record batch: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::Offset;
    use highwater_proto::batch::{Limits, set_position, validate};

    use super::*;

    const START: Anchor = Anchor {
        source: 0,
        target: 0,
    };

    /// One batch for each record, with a gap after each.
    fn fetched(records: &[NewRecord<'_>], codec: Compression) -> Fetched {
        let batches = records.iter().zip(0..).map(|(record, index)| {
            let mut builder = BatchBuilder::new();
            builder.append(record).unwrap();
            let mut batch = builder.finish(codec, None).unwrap().to_vec();
            set_position(&mut batch, Offset(2 * index), 0).unwrap();
            batch.into()
        });
        let end = 2 * records.len() as u64;
        Fetched {
            batches: batches.collect(),
            next_offset: end,
            stable_end: end,
            end,
        }
    }

    fn dense(fetched: Fetched, max_message_bytes: usize) -> (Vec<Batch>, u64) {
        let (pieces, next) = repack(fetched, START, max_message_bytes, Numbering::Dense).unwrap();
        let batches = pieces.into_iter().map(|piece| match piece {
            Piece::Batch(batch) => batch,
            Piece::Skip(_) => panic!("a dense copy has no gaps"),
        });
        (batches.collect(), next)
    }

    fn of_value(value: &[u8]) -> NewRecord<'_> {
        NewRecord {
            value: Some(value),
            ..NewRecord::default()
        }
    }

    #[test]
    fn small_batches_are_merged_up_to_the_limit_and_keep_their_codec() {
        let noise =
            (0..800_u32).flat_map(|n| highwater_proto::crc32c(&n.to_le_bytes()).to_le_bytes());
        let noise: Vec<u8> = noise.collect();
        let records: Vec<_> = noise.chunks(100).map(of_value).collect();
        let limits = Limits {
            max_batch_bytes: 1000,
            ..Limits::default()
        };
        for codec in Compression::ALL {
            let (batches, next) = dense(fetched(&records, codec), 1000);
            assert_eq!((batches.len(), batches[4].end.target, next), (5, 32, 64));
            for batch in batches {
                assert_eq!(validate(&batch.bytes, &limits).unwrap().compression, codec);
            }
        }
    }

    #[test]
    fn a_header_name_that_is_not_utf8_is_refused() {
        let record = NewRecord {
            headers: &[batch::Header::new("name", "")],
            ..NewRecord::default()
        };
        let mut fetched = fetched(&[record], Compression::None);
        let mut bytes = fetched.batches[0].to_vec();
        let name_at = bytes.len() - 5;
        bytes[name_at] = 0xff;
        // This renews the checksum.
        batch::set_producer(&mut bytes, None).unwrap();
        fetched.batches[0] = bytes.into();
        let error = repack(fetched, START, 1000, Numbering::Dense).unwrap_err();
        assert!(error.message.contains("is not UTF-8"), "{error}");
    }

    #[test]
    fn gaps_in_a_batch_are_bounded() {
        let records = vec![NewRecord::default(); MAX_ANCHORS + 1];
        let (batches, _) = dense(fetched(&records, Compression::None), 1 << 20);
        let anchors = batches.iter().map(|batch| batch.map.anchors().len());
        assert_eq!(Vec::from_iter(anchors), [MAX_ANCHORS, 1]);
    }

    #[test]
    fn records_beyond_the_output_limit_are_left_for_the_next_fetch() {
        let large = vec![0; MAX_OUTPUT_BYTES];
        let records = [of_value(&large), of_value(b"a"), of_value(b"b")];
        let (batches, next) = dense(fetched(&records, Compression::None), 1000);
        assert_eq!((batches[1].end.target, next), (2, 3));
    }
}
