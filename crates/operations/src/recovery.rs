//! Inspection and unclean recovery of leaderless partitions.

mod remaining;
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
use highwater_machines::{self as replica, unknown_topic};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::audited;
use highwater_partition::PartitionRole;
use highwater_proto::election::Standing;
use highwater_proto::{ApiError, BrokerId, PartitionIndex, Reason, TopicId, boxed};
pub use remaining::RemainingReplica;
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
    /// The stopped one that it was to replace.
    pub replaced: Option<RemainingReplica>,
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
    /// The transactions that are unfinished in it, once they are added.
    pub transactions: Vec<InterruptedTransaction>,
    /// Whether all coordinators have told theirs.
    pub has_all_transactions: bool,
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
    #[boxed]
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
                if self.is_leaderless(topic, index, partition).await {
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
    #[boxed]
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
        self.check(&recover, topic, partition).await?;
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
    async fn is_leaderless(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        partition: &Partition,
    ) -> bool {
        if self.is_stranded(topic, index, partition).await {
            return true;
        }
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
            replaced: self.replaced(topic, index, partition),
            silent: self.silent(partition),
            groups,
            group_count,
            lost: standing(Standing::Lost),
            rebuilding: standing(Standing::Rebuilding),
            leaderless_for: election.leaderless_for,
            transactions: Vec::new(),
            has_all_transactions: false,
        }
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
    async fn check(
        &self,
        recover: &RecoverPartition,
        topic: &Topic,
        partition: &Partition,
    ) -> Result<(), ApiError> {
        let (image, index) = (self.partitions.cluster.image(), recover.partition);
        let beginner = image.beginner(topic, partition);
        let beginner = beginner.filter(|at| at.broker == self.partitions.me());
        let hosted = self
            .partitions
            .hosted
            .load()
            .replica(topic.id, index)
            .cloned();
        let running = hosted.map(|it| it.reader.id().0);
        let running = running.or(beginner.map(|it| it.id.0));
        let replaced = self.replaced(topic, index, partition);
        let replaced = replaced.filter(|it| it.failure.is_none()).map(|it| it.id);
        if ![running, replaced].contains(&Some(recover.survivor.0)) {
            let message = format!(
                "replica {} is not on this broker: ask the broker that holds it",
                recover.survivor.0
            );
            return Err(ApiError::new(Reason::InvalidRequest, message));
        }
        if !self.is_leaderless(topic, index, partition).await {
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
    /// new replica is to be kept: the new ones may be about to elect a leader. And for an only
    /// replica, that its log names other voters.
    async fn check_voters(
        &self,
        recover: &RecoverPartition,
        topic: &Topic,
        partition: &Partition,
    ) -> Result<(), ApiError> {
        let index = recover.partition;
        let is_in_doubt = partition.keeps_majority(&partition.replicas, &recover.lost)
            && (partition.reassignment.is_some() || topic.config.write_caching)
            || partition.everybody().count() == 1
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
        let kept = partition.running_without(&recover.lost);
        let election = self.partitions.election(topic.id, index, partition);
        if topic.config.write_caching && election.is_some_and(|election| election.is_stuck()) {
            return Ok(());
        }
        let can_elect = |status: &ReplicaStatus| {
            let failed = status.failure.as_ref().map(|_| status.replica);
            (status.members).have_majority(|id| kept.contains(id) && Some(*id) != failed)
        };
        match here.shards.status(here.group).await {
            Ok(Some(status)) if !can_elect(&status) => Ok(()),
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
