//! Which brokers hold the replicas of partitions, and which brokers there are.

use std::collections::BTreeSet;

use highwater_operations::{self as ops, PartitionMove, SetReplicationFactor};
use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, BrokerId, PartitionIndex, v1};
use tonic::{Request, Response, Status};

use super::decode::{caller, optional_topic_id, partition};

/// The placement service.
#[derive(Clone)]
pub(crate) struct Placement(pub(crate) ops::Placement);

/// What is asked for a partition.
fn wanted_move(wanted: v1::PartitionMove) -> Result<PartitionMove, ApiError> {
    let named = partition(wanted.partition.as_ref())?;
    Ok(PartitionMove {
        topic_id: named.topic_id,
        topic: named.topic.to_owned(),
        partition: PartitionIndex(named.partition),
        brokers: wanted.broker_ids.into_iter().map(BrokerId).collect(),
    })
}

impl Placement {
    pub(crate) async fn move_replicas(
        &self,
        request: Request<v1::MoveReplicasRequest>,
    ) -> Result<Response<v1::MoveReplicasResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let moves = request.moves.into_iter().map(wanted_move);
        let moves = moves.collect::<Result<_, _>>()?;
        let moving = self.0.move_replicas(&caller, moves, request.validate_only);
        let moves = moving.await?.encode();
        Ok(Response::new(v1::MoveReplicasResponse { moves }))
    }

    pub(crate) async fn set_replication_factor(
        &self,
        request: Request<v1::SetReplicationFactorRequest>,
    ) -> Result<Response<v1::SetReplicationFactorResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let change = SetReplicationFactor {
            topic_id: optional_topic_id(&request.topic_id)?,
            topic: request.topic,
            replication_factor: request.replication_factor,
            avoid: BTreeSet::new(),
            validate_only: request.validate_only,
        };
        let planned = self.0.set_replication_factor(&caller, change).await?;
        let moves = planned.encode();
        Ok(Response::new(v1::SetReplicationFactorResponse { moves }))
    }

    pub(crate) async fn cancel_moves(
        &self,
        request: Request<v1::CancelMovesRequest>,
    ) -> Result<Response<v1::CancelMovesResponse>, Status> {
        let caller = caller(&request)?;
        let v1::CancelMovesRequest { topic, partition } = request.into_inner();
        let topic = (!topic.is_empty()).then_some(topic);
        let partition = partition.map(PartitionIndex);
        let cancelled = self.0.cancel_moves(&caller, topic, partition).await?;
        let moves = cancelled.encode();
        Ok(Response::new(v1::CancelMovesResponse { moves }))
    }

    pub(crate) async fn list_moves(
        &self,
        request: Request<v1::ListMovesRequest>,
    ) -> Result<Response<v1::ListMovesResponse>, Status> {
        let caller = caller(&request)?;
        let v1::ListMovesRequest {
            topic,
            as_known_here,
        } = request.into_inner();
        let moves = self.0.moves(&caller, &topic, as_known_here).await?;
        let moves = moves.encode();
        Ok(Response::new(v1::ListMovesResponse { moves }))
    }

    pub(crate) async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let named = partition(request.partition.as_ref())?;
        let to = request.to_broker_id.map(BrokerId);
        self.0.transfer_leader(&caller, named, to).await?;
        Ok(Response::new(v1::TransferLeaderResponse {}))
    }

    pub(crate) async fn decommission_broker(
        &self,
        request: Request<v1::DecommissionBrokerRequest>,
    ) -> Result<Response<v1::DecommissionBrokerResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let broker = BrokerId(request.broker_id);
        let draining = self.0.decommission(&caller, broker, request.validate_only);
        let moves = draining.await?.encode();
        Ok(Response::new(v1::DecommissionBrokerResponse { moves }))
    }

    pub(crate) async fn cancel_decommission(
        &self,
        request: Request<v1::CancelDecommissionRequest>,
    ) -> Result<Response<v1::CancelDecommissionResponse>, Status> {
        let caller = caller(&request)?;
        let broker = BrokerId(request.into_inner().broker_id);
        let moves = self.0.cancel_decommission(&caller, broker).await?.encode();
        Ok(Response::new(v1::CancelDecommissionResponse { moves }))
    }

    pub(crate) async fn replace_broker(
        &self,
        request: Request<v1::ReplaceBrokerRequest>,
    ) -> Result<Response<v1::ReplaceBrokerResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let broker = BrokerId(request.broker_id);
        let allowing = self
            .0
            .allow_replacement(&caller, broker, request.validate_only);
        allowing.await?;
        Ok(Response::new(v1::ReplaceBrokerResponse {}))
    }
}
