//! Ends a start, or a running broker, when a copy of a data directory shows up after the checks
//! that precede the start.

use std::time::Duration;

use highwater_cluster::peer::Peers;
use highwater_cluster::startup::{self, CopyConflict, Directory, PeerView};
use highwater_consensus::machine::Role;
use highwater_controller::ClusterView;

use super::peer_queries;

/// The time between two checks of the seeds while a start finds no controller.
const INTERVAL: Duration = Duration::from_secs(3);

/// Waits until there is no controller, and the seeds show that there will be none.
pub(super) async fn seed_conflict(
    directory: &Directory,
    peers: &Peers,
    cluster: &ClusterView,
) -> CopyConflict {
    let queries = startup::seed_queries(directory);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let has_controller = match cluster.role() {
            Some(Role::Leader { .. }) => true,
            Some(Role::Follower { leader, .. }) => leader.is_some(),
            Some(Role::Quarantined) | None => false,
        };
        if has_controller {
            continue;
        }
        let mut view = PeerView::default();
        peer_queries::send(peers, &queries, &mut view).await;
        if let Some(conflict) = startup::seed_conflict(directory, &view) {
            return conflict;
        }
    }
}

/// Waits until the peers have taken another process for this running broker, and returns its
/// address. A broker that still has a peer stays: those that refuse it may be copies themselves.
pub(super) async fn displaced(peers: &Peers) -> String {
    loop {
        let address = peers.refused_as_duplicate().await;
        if peers.liveness().borrow().is_empty() {
            return address;
        }
    }
}
