//! Replica placement and broker membership. The controller decides, and partition leaders execute.

mod audit;
mod balance;
mod decommission;
mod maintenance;
mod partition;

use std::collections::BTreeSet;
use std::sync::Arc;

use audit::{audit_transfer, audits};
use highwater_cluster::api_error;
use highwater_cluster::{ControllerClient, DiskSurvey, Partitions, unexpected};
use highwater_config::Config;
use highwater_consensus::ReplicaId;
use highwater_consensus::machine::{Refusal, Role};
use highwater_controller::{
    self as controller, CancelMoves, Command, MoveReplicas, Partition, PartitionMove,
    SetReplicationFactor,
};
use highwater_machines::{HostedPartition, PartitionName, unknown_topic};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::audited;
use highwater_proto::description::{CopyProgress, OngoingMove, PlannedMove};
use highwater_proto::{ApiError, BrokerId, CollectTree as _, PartitionIndex, Reason, boxed};
pub use partition::Election;
use tokio::time::Instant;
use tracing::info;

use super::confirmation::confirm_by;
use super::limits::within;
use super::metadata::{broker_numbers, replica_brokers};

/// Moves replicas, leaderships, and whole brokers.
#[derive(Clone)]
pub struct Placement {
    pub config: Arc<Config>,
    pub controller: ControllerClient,
    pub disks: DiskSurvey,
    pub partitions: Partitions,
}

impl Placement {
    /// Reassigns partitions.
    ///
    /// # Errors
    /// What the controller refuses.
    #[boxed]
    pub async fn move_replicas(
        &self,
        caller: &Caller,
        moves: Vec<PartitionMove>,
        validate_only: bool,
    ) -> Result<Vec<PlannedMove>, ApiError> {
        self.confirm(caller).await?;
        let most = self.config.admin.max_items;
        within(moves.len(), "partitions", "admin.max_items", most)?;
        let command = MoveReplicas {
            moves,
            allow_resize: false,
            validate_only,
        };
        self.change(caller, Command::MoveReplicas(command)).await
    }

    /// Gives the partitions of a topic more replicas, or fewer.
    ///
    /// # Errors
    /// What the controller refuses.
    #[boxed]
    pub async fn set_replication_factor(
        &self,
        caller: &Caller,
        change: SetReplicationFactor,
    ) -> Result<Vec<PlannedMove>, ApiError> {
        self.confirm(caller).await?;
        self.change(caller, Command::SetReplicationFactor(change))
            .await
    }

    /// Cancels the reassignments of a partition, of a topic, or of all topics.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for a partition without its topic; what the controller refuses.
    #[boxed]
    pub async fn cancel_moves(
        &self,
        caller: &Caller,
        topic: Option<String>,
        partition: Option<PartitionIndex>,
    ) -> Result<Vec<PlannedMove>, ApiError> {
        self.confirm(caller).await?;
        if topic.is_none() && partition.is_some() {
            let problem = "a partition is named without its topic";
            return Err(ApiError::new(Reason::InvalidRequest, problem));
        }
        self.change(
            caller,
            Command::CancelMoves(CancelMoves {
                topic,
                partition,
                down: BTreeSet::new(),
            }),
        )
        .await
    }

    /// Cancels the decommissioning of a broker.
    ///
    /// # Errors
    /// What the controller refuses.
    #[boxed]
    pub async fn cancel_decommission(
        &self,
        caller: &Caller,
        broker: BrokerId,
    ) -> Result<Vec<PlannedMove>, ApiError> {
        self.confirm(caller).await?;
        self.change(caller, Command::CancelDecommission { broker })
            .await
    }

    /// Lets the next broker that joins with this id replace the one whose disk is lost.
    ///
    /// # Errors
    /// What the controller refuses.
    #[boxed]
    pub async fn allow_replacement(
        &self,
        caller: &Caller,
        broker: BrokerId,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        self.confirm(caller).await?;
        let command = Command::AllowReplacement {
            broker,
            avoid: BTreeSet::new(),
            validate_only,
        };
        audited(audits(caller, &command), self.controller.ask(command))
            .await
            .map(drop)
    }

    /// The changes of replicas that are under way; of one topic, if `named` is not empty.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`; those of the controller unless `as_known_here` is set.
    #[boxed]
    pub async fn moves(
        &self,
        caller: &Caller,
        named: &str,
        as_known_here: bool,
    ) -> Result<Vec<OngoingMove>, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        let image = if as_known_here {
            self.partitions.cluster.image()
        } else {
            self.controller.newest_image(caller.deadline()).await?
        };
        if !named.is_empty() && image.any_topic_named(named).is_none() {
            return Err(unknown_topic(named));
        }
        let mut moves = Vec::new();
        for (topic, index, partition) in image.reassigned() {
            let is_meant = named.is_empty() || topic.name == named;
            let is_visible = caller.can(Permission::Describe, Resource::Topic(&topic.name));
            if is_meant && is_visible {
                moves.push(self.describe(topic, index, partition).await);
            }
        }
        Ok(moves)
    }

    /// Transfers a partition's leadership to another broker; `None`: to any in-sync replica.
    ///
    /// # Errors
    /// Those of [`Partitions::find`]; `NOT_LEADER_OR_FOLLOWER`, `INVALID_REPLICA_ASSIGNMENT`,
    /// `NOT_ENOUGH_REPLICAS`, `REQUEST_TIMED_OUT`.
    #[boxed]
    pub async fn transfer_leader<'a>(
        &'a self,
        caller: &Caller,
        partition: PartitionName<'a>,
        to: Option<BrokerId>,
    ) -> Result<(), ApiError> {
        may_alter(caller)?;
        let here = self.partitions.find(partition)?;
        let audit = audit_transfer(caller, &here.topic.name, here.index, to);
        audited([audit], self.hand_over(&here, to)).await?;
        info!(partition = ?here, "leadership was handed over");
        Ok(())
    }

    /// Authorizes a change that the controller stores.
    async fn confirm(&self, caller: &Caller) -> Result<(), ApiError> {
        confirm_by(&self.controller, caller, || may_alter(caller)).await
    }

    /// Asks the controller to reassign replicas, and returns the planned changes.
    async fn change(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<Vec<PlannedMove>, ApiError> {
        match audited(audits(caller, &command), self.controller.ask(command)).await? {
            controller::Response::Moves(planned) => Ok(describe_moves(planned)),
            _ => Err(unexpected()),
        }
    }

    async fn describe(
        &self,
        topic: &controller::Topic,
        index: PartitionIndex,
        partition: &Partition,
    ) -> OngoingMove {
        let moving = partition.reassignment.as_ref();
        let hosted = self.partitions.hosted.load();
        let progress = match hosted.replica(topic.id, index) {
            Some(here) => progress(here, partition).await,
            None => None,
        };
        OngoingMove {
            topic: topic.name.clone(),
            partition: index.0,
            from: broker_numbers(&replica_brokers(partition)),
            to: brokers(moving.iter().flat_map(|moving| &moving.target)),
            adding: brokers(partition.adding()),
            removing: brokers(partition.removing()),
            is_cancelled: moving.is_some_and(|moving| moving.is_cancelled),
            progress,
        }
    }

    /// The replica that is to lead a partition instead of the one here.
    fn successor(
        &self,
        here: &HostedPartition,
        wanted: Option<BrokerId>,
    ) -> Result<ReplicaId, ApiError> {
        let image = self.partitions.cluster.image();
        let partition = image.partition(here.topic.id, here.index);
        let partition = partition.ok_or_else(|| unknown_topic(&here.topic.name))?;
        let in_sync = self.partitions.leaders.table.in_sync(here.group);
        let mut others = partition
            .coming()
            .iter()
            .chain(partition.everybody())
            .filter(|replica| replica.broker != self.partitions.me());
        let name = format!("partition {} of topic {}", here.index, here.topic.name);
        let is_alone = partition
            .everybody()
            .all(|replica| replica.broker == self.partitions.me());
        if is_alone {
            let problem = format!("{name} has no other replica that could lead it");
            return Err(ApiError::new(Reason::InvalidReplicaAssignment, problem));
        }
        let Some(wanted) = wanted else {
            let mut willing = others.filter(|replica| !image.is_in_maintenance(replica.broker));
            let keeps_up = willing.find(|replica| in_sync.contains(&replica.id));
            return keeps_up.map(|replica| replica.id).ok_or_else(|| {
                let problem = format!("{name} has no other in-sync replica that could lead it");
                ApiError::new(Reason::NotEnoughReplicas, problem)
            });
        };
        let Some(replica) = others.find(|replica| replica.broker == wanted) else {
            let problem = format!("{name} has no replica on broker {wanted}");
            return Err(ApiError::new(Reason::InvalidReplicaAssignment, problem));
        };
        if image.is_in_maintenance(wanted) {
            let problem = format!(
                "broker {wanted} is in maintenance, and would hand {name} on at once: end that \
                 with `highwater cluster maintenance off {wanted}`"
            );
            return Err(ApiError::new(Reason::PolicyViolation, problem));
        }
        if in_sync.contains(&replica.id) {
            return Ok(replica.id);
        }
        let problem = format!(
            "the replica of {name} on broker {wanted} is not in sync: it can lead when it has \
             caught up"
        );
        Err(ApiError::new(Reason::NotEnoughReplicas, problem))
    }

    /// Transfers the leadership, if this broker has it.
    async fn hand_over(
        &self,
        here: &HostedPartition,
        wanted: Option<BrokerId>,
    ) -> Result<(), ApiError> {
        let role = here.shared.role();
        if !role.is_serving() {
            // The client asks again, and an unused partition has no leader until one is needed.
            here.elect_if_needed();
            let refusal = Refusal::NotLeader { leader: None };
            return Err(self
                .partitions
                .with_leader_of(here, api_error::of_raft(&refusal)));
        }
        if wanted == Some(self.partitions.me()) {
            return Ok(());
        }
        let to = self.successor(here, wanted)?;
        self.controller.transfer_leader_here(here.group, to)?;
        // Raft gives up much earlier. The client must get this answer before its own timeout.
        let by = Instant::now() + self.config.requests.timeout() / 4;
        let handed_over = here.shared.wait_until(by, |now| now != role);
        handed_over.await.map(drop).ok_or_else(|| {
            ApiError::new(
                Reason::RequestTimedOut,
                "the other replica did not take over in time: this broker still leads the \
                 partition, but the transfer may yet complete",
            )
        })
    }
}

/// Enough for moving a leader, which must work without a controller.
fn may_alter(caller: &Caller) -> Result<(), ApiError> {
    caller.may(Permission::Alter, Resource::Cluster)
}

fn brokers<'a>(replicas: impl Iterator<Item = &'a controller::ReplicaAssignment>) -> Vec<u32> {
    replicas.map(|replica| replica.broker.0).collect()
}

fn describe_moves(moves: Vec<controller::PlannedMove>) -> Vec<PlannedMove> {
    let describe = |planned: controller::PlannedMove| PlannedMove {
        topic: planned.topic,
        partition: planned.partition.0,
        from: broker_numbers(&planned.from),
        to: broker_numbers(&planned.to),
    };
    moves.into_iter().map(describe).collect()
}

/// The progress of a partition's new replicas, if this broker leads it.
async fn progress(here: &HostedPartition, partition: &Partition) -> Option<CopyProgress> {
    let status = here.shards.status(here.group).await.ok()??;
    if !matches!(status.role, Role::Leader { .. }) {
        return None;
    }
    let adding: BTreeSet<_> = partition.adding().map(|replica| replica.id).collect_tree();
    let has = |id: &ReplicaId| {
        let mut followers = status.followers.iter();
        let found = followers.find(|follower| follower.replica == *id);
        found.map_or(0, |follower| match follower.log_copy {
            // A log copy counts only when it is complete, so its share of the bytes stands in.
            Some(copy) if copy.total_bytes > 0 => {
                let percent = copy.done_bytes.saturating_mul(100) / copy.total_bytes;
                status.commit.0 * percent.min(99) / 100
            }
            _ => follower.matched.0,
        })
    };
    Some(CopyProgress {
        entries_copied: adding.iter().map(has).min()?,
        entries: status.commit.0,
    })
}
