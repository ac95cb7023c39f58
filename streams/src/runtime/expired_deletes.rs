//! Keeps an app from going on with rows whose deletes it can no longer read.
//!
//! A compacted topic drops a delete `delete.retention.ms` after it has cleaned past it. No offset
//! goes out of range then, and the broker does not say whether there was one.

use std::time::Duration;

use highwater_client::{GroupCommits, Offset, PartitionDescription, TopicDescription};
use highwater_streams_plan as stored;

use super::{Instance, wall_clock};
use crate::error::{Error, Result};
use crate::task::Progress;

/// The brokers' default.
const DEFAULT_RETENTION: Duration = Duration::from_hours(24);
/// A broker that has just started says how far it has cleaned after `compaction.check_ms`, 15 s by
/// default. An older one never does.
const MAX_LOOKS: u32 = 60;
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Fails if a table is cleaned past the app's offset, and the app has paused for longer than the
/// table keeps deletes. The pause counts from the last commit of any task, since an idle one makes
/// none.
pub(super) async fn check(
    instance: &Instance,
    plan: &stored::Plan,
    commits: &GroupCommits,
) -> Result<()> {
    let Some(last) = commits.offsets.values().map(|it| it.committed_at_ms).max() else {
        return Ok(());
    };
    let pause = Duration::from_millis((wall_clock().as_millis() - last).try_into().unwrap_or(0));
    let admin = instance.client.admin();
    let inputs = plan.stages.iter().flat_map(|stage| &stage.inputs);
    let mut looks = 0..MAX_LOOKS;
    for input in inputs.filter(|input| input.is_table && input.moved_format.is_none()) {
        let (name, mut topic) = (&input.topic, admin.topic(&input.topic).await?);
        if retention(&topic).is_none_or(|retention| pause <= retention) {
            continue;
        }
        let is_unknown = |(of, offset): (&PartitionDescription, Offset)| {
            of.compaction().is_none() && of.end != offset
        };
        while positions(&topic, commits).any(is_unknown) && looks.next().is_some() {
            tokio::time::sleep(LOOK_INTERVAL).await;
            topic = admin.topic(name).await?;
        }
        let overtaken = positions(&topic, commits)
            .find(|(of, offset)| of.compaction().is_some_and(|it| it.clean_offset > *offset));
        if let Some(partition) = overtaken.map(|(of, _)| of.partition) {
            // The topic may keep them longer. This tells a user who cannot see that what to grant.
            admin.topic_with_configs(name).await?;
            return Err(Error::Incompatible(format!(
                "it has paused for {} ms, and deletes of {name}/{partition} that it has not read \
                 may have expired, so their rows would stay. If there were none, or to go on \
                 without them, raise delete.retention.ms of {name} well above that pause",
                pause.as_millis()
            )));
        }
    }
    Ok(())
}

/// `None` if the topic is not compacted. Its configs are empty if the user may not read them.
fn retention(topic: &TopicDescription) -> Option<Duration> {
    let config = |name| topic.configs.get(name);
    let ms = config("delete.retention.ms").and_then(|ms| ms.parse().ok());
    config("cleanup.policy")
        .is_none_or(|policy| policy.contains("compact"))
        .then(|| ms.map_or(DEFAULT_RETENTION, Duration::from_millis))
}

/// The partitions that the app has read, and up to where. An offset that a command has set has no
/// watermarks.
fn positions<'a>(
    topic: &'a TopicDescription,
    commits: &'a GroupCommits,
) -> impl Iterator<Item = (&'a PartitionDescription, Offset)> {
    let read = commits.offsets.iter().filter(|(at, commit)| {
        *at.topic == *topic.name
            && commit.offset.0 > 0
            && Progress::parse(0, &commit.metadata).is_some()
    });
    read.filter_map(|(at, commit)| {
        Some((topic.partitions.get(at.partition as usize)?, commit.offset))
    })
}
