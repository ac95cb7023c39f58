//! Metadata: the brokers, and the leaders of partitions. Creates topics where that is allowed.

use std::collections::HashMap;
use std::time::Duration;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    LeaderIdAndEpoch, MetadataRequest, MetadataRequestTopic, MetadataResponse,
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic, NodeEndpoint,
};
use highwater_net::access::{Permission, Resource};
use highwater_operations::{
    BrokerMetadata, Cluster, NewTopic, PartitionMetadata, TopicMetadata, Topics,
};
use highwater_proto::{ApiError, BrokerId, Reason};
use tokio::time::{Instant, timeout_at};

use super::call::Call;
use super::{ids, items, offsets_topic};

/// How long a request waits for the topics that it creates. The client asks again for the rest.
const CREATION_WAIT: Duration = Duration::from_secs(3);
/// A silent broker stays listed this long, as in Kafka. Clients drop their connections to a broker
/// that is not listed, and a broker that has just started has not heard the others yet.
const LISTED_WHILE_SILENT: Duration = Duration::from_secs(9);

pub(super) async fn describe(
    cluster: &Cluster,
    topics: &Topics,
    call: &Call,
    request: MetadataRequest,
) -> MetadataResponse {
    let named = request
        .topics
        .filter(|named| call.version > 0 || !named.is_empty())
        .map(distinct);
    let may_create = request.allow_auto_topic_creation
        && cluster.controller.config().server.kafka.auto_create_topics;
    let mut refusals = match &named {
        Some(named) if may_create => create_missing(cluster, topics, call, named).await,
        _ => HashMap::new(),
    };
    let mut metadata = cluster.overview(&call.caller);
    let may_be_cut_off = cluster.partitions.may_be_cut_off();
    let listed = listed(&metadata.brokers, may_be_cut_off, |id| cluster.silence(id));
    metadata.brokers.retain(|broker| answers(cluster, broker));
    let brokers = &metadata.brokers;
    let describe = |topic: TopicMetadata| MetadataResponseTopic {
        topic_id: topic.id.0,
        partitions: (0..)
            .zip(&topic.partitions)
            .map(|(index, one)| partition(brokers, index, one))
            .collect(),
        topic_authorized_operations: call.authorized_operations(
            request.include_topic_authorized_operations,
            Resource::Topic(&topic.name),
        ),
        is_internal: topic.is_internal(),
        name: Some(topic.name),
        ..Default::default()
    };
    let describe_named = |named: MetadataRequestTopic| match find(cluster, call, &named) {
        Ok(topic) => describe(topic),
        Err(error) => MetadataResponseTopic {
            error_code: call.code(&refusals.remove(&named.name).unwrap_or(error)),
            name: named.name,
            topic_id: named.topic_id,
            ..Default::default()
        },
    };
    MetadataResponse {
        topics: match named {
            Some(named) => named.into_iter().map(describe_named).collect(),
            None => offsets_topic::all_topics(cluster, call)
                .into_iter()
                .map(describe)
                .collect(),
        },
        cluster_id: metadata.cluster_id.map(ids::cluster_id),
        controller_id: controller_id(brokers, metadata.controller),
        brokers: listed.into_iter().map(broker).collect(),
        cluster_authorized_operations: call.authorized_operations(
            request.include_cluster_authorized_operations,
            Resource::Cluster,
        ),
        ..Default::default()
    }
}

/// The brokers that clients may keep their connections to. If it is this broker that is cut off, a
/// client that forgot the others would stay with it.
fn listed(
    brokers: &[BrokerMetadata],
    may_be_cut_off: bool,
    silence: impl Fn(BrokerId) -> Duration,
) -> Vec<BrokerMetadata> {
    let is_gone =
        |it: &BrokerMetadata| !may_be_cut_off && !it.is_up && silence(it.id) >= LISTED_WHILE_SILENT;
    let kept = brokers.iter().filter(|it| it.port != 0 && !is_gone(it));
    kept.cloned().collect()
}

/// Whether Kafka's clients are sent to a broker: it is up and has a listener for them.
pub(super) fn is_reachable(broker: &BrokerMetadata) -> bool {
    broker.is_up && broker.port != 0
}

/// Whether a broker answers Kafka's clients. One that is down because it cannot write still does.
pub(super) fn answers(cluster: &Cluster, broker: &BrokerMetadata) -> bool {
    broker.port != 0 && (broker.is_up || cluster.is_stalled(broker.id))
}

/// The broker that administrators are sent to. Any that is reachable will do: each passes changes
/// to the controller.
pub(super) fn controller_id(brokers: &[BrokerMetadata], controller: Option<BrokerId>) -> i32 {
    let reachable = || brokers.iter().filter(|broker| is_reachable(broker));
    let leader = reachable().find(|broker| Some(broker.id) == controller);
    leader
        .or_else(|| reachable().next())
        .map_or(-1, |broker| ids::node_id(broker.id))
}

/// A partition, given the brokers that answer. Its leader counts on any of them, and its other
/// replicas on those that are up.
pub(super) fn partition(
    answering: &[BrokerMetadata],
    partition_index: i32,
    partition: &PartitionMetadata,
) -> MetadataResponsePartition {
    let find = |id: BrokerId| answering.iter().find(|broker| broker.id == id);
    let leader = partition.leader.filter(|id| find(*id).is_some());
    let is_online = |id: &BrokerId| leader == Some(*id) || find(*id).is_some_and(|it| it.is_up);
    let is_in_sync = |id: &BrokerId| leader == Some(*id) || partition.in_sync.contains(id);
    let replicas = || partition.replicas.iter().chain(&partition.adding).copied();
    MetadataResponsePartition {
        error_code: leader.map_or(ErrorCode::LeaderNotAvailable, |_| ErrorCode::None),
        partition_index,
        leader_id: leader.map_or(-1, ids::node_id),
        leader_epoch: ids::leader_epoch(partition.leader_epoch),
        replica_nodes: replicas().map(ids::node_id).collect(),
        isr_nodes: replicas()
            .filter(is_online)
            .filter(is_in_sync)
            .map(ids::node_id)
            .collect(),
        offline_replicas: replicas()
            .filter(|id| !is_online(id))
            .map(ids::node_id)
            .collect(),
    }
}

/// Each id and each name once, so that a small request cannot multiply a large topic.
fn distinct(named: Vec<MetadataRequestTopic>) -> Vec<MetadataRequestTopic> {
    items::distinct(named, |topic| {
        ids::topic_id(topic.topic_id).ok_or_else(|| topic.name.clone())
    })
}

fn broker(broker: BrokerMetadata) -> MetadataResponseBroker {
    MetadataResponseBroker {
        node_id: ids::node_id(broker.id),
        host: broker.host,
        port: broker.port.into(),
        rack: broker.rack,
    }
}

fn find(
    cluster: &Cluster,
    call: &Call,
    named: &MetadataRequestTopic,
) -> Result<TopicMetadata, ApiError> {
    let name = named.name.as_deref().unwrap_or_default();
    offsets_topic::find(cluster, call, name, named.topic_id)
}

/// Returns the refusals of the topics that the caller may not create, by name. Any other topic that
/// is not created is answered as unknown, so that the client asks again.
async fn create_missing(
    cluster: &Cluster,
    topics: &Topics,
    call: &Call,
    named: &[MetadataRequestTopic],
) -> HashMap<Option<String>, ApiError> {
    let (caller, deadline) = (&call.caller, Instant::now() + CREATION_WAIT);
    let is_missing = |error: ApiError| error.reason == Reason::UnknownTopicOrPartition;
    let mut refusals = HashMap::new();
    for named in named {
        let name = named.name.as_deref().unwrap_or_default();
        // Its refusal is audited when it is answered.
        if !caller.can(Permission::Describe, Resource::Topic(name))
            || !find(cluster, call, named).is_err_and(is_missing)
        {
            continue;
        }
        let topic = NewTopic {
            name: name.to_owned(),
            ..Default::default()
        };
        match timeout_at(deadline, topics.create(caller, topic)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) if error.reason == Reason::TopicAuthorizationFailed => {
                refusals.insert(named.name.clone(), error);
            }
            // The client gets its topic when the debt is paid.
            Ok(Err(error)) if error.reason == Reason::Throttled => break,
            Ok(Err(error)) => tracing::info!(topic = name, %error, "topic not created"),
            Err(_) => break,
        }
    }
    refusals
}

/// The leaders that a response sends its client to, which saves it a Metadata request (KIP-951).
pub(super) struct LeaderHints<'a> {
    cluster: &'a Cluster,
    call: &'a Call,
    /// The addresses of the leaders named so far.
    pub(super) endpoints: Vec<NodeEndpoint>,
}

impl<'a> LeaderHints<'a> {
    pub(super) fn new(cluster: &'a Cluster, call: &'a Call) -> Self {
        Self {
            cluster,
            call,
            endpoints: Vec::new(),
        }
    }

    /// The leader that an error names, if the client can reach it.
    pub(super) fn leader_in(&mut self, error: &ApiError) -> LeaderIdAndEpoch {
        self.hint(error).unwrap_or_default()
    }

    fn hint(&mut self, error: &ApiError) -> Option<LeaderIdAndEpoch> {
        let fact = |key: &str| {
            error
                .metadata
                .get(key)?
                .parse::<i32>()
                .ok()
                .filter(|n| *n > 0)
        };
        let (leader_id, leader_epoch) = (fact("leader_broker_id")?, fact("leader_epoch")?);
        if !self
            .endpoints
            .iter()
            .any(|known| known.node_id == leader_id)
        {
            let brokers = self.cluster.overview(&self.call.caller).brokers;
            let mut brokers = brokers.into_iter().filter(is_reachable).map(broker);
            let MetadataResponseBroker {
                node_id,
                host,
                port,
                rack,
            } = brokers.find(|broker| broker.node_id == leader_id)?;
            self.endpoints.push(NodeEndpoint {
                node_id,
                host,
                port,
                rack,
            });
        }
        Some(LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        })
    }
}

#[cfg(test)]
mod tests {
    use highwater_operations::BrokerState;

    use super::*;

    /// Three brokers, of which the first is up.
    fn brokers() -> [BrokerMetadata; 3] {
        [1, 2, 3].map(|id| BrokerMetadata {
            id: BrokerId(id),
            host: "localhost".to_owned(),
            port: 9092,
            rack: None,
            is_up: id == 1,
            state: BrokerState::Active,
            is_in_maintenance: false,
        })
    }

    #[test]
    fn a_broker_that_cannot_write_is_named_only_as_a_leader() {
        let [up, stalled, _silent] = brokers();
        let answering = [stalled, up];
        let described = |replicas: &[u32]| {
            let placed = PartitionMetadata {
                leader: Some(BrokerId(replicas[0])),
                leader_epoch: 1,
                replicas: replicas.iter().copied().map(BrokerId).collect(),
                adding: Vec::new(),
                in_sync: Vec::new(),
            };
            let described = partition(&answering, 0, &placed);
            (described.leader_id, described.offline_replicas)
        };
        assert_eq!(described(&[2]), (2, vec![]));
        assert_eq!(described(&[3]), (-1, vec![3]));
        assert_eq!(described(&[1, 2, 3]), (1, vec![2, 3]));
        assert_eq!(controller_id(&answering, None), 1);
    }

    #[test]
    fn a_broker_that_may_be_cut_off_leaves_no_silent_ones_out() {
        let silence = |id: BrokerId| LISTED_WHILE_SILENT * id.0 / 3;
        let ids = |may_be_cut_off| {
            let listed = listed(&brokers(), may_be_cut_off, silence);
            Vec::from_iter(listed.iter().map(|broker| broker.id.0))
        };
        assert_eq!(ids(false), [1, 2]);
        assert_eq!(ids(true), [1, 2, 3]);
    }
}
