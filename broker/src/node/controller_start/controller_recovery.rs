//! A controller whose majority was lost for good, and that begins again with one broker as another
//! cluster.
//!
//! A person decided that, with the brokers stopped (see `offline`). What makes it safe is that
//! nobody of the old cluster is listened to: each connection between brokers begins with the
//! cluster, and from the start on that is the new one. The replica begins again as
//! [`raft`](crate::raft) says of partitions. That is repeated at each start until a checkpoint
//! holds the new members and the directory says that it belongs to the new cluster; before, nobody
//! else becomes a member.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{NewClusterId, Part};
use tracing::warn;

use super::ControllerStart;
use crate::controller::{CONTROLLER_GROUP, Command, ControllerLogs};
use crate::node::{Error, blocking};
use crate::raft::{FoundLog, LogSource, ReplicaId};

/// How long a checkpoint may take.
const CHECKPOINT_PATIENCE: Duration = Duration::from_secs(60);

impl ControllerStart<'_> {
    /// Has the controller begin again with the replica of this broker, where that was decided. Its
    /// id.
    pub(in crate::node) async fn begin_again(
        &mut self,
        logs: &mut ControllerLogs,
    ) -> Result<Option<ReplicaId>, Error> {
        let begins = |new_cluster_id: &NewClusterId| new_cluster_id.part == Part::Begins;
        let Some(new_cluster_id) = self.new_cluster_id.filter(begins) else {
            return Ok(None);
        };
        self.check_id()?;
        if let Some(reason) = logs.damage.take() {
            let data_dir = self.data_dir();
            return Err(Error::ControllerDamaged { data_dir, reason });
        }
        let newest = logs.newest.take();
        let newest = newest.ok_or_else(|| self.unusable("there is no log to recover from"))?;
        let replica = ReplicaId(newest.log.id().0);
        warn!(
            cluster_id = %new_cluster_id.cluster,
            last_index = %newest.log.last_index(),
            "the controller restarts with this broker as its only member, under a new cluster id; \
             changes that others acknowledged after its last entry are lost"
        );
        let origin = LogSource::UncleanRecovery(FoundLog::new(newest));
        self.start_from(replica, origin).await?;
        let failure = self.shards.status(CONTROLLER_GROUP).await?;
        if let Some(failure) = failure.and_then(|status| status.failure) {
            return Err(self.unusable(&failure.reason));
        }
        self.await_leadership().await?;
        let cluster_id = new_cluster_id.cluster;
        let succeeded = self
            .controller
            .execute_here(Command::ChangeClusterId { cluster_id });
        succeeded.await.map_err(Error::Join)?;
        let checkpointed = self.shards.checkpointed();
        let checkpointed = tokio::time::timeout(CHECKPOINT_PATIENCE, checkpointed).await;
        if checkpointed != Ok(true) {
            return Err(
                self.unusable("the recovery is not in a checkpoint yet: restart the broker")
            );
        }
        self.change_cluster_id(new_cluster_id).await?;
        Ok(Some(replica))
    }

    /// The data directory belongs to the new cluster from here on.
    pub(super) async fn change_cluster_id(
        &self,
        new_cluster_id: NewClusterId,
    ) -> Result<(), Error> {
        let store = Arc::clone(self.store);
        blocking("writing the identity", move || {
            store.change_cluster_id(new_cluster_id)
        })
        .await?;
        warn!(
            cluster_id = %new_cluster_id.cluster,
            "the data directory belongs to another cluster now"
        );
        Ok(())
    }
}
