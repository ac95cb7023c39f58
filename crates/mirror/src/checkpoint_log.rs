//! The checkpoints of one partition, in a partition of a companion topic in the target.
//!
//! A checkpoint counts only if it is stored at the offset that it names. That makes an append a
//! compare-and-set: one that arrives late, twice, or after another run's is ignored by all readers.
//!
//! Checkpoints are ordered by source offset and by target offset, so they are found by binary
//! search and need not be held in memory.

use std::ops::Range;
use std::time::SystemTime;

use highwater_proto::batch::{BatchBuilder, Compression, NewRecord};

use crate::checkpoint::Checkpoint;
use crate::likeness::{COMPARED, Likeness, Side, compare, may_compact};
use crate::offset_map::Anchor;
use crate::repack::find_record;
use crate::skipped::Skipped;
use crate::{Cluster, Error, Partition, Result, Topic};

/// The last copy before some offset.
pub(crate) struct LastCopy {
    /// Its offsets.
    pub(crate) at: Anchor,
    /// The first offsets behind it at which another record may be.
    pub(crate) next: Anchor,
    /// The checkpoint that describes it.
    pub(crate) checkpoint: Checkpoint,
    /// The final checkpoint right behind it, if the search has met that.
    pub(crate) closing: Option<Checkpoint>,
}

pub(crate) struct CheckpointLog<'a> {
    pub(crate) cluster: &'a dyn Cluster,
    pub(crate) partition: &'a Partition,
}

impl CheckpointLog<'_> {
    pub(crate) async fn offsets(&self) -> Result<Range<u64>> {
        let bounds = self.cluster.bounds(self.partition).await?;
        Ok(bounds.start..bounds.end)
    }

    pub(crate) async fn append(&self, checkpoint: &Checkpoint) -> Result<()> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut builder = BatchBuilder::new();
        let appended = builder.append(&NewRecord {
            timestamp_ms: i64::try_from(now.as_millis()).unwrap_or_default(),
            value: Some(&checkpoint.encode()),
            headers: &checkpoint.skipped.encode(),
            ..NewRecord::default()
        });
        let batch = appended
            .and_then(|_| builder.finish(Compression::None, None))
            .map_err(|error| Error::permanent(format!("cannot encode a checkpoint: {error}")))?;
        if self.cluster.append(self.partition, batch).await? != checkpoint.offset {
            return Err(self.changed());
        }
        Ok(())
    }

    /// The error for a log that is not as it was read a moment ago.
    pub(crate) fn changed(&self) -> Error {
        Error::transient(format!("another run writes to {}", self.partition))
    }

    /// The first checkpoint that counts among `offsets`, in their order.
    pub(crate) async fn find(
        &self,
        offsets: impl Iterator<Item = u64>,
    ) -> Result<Option<Checkpoint>> {
        for offset in offsets {
            let checkpoint = self.read(offset).await?;
            if checkpoint.offset == offset {
                return Ok(Some(checkpoint));
            }
        }
        Ok(None)
    }

    /// The last checkpoint that counts, and the offset for the next one.
    pub(crate) async fn last(&self) -> Result<(Option<Checkpoint>, u64)> {
        let offsets = self.offsets().await?;
        Ok((self.find(offsets.clone().rev()).await?, offsets.end))
    }

    /// The last checkpoint of the first partition that has one.
    pub(crate) async fn any_last(
        cluster: &dyn Cluster,
        topic: &Topic,
    ) -> Result<Option<Checkpoint>> {
        for index in 0..topic.partitions {
            let partition = &topic.partition(index);
            if let (Some(last), _) = (CheckpointLog { cluster, partition }).last().await? {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    /// The newest checkpoint up to `last` that is not final, or else the oldest one.
    pub(crate) async fn last_open(&self, last: &Checkpoint) -> Result<Checkpoint> {
        let (start, mut found) = (self.offsets().await?.start, last.clone());
        while found.is_final
            && let Some(before) = self.find((start..found.offset).rev()).await?
        {
            found = before;
        }
        Ok(found)
    }

    /// The checkpoint up to `last` that describes the copy before the target offset `end`, if that
    /// is of the same round and the checkpoint still there.
    pub(crate) async fn describing(
        &self,
        last: &Checkpoint,
        end: u64,
    ) -> Result<Option<Checkpoint>> {
        let (start, mut found) = (self.offsets().await?.start, last.clone());
        while found.is_final || found.map.first().target >= end {
            match self.find((start..found.offset).rev()).await? {
                Some(it) if it.has_topics_of(last) && it.round == last.round => found = it,
                _ => return Ok(None),
            }
        }
        Ok(Some(found))
    }

    /// Compares the `target`'s last copies with their originals, as of the `last` checkpoint.
    pub(crate) async fn compare(
        &self,
        last: &Checkpoint,
        source: Side<'_>,
        target: &Partition,
    ) -> Result<Likeness> {
        let end = match last.is_final {
            true => last.map.first().target,
            false => self.cluster.bounds(target).await?.end,
        };
        match self.describing(last, end).await? {
            Some(found) => compare(source, (self.cluster, target), &found, end).await,
            None => Ok(Likeness::Unknown),
        }
    }

    /// Whether the `target` has lost copies that the final checkpoint `last` counts. Its own
    /// records then begin earlier than that says.
    pub(crate) async fn has_lost_copies(
        &self,
        last: &Checkpoint,
        target: &Partition,
    ) -> Result<bool> {
        self.has_lost_before(last, target, last.map.first().target)
            .await
    }

    /// The same for the copies before the offset `end`, as of the `last` checkpoint.
    pub(crate) async fn has_lost_before(
        &self,
        last: &Checkpoint,
        target: &Partition,
        end: u64,
    ) -> Result<bool> {
        let bounds = self.cluster.bounds(target).await?;
        if bounds.end < end {
            return Ok(true);
        }
        let Some(open) = self.describing(last, end).await? else {
            return Ok(false);
        };
        let start = open.map.first().target.max(bounds.start);
        let mut offset = start.max(end.saturating_sub(COMPARED));
        while offset < end.min(bounds.stable_end)
            && let Some(batch) = self.cluster.header_from(target, offset).await?
            && batch.base_offset.0 < end
        {
            if !open.has_written(&batch) {
                return Ok(true);
            }
            offset = batch.next_offset().0;
        }
        // Markers and aborted records can take the place of copies too. Kept offsets may end in a
        // gap, but a finish is written before that.
        let has_no_gap = !open.keeps_offsets || last.is_final && last.producer == open.producer;
        Ok(offset < end && has_no_gap && !may_compact((self.cluster, target)).await?)
    }

    /// Whether anything was appended at `offset`.
    pub(crate) async fn has(&self, offset: u64) -> Result<bool> {
        self.cluster.has(self.partition, offset).await
    }

    /// Where the oldest checkpoint up to `last` begins.
    pub(crate) async fn first(&self, last: &Checkpoint) -> Result<Anchor> {
        let (_, first) = self.search(last, |_| false).await?;
        Ok(first.unwrap_or(last.map.first()))
    }

    /// The last copy of a record before the offset `source`. The copies end at the offset `end`.
    pub(crate) async fn before_source(
        &self,
        last: &Checkpoint,
        source: u64,
        end: u64,
    ) -> Result<Option<LastCopy>> {
        let (Some(found), after) = self.search(last, |first| first.source < source).await? else {
            return Ok(None);
        };
        let target = found.map.to_target(source).min(end);
        self.last_copy(found, target, after).await
    }

    /// The last copy before the offset `target`.
    pub(crate) async fn before_target(
        &self,
        last: &Checkpoint,
        target: u64,
    ) -> Result<Option<LastCopy>> {
        match self.search(last, |first| first.target < target).await? {
            (Some(found), after) => self.last_copy(found, target, after).await,
            (None, _) => Ok(None),
        }
    }

    /// The last copy before the offset `target` that `found` or an earlier checkpoint describes, of
    /// whichever round. The checkpoint behind `found` begins at `after`.
    async fn last_copy(
        &self,
        mut found: Checkpoint,
        target: u64,
        after: Option<Anchor>,
    ) -> Result<Option<LastCopy>> {
        let first = found.map.first();
        let target = after.map_or(target, |it| it.target.min(target));
        let mut next = match found.is_final || target < first.target {
            true => first,
            false => Anchor {
                source: (found.map.to_source(target)).min(after.map_or(u64::MAX, |it| it.source)),
                target,
            },
        };
        let mut closing = None;
        while found.is_final || found.map.first().target >= next.target {
            let earlier = (self.offsets().await?.start..found.offset).rev();
            let earlier = self.find(earlier).await?;
            let Some(earlier) = earlier.filter(|it| it.has_topics_of(&found)) else {
                return Ok(None);
            };
            if earlier.round != found.round {
                next = earlier.map.first();
            }
            closing = Some(std::mem::replace(&mut found, earlier)).filter(|it| it.is_final);
        }
        let target = next.target - 1;
        let source = found.map.to_source(target);
        Ok(Some(LastCopy {
            at: Anchor { source, target },
            next,
            checkpoint: found,
            closing,
        }))
    }

    /// Deletes the checkpoints that describe only records before the target offset `start`, except
    /// that of the last one: a group may be right behind it.
    pub(crate) async fn trim(&self, last: &Checkpoint, start: u64) -> Result<()> {
        let needed = self.before_target(last, start).await?;
        match needed.map(|copy| copy.checkpoint.offset) {
            Some(needed) if needed > self.offsets().await?.start => {
                self.cluster.trim(self.partition, needed).await
            }
            _ => Ok(()),
        }
    }

    /// The newest checkpoint up to `last` whose first anchor `is_before`, and the first anchor of
    /// the one after it. At least one of them exists.
    async fn search(
        &self,
        last: &Checkpoint,
        is_before: impl Fn(Anchor) -> bool,
    ) -> Result<(Option<Checkpoint>, Option<Anchor>)> {
        if is_before(last.map.first()) {
            return Ok((Some(last.clone()), None));
        }
        let (mut before, mut after) = (None, last.clone());
        let mut range = self.offsets().await?.start..last.offset;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            match self.find(middle..range.end).await? {
                // Left over from a deleted topic of the same name, on either side.
                Some(old) if !old.has_topics_of(last) => range.start = old.offset + 1,
                Some(found) if is_before(found.map.first()) => {
                    range.start = found.offset + 1;
                    before = Some(found);
                }
                Some(found) => {
                    range.end = middle;
                    after = found;
                }
                None => range.end = middle,
            }
        }
        // Batches that arrived behind a finish are described by the checkpoint before it.
        if let Some(ended) = before
            .as_ref()
            .filter(|it| it.is_final && it.round == after.round)
        {
            let open = self.last_open(ended).await?;
            before = Some(open)
                .filter(|it| it.target_topic == last.target_topic)
                .or(before);
        }
        Ok((before, Some(after.map.first())))
    }

    async fn read(&self, offset: u64) -> Result<Checkpoint> {
        let partition = self.partition;
        // The log may have been trimmed since the search began.
        let missing = || Error::transient(format!("{partition} lacks offset {offset}"));
        let batch = self.cluster.batch_at(partition, offset).await?;
        let record = find_record(batch.ok_or_else(missing)?, offset)?.ok_or_else(missing)?;
        let skipped = Skipped::decode(&record.headers);
        let found = Checkpoint::decode(&record.value.unwrap_or_default());
        found.map(|it| Checkpoint { skipped, ..it }).ok_or_else(|| {
            Error::permanent(format!(
                "offset {offset} in {partition} is not a checkpoint"
            ))
            .remedy("if a newer version of highwater began this copy, continue with that one")
        })
    }
}
