//! The cluster as one immutable value.
//!
//! A new image is a cheap clone of the old one with events applied. Maps and topics are copied only
//! when they change while an older image still holds them, so a change costs in proportion to its
//! topic, not to the cluster.

mod backup;
mod broker;
mod check;
mod events;
mod moves;
pub(crate) mod new_cluster_id;
mod recovery;
mod tally;
mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_access::Policy;
use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::{BrokerId, PartitionIndex, ProducerId, TopicId};
use highwater_storage::RaftIndex;
use highwater_topic::ShareConfig;
use highwater_topic::config_keys::Overrides;
use uuid::Uuid;

use super::backup::Backup;
use super::erasure::Erasures;
use super::feature::{Feature, LATEST_FEATURE_LEVEL};
use super::group_configs::GroupConfigs;
use super::name::folded;
use super::partition::{Partition, RemovedReplica, ReplicaAssignment};
use super::shared_map::SharedMap;

pub use broker::{Broker, BrokerState, Listener, Start};
pub(super) use moves::is_to_begin_anew;
use tally::Tally;
pub use topic::{DeletedTopic, Topic};

/// The controller's group.
pub const CONTROLLER_GROUP: GroupId = GroupId(0);
/// The first group id that partitions get. Group 0 is the controller's; the numbers between are
/// kept for coordinators.
pub const FIRST_PARTITION_GROUP: GroupId = GroupId(100);
/// The controller group's first replica, on the broker that founds the cluster.
pub const FOUNDING_REPLICA: ReplicaId = ReplicaId(1);

/// The next ids to allocate. They never decrease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NextIds {
    pub(super) group: GroupId,
    pub(super) replica: ReplicaId,
    pub(super) producer: ProducerId,
}

/// The cluster at one index of the controller's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterImage {
    pub(super) metadata_version: RaftIndex,
    pub(super) cluster_id: Option<Uuid>,
    pub(super) feature_level: u32,
    pub(super) next: NextIds,
    pub(super) was_founded_balancing: bool,
    pub(super) tally: Arc<Tally>,
    brokers: Arc<BTreeMap<BrokerId, Arc<Broker>>>,
    pub(super) topics: SharedMap<TopicId, Arc<Topic>>,
    /// The same topics by their folded names, which no two of them share.
    names: SharedMap<String, TopicId>,
    deleted: Arc<BTreeMap<TopicId, Arc<DeletedTopic>>>,
    removed: Arc<BTreeMap<ReplicaId, RemovedReplica>>,
    reassigned: Arc<BTreeSet<(TopicId, PartitionIndex)>>,
    retired: Arc<BTreeMap<Uuid, BrokerId>>,
    policy: Arc<Policy>,
    policy_index: RaftIndex,
    cluster_config: Arc<Overrides>,
    pub(super) group_configs: GroupConfigs,
    maintenance: Arc<BTreeSet<BrokerId>>,
    bucket: Option<Uuid>,
    backup: Arc<Backup>,
    erasures: Arc<Erasures>,
}

impl Default for ClusterImage {
    /// The image before the first event.
    fn default() -> Self {
        Self {
            metadata_version: RaftIndex(0),
            cluster_id: None,
            feature_level: 0,
            next: NextIds {
                group: FIRST_PARTITION_GROUP,
                replica: ReplicaId(FOUNDING_REPLICA.0 + 1),
                producer: ProducerId(0),
            },
            was_founded_balancing: false,
            tally: Arc::default(),
            brokers: Arc::default(),
            topics: SharedMap::default(),
            names: SharedMap::default(),
            deleted: Arc::default(),
            removed: Arc::default(),
            reassigned: Arc::default(),
            retired: Arc::default(),
            policy: Arc::default(),
            policy_index: RaftIndex(0),
            cluster_config: Arc::default(),
            group_configs: GroupConfigs::default(),
            maintenance: Arc::default(),
            bucket: None,
            backup: Arc::default(),
            erasures: Arc::default(),
        }
    }
}

impl ClusterImage {
    /// Grows with each change of brokers, topics, policy, configuration, backup, cluster id or
    /// feature level; equal versions are equal metadata.
    pub fn version(&self) -> u64 {
        self.metadata_version.0
    }

    /// Its bytes in a snapshot; equal images give equal bytes.
    pub fn snapshot(&self) -> bytes::Bytes {
        super::snapshot::encode(self)
    }

    /// The image in such bytes.
    ///
    /// # Errors
    /// [`BadSnapshot`](crate::BadSnapshot) when no known version wrote them.
    pub fn decode(snapshot: &[u8]) -> Result<Self, crate::BadSnapshot> {
        super::snapshot::decode(snapshot)
    }

    /// The first Raft group id that was never used.
    pub fn next_group(&self) -> GroupId {
        self.next.group
    }

    /// The cluster; `None` before it is founded.
    pub fn cluster_id(&self) -> Option<Uuid> {
        self.cluster_id
    }

    /// The feature level that the cluster runs at; 0 before it is set.
    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// Whether the cluster's feature level includes `feature`.
    pub fn has_feature(&self, feature: Feature) -> bool {
        self.feature_level >= feature.level()
    }

    /// Checks that the cluster may store forms of this feature level.
    ///
    /// # Errors
    /// [`Error::FeatureNotEnabled`](crate::Error::FeatureNotEnabled).
    pub fn check_feature_level(&self, level: u32) -> Result<(), crate::Error> {
        if self.feature_level < level {
            return Err(crate::Error::FeatureNotEnabled { level });
        }
        Ok(())
    }

    /// Whether the cluster is below the latest feature level although every broker understands it.
    pub fn is_ready_for_upgrade(&self) -> bool {
        let is_upgraded = |broker: &Arc<Broker>| broker.start.feature_level >= LATEST_FEATURE_LEVEL;
        self.feature_level < LATEST_FEATURE_LEVEL && self.expected_brokers().all(is_upgraded)
    }

    /// The brokers that must understand a feature level before the cluster rises to it: all except
    /// those whose data directory was declared lost.
    pub fn expected_brokers(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.brokers()
            .filter(|broker| broker.state != BrokerState::Replaceable)
    }

    /// Users, access rules and quotas. Images share the policy until it changes.
    pub fn policy(&self) -> &Arc<Policy> {
        &self.policy
    }

    /// The index of the entry that last changed the policy; 0 if none has.
    pub fn policy_index(&self) -> RaftIndex {
        self.policy_index
    }

    /// The keys of the brokers' configuration that are set for all of them.
    pub fn cluster_config(&self) -> &Arc<Overrides> {
        &self.cluster_config
    }

    /// The configs that a group sets. The group need not exist.
    pub fn group_overrides(&self, group: &str) -> Overrides {
        let set = self.group_configs.overrides(group);
        set.cloned().unwrap_or_default()
    }

    /// The groups that set a config.
    pub fn configured_groups(&self) -> impl Iterator<Item = &String> {
        self.group_configs.iter().map(|(group, _)| group)
    }

    /// The configuration in force on a share group. It costs a lookup, and no parsing.
    pub fn share_config(&self, group: &str) -> Arc<ShareConfig> {
        self.group_configs.share(group)
    }

    /// Whether a broker is to lead nothing that another can lead.
    pub fn is_in_maintenance(&self, broker: BrokerId) -> bool {
        self.maintenance.contains(&broker)
    }

    /// The identity of the cluster's bucket, if it has one. Only a reset changes it.
    pub fn bucket(&self) -> Option<Uuid> {
        self.bucket
    }

    /// The pending erasures, and the newest complete ones.
    pub fn erasures(&self) -> &Erasures {
        &self.erasures
    }

    /// Whether a version that balances by itself founded the cluster. Older versions drop this from
    /// their snapshots.
    pub fn was_founded_balancing(&self) -> bool {
        self.was_founded_balancing
    }

    /// The brokers, by id.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &Arc<Broker>> {
        self.brokers.values()
    }

    /// The broker of this id.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// The replicas of the controller group, one on each broker.
    pub fn controller_replicas(&self) -> impl ExactSizeIterator<Item = ReplicaAssignment> {
        self.brokers.values().map(|broker| ReplicaAssignment {
            id: broker.controller_replica,
            broker: broker.id,
        })
    }

    /// The topics by id, including internal ones.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// The topic of this id.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    /// The topic with exactly this name, unless it is internal.
    pub fn topic_named(&self, name: &str) -> Option<&Arc<Topic>> {
        self.any_topic_named(name)
            .filter(|topic| !topic.is_internal())
    }

    /// The topic with exactly this name, even if it is internal.
    pub fn any_topic_named(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topic_colliding(name)
            .filter(|topic| topic.name == name)
    }

    /// The topic of this name or of one that differs in `.` and `_` only.
    pub(super) fn topic_colliding(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topic(*self.names.get(&folded(name))?)
    }

    /// Deleted topics of which some broker may still hold records, by id.
    pub fn deleted_topics(&self) -> impl ExactSizeIterator<Item = &Arc<DeletedTopic>> {
        self.deleted.values()
    }

    /// The deleted topic of this id, while some broker may still hold records of it.
    pub fn deleted_topic(&self, id: TopicId) -> Option<&Arc<DeletedTopic>> {
        self.deleted.get(&id)
    }

    /// Partitions of all live topics.
    pub fn partition_count(&self) -> usize {
        self.tally.partitions
    }

    /// Whether both images share their brokers, without comparing contents.
    pub(super) fn shares_brokers(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.brokers, &other.brokers)
    }

    /// `change` must leave alone what the tally counts.
    fn change_topic(&mut self, id: TopicId, change: impl FnOnce(&mut Topic)) -> Result<(), String> {
        let topic = self.topics.get_mut(&id).ok_or_else(|| no_topic(id))?;
        change(Arc::make_mut(topic));
        Ok(())
    }

    fn insert_topic(&mut self, topic: &Arc<Topic>) -> Result<(), String> {
        if let Some(other) = self.names.insert(folded(&topic.name), topic.id) {
            return Err(format!("topic {} collides with {other}", topic.id));
        }
        if self.topics.insert(topic.id, Arc::clone(topic)).is_some() {
            return Err(format!("topic {} appears twice", topic.id));
        }
        Arc::make_mut(&mut self.tally).add(&topic.partitions);
        Ok(())
    }

    /// Takes the ids of new partitions; they must not have been used before.
    fn use_ids(&mut self, partitions: &[Partition]) -> Result<(), String> {
        for partition in partitions {
            if partition.group < self.next.group {
                return Err(format!("group id {} is used again", partition.group.0));
            }
            self.next.group = GroupId(after(partition.group.0)?);
            for replica in &partition.replicas {
                self.use_replica(replica.id)?;
            }
        }
        Ok(())
    }

    /// Takes the id of a new replica.
    fn use_replica(&mut self, id: ReplicaId) -> Result<(), String> {
        if id < self.next.replica {
            return Err(format!("replica id {} is used again", id.0));
        }
        self.next.replica = ReplicaId(after(id.0)?);
        Ok(())
    }

    /// The image with these parts: how a snapshot is read.
    pub(super) fn from_parts(parts: Parts) -> Result<Self, String> {
        let mut reassigned = BTreeSet::new();
        for topic in &parts.topics {
            let moving = topic.numbered().filter(|(_, at)| at.reassignment.is_some());
            reassigned.extend(moving.map(|(index, _)| (topic.id, index)));
        }
        let by_id = |deleted: DeletedTopic| (deleted.topic.id, Arc::new(deleted));
        let mut brokers = BTreeMap::new();
        let mut controller_replicas = BTreeSet::new();
        for broker in parts.brokers {
            if !controller_replicas.insert(broker.controller_replica) {
                let id = broker.controller_replica.0;
                return Err(format!("two brokers have controller replica {id}"));
            }
            if let Some(twice) = brokers.insert(broker.id, Arc::new(broker)) {
                return Err(format!("broker {} appears twice", twice.id));
            }
        }
        let mut image = Self {
            metadata_version: parts.metadata_version,
            cluster_id: parts.cluster_id,
            feature_level: parts.feature_level,
            next: parts.next,
            was_founded_balancing: parts.was_founded_balancing,
            brokers: Arc::new(brokers),
            deleted: Arc::new(parts.deleted.into_iter().map(by_id).collect()),
            removed: Arc::new(parts.removed),
            reassigned: Arc::new(reassigned),
            retired: Arc::new(parts.retired),
            policy: Arc::new(parts.policy),
            policy_index: parts.policy_index,
            cluster_config: Arc::new(parts.cluster_config),
            group_configs: parts.group_configs,
            maintenance: Arc::new(parts.maintenance),
            bucket: parts.bucket,
            backup: Arc::new(parts.backup),
            erasures: Arc::new(parts.erasures),
            ..Self::default()
        };
        for topic in &parts.topics {
            image.insert_topic(topic)?;
        }
        image.check()?;
        Ok(image)
    }
}

/// The parts of an image.
pub(super) struct Parts {
    pub(super) metadata_version: RaftIndex,
    pub(super) cluster_id: Option<Uuid>,
    pub(super) feature_level: u32,
    pub(super) next: NextIds,
    pub(super) was_founded_balancing: bool,
    pub(super) brokers: Vec<Broker>,
    pub(super) topics: Vec<Arc<Topic>>,
    pub(super) deleted: Vec<DeletedTopic>,
    pub(super) removed: BTreeMap<ReplicaId, RemovedReplica>,
    pub(super) retired: BTreeMap<Uuid, BrokerId>,
    pub(super) policy: Policy,
    pub(super) policy_index: RaftIndex,
    pub(super) cluster_config: Overrides,
    pub(super) group_configs: GroupConfigs,
    pub(super) maintenance: BTreeSet<BrokerId>,
    pub(super) bucket: Option<Uuid>,
    pub(super) backup: Backup,
    pub(super) erasures: Erasures,
}

fn no_topic(id: TopicId) -> String {
    format!("there is no topic {id}")
}

fn after(id: u64) -> Result<u64, String> {
    id.checked_add(1)
        .ok_or_else(|| "ids are exhausted".to_owned())
}
