//! Copies the records of one partition.

mod checks;
mod freshness;
mod resuming;
mod skipping;
mod translating;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_proto::batch::set_producer;
use highwater_proto::task::spawn_blocking;

use self::freshness::Freshness;
use crate::checkpoint::Checkpoint;
use crate::checkpoint_log::CheckpointLog;
use crate::configs::batch_limit;
use crate::context::Context;
use crate::offset_map::{Anchor, OffsetMap};
use crate::repack::{Batch, repack};
use crate::retry::Backoff;
use crate::skipped::Skipped;
use crate::topic::{Route, conflict, foreign_records};
use crate::way_back::Origin;
use crate::{Bounds, Error, ErrorKind, Partition, Result};

const FETCH_BYTES: u32 = 4 << 20;
/// Time between two deletions of obsolete checkpoints.
const TRIM_INTERVAL: Duration = Duration::from_secs(600);

/// The copy of one partition. [`run`](Self::run) changes it, while others read how far it is.
pub(crate) struct PartitionCopy<'a> {
    context: Rc<Context<'a>>,
    pub(crate) source: Partition,
    pub(crate) target: Partition,
    checkpoints: Partition,
    origins: Option<Partition>,
    /// Whether the source has checkpoints of the topic, in whichever partitions.
    has_origins: bool,
    /// That of the topic, when this run began.
    round: u32,
    /// Whether the topic's copy is older than this partition's.
    has_topic_begun: bool,
    /// False in a dry run that would have created these partitions in the target.
    has_target: bool,
    has_checkpoints: bool,
    max_message_bytes: Cell<usize>,
    /// The last position that the target confirmed.
    position: RefCell<Option<Position>>,
    /// Whether the records have contradicted the checkpoints, so that the position means nothing.
    has_diverged: Cell<bool>,
    /// How often the position was found anew. Offsets may be translated differently each time.
    pub(crate) resumptions: Cell<u64>,
    /// The source's high watermark, as last seen.
    source_end: Cell<u64>,
    pub(crate) copied_records: Cell<u64>,
    pub(crate) freshness: Freshness,
    /// Whether it was followed and has ended with an error, so that its lag is unknown.
    pub(crate) has_failed: Cell<bool>,
}

#[derive(Clone)]
struct Position {
    /// The source offset to read next, and the target offset to write next.
    next: Anchor,
    /// `None` only in a dry run.
    checkpoint: Option<Rc<Checkpoint>>,
    next_checkpoint_offset: u64,
    /// Whether a batch of an earlier attempt may still arrive at `next.target`.
    is_contested: bool,
    /// When the last copy was compared with its original.
    verified_at: Instant,
    /// The leader epoch of the last batch that was fetched since.
    source_epoch: Option<i32>,
    /// When an idle copy last found that the target reaches `next.target`.
    reached_at: Instant,
    /// The first run decides this for all later ones.
    keeps_offsets: bool,
    /// Set on the way back.
    origin: Option<Rc<Origin>>,
    /// For the next checkpoint.
    skipped: Skipped,
}

impl Position {
    /// Whether the target has yet to take the offsets that the source has deleted.
    fn must_skip(&self) -> bool {
        self.keeps_offsets && self.next.target < self.next.source
    }
}

/// An offset in the target that corresponds to one in the source.
#[derive(Clone, Copy)]
pub(crate) struct Translation {
    pub(crate) target: u64,
    /// False if the copy has not reached the source offset, and `target` is its current end.
    pub(crate) is_final: bool,
}

impl<'a> PartitionCopy<'a> {
    pub(crate) fn new(context: Rc<Context<'a>>, route: &Route, index: u32) -> Self {
        Self {
            context,
            source: route.source.partition(index),
            target: route.target.partition(index),
            checkpoints: route.checkpoints.partition(index),
            origins: (route.origins.as_ref())
                .filter(|origins| index < origins.partitions)
                .map(|origins| origins.partition(index)),
            has_origins: route.origins.is_some(),
            round: route.round.number,
            has_topic_begun: route.has_begun,
            has_target: index < route.target.partitions,
            has_checkpoints: index < route.checkpoints.partitions,
            max_message_bytes: route.max_message_bytes.into(),
            position: RefCell::default(),
            has_diverged: Cell::default(),
            resumptions: Cell::default(),
            source_end: Cell::default(),
            copied_records: Cell::default(),
            freshness: Freshness::default(),
            has_failed: Cell::default(),
        }
    }

    /// The position, from when it was found until the two sides diverge.
    fn known_position(&self) -> Option<Position> {
        let position = self.position.borrow().clone();
        position.filter(|_| !self.has_diverged.get())
    }

    /// Source offsets that remain. `None` unless the position is known.
    pub(crate) fn lag(&self) -> Option<u64> {
        let next = self.known_position()?.next;
        (!self.has_failed.get()).then(|| self.source_end.get().saturating_sub(next.source))
    }

    /// Whether the copy was finished after this run began.
    pub(crate) async fn was_finished(&self) -> Result<bool> {
        let next = self
            .position
            .borrow()
            .as_ref()
            .map(|it| it.next_checkpoint_offset);
        let (log, options) = (self.log(), &self.context.options);
        let is_news = match next {
            Some(next) => log.has(next).await?,
            // It has failed before it found its position. Partition 0 has joined the round by then.
            None => self.source.index == 0 && !options.dry_run && !options.resume,
        };
        let is_finish = |last: Checkpoint| {
            last.is_final && last.round >= self.round && last.target_topic == self.target.topic_id
        };
        Ok(is_news && log.last().await?.0.is_some_and(is_finish))
    }

    /// Reads the target's limit for batches again. Returns whether it has changed.
    pub(crate) async fn update_limit(&self) -> Result<bool> {
        let limit = batch_limit(self.context.target, &self.target.topic).await?;
        Ok(self.max_message_bytes.replace(limit) != limit)
    }

    /// Copies up to the source's current end or, when following, until an error.
    pub(crate) async fn run(&self) -> Result<()> {
        let Context { retry, options, .. } = &*self.context;
        let resume = async || self.resume().await.map_err(Error::or_look_again);
        let (mut position, source) = retry.run(resume).await?;
        if source.stable_end < source.end && !options.follow {
            self.context.note(format!(
                "{}: an open transaction holds back the records from offset {} on; run the \
                 command again when it has ended, and after --finish with --resume",
                self.source, source.stable_end
            ));
        }
        // Only offsets that never held a record are trimmed: the target may have the last copies.
        let is_blank = async || Ok(self.context.target.rest(&self.target, 0).await?.is_empty());
        let trims = position.keeps_offsets
            && position.next.target < source.start
            && !options.dry_run
            && retry.run(is_blank).await?;
        let mut idle = Backoff::default();
        let mut trim_at = Instant::now();
        while !options.dry_run
            && (options.follow || position.next.source < source.stable_end || position.must_skip())
        {
            if Instant::now() >= trim_at {
                self.trim_checkpoints(&position).await;
                trim_at = Instant::now() + TRIM_INTERVAL;
            }
            let before = position.next;
            // After a failed attempt, only the target knows what was stored.
            let mut known = Some(position);
            let attempt = async || {
                let position = match known.take() {
                    Some(position) => position,
                    None => resume().await?.0,
                };
                self.copy_next(position).await.map_err(Error::or_look_again)
            };
            position = retry.run(attempt).await?;
            if trims && before.target < source.start {
                self.trim_target(source.start.min(position.next.target))
                    .await;
            }
            if position.next == before {
                idle.pause().await;
            } else {
                idle = Backoff::default();
            }
        }
        // Only notes depend on these.
        if !options.dry_run {
            drop(self.store_passed(&mut position).await);
        }
        drop(self.note_expired_copies(&position).await);
        Ok(())
    }

    /// Returns the source's bounds, unless it was truncated below `offset`.
    async fn check_source_reaches(&self, offset: u64) -> Result<Bounds> {
        let bounds = self.context.source.bounds(&self.source).await?;
        if offset > bounds.end {
            return Err(self.conflict(&format!(
                "the source has lost records: it ends at offset {}, and the copy is at {offset}",
                bounds.end
            )));
        }
        Ok(bounds)
    }

    /// Checks that the target still has the copies before `offset`. If it has lost some, the next
    /// attempt finds out where it ends.
    async fn check_target_reaches(&self, offset: u64) -> Result<()> {
        let target = self.context.target;
        // One request tells of a target that ends right there.
        if !target.has(&self.target, offset).await?
            || target.bounds(&self.target).await?.end >= offset
        {
            return Ok(());
        }
        let problem = format!("{} has lost copies in the target", self.target);
        self.context.note(problem.clone());
        Err(Error::transient(problem))
    }

    /// Copies what one fetch returns.
    async fn copy_next(&self, mut position: Position) -> Result<Position> {
        let (asked_at, next) = (Instant::now(), position.next);
        let (source, limit) = (self.context.source, self.max_message_bytes.get());
        let mut fetched = match source
            .fetch_some(&self.source, next.source, FETCH_BYTES)
            .await
        {
            Err(error) if error.kind == ErrorKind::OffsetOutOfRange => {
                self.skip_deleted(&mut position, error).await?;
                self.publish(&position, asked_at);
                return Ok(position);
            }
            fetched => fetched?,
        };
        self.source_end.set(fetched.end);
        self.check_source_is_same(&mut position, &fetched).await?;
        if let Some(origin) = &position.origin {
            fetched.batches.retain(|batch| !origin.has_copied(batch));
        }
        let keeps = position.keeps_offsets;
        let repacked = spawn_blocking(move || repack(fetched, next, limit, keeps)).await;
        let (batches, next_source) =
            repacked.map_err(|error| Error::permanent(error.to_string()))??;
        if !batches.is_empty() {
            self.check_unchanged(&position).await?;
        } else if position.reached_at.elapsed() >= self.context.options.interval {
            self.check_target_reaches(next.target).await?;
            position.reached_at = Instant::now();
        }
        if next_source == next.source && batches.is_empty() {
            self.store_passed(&mut position).await?;
        }
        let mut checked_at = Instant::now();
        for batch in batches {
            // Kafka forgets a producer of old records within minutes, and then takes any sequence.
            if checked_at.elapsed() >= self.context.options.interval {
                self.check_unchanged(&position).await?;
                checked_at = Instant::now();
            }
            self.append(&mut position, &batch).await?;
            if keeps {
                self.copied_records
                    .update(|copied| copied + u64::from(batch.records));
            }
            self.publish(&position, asked_at);
        }
        position.next.source = next_source;
        self.publish(&position, asked_at);
        Ok(position)
    }

    /// While the source was silent, the copy may have been finished, or clients switched over.
    async fn check_unchanged(&self, position: &Position) -> Result<()> {
        let target = self.context.target;
        let (is_finished, end) = futures::try_join!(
            target.has(&self.checkpoints, position.next_checkpoint_offset),
            // A fetch does not show an open transaction.
            target.end(&self.target),
        )?;
        match is_finished || end != position.next.target {
            true => Err(self.log().changed()),
            false => Ok(()),
        }
    }

    async fn append(&self, position: &mut Position, batch: &Batch) -> Result<()> {
        let mut checkpoint = match position.checkpoint.clone() {
            Some(last) if last.map.agrees_with(&batch.map, batch.end.target) => last,
            _ => self.write_checkpoint(position, &batch.map, false).await?,
        };
        match self.send(&checkpoint, batch).await {
            // The producer id has expired, so no batch with it can be stored any more.
            Err(error) if error.kind == ErrorKind::UnknownProducer => {
                if self.context.target.bounds(&self.target).await?.end != position.next.target {
                    return Err(self.log().changed());
                }
                checkpoint = self.write_checkpoint(position, &batch.map, true).await?;
                self.send(&checkpoint, batch).await?;
            }
            sent => sent?,
        }
        // The broker may have acknowledged an earlier attempt's batch in place of this one.
        if std::mem::take(&mut position.is_contested) {
            self.verify(&checkpoint, batch.end.target).await?;
        }
        if batch.records == 0 {
            (position.skipped).add_gap(position.next.target..batch.end.target);
        }
        position.next = batch.end;
        Ok(())
    }

    /// Stores `map` with the producer of the position's checkpoint, unless that `has_expired`.
    async fn write_checkpoint(
        &self,
        position: &mut Position,
        map: &OffsetMap,
        has_expired: bool,
    ) -> Result<Rc<Checkpoint>> {
        let last = position.checkpoint.as_ref();
        let (producer, producer_start) = match last.filter(|_| !has_expired) {
            Some(last) => (last.producer, last.producer_start),
            None => (
                self.context.target.new_producer().await?,
                map.first().target,
            ),
        };
        (position.skipped.passed).take_if(|it| it.source <= map.first().source);
        let checkpoint = Rc::new(Checkpoint {
            keeps_offsets: position.keeps_offsets,
            is_final: false,
            round: last.map_or(self.round, |last| last.round),
            offset: position.next_checkpoint_offset,
            source_topic: self.source.topic_id,
            target_topic: self.target.topic_id,
            producer,
            producer_start,
            map: map.clone(),
            skipped: position.skipped.clone(),
        });
        self.log().append(&checkpoint).await?;
        position.checkpoint = Some(Rc::clone(&checkpoint));
        position.next_checkpoint_offset += 1;
        Ok(checkpoint)
    }

    async fn send(&self, checkpoint: &Checkpoint, batch: &Batch) -> Result<()> {
        let first = batch.map.first();
        let mut bytes = batch.bytes.to_vec();
        set_producer(&mut bytes, Some(checkpoint.stamp(first.target)))?;
        match self.context.target.append(&self.target, bytes.into()).await {
            Ok(offset) if offset == first.target => Ok(()),
            Ok(_) => Err(foreign_records()),
            Err(error) if matches!(error.kind, ErrorKind::Permanent | ErrorKind::TooLarge) => {
                let (first, last) = (checkpoint.skipped.owed_from(first), batch.end.source - 1);
                let problem = format!("the target refuses offsets {first} to {last}: {error}");
                Err(Error::new(error.kind, problem).remedy(
                    "change the topic config, broker setting or right that refuses them in the \
                     target, then run the command again",
                ))
            }
            Err(error) => Err(error),
        }
    }

    /// Makes a position visible. `asked_at` is when the source's end was requested.
    fn publish(&self, position: &Position, asked_at: Instant) {
        if let Some(before) = self.position.replace(Some(position.clone()))
            && !position.keeps_offsets
        {
            let added = position.next.target.saturating_sub(before.next.target);
            self.copied_records.update(|copied| copied + added);
        }
        if !self.has_diverged.get() {
            (self.freshness).note(position.next.source, self.source_end.get(), asked_at);
        }
    }

    /// Lets the target begin where the source does, so that the offsets before are no lag.
    async fn trim_target(&self, start: u64) {
        let trim = async || self.context.target.trim(&self.target, start).await;
        if let Err(error) = self.context.retry.run(trim).await {
            let note = format!(
                "{} counts the offsets before {start} as records: {error}",
                self.target
            );
            self.context.note(note);
        }
    }

    async fn trim_checkpoints(&self, position: &Position) {
        let Some(last) = &position.checkpoint else {
            return;
        };
        let trim = async || {
            let start = self.context.target.bounds(&self.target).await?.start;
            self.log().trim(last, start).await
        };
        if let Err(error) = self.context.retry.run(trim).await {
            let note = format!("old checkpoints stay in {}: {error}", self.checkpoints);
            self.context.note(note);
        }
    }

    fn log(&self) -> CheckpointLog<'_> {
        CheckpointLog {
            cluster: self.context.target,
            partition: &self.checkpoints,
        }
    }

    /// Gives up the position, and returns the error that ends this copy.
    fn conflict(&self, problem: &str) -> Error {
        self.has_diverged.set(true);
        conflict(&self.target.topic, problem)
    }
}
