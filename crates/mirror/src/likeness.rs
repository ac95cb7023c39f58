//! Compares the last copies in a partition with their originals.
//!
//! That is the only sign that a source has given the offsets of lost records to others, and the
//! only identity of a topic that has no id.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use highwater_proto::batch::{BatchHeader, Records, TimestampType};

use crate::checkpoint::Checkpoint;
use crate::configs::is_compacted;
use crate::repack::MAX_DECOMPRESSED_BYTES;
use crate::{Cluster, ErrorKind, Partition, Result};

/// How many of the last copies are compared. One alone may have been sent again.
pub(crate) const COMPARED: u64 = 16;
const FETCH_BYTES: u32 = 64 << 10;

/// A partition with its cluster.
pub(crate) type Side<'a> = (&'a dyn Cluster, &'a Partition);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Likeness {
    Same,
    /// The two sides hold none of the records in common any more.
    Unknown,
    /// At this offset the source has another record, or none although nothing deletes it.
    Differs(u64),
    /// The source ends before the last one.
    Shorter,
}

/// What is compared of a record.
struct Digest {
    /// Of its key and value.
    content: u64,
    timestamp_ms: i64,
    is_append_time: bool,
}

impl Digest {
    fn is_copy_of(&self, original: &Self) -> bool {
        let keeps_time = !self.is_append_time && original.timestamp_ms >= 0;
        self.content == original.content
            && (!keeps_time || self.timestamp_ms == original.timestamp_ms)
    }
}

/// Compares the copies that `checkpoint` describes before the target offset `end`.
pub(crate) async fn compare(
    source: Side<'_>,
    target: Side<'_>,
    checkpoint: &Checkpoint,
    end: u64,
) -> Result<Likeness> {
    let map = &checkpoint.map;
    let start = map.first().target.max(end.saturating_sub(COMPARED));
    let copies = digests(target, start..end, |it| checkpoint.has_written(it)).await?;
    let copies = copies.into_iter().map(|(at, it)| (map.to_source(at), it));
    let copies = Vec::from_iter(copies);
    let (Some(&(first, _)), Some(&(last, _))) = (copies.first(), copies.last()) else {
        return Ok(Likeness::Unknown);
    };
    let originals = digests(source, first..last.saturating_add(1), |_| true).await?;
    let mut likeness = Likeness::Unknown;
    for (offset, copy) in &copies {
        match originals.get(offset) {
            Some(original) if copy.is_copy_of(original) => likeness = Likeness::Same,
            Some(_) => return Ok(Likeness::Differs(*offset)),
            None => {}
        }
    }
    match originals.contains_key(&last) {
        true => Ok(likeness),
        false => Ok(without_original(source, last).await?.unwrap_or(likeness)),
    }
}

/// What it means that the source shows no record at `offset`; `None` if it may have deleted it.
async fn without_original((cluster, partition): Side<'_>, offset: u64) -> Result<Option<Likeness>> {
    let bounds = cluster.bounds(partition).await?;
    if offset >= bounds.end {
        return Ok(Some(Likeness::Shorter));
    }
    if !(bounds.start..bounds.stable_end).contains(&offset) {
        return Ok(None);
    }
    if may_compact((cluster, partition)).await? {
        return Ok(None);
    }
    // A new leader shows its last records a moment later, and retention may just have run.
    let again = digests((cluster, partition), offset..offset + 1, |_| true).await?;
    let is_gap = again.is_empty() && cluster.bounds(partition).await?.start <= offset;
    Ok(is_gap.then_some(Likeness::Differs(offset)))
}

/// Whether compaction may explain a gap. A user who may not read configs can still continue a copy.
pub(crate) async fn may_compact((cluster, partition): Side<'_>) -> Result<bool> {
    match is_compacted(cluster, &partition.topic).await {
        Err(error) if error.kind != ErrorKind::Transient => Ok(true),
        compacts => compacts,
    }
}

/// The records at these offsets, as far as the partition holds them in batches that are wanted.
async fn digests(
    (cluster, partition): Side<'_>,
    offsets: Range<u64>,
    is_wanted: impl Fn(&BatchHeader) -> bool,
) -> Result<BTreeMap<u64, Digest>> {
    let (mut found, mut next) = (BTreeMap::new(), offsets.start);
    while next < offsets.end {
        let fetched = match cluster.fetch_some(partition, next, FETCH_BYTES).await {
            Err(error) if error.kind == ErrorKind::OffsetOutOfRange => {
                match cluster.bounds(partition).await?.start {
                    start if start > next => next = start,
                    _ => break,
                }
                continue;
            }
            fetched => fetched?,
        };
        for batch in fetched.batches {
            let header = BatchHeader::parse(&batch)?;
            if header.base_offset.0 >= offsets.end || !is_wanted(&header) {
                continue;
            }
            for record in Records::open(batch, MAX_DECOMPRESSED_BYTES)? {
                let record = record?;
                if offsets.contains(&record.offset.0) {
                    let mut hasher = DefaultHasher::new();
                    (&record.key, &record.value).hash(&mut hasher);
                    let digest = Digest {
                        content: hasher.finish(),
                        timestamp_ms: record.timestamp_ms,
                        is_append_time: header.timestamp_type == TimestampType::LogAppendTime,
                    };
                    found.insert(record.offset.0, digest);
                }
            }
        }
        if fetched.next_offset <= next {
            break;
        }
        next = fetched.next_offset;
    }
    Ok(found)
}
