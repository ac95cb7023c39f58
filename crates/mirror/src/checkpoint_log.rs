//! The checkpoints of one partition, in a partition of a companion topic in the target.
//!
//! A checkpoint counts only if it is stored at the offset that it names. That makes an append a
//! compare-and-set: one that arrives late, twice, or after another run's is ignored by all readers.
//!
//! Checkpoints are ordered by source offset and by target offset, so they are found by binary
//! search and need not be held in memory.

use std::ops::Range;

use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, Record};

use crate::checkpoint::{Checkpoint, Mark};
use crate::context::now_ms;
use crate::log::{Log, is_of};
use crate::offset_map::Anchor;
use crate::skipped::Skipped;
use crate::{Cluster, Error, Result, Topic};

/// The most checkpoints that are kept for the records that the target still has. A group before the
/// oldest one continues at the target's start.
const MAX_CHECKPOINTS: u64 = 1 << 20;

pub(crate) struct CheckpointLog<'a> {
    pub(crate) log: Log<'a>,
    /// The partition that the checkpoints describe.
    pub(crate) target: Log<'a>,
}

/// The checkpoints on both sides of an offset. At least one of them exists.
struct Around {
    before: Option<Checkpoint>,
    after: Option<Checkpoint>,
}

impl<'a> CheckpointLog<'a> {
    pub(crate) fn new(
        cluster: &'a dyn Cluster,
        checkpoints: &Topic,
        target: &Topic,
        index: u32,
    ) -> Self {
        Self {
            log: Log::new(cluster, checkpoints, index),
            target: Log::new(cluster, target, index),
        }
    }

    pub(crate) async fn append(&self, checkpoint: &Checkpoint) -> Result<()> {
        let mut builder = BatchBuilder::new();
        let appended = builder.append(&NewRecord {
            timestamp_ms: now_ms(),
            value: Some(&checkpoint.encode()),
            headers: &checkpoint.history.skipped.encode(),
            ..NewRecord::default()
        });
        let batch = appended
            .and_then(|_| builder.finish(Compression::None, None))
            .map_err(|error| Error::permanent(format!("cannot encode a checkpoint: {error}")))?;
        if self.log.cluster.append(&self.log.partition, batch).await? != checkpoint.offset {
            return Err(self.changed());
        }
        Ok(())
    }

    /// The error for a log that is not as it was read a moment ago.
    pub(crate) fn changed(&self) -> Error {
        Error::transient(format!("another run writes to {}", self.log.partition))
    }

    /// Fails unless the next checkpoint would get the offset `next`.
    pub(crate) async fn check_ends_at(&self, next: u64) -> Result<()> {
        if self.log.end().await? != next {
            return Err(self.changed());
        }
        Ok(())
    }

    /// The checkpoint in force, and the offset for the next one. Checkpoints of a deleted topic
    /// with the same name do not count.
    pub(crate) async fn last(&self) -> Result<(Option<Checkpoint>, u64)> {
        let end = self.log.end().await?;
        let last = self.last_in(0..end).await?;
        let topic = self.target.partition.topic_id;
        let last = last.filter(|last| self.target.exists && last.link.target_topic == topic);
        Ok((last, end))
    }

    /// As [`last`](Self::last). A legacy checkpoint gets the marks of the last copy before it.
    pub(crate) async fn last_with_marks(&self) -> Result<(Option<Checkpoint>, u64)> {
        let (mut last, end) = self.last().await?;
        if let Some(last) = &mut last
            && last.is_legacy
            && let Some(found) = self.target.last_in(0..last.start()).await?
        {
            let copy = Mark::of(&found.last);
            last.tail.target = Some(copy);
            if is_of(Some(last.producer.id), &found.header) {
                let original = self.to_source(last, copy.offset).await?;
                last.tail.source = original.map(|offset| copy.at(offset));
            }
        }
        Ok((last, end))
    }

    /// The target offset of the first copy at or after the offset `source`, as far as the
    /// checkpoints up to `last` tell. `None` if they begin later.
    pub(crate) async fn to_target(&self, last: &Checkpoint, source: u64) -> Result<Option<u64>> {
        let around = self.search(last, &|first| first.source <= source).await?;
        let map = |found: &Checkpoint| found.map.to_target(source);
        Ok(around.translate(source, &map, |anchor| anchor.target))
    }

    /// The source offset that corresponds to the offset `target`, in the same way.
    pub(crate) async fn to_source(&self, last: &Checkpoint, target: u64) -> Result<Option<u64>> {
        let around = self.search(last, &|first| first.target <= target).await?;
        let map = |found: &Checkpoint| found.map.to_source(target);
        Ok(around.translate(target, &map, |anchor| anchor.source))
    }

    /// Deletes the checkpoints before `last` that no translation needs any more.
    pub(crate) async fn trim(&self, last: &Checkpoint) -> Result<()> {
        let mut needed = last.offset;
        if !last.keeps_offsets {
            let start = self.target.bounds().await?.start;
            let around = self.search(last, &|first| first.target < start).await?;
            let losses = self.log.losses().await?;
            let oldest = losses.before(last.offset, MAX_CHECKPOINTS);
            needed = around.before.map_or(0, |found| found.offset).max(oldest);
        }
        if needed > self.log.bounds().await?.start {
            self.log.cluster.trim(&self.log.partition, needed).await?;
        }
        Ok(())
    }

    /// The newest checkpoint up to `last` whose first anchor `is_before`, and the one after it.
    async fn search(
        &self,
        last: &Checkpoint,
        is_before: &dyn Fn(Anchor) -> bool,
    ) -> Result<Around> {
        if is_before(last.map.first()) {
            return Ok(Around {
                before: Some(last.clone()),
                after: None,
            });
        }
        let mut around = Around {
            before: None,
            after: Some(last.clone()),
        };
        let mut range = self.log.bounds().await?.start..last.offset;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            match self.last_in(range.start..middle + 1).await? {
                // Left over from a deleted topic of the same name, on either side.
                Some(old) if !old.link.has_topics_of(&last.link) => range.start = middle + 1,
                Some(found) if is_before(found.map.first()) => {
                    range.start = middle + 1;
                    around.before = Some(found);
                }
                Some(found) => {
                    range.end = found.offset;
                    around.after = Some(found);
                }
                None => range.start = middle + 1,
            }
        }
        Ok(around)
    }

    /// The last checkpoint that counts among these `offsets`.
    async fn last_in(&self, mut offsets: Range<u64>) -> Result<Option<Checkpoint>> {
        while let Some(found) = self.log.last_in(offsets.clone()).await? {
            let checkpoint = self.decode(&found.last)?;
            if checkpoint.offset == found.last.offset.0 {
                return Ok(Some(checkpoint));
            }
            offsets.end = found.last.offset.0;
        }
        Ok(None)
    }

    fn decode(&self, record: &Record) -> Result<Checkpoint> {
        let value = record.value.as_deref().unwrap_or_default();
        let Some(mut checkpoint) = Checkpoint::decode(value) else {
            let partition = &self.log.partition;
            let problem = format!(
                "offset {} in {partition} is not a checkpoint",
                record.offset
            );
            return Err(Error::permanent(problem).remedy(
                "if a newer version of highwater began this copy, continue with that one",
            ));
        };
        checkpoint.history.skipped = Skipped::decode(&record.headers);
        Ok(checkpoint)
    }
}

impl Around {
    /// Translates `offset` with `map`, into the `side` of an anchor.
    fn translate(
        self,
        offset: u64,
        map: &dyn Fn(&Checkpoint) -> u64,
        side: fn(Anchor) -> u64,
    ) -> Option<u64> {
        let mut limit = u64::MAX;
        if let Some(after) = &self.after {
            limit = side(after.map.first());
            if after.keeps_offsets {
                return Some(offset.min(limit));
            }
        }
        let before = self.before?;
        // Copies that arrived after a promotion count once another checkpoint has confirmed them.
        let is_continued = (self.after).is_some_and(|after| after.link.epoch == before.link.epoch);
        if before.link.is_promoted() && (before.is_legacy || !is_continued) {
            return Some(side(before.map.first()).min(limit));
        }
        Some(map(&before).min(limit))
    }
}
