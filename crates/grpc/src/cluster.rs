//! Metadata and the state of the cluster.

use futures::stream::BoxStream;
use highwater_operations::{self as ops, MetadataWatch};
use highwater_proto::v1;
use highwater_proto::wire::Wire;
use tonic::{Request, Response, Status};

use super::decode::caller;
use super::encode::cluster_metadata;

/// The cluster service.
#[derive(Clone)]
pub(crate) struct Cluster(pub(crate) ops::Cluster);

impl Cluster {
    pub(crate) async fn get_metadata(
        &self,
        request: Request<v1::GetMetadataRequest>,
    ) -> Result<Response<v1::GetMetadataResponse>, Status> {
        let caller = caller(&request)?;
        let v1::GetMetadataRequest {
            topics,
            linearizable,
        } = request.into_inner();
        let metadata = self.0.metadata(&caller, &topics, linearizable).await?;
        Ok(Response::new(v1::GetMetadataResponse {
            metadata: Some(cluster_metadata(metadata)),
        }))
    }

    pub(crate) async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<BoxStream<'static, Result<v1::WatchMetadataResponse, Status>>>, Status>
    {
        let caller = caller(&request)?;
        let watch = self.0.watch(caller, request.into_inner().topics)?;
        Ok(Response::new(stream(watch)))
    }

    pub(crate) async fn describe_cluster(
        &self,
        request: Request<v1::DescribeClusterRequest>,
    ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
        let status = self.0.describe(&caller(&request)?)?;
        Ok(Response::new(status.encode()))
    }
}

/// The metadata, again whenever it changes. Ends after an error.
fn stream(watch: MetadataWatch) -> BoxStream<'static, Result<v1::WatchMetadataResponse, Status>> {
    let messages = futures::stream::unfold(Some(watch), |watch| async move {
        let mut watch = watch?;
        match watch.next().await {
            Ok(metadata) => {
                let metadata = Some(cluster_metadata(metadata));
                Some((Ok(v1::WatchMetadataResponse { metadata }), Some(watch)))
            }
            Err(error) => Some((Err(error.into_status()), None)),
        }
    });
    Box::pin(messages)
}
