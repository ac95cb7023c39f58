//! Detaches replicas in favour of their replacements on this broker, and reattaches them if the
//! replacement does not happen.

use highwater_consensus::{self as raft, GroupId, ShardOperation};
use highwater_controller::reconcile::{Location, StartReplica};
use highwater_storage::LogId;
use tracing::info;

use super::Reconciler;

impl Reconciler {
    /// Stops a replica that is being replaced or was abandoned, and keeps its data. If its group no
    /// longer exists, this uses the group that the replica runs in.
    pub(super) async fn detach(
        &mut self,
        location: Location,
        group: GroupId,
    ) -> Result<(), raft::Error> {
        let running = self.running.get(&location);
        let group = running.map_or(group, |running| running.group);
        let shards = &self.parts.shards;
        let detached = shards.ask(group, |answer| ShardOperation::Detach {
            group,
            replica: location.replica,
            answer,
        });
        detached.await?;
        if let Some(running) = self.running.remove(&location) {
            self.detached.insert(location, running);
        }
        info!(
            topic = %location.topic_id,
            partition = %location.partition,
            replica = location.replica.0,
            "replica detached for a new one"
        );
        Ok(())
    }

    /// Reattaches a replica whose replacement did not happen. A failed replica stays failed and is
    /// handled like any other failed one. A healthy replica must be started again.
    pub(super) async fn reattach(
        &mut self,
        start: StartReplica,
    ) -> Result<Option<StartReplica>, raft::Error> {
        let (location, group) = (start.location, start.group);
        let taken_up = self
            .parts
            .shards
            .perform(group, |answer| ShardOperation::Reattach {
                group,
                replica: location.replica,
                answer,
            });
        let well = taken_up.await?;
        let running = self.detached.remove(&location);
        info!(
            topic = %location.topic_id,
            partition = %location.partition,
            replica = location.replica.0,
            "replica is back in its place"
        );
        match well {
            Some(found) => {
                let log = LogId(location.replica.0);
                self.parts.recovered.insert(log, found);
                Ok(Some(start))
            }
            None => {
                self.running
                    .extend(running.map(|running| (location, running)));
                Ok(None)
            }
        }
    }
}
