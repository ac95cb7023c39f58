//! Fits a program to the cluster: checks its inputs and its stored plan, and creates its topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Admin, GroupCommits, NewTopic, StartOffset, TopicDescription, TopicId};
use highwater_streams_plan::{self as stored, topics};

use super::expired_deletes::{FirstReads, note_first_reads};
use super::plan_topic::Reading;
use super::young_tables::{self, UnreadTable};
use super::{
    Instance, MAX_WRITE_BYTES, halt, leftovers, misplaced, old_instances, published, rereads,
    set_aside, superseded,
};
use crate::Start;
use crate::error::{Error, Result};
use crate::task::Limits;
use crate::topic::{Clock, pattern};
use crate::topology::Plan;

/// How long a state log keeps deletes. An older checkpoint could miss one.
pub(super) const DELETE_RETENTION: Duration = Duration::from_hours(24);
/// Only closed segments are compacted or deleted.
const SEGMENT_BYTES: u64 = 64 << 20;
const PLAN_SEGMENT_BYTES: u64 = 1 << 20;
/// An app whose input has no watermark yet looks for new writers more often than this.
const READERS_NOTICE: Duration = Duration::from_secs(1);
/// What a topic that `to_each` creates is taken to accept, until it is known.
const DEFAULT_BATCH_BYTES: usize = 1_000_000;
const DEFAULT_AHEAD_MS: i64 = 3_600_000;

/// The id and the number of partitions of topics.
pub(super) type Catalog = BTreeMap<String, (TopicId, u32)>;

pub(super) struct Deployment {
    pub(super) plan: Arc<Plan>,
    pub(super) stored: stored::Plan,
    /// The topics that the plan was made for.
    pub(super) topics: Catalog,
    /// Those of them that the program does not name, but has found.
    found: BTreeSet<String>,
    pub(super) first_reads: FirstReads,
    /// The tables of lookups that may yet turn out to be younger than their events.
    pub(super) unread_tables: Vec<UnreadTable>,
}

impl Deployment {
    /// Nothing is created or stored unless all checks against the stored plan pass. `last` is the
    /// plan of a copy that has run already, and must not replace that of a later program.
    pub(super) async fn new(instance: &Instance, last: Option<&stored::Plan>) -> Result<Self> {
        loop {
            match Self::try_new(instance, last).await? {
                Some(deployment) => return Ok(deployment),
                None => old_instances::stand_by(instance).await?,
            }
        }
    }

    /// Like [`Deployment::new`], but returns `None` instead of waiting for [`old_instances`].
    pub(super) async fn try_new(
        instance: &Instance,
        last: Option<&stored::Plan>,
    ) -> Result<Option<Self>> {
        loop {
            let deployment = Self::attempt(instance, last).await;
            let deployment = deployment.map_err(|error| misplaced::explain(instance, error))?;
            if old_instances::are_members(instance).await? {
                return Ok(None);
            }
            if deployment.is_some() {
                return Ok(deployment);
            }
        }
    }

    /// `None` if another copy has stored a plan meanwhile, after a wait for a later program, if
    /// old instances still use the stored plan, or if an input turns out to have misplaced keys.
    async fn attempt(instance: &Instance, last: Option<&stored::Plan>) -> Result<Option<Self>> {
        let admin = instance.client.admin();
        let app = &instance.settings.name;
        let (existing, mut reading, commits) = read_stored(instance).await?;
        if let Some(note) = last.and_then(|it| superseded::absence(instance, it, &reading.plan)) {
            superseded::stay_out(instance, note, reading).await?;
            return Ok(None);
        }
        halt::check(instance, &reading)?;
        let mut old = reading.plan.clone();
        update_past(instance, &mut old, &commits, &existing);
        misplaced::add_findings(instance, &mut old, &existing);
        let sizes = existing
            .iter()
            .map(|(name, (_, size))| (name.clone(), *size))
            .collect();
        let tolerance = instance.settings.tolerance;
        let mut plan = Plan::new(app, &instance.graph, &sizes, &old, tolerance)?;
        let mut stored = plan.succeed(&old)?;
        let rerouted = |last| superseded::absence_for_routes([last, &stored], &old);
        if let Some(note) = last.and_then(rerouted) {
            superseded::stay_out(instance, note, reading).await?;
            return Ok(None);
        }
        let exists = |input: &stored::Input| existing.contains_key(&input.topic);
        stored.former_inputs.retain(exists);
        leftovers::check(instance, &plan, [&old, &stored], &existing, &commits).await?;
        locate_inputs(
            instance,
            &mut plan,
            (&old, &mut stored),
            &existing,
            &commits,
        )
        .await?;
        if misplaced::sample(instance, &plan, [&old, &stored], &commits).await? {
            return Ok(None);
        }
        let mut unread = young_tables::unread_tables(&instance.graph, &stored, &existing, &commits);
        if last.is_none() {
            unread = young_tables::check(instance, &plan, unread).await?;
        }
        if old.version < stored.version && old_instances::are_members(instance).await? {
            return Ok(None);
        }
        published::find_writers(instance, &mut plan, &existing).await?;
        let mut topics = create_topics(&admin, &mut plan, &stored, &existing).await?;
        let found = found_topics(instance, &plan, &existing);
        topics.extend(found.iter().map(|name| (name.clone(), existing[name])));
        if stored != old && !reading.replace(&stored).await? {
            return Ok(None);
        }
        // The plan does not say what is published, and the copy that stored it may have ended here.
        if stored != old || last.is_none() {
            drop_watermarks(&admin, &plan, &existing).await?;
        }
        if old.version < stored::VERSION {
            set_aside::end_expiry(instance, &existing).await;
        }
        misplaced::announce(instance, &commits);
        announce(instance, &plan, &existing).await;
        Ok(Some(Self {
            first_reads: note_first_reads(instance, &stored, reading, &commits).await?,
            unread_tables: unread,
            plan: Arc::new(plan),
            stored,
            topics,
            found,
        }))
    }

    /// Whether no topic has grown or been deleted, and no input has come.
    pub(super) async fn is_current(&self, instance: &Instance) -> Result<bool> {
        let existing = catalog(&instance.client.admin()).await?;
        // A newer program deletes the watermarks of outputs that it drops, and its plan must stay.
        let known = self.topics.iter();
        let mut known = known.filter(|(name, _)| {
            topics::parse_watermarks(name).is_none_or(|(app, _)| app != self.plan.app)
        });
        Ok(known.all(|(name, known)| existing.get(name) == Some(known))
            && found_topics(instance, &self.plan, &existing) == self.found)
    }
}

/// The cluster's topics, and the plan and the offsets that the app has stored.
async fn read_stored(instance: &Instance) -> Result<(Catalog, Reading<'_>, GroupCommits)> {
    let admin = instance.client.admin();
    let existing = catalog(&admin).await?;
    let mut reading = Reading::new(instance);
    if !existing.contains_key(&topics::plan(&instance.settings.name)) {
        return Ok((existing, reading, GroupCommits::default()));
    }
    // The offsets go first, so that none is of a plan that another instance stores meanwhile.
    let commits = leftovers::fetch_commits(instance).await?;
    reading.read_on().await?;
    // Another instance may have created topics and stored its plan in the meantime.
    Ok((catalog(&admin).await?, reading, commits))
}

/// Notes in the new plan where the app begins in each input, and what it reads a second time.
async fn locate_inputs(
    instance: &Instance,
    plan: &mut Plan,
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
    if old.stages.is_empty() {
        new.rereads = rereads::after_reset(instance, new, existing, commits).await?;
    }
    plan.rereads.clone_from(&new.rereads);
    Ok(())
}

/// Gives the warnings of a plan, and lets other apps notice new watermarks of their inputs.
async fn announce(instance: &Instance, plan: &Plan, existing: &Catalog) {
    for warning in &plan.warnings {
        instance.warn(warning, warning);
    }
    let is_news = |output: &Arc<str>| {
        existing.contains_key(&**output)
            && !existing.contains_key(&topics::watermarks(&plan.app, output))
    };
    if plan.published().keys().any(is_news) {
        tokio::time::sleep(READERS_NOTICE).await;
    }
}

/// Makes [`stored::Plan::known_inputs`] fit the cluster. A topic that was created anew has no past.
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
            *at.topic == **topic && stored::progress::filled_epoch(&commit.metadata).is_some()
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

/// An app whose offsets were deleted begins anew, with the records that all partitions still have.
fn added_from(input: &stored::Input, old: &stored::Plan, commits: &GroupCommits) -> Option<u32> {
    let first = old.known_input(&input.topic)?.first_added_partition();
    let is_read = commits.offsets.keys().any(|at| *at.topic == *input.topic);
    (is_read && (1..input.partitions).contains(&first)).then_some(first)
}

/// By partition, the watermark of the task that has committed a topic last.
fn task_watermarks(commits: &GroupCommits, topic: &str) -> Vec<i64> {
    let mut all = Vec::new();
    for (at, commit) in commits.offsets.iter().filter(|(at, _)| *at.topic == *topic) {
        if let Some(metadata) = stored::progress::Metadata::parse(&commit.metadata) {
            let partition = at.partition as usize;
            all.resize(all.len().max(partition + 1), i64::MIN);
            all[partition] = metadata.task_watermark_ms;
        }
    }
    all
}

/// The inputs, and the topics with their watermarks.
fn found_topics(instance: &Instance, plan: &Plan, existing: &Catalog) -> BTreeSet<String> {
    let graph = &instance.graph;
    let inputs = graph
        .inputs()
        .flat_map(|it| graph.matching(&it.name, existing));
    let all = inputs.chain(published::of_inputs(plan, existing));
    all.cloned().collect()
}

/// Whether a topic matches a pattern that the app has read before. It is then read from its start.
fn is_newcomer(instance: &Instance, topic: &str, old: &stored::Plan) -> bool {
    instance.graph.inputs().any(|input| {
        let mut read = old.known_inputs();
        pattern::matches(&input.name, topic)
            && read.any(|other| pattern::matches(&input.name, &other.topic))
    })
}

/// Readers of a topic that the app no longer writes must not wait for it.
async fn drop_watermarks(admin: &Admin, plan: &Plan, existing: &Catalog) -> Result<()> {
    let published = plan.published();
    for (name, (id, _)) in existing {
        if let Some((app, output)) = topics::parse_watermarks(name)
            && app == plan.app
            && !published.contains_key(output)
            && describe(admin, name).await?.configs.get("owner") == Some(&plan.app)
        {
            admin.override_owner().delete_topic(name, Some(*id)).await?;
        }
    }
    Ok(())
}

async fn catalog(admin: &Admin) -> Result<Catalog> {
    let topics = admin.topics().await?.into_iter();
    Ok(topics
        .map(|topic| (topic.name, (topic.id, topic.partitions)))
        .collect())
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

pub(super) fn owned_topic(app: &str, name: &str) -> NewTopic {
    NewTopic::new(name)
        .config("owner", app)
        .config("max.message.bytes", MAX_WRITE_BYTES)
        .config("message.timestamp.after.max.ms", i64::MAX)
}

/// The topics that the app writes: name, partitions, and how to create it if the app owns it.
fn written_topics(plan: &Plan, stored: &stored::Plan) -> Vec<(String, u32, Option<NewTopic>)> {
    let lasting = |name: &str, segment_bytes: u64| {
        owned_topic(&plan.app, name)
            .config("retention.ms", -1)
            .config("retention.bytes", -1)
            .config("segment.bytes", segment_bytes)
    };
    let compacted = |name: String, partitions, segment_bytes| {
        let topic = lasting(&name, segment_bytes)
            .config("cleanup.policy", "compact")
            .config("delete.retention.ms", DELETE_RETENTION.as_millis());
        (name, partitions, Some(topic))
    };
    let mut written = vec![compacted(topics::plan(&plan.app), 1, PLAN_SEGMENT_BYTES)];
    for stage in &stored.stages {
        written.extend(
            stage
                .state_topic
                .clone()
                .map(|name| compacted(name, stage.tasks, SEGMENT_BYTES)),
        );
    }
    let watermarks = plan.published().into_keys();
    let watermarks = watermarks.map(|output| topics::watermarks(&plan.app, &output));
    let watermarks = watermarks.filter(|name| highwater_proto::is_topic_name(name));
    written.extend(watermarks.map(|name| compacted(name, 1, PLAN_SEGMENT_BYTES)));
    for (name, partitions) in &plan.outputs {
        let topic = plan.is_moved(name).then(|| lasting(name, SEGMENT_BYTES));
        written.push((name.to_string(), *partitions, topic));
    }
    written
}

/// Creates what is missing, and notes the limits of each topic in the plan.
async fn create_topics(
    admin: &Admin,
    plan: &mut Plan,
    stored: &stored::Plan,
    existing: &Catalog,
) -> Result<Catalog> {
    let mut created = Catalog::new();
    for (name, partitions, owned) in written_topics(plan, stored) {
        let is_owned = owned.is_some();
        if !existing.contains_key(&name) {
            let topic = owned.unwrap_or_else(|| match plan.is_compacted(&name) {
                true => NewTopic::new(&name).config("cleanup.policy", "compact"),
                false => NewTopic::new(&name),
            });
            admin.ensure_topic(topic.partitions(partitions)).await?;
        }
        let topic = describe(admin, &name).await?;
        if is_owned && topic.configs.get("owner") != Some(&plan.app) {
            return Err(Error::Invalid(format!(
                "it needs the topic {name}, which exists and is not its own. Rename the app"
            )));
        }
        let is_log = |stage: &stored::Stage| stage.state_topic.as_ref() == Some(&name);
        let mut found = size(&topic);
        if stored.stages.iter().any(is_log) {
            found = widen_log(admin, &topic, partitions).await?;
        } else if found != partitions {
            return Err(Error::Incompatible(format!(
                "{name} has {found} partitions, and the app needs {partitions}"
            )));
        }
        plan.limits
            .insert(name.as_str().into(), limits(&topic.configs));
        created.insert(name, (topic.id, found));
    }
    for name in [topics::late(&plan.app), topics::dead(&plan.app)] {
        plan.limits
            .entry(name.into())
            .or_insert(limits(&BTreeMap::new()));
    }
    for pattern in Vec::from_iter(plan.output_patterns().cloned()) {
        let assumed = Limits {
            batch_bytes: DEFAULT_BATCH_BYTES,
            ahead_ms: with_margin(DEFAULT_AHEAD_MS),
            needs_key: false,
        };
        plan.limits.insert(pattern, assumed);
    }
    Ok(created)
}

/// Gives a state log a partition for each task, and returns how many it has. A step keeps its own
/// number of partitions, so no key moves when its stage merges a wider topic, or no longer does.
async fn widen_log(admin: &Admin, log: &TopicDescription, tasks: u32) -> Result<u32> {
    if size(log) >= tasks {
        return Ok(size(log));
    }
    let added = admin
        .override_owner()
        .add_partitions(&log.name, tasks)
        .await;
    match added {
        Ok(()) => Ok(tasks),
        // Another copy may have been faster.
        Err(error) => match size(&describe(admin, &log.name).await?) {
            found if found >= tasks => Ok(found),
            _ => Err(error.into()),
        },
    }
}

fn size(topic: &TopicDescription) -> u32 {
    u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX)
}

/// Allows for a broker whose clock is behind.
fn with_margin(ahead_ms: i64) -> i64 {
    ahead_ms / 10 * 9
}

fn limits(configs: &BTreeMap<String, String>) -> Limits {
    let batch_bytes = configs
        .get("max.message.bytes")
        .and_then(|bytes| bytes.parse().ok());
    let ahead_ms = configs
        .get("message.timestamp.after.max.ms")
        .and_then(|ms| ms.parse().ok());
    Limits {
        batch_bytes: batch_bytes.unwrap_or(MAX_WRITE_BYTES).min(MAX_WRITE_BYTES),
        ahead_ms: with_margin(ahead_ms.unwrap_or(i64::MAX)),
        needs_key: configs
            .get("cleanup.policy")
            .is_some_and(|policy| policy.contains("compact")),
    }
}

/// Creates a topic that the program has chosen for an event. Returns whether it is as the plan has
/// assumed.
pub(super) async fn create_chosen(admin: &Admin, plan: &Plan, name: &str) -> Result<bool> {
    let partitions = plan.size_of(name);
    let topic = NewTopic::new(name).partitions(partitions);
    admin.ensure_topic(topic).await?;
    let topic = describe(admin, name).await?;
    let real = limits(&topic.configs);
    let fits = |assumed: Limits| {
        real.batch_bytes >= assumed.batch_bytes && real.ahead_ms >= assumed.ahead_ms
    };
    Ok(topic.partitions.len() == partitions as usize
        && !real.needs_key
        && plan.limits_of(name).is_some_and(fits))
}

/// Fails if the user may not see the topic's configs, which say what the app can write there.
async fn describe(admin: &Admin, topic: &str) -> Result<TopicDescription> {
    Ok(admin.topic_with_configs(topic).await?)
}
