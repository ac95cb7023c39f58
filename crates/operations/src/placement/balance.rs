//! Starts the moves that balance the cluster.

use highwater_controller::{Cause, ClusterImage, Obstacle, PartitionMove};
use highwater_net::access::Caller;
use highwater_proto::description::{Balancing, PlannedMove};
use highwater_proto::{ApiError, Reason, boxed};

use super::Placement;
use crate::metadata::{broker_numbers, replica_brokers};

impl Placement {
    /// Plans the moves that balance the cluster, and starts as many as may be under way.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` while a broker is down or leaving; what the controller refuses.
    #[boxed]
    pub async fn balance(&self, caller: &Caller, dry_run: bool) -> Result<Balancing, ApiError> {
        self.confirm(caller).await?;
        let image = self.controller.image_to_change().await?;
        let absence = self.controller.absence_after_arrivals().await;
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
        let postponed = u32::try_from(postponed).unwrap_or(u32::MAX);
        Ok(Balancing { moves, postponed })
    }
}

fn described(image: &ClusterImage, wanted: PartitionMove) -> Option<PlannedMove> {
    let partition = image.partition(wanted.topic_id?, wanted.partition)?;
    Some(PlannedMove {
        topic: wanted.topic,
        partition: wanted.partition.0,
        from: broker_numbers(&replica_brokers(partition)),
        to: broker_numbers(&wanted.brokers),
    })
}
