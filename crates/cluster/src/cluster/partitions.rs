//! The partitions of the cluster as this broker sees them: which are here, and who leads the
//! others.

use std::sync::Arc;

use highwater_controller::backup::TopicRestore;
use highwater_controller::{ClusterImage, ClusterView, ReplicaAssignment, Topic};
use highwater_machines::{
    Hosted, HostedPartition, PartitionName, no_topic, unknown_topic, unknown_topic_id,
};
use highwater_proto::{ApiError, BrokerId, PartitionIndex, Reason, TopicId, TopicIdPartition};
use highwater_storage::Term;

use super::leaders::Leaders;
use crate::peer::Peers;

/// See the module's documentation. Clones see the same.
#[derive(Clone)]
pub struct Partitions {
    /// What the controller decided.
    pub cluster: Arc<ClusterView>,
    /// Those that are here.
    pub hosted: Arc<Hosted>,
    pub leaders: Leaders,
}

/// A partition that is led here, and the brokers whose replicas are out of sync.
pub struct UnderReplicated {
    pub partition: Arc<HostedPartition>,
    pub behind: Vec<BrokerId>,
    /// The number of in-sync replicas, including the leader.
    pub in_sync: usize,
}

impl Partitions {
    pub fn new(
        me: BrokerId,
        cluster: Arc<ClusterView>,
        hosted: Arc<Hosted>,
        peers: &Peers,
    ) -> Self {
        let leaders = Leaders {
            me,
            table: Arc::clone(peers.leaders()),
            up: peers.liveness(),
        };
        Self {
            cluster,
            hosted,
            leaders,
        }
    }

    /// This broker.
    pub fn me(&self) -> BrokerId {
        self.leaders.me
    }

    /// The broker that leads the controller, as far as this one knows.
    pub fn controller(&self) -> Option<BrokerId> {
        let image = self.cluster.image();
        self.leaders.controller(&image, self.cluster.role())
    }

    /// Whether the brokers that this one does not hear may be going on without it. A controller
    /// counts only with a majority of its voters, because it does not announce that it steps down.
    pub fn may_be_cut_off(&self) -> bool {
        let is_up = |replica: &ReplicaAssignment| self.leaders.is_up(replica.broker);
        if self
            .cluster
            .image()
            .controller_replicas()
            .all(|it| is_up(&it))
        {
            return false;
        }
        let voters = self.cluster.voters();
        let heard = voters.iter().filter(|it| is_up(it)).count();
        2 * heard <= voters.len() || self.controller().is_none()
    }

    /// The broker that leads a partition, as far as is known.
    pub fn leader_of_partition(&self, place: TopicIdPartition) -> Option<BrokerId> {
        let image = self.cluster.image();
        let partition = image.topic(place.topic)?.partition(place.index)?;
        let hosted = self.hosted.load();
        let here = hosted.get(place.topic, place.index);
        self.leaders.of(partition, here.map(AsRef::as_ref)).0
    }

    /// The leader. If none is known, each replica in turn, since being asked starts an election.
    pub(super) fn broker_to_ask(&self, place: TopicIdPartition, attempt: usize) -> BrokerId {
        let image = self.cluster.image();
        let placed = image.partition(place.topic, place.index);
        let mut replicas = placed.into_iter().flat_map(|it| it.replicas.iter().cycle());
        (self.leader_of_partition(place))
            .or_else(|| replicas.nth(attempt).map(|replica| replica.broker))
            .unwrap_or(self.me())
    }

    /// How many of a restore's partitions have had a leader. A broker without peers announces none.
    pub fn ready_of(&self, image: &ClusterImage, restore: &TopicRestore) -> u32 {
        let (hosted, topic) = (self.hosted.load(), image.topic(restore.topic));
        let restored = topic.into_iter().flat_map(|it| it.numbered());
        let ready = restored
            .take(restore.partitions as usize)
            .map(|(index, placed)| {
                let here = hosted.replica(restore.topic, index);
                self.leaders.table.get(placed.group).is_some()
                    || here.is_some_and(|here| here.shared.role().is_serving())
            });
        ready.map(u32::from).sum()
    }

    /// The partitions and coordinators that are led here and have out-of-sync replicas.
    pub(super) fn under_replicated(&self) -> Vec<UnderReplicated> {
        let image = self.cluster.image();
        let hosted = self.hosted.load();
        let led = hosted
            .replicas()
            .filter(|partition| partition.shared.role().is_serving());
        let under_replicated = led.filter_map(|partition| {
            let topic = image.topic(partition.topic.id)?;
            let placed = topic.partition(partition.index)?;
            let in_sync = self.leaders.in_sync(placed);
            // Between the change of voters and its report, the replicas that left look behind.
            let announced = self.leaders.table.in_sync(placed.group);
            let is_there = |at: &ReplicaAssignment| announced.contains(&at.id);
            if placed.adding().any(is_there) && placed.coming().iter().all(is_there) {
                return None;
            }
            let replicas = placed.replicas.iter().map(|replica| replica.broker);
            let behind: Vec<_> = replicas.filter(|on| !in_sync.contains(on)).collect();
            (!behind.is_empty()).then(|| UnderReplicated {
                partition: Arc::clone(partition),
                in_sync: placed.replicas.len() - behind.len(),
                behind,
            })
        });
        under_replicated.collect()
    }

    /// The partition that a request names, on this broker.
    ///
    /// # Errors
    /// As [`HostedPartitions::find`](highwater_machines::HostedPartitions::find);
    /// `NOT_LEADER_OR_FOLLOWER` where only other brokers have replicas of it, with the one that
    /// leads it.
    pub fn find(&self, named: PartitionName<'_>) -> Result<Arc<HostedPartition>, ApiError> {
        self.hosted.find(named).map_err(|error| {
            let is_placed = error.reason == Reason::LeaderNotAvailable;
            let elsewhere = is_placed.then(|| self.is_elsewhere(named)).flatten();
            elsewhere.unwrap_or(error)
        })
    }

    /// The identity of the partition that a request names, wherever it is.
    ///
    /// # Errors
    /// `INVALID_REQUEST` where no topic is named, `UNKNOWN_TOPIC_ID`, `UNKNOWN_TOPIC_OR_PARTITION`.
    pub fn identify(&self, named: PartitionName<'_>) -> Result<TopicIdPartition, ApiError> {
        let image = self.cluster.image();
        let topic = match named.topic_id {
            Some(id) => {
                let found = image.topic(id).filter(|topic| !topic.is_internal());
                let is_named =
                    |topic: &&Arc<Topic>| named.topic.is_empty() || topic.name == named.topic;
                found.filter(is_named).ok_or_else(|| unknown_topic_id(id))?
            }
            None if named.topic.is_empty() => return Err(no_topic()),
            None => {
                let found = image.topic_named(named.topic);
                found.ok_or_else(|| unknown_topic(named.topic))?
            }
        };
        let index = PartitionIndex(named.partition);
        if topic.partition(index).is_none() {
            let message = format!("topic {} has no partition {index}", topic.name);
            return Err(ApiError::new(Reason::UnknownTopicOrPartition, message));
        }
        let topic = topic.id;
        Ok(TopicIdPartition { topic, index })
    }

    fn is_elsewhere(&self, named: PartitionName<'_>) -> Option<ApiError> {
        let image = self.cluster.image();
        let topic = match named.topic_id {
            Some(id) => image.topic(id)?,
            None => image.topic_named(named.topic)?,
        };
        let partition = topic.partitions.get(named.partition as usize)?;
        if partition.replica_on(self.leaders.me).is_some() {
            return None;
        }
        let error = ApiError::new(
            Reason::NotLeaderOrFollower,
            format!(
                "no replica of partition {} of topic {} is on this broker: refresh the metadata \
                 and ask its leader",
                named.partition, topic.name
            ),
        );
        Some(with_leader(error, self.leaders.of(partition, None)))
    }

    /// Adds the partition's leader to an error that sends the client to another broker.
    pub fn with_leader_of(&self, partition: &HostedPartition, error: ApiError) -> ApiError {
        if error.reason != Reason::NotLeaderOrFollower {
            return error;
        }
        match self.leader_of(partition.topic.id, partition.index, partition) {
            Some((Some(leader), term)) if leader != self.leaders.me => {
                with_leader(error, (Some(leader), term))
            }
            _ => error,
        }
    }

    fn leader_of(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        hosted: &HostedPartition,
    ) -> Option<(Option<BrokerId>, Term)> {
        let image = self.cluster.image();
        let partition = image.topic(topic)?.partitions.get(index.0 as usize)?;
        Some(self.leaders.of(partition, Some(hosted)))
    }
}

fn with_leader(error: ApiError, (leader, term): (Option<BrokerId>, Term)) -> ApiError {
    match leader {
        Some(leader) => error
            .with("leader_broker_id", leader)
            .with("leader_epoch", term),
        None => error,
    }
}
