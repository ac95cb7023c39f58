//! Finds where the copy of a partition stands, and checks that it can go on from there.

use std::rc::Rc;
use std::time::Instant;

use super::{PartitionCopy, Position};
use crate::checkpoint::Checkpoint;
use crate::offset_map::Anchor;
use crate::topic::{foreign_records, open_transaction};
use crate::way_back::{Fork, LOST_ORIGINALS, Origin, finished, lost_copies};
use crate::{Bounds, Error, Result};

/// What the checkpoints say at the beginning of an attempt.
struct Opened {
    checkpoint: Option<Checkpoint>,
    next_checkpoint_offset: u64,
    target: Bounds,
    origin: Option<Origin>,
    was_finished: bool,
}

impl PartitionCopy<'_> {
    /// Finds the position from what the target holds. Also returns the source's bounds.
    pub(super) async fn resume(&self) -> Result<(Position, Bounds)> {
        let asked_at = Instant::now();
        let source = self.context.source.bounds(&self.source).await?;
        self.source_end.set(source.end);
        let Opened {
            checkpoint,
            next_checkpoint_offset,
            target,
            mut origin,
            was_finished,
        } = self.open().await?;
        let is_asked = self.context.options.keep_offsets;
        let if_new = self.context.keeps_offsets.get();
        let keeps_offsets = checkpoint.as_ref().map_or(if_new, |it| it.keeps_offsets);
        let next_source = match &checkpoint {
            Some(_) if is_asked && !keeps_offsets => {
                return Err(self.conflict("the copy was begun without --keep-offsets"));
            }
            Some(checkpoint) => {
                self.verify(checkpoint, target.end).await?;
                self.check_nothing_is_passed(checkpoint, target.end).await?;
                self.doubt_deleted(checkpoint, target, was_finished).await?;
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
        let next = Anchor {
            source: next_source,
            target: target.end,
        };
        let refuted = origin.take_if(|it| it.lacks_originals(next));
        if refuted.is_some_and(|it| !it.is_guessed()) {
            return Err(self.conflict(LOST_ORIGINALS));
        }
        let mut position = Position {
            next,
            is_contested: checkpoint.is_some(),
            verified_at: asked_at,
            source_epoch: None,
            reached_at: asked_at,
            keeps_offsets,
            skipped: checkpoint
                .as_ref()
                .map(|it| it.skipped.clone())
                .unwrap_or_default(),
            checkpoint: checkpoint.map(Rc::new),
            next_checkpoint_offset,
            origin: origin.map(Rc::new),
        };
        if position.checkpoint.is_none() && !self.context.options.dry_run {
            self.begin(&mut position).await?;
        }
        self.resumptions.update(|count| count + 1);
        self.publish(&position, asked_at);
        Ok((position, source))
    }

    /// Writes the checkpoint that changes the direction, and copies nothing.
    pub(crate) async fn begin_round(&self) -> Result<()> {
        let open = async || self.open().await.map(drop);
        self.context.retry.run(open).await
    }

    /// Reads the checkpoints of both sides, and writes the opening one if that is due.
    async fn open(&self) -> Result<Opened> {
        let (mut checkpoint, mut next_checkpoint_offset, target) = self.read_target().await?;
        let (last, at) = (checkpoint.as_ref(), next_checkpoint_offset);
        let was_finished = last.is_some_and(|last| last.is_final);
        let origins = self.origins.as_ref().filter(|_| self.has_target);
        let origin = Origin::find(&self.context, origins, [&self.source, &self.target], last);
        let origin = origin.await?;
        if let Some(origin) = &origin {
            origin.check_start(&self.context, &self.source).await?;
        }
        if let Some(opening) = self.opening(last, origin.as_ref(), target, at).await? {
            if !self.context.options.dry_run {
                self.log().append(&opening).await?;
            }
            (checkpoint, next_checkpoint_offset) = (Some(opening), at + 1);
        }
        Ok(Opened {
            checkpoint,
            next_checkpoint_offset,
            target,
            origin,
            was_finished,
        })
    }

    /// Tells the user if a run begins behind records that the source still has, in a `target` that
    /// has deleted all of its own: nothing shows whether those were copies. `--resume` promises to
    /// check that, so it needs a finish to go by.
    async fn doubt_deleted(
        &self,
        last: &Checkpoint,
        target: Bounds,
        was_finished: bool,
    ) -> Result<()> {
        if target.start < target.end || !self.has_checkpoints || self.position.borrow().is_some() {
            return Ok(());
        }
        let Some(open) = self.log().describing(last, target.end).await? else {
            return Ok(());
        };
        let (first, next) = (open.map.first().source, last.map.to_source(target.end));
        let held = self.context.source.rest(&self.source, first).await?;
        if held.is_empty() || held.start >= next {
            return Ok(());
        }
        let doubt = format!(
            "the target has deleted all of its records. If another producer wrote some of them, \
             as many of the source's records before offset {next} are not copied"
        );
        if self.context.options.resume && !was_finished {
            return Err(Error::permanent(doubt).remedy(
                "if none did, leave out --resume. Otherwise delete the target topic and start over",
            ));
        }
        self.context.note(format!("{}: {doubt}", self.source));
        Ok(())
    }

    /// The checkpoint at `offset` that begins the way back or resumes a finished copy, if this run
    /// does either.
    async fn opening(
        &self,
        last: Option<&Checkpoint>,
        origin: Option<&Origin>,
        target: Bounds,
        offset: u64,
    ) -> Result<Option<Checkpoint>> {
        let end = target.end;
        if let Some(mut fork) = self.fork(last, origin, target).await? {
            fork.at.target = fork.at.target.min(self.common_end(last, origin).await?);
            // Its marker would take an offset among the copies.
            if target.stable_end < end {
                return Err(open_transaction(&self.target));
            }
            let opening = fork.opening(&self.context, [&self.source, &self.target], end, offset);
            return opening.await.map(Some);
        }
        let Some(last) = last.filter(|last| last.is_final) else {
            return Ok(None);
        };
        // A run that has resumed a copy does not resist the next finish.
        if !self.context.options.resume || self.position.borrow().is_some() {
            return Err(finished());
        }
        self.check_gap_is_copy(last, end).await?;
        self.verify(last, end).await?;
        Ok(Some(Checkpoint {
            is_final: false,
            offset,
            source_topic: self.source.topic_id,
            ..last.clone()
        }))
    }

    /// Where the two sides have parted, if this partition has yet to join the topic's round.
    async fn fork(
        &self,
        last: Option<&Checkpoint>,
        origin: Option<&Origin>,
        target: Bounds,
    ) -> Result<Option<Fork>> {
        let round = self.round;
        let Some(origin) = origin else {
            // Each side has added this partition by itself.
            let is_apart = round > 0 && self.has_origins && last.is_none();
            let at = Anchor::same(0);
            return Ok((is_apart && target.start < target.end).then_some(Fork::new(at, round)));
        };
        if !origin.is_after(last)? {
            let behind =
                last.filter(|it| it.is_final && it.round < round && origin.last().is_final);
            let Some(last) = behind else {
                return Ok(None);
            };
            let at = last.map.first();
            // The other direction was finished before this partition had joined it.
            if at.source > 0 {
                if self.log().has_lost_copies(last, &self.target).await? {
                    return Err(lost_copies("the target", at.target));
                }
                self.verify(last, at.target).await?;
                self.check_source_reaches(at.source).await?;
                return Ok(Some(Fork::new(at, round)));
            }
        }
        let sides = [&self.source, &self.target];
        let fork = origin.fork(&self.context, sides, target.end, round);
        fork.await.map(Some)
    }

    /// The target offset behind the last record that both sides have, at the end of a round.
    async fn common_end(&self, last: Option<&Checkpoint>, origin: Option<&Origin>) -> Result<u64> {
        let mut end = None;
        if let Some(last) = last {
            let copy = self
                .log()
                .before_target(last, last.map.first().target)
                .await?;
            end = copy.map(|copy| copy.next.target);
        }
        if let Some(origin) = origin {
            end = end.max(origin.place(&self.context, origin.start()).await?);
        }
        Ok(end.unwrap_or(0))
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
}
