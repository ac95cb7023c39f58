//! Finds where a queue begins, if only its partition's log can tell.

use std::sync::Arc;

use highwater_coordinator::share::Confirmed;
use highwater_machines::HostedPartition;
use highwater_partition::{PartitionLog, SearchError};
use highwater_proto::ApiError;
use highwater_proto::queue::{Action, Control, Start};
use highwater_proto::task::spawn_blocking;
use highwater_storage::{Offset, Term};

use super::queue_leaders::MAX_QUEUE_MESSAGE_BYTES;
use super::unexpected;
use crate::api_error;

/// What a control does in a partition that is led here in `term`.
///
/// If it opens a queue again whose `confirmed` opening or reset the log has lost, that is repeated.
/// New records may have got offsets before its start by now.
pub(super) async fn resolve(
    here: &HostedPartition,
    term: Term,
    control: &Control,
    confirmed: Option<Confirmed>,
) -> Result<Action, ApiError> {
    let generation = here.shared.queues().generation(&control.group);
    let lost = confirmed.filter(|it| generation < it.generation);
    let held = here.log.committed();
    match (control.action, lost) {
        // Only a log that has begun anew loses an entry without being in a later term. If the
        // queue is just not published yet, an opening leaves it alone.
        (Action::Open(_), Some(lost)) if term <= lost.term => Ok(Action::Open(Start::EARLIEST)),
        (Action::Open(Start::Offset(start)), Some(lost)) => {
            let before = held.start..Offset(start).min(held.end).max(held.start);
            let find = move |log: &PartitionLog| {
                (log.end_of_term(before, lost.term)).map_err(SearchError::Read)
            };
            search(here, find).await.map(Action::Reset)
        }
        (action @ (Action::Open(Start::Time(ms)) | Action::Reset(Start::Time(ms))), _) => {
            let find = move |log: &PartitionLog| {
                let found = log.find_time(held.clone(), ms, MAX_QUEUE_MESSAGE_BYTES)?;
                Ok(found.map_or(held.end, |(offset, _)| offset))
            };
            Ok(action.starting(search(here, find).await?))
        }
        (action, _) => Ok(action),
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
