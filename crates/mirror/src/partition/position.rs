//! Finds where the copy of a partition stands, and checks that it can go on from there.

use std::collections::BTreeMap;
use std::time::Instant;

use highwater_proto::loss::Losses;

use super::PartitionCopy;
use crate::checkpoint::{Checkpoint, Commit, History, Link, Tail};
use crate::divergence::{Copies, first_uncopied};
use crate::link::{Step, finished};
use crate::offset_map::Anchor;
use crate::topic::{foreign_records, open_transaction};
use crate::{Error, Offsets, Result};

pub(super) struct Position {
    /// The source offset to read next, and the target offset to write next.
    pub(super) next: Anchor,
    /// The last checkpoint. In a dry run it may be one that would have been stored.
    pub(super) checkpoint: Checkpoint,
    pub(super) next_checkpoint_offset: u64,
    /// The link, the tail as of `next`, and the history: what the next checkpoint gets.
    pub(super) link: Link,
    pub(super) tail: Tail,
    pub(super) history: History,
    /// Whether the checkpoint's producer cannot write at `next`.
    pub(super) needs_producer: bool,
    /// Whether a batch of an earlier attempt may still arrive at `next`.
    pub(super) is_contested: bool,
    /// False if the target has refused to skip offsets.
    pub(super) can_skip: bool,
    /// The source's high watermark and its losses, as last seen.
    pub(super) source_end: u64,
    pub(super) losses: Losses,
    /// When the last copy was compared with its original.
    pub(super) verified_at: Instant,
    /// The leader epoch of the last batch that was fetched.
    pub(super) leader_epoch: Option<i32>,
    pub(super) idle_checked_at: Instant,
    /// Whether compaction may have removed a tombstone from the offsets that were passed since the
    /// copy was last complete.
    pub(super) has_passed_gap: bool,
    /// The source's commits whose translation in the history is final, by group.
    pub(super) translated: BTreeMap<String, Commit>,
}

impl Position {
    /// Moves on after a write. The source offset may be ahead already, after a gap.
    pub(super) fn advance(&mut self, to: Anchor) {
        self.next.source = self.next.source.max(to.source);
        self.next.target = to.target;
    }
}

/// What the two sides hold, as of a checkpoint.
struct State {
    next: Anchor,
    tail: Tail,
    source_end: u64,
    needs_producer: bool,
}

impl PartitionCopy<'_> {
    /// Finds the position from what the target holds.
    pub(super) async fn find_position(&self) -> Result<Position> {
        let asked_at = Instant::now();
        let (checkpoint, next_checkpoint_offset) = self.current_checkpoint().await?;
        if self.context.options.offsets == Offsets::Keep && !checkpoint.keeps_offsets {
            return Err(self.pair.renumbered());
        }
        let state = self.state(&checkpoint, next_checkpoint_offset).await?;
        let mut position = Position {
            next: state.next,
            next_checkpoint_offset,
            link: checkpoint.link.clone(),
            tail: state.tail,
            history: checkpoint.history.clone(),
            needs_producer: state.needs_producer,
            is_contested: true,
            can_skip: true,
            source_end: state.source_end,
            losses: Losses::default(),
            verified_at: asked_at,
            leader_epoch: None,
            idle_checked_at: asked_at,
            has_passed_gap: true,
            translated: BTreeMap::new(),
            checkpoint,
        };
        if position.checkpoint.is_legacy {
            self.adopt(&mut position).await?;
        }
        self.learn_losses(&mut position).await?;
        self.publish(&position, asked_at);
        Ok(position)
    }

    /// The checkpoint by which the partition follows, and the offset for the next one. A partition
    /// that is new in this epoch is opened first.
    async fn current_checkpoint(&self) -> Result<(Checkpoint, u64)> {
        let (last, next_offset) = self.pair.checkpoints.last_with_marks().await?;
        let link = &self.route.link;
        if let Some(last) = last.filter(|last| last.link.epoch >= link.epoch)
            && self.route.step == Step::Follow
        {
            if last.link.is_promoted() || last.link.epoch > link.epoch {
                return Err(finished());
            }
            return Ok((last, next_offset));
        }
        let opening = self.pair.opening(&self.context, &self.route).await?;
        if self.context.options.dry_run {
            return Ok((opening.checkpoint, next_offset));
        }
        // Another run may have opened the partition, or the link may have been promoted meanwhile.
        self.pair.checkpoints.check_ends_at(next_offset).await?;
        self.context.check_follows(&self.route).await?;
        let checkpoint = self.pair.store(&self.context, opening).await?;
        let next_offset = checkpoint.offset + 1;
        Ok((checkpoint, next_offset))
    }

    /// Completes the history of a legacy checkpoint, and stores it in the current version.
    async fn adopt(&self, position: &mut Position) -> Result<()> {
        if let Some(log) = &self.pair.reverse
            && let (Some(reverse), _) = log.last().await?
            && reverse.link.epoch < position.link.epoch
        {
            position.history.echo = Some(reverse.producer.id);
            let checkpoints = &self.pair.checkpoints;
            let first_copy = checkpoints.to_target(&position.checkpoint, reverse.start());
            let first_copy = first_copy.await?.unwrap_or_default();
            let stranded = reverse.tail.source_end..first_copy;
            if let Some(stranded) = self.pair.target.span(stranded).await? {
                position.history.add_unshared(stranded);
            }
        }
        position.link = self.route.link.clone();
        self.store(position).await
    }

    /// Fails with a transient error if another run or a promotion has written to the target.
    pub(super) async fn check_unchanged(&self, position: &Position) -> Result<()> {
        let checkpoints = &self.pair.checkpoints;
        let ((), end) = futures::try_join!(
            checkpoints.check_ends_at(position.next_checkpoint_offset),
            self.pair.target.end(),
        )?;
        if end != position.next.target {
            return Err(checkpoints.changed());
        }
        Ok(())
    }

    /// Checks that both sides still hold what the position says.
    pub(super) async fn verify(&self, position: &mut Position) -> Result<()> {
        let asked_at = Instant::now();
        let state = self.state(&position.checkpoint, position.next_checkpoint_offset);
        let state = state.await?;
        if state.next.target != position.next.target {
            return Err(self.pair.checkpoints.changed());
        }
        // Offsets that were passed after the last copy may have been given to records since.
        let passed = state.next.source..position.next.source;
        let record = self.pair.source.first_not_of(position.history.echo, passed);
        if record.await?.is_some() || state.source_end < position.next.source {
            let problem = format!("{} has given offsets to other records", self.source());
            return Err(Error::transient(problem));
        }
        position.verified_at = asked_at;
        self.learn_losses(position).await
    }

    /// Reads the source's losses. Copies of records that it has lost become unshared.
    pub(super) async fn learn_losses(&self, position: &mut Position) -> Result<()> {
        position.losses = self.pair.source.losses().await?;
        let known = position.history.source_loss_epoch;
        if position.losses.epoch() == known {
            return Ok(());
        }
        let losses = position.losses.clone();
        for loss in losses.iter().filter(|loss| loss.offsets.end > known) {
            let start = self.translate(position, loss.offsets.start).await?;
            let end = self.translate(position, loss.offsets.end).await?;
            if let Some(copies) = self.pair.target.span(start..end).await?
                && position.history.add_unshared(copies.clone())
            {
                self.context.note(format!(
                    "{}: the source has lost the records that the target has at offsets {} to {}. \
                     They stay, and a group that has not read them continues there",
                    self.target(),
                    copies.start,
                    copies.end - 1
                ));
            }
        }
        position.history.source_loss_epoch = losses.epoch();
        self.store(position).await
    }

    /// Reads both sides as of a `checkpoint`, after which its log ends at `next_offset`.
    async fn state(&self, checkpoint: &Checkpoint, next_offset: u64) -> Result<State> {
        let state = self.read_state(checkpoint).await;
        // The batches of another run mean nothing without its checkpoints.
        self.pair.checkpoints.check_ends_at(next_offset).await?;
        state
    }

    async fn read_state(&self, checkpoint: &Checkpoint) -> Result<State> {
        let pair = &self.pair;
        let copies = Copies::find(&pair.target, checkpoint).await?;
        let end = copies.bounds.end;
        if copies.bounds.stable_end < end {
            return Err(open_transaction(self.target()));
        }
        if copies.has_foreign {
            return Err(foreign_records());
        }
        pair.check_tails(&copies).await?;
        let tail = copies.tail;
        let next = checkpoint.map.to_source(end).max(tail.source_end);
        let source_end = pair.source.end().await?;
        let echo = checkpoint.history.echo;
        let gap = tail.source_end..next;
        let uncopied = first_uncopied(&pair.source, &pair.target, echo, gap).await?;
        let loss_epoch = pair.target.losses().await?.epoch();
        let has_skipped = loss_epoch > checkpoint.start();
        let fits = uncopied.is_none() && next <= source_end;
        if has_skipped && !(fits && checkpoint.keeps_offsets) {
            return Err(pair.conflict("the target has lost records, and has skipped their offsets"));
        }
        // Without kept offsets, only compaction and other producers leave gaps in the target.
        if copies.end < end && !checkpoint.keeps_offsets && !fits {
            return Err(foreign_records());
        }
        if let Some(offset) = uncopied {
            return Err(pair.conflict(format!(
                "the source's record at offset {offset} differs from its copy, which is a gap or \
                 an aborted transaction"
            )));
        }
        if !fits {
            return Err(pair.conflict(format!(
                "the source has lost records: it ends at offset {source_end}, and the copy is at \
                 {next}"
            )));
        }
        Ok(State {
            next: Anchor {
                source: next,
                target: end,
            },
            tail,
            source_end,
            needs_producer: loss_epoch > checkpoint.producer_start,
        })
    }
}
