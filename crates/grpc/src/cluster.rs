//! Metadata and the state of the cluster.

use futures::stream::BoxStream;
use highwater_operations::{self as ops, ClusterDescription, MetadataWatch};
use highwater_proto::v1;
use tonic::{Request, Response, Status};
use v1::cluster_service_server::ClusterService;

use super::decode::caller;
use super::encode::{
    broker_ids, broker_metadata, cluster_id, cluster_metadata, count, health_finding, health_state,
};

/// The cluster service.
#[derive(Clone)]
pub(crate) struct Cluster(pub(crate) ops::Cluster);

#[tonic::async_trait]
impl ClusterService for Cluster {
    async fn get_metadata(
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

    type WatchMetadataStream = BoxStream<'static, Result<v1::WatchMetadataResponse, Status>>;

    async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<Self::WatchMetadataStream>, Status> {
        let caller = caller(&request)?;
        let watch = self.0.watch(caller, request.into_inner().topics)?;
        Ok(Response::new(stream(watch)))
    }

    async fn describe_cluster(
        &self,
        request: Request<v1::DescribeClusterRequest>,
    ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
        Ok(Response::new(cluster_description(
            self.0.describe(&caller(&request)?)?,
        )))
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

fn cluster_description(cluster: ClusterDescription) -> v1::DescribeClusterResponse {
    let worst = cluster.findings.iter().map(|finding| finding.state).max();
    let health = worst.map_or(v1::HealthState::Ok, health_state);
    let missing = cluster.missing.into_iter();
    let missing = missing.map(|missing| v1::MissingBroker {
        broker_id: missing.broker.0,
        unheard_ms: missing.unheard_ms,
        cause: missing.cause,
    });
    v1::DescribeClusterResponse {
        cluster_id: cluster_id(cluster.cluster_id),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        feature_level: cluster.feature_level,
        balancing: cluster.is_balancing,
        brokers: cluster.brokers.into_iter().map(broker_metadata).collect(),
        controller_broker_id: cluster.controller.map(|broker| broker.0),
        topic_count: count(cluster.topic_count),
        partition_count: count(cluster.partition_count),
        health: health.into(),
        findings: cluster.findings.into_iter().map(health_finding).collect(),
        broker_id: cluster.broker.0,
        log_bytes: cluster.log_bytes,
        free_bytes: cluster.free_bytes,
        request_memory_bytes: cluster.request_memory_bytes,
        request_memory_limit_bytes: cluster.request_memory_limit_bytes,
        missing: missing.collect(),
        controller_voter_broker_ids: broker_ids(&cluster.controller_voters),
    }
}
