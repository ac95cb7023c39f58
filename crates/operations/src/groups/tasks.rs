//! The parts of a heartbeat that are for the assignor `task`.

use std::collections::{BTreeMap, BTreeSet};

use highwater_config::GroupsConfig;
pub use highwater_coordinator::Stage;
use highwater_coordinator::{Assignor, TaskId, Tasks};
use highwater_proto::{ApiError, CollectTree as _};

use super::Heartbeat;
use super::intake::{check_items, invalid, is_name};

/// Standbys of one task. Each of them reads all changes of the task's state.
const MAX_STANDBYS: u32 = 16;

/// What a member says about its tasks, unchecked.
#[derive(Clone, Debug, Default)]
pub struct TaskReport {
    /// With their names.
    pub stages: Vec<(String, Stage)>,
    pub standbys: u32,
    /// How many records each copy of state is behind.
    pub lags: Vec<(TaskId, u64)>,
}

/// The stages of a heartbeat. The limit on subscribed topics also bounds their number.
pub(super) fn stages(beat: &Heartbeat<'_>, assignor: Option<Assignor>) -> Result<Tasks, ApiError> {
    let TaskReport {
        stages, standbys, ..
    } = &beat.tasks;
    if stages.is_empty() && *standbys == 0 {
        return Ok(Tasks::default());
    }
    if assignor != Some(Assignor::Task) {
        return Err(invalid(
            "`stages` and `standbys` require the assignor `task`",
        ));
    }
    if *standbys > MAX_STANDBYS {
        return Err(invalid(format!(
            "`standbys` must be at most {MAX_STANDBYS}"
        )));
    }
    let mut free: BTreeSet<_> = beat
        .subscription
        .iter()
        .flat_map(|wanted| &wanted.names)
        .collect_tree();
    let mut by_name = BTreeMap::new();
    for (name, stage) in stages {
        if !is_name(name) || by_name.insert(name.clone(), stage.clone()).is_some() {
            return Err(invalid("each stage needs a unique name of 1 to 249 bytes"));
        }
        if stage.names().is_empty() || !stage.names().iter().all(|topic| free.remove(topic)) {
            return Err(invalid(format!(
                "stage {name} needs topics that are in `topics` and in no other stage"
            )));
        }
    }
    Ok(Tasks {
        stages: by_name,
        standbys: *standbys,
    })
}

pub(super) fn lags(
    report: &TaskReport,
    config: &GroupsConfig,
) -> Result<BTreeMap<TaskId, u64>, ApiError> {
    check_items(report.lags.len(), config)?;
    Ok(report.lags.iter().cloned().collect_tree())
}
