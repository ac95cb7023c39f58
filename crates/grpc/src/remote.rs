//! The backup in object storage.

use highwater_operations::{self as ops, Position};
use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, CollectTree as _, Reason, v1};
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::decode::caller;

/// The remote service.
pub(crate) struct Remote(pub(crate) ops::Backups);

impl Remote {
    pub(crate) async fn describe_remote(
        &self,
        request: Request<v1::DescribeRemoteRequest>,
    ) -> Result<Response<v1::DescribeRemoteResponse>, Status> {
        let status = self.0.status(&caller(&request)?).await?;
        Ok(Response::new(status.encode()))
    }

    pub(crate) async fn list_points(
        &self,
        request: Request<v1::ListPointsRequest>,
    ) -> Result<Response<v1::ListPointsResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.get_ref());
        let cluster = cluster(&asked.cluster_id)?;
        let points = match given(asked.topic.clone()) {
            Some(topic) => self.0.points_with_topic(&caller, cluster, topic).await?,
            None => {
                self.0
                    .points(&caller, cluster, asked.newest_of_each)
                    .await?
            }
        };
        let points = points.encode();
        Ok(Response::new(v1::ListPointsResponse { points }))
    }

    pub(crate) async fn request_point(
        &self,
        request: Request<v1::RequestPointRequest>,
    ) -> Result<Response<v1::RequestPointResponse>, Status> {
        let after_number = self.0.request_point(&caller(&request)?).await?;
        Ok(Response::new(v1::RequestPointResponse { after_number }))
    }

    pub(crate) async fn verify_point(
        &self,
        request: Request<v1::VerifyPointRequest>,
    ) -> Result<Response<v1::VerifyPointResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.get_ref());
        let v1::VerifyPosition { entry, object } = asked.position.unwrap_or_default();
        let which = (cluster(&asked.cluster_id)?, given(asked.point));
        let verifying = (self.0).verify(&caller, which, asked.read, Position { entry, object });
        let (verified, next) = verifying.await?;
        let position = |Position { entry, object }| v1::VerifyPosition { entry, object };
        Ok(Response::new(v1::VerifyPointResponse {
            position: next.map(position),
            ..verified.encode()
        }))
    }

    pub(crate) async fn restore(
        &self,
        request: Request<v1::RestoreRequest>,
    ) -> Result<Response<v1::RestoreResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.into_inner());
        let restore = ops::Restore {
            cluster: cluster(&asked.cluster_id)?,
            topic: given(asked.topic),
            point: given(asked.point),
            new_name: given(asked.new_name),
            configs: asked.configs.into_iter().collect_tree(),
            max_replicas: given(asked.max_replicas),
            is_trial: asked.trial,
            after_point: asked.after_point,
            validate_only: asked.validate_only,
        };
        let plan = self.0.restore(&caller, restore).await?;
        Ok(Response::new(plan.encode()))
    }

    pub(crate) async fn release_hold(
        &self,
        request: Request<v1::ReleaseHoldRequest>,
    ) -> Result<Response<v1::ReleaseHoldResponse>, Status> {
        let (caller, asked) = (caller(&request)?, request.get_ref());
        let release = self.0.release(&caller, asked.validate_only).await?;
        Ok(Response::new(release.encode()))
    }

    pub(crate) async fn reset_backup(
        &self,
        request: Request<v1::ResetBackupRequest>,
    ) -> Result<Response<v1::ResetBackupResponse>, Status> {
        let caller = caller(&request)?;
        let dropped_points = self
            .0
            .reset(&caller, request.get_ref().validate_only)
            .await?;
        Ok(Response::new(v1::ResetBackupResponse { dropped_points }))
    }

    pub(crate) async fn prune_backup(
        &self,
        request: Request<v1::PruneBackupRequest>,
    ) -> Result<Response<v1::PruneBackupResponse>, Status> {
        let caller = caller(&request)?;
        let pruning = self
            .0
            .prune(&caller, request.get_ref().validate_only)
            .await?;
        Ok(Response::new(pruning.encode()))
    }
}

/// `None` for a field that is not set.
fn given<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

fn cluster(id: &str) -> Result<Option<Uuid>, ApiError> {
    let parsed = given(id).map(|id| id.trim().parse()).transpose();
    parsed.map_err(|_| ApiError::new(Reason::InvalidRequest, "a cluster is named by its UUID"))
}
