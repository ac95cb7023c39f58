//! Halts an app whose topics have lost records, or whose offsets have gone back.
//!
//! An instance notes the losses of all its partitions when it plans, and halts if one is not
//! accepted. A session that finds any other loss ends without a commit, so that the instance plans
//! again. That also drops what a task has from after a restored backup snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::{Losses, OffsetCommit, Reason, TopicDescription, TopicPartition};
use highwater_streams_plan as stored;
use highwater_streams_plan::losses::{ACCEPTED_OFFSETS_KEY, accepted_key, epochs, halt_cause};

use super::draft::Survey;
use super::plan_topic::{PlanWriter, Reading};
use super::session::Session;
use super::{Instance, halt};
use crate::error::Result;

/// How long a leader's answer lets commits pass. A partition is offline for longer than this before
/// it continues after a loss.
const ANSWER_LASTS: Duration = Duration::from_millis(500);
/// A partition that has advanced further since its leader's answer may have skipped offsets.
const LARGE_ADVANCE: u64 = 1 << 20;
/// How often all topics are described, for the partitions that no task uses.
const DESCRIBE_INTERVAL: Duration = Duration::from_secs(10);
/// How many leaders are asked at a time.
const CONCURRENCY: usize = 64;

/// The losses that a plan was made with.
#[derive(Default)]
pub(super) struct KnownLosses {
    /// The inputs and the topics that the app depends on, as far as they existed.
    topics: BTreeMap<String, TopicDescription>,
    /// The loss epoch of the coordinator that has the app's offsets.
    offsets_epoch: u64,
    /// The last answer of each leader that has had no other loss.
    answers: Mutex<BTreeMap<TopicPartition, Answer>>,
}

struct Answer {
    asked_at: Duration,
    /// The offset that the app had reached then.
    offset: u64,
}

impl KnownLosses {
    pub(super) async fn read(
        instance: &Instance,
        [old, new]: [&stored::Plan; 2],
        survey: &Survey,
    ) -> Result<Self> {
        let app = &instance.settings.name;
        let mut known = Self {
            offsets_epoch: survey.offsets_epoch,
            ..Self::default()
        };
        for name in survey.existing.keys() {
            let is_input = new.input(name).is_some() || new.everywhere.contains(name);
            if !is_input && !old.depends_on(app, name) && !new.depends_on(app, name) {
                continue;
            }
            let topic = match instance.client.admin().topic(name).await {
                // Another instance deletes the topics of its finished backfill.
                Err(error) if error.reason() == Reason::UnknownTopicOrPartition => continue,
                described => described?,
            };
            known.topics.insert(name.clone(), topic);
        }
        Ok(known)
    }

    /// Halts the app if its offsets, or a topic that the stored plan depends on, have a loss that
    /// is not accepted.
    pub(super) async fn check(&self, instance: &Instance, stored: &Reading) -> Result<()> {
        let app = &instance.settings.name;
        let mut topics: Vec<_> = self.topics.values().collect();
        topics.retain(|topic| stored.plan.depends_on(app, &topic.name));
        let Some(cause) = self.halt_cause(stored, &topics)? else {
            return Ok(());
        };
        let error = halt::store(instance, cause).await?;
        // The halt stands for these losses now, also for an operator who cannot see them.
        accept(instance, &topics).await?;
        self.accept_for_offsets(instance, stored).await?;
        Err(error)
    }

    fn halt_cause(&self, stored: &Reading, topics: &[&TopicDescription]) -> Result<Option<String>> {
        for topic in topics {
            let accepted: Vec<u64> = stored.value(&accepted_key(topic))?.unwrap_or_default();
            if let Some(cause) = halt_cause(topic, &accepted) {
                return Ok(Some(cause));
            }
        }
        let accepted = stored.value(ACCEPTED_OFFSETS_KEY)?;
        Ok(stored.plan.offsets_halt_cause(self.offsets_epoch, accepted))
    }

    /// Accepts the losses from before the app used what they hit: those of the topics that only the
    /// new plan writes, and any of its coordinator that [`Self::check`] has let pass.
    pub(super) async fn accept_earlier(
        &self,
        instance: &Instance,
        stored: &Reading,
        [old, new]: [&stored::Plan; 2],
    ) -> Result<()> {
        let app = &instance.settings.name;
        let mut topics: Vec<_> = self.topics.values().collect();
        topics.retain(|it| new.depends_on(app, &it.name) && !old.depends_on(app, &it.name));
        accept(instance, &topics).await?;
        self.accept_for_offsets(instance, stored).await
    }

    async fn accept_for_offsets(&self, instance: &Instance, stored: &Reading) -> Result<()> {
        let epoch = self.offsets_epoch;
        if epoch != 0 && stored.value(ACCEPTED_OFFSETS_KEY)? != Some(epoch) {
            let writer = PlanWriter::new(instance)?;
            writer.write(ACCEPTED_OFFSETS_KEY, &epoch).await?;
        }
        Ok(())
    }

    /// How many offsets from `start` to `end` can have a record.
    pub(super) fn records_in(&self, topic: &str, partition: u32, start: u64, end: u64) -> u64 {
        match self.of(topic, partition) {
            Some(losses) => losses.records_in(start..end),
            None => end.saturating_sub(start),
        }
    }

    fn of(&self, topic: &str, partition: u32) -> Option<&Losses> {
        let partitions = &self.topics.get(topic)?.partitions;
        Some(&partitions.get(partition as usize)?.losses)
    }

    /// A broker without a replica of the partition reports no loss, which says nothing.
    fn is_new(&self, topic: &str, partition: u32, losses: &Losses) -> bool {
        let known = self.of(topic, partition).map_or(0, Losses::epoch);
        !losses.is_empty() && losses.epoch() != known
    }

    fn answers(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, Answer>> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn accept(instance: &Instance, topics: &[&TopicDescription]) -> Result<()> {
    for topic in topics {
        if let Some(epochs) = epochs(topic) {
            let writer = PlanWriter::new(instance)?;
            writer.write(&accepted_key(topic), &epochs).await?;
        }
    }
    Ok(())
}

/// The offsets at which a task begins. Ends the session if a new loss may have set them back.
pub(super) async fn committed_offsets(
    session: &Session,
    partitions: &[TopicPartition],
) -> Result<Vec<OffsetCommit>> {
    let (offsets, epoch) = session.member.committed_and_loss_epoch(partitions).await?;
    if epoch != 0 && epoch != session.deployment.losses.offsets_epoch {
        return session.give_up_plan().await;
    }
    Ok(offsets)
}

/// Ends the session if a partition that a commit relies on has a new loss. `reached` has the offset
/// up to which the commit has read or written each.
pub(super) async fn check_before_commit(
    session: &Session,
    mut reached: BTreeMap<TopicPartition, u64>,
) -> Result<()> {
    let stored = &session.deployment.stored;
    let app = &session.instance.settings.name;
    reached.retain(|partition, _| stored.depends_on(app, &partition.topic));
    ask_leaders(session, reached, ANSWER_LASTS).await
}

/// Ends the session if the end of a partition lies behind a new loss, which would count as lag.
pub(super) async fn check_ends(
    session: &Session,
    ends: BTreeMap<TopicPartition, u64>,
) -> Result<()> {
    ask_leaders(session, ends, Duration::MAX).await
}

async fn ask_leaders(
    session: &Session,
    mut reached: BTreeMap<TopicPartition, u64>,
    answer_lasts: Duration,
) -> Result<()> {
    let known = &session.deployment.losses;
    let asked_at = session.instance.now().elapsed;
    reached.retain(|partition, offset| {
        known.answers().get(partition).is_none_or(|answer| {
            asked_at.saturating_sub(answer.asked_at) > answer_lasts
                || offset.saturating_sub(answer.offset) > LARGE_ADVANCE
        })
    });
    let mut requests = Vec::new();
    for (partition, offset) in reached {
        requests.push(ask_leader(session, partition, Answer { asked_at, offset }));
    }
    let answers = stream::iter(requests).buffer_unordered(CONCURRENCY);
    answers.try_collect().await
}

async fn ask_leader(session: &Session, of: TopicPartition, mut answer: Answer) -> Result<()> {
    let known = &session.deployment.losses;
    let admin = session.instance.client.admin();
    let losses = admin.losses(&of.topic, of.partition).await?;
    if known.is_new(&of.topic, of.partition, &losses) {
        return session.give_up_plan().await;
    }
    let mut answers = known.answers();
    if let Some(earlier) = answers.get(&of) {
        answer.offset = answer.offset.max(earlier.offset);
    }
    answers.insert(of, answer);
    Ok(())
}

/// Returns when any partition has a new loss. Without an answer it waits for the next round, since
/// each commit makes its own check.
pub(super) async fn until_new_loss(session: &Session) {
    let known = &session.deployment.losses;
    let stored = &session.deployment.stored;
    let app = &session.instance.settings.name;
    let admin = session.instance.client.admin();
    let mut names: BTreeSet<_> = known.topics.keys().collect();
    let created = session.deployment.topics.keys();
    names.extend(created.filter(|name| stored.depends_on(app, name)));
    loop {
        tokio::time::sleep(DESCRIBE_INTERVAL).await;
        for name in &names {
            let Ok(topic) = admin.topic(name).await else {
                continue;
            };
            let mut partitions = topic.partitions.iter();
            if partitions.any(|it| known.is_new(name, it.partition, &it.losses)) {
                return;
            }
        }
    }
}
