//! Creates the topics that an app writes, and learns what the brokers accept in them.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client::{Admin, NewTopic, TopicDescription};
use highwater_streams_plan::{self as stored, configs, topics};

use super::MAX_WRITE_BYTES;
use super::deployment::Catalog;
use crate::error::{Error, Result};
use crate::task::Limits;
use crate::topology::Plan;

/// How long a changelog keeps deletes. An older checkpoint could miss one.
pub(super) const DELETE_RETENTION: Duration = Duration::from_hours(24);
/// Only closed segments are compacted or deleted.
const SEGMENT_BYTES: u64 = 64 << 20;
pub(super) const PLAN_SEGMENT_BYTES: u64 = 1 << 20;
/// What a topic that `to_each` creates is taken to accept, until it is known.
const DEFAULT_BATCH_BYTES: usize = 1_000_000;
const DEFAULT_AHEAD_MS: i64 = 3_600_000;

pub(super) fn owned_topic(app: &str, name: &str) -> NewTopic {
    NewTopic::new(name).configs(configs::owned(app))
}

fn lasting_topic(app: &str, name: &str, segment_bytes: u64) -> NewTopic {
    NewTopic::new(name).configs(configs::lasting(app, segment_bytes))
}

pub(super) fn compacted_topic(app: &str, name: &str, segment_bytes: u64) -> NewTopic {
    lasting_topic(app, name, segment_bytes)
        .config("cleanup.policy", "compact")
        .config("delete.retention.ms", DELETE_RETENTION.as_millis())
}

/// The topics that the app writes: name, partitions, and how to create it if the app owns it.
fn written_topics(plan: &Plan, stored: &stored::Plan) -> Vec<(String, u32, Option<NewTopic>)> {
    let compacted = |name: String, partitions, segment_bytes| {
        let topic = compacted_topic(&plan.app, &name, segment_bytes);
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
        let topic = plan
            .is_moved(name)
            .then(|| lasting_topic(&plan.app, name, SEGMENT_BYTES));
        written.push((name.to_string(), *partitions, topic));
    }
    written
}

/// Creates what is missing, and notes the limits of each topic in the plan.
pub(super) async fn create_topics(
    admin: &Admin,
    plan: &mut Plan,
    stored: &stored::Plan,
    existing: &Catalog,
) -> Result<Catalog> {
    let mut created = Catalog::new();
    for (name, partitions, owned) in written_topics(plan, stored) {
        let is_owned = owned.is_some();
        if !existing.contains_key(&name) {
            let topic = owned.unwrap_or_else(|| {
                if plan.is_compacted(&name) {
                    NewTopic::new(&name).config("cleanup.policy", "compact")
                } else {
                    NewTopic::new(&name)
                }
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

/// Gives a changelog a partition for each task, and returns how many it has. An operator keeps its
/// own number of partitions, so no key moves when its stage gains or loses a wider input.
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
        needs_key: configs::is_compacted(configs),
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
pub(super) async fn describe(admin: &Admin, topic: &str) -> Result<TopicDescription> {
    Ok(admin.topic_with_configs(topic).await?)
}

/// Readers of a topic that the app no longer writes must not wait for it.
pub(super) async fn drop_watermarks(admin: &Admin, plan: &Plan, existing: &Catalog) -> Result<()> {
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
