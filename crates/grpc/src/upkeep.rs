//! Balancing the cluster, and whether brokers may stop.

use highwater_operations as ops;
use highwater_proto::{BrokerId, v1};
use tonic::{Request, Response, Status};
use v1::upkeep_service_server::UpkeepService;

use super::decode::caller;
use super::encode::count;
use super::placement::planned;

/// The upkeep service.
pub(crate) struct Upkeep(pub(crate) ops::Cluster, pub(crate) ops::Placement);

#[tonic::async_trait]
impl UpkeepService for Upkeep {
    async fn balance(
        &self,
        request: Request<v1::BalanceRequest>,
    ) -> Result<Response<v1::BalanceResponse>, Status> {
        let (caller, dry_run) = (caller(&request)?, request.get_ref().validate_only);
        let balancing = self.1.balance(&caller, dry_run).await?;
        Ok(Response::new(v1::BalanceResponse {
            moves: planned(balancing.moves),
            postponed: count(balancing.postponed),
        }))
    }

    async fn check_stop(
        &self,
        request: Request<v1::CheckStopRequest>,
    ) -> Result<Response<v1::CheckStopResponse>, Status> {
        let caller = caller(&request)?;
        let brokers = request.into_inner().broker_ids.into_iter().map(BrokerId);
        let check = self.0.check_stop(&caller, &brokers.collect()).await?;
        Ok(Response::new(v1::CheckStopResponse {
            may_stop: check.obstacles.is_empty(),
            obstacles: check.obstacles,
            warnings: check.warnings,
        }))
    }
}
