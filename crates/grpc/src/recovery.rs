//! Inspection and unclean recovery of leaderless partitions.

use std::collections::BTreeMap;

use highwater_consensus::ReplicaId;
use highwater_operations::{
    self as ops, Fate, InterruptedTransaction, LeaderlessPartition, RecoverPartition,
    RemainingReplica,
};
use highwater_proto::description::TransactionOwner;
use highwater_proto::transaction::Outcome;
use highwater_proto::wire::Wire;
use highwater_proto::{BrokerId, CollectTree as _, PartitionIndex, v1};
use highwater_storage::Offset;
use tonic::{Request, Response, Status};

use super::decode::{caller, partition};
use super::encode::{broker_ids, count, millis, topic_id};
use super::transactions::identity;

/// The recovery service.
#[derive(Clone)]
pub(crate) struct Recovery(pub(crate) ops::Recovery, pub(crate) ops::Topics);

impl Recovery {
    pub(crate) async fn describe_leaderless(
        &self,
        request: Request<v1::DescribeLeaderlessRequest>,
    ) -> Result<Response<v1::DescribeLeaderlessResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let mut partitions = self.0.leaderless(&caller, &request.topics).await?;
        if request.with_transactions {
            self.0.add_transactions(&caller, &mut partitions).await;
        }
        let partitions = partitions.into_iter().map(leaderless_partition).collect();
        Ok(Response::new(v1::DescribeLeaderlessResponse { partitions }))
    }

    pub(crate) async fn recover_partition(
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
            lost: request
                .lost_broker_ids
                .into_iter()
                .map(BrokerId)
                .collect_tree(),
            log_end_offset: request.log_end_offset,
            is_lossy: !request.is_lossless,
            traces: BTreeMap::new(),
        };
        self.0.recover(&caller, recover).await?;
        Ok(Response::new(v1::RecoverPartitionResponse {}))
    }

    pub(crate) async fn skip_offsets(
        &self,
        request: Request<v1::SkipOffsetsRequest>,
    ) -> Result<Response<v1::SkipOffsetsResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let named = partition(request.partition.as_ref());
        let offsets = Offset(request.start_offset)..Offset(request.end_offset);
        let ownership = ops::Ownership::overridden_if(request.override_owner);
        self.1
            .skip_offsets(&caller, &named, offsets, ownership)
            .await?;
        Ok(Response::new(v1::SkipOffsetsResponse {}))
    }
}

fn leaderless_partition(partition: LeaderlessPartition) -> v1::LeaderlessPartition {
    let silent = partition.silent.into_iter().map(|broker| v1::SilentBroker {
        broker_id: broker.id.0,
        silent_ms: millis(broker.silent_for),
        lost_after_ms: millis(broker.lost_after),
    });
    v1::LeaderlessPartition {
        partition: Some(v1::TopicPartition {
            topic: partition.topic,
            topic_id: topic_id(partition.topic_id),
            partition: partition.index.0,
        }),
        epoch: partition.epoch,
        replica_broker_ids: broker_ids(&partition.replicas),
        replica: partition.replica.map(replica_state),
        replaced: partition.replaced.map(replica_state),
        silent: silent.collect(),
        group_ids: partition.groups,
        group_count: count(partition.group_count),
        lost_broker_ids: partition.lost,
        rebuilding_broker_ids: partition.rebuilding,
        leaderless_ms: millis(partition.leaderless_for),
        has_all_transactions: partition.has_all_transactions,
        transactions: partition
            .transactions
            .into_iter()
            .map(interrupted_transaction)
            .collect(),
    }
}

fn interrupted_transaction(transaction: InterruptedTransaction) -> v1::InterruptedTransaction {
    let fate = match transaction.fate {
        None => v1::TransactionFate::Unspecified,
        Some(Fate::Open) => v1::TransactionFate::Open,
        Some(Fate::Committing) => v1::TransactionFate::Committing,
        Some(Fate::Decided(Outcome::Commit)) => v1::TransactionFate::Committed,
        Some(Fate::Decided(Outcome::Abort)) => v1::TransactionFate::Aborted,
        Some(Fate::Forgotten) => v1::TransactionFate::Forgotten,
    };
    v1::InterruptedTransaction {
        owner: transaction
            .owner
            .as_ref()
            .map(TransactionOwner::from)
            .encode(),
        producer: Some(identity(transaction.producer)),
        first_offset: transaction.first_offset.map(|offset| offset.0),
        fate: fate.into(),
    }
}

fn replica_state(replica: RemainingReplica) -> v1::ReplicaState {
    v1::ReplicaState {
        replica_id: replica.id,
        is_voter: replica.is_voter,
        last_term: replica.last_term,
        last_index: replica.last_index,
        log_start_offset: replica.log_start.0,
        log_end_offset: replica.log_end.0,
        high_watermark: replica.high_watermark.0,
        voter_broker_ids: broker_ids(&replica.voters),
        failure: replica.failure.unwrap_or_default(),
        is_placement_binding: replica.is_placement_binding,
        has_lost_cache: replica.has_lost_cache,
        is_damaged: replica.is_damaged,
        has_stale_voters: replica.has_stale_voters,
        is_repaired: replica.is_repaired,
    }
}
