//! Warns an app that goes on with rows whose deletes it may no longer be able to read.

use highwater_client::{GroupCommits, PartitionDescription};
use highwater_streams_plan::{Plan, ResumedTable};

use super::{Instance, wall_clock};
use crate::error::Result;
use crate::task::Progress;

/// The pause counts from the last commit of any task, since an idle one makes none.
pub(super) async fn warn(instance: &Instance, plan: &Plan, commits: &GroupCommits) -> Result<()> {
    let Some(last) = commits.offsets.values().map(|it| it.committed_at_ms).max() else {
        return Ok(());
    };
    let inputs = plan.stages.iter().flat_map(|stage| &stage.inputs);
    for input in inputs.filter(|input| input.is_table && input.moved_format.is_none()) {
        let topic = instance.client.admin().topic(&input.topic).await?;
        let warning = |of: &PartitionDescription| {
            let mut commits = commits.offsets.iter();
            let (_, commit) = commits.find(|(at, _)| at.is(&topic.name, of.partition))?;
            // An offset that a command has set has no watermarks.
            Progress::parse(0, &commit.metadata)?;
            let table = ResumedTable {
                topic: &topic.name,
                configs: &topic.configs,
                partition: of.partition,
                clean_offset: of.compaction().map_or(of.end, |it| it.clean_offset).0,
                offset: commit.offset.0,
                pause_ms: wall_clock().as_millis() - last,
            };
            table.warning()
        };
        if let Some(warning) = topic.partitions.iter().find_map(warning) {
            instance.warn(&format!("deletes of {}", topic.name), warning);
        }
    }
    Ok(())
}
