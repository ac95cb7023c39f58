//! Inspection and unclean recovery of leaderless partitions.

use std::collections::BTreeMap;

use highwater_proto::{BrokerId, PartitionIndex, v1};
use tonic::{Request, Response, Status};
use v1::recovery_service_server::RecoveryService;

use super::decode::{caller, partition};
use super::encode::{broker_ids, count, millis, topic_id};
use crate::ops::{self, LeaderlessPartition, RecoverPartition, RemainingReplica};
use crate::raft::ReplicaId;

/// The recovery service.
#[derive(Clone)]
pub(crate) struct Recovery(pub(crate) ops::Recovery);

#[tonic::async_trait]
impl RecoveryService for Recovery {
    async fn describe_leaderless(
        &self,
        request: Request<v1::DescribeLeaderlessRequest>,
    ) -> Result<Response<v1::DescribeLeaderlessResponse>, Status> {
        let caller = caller(&request)?;
        let topics = request.into_inner().topics;
        let partitions = self.0.leaderless(&caller, &topics).await?;
        let partitions = partitions.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::DescribeLeaderlessResponse { partitions }))
    }

    async fn recover_partition(
        &self,
        request: Request<v1::RecoverPartitionRequest>,
    ) -> Result<Response<v1::RecoverPartitionResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let named = partition(request.partition.as_ref())?;
        let recover = RecoverPartition {
            topic: named.topic.to_owned(),
            topic_id: named.topic_id,
            partition: PartitionIndex(named.partition),
            epoch: request.epoch,
            survivor: ReplicaId(request.replica_id),
            lost: request.lost_broker_ids.into_iter().map(BrokerId).collect(),
            log_end_offset: request.log_end_offset,
            traces: BTreeMap::new(),
        };
        self.0.recover(&caller, recover).await?;
        Ok(Response::new(v1::RecoverPartitionResponse {}))
    }
}

impl From<LeaderlessPartition> for v1::LeaderlessPartition {
    fn from(partition: LeaderlessPartition) -> Self {
        let silent = partition.silent.into_iter().map(|broker| v1::SilentBroker {
            broker_id: broker.id.0,
            silent_ms: millis(broker.silent_for),
            lost_after_ms: millis(broker.lost_after),
        });
        Self {
            partition: Some(v1::TopicPartition {
                topic: partition.topic,
                topic_id: topic_id(partition.topic_id),
                partition: partition.index.0,
            }),
            epoch: partition.epoch,
            replica_broker_ids: broker_ids(&partition.replicas),
            replica: partition.replica.map(Into::into),
            silent: silent.collect(),
            group_ids: partition.groups,
            group_count: count(partition.group_count),
        }
    }
}

impl From<RemainingReplica> for v1::ReplicaState {
    fn from(replica: RemainingReplica) -> Self {
        Self {
            replica_id: replica.id,
            is_voter: replica.is_voter,
            last_term: replica.last_term,
            last_index: replica.last_index,
            log_start_offset: replica.log_start.0,
            log_end_offset: replica.log_end.0,
            high_watermark: replica.high_watermark.0,
            voter_broker_ids: broker_ids(&replica.voters),
            failure: replica.failure.unwrap_or_default(),
        }
    }
}
