//! Stops an app whose state may be wrong, and keeps it stopped until somebody has decided.

use highwater_streams_plan::{HALT_KEY, progress::Metadata};

use super::deployment::Deployment;
use super::plan_topic::{PlanWriter, Reading};
use super::{Instance, offsets};
use crate::error::{Error, Result};

/// Fails if the plan topic says that the app must not run.
pub(super) fn check(instance: &Instance, stored: &Reading) -> Result<()> {
    match stored.value(HALT_KEY)? {
        Some(cause) => Err(error(instance, cause)),
        None => Ok(()),
    }
}

/// Stores the cause, which stops the other instances too. Returns the error to end with.
pub(super) async fn store(instance: &Instance, cause: String) -> Result<Error> {
    PlanWriter::new(instance)?.write(HALT_KEY, &cause).await?;
    Ok(error(instance, cause))
}

fn error(instance: &Instance, cause: String) -> Error {
    Error::Halted {
        app: instance.settings.name.clone(),
        cause,
    }
}

/// Halts an app that has read further in a partition than the partition now reaches. The app would
/// skip the next records there.
pub(super) async fn check_offsets(instance: &Instance, deployment: &Deployment) -> Result<()> {
    let admin = instance.client.admin();
    let commits = offsets::fetch_commits(instance).await?;
    let stages = &deployment.stored.stages;
    for input in stages.iter().flat_map(|stage| &stage.inputs) {
        let topic = &input.topic;
        for described in admin.topic(topic).await?.partitions {
            let partition = described.partition;
            let Some(commit) = offsets::commit_in(&commits, topic, partition) else {
                continue;
            };
            if commit.offset <= described.end || Metadata::parse(&commit.metadata).is_none() {
                continue;
            }
            // The end in a description is not confirmed by the leader, and may be too low.
            let end = admin.high_watermark(topic, partition).await?;
            if commit.offset > end {
                let cause = format!(
                    "it has read {topic}/{partition} up to offset {}, and a recovery or a repair \
                     has set that partition back to {end}. If you keep the state, set the app's \
                     offset there to {end} with `highwater group seek --override-owner`",
                    commit.offset
                );
                return Err(store(instance, cause).await?);
            }
        }
    }
    Ok(())
}
