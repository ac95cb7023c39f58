//! AlterPartitionReassignments, ListPartitionReassignments and ElectLeaders.

use std::collections::{HashMap, HashSet};

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ElectLeadersPartitionResult, ElectLeadersRequest, ElectLeadersResponse, ElectLeadersTopic,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment, ReassignablePartitionResponse,
    ReassignableTopicResponse, ReplicaElectionResult,
};
use highwater_net::access::{Permission, Resource};
use highwater_operations::{Cluster, Election, Placement};
use highwater_proto::description::OngoingMove;
use highwater_proto::{ApiError, BrokerId, Reason};

use super::call::Call;
use super::ids;
use super::items::{self, PartitionKey, invalid_request};

const PREFERRED_ELECTION: i8 = 0;
const UNCLEAN_ELECTION: i8 = 1;

pub(super) async fn alter(
    placement: &Placement,
    call: &Call,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let call = &call.within(request.timeout_ms);
    let allow_resize = request.allow_replication_factor_change;
    let wanted = request.topics.into_iter().flat_map(|topic| {
        items::partitions(topic.name, topic.partitions, |one| {
            (one.partition_index, one.replicas)
        })
    });
    let reassign = |(name, index): PartitionKey, replicas: Option<Vec<i32>>| async move {
        let target = replicas.as_deref().map(broker_ids).transpose()?;
        let partition = ids::partition(&name, index);
        let moving = placement.reassign(&call.caller, partition, target, allow_resize);
        call.in_time(moving).await
    };
    let responses = items::by_topic(
        items::for_each(&placement.config, wanted, reassign).await,
        |partition_index, outcome| {
            let (error_code, error_message) = items::status(call, &outcome);
            ReassignablePartitionResponse {
                partition_index,
                error_code,
                error_message,
            }
        },
        |name, partitions| ReassignableTopicResponse { name, partitions },
    );
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: allow_resize,
        responses,
        ..Default::default()
    }
}

/// The brokers of a replica assignment.
pub(super) fn broker_ids(nodes: &[i32]) -> Result<Vec<BrokerId>, ApiError> {
    let broker = |node: &i32| {
        u32::try_from(*node).map(BrokerId).map_err(|_| {
            ApiError::new(
                Reason::InvalidReplicaAssignment,
                format!("broker {node} is not registered"),
            )
        })
    };
    nodes.iter().map(broker).collect()
}

pub(super) async fn list(
    placement: &Placement,
    call: &Call,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let outcome = placement.moves(&call.caller, "", false).await;
    let (error_code, error_message) = items::status(call, &outcome);
    let mut moves = outcome.unwrap_or_default();
    let index = |one: &OngoingMove| one.partition.cast_signed();
    if let Some(topics) = request.topics {
        let mut wanted = HashMap::<_, HashSet<_>>::new();
        for topic in topics {
            wanted
                .entry(topic.name)
                .or_default()
                .extend(topic.partition_indexes);
        }
        moves.retain(|one| {
            wanted
                .get(&one.topic)
                .is_some_and(|indexes| indexes.contains(&index(one)))
        });
    }
    let topics = items::by_topic(
        moves
            .iter()
            .map(|one| ((one.topic.as_str().into(), index(one)), one)),
        ongoing,
        |name, partitions| OngoingTopicReassignment { name, partitions },
    );
    ListPartitionReassignmentsResponse {
        error_code,
        error_message,
        topics,
        ..Default::default()
    }
}

/// Kafka counts by broker: a replica that is rebuilt in its place is neither added nor removed.
fn ongoing(partition_index: i32, moving: &OngoingMove) -> OngoingPartitionReassignment {
    let without = |all: &[u32], others: &[u32]| -> Vec<i32> {
        all.iter()
            .filter(|id| !others.contains(id))
            .map(|id| ids::node_id(BrokerId(*id)))
            .collect()
    };
    let removing_replicas = without(&moving.from, &moving.to);
    OngoingPartitionReassignment {
        partition_index,
        replicas: [without(&moving.to, &[]), removing_replicas.clone()].concat(),
        adding_replicas: without(&moving.to, &moving.from),
        removing_replicas,
    }
}

pub(super) async fn elect_leaders(
    cluster: &Cluster,
    placement: &Placement,
    call: &Call,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let call = &call.within(request.timeout_ms);
    // A request for all partitions may have no items that could carry the refusal.
    if call.version > 0
        && let Err(error) = call.caller.may(Permission::Alter, Resource::Cluster)
    {
        return ElectLeadersResponse {
            error_code: call.code(&error),
            ..Default::default()
        };
    }
    let election_type = request.election_type;
    let is_for_all = request.topic_partitions.is_none();
    let topics = request
        .topic_partitions
        .unwrap_or_else(|| without_preferred_leader(cluster, call));
    let wanted = topics
        .into_iter()
        .flat_map(|topic| items::partitions(topic.topic, topic.partitions, |index| (index, ())));
    let elect = |key, ()| call.in_time(elect(placement, call, key, election_type));
    let mut outcomes = items::for_each(&placement.config, wanted, elect).await;
    if is_for_all {
        outcomes.retain(|(_, outcome)| !matches!(outcome, Ok(ErrorCode::ElectionNotNeeded)));
    }
    let replica_election_results = items::by_topic(
        outcomes,
        |partition_id, outcome| {
            let (refusal, error_message) = items::status(call, &outcome);
            ElectLeadersPartitionResult {
                partition_id,
                error_code: outcome.unwrap_or(refusal),
                error_message,
            }
        },
        |topic, partition_result| ReplicaElectionResult {
            topic,
            partition_result,
        },
    );
    ElectLeadersResponse {
        replica_election_results,
        ..Default::default()
    }
}

async fn elect(
    placement: &Placement,
    call: &Call,
    (name, index): PartitionKey,
    election_type: i8,
) -> Result<ErrorCode, ApiError> {
    let partition = ids::partition(&name, index);
    Ok(match election_type {
        PREFERRED_ELECTION => match placement.elect_preferred(&call.caller, partition).await? {
            Election::Elected => ErrorCode::None,
            Election::NotNeeded => ErrorCode::ElectionNotNeeded,
            Election::Unavailable => ErrorCode::PreferredLeaderNotAvailable,
        },
        // Only `highwater cluster recover` gives up acknowledged records.
        UNCLEAN_ELECTION => match placement.leader(&call.caller, partition)? {
            Some(_) => ErrorCode::ElectionNotNeeded,
            None => ErrorCode::EligibleLeadersNotAvailable,
        },
        other => {
            return Err(invalid_request(format!(
                "there is no election type {other}"
            )));
        }
    })
}

fn without_preferred_leader(cluster: &Cluster, call: &Call) -> Vec<ElectLeadersTopic> {
    let topics = cluster.all_topics(&call.caller).into_iter().map(|topic| {
        let partitions = (0..).zip(&topic.partitions);
        let misplaced = partitions.filter(|(_, one)| one.leader.as_ref() != one.replicas.first());
        ElectLeadersTopic {
            partitions: misplaced.map(|(index, _)| index).collect(),
            topic: topic.name,
        }
    });
    topics.collect()
}
