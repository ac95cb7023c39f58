//! Runs an app to the end of its input.
//!
//! Ending time closes all windows, which must not happen to an app that runs elsewhere. So this
//! copy begins only when it has all tasks. A topic gets its end when its writers have finished.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::GroupMember;

use super::assignment::Assignment;
use super::partition_of;
use super::session::{End, Session, next_change};
use crate::error::{Error, Result};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long to wait for all tasks, beyond the session timeout of a copy that may have died.
const PATIENCE: Duration = Duration::from_secs(30);

/// Follows the group until this copy has all tasks, unless the session ends first.
pub(super) async fn await_all_tasks(
    session: &Session,
    member: &mut GroupMember,
    assignment: &mut Assignment<'_>,
) -> Result<Option<End>> {
    let patience = session.instance.settings.session_timeout + PATIENCE;
    while !assignment.has_all_tasks() {
        let change = tokio::time::timeout(patience, next_change(member, assignment)).await;
        if let Some(end) = change.map_err(|_| not_alone())?? {
            return Ok(Some(end));
        }
    }
    Ok(None)
}

pub(super) async fn run(
    session: &Session,
    member: &mut GroupMember,
    assignment: &mut Assignment<'_>,
) -> Result<End> {
    set_ends(session).await?;
    for task in assignment.tasks_to_start() {
        assignment.start(task).await;
    }
    let finishing = async {
        while !set_ends(session).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(End::Stopped)
    };
    let disturbed = async {
        while assignment.has_all_tasks() {
            if let Some(end) = next_change(member, assignment).await? {
                return Ok(end);
            }
        }
        Err(not_alone())
    };
    tokio::select! {
        end = finishing => end,
        end = disturbed => end,
    }
}

fn not_alone() -> Error {
    Error::Invalid("`run_to_end` needs all tasks, and another copy has some. Stop it first".into())
}

/// Returns whether all tasks have finished.
async fn set_ends(session: &Session) -> Result<bool> {
    let (instance, plan) = (&session.instance, session.plan());
    let unfinished = plan
        .tasks()
        .filter(|task| !instance.board().finished.contains(task));
    let unfinished: Vec<_> = unfinished.map(|task| task.stage).collect();
    let is_complete = |topic: &Arc<str>| {
        plan.writers_of(topic)
            .all(|stage| !unfinished.contains(&stage))
    };
    for task in Vec::from_iter(plan.tasks()) {
        for topic in session.topics_of(task) {
            let partition = partition_of(&topic, task.partition);
            if !instance.board().ends.contains_key(&partition) && is_complete(&topic) {
                let end = instance
                    .client
                    .admin()
                    .high_watermark(&topic, task.partition)
                    .await?;
                instance.board().ends.insert(partition, end.0);
            }
        }
    }
    Ok(unfinished.is_empty())
}
