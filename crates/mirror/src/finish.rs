//! Promotes a copy, so that the target can get producers of its own. It needs only the target.
//!
//! 1. Groups that have read ahead in the target return to the source's offsets.
//! 2. Each partition gets a checkpoint with the promoted link. Runs stop when they see it.
//! 3. A partition that may lack the source's last records skips their offsets.
//! 4. The fence is lifted.
//!
//! Each step can be repeated, so the same call completes a promotion that was interrupted.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures::future::try_join_all;
use highwater_proto::CollectTree as _;
use highwater_proto::loss::{UNKNOWN_END_DISTANCE, offset_after_unknown_end};

use crate::checkpoint::{Checkpoint, History, Link, LinkState, Producer, Tail};
use crate::checkpoint_log::CheckpointLog;
use crate::context::now_ms;
use crate::divergence::{Copies, Fate};
use crate::groups::Placed;
use crate::link::{OF_ANOTHER_TOPIC, Stored};
use crate::log::Log;
use crate::offset_map::{Anchor, OffsetMap};
use crate::opening::lost_copies;
use crate::retry::Retry;
use crate::topic::{conflict, copied_topics, has_records};
use crate::{Cluster, Commits, Error, ErrorKind, Event, Groups, Offsets, Options, Result, Topic};

/// How long batches that were on their way may take to arrive.
const SETTLING: Duration = Duration::from_secs(1);

/// Where the copy of a partition ends.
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
    /// Source offsets from the first record that was not copied on, without those that it skipped
    /// after a loss. `None` if the source was not asked.
    pub missing: Option<u64>,
    /// The first and the last offset that the source deleted before the copy had reached it.
    pub deleted: Option<RangeInclusive<u64>>,
    /// Whether the copy had been promoted before this call.
    pub was_finished: bool,
}

/// Promotes the copies of topics.
pub struct Finish<'a> {
    source: Option<&'a dyn Cluster>,
    target: &'a dyn Cluster,
    options: &'a Options,
    report: &'a dyn Fn(Event),
    retry: Retry<'a>,
}

/// The topics of one copy.
struct Copied<'a> {
    name: &'a str,
    /// The source topic, if its cluster was given.
    source: Option<Topic>,
    target: Topic,
    checkpoints: Topic,
    /// `None` if the run that created the topics did not get as far as the link.
    link: Option<Link>,
    keeps_offsets: bool,
}

impl Copied<'_> {
    fn partitions(&self) -> u32 {
        self.target.partitions.min(self.checkpoints.partitions)
    }

    fn was_finished(&self) -> bool {
        self.link.as_ref().is_some_and(Link::is_promoted)
    }
}

/// One partition of the target, with its last checkpoint.
struct Surveyed<'a> {
    log: CheckpointLog<'a>,
    checkpoint: Checkpoint,
    next_offset: u64,
    copies: Copies,
}

impl<'a> Finish<'a> {
    /// With a `source`, it also measures what was not copied. It passes its notes to `report`.
    pub fn new(
        source: Option<&'a dyn Cluster>,
        target: &'a dyn Cluster,
        options: &'a Options,
        report: &'a dyn Fn(Event),
    ) -> Self {
        Self {
            source,
            target,
            options,
            report,
            retry: Retry::new(options, report),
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

    /// Where the copy of the source's topic `name` stands. It changes nothing.
    ///
    /// # Errors
    /// The target has no copy of that topic, a side has lost a part of it, or a cluster fails.
    pub async fn measure(&self, name: &str) -> Result<Vec<Ending>> {
        let copied = self.retry.run(async || self.find(name).await).await?;
        self.endings(&copied).await
    }

    /// Promotes the copy of the source's topic `name`. Repeating it changes nothing.
    ///
    /// # Errors
    /// As [`measure`](Self::measure), or a group with members is ahead of the source's offsets.
    pub async fn topic(&self, name: &str) -> Result<Vec<Ending>> {
        let copied = &self.retry.run(async || self.find(name).await).await?;
        let lift = async || crate::fence::lift(self.target, &copied.target.name).await;
        let has_records = async || has_records(self.target, &copied.target).await;
        // A failback that was interrupted before it stored the link has copied nothing.
        if copied.link.is_none() && self.retry.run(has_records).await? {
            self.retry.run(lift).await?;
            return Err(Error::permanent(
                "the target topic is no copy, and is open to its own producers",
            ));
        }
        if !copied.was_finished() {
            let rewind = async || self.rewind_groups(copied).await;
            self.retry.run(rewind).await?;
        }
        let close = async |index| {
            let close = async || self.close(copied, index).await.map(drop);
            self.retry.run(close).await
        };
        // Partition 0 holds the link, so the runs stop as soon as it is promoted.
        close(0).await?;
        try_join_all((1..copied.partitions()).map(close)).await?;
        tokio::time::sleep(SETTLING.min(self.options.interval)).await;
        let skip = async |index| {
            self.retry
                .run(async || self.skip(copied, index).await)
                .await
        };
        try_join_all((0..copied.partitions()).map(skip)).await?;
        self.retry.run(lift).await?;
        self.endings(copied).await.map_err(|mut error| {
            error.message = format!("the copy is promoted, but {}", error.message);
            error
        })
    }

    async fn find<'b>(&self, name: &'b str) -> Result<Copied<'b>> {
        let no_copy = || Error::permanent("the target has no copy of it");
        let copy = format!("{}{name}", self.options.prefix);
        let target = self.target.topic(&copy).await?.ok_or_else(no_copy)?;
        let stored = Stored::read(self.target, &target).await?;
        if stored.checkpoints.partitions == 0 {
            return Err(no_copy());
        }
        let link = stored.link().cloned();
        let mut source = None;
        if let Some(cluster) = self.source {
            let is_other = |topic: &Topic| {
                let is_from = link.as_ref().and_then(|link| link.is_from(topic));
                is_from == Some(false)
            };
            let topic = cluster.topic(name).await?.filter(|topic| !is_other(topic));
            source = Some(topic.ok_or_else(|| conflict(&copy, OF_ANOTHER_TOPIC))?);
        }
        let would_keep = self.target.is_native() && self.options.offsets != Offsets::Renumber;
        Ok(Copied {
            name,
            source,
            target,
            link,
            keeps_offsets: stored.head.map_or(would_keep, |head| head.keeps_offsets),
            checkpoints: stored.checkpoints,
        })
    }

    fn log(&self, copied: &Copied<'_>, index: u32) -> CheckpointLog<'a> {
        CheckpointLog::new(self.target, &copied.checkpoints, &copied.target, index)
    }

    fn source_log(&self, copied: &Copied<'_>, index: u32) -> Option<Log<'a>> {
        Some(Log::new(self.source?, copied.source.as_ref()?, index))
    }

    /// Returns the groups to the offsets that were last copied from the source.
    async fn rewind_groups(&self, copied: &Copied<'_>) -> Result<()> {
        let read = async |index| {
            let log = self.log(copied, index);
            let commits = log.last().await?.0.map(|last| last.history.commits);
            let start = log.target.bounds().await?.start;
            Ok::<_, Error>((log.target.partition, commits.unwrap_or_default(), start))
        };
        let mut partitions = Vec::new();
        let indexes: Vec<_> = (0..copied.partitions()).collect();
        for some in indexes.chunks(self.options.parallel) {
            partitions.extend(try_join_all(some.iter().copied().map(read)).await?);
        }
        let groups = partitions.iter().flat_map(|(_, commits, _)| commits.keys());
        let mut groups: BTreeSet<&String> = groups.collect_tree();
        if let Groups::Named(named) = &self.options.groups {
            groups.retain(|group| named.contains(group));
        }
        for group in groups {
            let current = self.target.commits(group).await?;
            let mut changes = Commits::new();
            let mut is_ahead = false;
            for (partition, commits, start) in &partitions {
                let name = partition.name();
                // Without a commit in the source, the group has read nothing of the partition.
                let wanted = commits.get(group).cloned().unwrap_or_default();
                let wanted = Placed::new(wanted, *start).commit;
                match current.get(&name) {
                    Some(commit) if commit.offset > wanted.offset => is_ahead = true,
                    None if commits.contains_key(group) => {}
                    _ => continue,
                }
                changes.insert(name, wanted);
            }
            if !changes.is_empty() {
                self.rewind(copied, group, &changes, is_ahead).await?;
            }
        }
        Ok(())
    }

    async fn rewind(
        &self,
        copied: &Copied<'_>,
        group: &str,
        commits: &Commits,
        is_ahead: bool,
    ) -> Result<()> {
        let ahead = format!(
            "group \"{group}\" has read further in the copy of \"{}\" than in the source",
            copied.name
        );
        match self.target.commit(group, commits).await {
            Err(error) if error.kind == ErrorKind::GroupActive && is_ahead => Err(
                Error::permanent(format!("{ahead}, and has members")).remedy(
                    "if that is a drill, stop the members. If the group has moved to the target \
                     to stay, name only the other groups with -g, or add --no-groups",
                ),
            ),
            Err(error) if error.kind == ErrorKind::GroupActive => Ok(()),
            Ok(()) if is_ahead => {
                let note = format!("{ahead}, and continues at the source's offsets");
                (self.report)(Event::Note(note));
                Ok(())
            }
            committed => committed,
        }
    }

    async fn survey(&self, copied: &Copied<'_>, index: u32) -> Result<Surveyed<'a>> {
        let log = self.log(copied, index);
        let (last, next_offset) = log.last_with_marks().await?;
        let checkpoint = match last {
            Some(last) => last,
            None => blank(copied, log.target.bounds().await?.start),
        };
        let copies = Copies::find(&log.target, &checkpoint).await?;
        Ok(Surveyed {
            log,
            checkpoint,
            next_offset,
            copies,
        })
    }

    /// Stores the promoted link in a partition, or stores it again if copies arrived after it.
    async fn close(&self, copied: &Copied<'_>, index: u32) -> Result<Surveyed<'a>> {
        let mut surveyed = self.survey(copied, index).await?;
        let was_promoted = surveyed.checkpoint.link.is_promoted();
        if was_promoted && surveyed.copies.end == surveyed.checkpoint.start() {
            return Ok(surveyed);
        }
        let mut own_from = surveyed.checkpoint.history.own_from;
        if !was_promoted {
            own_from = self.first_own_offset(copied, &surveyed).await?;
        }
        let checkpoint = &mut surveyed.checkpoint;
        checkpoint.link.state = LinkState::Promoted;
        checkpoint.offset = surveyed.next_offset;
        checkpoint.is_legacy = false;
        checkpoint.map = checkpoint.map.starting_at(surveyed.copies.end);
        checkpoint.tail = surveyed.copies.tail;
        checkpoint.history.own_from = own_from.max(surveyed.copies.end);
        if checkpoint.producer == Producer::NONE {
            checkpoint.producer = self.target.new_producer().await?;
        }
        surveyed.log.append(checkpoint).await?;
        Ok(surveyed)
    }

    /// The offset for the target's first own record. With kept offsets, it lies beyond every offset
    /// that a reader can have from the source.
    async fn first_own_offset(&self, copied: &Copied<'_>, surveyed: &Surveyed<'_>) -> Result<u64> {
        let copies = &surveyed.copies;
        if !surveyed.checkpoint.keeps_offsets || copies.has_foreign {
            return Ok(copies.end);
        }
        let end = copies.bounds.end.max(copies.end);
        let mut source_end = end;
        if let Some(source) = self.source_log(copied, surveyed.log.target.partition.index) {
            let echo = surveyed.checkpoint.history.echo;
            let rest = source.rest(echo, copies.tail.source_end).await?;
            source_end = rest.end.max(end);
            if rest.is_empty() {
                return Ok(source_end);
            }
        }
        // The source may skip up to twice that distance itself when it is recovered. The target
        // stays ahead of it, so that its records can keep their offsets in a failback.
        let recovered_end = source_end.saturating_add(UNKNOWN_END_DISTANCE);
        Ok(offset_after_unknown_end(recovered_end, now_ms()))
    }

    /// Has a partition continue at the offset for its own records.
    async fn skip(&self, copied: &Copied<'_>, index: u32) -> Result<()> {
        let surveyed = self.close(copied, index).await?;
        let offsets = surveyed.copies.bounds.end..surveyed.checkpoint.history.own_from;
        if offsets.is_empty() || surveyed.copies.has_foreign || !surveyed.checkpoint.keeps_offsets {
            return Ok(());
        }
        let partition = &surveyed.log.target.partition;
        if !self.target.skip(partition, offsets).await? {
            (self.report)(Event::Note(format!(
                "{partition} uses the offsets of the source's last records again, because the \
                 target is not upgraded. Set back the offsets that programs store outside the \
                 cluster to TARGET-OFFSET"
            )));
        }
        Ok(())
    }

    async fn endings(&self, copied: &Copied<'_>) -> Result<Vec<Ending>> {
        let in_source = copied.source.as_ref().map_or(0, |topic| topic.partitions);
        let measure = async |index| {
            let measure = async || self.ending(copied, index).await;
            self.retry.run(measure).await
        };
        let mut endings =
            try_join_all((0..copied.partitions().max(in_source)).map(measure)).await?;
        // Of the partitions that the copy never saw, only those with records are listed.
        endings.retain(|ending| {
            let has_records = ending.missing > Some(0) || ending.deleted.is_some();
            ending.partition < copied.partitions() || has_records
        });
        Ok(endings)
    }

    async fn ending(&self, copied: &Copied<'_>, index: u32) -> Result<Ending> {
        let Surveyed {
            log,
            checkpoint,
            copies,
            ..
        } = self.survey(copied, index).await?;
        let target = &log.target;
        if copies.fate_in(target).await? != Fate::Intact {
            let holder = format!("{} in the target", target.partition);
            return Err(lost_copies(&holder, copies.end));
        }
        let passed = checkpoint.map.to_source(copies.end);
        let mut history = checkpoint.history;
        let mut missing = None;
        if let Some(source) = self.source_log(copied, index) {
            missing = Some(count_missing(&source, &copies, passed, &mut history).await?);
        }
        let last = copies
            .tail
            .target
            .map_or(0..0, |it| it.offset..it.offset + 1);
        let last = target.first_in(last).await?;
        Ok(Ending {
            topic: copied.name.to_owned(),
            partition: index,
            source_offset: copies.tail.source_end,
            target_offset: history.own_from.min(copies.bounds.end).max(copies.end),
            last_timestamp_ms: last.map(|found| found.header.max_timestamp_ms),
            missing,
            deleted: history.skipped.deleted,
            was_finished: copied.was_finished(),
        })
    }
}

/// Stands for the checkpoint of a partition that was never opened, and begins at `start`.
fn blank(copied: &Copied<'_>, start: u64) -> Checkpoint {
    let mut link = copied.link.clone().unwrap_or_else(|| Link {
        target_cluster: copied.target.cluster.clone(),
        target_topic: copied.target.id,
        ..Link::default()
    });
    link.state = LinkState::Following;
    let mut first = Anchor::same(start);
    if !copied.keeps_offsets {
        first.source = 0;
    }
    Checkpoint {
        link,
        offset: 0,
        keeps_offsets: copied.keeps_offsets,
        is_legacy: false,
        producer: Producer::NONE,
        producer_start: start,
        map: OffsetMap::new(first),
        tail: Tail::default(),
        history: History::default(),
    }
}

/// The source offsets after the `copies`. Adds to the `history` what the source has deleted after
/// the offset that the copy has `passed`.
async fn count_missing(
    source: &Log<'_>,
    copies: &Copies,
    passed: u64,
    history: &mut History,
) -> Result<u64> {
    let partition = &source.partition;
    let uncounted = |why: String| {
        Error::permanent(format!(
            "what is missing cannot be counted: {why}, so the source has lost records"
        ))
    };
    match Fate::of(copies.tail.source, source).await? {
        Fate::Intact | Fate::Lost => {}
        Fate::Cut => return Err(uncounted(format!("{partition} ends before its copy"))),
        Fate::Replaced(offset) => {
            let why = format!("offset {offset} in {partition} differs from its copy");
            return Err(uncounted(why));
        }
    }
    let rest = source.rest(history.echo, copies.tail.source_end).await?;
    let losses = source.losses().await?;
    let owed = history.skipped.owed_from(Anchor {
        source: passed.max(copies.tail.source_end),
        target: copies.bounds.end,
    });
    let start = source.bounds().await?.start;
    history.skipped.add_deleted(losses.next_used(owed)..start);
    Ok(losses.records_in(rest))
}
