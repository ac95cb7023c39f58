//! Asks the controller for the moves that draining brokers, dead brokers and lost replicas call
//! for, while this broker leads it.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::{ControllerClient, DiskSurvey};
use highwater_consensus::machine::Role;
use highwater_controller::{Balancer, ClusterImage, Command, Disks};
use tracing::{info, warn};

/// Interval between checks.
const INTERVAL: Duration = Duration::from_millis(250);
/// The same after one that asked every broker for its disk.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

/// Works until it is dropped.
pub(super) async fn run(controller: ControllerClient, survey: DiskSurvey) {
    let cluster = Arc::clone(&survey.cluster);
    let mut role = cluster.watch_role();
    let leads = |role: &Option<Role>| matches!(role, Some(Role::Leader { serving: true, .. }));
    while role.wait_for(leads).await.is_ok() {
        let pause = look(&controller, &survey).await;
        tokio::time::sleep(pause).await;
    }
}

/// Returns the time until the next check.
async fn look(controller: &ControllerClient, survey: &DiskSurvey) -> Duration {
    let (image, absence) = (survey.cluster.image(), controller.absence());
    let undoes = Balancer::must_undo(&image, &absence);
    if !undoes && !image.wants_moves() {
        return INTERVAL;
    }
    let may_relocate = !image.draining().is_empty() || !absence.dead.is_empty();
    let mut disks = None;
    if may_relocate {
        let percent = controller.config().cluster.balance_disk_percent;
        match survey.survey(&image, &absence, percent).await {
            Ok(surveyed) => disks = Some(surveyed),
            Err(error) => warn!(%error, "no replica can leave its broker now; it is tried again"),
        }
    }
    // A broker that has come up meanwhile was not asked, and would have room for anything.
    let (asked, absence) = (absence, controller.absence());
    let disks = disks.filter(|_| asked == absence);
    let disks = Box::new(disks.unwrap_or_else(|| without_room(&image)));
    let command = Command::ContinueMovesWithin { absence, disks };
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

/// Disks on which replicas are only rebuilt where they are.
fn without_room(image: &ClusterImage) -> Disks {
    let mut disks = Disks::default();
    for broker in image.brokers() {
        disks.add(broker.id, 0, [], 0);
    }
    disks
}
