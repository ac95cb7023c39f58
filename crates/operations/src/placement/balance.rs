//! Starts the moves that balance the cluster.

use highwater_controller::{Cause, ClusterImage, Obstacle, PartitionMove, PlannedMove};
use highwater_net::access::Caller;
use highwater_proto::{ApiError, Reason};

use super::Placement;
use crate::metadata::replica_brokers;

/// The outcome of a call to balance the cluster.
pub struct Balancing {
    /// The moves that began, or the whole plan in a dry run.
    pub moves: Vec<PlannedMove>,
    /// The number of planned moves that wait for a later call.
    pub postponed: usize,
}

impl Placement {
    /// Plans the moves that balance the cluster, and starts as many as may be under way.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` while a broker is down or leaving; what the controller refuses.
    pub async fn balance(&self, caller: &Caller, dry_run: bool) -> Result<Balancing, ApiError> {
        self.confirm(caller).await?;
        let image = self.controller.image_to_change().await?;
        let absence = self.controller.absence();
        let refusal = |it: Obstacle| ApiError::new(Reason::PolicyViolation, it.to_string());
        let obstacle = image.obstacle_to_balancing(&absence);
        if let Some(obstacle) = obstacle.filter(|_| absence.dead.is_empty()) {
            return Err(refusal(obstacle));
        }
        let percent = self.controller.config().cluster.balance_disk_percent;
        let plan = self.disks.plan(&image, absence, percent).await?;
        if let Some(obstacle) = obstacle.filter(|_| plan.cause != Some(Cause::DeadBroker)) {
            return Err(refusal(obstacle));
        }
        if dry_run {
            let moves = plan.moves.into_iter();
            return Ok(Balancing {
                moves: moves.filter_map(|one| described(&image, one)).collect(),
                postponed: 0,
            });
        }
        let (command, postponed) = plan.begin(&image);
        let moves = self.change(caller, command).await?;
        Ok(Balancing { moves, postponed })
    }
}

fn described(image: &ClusterImage, wanted: PartitionMove) -> Option<PlannedMove> {
    Some(PlannedMove {
        from: replica_brokers(image.partition(wanted.topic_id?, wanted.partition)?),
        topic: wanted.topic,
        partition: wanted.partition,
        to: wanted.brokers,
    })
}
