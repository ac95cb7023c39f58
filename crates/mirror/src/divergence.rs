//! Finds where the copies in a partition end, and whether each side still has its last record.
//!
//! Highwater skips the offsets of records that it has lost. Kafka after an unclean election, and a
//! cluster that starts from copied directories, give those offsets to other records instead. The
//! [mark](Mark) of the last record shows that.

use std::collections::HashSet;
use std::ops::{ControlFlow, Range};

use highwater_proto::ProducerId;
use highwater_proto::batch::{BatchHeader, Record};

use crate::checkpoint::{Checkpoint, Mark, Tail};
use crate::configs::may_compact;
use crate::log::{Found, Log, is_of};
use crate::{Bounds, Result};

/// The copies in a target partition, as of its last checkpoint.
pub(crate) struct Copies {
    pub(crate) bounds: Bounds,
    /// The target offset after the last copy.
    pub(crate) end: u64,
    /// As of `end`.
    pub(crate) tail: Tail,
    /// Whether another producer has written after them.
    pub(crate) has_foreign: bool,
}

impl Copies {
    pub(crate) async fn find(target: &Log<'_>, checkpoint: &Checkpoint) -> Result<Self> {
        let bounds = target.bounds().await?;
        let mut copies = Self {
            bounds,
            end: checkpoint.start(),
            tail: checkpoint.tail,
            has_foreign: false,
        };
        // Until the promotion only the mirror writes, so what retention has deleted were copies.
        if !checkpoint.link.is_promoted() && bounds.start > copies.end {
            copies.end = bounds.start;
            let after_deleted = checkpoint.map.to_source(bounds.start - 1).saturating_add(1);
            copies.tail.source_end = copies.tail.source_end.max(after_deleted);
        }
        let offsets = copies.end.max(bounds.start)..bounds.stable_end;
        let mut last = target.last_in(offsets.clone()).await?;
        copies.has_foreign = (last.as_ref()).is_some_and(|it| !checkpoint.has_written(&it.header));
        if copies.has_foreign {
            last = last_copy(target, checkpoint, offsets).await?;
        }
        if let Some(found) = last {
            let copy = Mark::of(&found.last);
            let original = copy.at(checkpoint.map.to_source(copy.offset));
            copies.end = copy.offset + 1;
            copies.tail = Tail::after(original, copy.offset);
        }
        Ok(copies)
    }

    /// What has become of the target's last record before `end`.
    pub(crate) async fn fate_in(&self, target: &Log<'_>) -> Result<Fate> {
        if self.bounds.end < self.end {
            return Ok(Fate::Cut);
        }
        let after_last = self
            .tail
            .target
            .map_or(0, |mark| mark.offset.saturating_add(1));
        if let Some(found) = target.first_in(after_last..self.end).await? {
            return Ok(Fate::Replaced(found.first));
        }
        Fate::of(self.tail.target, target).await
    }
}

/// The last copy among `offsets`, which end in records of other producers.
async fn last_copy(
    target: &Log<'_>,
    checkpoint: &Checkpoint,
    mut unknown: Range<u64>,
) -> Result<Option<Found>> {
    let mut last = None;
    while !unknown.is_empty() {
        let middle = unknown.start.midpoint(unknown.end);
        match target.first_in(middle..unknown.end).await? {
            Some(found) if checkpoint.has_written(&found.header) => {
                unknown.start = found.last.offset.0 + 1;
                last = Some(found);
            }
            _ => unknown.end = middle,
        }
    }
    Ok(last)
}

/// What has become of a marked record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It is there, or retention or compaction may have deleted it.
    Intact,
    /// The partition has lost it and knows that, so its offset is not used again.
    Lost,
    /// The partition ends before it.
    Cut,
    /// This offset holds another record or none.
    Replaced(u64),
}

impl Fate {
    pub(crate) async fn of(mark: Option<Mark>, log: &Log<'_>) -> Result<Self> {
        let Some(mark) = mark else {
            return Ok(Self::Intact);
        };
        let offset = mark.offset;
        // A new leader shows its last records a moment later, so a missing one is read twice.
        let mut found = log.first_in(offset..offset.saturating_add(1)).await?;
        if found.is_none() {
            let bounds = log.bounds().await?;
            if offset >= bounds.end {
                return Ok(Self::Cut);
            }
            if log.losses().await?.next_used(offset) > offset {
                return Ok(Self::Lost);
            }
            if offset >= bounds.stable_end || may_compact(log).await? {
                return Ok(Self::Intact);
            }
            found = log.first_in(offset..offset + 1).await?;
        }
        let is_intact = match found {
            Some(found) => mark.matches(&found.last),
            None => offset < log.bounds().await?.start,
        };
        if is_intact {
            return Ok(Self::Intact);
        }
        Ok(Self::Replaced(offset))
    }

    /// Whether the partition may give the offsets of lost records to others.
    pub(crate) fn reuses_offsets(self) -> bool {
        matches!(self, Self::Cut | Self::Replaced(_))
    }
}

/// The offset of a record among these `offsets` of the source, where the target has no copies.
/// Records that compaction may have deleted in the target do not count.
pub(crate) async fn first_uncopied(
    source: &Log<'_>,
    target: &Log<'_>,
    echo: Option<ProducerId>,
    offsets: Range<u64>,
) -> Result<Option<u64>> {
    let Some(found) = source.first_not_of(echo, offsets.clone()).await? else {
        return Ok(None);
    };
    if !may_compact(target).await? {
        return Ok(Some(found.first));
    }
    // Compaction empties the end of a log only if each key there ends in a tombstone.
    let mut live_keys = HashSet::new();
    let mut visit = |header: &BatchHeader, records: Vec<Record>| {
        for record in records.into_iter().filter(|_| !is_of(echo, header)) {
            let key = record.key.as_deref().map(<[u8]>::to_vec);
            if record.value.is_some() {
                live_keys.insert(key);
            } else {
                live_keys.remove(&key);
            }
        }
        ControlFlow::Continue(())
    };
    source.scan(offsets, 1 << 20, &mut visit).await?;
    Ok((!live_keys.is_empty()).then_some(found.first))
}
