//! Starts the moves that balance the cluster.

use highwater_controller::{
    ClusterImage, Command, MOVES_UNDER_WAY, MoveReplicas, PartitionMove, PlannedMove,
};
use highwater_net::access::Caller;
use highwater_proto::{ApiError, BrokerId, Reason};

use super::{Placement, may_alter};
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
        may_alter(caller)?;
        let image = self.controller.image_to_change().await?;
        self.check_settled(&image)?;
        let planning = tokio::task::spawn_blocking(move || (image.balancing_moves(), image));
        let planned = planning.await;
        let (mut moves, image) = planned.map_err(|error| {
            let problem = format!("the moves could not be planned: {error}");
            ApiError::new(Reason::UnknownServerError, problem)
        })?;
        if dry_run {
            let moves = moves.into_iter().filter_map(|one| described(&image, one));
            return Ok(Balancing {
                moves: moves.collect(),
                postponed: 0,
            });
        }
        let room = MOVES_UNDER_WAY.saturating_sub(image.reassigned().len());
        let postponed = moves.len().saturating_sub(room);
        moves.truncate(room);
        let command = Command::MoveReplicas(MoveReplicas {
            moves,
            allow_resize: false,
            validate_only: false,
        });
        let moves = self.change(caller, command).await?;
        Ok(Balancing { moves, postponed })
    }

    /// A plan would have to be undone when a broker is back, or made again when one has left.
    fn check_settled(&self, image: &ClusterImage) -> Result<(), ApiError> {
        let is_down = |id: &BrokerId| !self.partitions.leaders.is_up(*id);
        let mut brokers = image.brokers().map(|broker| broker.id);
        let problem = match (image.draining().first(), brokers.find(is_down)) {
            (Some(id), _) => format!("broker {id} is being decommissioned: wait until it is gone"),
            (None, Some(id)) => format!("broker {id} is down: start it or decommission it first"),
            (None, None) => return Ok(()),
        };
        Err(ApiError::new(Reason::PolicyViolation, problem))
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
