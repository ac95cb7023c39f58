//! Copies into the topic that the source was once copied from.
//!
//! The source then has checkpoints too. Its final one says where its own records begin, and only
//! those are copied. The earlier ones translate the offsets of groups that have not come that far.

use highwater_proto::batch::BatchHeader;
use highwater_proto::boxed;

use crate::checkpoint::Checkpoint;
use crate::checkpoint_log::CheckpointLog;
use crate::context::Context;
use crate::likeness::Likeness;
use crate::offset_map::{Anchor, OffsetMap};
use crate::skipped::Skipped;
use crate::topic::conflict;
use crate::{Error, ErrorKind, Partition, Producer, Result, Topic};

pub(crate) const LOST_ORIGINALS: &str = "the target has lost records that the source has from it";

/// How often the direction of a topic's copy has changed. Partition 0 tells it: it begins each
/// round before the others, which join it as soon as they can.
#[derive(Clone, Copy, Default)]
pub(crate) struct Round {
    pub(crate) number: u32,
    /// Whether partition 0 has yet to begin it.
    pub(crate) is_new: bool,
}

impl Round {
    /// `origins` are the source's checkpoints, and `own` is the target's last one.
    ///
    /// # Errors
    /// The copy in the other direction may still run.
    #[boxed(?Send)]
    pub(crate) async fn find(
        context: &Context<'_>,
        origins: Option<&Topic>,
        [source, target]: [&Topic; 2],
        own: Option<&Checkpoint>,
    ) -> Result<Self> {
        let origins = origins.filter(|_| target.partitions > 0);
        let origins = origins.map(|it| it.partition(0));
        let sides = [&source.partition(0), &target.partition(0)];
        Ok(
            match Origin::find(context, origins.as_ref(), sides, own).await? {
                Some(origin) if origin.is_after(own)? => {
                    let expected = own.map_or(0, |own| own.round.saturating_add(1));
                    if origin.last.round > expected && !origin.is_successor {
                        let problem = "the target has lost the checkpoints of its last copy";
                        return Err(conflict(&target.name, problem));
                    }
                    Self {
                        number: origin.last.round.saturating_add(1),
                        is_new: true,
                    }
                }
                _ => Self {
                    number: own.map_or(0, |own| own.round),
                    is_new: false,
                },
            },
        )
    }
}

/// Where the own records of each side begin, as a partition joins a round.
#[derive(Clone, Copy)]
pub(crate) struct Fork {
    pub(crate) at: Anchor,
    pub(crate) round: u32,
    /// Where a gap ends that was copied into the source behind the last record.
    gap_end: Option<u64>,
}

impl Fork {
    pub(crate) fn new(at: Anchor, round: u32) -> Self {
        let gap_end = None;
        Self { at, round, gap_end }
    }

    /// The checkpoint at `offset` that begins the round, at the `end` of the `target`.
    pub(crate) async fn opening(
        self,
        context: &Context<'_>,
        [source, target]: [&Partition; 2],
        end: u64,
        offset: u64,
    ) -> Result<Checkpoint> {
        let (mut start, left_at) = (self.at.source, self.at.target);
        let stranded = context.target.rest(target, left_at).await?;
        // A group in a gap that is copied would pass over what stayed behind.
        let may_keep = context.keeps_offsets.get() && stranded.is_empty();
        // The last copies may be followed by a gap, such as that of an aborted transaction.
        if may_keep && (start..=context.source.rest(source, start).await?.start).contains(&end) {
            start = end;
        }
        let keeps_offsets = may_keep && start == end;
        if context.keeps_offsets.get() && !keeps_offsets {
            let problem = format!(
                "the new records cannot keep their offsets: they begin at {start}, and the target \
                 has offsets of its own up to {end}"
            );
            if context.options.keep_offsets {
                return Err(Error::permanent(problem).remedy("leave out --keep-offsets"));
            }
            context.note(format!("{target}: {problem}"));
        }
        if !stranded.is_empty() {
            context.note(format!(
                "{target}: the source never got the target's offsets {} to {}. They stay, but a \
                 group that has read newer records in the source continues behind them",
                stranded.start,
                stranded.end - 1
            ));
        }
        let producer = match context.options.dry_run {
            true => Producer {
                id: 0.into(),
                epoch: 0.into(),
            },
            false => context.target.new_producer().await?,
        };
        Ok(Checkpoint {
            keeps_offsets,
            is_final: false,
            round: self.round,
            offset,
            source_topic: source.topic_id,
            target_topic: target.topic_id,
            producer,
            producer_start: end,
            map: OffsetMap::new(Anchor {
                source: start,
                target: end,
            }),
            skipped: Skipped {
                deleted: None,
                passed: (self.gap_end).map(|source| Anchor {
                    source,
                    target: end,
                }),
            },
        })
    }
}

/// The copy in the opposite direction that filled a partition of the source.
pub(crate) struct Origin {
    /// Where its checkpoints are, in the source.
    checkpoints: Partition,
    last: Checkpoint,
    /// Whether the source has taken the place of the topic that the target was copied from.
    is_successor: bool,
}

impl Origin {
    /// `None` if `source` is no copy of `target`, or the user may not read its `checkpoints`.
    /// `own` is the target's last checkpoint.
    pub(crate) async fn find(
        context: &Context<'_>,
        checkpoints: Option<&Partition>,
        [source, target]: [&Partition; 2],
        own: Option<&Checkpoint>,
    ) -> Result<Option<Self>> {
        let Some(partition) = checkpoints else {
            return Ok(None);
        };
        let cluster = context.source;
        let last = unless_refused(CheckpointLog { cluster, partition }.last().await)?.0;
        let last = last
            .filter(|last| last.target_topic == source.topic_id && last.is_from(target.topic_id));
        let Some(last) = last else {
            return Ok(None);
        };
        let checkpoints = partition.clone();
        let is_named = !last.source_topic.0.is_nil();
        let mut is_successor = false;
        if let Some(own) = own.filter(|own| is_named && own.is_final) {
            let ended = own.map.first();
            let is_other = match own.source_topic.0.is_nil() {
                true => ended.source == 0 && !source.topic_id.0.is_nil(),
                false => own.source_topic != source.topic_id,
            };
            if is_other {
                // Rounds cannot order copies from different topics. The later has the earlier.
                let start = context.target.bounds(target).await?.start;
                is_successor = last.map.first().source.max(start) >= ended.target;
            }
        }
        // If each side was finished before anything was copied, either may follow the other.
        let is_blank = |it: &Checkpoint| {
            it.is_final && it.source_topic.0.is_nil() && it.round == 0 && it.map.first().source == 0
        };
        is_successor |= is_blank(&last) && own.is_some_and(is_blank);
        let origin = Self {
            checkpoints,
            last,
            is_successor,
        };
        let is_it =
            is_named || is_successor || origin.may_be(context, [source, target], own).await?;
        Ok(is_it.then_some(origin))
    }

    /// Whether the copy may have come from the `target`, if it names no topic: Kafka before 2.8 has
    /// no ids.
    async fn may_be(
        &self,
        context: &Context<'_>,
        [source, target]: [&Partition; 2],
        own: Option<&Checkpoint>,
    ) -> Result<bool> {
        let last = &self.last;
        // A copy to a third cluster comes to hold the same records, but it is no later round.
        if let Some(own) = own {
            return Ok(
                own.round > last.round || own.round < last.round && target.topic_id.0.is_nil()
            );
        }
        let end = context.target.bounds(target).await?.end;
        if end < last.map.first().source || end == 0 && !last.is_final {
            return Ok(false);
        }
        let (cluster, partition) = (context.source, &self.checkpoints);
        let log = CheckpointLog { cluster, partition };
        let likeness = log.compare(last, (context.target, target), source).await?;
        Ok(matches!(likeness, Likeness::Same | Likeness::Unknown))
    }

    /// The offset at which the source's own records begin.
    pub(crate) fn start(&self) -> u64 {
        self.last.map.first().target
    }

    /// Checks that no own record of the `source` lies before [`start`](Self::start).
    pub(crate) async fn check_start(
        &self,
        context: &Context<'_>,
        source: &Partition,
    ) -> Result<()> {
        let (cluster, partition) = (context.source, &self.checkpoints);
        let log = CheckpointLog { cluster, partition };
        match self.last.is_final && log.has_lost_copies(&self.last, source).await? {
            true => Err(lost_copies("the source", self.start())),
            false => Ok(()),
        }
    }

    /// Whether a copy at `next` would pass over copies whose originals the target has lost.
    pub(crate) fn lacks_originals(&self, next: Anchor) -> bool {
        next.source < self.start() && next.target < self.last.map.first().source
    }

    /// Whether it names no topic, so that only its records suggest where it came from.
    pub(crate) fn is_guessed(&self) -> bool {
        self.last.source_topic.0.is_nil()
    }

    /// Whether a batch of the source is a copy. One that crossed with the first records of the
    /// source's own producers lies among them.
    pub(crate) fn has_copied(&self, batch: &[u8]) -> bool {
        BatchHeader::parse(batch).is_ok_and(|header| self.last.has_written(&header))
    }

    /// Whether the direction changes: the target's last checkpoint `own` is from an earlier round,
    /// or from a topic that the source has replaced.
    ///
    /// # Errors
    /// The copy in the other direction may still run.
    pub(crate) fn is_after(&self, own: Option<&Checkpoint>) -> Result<bool> {
        let is_after = self.is_successor || own.is_none_or(|own| own.round < self.last.round);
        if is_after && !self.last.is_final {
            let problem = "the source is a copy of the target, and that copy is not finished";
            let remedy = "check the direction. If it is right, first finish that copy in the \
                          source: import --finish, without --from, or export --finish \
                          --target-only";
            return Err(Error::permanent(problem).remedy(remedy));
        }
        Ok(is_after)
    }

    /// The last checkpoint of that copy.
    pub(crate) fn last(&self) -> &Checkpoint {
        &self.last
    }

    /// Where that copy has ended, for a `target` that ends at `end` and joins at least `round`.
    pub(crate) async fn fork(
        &self,
        context: &Context<'_>,
        [source, target]: [&Partition; 2],
        end: u64,
        round: u32,
    ) -> Result<Fork> {
        let left_at = self.last.map.first().source;
        // The target may have given the offsets of lost records to others.
        let (cluster, partition) = (context.source, &self.checkpoints);
        let log = CheckpointLog { cluster, partition };
        let likeness = log.compare(&self.last, (context.target, target), source);
        if end < left_at && context.source.bounds(source).await?.start >= self.start() {
            let problem = "the copy into the source was finished after its records had expired, or \
                           the target has lost records: it is unknown where the two have parted";
            return Err(conflict(&target.topic, problem));
        }
        if end < left_at {
            return Err(conflict(&target.topic, LOST_ORIGINALS));
        }
        if let Likeness::Differs(_) = likeness.await? {
            let problem = format!("{LOST_ORIGINALS}, or the source has lost checkpoints");
            return Err(conflict(&target.topic, problem));
        }
        let passed = self.last.skipped.passed;
        let passed = passed.filter(|it| self.last.keeps_offsets && it.target == self.start());
        Ok(Fork {
            at: Anchor {
                source: self.start(),
                target: left_at,
            },
            round: round.max(self.last.round.saturating_add(1)),
            gap_end: passed.map(|it| it.source),
        })
    }

    /// The target offset at which that copy began, as far as its checkpoints reach.
    pub(crate) async fn first(&self, context: &Context<'_>) -> Result<u64> {
        let (cluster, partition) = (context.source, &self.checkpoints);
        let log = CheckpointLog { cluster, partition };
        Ok(log.first(&self.last).await?.source)
    }

    /// The target offset behind the last record that the source got from there before `offset`.
    pub(crate) async fn place(&self, context: &Context<'_>, offset: u64) -> Result<Option<u64>> {
        let (cluster, partition) = (context.source, &self.checkpoints);
        let log = CheckpointLog { cluster, partition };
        let copy = log.before_target(&self.last, offset).await?;
        Ok(copy.map(|copy| copy.next.source))
    }
}

/// Most sources are no copies, so a user needs no right on their checkpoints.
pub(crate) fn unless_refused<T: Default>(result: Result<T>) -> Result<T> {
    match result {
        Err(error) if error.kind != ErrorKind::Transient => Ok(T::default()),
        result => result,
    }
}

/// The error for a copy that was finished and does not change its direction.
pub(crate) fn finished() -> Error {
    Error::new(ErrorKind::Finished, "its copy was finished").remedy(
        "if nothing else has written to the target, add --resume; otherwise copy the other way",
    )
}

/// The error for a `holder` of a finished copy that has lost copies before the offset `end`.
pub(crate) fn lost_copies(holder: &str, end: u64) -> Error {
    let problem = format!(
        "{holder} has lost copies before offset {end}, so it is unknown where its own records begin"
    );
    Error::permanent(problem).remedy(
        "there is no way back for this topic: copy all of it under another name, with --prefix",
    )
}

/// The error for a copy of access whose topics are finished only in part.
pub(crate) fn partly_finished() -> Error {
    Error::permanent("the copy of a selected topic is finished, and that of others goes on")
        .remedy("select only topics whose copy is not finished, or leave out --access")
}
