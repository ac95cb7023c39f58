//! Runs an app to the end of its input.
//!
//! A task follows the others to their last positions, and `run_to_end` then closes all windows.
//! Neither must happen to an app that runs elsewhere, so this instance begins only when it has all
//! tasks. A topic gets its end when its writers have finished.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{GroupMember, TopicPartition};

use super::assignment::Assignment;
use super::partition_of;
use super::session::{End, Session, next_change};
use crate::error::{Error, Result};
use crate::task;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long to wait for all tasks, beyond the session timeout of a copy that may have died.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// Follows the group until this copy has all tasks, unless the session ends first.
pub(super) async fn await_all_tasks(
    session: &Session,
    member: &mut GroupMember,
    assignment: &mut Assignment<'_>,
) -> Result<Option<End>> {
    let patience = session.instance.settings.session_timeout + PATIENCE;
    while !assignment.has_all_tasks() {
        let Ok(change) = tokio::time::timeout(patience, next_change(member, assignment)).await
        else {
            return end_in_company(session).map(Some);
        };
        if let Some(end) = change? {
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
    let mut bounded = BTreeSet::new();
    set_ends(session, &mut bounded).await?;
    for task in assignment.tasks_to_start() {
        assignment.start(task).await;
    }
    let finishing = async {
        while !set_ends(session, &mut bounded).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if let Some(backfill) = &session.deployment.backfill {
            backfill.copy_state(session).await?;
        }
        Ok(End::Stopped)
    };
    let disturbed = async {
        while assignment.has_all_tasks() {
            if let Some(end) = next_change(member, assignment).await? {
                return Ok(end);
            }
        }
        end_in_company(session)
    };
    tokio::select! {
        end = finishing => end,
        end = disturbed => end,
    }
}

/// Another instance has tasks. One that joins during a backfill leaves again by itself.
fn end_in_company(session: &Session) -> Result<End> {
    match session.deployment.backfill {
        Some(_) => Ok(End::Outdated),
        None => Err(not_alone()),
    }
}

pub(super) fn not_alone() -> Error {
    let problem = "`catch_up` and `run_to_end` need all tasks, and another instance has some. Stop \
                   that instance first";
    Error::Invalid(problem.into())
}

/// Returns whether all tasks have finished. `bounded` has the partitions that this session has
/// given an end. One that an earlier session has ended keeps that end.
async fn set_ends(session: &Session, bounded: &mut BTreeSet<TopicPartition>) -> Result<bool> {
    let (instance, plan) = (&session.instance, session.plan());
    let unfinished = plan
        .tasks()
        .filter(|task| !instance.board().finished.contains(task));
    let unfinished: Vec<_> = unfinished.map(|task| task.stage).collect();
    let is_complete = |topic: &Arc<str>| {
        plan.writers_of(topic)
            .all(|stage| !unfinished.contains(&stage))
    };
    let mut ends = Vec::new();
    for task in plan.tasks().collect::<Vec<_>>() {
        for topic in session.topics_of(task) {
            let partition = partition_of(&topic, task.partition);
            if bounded.contains(&partition) || !is_complete(&topic) {
                continue;
            }
            let known = instance.board().ends.get(&partition).copied();
            let end = match known {
                Some(end) => end,
                None => {
                    let admin = instance.client.admin();
                    task::End::of_log(admin.high_watermark(&topic, task.partition).await?.0)
                }
            };
            ends.push((partition, end));
        }
    }
    // All at once, so that no task takes its own partition for the last one to be read.
    let mut board = instance.board();
    for (partition, end) in ends {
        if !plan.is_moved(&partition.topic) {
            board.unread.insert(partition.clone());
        }
        board.ends.insert(partition.clone(), end);
        bounded.insert(partition);
    }
    Ok(unfinished.is_empty())
}
