//! DescribeCluster and DescribeQuorum.

use std::time::UNIX_EPOCH;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse, DescribeQuorumRequest,
    DescribeQuorumResponse, QuorumListener, QuorumNode, QuorumReplicaState, QuorumRequestPartition,
    QuorumRequestTopic, QuorumResponsePartition, QuorumResponseTopic,
};
use highwater_net::access::Resource;
use highwater_operations::{Cluster, Quorum, QuorumMember};

use super::call::Call;
use super::{ids, metadata};

const BROKER_ENDPOINT: i8 = 1;
const CONTROLLER_ENDPOINT: i8 = 2;
/// Kafka's name for the controller's log, which has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) async fn describe(
    cluster: &Cluster,
    call: &Call,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    if request.endpoint_type != BROKER_ENDPOINT {
        return DescribeClusterResponse {
            error_code: match request.endpoint_type {
                CONTROLLER_ENDPOINT => ErrorCode::MismatchedEndpointType,
                _ => ErrorCode::UnsupportedEndpointType,
            },
            error_message: Some("there are only broker endpoints: use bootstrap.servers".into()),
            ..Default::default()
        };
    }
    let overview = cluster.overview(&call.caller);
    let (mut brokers, others): (Vec<_>, Vec<_>) = overview
        .brokers
        .into_iter()
        .partition(metadata::is_reachable);
    let controller_id = metadata::controller_id(&brokers, overview.controller);
    if request.include_fenced_brokers {
        brokers.extend(others.into_iter().filter(|broker| !broker.is_up));
    }
    let brokers = brokers.into_iter().map(|broker| DescribeClusterBroker {
        broker_id: ids::node_id(broker.id),
        host: broker.host,
        port: broker.port.into(),
        rack: broker.rack,
        is_fenced: !broker.is_up,
    });
    let is_asked = request.include_cluster_authorized_operations;
    DescribeClusterResponse {
        cluster_id: overview.cluster_id.map(ids::cluster_id).unwrap_or_default(),
        controller_id,
        brokers: brokers.collect(),
        cluster_authorized_operations: call.authorized_operations(is_asked, Resource::Cluster),
        ..Default::default()
    }
}

pub(super) async fn describe_quorum(
    cluster: &Cluster,
    call: &Call,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let refusal = |error_code, message| DescribeQuorumResponse {
        error_code,
        error_message: Some(message),
        ..Default::default()
    };
    let metadata_log = QuorumRequestTopic {
        topic_name: METADATA_TOPIC.to_owned(),
        partitions: vec![QuorumRequestPartition { partition_index: 0 }],
    };
    if request.topics != [metadata_log] {
        let problem = format!("only partition 0 of {METADATA_TOPIC} can be described");
        return refusal(ErrorCode::UnknownTopicOrPartition, problem);
    }
    let quorum = match cluster.quorum(&call.caller).await {
        Ok(quorum) => quorum,
        Err(error) => return refusal(call.code(&error), error.message),
    };
    let nodes = cluster
        .overview(&call.caller)
        .brokers
        .into_iter()
        .map(|broker| QuorumNode {
            node_id: ids::node_id(broker.id),
            listeners: vec![QuorumListener {
                name: call.caller.listener().to_uppercase(),
                host: broker.host,
                port: broker.port,
            }],
        });
    DescribeQuorumResponse {
        topics: vec![QuorumResponseTopic {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![metadata_partition(&quorum)],
        }],
        nodes: nodes.collect(),
        ..Default::default()
    }
}

fn metadata_partition(quorum: &Quorum) -> QuorumResponsePartition {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let state = |member: &QuorumMember| {
        let heard_ms = i64::try_from(now.saturating_sub(member.silence).as_millis()).unwrap_or(-1);
        let is_caught_up = member.replicated == quorum.committed;
        QuorumReplicaState {
            replica_id: ids::node_id(member.broker),
            replica_directory_id: member.directory_id,
            log_end_offset: member.replicated.cast_signed(),
            last_fetch_timestamp: heard_ms,
            last_caught_up_timestamp: if is_caught_up { heard_ms } else { -1 },
        }
    };
    let members = || quorum.members.iter();
    QuorumResponsePartition {
        leader_id: ids::node_id(quorum.leader),
        leader_epoch: ids::leader_epoch(quorum.term),
        high_watermark: quorum.committed.cast_signed(),
        current_voters: members().filter(|one| one.is_voter).map(state).collect(),
        observers: members().filter(|one| !one.is_voter).map(state).collect(),
        ..Default::default()
    }
}
