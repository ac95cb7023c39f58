//! Adds the retry topics that replays have created to the stages of their inputs.

use std::collections::HashSet;
use std::sync::Arc;

use futures::FutureExt;
use highwater_client::{Client, GroupCommits, Reason, StartOffset};
use highwater_streams_plan::{self as stored, topics};

use super::deployment::Catalog;
use super::{Instance, leftovers};
use crate::error::Result;
use crate::task::{ChangedKeys, Offsets, Retrying};
use crate::topology::{Plan, RetryTopic};

/// Lets each stage read the retry topics of its inputs.
pub(super) fn attach(plan: &mut Plan, existing: &Catalog) {
    for stage in &mut plan.stages {
        for (source, step) in stage.steps.iter().enumerate() {
            let Some(reading) = step.node.reading() else {
                continue;
            };
            let name = topics::retry(&plan.app, &reading.topic.name);
            match existing.get(&name) {
                Some((_, partitions)) if *partitions <= step.partitions => {
                    stage.retries.push(RetryTopic {
                        name: name.into(),
                        partitions: *partitions,
                        source,
                    });
                }
                Some(_) => plan.warnings.push(format!(
                    "{name} is not read, because it has more partitions than {} has now. Delete \
                     it, so that a replay can create it again",
                    reading.topic.name
                )),
                None => {}
            }
        }
    }
}

/// Tells replays and tasks what a retried record would do. The plan must have the limits of its
/// outputs, which show whether they are compacted.
pub(super) fn note_destinations(instance: &Instance, plan: &mut Plan, stored: &mut stored::Plan) {
    stored.destinations = plan.destinations();
    if plan.stages.iter().all(|stage| stage.retries.is_empty()) {
        return;
    }
    let client = instance.client.clone();
    plan.retrying = Some(Arc::new(Retrying {
        destinations: stored.destinations.clone(),
        find_changed_keys: Box::new(move |from| changed_keys(client.clone(), from).boxed()),
    }));
}

/// The retry topics of the plan's inputs that exist.
pub(super) fn existing<'a>(plan: &Plan, existing: &'a Catalog) -> impl Iterator<Item = &'a String> {
    existing.keys().filter(|name| {
        let parts = topics::parse_retry(name);
        parts.is_some_and(|(app, input)| app == plan.app && plan.reading(input).is_some())
    })
}

/// Whether replayed records of an input wait in its retry topic.
pub(super) async fn has_unread(
    instance: &Instance,
    existing: &Catalog,
    commits: &GroupCommits,
    input: &str,
) -> Result<bool> {
    let name = topics::retry(&instance.settings.name, input);
    let Some(&(_, partitions)) = existing.get(&name) else {
        return Ok(false);
    };
    leftovers::has_unread(instance, commits, &name, partitions, |_| true).await
}

/// Reads the committed records from these offsets on, and all those of partitions that have none.
async fn changed_keys(client: Client, from: Offsets) -> Result<ChangedKeys> {
    let admin = client.admin();
    let mut keys = HashSet::new();
    for (topic, offsets) in from {
        let partitions = match admin.topic(&topic).await {
            Ok(described) => described.partitions,
            Err(error) if error.reason() == Reason::UnknownTopicOrPartition => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        for partition in partitions.iter().map(|it| it.partition) {
            let offset = offsets.get(partition as usize).copied().unwrap_or(0);
            let consumer = client.consumer().skip_deleted();
            let consumer = consumer.assign(&topic, partition, StartOffset::at(offset));
            let mut consumer = consumer.build().await?;
            while let Some(record) = consumer.next_until_end().await? {
                keys.insert(record.key.as_deref().map(Vec::from));
            }
            let start = admin.find_offset(&topic, partition, StartOffset::Earliest);
            if start.await?.offset.0 > offset {
                return Ok(None);
            }
        }
    }
    Ok(Some(keys))
}
