//! Inspection and unclean recovery of leaderless partitions.

mod transactions;

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::api_error;
use highwater_cluster::peer::Peers;
use highwater_cluster::{ControllerClient, Partitions, TransactionSteps};
use highwater_config::Config;
use highwater_consensus::ReplicaStatus;
use highwater_controller::{
    self as controller, Command, Partition, RecoverPartition, ReplicaAssignment, Topic,
};
use highwater_machines::{self as replica, HostedPartition, unknown_topic};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::audited;
use highwater_partition::PartitionRole;
use highwater_proto::election::Standing;
use highwater_proto::{ApiError, BrokerId, PartitionIndex, Reason, TopicId};
use highwater_storage::Offset;
use tracing::warn;
pub use transactions::{Fate, InterruptedTransaction};

use super::confirmation::confirm;
use super::limits::within;
use super::metadata::replica_brokers;

/// Brokers that one request may name: more than a partition has replicas.
const MAX_BROKERS: usize = 64;
/// Maximum consumer groups listed for one coordinator.
const MAX_GROUPS: usize = 1_000;
/// A shorter silence may only mean that the broker has not been heard yet.
const SILENT_FROM: Duration = Duration::from_millis(500);

/// Recovers partitions that have lost the majority of their replicas.
#[derive(Clone)]
pub struct Recovery {
    pub config: Arc<Config>,
    pub controller: ControllerClient,
    pub partitions: Partitions,
    pub peers: Peers,
    pub steps: TransactionSteps,
}

/// A partition without a leader, as this broker knows it.
pub struct LeaderlessPartition {
    pub topic: String,
    pub topic_id: TopicId,
    pub index: PartitionIndex,
    pub epoch: u64,
    /// The preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// This broker's replica.
    pub replica: Option<RemainingReplica>,
    /// Brokers that may return with a replica.
    pub silent: Vec<SilentBroker>,
    /// The groups that it coordinates, if it is a coordinator, up to the limit of one response.
    pub groups: Vec<String>,
    pub group_count: usize,
    /// Those of `replicas` whose replica was lost with its data directory.
    pub lost: Vec<u32>,
    /// Those whose replica is being rebuilt.
    pub rebuilding: Vec<u32>,
    /// For how long this broker's replica has known no leader.
    pub leaderless_for: Duration,
    /// The transactions that are open in that replica, once they are added.
    pub transactions: Vec<InterruptedTransaction>,
}

/// A replica from which a partition could be recovered.
#[derive(Clone, Debug, Default)]
pub struct RemainingReplica {
    pub id: u64,
    pub is_voter: bool,
    /// The brokers of the voters, according to its own state.
    pub voters: Vec<BrokerId>,
    pub last_term: u64,
    pub last_index: u64,
    pub log_start: Offset,
    pub log_end: Offset,
    pub high_watermark: Offset,
    /// Why its log cannot be used.
    pub failure: Option<String>,
    /// Whether it knows that every committed record is on a majority of the placed replicas.
    pub is_placement_binding: bool,
    /// Whether it may have lost records with the page cache.
    pub has_lost_cache: bool,
    /// Whether it knows of old entries that it cannot read.
    pub is_damaged: bool,
}

/// A broker that no peer has heard from for a while.
#[derive(Clone, Copy, Debug)]
pub struct SilentBroker {
    pub id: BrokerId,
    pub silent_for: Duration,
    /// How long it must be silent to count as lost.
    pub lost_after: Duration,
}

impl Recovery {
    /// The partitions that this broker considers leaderless, in the named topics or in all.
    ///
    /// # Errors
    /// `LIMIT_EXCEEDED`.
    pub async fn leaderless(
        &self,
        caller: &Caller,
        topics: &[String],
    ) -> Result<Vec<LeaderlessPartition>, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        let most = self.config.admin.max_names;
        within(topics.len(), "topics", "admin.max_names", most)?;
        let image = self.partitions.cluster.image();
        let mut partitions = Vec::new();
        for topic in image.topics() {
            if !topics.is_empty() && !topics.contains(&topic.name) {
                continue;
            }
            for (index, partition) in topic.numbered() {
                if self.is_leaderless(topic, index, partition) {
                    partitions.push(self.describe(topic, index, partition).await);
                }
            }
        }
        Ok(partitions)
    }

    /// Recovers a partition from the local replica. Records that only the other replicas held are
    /// lost.
    ///
    /// # Errors
    /// `INVALID_REQUEST`, `POLICY_VIOLATION` if the partition has a leader or the other replicas
    /// are not lost, and what the controller refuses.
    pub async fn recover(
        &self,
        caller: &Caller,
        recover: RecoverPartition,
    ) -> Result<(), ApiError> {
        confirm(
            &self.controller,
            caller,
            Permission::Alter,
            Resource::Cluster,
        )
        .await?;
        if recover.lost.len() > MAX_BROKERS {
            let message = format!("`lost_broker_ids` names more than {MAX_BROKERS} brokers");
            return Err(ApiError::new(Reason::InvalidRequest, message));
        }
        let (image, index) = (self.partitions.cluster.image(), recover.partition);
        let topic = image
            .any_topic_named(&recover.topic)
            .ok_or_else(|| unknown_topic(&recover.topic))?;
        let partition = topic.partition(index).ok_or_else(|| {
            let message = format!("topic {} has no partition {index}", topic.name);
            ApiError::new(Reason::UnknownTopicOrPartition, message)
        })?;
        self.check(&recover, topic, partition)?;
        self.check_voters(&recover, topic, partition).await?;
        self.check_lost(&recover).await?;
        let told = recover.clone();
        let has_transactions = self.has_open_transactions(&told).await;
        let audit = caller.change("partition_recovered", |event| {
            let event = event
                .with("topic", &told.topic)
                .with("partition", told.partition);
            event.with_all("lost", &told.lost)
        });
        let recovering = self.controller.ask(Command::RecoverPartition(recover));
        audited([audit], recovering).await?;
        warn!(
            topic = told.topic,
            partition = %told.partition,
            replica = told.survivor.0,
            lost = ?told.lost.iter().map(|broker| broker.0).collect::<Vec<_>>(),
            log_end_offset = told.log_end_offset,
            "partition recovered from one replica; records acknowledged after its log end are lost"
        );
        if has_transactions {
            self.commit_orphans(&told).await;
        }
        Ok(())
    }

    /// Whether this broker cannot confirm that a partition has a leader. Leaders do not announce
    /// stepping down, so only the replicas that vote can; the others must not contradict them.
    fn is_leaderless(&self, topic: &Topic, index: PartitionIndex, partition: &Partition) -> bool {
        let (me, hosted) = (self.partitions.me(), self.partitions.hosted.load());
        let election = self.partitions.election(topic.id, index, partition);
        let is_new = partition.adding().any(|new| new.broker == me);
        let Some(here) = hosted.replica(topic.id, index) else {
            if is_new || hosted.lost_reason(topic.id, index).is_some() {
                return true;
            }
            return match partition.replicas.iter().find(|at| at.broker == me) {
                // Unless it is lost, it is about to start.
                Some(placed) => partition.lost.contains(&placed.id),
                None => election.is_some_and(|election| election.is_stuck()),
            };
        };
        match here.shared.role() {
            PartitionRole::Quarantined => true,
            _ if election.is_some() => true,
            PartitionRole::Serving { .. } | PartitionRole::Opening { .. } => false,
            // A sole replica becomes the leader on demand.
            PartitionRole::Following { leader, .. } => {
                is_new || leader.is_none() && !here.is_sole_replica
            }
        }
    }

    async fn describe(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        partition: &Partition,
    ) -> LeaderlessPartition {
        let hosted = self.partitions.hosted.load();
        let here = hosted.replica(topic.id, index).cloned();
        let replica = match here {
            Some(here) => self.remaining(&here, partition).await,
            None => self.beginner(topic, partition),
        };
        let coordinator = topic.is_internal().then(|| hosted.coordinator(index));
        let groups = coordinator
            .flatten()
            .map(|coordinator| coordinator.view.ids());
        let mut groups = groups.unwrap_or_default();
        let group_count = groups.len();
        groups.truncate(MAX_GROUPS);
        let election = self.partitions.election(topic.id, index, partition);
        let election = election.unwrap_or_default();
        let standing = |wanted: Standing| {
            let found = election.standings.iter().filter(|(_, it)| **it == wanted);
            found.map(|(broker, _)| *broker).collect::<Vec<_>>()
        };
        LeaderlessPartition {
            topic: topic.name.clone(),
            topic_id: topic.id,
            index,
            epoch: partition.epoch,
            replicas: replica_brokers(partition),
            replica,
            silent: self.silent(partition),
            groups,
            group_count,
            lost: standing(Standing::Lost),
            rebuilding: standing(Standing::Rebuilding),
            leaderless_for: election.leaderless_for,
            transactions: Vec::new(),
        }
    }

    /// What the replica here holds.
    async fn remaining(
        &self,
        here: &HostedPartition,
        partition: &Partition,
    ) -> Option<RemainingReplica> {
        let status: ReplicaStatus = here.shards.status(here.group).await.ok()??;
        let votes = |at: &&ReplicaAssignment| status.members.voters.contains(&at.id);
        let voters = partition.everybody().filter(votes).map(|at| at.broker);
        Some(RemainingReplica {
            id: status.replica.0,
            voters: voters.collect(),
            is_voter: status.members.votes(status.replica),
            last_term: status.last_term.0,
            last_index: status.last.0,
            log_start: here.shared.log_start(),
            log_end: status.next_offset,
            high_watermark: here.shared.high_watermark(),
            has_lost_cache: here.reader.lost_tail().is_some(),
            is_damaged: !here.reader.damaged_ranges().is_empty(),
            // A cached log may have lost its last committed records with the power.
            is_placement_binding: !here.shared.config().write_caching
                && self.is_placement_binding(partition, &status),
            failure: status.failure.map(|failure| failure.reason),
        })
    }

    /// The new voters of a move commit without the old ones only once a leader has committed the
    /// end of the joint configuration, which needs an entry of its term on a majority of the old
    /// ones. So the leader of the last term that those have seen knows whether that has happened,
    /// unless it has restarted.
    fn is_placement_binding(&self, partition: &Partition, status: &ReplicaStatus) -> bool {
        let announced = self.partitions.leaders.table.get(partition.group);
        let led_last = announced.is_some_and(|leader| {
            (leader.replica, leader.term) == (status.replica, status.last_term)
        });
        let members = &status.members;
        let deciding = match members.outgoing.is_empty() {
            true => &members.voters,
            false => &members.outgoing,
        };
        let are_placed = deciding.len() == partition.replicas.len()
            && partition
                .replicas
                .iter()
                .all(|at| deciding.contains(&at.id));
        partition.reassignment.is_none()
            || led_last && are_placed && status.applied >= status.commit
    }

    /// The local replica, treated as empty, if a coordinator is to restart from scratch.
    fn beginner(&self, topic: &Topic, partition: &Partition) -> Option<RemainingReplica> {
        let beginner = self.partitions.cluster.image().beginner(topic, partition)?;
        (beginner.broker == self.partitions.me()).then(|| RemainingReplica {
            id: beginner.id.0,
            is_voter: true,
            ..RemainingReplica::default()
        })
    }

    /// The brokers that may return with a replica of a partition.
    fn silent(&self, partition: &Partition) -> Vec<SilentBroker> {
        let image = self.partitions.cluster.image();
        let me = self.partitions.me();
        let others = partition
            .one_per_broker()
            .filter(|at| at.broker != me && !partition.lost.contains(&at.id));
        let silent = others.filter_map(|ReplicaAssignment { broker, .. }| {
            let silent_for = self.peers.silence(*broker);
            let is_silent = silent_for >= SILENT_FROM || !self.partitions.leaders.is_up(*broker);
            is_silent.then(|| SilentBroker {
                id: *broker,
                silent_for,
                lost_after: image.lost_after(*broker),
            })
        });
        silent.collect()
    }

    /// Checks that this broker holds the replica to recover from and that the partition is
    /// leaderless.
    fn check(
        &self,
        recover: &RecoverPartition,
        topic: &Topic,
        partition: &Partition,
    ) -> Result<(), ApiError> {
        let (image, index) = (self.partitions.cluster.image(), recover.partition);
        let beginner = image.beginner(topic, partition);
        let beginner = beginner.filter(|at| at.broker == self.partitions.me());
        let survivor = partition.replica_on(self.partitions.me()).copied();
        let survivor = survivor.or(beginner);
        if survivor.is_none_or(|survivor| survivor.id != recover.survivor) {
            let message = format!(
                "replica {} is not on this broker: ask the broker that holds it",
                recover.survivor.0
            );
            return Err(ApiError::new(Reason::InvalidRequest, message));
        }
        if !self.is_leaderless(topic, index, partition) {
            let message = format!(
                "partition {index} of topic {} has a leader, so it needs no recovery",
                topic.name
            );
            return Err(ApiError::new(Reason::PolicyViolation, message));
        }
        Ok(())
    }

    /// Checks what the controller cannot know if a majority of the placed replicas remains: that a
    /// reassigned partition lacks a majority of the voters that it has now, as its new replicas
    /// count only once they are promoted, or that a cached one elects nobody. The first also if a
    /// new replica is to be kept: the new ones may be about to elect a leader.
    async fn check_voters(
        &self,
        recover: &RecoverPartition,
        topic: &Topic,
        partition: &Partition,
    ) -> Result<(), ApiError> {
        let index = recover.partition;
        let is_in_doubt = (partition.reassignment.is_some() || topic.config.write_caching)
            && partition.keeps_majority(&partition.replicas, &recover.lost)
            || partition.adding().any(|at| at.id == recover.survivor);
        let here = self
            .partitions
            .hosted
            .load()
            .replica(topic.id, index)
            .cloned();
        let Some(here) = here.filter(|_| is_in_doubt) else {
            return Ok(());
        };
        let kept = partition
            .everybody()
            .filter(|at| recover.keeps(partition, at));
        let kept: Vec<_> = kept.map(|at| at.id).collect();
        let election = self.partitions.election(topic.id, index, partition);
        if topic.config.write_caching && election.is_some_and(|election| election.is_stuck()) {
            return Ok(());
        }
        match here.shards.status(here.group).await {
            Ok(Some(status)) if !status.members.have_majority(|id| kept.contains(id)) => Ok(()),
            _ => Err(ApiError::new(
                Reason::PolicyViolation,
                format!(
                    "partition {index} of topic {} is not known to lack a majority of its voters, \
                     so it needs no recovery: inspect it again",
                    recover.topic
                ),
            )),
        }
    }

    /// Checks the replicas that would be abandoned. The active controller does so too, unless it
    /// runs an older version.
    async fn check_lost(&self, command: &RecoverPartition) -> Result<(), ApiError> {
        let traced = self.controller.traced(command.clone()).await;
        let image = self.partitions.cluster.image();
        let (topic, index) = (&command.topic, command.partition);
        let partition = image
            .any_topic_named(topic)
            .and_then(|topic| topic.partition(index));
        let partition = partition.ok_or_else(|| unknown_topic(topic))?;
        image.check_lost(partition, &traced).map_err(|problem| {
            let topic = topic.clone();
            let refused = controller::Error::CannotRecover {
                topic,
                partition: index,
                problem,
            };
            api_error::of_replica(replica::Error::Controller(refused))
        })
    }
}
