//! The cluster as clients see it: the controller's image, and the partition leaders.

use highwater_cluster::{Leaders, Partitions};
use highwater_config::default_listener;
use highwater_consensus::machine::Role;
use highwater_controller::{
    BrokerState, ClusterImage, Listener, OFFSETS_TOPIC, Partition, SCHEMAS_TOPIC_ID, Topic,
};
use highwater_machines::HostedPartitions;
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::description::{self, BrokerDescription};
use highwater_proto::{BrokerId, SortIndirect as _, TopicId};
use uuid::Uuid;

/// What clients need to know of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMetadata {
    /// `None` while there is none yet.
    pub cluster_id: Option<Uuid>,
    /// By id.
    pub brokers: Vec<BrokerMetadata>,
    pub controller: Option<BrokerId>,
    /// By name.
    pub topics: Vec<TopicMetadata>,
    /// The names asked for that the caller may not describe.
    pub unauthorized_topics: Vec<String>,
    /// Increases with every change of this metadata.
    pub version: u64,
    /// Increases with the controller's decisions.
    pub image_version: u64,
}

/// A broker, and how the caller reaches it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerMetadata {
    pub id: BrokerId,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
    pub is_up: bool,
    pub state: BrokerState,
    pub is_in_maintenance: bool,
}

/// A topic, and where its partitions are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    pub name: String,
    pub id: TopicId,
    /// By number.
    pub partitions: Vec<PartitionMetadata>,
    pub max_message_bytes: u64,
}

impl TopicMetadata {
    /// Whether the brokers write it themselves.
    pub fn is_internal(&self) -> bool {
        self.name == OFFSETS_TOPIC || self.id == SCHEMAS_TOPIC_ID
    }
}

/// Where a partition is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    pub leader: Option<BrokerId>,
    pub leader_epoch: u64,
    /// The preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The other brokers that a move is giving a replica. One of them may lead already.
    pub adding: Vec<BrokerId>,
    /// The in-sync replicas. Empty within a [`ClusterMetadata`], whose version and watchers do not
    /// track them.
    pub in_sync: Vec<BrokerId>,
}

impl From<BrokerMetadata> for BrokerDescription {
    fn from(broker: BrokerMetadata) -> Self {
        Self {
            id: broker.id.0,
            address: description::join_address(&broker.host, broker.port.into()),
            host: broker.host,
            port: broker.port.into(),
            rack: broker.rack,
            is_up: broker.is_up,
            state: match broker.state {
                BrokerState::Active => description::BrokerState::Active,
                BrokerState::Draining => description::BrokerState::Draining,
                BrokerState::Replaceable => description::BrokerState::Replaceable,
            },
            is_in_maintenance: broker.is_in_maintenance,
        }
    }
}

/// Broker ids as the plain numbers that descriptions have.
pub(crate) fn broker_numbers(brokers: &[BrokerId]) -> Vec<u32> {
    brokers.iter().map(|broker| broker.0).collect()
}

/// The sources of the metadata.
pub(crate) struct Sources<'a> {
    pub image: &'a ClusterImage,
    pub hosted: &'a HostedPartitions,
    /// This broker's role in the controller group.
    pub(crate) controller_role: Option<Role>,
    pub(crate) leaders: &'a Leaders,
    /// Counts leader changes. Read first, so that the response is at least as new.
    pub(crate) leader_changes: u64,
}

/// Calls `use_them` with the current sources of the metadata.
pub(crate) fn with_sources<T>(
    partitions: &Partitions,
    use_them: impl FnOnce(&Sources<'_>) -> T,
) -> T {
    let Partitions {
        cluster,
        hosted,
        leaders,
    } = partitions;
    let leader_changes = hosted.leaderships().version() + cluster.role_changes();
    use_them(&Sources {
        leader_changes,
        image: &cluster.image(),
        hosted: &hosted.load(),
        controller_role: cluster.role(),
        leaders,
    })
}

impl Sources<'_> {
    /// The cluster with the named topics, or with all, as a caller may see it.
    pub(crate) fn metadata(&self, caller: &Caller, names: &[String]) -> ClusterMetadata {
        let mut topics: Vec<&Topic> = if names.is_empty() {
            self.image.client_topics().map(AsRef::as_ref).collect()
        } else {
            names
                .iter()
                .filter_map(|name| self.image.topic_named(name))
                .map(AsRef::as_ref)
                .collect()
        };
        topics.retain(|topic| {
            let topic = Resource::Topic(&topic.name);
            caller.can(Permission::Describe, topic)
        });
        topics.sort_indirect_by(|a, b| a.name.cmp(&b.name));
        topics.dedup_by_key(|topic| topic.id);
        let is_refused = |name: &&String| {
            let checked = caller.may(Permission::Describe, Resource::Topic(name));
            checked.is_err_and(|error| !error.is_retriable())
        };
        ClusterMetadata {
            unauthorized_topics: names.iter().filter(is_refused).cloned().collect(),
            topics: topics.into_iter().map(|topic| self.topic(topic)).collect(),
            ..self.overview(caller)
        }
    }

    /// The cluster without its topics.
    pub(super) fn overview(&self, caller: &Caller) -> ClusterMetadata {
        ClusterMetadata {
            cluster_id: self.image.cluster_id(),
            brokers: self.brokers(caller.listener()),
            controller: self.controller(),
            topics: Vec::new(),
            unauthorized_topics: Vec::new(),
            // Neither part decreases, so the sum increases whenever one of them does.
            version: self.image.version().saturating_add(self.leader_changes),
            image_version: self.image.version(),
        }
    }

    /// Brokers, by id, with the addresses for a client that came in by `listener`.
    pub(crate) fn brokers(&self, listener: &str) -> Vec<BrokerMetadata> {
        let brokers = self.image.brokers().map(|broker| {
            let listener = reached_by(&broker.listeners, listener);
            BrokerMetadata {
                id: broker.id,
                host: listener.map_or_else(String::new, |listener| listener.host.clone()),
                port: listener.map_or(0, |listener| listener.port),
                rack: broker.rack.clone(),
                is_up: self.leaders.is_up(broker.id),
                state: broker.state,
                is_in_maintenance: self.image.is_in_maintenance(broker.id),
            }
        });
        brokers.collect()
    }

    /// The broker that leads the controller group.
    pub(crate) fn controller(&self) -> Option<BrokerId> {
        self.leaders.controller(self.image, self.controller_role)
    }

    /// A topic with its in-sync replicas.
    pub(super) fn topic_in_full(&self, topic: &Topic) -> TopicMetadata {
        let mut metadata = self.topic(topic);
        for (described, (_, placed)) in metadata.partitions.iter_mut().zip(topic.numbered()) {
            described.in_sync = self.leaders.in_sync(placed);
        }
        metadata
    }

    fn topic(&self, topic: &Topic) -> TopicMetadata {
        let partitions = topic.numbered().map(|(index, partition)| {
            let hosted = self.hosted.get(topic.id, index).map(AsRef::as_ref);
            let (leader, term) = self.leaders.of(partition, hosted);
            let replicas = replica_brokers(partition);
            let adding = partition.adding().map(|replica| replica.broker);
            PartitionMetadata {
                leader,
                leader_epoch: term.0,
                adding: adding.filter(|broker| !replicas.contains(broker)).collect(),
                replicas,
                in_sync: Vec::new(),
            }
        });
        TopicMetadata {
            name: topic.name.clone(),
            id: topic.id,
            partitions: partitions.collect(),
            max_message_bytes: topic.config.max_message_bytes,
        }
    }
}

/// The address of a broker for clients of the local listener `name`: its listener of the same name,
/// or else its first one with the same protocol.
pub(super) fn reached_by<'a>(listeners: &'a [Listener], name: &str) -> Option<&'a Listener> {
    let find = |name| listeners.iter().find(|one| one.name == name);
    find(name).or_else(|| find(default_listener(name)))
}

/// Brokers that hold a replica, the preferred leader first.
pub(crate) fn replica_brokers(partition: &Partition) -> Vec<BrokerId> {
    let replicas = partition.replicas.iter();
    replicas.map(|replica| replica.broker).collect()
}

#[cfg(test)]
mod tests {
    use highwater_config::CLIENT_LISTENER;

    use super::*;

    #[test]
    fn clients_are_told_the_listener_they_came_in_by_or_the_one_that_all_have() {
        let listener = |name: &str, port| Listener {
            name: name.to_owned(),
            host: "h".to_owned(),
            port,
        };
        let listeners = [listener(CLIENT_LISTENER, 1), listener("host", 2)];
        let port = |name| reached_by(&listeners, name).map(|listener| listener.port);
        assert_eq!(port(CLIENT_LISTENER), Some(1));
        assert_eq!(port("host"), Some(2));
        assert_eq!(port("vpn"), Some(1));
        assert_eq!(reached_by(&[], "host"), None);
    }
}
