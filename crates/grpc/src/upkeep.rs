//! Routine work on a cluster: balancing, maintenance and configuration.

use highwater_operations as ops;
use highwater_proto::wire::Wire;
use highwater_proto::{BrokerId, CollectTree as _, v1};
use tonic::{Request, Response, Status};

use super::decode::caller;
use super::encode::count;

/// The upkeep service.
pub(crate) struct Upkeep(pub(crate) ops::Cluster, pub(crate) ops::Placement);

impl Upkeep {
    pub(crate) async fn balance(
        &self,
        request: Request<v1::BalanceRequest>,
    ) -> Result<Response<v1::BalanceResponse>, Status> {
        let (caller, dry_run) = (caller(&request)?, request.get_ref().validate_only);
        let balancing = self.1.balance(&caller, dry_run).await?;
        Ok(Response::new(balancing.encode()))
    }

    pub(crate) async fn check_stop(
        &self,
        request: Request<v1::CheckStopRequest>,
    ) -> Result<Response<v1::CheckStopResponse>, Status> {
        let caller = caller(&request)?;
        let brokers = request.into_inner().broker_ids.into_iter().map(BrokerId);
        let check = self.0.check_stop(&caller, &brokers.collect_tree()).await?;
        Ok(Response::new(v1::CheckStopResponse {
            may_stop: check.obstacles.is_empty(),
            obstacles: check.obstacles,
            warnings: check.warnings,
        }))
    }

    pub(crate) async fn set_maintenance(
        &self,
        request: Request<v1::SetMaintenanceRequest>,
    ) -> Result<Response<v1::SetMaintenanceResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.get_ref());
        let broker = BrokerId(asked.broker_id);
        self.1
            .set_maintenance(&caller, broker, asked.enabled)
            .await?;
        Ok(Response::new(v1::SetMaintenanceResponse {}))
    }

    pub(crate) async fn count_leaderships(
        &self,
        request: Request<v1::CountLeadershipsRequest>,
    ) -> Result<Response<v1::CountLeadershipsResponse>, Status> {
        let (caller, broker) = (caller(&request)?, BrokerId(request.get_ref().broker_id));
        let led = self.1.count_leaderships(&caller, broker).await?;
        Ok(Response::new(v1::CountLeadershipsResponse {
            movable: count(led.movable),
            immovable: count(led.immovable),
        }))
    }

    pub(crate) async fn describe_broker_config(
        &self,
        request: Request<v1::DescribeBrokerConfigRequest>,
    ) -> Result<Response<v1::DescribeBrokerConfigResponse>, Status> {
        let values = self.0.describe_config(&caller(&request)?).await?;
        let values = values.into_iter().map(|one| v1::BrokerConfigValue {
            key: one.key.to_owned(),
            value: one.value,
            default_value: one.default,
            source: one.source.to_owned(),
            place: one.place.unwrap_or_default(),
            live: one.is_live,
        });
        let values = values.collect();
        Ok(Response::new(v1::DescribeBrokerConfigResponse { values }))
    }

    pub(crate) async fn alter_cluster_config(
        &self,
        request: Request<v1::AlterClusterConfigRequest>,
    ) -> Result<Response<v1::AlterClusterConfigResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let set = asked.set.into_iter().collect_tree();
        let altering = self
            .0
            .alter_config(&caller, set, asked.unset, asked.validate_only);
        altering.await?;
        Ok(Response::new(v1::AlterClusterConfigResponse {}))
    }

    pub(crate) async fn upgrade_cluster(
        &self,
        request: Request<v1::UpgradeClusterRequest>,
    ) -> Result<Response<v1::UpgradeClusterResponse>, Status> {
        let feature_level = self.0.upgrade(&caller(&request)?).await?;
        Ok(Response::new(v1::UpgradeClusterResponse { feature_level }))
    }

    pub(crate) async fn read_recent_log(
        &self,
        request: Request<v1::ReadRecentLogRequest>,
    ) -> Result<Response<v1::ReadRecentLogResponse>, Status> {
        let lines = self.0.recent_log(&caller(&request)?)?;
        Ok(Response::new(v1::ReadRecentLogResponse { lines }))
    }
}
