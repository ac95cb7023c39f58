//! Where consumer groups are coordinated: the partitions of a topic that belongs to the broker,
//! made when a group is first asked for.
//!
//! They are placed, replicated and moved like any topic's partitions. They run a different state
//! machine, are hidden from clients, and are never added to or deleted: a group's coordinator
//! depends on the number of partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_proto::{BrokerId, PartitionIndex, TopicId};
use highwater_topic::config_keys::{self, Overrides};

use super::balance::Disks;
use super::command::Response;
use super::error::Error;
use super::event::Event;
use super::image::{Broker, BrokerState, ClusterImage, Topic};
use super::machine::{ControllerMachine, Decided, new_partitions, propose};
use super::name::{COORDINATOR_TOPIC, SCHEMAS_TOPIC_ID};
use super::partition::{Partition, ReplicaAssignment};

/// Size of a segment of a coordinator's log: snapshots replace what is older.
const SEGMENT_BYTES: u64 = 4 << 20;
/// Replicas of a coordinator where there are enough brokers: one may then be lost at any time.
pub(super) const REPLICATION_FACTOR: usize = 3;

impl Topic {
    /// Whether it belongs to the broker: clients do not see it.
    pub fn is_internal(&self) -> bool {
        self.name == COORDINATOR_TOPIC
    }
}

impl ClusterImage {
    /// The topics that clients may see, by id.
    pub fn client_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics().filter(|topic| !topic.is_internal())
    }

    /// Partitions of the topics that clients may see.
    pub fn client_partition_count(&self) -> usize {
        let coordinators = self
            .coordinators()
            .map_or(0, |topic| topic.partitions.len());
        self.partition_count() - coordinators
    }

    /// The coordinators, and the schema registry, that were created with fewer brokers and can now
    /// be fully replicated. Each goes to three replicas or stays as it is: with two, losing either
    /// broker loses the majority. A registry with two is left alone, because an administrator sets
    /// that to go from three brokers to two.
    pub(super) fn due_to_grow(
        &self,
    ) -> impl Iterator<Item = (&Arc<Topic>, PartitionIndex, &Partition)> {
        let active = |broker: &&Arc<Broker>| broker.state == BrokerState::Active;
        let has_room = self.brokers().filter(active).count() >= REPLICATION_FACTOR;
        let topics = [self.coordinators(), self.topic(SCHEMAS_TOPIC_ID)];
        let topics = topics.into_iter().flatten().filter(move |_| has_room);
        let is_small = |(topic, _, partition): &(&Arc<Topic>, _, &Partition)| {
            let replicas = partition.replicas.len();
            !partition.is_changing()
                && partition.lost.is_empty()
                && (replicas == 1 || topic.is_internal() && replicas < REPLICATION_FACTOR)
        };
        let numbered = topics.flat_map(|topic| {
            let numbered = topic.numbered();
            numbered.map(move |(index, partition)| (topic, index, partition))
        });
        numbered.filter(is_small)
    }

    /// The replica on which a coordinator or the schema log restarts empty if all its replicas were
    /// lost with their data directories. A topic can be deleted and recreated, but these cannot:
    /// without this, the groups or the registry would stay unusable.
    pub fn beginner(&self, topic: &Topic, partition: &Partition) -> Option<ReplicaAssignment> {
        let is_lost = |at: &ReplicaAssignment| partition.lost.contains(&at.id);
        let is_undeletable = topic.is_internal() || topic.id == SCHEMAS_TOPIC_ID;
        let is_empty = is_undeletable && partition.replicas.iter().all(is_lost);
        let mut replicas = partition.replicas.iter().filter(|_| is_empty);
        let stays = |at: &&ReplicaAssignment| {
            let broker = self.broker(at.broker);
            broker.is_some_and(|broker| broker.state == BrokerState::Active)
        };
        replicas.find(stays).copied()
    }

    /// The topic whose partitions are the coordinators of consumer groups, once there is one.
    pub fn coordinators(&self) -> Option<&Arc<Topic>> {
        self.topic_colliding(COORDINATOR_TOPIC)
    }
}

impl ControllerMachine {
    /// Makes the coordinators, unless they are there.
    pub(super) fn create_coordinators(
        &self,
        id: TopicId,
        count: u32,
        avoid: &BTreeSet<BrokerId>,
        disks: &Disks,
    ) -> Decided {
        let view = self.view();
        if view.coordinators().is_some() {
            return Ok(self.unchanged(Response::Done));
        }
        self.check_partitions(0, count)?;
        if id.0.is_nil() || view.topic(id).is_some() || view.deleted_topic(id).is_some() {
            return Err(Error::TopicIdUsed { id });
        }
        let brokers = view.brokers().len().clamp(1, REPLICATION_FACTOR);
        let replication_factor = u32::try_from(brokers).unwrap_or(1);
        let overrides = Overrides::from([("segment.bytes".to_owned(), SEGMENT_BYTES.to_string())]);
        let topic = Topic {
            id,
            name: COORDINATOR_TOPIC.to_owned(),
            replication_factor,
            partitions: new_partitions(view, count, replication_factor, avoid, disks),
            config: Arc::new(config_keys::resolve(&overrides)),
            overrides,
        };
        Ok(propose(
            &[Event::TopicCreated(Arc::new(topic))],
            Response::Done,
        ))
    }
}

#[cfg(test)]
mod tests;
