//! Finds where the copy of a partition stands, and checks that it can go on from there.

use std::rc::Rc;
use std::time::Instant;

use highwater_proto::batch::BatchHeader;

use super::{PartitionCopy, Position};
use crate::checkpoint::Checkpoint;
use crate::offset_map::Anchor;
use crate::repack::find_record;
use crate::topic::{OF_ANOTHER_TOPIC, foreign_records};
use crate::way_back::{Origin, finished};
use crate::{Bounds, Result};

impl PartitionCopy<'_> {
    /// Finds the position from what the target holds. Also returns the source's bounds.
    pub(super) async fn resume(&self) -> Result<(Position, Bounds)> {
        let asked_at = Instant::now();
        let source = self.context.source.bounds(&self.source).await?;
        self.source_end.set(source.stable_end);
        let (mut checkpoint, mut next_checkpoint_offset, target) = self.read_target().await?;
        let origins = self.origins.as_ref();
        let origin = Origin::find(&self.context, origins, &self.source, &self.target).await?;
        let (last, at) = (checkpoint.as_ref(), next_checkpoint_offset);
        if let Some(opening) = self.opening(last, origin.as_ref(), target.end, at).await? {
            if !self.context.options.dry_run {
                self.log().append(&opening).await?;
            }
            (checkpoint, next_checkpoint_offset) = (Some(opening), at + 1);
        }
        let is_asked = self.context.options.keep_offsets;
        let if_new = self.context.keeps_offsets.get();
        let keeps_offsets = checkpoint.as_ref().map_or(if_new, |it| it.keeps_offsets);
        let next_source = match &checkpoint {
            Some(_) if is_asked && !keeps_offsets => {
                return Err(self.conflict("the copy was begun without --keep-offsets"));
            }
            Some(checkpoint) => {
                self.verify(checkpoint, target.end).await?;
                checkpoint.map.to_source(target.end)
            }
            None if target.start < target.end => return Err(foreign_records()),
            None if keeps_offsets && target.end > source.start => {
                return Err(self.conflict("the target has used offsets that the records must keep"));
            }
            None => source.start,
        };
        if next_source > source.end {
            self.check_source_reaches(next_source).await?;
        }
        let position = Position {
            next: Anchor {
                source: next_source,
                target: target.end,
            },
            is_contested: checkpoint.is_some(),
            keeps_offsets,
            checkpoint: checkpoint.map(Rc::new),
            next_checkpoint_offset,
            origin: origin.map(Rc::new),
        };
        self.publish(&position, asked_at);
        Ok((position, source))
    }

    /// The checkpoint at `offset` that begins the way back or resumes a finished copy, if this run
    /// does either. The target ends at `end`.
    async fn opening(
        &self,
        last: Option<&Checkpoint>,
        origin: Option<&Origin>,
        end: u64,
        offset: u64,
    ) -> Result<Option<Checkpoint>> {
        if let Some(origin) = origin
            && origin.is_after(last)?
        {
            let opening = origin.opening(&self.context, [&self.source, &self.target], end, offset);
            return opening.await.map(Some);
        }
        let Some(last) = last.filter(|last| last.is_final) else {
            return Ok(None);
        };
        // A run that has resumed a copy does not resist the next finish.
        if !self.context.options.resume || self.position.borrow().is_some() {
            return Err(finished());
        }
        self.verify(last, end).await?;
        Ok(Some(Checkpoint {
            is_final: false,
            offset,
            source_topic: self.source.topic_id,
            ..last.clone()
        }))
    }

    /// The last checkpoint, the offset for the next one, and the target's bounds, as of one moment.
    async fn read_target(&self) -> Result<(Option<Checkpoint>, u64, Bounds)> {
        let bounds = async || self.context.target.bounds(&self.target).await;
        match (self.has_target, self.has_checkpoints) {
            (false, _) => return Ok(Default::default()),
            (true, false) => return Ok((None, 0, bounds().await?)),
            (true, true) => {}
        }
        let log = self.log();
        let (last, next_offset) = log.last().await?;
        let target = bounds().await?;
        if log.has(next_offset).await? {
            return Err(log.changed());
        }
        // If the target topic was deleted, the copy starts over.
        let last = last.filter(|last| last.target_topic == self.target.topic_id);
        Ok((last, next_offset, target))
    }

    /// Checks that the target's record before `end` is the one that `checkpoint` says, as far as
    /// both sides still hold it.
    pub(super) async fn verify(&self, checkpoint: &Checkpoint, end: u64) -> Result<()> {
        let first = checkpoint.map.first().target;
        if !checkpoint.is_from(self.source.topic_id) {
            return Err(self.conflict(OF_ANOTHER_TOPIC));
        }
        if end < first {
            return Err(self.conflict("the target has lost records that were copied"));
        }
        if end == first {
            return Ok(());
        }
        let copies = self.context.target.batch_at(&self.target, end - 1).await?;
        let Some(copies) = copies else {
            return Ok(());
        };
        let header = BatchHeader::parse(&copies)?;
        if header.producer != Some(checkpoint.stamp(header.base_offset.0)) {
            return Err(foreign_records());
        }
        let offset = checkpoint.map.to_source(end - 1);
        if let Some(originals) = self.context.source.batch_at(&self.source, offset).await?
            && let Some(original) = find_record(originals, offset)?
            && let Some(copy) = find_record(copies, end - 1)?
            && (original.key, original.value) != (copy.key, copy.value)
        {
            let problem = format!("the source's record at offset {offset} differs from its copy");
            return Err(self.conflict(&problem));
        }
        Ok(())
    }
}
