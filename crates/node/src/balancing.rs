//! Balances the cluster and replaces dead brokers, while this broker leads the controller.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::{ControllerClient, DiskSurvey};
use highwater_consensus::machine::Role;
use highwater_controller::{Balancer, Cause, Response};
use highwater_proto::ApiError;
use tokio::time::Instant;
use tracing::{info, warn};

use super::tasks::every;

const INTERVAL: Duration = Duration::from_secs(1);

/// Works until it is dropped.
pub(super) async fn run(controller: ControllerClient, survey: DiskSurvey) {
    let (mut looks, cluster) = (every(INTERVAL), Arc::clone(&survey.cluster));
    let mut term = None;
    loop {
        looks.tick().await;
        let leads = matches!(cluster.role(), Some(Role::Leader { serving: true, .. }));
        if !leads || !controller.is_balancing() {
            term = None;
            continue;
        }
        let (balancer, began) = term.get_or_insert_with(|| (Balancer::default(), Instant::now()));
        if let Err(error) = look(&controller, &survey, balancer, *began).await {
            warn!(%error, "the cluster cannot be balanced now; it is tried again");
        }
    }
}

async fn look(
    controller: &ControllerClient,
    survey: &DiskSurvey,
    balancer: &mut Balancer,
    began: Instant,
) -> Result<(), ApiError> {
    let (image, absence) = (survey.cluster.image(), controller.absence());
    let config = controller.config();
    let calm = Duration::from_millis(config.cluster.balance_after_ms);
    if !balancer.is_due(&image, &absence, calm, began.elapsed()) {
        return Ok(());
    }
    let percent = config.cluster.balance_disk_percent;
    let plan = survey.plan(&image, absence.clone(), percent).await?;
    // A plan can take seconds, in which a broker may come or go, or an operator may step in.
    let is_outdated = controller.absence() != absence || !controller.is_balancing();
    if is_outdated || !balancer.accepts(&plan, began.elapsed()) {
        return Ok(());
    }
    let cause = match plan.cause {
        Some(Cause::DeadBroker) => "replicas are on a dead broker",
        Some(Cause::MissingReplicas) => "partitions have fewer replicas than their topic",
        Some(Cause::Racks) => "replicas share a rack",
        Some(Cause::Disk) => "a disk is fuller than cluster.balance_disk_percent",
        Some(Cause::Counts) | None => "replicas or preferred leaders are uneven",
    };
    let (command, postponed) = plan.begin(&image);
    if let Response::Moves(moves) = controller.execute_here(command).await?.response
        && !moves.is_empty()
    {
        info!(
            cause,
            moves = moves.len(),
            postponed,
            "the cluster balances itself"
        );
    }
    Ok(())
}
