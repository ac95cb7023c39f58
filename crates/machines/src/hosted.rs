//! Lock-free lookup of this broker's partitions by name or id, for request handlers.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use highwater_consensus::{
    Acks, Answer, FoundLog, GroupId, RepairStep, ReplicaId, Reply, Request, RewriteStep,
    ShardOperation, Shards,
};
use highwater_controller::SharedMap;
use highwater_coordinator::CoordinatorView;
use highwater_partition::{
    self as partition, Leaderships, PartitionLog, PartitionRole, PartitionShared, ProducerBudget,
};
use highwater_proto::is_topic_name;
use highwater_proto::{ApiError, PartitionIndex, Reason, TopicId, TopicIdPartition};
use highwater_storage::mutex::lock;
use highwater_storage::{LogReader, TailKind};
use tokio::time::Instant;
use tracing::debug;

use super::verification::Verifications;
use crate::{Command, CommandOf, ErasureNotes, GroupMachine};

/// One partition on this broker.
pub struct HostedPartition {
    /// Its topic.
    pub topic: Arc<HostedTopic>,
    /// Its number.
    pub index: PartitionIndex,
    /// Its Raft group.
    pub group: GroupId,
    /// Whether this is the only replica. If so, it stays readable when its log rejects writes.
    pub is_sole_replica: bool,
    /// What readers see of it.
    pub shared: Arc<PartitionShared>,
    /// Its records.
    pub log: Arc<PartitionLog>,
    /// Its local segments, for the cleaner, retention, scrubs, repairs and recoveries.
    pub reader: LogReader,
    /// The handle used to reach its shard.
    pub shards: Shards<GroupMachine>,
}

impl std::fmt::Debug for HostedPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic.name, self.index)
    }
}

impl HostedPartition {
    /// Its identity.
    pub fn id(&self) -> TopicIdPartition {
        TopicIdPartition {
            topic: self.topic.id,
            index: self.index,
        }
    }

    /// Whether no other replica can repair or serve what is damaged here.
    pub fn is_damage_final(&self) -> bool {
        self.is_sole_replica || self.reader.is_damage_lost()
    }

    /// Has the shard take a step of a rewrite.
    ///
    /// # Errors
    /// Why it was not taken.
    pub async fn rewrite<T>(
        &self,
        step: impl FnOnce(Answer<T>) -> RewriteStep,
    ) -> Result<T, highwater_consensus::Error> {
        let operation = |answer| ShardOperation::Rewrite {
            replica: ReplicaId(self.reader.id().0),
            step: step(answer),
        };
        self.shards.ask(self.group, operation).await
    }

    /// Has the shard take a step of a repair.
    ///
    /// # Errors
    /// Why it was not taken.
    pub async fn repair<T>(
        &self,
        step: impl FnOnce(Answer<highwater_storage::Result<T>>) -> RepairStep,
    ) -> Result<T, String> {
        let operation = |answer| ShardOperation::Repair {
            replica: ReplicaId(self.reader.id().0),
            step: step(answer),
        };
        match self.shards.ask(self.group, operation).await {
            Ok(Err(highwater_storage::Error::Invalid { reason })) => Err(reason),
            Ok(done) => done.map_err(|error| error.to_string()),
            Err(_) => Err("the replica does not respond".to_owned()),
        }
    }

    /// Sends a command of `bytes` bytes to the shard, which answers `reply` according to `acks`.
    pub fn send(
        &self,
        command: partition::Command,
        bytes: usize,
        acks: Acks,
        reply: Reply<GroupMachine>,
    ) {
        self.shards.send(Request {
            group: self.group,
            command: Command::Partition(command),
            bytes,
            sender: None,
            acks,
            reply,
        });
    }

    /// Sends a command of `bytes` bytes, and waits for the answer until `by`.
    ///
    /// # Errors
    /// As [`execute`](crate::execute).
    pub async fn execute<C: CommandOf>(
        &self,
        command: C,
        bytes: usize,
        by: Instant,
    ) -> Result<C::Response, crate::Error> {
        crate::execute(&self.shards, self.group, command, bytes, by).await
    }

    /// Waits until any replica leads; `None` if none does before `by`. Triggers an election if the
    /// partition has not needed a leader since startup.
    pub async fn await_leader(&self, by: Instant) -> Option<PartitionRole> {
        self.elect_if_needed();
        let leads = |role: PartitionRole| !role.is_opening();
        self.shared.wait_until(by, leads).await
    }

    /// Whether a repair has taken the replica out of its group, and has left it without damage.
    pub fn is_out_of_group(&self) -> bool {
        let kind = self.reader.lost_tail().map(|lost| lost.kind);
        kind == Some(TailKind::OutOfGroup) && self.reader.damaged_ranges().is_empty()
    }

    /// Triggers an election if the partition has not needed a leader since startup.
    pub fn elect_if_needed(&self) {
        if matches!(
            self.shared.role(),
            PartitionRole::Following { leader: None, .. }
        ) {
            self.shared.note_leader_wanted();
            let operation = ShardOperation::ElectIfNeeded { group: self.group };
            if let Err(error) = self.shards.operate(self.group, operation) {
                debug!(
                    group = self.group.0,
                    %error,
                    "a partition that has not started could not elect its leader"
                );
            }
        }
    }
}

/// A coordinator of consumer groups on this broker.
#[derive(Clone, Debug)]
pub struct HostedCoordinator {
    /// Its replica, as that of a partition.
    pub partition: Arc<HostedPartition>,
    /// The view of its consumer groups.
    pub view: Arc<CoordinatorView>,
}

/// A partition as a request names it: by its topic's name, id, or both.
#[derive(Clone, Copy, Debug)]
pub struct PartitionName<'a> {
    /// Empty: by its id alone.
    pub topic: &'a str,
    pub topic_id: Option<TopicId>,
    pub partition: u32,
}

/// Identity of a topic.
#[derive(Debug, PartialEq, Eq)]
pub struct HostedTopic {
    pub id: TopicId,
    pub name: String,
    /// Whether it is the topic of the coordinators.
    pub is_internal: bool,
}

/// All partitions on this broker. The node replaces the map when replicas start or stop; readers
/// keep what they have.
#[derive(Debug)]
pub struct Hosted {
    current: ArcSwap<HostedPartitions>,
    leaderships: Arc<Leaderships>,
    producer_budget: Arc<ProducerBudget>,
    verifications: Verifications,
    erasure_notes: ErasureNotes,
    led_records: Mutex<HashMap<TopicId, Arc<AtomicU64>>>,
}

/// A snapshot of the local partitions.
#[derive(Clone, Debug, Default)]
pub struct HostedPartitions {
    by_name: SharedMap<String, TopicId>,
    topics: SharedMap<TopicId, Arc<HostedEntry>>,
    coordinators: HashMap<PartitionIndex, HostedCoordinator>,
    /// Each lost local replica of a partition or coordinator, and the reason.
    lost: HashMap<TopicIdPartition, (ReplicaId, String)>,
    /// The logs that the start has found of replicas which new ones are replacing.
    replaced: HashMap<TopicIdPartition, FoundLog>,
}

#[derive(Clone, Debug)]
struct HostedEntry {
    topic: Arc<HostedTopic>,
    /// Number of partitions that the topic has, here or elsewhere.
    partition_count: u32,
    partitions: HashMap<PartitionIndex, Arc<HostedPartition>>,
}

impl Hosted {
    /// Creates an empty map. `leaderships` counts the leader changes.
    pub fn new(leaderships: Arc<Leaderships>, producer_budget: ProducerBudget) -> Self {
        Self {
            current: ArcSwap::default(),
            leaderships,
            producer_budget: Arc::new(producer_budget),
            verifications: Verifications::new(),
            erasure_notes: ErasureNotes::default(),
            led_records: Mutex::default(),
        }
    }

    /// The count of a topic's records that were committed while this broker led their partition.
    pub fn led_records(&self, topic: TopicId) -> Arc<AtomicU64> {
        Arc::clone(lock(&self.led_records).entry(topic).or_default())
    }

    /// The idempotent producers that the partitions hold, and their limits.
    pub fn producer_budget(&self) -> &Arc<ProducerBudget> {
        &self.producer_budget
    }

    /// The scrubs that changes of replicas wait for.
    pub fn verifications(&self) -> &Verifications {
        &self.verifications
    }

    /// How far this broker has come with the pending erasures.
    pub fn erasure_notes(&self) -> &ErasureNotes {
        &self.erasure_notes
    }

    /// Counts changes to the set of local partitions and to their leaders.
    pub fn leaderships(&self) -> &Arc<Leaderships> {
        &self.leaderships
    }

    /// The partitions now.
    pub fn load(&self) -> Arc<HostedPartitions> {
        self.current.load_full()
    }

    /// Drops all partitions, because the broker stops. Their topics go on elsewhere.
    pub fn clear(&self) {
        self.current.store(Arc::default());
        self.leaderships.changed();
    }

    /// Replaces the snapshot. A topic that the new one lacks was deleted.
    pub fn store(&self, partitions: HostedPartitions) {
        let new = Arc::new(partitions);
        let old = self.current.swap(Arc::clone(&new));
        let deleted = old.topics.unshared(&new.topics);
        let deleted = Vec::from_iter(deleted.filter(|(_, now)| now.is_none()));
        for (topic, _) in &deleted {
            for partition in topic.partitions.values() {
                partition.shared.set_deleted();
            }
        }
        if !deleted.is_empty() {
            lock(&self.led_records)
                .retain(|id, count| new.topics.get(id).is_some() || Arc::strong_count(count) > 1);
        }
        self.leaderships.changed();
    }

    /// The partition that a request names.
    ///
    /// # Errors
    /// As [`HostedPartitions::find`].
    pub fn find(&self, named: PartitionName<'_>) -> Result<Arc<HostedPartition>, ApiError> {
        self.current.load().find(named)
    }
}

impl HostedPartitions {
    /// A copy without these topics.
    #[must_use]
    pub fn without(&self, topics: &BTreeSet<TopicId>) -> Self {
        let mut rest = self.clone();
        for entry in topics.iter().filter_map(|id| rest.topics.remove(id)) {
            rest.by_name.remove(&entry.topic.name);
        }
        (rest.coordinators).retain(|_, it| !topics.contains(&it.partition.topic.id));
        rest.lost.retain(|place, _| !topics.contains(&place.topic));
        (rest.replaced).retain(|place, _| !topics.contains(&place.topic));
        rest
    }

    /// Adds a topic, without partitions yet.
    pub fn set_topic(&mut self, topic: &Arc<HostedTopic>, partition_count: u32) {
        self.by_name.insert(topic.name.clone(), topic.id);
        let entry = HostedEntry {
            topic: Arc::clone(topic),
            partition_count,
            partitions: HashMap::new(),
        };
        self.topics.insert(topic.id, Arc::new(entry));
    }

    /// Adds a partition of a topic that was set.
    pub fn insert(&mut self, partition: Arc<HostedPartition>) {
        if let Some(entry) = self.topics.get_mut(&partition.topic.id) {
            (Arc::make_mut(entry).partitions).insert(partition.index, partition);
        }
    }

    /// Adds a coordinator.
    pub fn insert_coordinator(&mut self, coordinator: HostedCoordinator) {
        let index = coordinator.partition.index;
        self.coordinators.insert(index, coordinator);
    }

    /// The coordinator of this number.
    pub fn coordinator(&self, index: PartitionIndex) -> Option<&HostedCoordinator> {
        self.coordinators.get(&index)
    }

    /// A partition by its identity, also one that is a coordinator.
    pub fn replica(&self, topic: TopicId, index: PartitionIndex) -> Option<&Arc<HostedPartition>> {
        let coordinator = || {
            let coordinator = self.coordinator(index)?;
            Some(&coordinator.partition).filter(|partition| partition.topic.id == topic)
        };
        self.get(topic, index).or_else(coordinator)
    }

    /// Every coordinator, in no order.
    pub fn coordinators(&self) -> impl Iterator<Item = &HostedCoordinator> {
        self.coordinators.values()
    }

    /// Notes that a partition or a coordinator has lost its replica here.
    pub fn set_lost(
        &mut self,
        topic: TopicId,
        index: PartitionIndex,
        replica: ReplicaId,
        reason: String,
    ) {
        self.lost
            .insert(TopicIdPartition { topic, index }, (replica, reason));
    }

    /// Notes the log of the stopped replica that the one here replaces.
    pub fn set_replaced(&mut self, topic: TopicId, index: PartitionIndex, log: FoundLog) {
        self.replaced.insert(TopicIdPartition { topic, index }, log);
    }

    /// That log; `None` also if its replica has run in this process.
    pub fn replaced(&self, topic: TopicId, index: PartitionIndex) -> Option<&FoundLog> {
        self.replaced.get(&TopicIdPartition { topic, index })
    }

    /// Every partition, in no order, without the coordinators.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<HostedPartition>> {
        self.topics
            .values()
            .flat_map(|entry| entry.partitions.values())
    }

    /// Every replica, in no order: of partitions and of coordinators.
    pub fn replicas(&self) -> impl Iterator<Item = &Arc<HostedPartition>> {
        let coordinators = self.coordinators();
        self.iter()
            .chain(coordinators.map(|coordinator| &coordinator.partition))
    }

    /// The partitions and coordinators that have lost their replica here, its id, and why.
    pub fn lost(&self) -> impl Iterator<Item = (TopicId, PartitionIndex, ReplicaId, &str)> {
        let lost = self.lost.iter();
        lost.map(|(place, (replica, reason))| (place.topic, place.index, *replica, &**reason))
    }

    /// Why a partition or a coordinator has lost its replica here, if it has.
    pub fn lost_reason(&self, topic: TopicId, index: PartitionIndex) -> Option<&str> {
        let place = TopicIdPartition { topic, index };
        self.lost.get(&place).map(|(_, reason)| &**reason)
    }

    /// The partitions of one topic, in no order.
    pub fn of_topic(&self, topic: TopicId) -> Vec<Arc<HostedPartition>> {
        let entry = self.topics.get(&topic);
        entry.map_or_else(Vec::new, |entry| {
            entry.partitions.values().cloned().collect()
        })
    }

    /// A partition by its identity.
    pub fn get(&self, topic: TopicId, index: PartitionIndex) -> Option<&Arc<HostedPartition>> {
        self.topics.get(&topic)?.partitions.get(&index)
    }

    /// The partition that a request names.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if no topic is named; `UNKNOWN_TOPIC_ID`, also if name and id belong to
    /// different topics; `UNKNOWN_TOPIC_OR_PARTITION`; `LEADER_NOT_AVAILABLE` for a partition that
    /// exists and has no replica here yet, `DATA_LOSS` for one that has lost it.
    pub fn find(&self, named: PartitionName<'_>) -> Result<Arc<HostedPartition>, ApiError> {
        let entry = self.find_topic(named.topic, named.topic_id)?;
        let index = PartitionIndex(named.partition);
        if let Some(partition) = entry.partitions.get(&index) {
            return Ok(Arc::clone(partition));
        }
        let name = &entry.topic.name;
        if let Some(reason) = self.lost_reason(entry.topic.id, index) {
            let message = format!(
                "partition {index} of topic {name} has lost its log on this broker: {reason}"
            );
            return Err(ApiError::new(Reason::DataLoss, message));
        }
        Err(if named.partition < entry.partition_count {
            ApiError::new(
                Reason::LeaderNotAvailable,
                format!(
                    "partition {index} of topic {name} has no leader on this broker yet: try again \
                     shortly"
                ),
            )
        } else {
            ApiError::new(
                Reason::UnknownTopicOrPartition,
                format!(
                    "topic {name} has no partition {index}: its partitions are 0 to {}",
                    entry.partition_count.saturating_sub(1)
                ),
            )
        })
    }

    fn find_topic(&self, name: &str, id: Option<TopicId>) -> Result<&Arc<HostedEntry>, ApiError> {
        match id {
            Some(id) => {
                let entry = self.topics.get(&id).ok_or_else(|| unknown_topic_id(id))?;
                if !name.is_empty() && entry.topic.name != name {
                    return Err(ApiError::new(
                        Reason::UnknownTopicId,
                        format!("the topic with the id {id} is not the one that was named"),
                    ));
                }
                Ok(entry)
            }
            None if name.is_empty() => Err(no_topic()),
            None => self
                .by_name
                .get(name)
                .and_then(|id| self.topics.get(id))
                .ok_or_else(|| unknown_topic(name)),
        }
    }
}

/// The answer to a request that names no topic.
pub fn no_topic() -> ApiError {
    ApiError::new(
        Reason::InvalidRequest,
        "neither topic name nor topic id is given: name the topic",
    )
}

/// The error for an unknown topic id.
pub fn unknown_topic_id(id: TopicId) -> ApiError {
    ApiError::new(
        Reason::UnknownTopicId,
        format!("no topic has the id {id}: it was deleted, or is not known here yet"),
    )
}

/// The error for an unknown topic name. An invalid name is not echoed.
pub fn unknown_topic(name: &str) -> ApiError {
    let message = if is_topic_name(name) {
        format!("topic {name} does not exist: check the name, or create it")
    } else {
        "invalid topic name: use 1 to 249 letters, digits, `.`, `_` and `-`".to_owned()
    };
    ApiError::new(Reason::UnknownTopicOrPartition, message)
}
