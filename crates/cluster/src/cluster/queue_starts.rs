//! Finds where a queue begins, if only its partition's log can tell.

use std::sync::Arc;

use highwater_coordinator::share::Confirmed;
use highwater_machines::HostedPartition;
use highwater_partition::{PartitionLog, SearchError};
use highwater_proto::ApiError;
use highwater_proto::queue::{Action, Control, Start};
use highwater_proto::task::spawn_blocking;
use highwater_storage::Offset;

use super::queue_leaders::MAX_QUEUE_MESSAGE_BYTES;
use super::unexpected;
use crate::api_error;

/// What a control does in a partition that is led here.
///
/// If it opens a queue again whose `confirmed` opening or reset the log has lost, that is repeated.
/// The start still names the same place, because new records get later offsets than the lost ones.
pub(super) async fn resolve(
    here: &HostedPartition,
    control: &Control,
    confirmed: Option<Confirmed>,
) -> Result<Action, ApiError> {
    let generation = here.shared.queues().generation(&control.group);
    let is_lost = confirmed.is_some_and(|it| generation < it.generation);
    let held = here.log.committed();
    match control.action {
        Action::Open(start @ Start::Offset(_)) if is_lost => Ok(Action::Reset(start)),
        action @ (Action::Open(Start::Time(ms)) | Action::Reset(Start::Time(ms))) => {
            let find = move |log: &PartitionLog| {
                let found = log.find_time(held.clone(), ms, MAX_QUEUE_MESSAGE_BYTES)?;
                Ok(found.map_or(held.end, |(offset, _)| offset))
            };
            Ok(action.starting(search(here, find).await?))
        }
        action => Ok(action),
    }
}

async fn search(
    here: &HostedPartition,
    find: impl FnOnce(&PartitionLog) -> Result<Offset, SearchError> + Send + 'static,
) -> Result<Start, ApiError> {
    let log = Arc::clone(&here.log);
    match spawn_blocking(move || find(&log)).await {
        Ok(Ok(offset)) => Ok(Start::Offset(offset.0)),
        Ok(Err(error)) => Err(api_error::of_search(&error, here.is_damage_final())),
        Err(_) => Err(unexpected()),
    }
}
