//! Recovers the controller from one broker, under a new cluster id, after its majority is
//! permanently lost.
//!
//! An operator requests this while the brokers are stopped (see `offline`). It is safe because
//! brokers of the old cluster are ignored: each peer connection begins with the cluster id, and the
//! new id applies from startup. The replica is recovered as [`raft`](highwater_consensus) describes
//! for partitions. Each start repeats this until a checkpoint holds the new members and the
//! directory records the new cluster. No other member is added before then.

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{FoundLog, LogSource, ReplicaId};
use highwater_controller::{CONTROLLER_GROUP, Command};
use highwater_storage::{NewClusterId, RecoveredLog};
use tracing::warn;

use super::ControllerStart;
use crate::{Error, blocking};

/// How long a checkpoint may take.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);

impl ControllerStart<'_> {
    /// Recovers the controller from the local replica's log. Returns the replica id.
    pub(super) async fn recover(&self, log: Option<RecoveredLog>) -> Result<ReplicaId, Error> {
        let newest = log.expect("`decide` recovers only a stored replica");
        let new_cluster_id = self.directory.new_cluster_id;
        let new_cluster_id = new_cluster_id.expect("`decide` recovers only on request");
        let replica = ReplicaId(newest.log.id().0);
        warn!(
            cluster_id = %new_cluster_id.cluster,
            last_index = %newest.log.last_index(),
            "the controller restarts with this broker as its only member, under a new cluster id; \
             changes that others acknowledged after its last entry are lost"
        );
        let origin = LogSource::UncleanRecovery {
            found: FoundLog::new(newest),
            is_lossy: true,
        };
        self.start_from(replica, origin).await?;
        let failure = self.shards.status(CONTROLLER_GROUP).await?;
        if let Some(failure) = failure.and_then(|status| status.failure) {
            return Err(self.unusable(&failure.reason));
        }
        self.await_leadership().await?;
        let cluster_id = new_cluster_id.cluster;
        let command = if new_cluster_id.is_fork {
            Command::Fork { cluster_id }
        } else {
            Command::ChangeClusterId { cluster_id }
        };
        let succeeded = self.controller.execute_here(command);
        succeeded.await.map_err(Error::Join)?;
        if !self.shards.checkpointed_within(CHECKPOINT_TIMEOUT).await {
            return Err(
                self.unusable("the recovery is not in a checkpoint yet: restart the broker")
            );
        }
        self.change_cluster_id(new_cluster_id).await?;
        Ok(replica)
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
