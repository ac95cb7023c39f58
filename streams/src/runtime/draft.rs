//! Fits a program to the cluster: plans it, and checks the plan against what the app has stored.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Admin, GroupCommits, StartOffset};
use highwater_streams_plan::progress::Metadata;
use highwater_streams_plan::{self as stored, topics};

use super::deployment::{Catalog, Deployment, catalog, sizes};
use super::expired_deletes::note_first_reads;
use super::losses::KnownLosses;
use super::plan_topic::Reading;
use super::written_topics::{create_topics, describe, drop_watermarks};
use super::young_tables::{self, UnreadTable};
use super::{Instance, leftovers, misplaced, offsets, published, retries, set_aside};
use crate::Start;
use crate::error::{Error, Result};
use crate::topic::{Clock, pattern};
use crate::topology::{Backfill, Fingerprint, Plan};

/// An app whose input has no watermark yet looks for new writers more often than this.
const READERS_NOTICE: Duration = Duration::from_secs(1);

/// The cluster's topics, and the plan and the offsets that the app has stored.
pub(super) struct Survey {
    pub(super) existing: Catalog,
    pub(super) reading: Reading,
    pub(super) commits: GroupCommits,
    /// The loss epoch of the group's coordinator, also for an app without a plan topic.
    pub(super) offsets_epoch: u64,
}

impl Survey {
    pub(super) async fn read(instance: &Instance) -> Result<Self> {
        let admin = instance.client.admin();
        let existing = catalog(&admin).await?;
        // The offsets go before the plan, so that none is of a plan that is stored meanwhile.
        let commits = offsets::fetch_commits(instance).await?;
        let mut survey = Self {
            existing,
            reading: Reading::new(instance),
            commits: GroupCommits::default(),
            offsets_epoch: commits.loss_epoch,
        };
        if survey
            .existing
            .contains_key(&topics::plan(&instance.settings.name))
        {
            survey.commits = commits;
            survey.reading.read_on().await?;
            // Another instance may have created topics and stored its plan in the meantime.
            survey.existing = catalog(&admin).await?;
        }
        Ok(survey)
    }
}

/// A plan that is not stored yet.
pub(super) struct Draft {
    /// The stored plan, with what the cluster adds to it.
    pub(super) old: stored::Plan,
    pub(super) plan: Plan,
    pub(super) stored: stored::Plan,
    pub(super) backfill: Option<Backfill>,
    unread_tables: Vec<UnreadTable>,
    /// Empty until the draft is checked.
    pub(super) losses: Arc<KnownLosses>,
    /// The topics that the plan writes, once they are created.
    pub(super) written: Catalog,
}

impl Draft {
    pub(super) fn new(instance: &Instance, survey: &Survey) -> Result<Self> {
        let Survey {
            existing, commits, ..
        } = survey;
        let mut old = survey.reading.plan.clone();
        update_past(instance, &mut old, commits, existing);
        note_unfinished_fills(&mut old, commits);
        misplaced::add_findings(instance, &mut old, existing);
        let app = &instance.settings.name;
        let tolerance = instance.settings.tolerance;
        let mut plan = Plan::new(app, &instance.graph, &sizes(existing), &old, tolerance)?;
        retries::attach(&mut plan, existing);
        let mut stored = plan.succeed(&old)?;
        stored.program = instance.graph.program_hash();
        let exists = |input: &stored::Input| existing.contains_key(&input.topic);
        stored.former_inputs.retain(exists);
        Ok(Self {
            backfill: Backfill::find(&mut plan, &old)?,
            old,
            plan,
            stored,
            unread_tables: Vec::new(),
            losses: Arc::default(),
            written: Catalog::new(),
        })
    }

    /// Whether instances of the stored plan must not run beside this one.
    pub(super) fn needs_takeover(&self) -> bool {
        let has_run = !self.old.stages.is_empty();
        let is_same = Fingerprint::of(&self.old) == Fingerprint::of(&self.stored);
        has_run && (!is_same || self.backfill.is_some())
    }

    /// The stateful operators of the stored plan that this one lacks.
    pub(super) fn removed_operators(&self) -> BTreeSet<String> {
        &self.old.used_operators() - &self.stored.used_operators()
    }

    /// Makes the checks that need the brokers, and stores nothing but a halt. Returns false if an
    /// input turns out to have misplaced keys, so that the app must be planned again.
    pub(super) async fn check(
        &mut self,
        instance: &Instance,
        survey: &Survey,
        is_start: bool,
    ) -> Result<bool> {
        let Survey {
            existing, commits, ..
        } = survey;
        let losses = KnownLosses::read(instance, [&self.old, &self.stored], survey).await?;
        losses.check(instance, &survey.reading).await?;
        self.losses = Arc::new(losses);
        leftovers::check(instance, [&self.old, &self.stored], existing, commits).await?;
        let plans = (&self.old, &mut self.stored);
        locate_inputs(instance, &self.plan, plans, existing, commits).await?;
        let plans = [&self.old, &self.stored];
        if misplaced::sample(instance, &self.plan, plans, commits, &self.losses).await? {
            return Ok(false);
        }
        published::find_writers(instance, &mut self.plan, existing).await?;
        let unread = young_tables::unread_tables(instance, &self.plan, plans, survey, &self.losses);
        self.unread_tables = young_tables::without_loaded(instance, &self.plan, unread).await?;
        if is_start {
            young_tables::check_at_start(instance, &self.plan, &mut self.unread_tables).await?;
        }
        Ok(true)
    }

    pub(super) async fn create_topics(
        &mut self,
        instance: &Instance,
        survey: &Survey,
    ) -> Result<()> {
        let admin = instance.client.admin();
        self.written =
            create_topics(&admin, &mut self.plan, &self.stored, &survey.existing).await?;
        let plans = [&self.old, &self.stored];
        self.losses
            .accept_earlier(instance, &survey.reading, plans)
            .await?;
        retries::note_destinations(instance, &mut self.plan, &mut self.stored);
        notify_readers(&self.plan, &survey.existing).await;
        Ok(())
    }

    /// The topics must be created, and the plan or one of the same topology stored.
    pub(super) async fn deploy(
        self,
        instance: &Instance,
        survey: Survey,
        is_start: bool,
    ) -> Result<Deployment> {
        let Survey {
            existing,
            reading,
            commits,
            ..
        } = survey;
        // The plan does not say what is published, and the instance that stored it may have ended.
        if self.stored != self.old || is_start {
            drop_watermarks(&instance.client.admin(), &self.plan, &existing).await?;
        }
        if self.old.version < stored::VERSION {
            set_aside::end_expiry(instance, &existing).await;
        }
        misplaced::announce(instance, &commits);
        for warning in &self.plan.warnings {
            instance.warn(warning, warning);
        }
        let first_reads = note_first_reads(instance, &self.stored, reading, &commits).await?;
        let mut deployment = Deployment::new(
            instance,
            self.plan,
            self.stored,
            self.written,
            &existing,
            self.losses,
        );
        deployment.first_reads = first_reads;
        deployment.unread_tables = self.unread_tables;
        Ok(deployment)
    }
}

/// Lets other apps notice new watermarks of their inputs, before any result is written.
async fn notify_readers(plan: &Plan, existing: &Catalog) {
    let is_news = |output: &Arc<str>| {
        existing.contains_key(&**output)
            && !existing.contains_key(&topics::watermarks(&plan.app, output))
    };
    if plan.published().keys().any(is_news) {
        tokio::time::sleep(READERS_NOTICE).await;
    }
}

/// Keeps only the [`stored::Fill`]s that a task has not finished, and has them made again.
fn note_unfinished_fills(old: &mut stored::Plan, commits: &GroupCommits) {
    let finished_epochs = commits.offsets.iter().filter_map(|(at, commit)| {
        let joined_after = old.input(&at.topic)?.joined_after.unwrap_or(0);
        Some(Metadata::parse(&commit.metadata)?.epoch.max(joined_after))
    });
    let finished = finished_epochs.min().unwrap_or(u64::MAX);
    old.fills.retain(|fill| fill.epoch > finished);
    for fill in &old.fills {
        for name in fill.steps.union(&fill.added) {
            if old.state.contains_key(name) {
                let with_history = fill.with_history.contains(name);
                old.incomplete.insert(name.clone(), with_history);
            }
        }
    }
}

/// Notes in the new plan where the app begins in each input.
async fn locate_inputs(
    instance: &Instance,
    plan: &Plan,
    (old, new): (&stored::Plan, &mut stored::Plan),
    existing: &Catalog,
    commits: &GroupCommits,
) -> Result<()> {
    let admin = instance.client.admin();
    for input in new.stages.iter_mut().flat_map(|stage| &mut stage.inputs) {
        let is_newcomer = is_newcomer(instance, &input.topic, old);
        pin_input(&admin, plan, input, existing, is_newcomer).await?;
        input.added_from = added_from(input, old, commits);
        if old.input(&input.topic).is_none() {
            input.former_watermarks_ms = task_watermarks(commits, &input.topic);
        }
    }
    Ok(())
}

/// Makes [`stored::Plan::known_inputs`] fit the cluster. A recreated topic has no past.
/// One that only the offsets name has: a plan of 0.1.1 lists no former inputs, and a later one
/// loses those that its user may not see.
fn update_past(
    instance: &Instance,
    old: &mut stored::Plan,
    commits: &GroupCommits,
    existing: &Catalog,
) {
    let is_same = |input: &stored::Input| {
        let found = existing.get(&input.topic);
        input.id.is_empty() || found.is_none_or(|(id, _)| id.to_string() == input.id)
    };
    old.former_inputs.retain(is_same);
    old.before_reset.retain(is_same);
    let graph = &instance.graph;
    let inputs = graph.inputs();
    let inputs = BTreeSet::from_iter(inputs.flat_map(|it| graph.matching(&it.name, existing)));
    let is_unlisted = |topic: &&String| !old.stages.is_empty() && old.input_ever(topic).is_none();
    let as_read = |topic: &String| {
        let read = commits.offsets.iter().filter(|(at, commit)| {
            *at.topic == **topic && Metadata::parse(&commit.metadata).is_some()
        });
        Some(stored::Input {
            topic: topic.clone(),
            partitions: read.map(|(at, _)| at.partition + 1).max()?,
            ..stored::Input::default()
        })
    };
    let unlisted = Vec::from_iter(inputs.into_iter().filter(is_unlisted).filter_map(as_read));
    old.former_inputs.extend(unlisted);
}

/// An app whose offsets were deleted begins again, with the records that all partitions still have.
fn added_from(input: &stored::Input, old: &stored::Plan, commits: &GroupCommits) -> Option<u32> {
    let first = old.known_input(&input.topic)?.first_added_partition();
    let is_read = commits.offsets.keys().any(|at| *at.topic == *input.topic);
    (is_read && (1..input.partitions).contains(&first)).then_some(first)
}

/// By partition, the watermark of the task that has committed a topic last.
fn task_watermarks(commits: &GroupCommits, topic: &str) -> Vec<i64> {
    let mut all = Vec::new();
    for (at, commit) in commits.offsets.iter().filter(|(at, _)| *at.topic == *topic) {
        if let Some(metadata) = Metadata::parse(&commit.metadata) {
            let partition = at.partition as usize;
            all.resize(all.len().max(partition + 1), i64::MIN);
            all[partition] = metadata.task_watermark_ms;
        }
    }
    all
}

/// Whether a topic matches a pattern that the app has read before. It is then read from its start.
fn is_newcomer(instance: &Instance, topic: &str, old: &stored::Plan) -> bool {
    instance.graph.inputs().any(|input| {
        let mut read = old.known_inputs();
        pattern::matches(&input.name, topic)
            && read.any(|other| pattern::matches(&input.name, &other.topic))
    })
}

/// Records which topic an input is and where the app begins in it, or checks what was recorded.
async fn pin_input(
    admin: &Admin,
    plan: &Plan,
    input: &mut stored::Input,
    existing: &Catalog,
    is_newcomer: bool,
) -> Result<()> {
    let name = &input.topic;
    let Some(reading) = plan
        .reading(name)
        .filter(|reading| reading.moved_format.is_none())
    else {
        return Ok(());
    };
    if reading.topic.clock == Clock::Ingestion {
        let configs = describe(admin, name).await?.configs;
        if configs
            .get("message.timestamp.type")
            .is_none_or(|kind| kind != "LogAppendTime")
        {
            return Err(Error::Invalid(format!(
                "`ingestion_time` needs message.timestamp.type=LogAppendTime on the topic {name}"
            )));
        }
    }
    let id = existing[name].0.to_string();
    if input.id == id {
        return Ok(());
    }
    if !input.id.is_empty() {
        return Err(Error::Incompatible(format!(
            "its input {name} was deleted and created again (the id was {} and is {id})",
            input.id
        )));
    }
    input.id = id;
    let start = match reading.topic.start {
        _ if is_newcomer => return Ok(()),
        Start::Earliest => return Ok(()),
        Start::Latest => StartOffset::Latest,
        Start::At(time) => StartOffset::Timestamp(time.as_millis().max(0)),
    };
    for partition in 0..input.partitions {
        input
            .starts
            .push(admin.find_offset(name, partition, start).await?.offset.0);
    }
    Ok(())
}
