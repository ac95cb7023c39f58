//! Ends a copy, so that the target can get producers of its own. It needs only the target.
//!
//! Each partition gets a final checkpoint. Runs look at the checkpoints before they append, and
//! stop when they see it.

use std::ops::RangeInclusive;
use std::time::Duration;

use futures::future::try_join_all;
use highwater_proto::TopicId;

use crate::checkpoint::Checkpoint;
use crate::checkpoint_log::CheckpointLog;
use crate::common_record::Common;
use crate::likeness::{Likeness, Side};
use crate::offset_map::{Anchor, OffsetMap};
use crate::retry::Retry;
use crate::skipped::Skipped;
use crate::topic::{OF_ANOTHER_TOPIC, checkpoint_topic, conflict, copied_topics};
use crate::way_back::lost_copies;
use crate::{Bounds, Cluster, Error, Event, Options, Partition, Result, Topic};

/// How long batches that were on their way may take to arrive.
const SETTLING: Duration = Duration::from_secs(1);

/// Where the copy of a partition ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// The topic's name in the source.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// The source's records from this offset on were not copied.
    pub source_offset: u64,
    /// The target's own records begin here.
    pub target_offset: u64,
    /// The newest timestamp in the last batch that was copied, if the target still has it.
    pub last_timestamp_ms: Option<i64>,
    /// Source offsets from the first record that was not copied on. `None` if the source was not
    /// asked.
    pub missing: Option<u64>,
    /// The first and the last offset that the source deleted before the copy had reached it.
    pub deleted: Option<RangeInclusive<u64>>,
    /// Whether the target has deleted all records before `target_offset`.
    pub has_expired: bool,
    /// Whether an earlier call had finished the copy.
    pub was_finished: bool,
}

/// Finishes the copies of topics.
pub struct Finish<'a> {
    source: Option<&'a dyn Cluster>,
    target: &'a dyn Cluster,
    options: &'a Options,
    retry: Retry<'a>,
}

/// The topics of one copy in the target.
struct Copied<'a> {
    name: &'a str,
    target: Topic,
    checkpoints: Topic,
    /// This and `keeps_offsets` are for partitions without a checkpoint.
    source_topic: TopicId,
    keeps_offsets: bool,
    was_finished: bool,
}

impl<'a> Finish<'a> {
    /// With a `source`, it also measures what was not copied. It tells `report` of outages.
    pub fn new(
        source: Option<&'a dyn Cluster>,
        target: &'a dyn Cluster,
        options: &'a Options,
        report: &'a dyn Fn(Event),
    ) -> Self {
        let retry = Retry::new(options, report);
        Self {
            source,
            target,
            options,
            retry,
        }
    }

    /// The topics of which the target has a copy, by their names in the source.
    ///
    /// # Errors
    /// The target cannot list its topics.
    pub async fn copied_topics(&self) -> Result<Vec<String>> {
        let list = async || copied_topics(self.target, &self.options.prefix).await;
        self.retry.run(list).await
    }

    /// Finishes the copy of the source's topic `name`. Repeating it changes nothing.
    ///
    /// # Errors
    /// The target has no copy of that topic or has lost a part of it, or a cluster fails.
    pub async fn topic(&self, name: &str) -> Result<Vec<Ending>> {
        let copied = &self.retry.run(async || self.find(name).await).await?;
        let partitions = 0..copied.target.partitions.min(copied.checkpoints.partitions);
        let close = async |index| {
            let close = async || self.close(copied, index).await;
            self.retry.run(close).await
        };
        try_join_all(partitions.clone().map(close)).await?;
        tokio::time::sleep(SETTLING.min(self.options.interval)).await;
        let end = async |index| {
            let at = close(index).await?;
            let measure = async || self.measure(copied, index, at).await;
            self.retry.run(measure).await
        };
        let mut endings = try_join_all(partitions.clone().map(end)).await?;
        let others = async || self.never_copied(copied, partitions.end).await;
        endings.extend(self.retry.run(others).await?);
        Ok(endings)
    }

    /// The source and its topic, if it was given. Fails if that is not the one that was copied.
    async fn original(&self, copied: &Copied<'_>) -> Result<Option<(&dyn Cluster, Topic)>> {
        let Some(source) = self.source else {
            return Ok(None);
        };
        let topic = source.topic(copied.name).await?;
        let topic = topic.filter(|topic| topic.id == copied.source_topic);
        let other = || conflict(&copied.target.name, OF_ANOTHER_TOPIC);
        Ok(Some((source, topic.ok_or_else(other)?)))
    }

    /// The source's partitions from `first` on that have or had records. The copy never saw them.
    async fn never_copied(&self, copied: &Copied<'_>, first: u32) -> Result<Vec<Ending>> {
        let mut endings = Vec::new();
        let Some((source, topic)) = self.original(copied).await? else {
            return Ok(endings);
        };
        for index in first..topic.partitions {
            let original = &topic.partition(index);
            let (rest, bounds) = (
                source.rest(original, 0).await?,
                source.bounds(original).await?,
            );
            let deleted = bounds.start.checked_sub(1).map(|last| 0..=last);
            if !rest.is_empty() || deleted.is_some() {
                endings.push(Ending {
                    topic: copied.name.to_owned(),
                    partition: index,
                    source_offset: rest.start,
                    target_offset: 0,
                    last_timestamp_ms: None,
                    has_expired: false,
                    missing: Some(rest.end - rest.start),
                    deleted,
                    was_finished: copied.was_finished,
                });
            }
        }
        Ok(endings)
    }

    async fn find<'b>(&self, name: &'b str) -> Result<Copied<'b>> {
        let copy = format!("{}{name}", self.options.prefix);
        let target = self.target.topic(&copy).await?;
        let checkpoints = self.target.topic(&checkpoint_topic(&copy)).await?;
        let (target, checkpoints) = target
            .zip(checkpoints)
            .ok_or_else(|| Error::permanent("the target has no copy of it"))?;
        let any = CheckpointLog::any_last(self.target, &checkpoints).await?;
        let any = any.filter(|any| any.target_topic == target.id);
        let known = any.as_ref().map(|any| any.source_topic);
        let source_topic = match (known.filter(|id| !id.0.is_nil()), self.source) {
            (Some(known), _) => Some(known),
            (None, Some(source)) => source.topic(name).await?.map(|topic| topic.id),
            (None, None) => None,
        };
        Ok(Copied {
            name,
            target,
            checkpoints,
            source_topic: source_topic.unwrap_or_default(),
            was_finished: any.as_ref().is_some_and(|any| any.is_final),
            keeps_offsets: any.map_or(self.options.keep_offsets, |any| any.keeps_offsets),
        })
    }

    /// Writes the final checkpoint, or a new one if copies arrived after it. Returns its anchor.
    async fn close(&self, copied: &Copied<'_>, index: u32) -> Result<Anchor> {
        let (cluster, partition) = (self.target, &copied.checkpoints.partition(index));
        let log = CheckpointLog { cluster, partition };
        let target = &copied.target.partition(index);
        let (last, offset) = log.last().await?;
        let bounds = cluster.bounds(target).await?;
        let last = match last.filter(|last| last.target_topic == target.topic_id) {
            Some(last) => last,
            None => self.blank(copied, bounds).await?,
        };
        let first = last.map.first();
        let from = first.target.max(bounds.start);
        let (end, map) = match self.end_of_copies(target, &last, from, bounds).await? {
            None if last.is_final => return Ok(first),
            // The batch that arrived late is described by the checkpoint before the final ones.
            Some(end) if last.is_final => (end, log.last_open(&last).await?.map),
            end => (end.unwrap_or(from), last.map.clone()),
        };
        let anchor = Anchor {
            source: map.to_source(end),
            target: end,
        };
        let closing = Checkpoint {
            is_final: true,
            offset,
            map: OffsetMap::new(anchor),
            ..last
        };
        log.append(&closing).await?;
        Ok(anchor)
    }

    /// Stands for the checkpoint of a partition into which nothing was copied.
    async fn blank(&self, copied: &Copied<'_>, bounds: Bounds) -> Result<Checkpoint> {
        Ok(Checkpoint {
            keeps_offsets: copied.keeps_offsets,
            is_final: false,
            round: 0,
            offset: 0,
            source_topic: copied.source_topic,
            target_topic: copied.target.id,
            producer: self.target.new_producer().await?,
            producer_start: bounds.start,
            map: OffsetMap::new(Anchor {
                source: 0,
                target: bounds.start,
            }),
            skipped: Skipped::default(),
        })
    }

    /// The offset after the last copy at or after `from`. Others may have written behind it.
    async fn end_of_copies(
        &self,
        target: &Partition,
        last: &Checkpoint,
        from: u64,
        bounds: Bounds,
    ) -> Result<Option<u64>> {
        let (mut unknown, mut end) = (from..bounds.stable_end, None);
        while !unknown.is_empty() {
            let middle = unknown.start.midpoint(unknown.end);
            match self.target.header_from(target, middle).await? {
                Some(header) if header.producer == Some(last.stamp(header.base_offset.0)) => {
                    unknown.start = header.next_offset().0;
                    end = Some(unknown.start);
                }
                _ => unknown.end = middle,
            }
        }
        Ok(end)
    }

    async fn measure(&self, copied: &Copied<'_>, index: u32, at: Anchor) -> Result<Ending> {
        let target = &copied.target.partition(index);
        let (cluster, partition) = (self.target, &copied.checkpoints.partition(index));
        let log = CheckpointLog { cluster, partition };
        let closing = log.last().await?.0;
        if let Some(closing) = &closing
            && log.has_lost_copies(closing, target).await?
        {
            let holder = format!("the copy is ended, but {target} in the target");
            return Err(lost_copies(&holder, at.target));
        }
        let (before, start) = (
            at.target.checked_sub(1),
            cluster.bounds(target).await?.start,
        );
        let last = match before {
            Some(offset) if offset >= start => self.target.header_from(target, offset).await?,
            _ => None,
        };
        let last = last.filter(|last| last.base_offset.0 < at.target);
        let mut missing = None;
        let mut skipped = closing
            .as_ref()
            .map(|it| it.skipped.clone())
            .unwrap_or_default();
        if let Some((source, topic)) = self.original(copied).await? {
            let original = &topic.partition(index);
            let from = match &closing {
                Some(closing) => missing_from(&log, closing, (source, original), target).await?,
                None => at.source,
            };
            let rest = source.rest(original, from).await?;
            missing = Some(rest.end - rest.start);
            // No run has come upon these.
            let start = source.bounds(original).await?.start;
            skipped.add_deleted(from.max(skipped.owed_from(at))..start);
        }
        Ok(Ending {
            topic: copied.name.to_owned(),
            partition: index,
            source_offset: at.source,
            target_offset: at.target,
            last_timestamp_ms: last.map(|last| last.max_timestamp_ms),
            missing,
            deleted: skipped.deleted,
            has_expired: (1..=start).contains(&at.target),
            was_finished: copied.was_finished,
        })
    }
}

/// The source offset from which records are missing, as of the `closing` checkpoint.
async fn missing_from(
    log: &CheckpointLog<'_>,
    closing: &Checkpoint,
    (source, original): Side<'_>,
    target: &Partition,
) -> Result<u64> {
    let uncounted = |why: String| {
        Error::permanent(format!(
            "the copy is ended, but what is missing cannot be counted: {why}, so the source has \
             lost records"
        ))
    };
    match log.compare(closing, (source, original), target).await? {
        Likeness::Differs(offset) => {
            let why = format!("offset {offset} in {original} differs from its copy");
            return Err(uncounted(why));
        }
        Likeness::Shorter => return Err(uncounted(format!("{original} ends before its copy"))),
        Likeness::Same | Likeness::Unknown => {}
    }
    let end = closing.map.first().target;
    let common = Common::find(log, closing, end, (source, original), target).await?;
    let lost = || uncounted(format!("{original} differs from its copy"));
    Ok(common.ok_or_else(lost)?.stayed.end)
}
