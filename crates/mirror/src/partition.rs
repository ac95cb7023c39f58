//! Copies the records of one partition.

mod freshness;
mod groups;
mod position;
mod tombstones;

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_proto::batch::{BatchHeader, set_producer};
use highwater_proto::task::spawn_blocking;
use tokio::sync::Mutex;

use self::freshness::Freshness;
pub(crate) use self::groups::GroupOffset;
use self::position::Position;
use crate::checkpoint::Checkpoint;
use crate::configs::batch_limit;
use crate::context::{Context, now_ms};
use crate::log::is_of;
use crate::offset_map::{Anchor, OffsetMap};
use crate::opening::Pair;
use crate::repack::{Batch, Numbering, Piece, repack};
use crate::retry::Backoff;
use crate::topic::{Route, foreign_records};
use crate::{Bounds, Error, ErrorKind, Fetched, Partition, Result};

const FETCH_BYTES: u32 = 4 << 20;
/// Time between two deletions of obsolete checkpoints.
const TRIM_INTERVAL: Duration = Duration::from_secs(600);
/// A fetch with so many offsets without records may have passed a loss. A smaller loss comes with a
/// new leader epoch.
const SUSPICIOUS_GAP: u64 = 1 << 10;
/// If the source's end has risen by so much at once, it may have had a loss too.
const SUSPICIOUS_GROWTH: u64 = 1 << 24;

/// The copy of one partition. [`run`](Self::run) changes it, while others read how far it is.
pub(crate) struct PartitionCopy<'a> {
    context: Rc<Context<'a>>,
    route: Rc<Route>,
    pair: Pair<'a>,
    max_message_bytes: Cell<usize>,
    /// The source's `delete.retention.ms`, if it is compacted.
    pub(crate) tombstone_retention_ms: Cell<Option<u64>>,
    /// The copies of records and of group offsets take turns with it, since both write checkpoints.
    /// The lock is fair, so a busy partition does not keep its groups waiting.
    /// It is empty after a failure: then only the target knows what was stored.
    position: Mutex<Option<Position>>,
    /// The target's end when the position was last published.
    published_end: Cell<Option<u64>>,
    lag: Cell<Option<u64>>,
    pub(crate) copied_records: Cell<u64>,
    pub(crate) freshness: Freshness,
    /// Whether it has ended with an error that leaves its lag unknown.
    pub(crate) has_failed: Cell<bool>,
}

impl<'a> PartitionCopy<'a> {
    pub(crate) fn new(context: Rc<Context<'a>>, route: Rc<Route>, index: u32) -> Self {
        Self {
            pair: Pair::new(&context, &route, index),
            max_message_bytes: route.max_message_bytes.into(),
            context,
            route,
            tombstone_retention_ms: Cell::default(),
            position: Mutex::default(),
            published_end: Cell::default(),
            lag: Cell::default(),
            copied_records: Cell::default(),
            freshness: Freshness::default(),
            has_failed: Cell::default(),
        }
    }

    pub(crate) fn source(&self) -> &Partition {
        &self.pair.source.partition
    }

    pub(crate) fn target(&self) -> &Partition {
        &self.pair.target.partition
    }

    pub(crate) fn route(&self) -> &Rc<Route> {
        &self.route
    }

    /// Source offsets that remain. `None` unless the position is known.
    pub(crate) fn lag(&self) -> Option<u64> {
        self.lag.get().filter(|_| !self.has_failed.get())
    }

    /// Reads the target's limit for batches again. Returns whether it has changed.
    pub(crate) async fn update_limit(&self) -> Result<bool> {
        let limit = batch_limit(self.context.target, &self.target().topic).await?;
        Ok(self.max_message_bytes.replace(limit) != limit)
    }

    /// Runs `action` on the position, which is found first if it is not known.
    async fn with_position<T>(
        &self,
        action: impl AsyncFnOnce(&mut Position) -> Result<T>,
    ) -> Result<T> {
        let mut slot = self.position.lock().await;
        let mut position = match slot.take() {
            Some(position) => position,
            None => self.find_position().await?,
        };
        let outcome = action(&mut position).await?;
        *slot = Some(position);
        Ok(outcome)
    }

    /// Replaces the stored link with the route's, once the records have confirmed the source.
    pub(crate) async fn update_link(&self) -> Result<()> {
        let update = async |position: &mut Position| {
            position.link = self.route.link.clone();
            self.store(position).await
        };
        self.with_position(update).await
    }

    /// Copies up to the source's current end or, when following, until an error.
    pub(crate) async fn run(&self) -> Result<()> {
        let Context { retry, options, .. } = &*self.context;
        let started_ms = now_ms();
        let begin = async || self.with_position(async |it| self.begin(it).await).await;
        let (source, trims) = retry.run(begin).await?;
        let mut idle = Backoff::default();
        let mut trim_at = Instant::now();
        let mut is_done = options.dry_run;
        while !is_done {
            let step = async |position: &mut Position| {
                let before = position.next;
                self.copy_next(position).await?;
                Ok((before, position.next))
            };
            let (before, next) = retry.run(async || self.with_position(&step).await).await?;
            if trims && before.target < source.start && before.target < next.target {
                self.trim_target(source.start.min(next.target)).await;
            }
            if Instant::now() >= trim_at {
                self.trim_checkpoints().await;
                trim_at = Instant::now() + TRIM_INTERVAL;
            }
            is_done = !options.follow && next.source >= source.stable_end;
            if next != before {
                idle = Backoff::default();
            } else if !is_done {
                idle.pause().await;
            }
        }
        let end = async |position: &mut Position| {
            if !options.dry_run {
                let complete_ms = started_ms.max(position.history.complete_ms);
                self.check_tombstones(position, complete_ms).await?;
                self.store_passed(position).await?;
            }
            self.note_expired_copies(position).await
        };
        retry.run(async || self.with_position(&end).await).await
    }

    /// The source's bounds, and whether the target is to be trimmed to the source's start.
    async fn begin(&self, position: &Position) -> Result<(Bounds, bool)> {
        let source = self.pair.source.bounds().await?;
        // Only offsets that never held a record are trimmed: the target may have the last copies.
        let trims = position.checkpoint.keeps_offsets
            && position.next.target < source.start
            && self.pair.target.rest(None, 0).await?.is_empty();
        if source.stable_end < source.end && !self.context.options.follow {
            self.context.note(format!(
                "{}: an open transaction holds back the records from offset {} on; run the \
                 command again when it has ended",
                self.source(),
                source.stable_end
            ));
        }
        Ok((source, trims))
    }

    /// Copies what one fetch returns.
    async fn copy_next(&self, position: &mut Position) -> Result<()> {
        let asked_at = Instant::now();
        let asked_ms = now_ms();
        let next = position.next;
        let mut fetched = match self.pair.source.fetch(next.source, FETCH_BYTES).await {
            Err(error) if error.kind == ErrorKind::OffsetOutOfRange => {
                self.skip_deleted(position, error).await?;
                self.publish(position, asked_at);
                return Ok(());
            }
            fetched => fetched?,
        };
        self.check_fetched(position, &fetched).await?;
        let stable_end = fetched.stable_end;
        let echo = position.history.echo;
        let is_echo = |batch: &[u8]| BatchHeader::parse(batch).is_ok_and(|it| is_of(echo, &it));
        fetched.batches.retain(|batch| !is_echo(batch));
        let limit = self.max_message_bytes.get();
        let numbering = position.numbering();
        let repacked = spawn_blocking(move || repack(fetched, next, limit, numbering)).await;
        let (pieces, next_source) =
            repacked.map_err(|error| Error::permanent(error.to_string()))??;
        let is_idle = pieces.is_empty() && next_source == next.source;
        let mut checked_at = None;
        for piece in pieces {
            // Kafka forgets a producer of old records within minutes, and then takes any sequence.
            let interval = self.context.options.interval;
            if checked_at.is_none_or(|at: Instant| at.elapsed() >= interval) {
                self.check_unchanged(position).await?;
                checked_at = Some(Instant::now());
            }
            match piece {
                Piece::Batch(batch) => self.append(position, &batch).await?,
                Piece::Skip(end) if self.skip(position, end).await? => {}
                Piece::Skip(_) => return Ok(()),
            }
            self.publish(position, asked_at);
        }
        position.next.source = next_source;
        if is_idle {
            self.check_idle(position).await?;
        }
        if next_source >= stable_end {
            self.check_tombstones(position, asked_ms).await?;
        }
        self.publish(position, asked_at);
        Ok(())
    }

    /// Checks that what was `fetched` follows on the copies. With a new leader or after an outage,
    /// the source may have lost records.
    async fn check_fetched(&self, position: &mut Position, fetched: &Fetched) -> Result<()> {
        self.context.source_has_answered();
        let growth = fetched.end.saturating_sub(position.source_end);
        position.source_end = fetched.end;
        if fetched.next_offset <= position.next.source {
            return Ok(());
        }
        let mut is_in_doubt = position.verified_at < self.context.returned_at.get();
        let mut gap = fetched.next_offset - position.next.source;
        for batch in &fetched.batches {
            let header = BatchHeader::parse(batch)?;
            let epoch = header.leader_epoch;
            is_in_doubt |= position.leader_epoch.replace(epoch) != Some(epoch);
            gap = gap.saturating_sub(header.record_count.into());
            position.has_passed_gap |= header.record_count < header.offset_count;
        }
        position.has_passed_gap |= gap > 0;
        if is_in_doubt {
            self.verify(position).await
        } else if gap >= SUSPICIOUS_GAP || growth >= SUSPICIOUS_GROWTH {
            self.learn_losses(position).await
        } else {
            Ok(())
        }
    }

    /// While the source has nothing new, notices that the target has lost copies.
    async fn check_idle(&self, position: &mut Position) -> Result<()> {
        if position.idle_checked_at.elapsed() >= self.context.options.interval {
            self.check_unchanged(position).await?;
            position.idle_checked_at = Instant::now();
        }
        self.store_passed(position).await
    }

    /// Continues at the source's start, after it has refused the position as out of range.
    async fn skip_deleted(&self, position: &mut Position, refusal: Error) -> Result<()> {
        let start = self.pair.source.bounds().await?.start;
        if position.next.source >= start {
            // The next attempt finds out whether the source has lost records.
            return Err(Error::transient(refusal.message));
        }
        self.learn_losses(position).await?;
        let owed = position.history.skipped.owed_from(position.next);
        let deleted = position.losses.next_used(owed)..start;
        if !deleted.is_empty() {
            self.context.note(self.pair.deleted_note(&deleted));
        }
        position.history.skipped.add_deleted(deleted);
        position.next.source = start;
        position.has_passed_gap = true;
        self.store_passed(position).await
    }

    /// Stores that the copy has passed offsets without records, so that their deletion in the
    /// source is not taken for a loss.
    async fn store_passed(&self, position: &mut Position) -> Result<()> {
        let next = position.next;
        let mapped = Anchor {
            source: position.checkpoint.map.to_source(next.target),
            ..next
        };
        let skipped = &mut position.history.skipped;
        if skipped.owed_from(mapped) < next.source {
            skipped.passed = Some(next);
        }
        if *skipped != position.checkpoint.history.skipped {
            self.store(position).await?;
        }
        Ok(())
    }

    async fn append(&self, position: &mut Position, batch: &Batch) -> Result<()> {
        let is_described = (position.checkpoint.map).agrees_with(&batch.map, batch.end.target);
        if position.needs_producer || !is_described {
            self.write_checkpoint(position, batch.map.clone()).await?;
        }
        match self.send(&position.checkpoint, batch).await {
            // The producer id has expired, so no batch with it can be stored any more.
            Err(error) if error.kind == ErrorKind::UnknownProducer => {
                self.check_unchanged(position).await?;
                position.needs_producer = true;
                self.write_checkpoint(position, batch.map.clone()).await?;
                self.send(&position.checkpoint, batch).await?;
            }
            sent => sent?,
        }
        match batch.tail {
            Some(tail) => position.tail = tail,
            None => (position.history.skipped).add_gap(position.next.target..batch.end.target),
        }
        position.advance(batch.end);
        if position.checkpoint.keeps_offsets {
            let records = u64::from(batch.records);
            self.copied_records.update(|copied| copied + records);
        }
        // The broker may have acknowledged an earlier attempt's batch in place of this one.
        if std::mem::take(&mut position.is_contested) {
            self.verify(position).await?;
        }
        Ok(())
    }

    /// Has the target continue at `end`, as the source did after a loss. Returns false if the
    /// target is too old for that: the next attempt then fills the gap with empty batches.
    async fn skip(&self, position: &mut Position, end: u64) -> Result<bool> {
        let offsets = position.next.target..end;
        let target = self.context.target;
        position.can_skip = target.skip(self.target(), offsets.clone()).await?;
        if position.can_skip {
            position.history.skipped.add_gap(offsets);
            position.advance(Anchor::same(end));
            // Skipped offsets take no sequence numbers.
            position.needs_producer = true;
        }
        Ok(position.can_skip)
    }

    /// Stores what the position has learned since its checkpoint.
    async fn store(&self, position: &mut Position) -> Result<()> {
        if self.context.options.dry_run {
            return Ok(());
        }
        self.check_unchanged(position).await?;
        let map = position.checkpoint.map.starting_at(position.next.target);
        self.write_checkpoint(position, map).await
    }

    /// Stores the position with a `map` that begins at its target offset.
    async fn write_checkpoint(&self, position: &mut Position, map: OffsetMap) -> Result<()> {
        let skipped = &mut position.history.skipped;
        skipped.passed.take_if(|it| it.source <= map.first().source);
        let mut checkpoint = Checkpoint {
            link: position.link.clone(),
            offset: position.next_checkpoint_offset,
            is_legacy: false,
            map,
            tail: position.tail,
            history: position.history.clone(),
            ..position.checkpoint
        };
        if std::mem::take(&mut position.needs_producer) {
            checkpoint.producer = self.context.target.new_producer().await?;
            checkpoint.producer_start = checkpoint.start();
        }
        self.pair.checkpoints.append(&checkpoint).await?;
        position.checkpoint = checkpoint;
        position.next_checkpoint_offset += 1;
        Ok(())
    }

    async fn send(&self, checkpoint: &Checkpoint, batch: &Batch) -> Result<()> {
        let first = batch.map.first();
        let mut bytes = batch.bytes.to_vec();
        set_producer(&mut bytes, Some(checkpoint.stamp(first.target)))?;
        match self
            .context
            .target
            .append(self.target(), bytes.into())
            .await
        {
            Ok(offset) if offset == first.target => Ok(()),
            Ok(_) => Err(foreign_records()),
            Err(error) if matches!(error.kind, ErrorKind::Permanent | ErrorKind::TooLarge) => {
                let from = checkpoint.history.skipped.owed_from(first);
                let to = batch.end.source - 1;
                let problem = format!("the target refuses offsets {from} to {to}: {error}");
                Err(Error::new(error.kind, problem).remedy(
                    "change the topic config, broker setting or ACL that refuses them in the \
                     target, then run the command again",
                ))
            }
            Err(error) => Err(error),
        }
    }

    /// Makes a position visible. `asked_at` is when the source's end was requested.
    fn publish(&self, position: &Position, asked_at: Instant) {
        let next = position.next;
        if let Some(before) = self.published_end.replace(Some(next.target))
            && !position.checkpoint.keeps_offsets
        {
            let added = next.target.saturating_sub(before);
            self.copied_records.update(|copied| copied + added);
        }
        let rest = next.source..position.source_end;
        self.lag.set(Some(position.losses.records_in(rest)));
        if !self.has_failed.get() {
            (self.freshness).note(next.source, position.source_end, asked_at);
        }
    }

    /// Tells the user if the target has deleted the copy of a record that the source still has.
    async fn note_expired_copies(&self, position: &Position) -> Result<()> {
        let start = self.pair.target.bounds().await?.start;
        if start == 0 || position.history.echo.is_some() {
            return Ok(());
        }
        let first = self.pair.source.rest(None, 0).await?.start;
        if first < position.next.source && self.translate(position, first).await? < start {
            self.context.note(format!(
                "{}: the target has deleted its offsets below {start}, and the source still has \
                 some of those records. Groups that have not read them miss them; to keep them, \
                 start over with more retention (-c)",
                self.target()
            ));
        }
        Ok(())
    }

    /// Lets the target begin where the source does, so that the offsets before are no lag.
    async fn trim_target(&self, start: u64) {
        let trim = async || self.context.target.trim(self.target(), start).await;
        if let Err(error) = self.context.retry.run(trim).await {
            let target = self.target();
            let note = format!("{target} counts the offsets before {start} as records: {error}");
            self.context.note(note);
        }
    }

    async fn trim_checkpoints(&self) {
        let log = &self.pair.checkpoints;
        let trim = async || match log.last().await?.0 {
            Some(last) => log.trim(&last).await,
            None => Ok(()),
        };
        if let Err(error) = self.context.retry.run(trim).await {
            let note = format!("old checkpoints stay in {}: {error}", log.log.partition);
            self.context.note(note);
        }
    }
}

impl Position {
    fn numbering(&self) -> Numbering {
        if !self.checkpoint.keeps_offsets {
            return Numbering::Dense;
        }
        Numbering::Kept {
            losses: self.can_skip.then(|| self.losses.clone()),
        }
    }
}
