//! Completes a fork: copied data directories continue as a cluster of their own.
//!
//! An operator requests this on each copy (see `offline`). The new cluster id applies from startup,
//! and until the image has it too, the copies know each other by their seeds only. All groups keep
//! their logs and members. Whichever copy leads the controller commits one entry with the new id
//! and without the original's addresses. Each start repeats this until that entry is on its disk.

use std::sync::Arc;

use highwater_cluster::ControllerClient;
use highwater_cluster::startup::RETRY_PAUSE;
use highwater_consensus::machine::Role;
use highwater_controller::{ClusterView, Command};
use tracing::debug;
use uuid::Uuid;

use super::ControllerStart;

/// Proposes the fork whenever this broker leads the controller, until the image shows it.
pub(crate) async fn propose(
    controller: ControllerClient,
    cluster: Arc<ClusterView>,
    cluster_id: Uuid,
) {
    let proposing = async {
        let mut role = cluster.watch_role();
        let leads = |role: &Option<Role>| matches!(role, Some(Role::Leader { serving: true, .. }));
        while role.wait_for(leads).await.is_ok() {
            if let Err(error) = controller.execute_here(Command::Fork { cluster_id }).await {
                debug!(%error, "the fork is not committed yet");
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    tokio::select! {
        () = proposing => {}
        () = committed(&cluster, cluster_id) => {}
    }
}

impl ControllerStart<'_> {
    /// Waits until the fork is committed.
    pub(super) async fn await_fork(&self, cluster_id: Uuid) {
        self.readiness.waits(format!(
            "it waits to become cluster {cluster_id}, which needs a majority of its controllers"
        ));
        committed(self.cluster, cluster_id).await;
    }
}

async fn committed(cluster: &ClusterView, cluster_id: Uuid) {
    let mut images = cluster.watch();
    let forked = images.wait_for(|image| image.cluster_id() == Some(cluster_id));
    // The view outlives this borrow of it.
    drop(forked.await);
}
