//! Deleting the oldest records of partitions. Their leaders decide, not the controller.

use std::collections::HashSet;

use highwater_cluster::{api_error, unexpected};
use highwater_machines::HostedPartition;
use highwater_net::access::{Caller, Permission};
use highwater_net::audit::Change;
use highwater_partition::{self as partition, TrimTo};
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, Reason, boxed};
use highwater_storage::Offset;
use tokio::time::Instant;

use super::Topics;
use crate::confirmation::confirm_by;
use crate::limits::within;
use crate::named::{self, Named};
use crate::position::check_not_replaced;
use crate::{LOOKUPS_AT_ONCE, Ownership};

/// Memory of a trim command, for the mailbox.
const TRIM_BYTES: usize = 64;

impl Topics {
    /// Removes the records of partitions before an offset; `None`: all that are committed. Returns
    /// the new log start offsets, in order.
    ///
    /// # Errors
    /// For the request as a whole: `LIMIT_EXCEEDED`, a partition that it names twice, and no
    /// controller to confirm the rules.
    #[boxed]
    pub async fn trim(
        &self,
        caller: &Caller,
        items: &[(Named<'_>, Option<Offset>)],
        ownership: Ownership,
    ) -> Result<Vec<Result<Offset, ApiError>>, ApiError> {
        let most = self.config.admin.max_items;
        within(items.len(), "partitions", "admin.max_items", most)?;
        let find = |(named, _): &(Named<'_>, _)| {
            named::partition(&self.partitions, caller, Permission::Delete, named.clone()?)
        };
        let find_all = || Ok(Vec::from_iter(items.iter().map(find)));
        let partitions = confirm_by(&self.controller, caller, find_all).await?;
        let mut seen = HashSet::new();
        let mut found = Vec::with_capacity(items.len());
        for (partition, (_, before)) in partitions.into_iter().zip(items) {
            if let Ok(partition) = &partition
                && !seen.insert(partition.group)
            {
                let (index, topic) = (partition.index, &partition.topic.name);
                let message =
                    format!("partition {index} of topic {topic} appears twice in the request");
                return Err(ApiError::new(Reason::InvalidRequest, message));
            }
            found.push((partition, *before));
        }
        let mut outcomes = Vec::with_capacity(found.len());
        for some in found.chunks(LOOKUPS_AT_ONCE) {
            let mut round = Vec::new();
            for (partition, before) in some {
                round.push(async move {
                    let partition = partition.as_ref().map_err(ApiError::clone)?;
                    self.trim_one(caller, partition, *before, ownership).await
                });
            }
            outcomes.extend(join_all(round).await);
        }
        Ok(outcomes)
    }

    async fn trim_one(
        &self,
        caller: &Caller,
        partition: &HostedPartition,
        before: Option<Offset>,
        ownership: Ownership,
    ) -> Result<Offset, ApiError> {
        self.check_owner(&partition.topic.name, ownership)?;
        // A replaced leader would find nothing to delete, or refuse the offset, by its old end.
        if partition.shared.role().is_serving() {
            check_not_replaced(&self.partitions, partition, before).await?;
        }
        let to = before.map_or(TrimTo::HighWatermark, TrimTo::Offset);
        let by = Instant::now() + self.config.requests.timeout();
        let old_start = partition.shared.log_start();
        let trimming = partition.execute(partition::Command::Trim { to }, TRIM_BYTES, by);
        let audit = self.audit_trim(caller, partition, before);
        let outcome = trimming.await.map_err(api_error::of_replica);
        match &outcome {
            Ok(partition::Response::Trimmed { log_start }) if *log_start <= old_start => {
                audit.cancel();
            }
            _ => audit.end(outcome.as_ref().err()),
        }
        match outcome {
            Ok(partition::Response::Trimmed { log_start }) => Ok(log_start),
            Ok(_) => Err(unexpected()),
            Err(error) => Err(self.partitions.with_leader_of(partition, error)),
        }
    }

    /// Apps trim their own topics all the time, so those get one line for many.
    fn audit_trim(
        &self,
        caller: &Caller,
        partition: &HostedPartition,
        before: Option<Offset>,
    ) -> Change {
        let (name, image) = (&partition.topic.name, self.partitions.cluster.image());
        let topic = image.topic(partition.topic.id);
        if topic.is_some_and(|topic| topic.config.belongs_to_app()) {
            return caller
                .change("records_deleted", |event| event.with("topic", name))
                .routine();
        }
        caller.change("records_deleted", |event| {
            let event = event.with("topic", name).with("partition", partition.index);
            event.with_some("before", before.map(|offset| offset.0))
        })
    }
}
