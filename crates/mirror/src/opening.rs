//! The checkpoint with which a partition begins to follow: at the first copy, in a failback, or
//! after a promotion that is taken back.

use std::ops::Range;

use crate::checkpoint::{Checkpoint, History, Mark, Producer, Tail};
use crate::checkpoint_log::CheckpointLog;
use crate::context::{Context, now_ms};
use crate::divergence::{Copies, Fate};
use crate::link::{Step, not_promoted};
use crate::log::Log;
use crate::offset_map::{Anchor, OffsetMap};
use crate::topic::{Route, conflict, foreign_records, open_transaction};
use crate::{Bounds, Error, Offsets, Result};

/// One partition in both clusters.
pub(crate) struct Pair<'a> {
    pub(crate) source: Log<'a>,
    pub(crate) target: Log<'a>,
    pub(crate) checkpoints: CheckpointLog<'a>,
    /// The source's checkpoints, if it is a copy of the target.
    pub(crate) reverse: Option<CheckpointLog<'a>>,
}

pub(crate) struct Opening {
    pub(crate) index: u32,
    /// Its producer is [`Producer::NONE`] if it needs a new one.
    pub(crate) checkpoint: Checkpoint,
    /// Whether an earlier attempt has stored it.
    is_stored: bool,
    /// What the user is told.
    pub(crate) notes: Vec<String>,
}

/// Where the copy of a partition starts in the source, and with what history.
struct Start {
    tail: Tail,
    history: History,
    /// Whether the records that both sides have are at the same offsets. `None` if there are none.
    has_same_offsets: Option<bool>,
}

impl<'a> Pair<'a> {
    pub(crate) fn new(context: &Context<'a>, route: &Route, index: u32) -> Self {
        let reverse = route.reverse.as_ref().map(|(_, checkpoints)| {
            CheckpointLog::new(context.source, checkpoints, &route.source, index)
        });
        Self {
            source: Log::new(context.source, &route.source, index),
            target: Log::new(context.target, &route.target, index),
            checkpoints: CheckpointLog::new(
                context.target,
                &route.checkpoints,
                &route.target,
                index,
            ),
            reverse,
        }
    }

    pub(crate) fn conflict(&self, problem: impl Into<String>) -> Error {
        conflict(&self.target.partition.topic, problem)
    }

    /// Checks that the partition can take the route's step. It changes nothing.
    pub(crate) async fn opening(&self, context: &Context<'_>, route: &Route) -> Result<Opening> {
        let (last, offset) = self.checkpoints.last_with_marks().await?;
        let bounds = self.target.bounds().await?;
        // Its marker would take an offset among the copies.
        if bounds.stable_end < bounds.end {
            return Err(open_transaction(&self.target.partition));
        }
        let mut notes = Vec::new();
        let resumed = (last.as_ref())
            .filter(|last| route.step == Step::Resume && last.link.epoch == route.link.epoch);
        let start = match resumed {
            Some(last) => self.start_again(last).await?,
            None => {
                self.start_epoch(route, last.as_ref(), bounds, &mut notes)
                    .await?
            }
        };
        let keeps_offsets = self
            .keeps_offsets(context, route, &start, bounds.end, &mut notes)
            .await?;
        let mut first = Anchor::same(bounds.end);
        if !keeps_offsets {
            first.source = start.tail.source_end;
        }
        let mut checkpoint = Checkpoint {
            link: route.link.clone(),
            offset,
            keeps_offsets,
            is_legacy: resumed.is_some_and(|last| last.is_legacy),
            producer: Producer::NONE,
            producer_start: bounds.end,
            map: OffsetMap::new(first),
            tail: start.tail,
            history: start.history,
        };
        let mut is_stored = false;
        // A batch of an earlier attempt may be on its way, and must fit the new checkpoint.
        if let Some(last) = last.filter(|last| last.link.epoch == route.link.epoch)
            && last.map.first() == first
        {
            checkpoint.producer = last.producer;
            checkpoint.producer_start = last.producer_start;
            is_stored = last.link == checkpoint.link
                && last.tail == checkpoint.tail
                && last.keeps_offsets == keeps_offsets
                && last.offset + 1 == offset;
            if is_stored {
                checkpoint = last;
            }
        }
        Ok(Opening {
            index: self.target.partition.index,
            checkpoint,
            is_stored,
            notes,
        })
    }

    /// Stores an opening, and returns its checkpoint.
    pub(crate) async fn store(
        &self,
        context: &Context<'_>,
        opening: Opening,
    ) -> Result<Checkpoint> {
        // A later run would not repeat them, also if this append only seems to fail.
        for note in opening.notes {
            context.note(note);
        }
        let mut checkpoint = opening.checkpoint;
        if !opening.is_stored {
            if checkpoint.producer == Producer::NONE {
                checkpoint.producer = context.target.new_producer().await?;
            }
            self.checkpoints.append(&checkpoint).await?;
        }
        Ok(checkpoint)
    }

    /// The start after the `last` checkpoint, whose promotion is taken back.
    async fn start_again(&self, last: &Checkpoint) -> Result<Start> {
        let copies = Copies::find(&self.target, last).await?;
        let has_deleted_own =
            last.link.is_promoted() && copies.bounds.start > last.history.own_from.max(copies.end);
        if copies.has_foreign || has_deleted_own {
            return Err(foreign_records());
        }
        self.check_tails(&copies).await?;
        let mut history = last.history.clone();
        history.own_from = 0;
        Ok(Start {
            tail: copies.tail,
            history,
            has_same_offsets: Some(last.keeps_offsets),
        })
    }

    /// Checks that neither side has replaced its last record, and that the target has lost none.
    pub(crate) async fn check_tails(&self, copies: &Copies) -> Result<()> {
        if copies.fate_in(&self.target).await? != Fate::Intact {
            return Err(self.conflict("the target has lost records that were copied"));
        }
        match Fate::of(copies.tail.source, &self.source).await? {
            Fate::Intact | Fate::Lost => Ok(()),
            Fate::Cut => Err(self.conflict("the source has lost records: it ends before its copy")),
            Fate::Replaced(offset) => Err(self.conflict(format!(
                "the source's record at offset {offset} differs from its copy"
            ))),
        }
    }

    /// The start of a new epoch. `last` is the target's checkpoint from before.
    async fn start_epoch(
        &self,
        route: &Route,
        last: Option<&Checkpoint>,
        bounds: Bounds,
        notes: &mut Vec<String>,
    ) -> Result<Start> {
        let newest = self.target.last_in(bounds.start..bounds.end).await?;
        if newest.is_some() && route.reverse.is_none() {
            return Err(self.conflict("the target topic already holds other records"));
        }
        if last.is_some_and(|last| bounds.end < last.start()) {
            return Err(self.conflict("the target has lost records that were copied"));
        }
        let mut shared_end = 0;
        let mut start = match self.reverse_checkpoint(route, bounds).await? {
            Some(reverse) => {
                let copies = self.check_reverse(&reverse, bounds).await?;
                shared_end = copies.tail.source_end;
                self.note_stranded_in_source(&reverse, notes).await?;
                Start::of_failback(&reverse, &copies, bounds.end)
            }
            None => self.start_at_oldest(route, bounds.end, notes).await?,
        };
        start.tail.target = newest.map(|found| Mark::of(&found.last));
        let unshared = last.map_or(&[][..], |last| &last.history.unshared);
        let retained = unshared.iter().filter(|range| range.end > bounds.start);
        start.history.unshared = retained.cloned().collect();
        if let Some(stranded) = self.target.span(shared_end..bounds.end).await? {
            notes.push(format!(
                "{}: the source never got the target's offsets {} to {}. They stay, and a group \
                 that has not read them continues there, so it reads the later records again",
                self.target.partition,
                stranded.start,
                stranded.end - 1
            ));
            start.history.add_unshared(stranded);
        }
        Ok(start)
    }

    /// The start for a partition of which the target has no records.
    async fn start_at_oldest(
        &self,
        route: &Route,
        target_end: u64,
        notes: &mut Vec<String>,
    ) -> Result<Start> {
        let oldest = self.source.bounds().await?.start;
        let mut history = History {
            complete_ms: now_ms(),
            ..History::default()
        };
        history.skipped.passed = Some(Anchor {
            source: oldest,
            target: target_end,
        });
        // A partition that was added after the first copy has no record from before it.
        if route.step != Step::Begin && oldest > 0 {
            notes.push(self.deleted_note(&(0..oldest)));
            history.skipped.add_deleted(0..oldest);
        }
        Ok(Start {
            tail: Tail {
                source_end: oldest,
                ..Tail::default()
            },
            history,
            has_same_offsets: None,
        })
    }

    pub(crate) fn deleted_note(&self, offsets: &Range<u64>) -> String {
        format!(
            "{}: the source deleted offsets {} to {} before they were copied",
            self.source.partition,
            offsets.start,
            offsets.end - 1
        )
    }

    /// The checkpoint with which the source was promoted. `None` if the two partitions have nothing
    /// in common: the source got its one later, or the target's was never used.
    async fn reverse_checkpoint(
        &self,
        route: &Route,
        bounds: Bounds,
    ) -> Result<Option<Checkpoint>> {
        let (Some(log), Some((link, _))) = (&self.reverse, &route.reverse) else {
            return Ok(None);
        };
        let Some(last) = log.last_with_marks().await?.0 else {
            return Ok(None);
        };
        if !last.link.is_promoted() {
            return Err(not_promoted());
        }
        if bounds.end == 0 {
            return Ok(None);
        }
        if last.link.epoch != link.epoch {
            let partition = &self.source.partition;
            let problem = format!("{partition} in the source has missed a change of direction");
            return Err(self.conflict(problem));
        }
        Ok(Some(last))
    }

    /// Checks that both sides still have what the `reverse` copy has left them, and finds its end.
    async fn check_reverse(&self, reverse: &Checkpoint, bounds: Bounds) -> Result<Copies> {
        let copies = Copies::find(&self.source, reverse).await?;
        if copies.fate_in(&self.source).await?.reuses_offsets() {
            return Err(lost_copies("the source", copies.end));
        }
        let fate = Fate::of(copies.tail.source, &self.target).await?;
        if fate != Fate::Intact || bounds.end < copies.tail.source_end {
            return Err(self.conflict("the target has lost records that the source has from it"));
        }
        Ok(copies)
    }

    async fn note_stranded_in_source(
        &self,
        reverse: &Checkpoint,
        notes: &mut Vec<String>,
    ) -> Result<()> {
        for range in &reverse.history.unshared {
            if let Some(stranded) = self.source.span(range.clone()).await? {
                notes.push(format!(
                    "{}: the source's offsets {} to {} were not replicated before an earlier \
                     failover or loss, and are not copied",
                    self.source.partition,
                    stranded.start,
                    stranded.end - 1
                ));
            }
        }
        Ok(())
    }

    /// Whether the copy keeps offsets from `start` on. It fails if the copy should and cannot.
    async fn keeps_offsets(
        &self,
        context: &Context<'_>,
        route: &Route,
        start: &Start,
        target_end: u64,
        notes: &mut Vec<String>,
    ) -> Result<bool> {
        let wish = context.options.offsets;
        if start.has_same_offsets == Some(false) && wish == Offsets::Keep {
            return Err(self.renumbered());
        }
        let should = start.has_same_offsets.unwrap_or(route.keeps_offsets);
        if !should || !context.target.is_native() {
            return Ok(false);
        }
        let rest = self.source.rest(start.history.echo, start.tail.source_end);
        let next = rest.await?.start;
        if next >= target_end {
            return Ok(true);
        }
        let problem = format!(
            "{}: the records cannot keep their offsets, because the source continues at {next} and \
             the target has used the offsets up to {target_end}",
            self.target.partition
        );
        // A partition that only the target has gets no records for now.
        if wish == Offsets::Renumber || !self.source.exists {
            notes.push(problem);
            return Ok(false);
        }
        Err(Error::permanent(problem).remedy(format!(
            "if no program stores offsets outside the cluster, add --renumber. Otherwise start \
             over: delete \"{}\" in the target, which loses the records that only it has",
            self.target.partition.topic
        )))
    }

    /// The error for `--keep-offsets` on a copy that has not kept them.
    pub(crate) fn renumbered(&self) -> Error {
        self.conflict("the copy has renumbered offsets, so --keep-offsets comes too late")
    }
}

impl Start {
    /// The source's own records follow its `copies` of the `reverse` link.
    fn of_failback(reverse: &Checkpoint, copies: &Copies, target_end: u64) -> Self {
        let mut history = History {
            echo: Some(reverse.producer.id),
            complete_ms: reverse.history.complete_ms,
            ..History::default()
        };
        history.skipped.passed = Some(Anchor {
            source: reverse.history.own_from,
            target: target_end,
        });
        Self {
            tail: Tail {
                source_end: copies.end,
                source: copies.tail.target,
                target: None,
            },
            history,
            has_same_offsets: Some(reverse.keeps_offsets),
        }
    }
}

impl History {
    /// Adds target offsets whose records the source lacks. Returns whether any of them is new.
    pub(crate) fn add_unshared(&mut self, offsets: Range<u64>) -> bool {
        let covers = |known: &Range<u64>| known.start <= offsets.start && offsets.end <= known.end;
        let is_new = !self.unshared.iter().any(covers);
        if is_new {
            self.unshared.push(offsets);
        }
        is_new
    }
}

/// The error for a `holder` of a promoted copy that has lost copies before the offset `end`.
pub(crate) fn lost_copies(holder: &str, end: u64) -> Error {
    let problem = format!(
        "{holder} has lost copies before offset {end}, so it is unknown where its own records begin"
    );
    Error::permanent(problem)
        .remedy("this topic cannot fail back: copy all of it under another name, with --prefix")
}
