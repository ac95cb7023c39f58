//! The task that takes up the cluster's configuration, and passes it on to throttles and store.

use std::sync::Arc;

use highwater_cluster::ControllerClient;
use highwater_cluster::peer::{Peers, Throttle};
use highwater_controller::ClusterView;
use highwater_storage::Store;
use tracing::warn;

/// Runs until it is dropped.
pub(super) async fn follow(
    controller: ControllerClient,
    cluster: Arc<ClusterView>,
    peers: Peers,
    compaction: Arc<Throttle>,
    store: Arc<Store>,
) {
    let mut images = cluster.watch();
    let mut is_differential = false;
    loop {
        let live = controller.live_config();
        let config = live.get();
        peers.set_seeding_rate(config.cluster.seeding_bytes_per_second);
        compaction.set_rate(config.compaction.bytes_per_second);
        let wanted = config.storage.differential_checkpoints;
        if wanted != is_differential {
            let store = Arc::clone(&store);
            let set = move || store.set_differential_checkpoints(wanted);
            match super::blocking("raising the directory's format", set).await {
                Ok(()) => is_differential = wanted,
                Err(error) => warn!(%error, "checkpoints stay whole for now"),
            }
        }
        tokio::select! {
            Ok(()) = images.changed() => {}
            () = live.changed_from(&config) => {}
        }
    }
}
