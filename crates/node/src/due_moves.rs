//! Asks the controller for the moves that draining brokers, dead brokers and lost replicas call
//! for, while this broker leads it. Takes back the replacement of a broker that has returned.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::ControllerClient;
use highwater_consensus::machine::Role;
use highwater_controller::{Balancer, ClusterView};
use tracing::{info, warn};

/// Interval between checks.
const INTERVAL: Duration = Duration::from_millis(250);
/// The same after one that asked every broker for its disk.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

/// Works until it is dropped.
pub(super) async fn run(controller: ControllerClient, cluster: Arc<ClusterView>) {
    let mut role = cluster.watch_role();
    let leads = |role: &Option<Role>| matches!(role, Some(Role::Leader { serving: true, .. }));
    while role.wait_for(leads).await.is_ok() {
        controller.reinstate_returned().await;
        let pause = look(&controller, &cluster).await;
        tokio::time::sleep(pause).await;
    }
}

/// Returns the time until the next check.
async fn look(controller: &ControllerClient, cluster: &ClusterView) -> Duration {
    let (image, absence) = (cluster.image(), controller.absence());
    let undoes = Balancer::must_undo(&image, &absence);
    if !undoes && !image.wants_moves() {
        return INTERVAL;
    }
    let may_relocate = image.may_relocate(&absence);
    let command = controller.continuation().await;
    match controller.execute_here(command).await {
        Ok(_) if undoes => info!("moves to dead brokers are undone"),
        Ok(_) => {}
        Err(error) => warn!(%error, "cannot advance the removal or replacement of a broker"),
    }
    if may_relocate {
        SURVEY_INTERVAL
    } else {
        INTERVAL
    }
}
