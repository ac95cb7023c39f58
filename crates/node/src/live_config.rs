//! The task that takes up the cluster's configuration, and passes new rates on to the throttles.

use std::sync::Arc;

use highwater_cluster::ControllerClient;
use highwater_cluster::peer::{Peers, Throttle};
use highwater_controller::ClusterView;

/// Runs until it is dropped.
pub(super) async fn follow(
    controller: ControllerClient,
    cluster: Arc<ClusterView>,
    peers: Peers,
    compaction: Arc<Throttle>,
) {
    let mut images = cluster.watch();
    loop {
        let live = controller.live_config();
        let config = live.get();
        peers.set_seeding_rate(config.cluster.seeding_bytes_per_second);
        compaction.set_rate(config.compaction.bytes_per_second);
        tokio::select! {
            Ok(()) = images.changed() => {}
            () = live.changed_from(&config) => {}
        }
    }
}
