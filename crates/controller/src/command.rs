//! The controller's commands and responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_access::{Actor, Change, Rule};
use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::{BrokerId, PartitionIndex, ProducerId, TopicId};
use highwater_topic::config_keys::Overrides;
use uuid::Uuid;

use super::backup::BackupCommand;
use super::balance::Disks;
use super::erasure::ErasureCommand;
use super::group_configs::AlterGroupConfigs;
use super::image::{Broker, BrokerState, Listener, Start};

/// A request to the active controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Found the cluster, or check that it is this one.
    Found {
        /// UUID of the cluster, random where it is founded.
        cluster_id: Uuid,
        /// The feature level that it begins with. A cluster that has one keeps it.
        feature_level: u32,
        /// The broker that holds the controller group's first replica. It is registered with the
        /// founding, so that no other broker is mistaken for it.
        founder: Registration,
    },
    /// Continue under a new cluster id after the controller's majority is permanently lost. Only
    /// the broker that recovers the controller sends it.
    ChangeClusterId {
        /// UUID of the cluster from now on.
        cluster_id: Uuid,
    },
    /// Continue as a copy of the cluster: under a new cluster id, and without the addresses of the
    /// original's brokers. Only the active controller sends it.
    Fork {
        /// UUID of the cluster from now on.
        cluster_id: Uuid,
    },
    /// A broker started, perhaps with new addresses. One that was never here is given a replica of
    /// the controller group.
    RegisterBroker(Registration),
    /// Raise the feature level, if every broker understands the new one.
    RaiseFeatureLevel {
        /// The new level.
        level: u32,
        /// Run ids of broker processes that are known to understand it. They stand in for
        /// registrations that were stored without a level, or by a broker that has stopped.
        capable_runs: Vec<u64>,
    },
    /// Create a topic.
    CreateTopic(CreateTopic),
    /// Change configs of a topic.
    AlterTopic(AlterTopic),
    /// Change configs of a group.
    AlterGroupConfigs(AlterGroupConfigs),
    /// Give a topic more partitions.
    AddPartitions(AddPartitions),
    /// Delete a topic.
    DeleteTopic(DeleteTopic),
    /// Create the group coordinators, unless they exist.
    CreateCoordinators {
        /// The random id of their internal topic.
        topic_id: TopicId,
        /// How many.
        count: u32,
        /// As [`CreateTopic::avoid`].
        avoid: BTreeSet<BrokerId>,
    },
    /// A broker holds nothing of a deleted topic any more.
    ReportDeletion {
        /// The deleted topic.
        topic_id: TopicId,
        /// The broker.
        broker: BrokerId,
    },
    /// Grant a block of producer ids to a broker.
    GrantProducerIds {
        /// The broker.
        broker: BrokerId,
    },
    /// Change keys of the brokers' configuration for the whole cluster. The broker that asks has
    /// checked them: only it knows the keys.
    AlterClusterConfig {
        /// Keys with their new values.
        set: Overrides,
        /// Keys that each broker's own configuration decides again.
        unset: Vec<String>,
    },
    /// Begin or end the maintenance of a broker.
    SetMaintenance {
        /// The broker.
        broker: BrokerId,
        /// Whether it is to be in maintenance.
        enabled: bool,
    },
    /// Give the cluster its bucket, unless it has one.
    BindBucket {
        /// Random. The bucket has an object that is named after it.
        identity: Uuid,
    },
    /// Take a point, restore from one, or end the hold.
    Backup(BackupCommand),
    /// Begin an erasure, or report on one.
    Erasure(ErasureCommand),
    /// Change users, access rules or quotas.
    AlterPolicy {
        /// The change.
        change: Box<Change>,
        /// The requester.
        by: Actor,
        /// Random bytes, which become the mask key if this creates the first user.
        mask_key: Bytes,
        /// The [fingerprint](highwater_access::Policy::fingerprint_of) that the changed user must
        /// still have. Empty: any.
        expected_user: Bytes,
    },
    /// Reassign partitions.
    MoveReplicas(MoveReplicas),
    /// Give the partitions of a topic more replicas, or fewer.
    SetReplicationFactor(SetReplicationFactor),
    /// Replace an unusable replica with a new one on the same broker.
    ReplaceReplica {
        /// The topic.
        topic_id: TopicId,
        /// The partition.
        partition: PartitionIndex,
        /// The unusable replica.
        replica: ReplicaId,
    },
    /// Cancel reassignments in progress.
    CancelMoves(CancelMoves),
    /// A Raft group's membership, reported by a confirmed leader.
    ReportMembers(MembersReport),
    /// A broker holds nothing of a removed replica any more.
    ReportRemoval {
        /// The replica.
        replica: ReplicaId,
        /// The broker.
        broker: BrokerId,
    },
    /// Recover a partition from one remaining replica after its majority is permanently lost.
    RecoverPartition(RecoverPartition),
    /// A partition's recovery is durable.
    ReportRecovery(RecoveryReport),
    /// Move everything off a broker, so that it can be removed.
    Decommission(Decommission),
    /// Cancel the decommissioning of a broker.
    CancelDecommission {
        /// The broker.
        broker: BrokerId,
    },
    /// The data directory of a broker is lost: let the next one that comes with its id take its
    /// place.
    AllowReplacement {
        /// The broker.
        broker: BrokerId,
        /// As [`CreateTopic::avoid`]: it must be down.
        avoid: BTreeSet<BrokerId>,
        /// Check only.
        validate_only: bool,
    },
    /// Start reassignments for draining brokers and lost replicas, up to the concurrency limit.
    ContinueMoves {
        /// As [`CreateTopic::avoid`].
        avoid: BTreeSet<BrokerId>,
        /// Those of them that have been down for so long that they get nothing. Moves to them are
        /// undone. Callers leave this empty.
        dead: BTreeSet<BrokerId>,
    },
    /// A command that chooses brokers for replicas, with their disks. Without them, every disk has
    /// room. Only the controller's own broker sends it.
    Within {
        /// The disks of the brokers that are up.
        disks: Arc<Disks>,
        /// The command.
        command: Box<Command>,
    },
    /// Remove a broker that is being decommissioned and holds nothing any more.
    RemoveBroker {
        /// The broker.
        broker: BrokerId,
    },
}

impl Command {
    /// The same command, which chooses brokers by these disks.
    #[must_use]
    pub fn within(self, disks: Arc<Disks>) -> Self {
        let command = Box::new(self);
        Self::Within { disks, command }
    }

    /// The only broker allowed to send this command; `None` if any may.
    #[must_use]
    pub fn speaker(&self) -> Option<BrokerId> {
        match self {
            Self::RegisterBroker(registration) => Some(registration.id),
            Self::ReportDeletion { broker, .. }
            | Self::GrantProducerIds { broker }
            | Self::ReportRemoval { broker, .. } => Some(*broker),
            _ => None,
        }
    }
}

/// The metadata that a broker registers at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// Its number, given by its operator.
    pub id: BrokerId,
    /// UUID of its data directory.
    pub incarnation_id: Uuid,
    /// Its addresses.
    pub listeners: Vec<Listener>,
    /// Its rack, if configured.
    pub rack: Option<String>,
    /// Identifies this start of the broker.
    pub start: Start,
    /// The replica of the controller group that it has lost and needs another one for; 0: it does
    /// not know which.
    pub lost_controller_replica: Option<ReplicaId>,
    /// Whether its data directory is a stale copy.
    pub is_set_back: bool,
}

impl Registration {
    /// The entry of the broker whose replica of the controller group this is.
    pub(super) fn with_replica(self, controller_replica: ReplicaId) -> Broker {
        Broker {
            id: self.id,
            incarnation_id: self.incarnation_id,
            controller_replica,
            listeners: self.listeners,
            rack: self.rack,
            state: BrokerState::Active,
            start: self.start,
        }
    }
}

/// A new topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateTopic {
    /// Its identity, random.
    pub topic_id: TopicId,
    /// Its name.
    pub name: String,
    /// Number of partitions; `None`: the default.
    pub partitions: Option<u32>,
    /// Replicas of each partition; `None`: the default.
    pub replication_factor: Option<u32>,
    /// The brokers of each new partition, the preferred leader first. Empty: the controller places
    /// the replicas.
    pub assignments: Vec<Vec<BrokerId>>,
    /// Configs to set.
    pub configs: Overrides,
    /// Brokers that the active controller considers down. They get replicas only if there are not
    /// enough others. Callers leave this empty.
    pub avoid: BTreeSet<BrokerId>,
    /// Check only.
    pub validate_only: bool,
}

/// New configs of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterTopic {
    /// Its name.
    pub name: String,
    /// The id that the name must have; `None`: any.
    pub topic_id: Option<TopicId>,
    /// Configs to set.
    pub set: Overrides,
    /// Configs to return to their default.
    pub unset: Vec<String>,
    /// Check only.
    pub validate_only: bool,
}

/// More partitions for a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddPartitions {
    /// Its name.
    pub name: String,
    /// The id that the name must have; `None`: any.
    pub topic_id: Option<TopicId>,
    /// Number of partitions afterwards.
    pub total: u32,
    /// As [`CreateTopic::assignments`].
    pub assignments: Vec<Vec<BrokerId>>,
    /// As [`CreateTopic::avoid`].
    pub avoid: BTreeSet<BrokerId>,
    /// Check only.
    pub validate_only: bool,
}

/// A topic to delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteTopic {
    /// Its name.
    pub name: String,
    /// The id that the name must have; `None`: any.
    pub topic_id: Option<TopicId>,
}

/// Reassignments, accepted all or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveReplicas {
    /// Each partition once.
    pub moves: Vec<PartitionMove>,
    /// Whether a partition may get another number of replicas. The topic's replication factor
    /// follows once all of its partitions have that number.
    pub allow_resize: bool,
    /// Check only.
    pub validate_only: bool,
}

/// The reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMove {
    /// Name of the topic.
    pub topic: String,
    /// The id that the name must have; `None`: any.
    pub topic_id: Option<TopicId>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The brokers that hold its replicas afterwards, the preferred leader first.
    pub brokers: Vec<BrokerId>,
}

/// A topic's new replication factor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetReplicationFactor {
    /// Its name.
    pub topic: String,
    /// The id that the name must have; `None`: any.
    pub topic_id: Option<TopicId>,
    /// Replicas of each partition afterwards.
    pub replication_factor: u32,
    /// As [`CreateTopic::avoid`].
    pub avoid: BTreeSet<BrokerId>,
    /// Check only.
    pub validate_only: bool,
}

/// Reassignments to cancel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CancelMoves {
    /// Of this topic; `None`: of all.
    pub topic: Option<String>,
    /// Only this partition of the topic; `None`: all.
    pub partition: Option<PartitionIndex>,
    /// Brokers that have been unreachable for [`AWAY_AFTER`](super::AWAY_AFTER). Rebuilds on them
    /// cannot finish. Callers leave this empty.
    pub down: BTreeSet<BrokerId>,
}

/// The membership of a partition's Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembersReport {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// The partition epoch that the report is based on.
    pub epoch: u64,
    /// The voters, out of any joint configuration, which each of them knows.
    pub voters: BTreeSet<ReplicaId>,
    /// The learners.
    pub learners: BTreeSet<ReplicaId>,
}

/// A partition to recover from one of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoverPartition {
    /// Name of the topic.
    pub topic: String,
    /// The id that the name must have; `None`: any.
    pub topic_id: Option<TopicId>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The partition's epoch when it was inspected.
    pub epoch: u64,
    /// The replica to recover from.
    pub survivor: ReplicaId,
    /// The brokers whose replicas are abandoned.
    pub lost: BTreeSet<BrokerId>,
    /// The survivor's log end when it was inspected.
    pub log_end_offset: u64,
    /// Whether committed entries may be lost. Coordinators then abort its open transactions.
    pub is_lossy: bool,
    /// The status of these replicas, filled in by the controller. Callers leave this empty.
    pub traces: BTreeMap<BrokerId, Trace>,
}

/// The status of a replica that a recovery names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trace {
    /// Its broker has been unreachable for this long.
    Silent(Duration),
    /// Its broker is up and reports it as unusable.
    Useless,
    /// Its broker is up and may hold it.
    Held,
}

/// A recovered partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// The new group.
    pub group: GroupId,
}

/// A broker that is to be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decommission {
    /// The broker.
    pub broker: BrokerId,
    /// As [`CreateTopic::avoid`].
    pub avoid: BTreeSet<BrokerId>,
    /// Check only.
    pub validate_only: bool,
}

/// A change of a partition's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// Name of the topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The brokers that hold its replicas, the preferred leader first.
    pub from: Vec<BrokerId>,
    /// The target brokers, even if the move is cancelled.
    pub to: Vec<BrokerId>,
}

/// The answer to a command that was carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Success, with no data.
    Done,
    /// The broker is registered.
    BrokerRegistered {
        /// Its replica of the controller group.
        controller_replica: ReplicaId,
    },
    /// The registration is rejected because its start count is below the recorded one. Either a
    /// later start is already registered, or the data directory is a stale copy.
    Superseded {
        /// Number of the last start that is known.
        start_number: u64,
    },
    /// The topic is created, or could be.
    TopicCreated {
        /// Its identity; `None` when only checked.
        topic_id: Option<TopicId>,
        /// Number of partitions.
        partitions: u32,
        /// Replicas of each partition.
        replication_factor: u32,
    },
    /// The topic is deleted.
    TopicDeleted {
        /// Its identity.
        topic_id: TopicId,
    },
    /// These producer ids belong to the broker.
    ProducerIds {
        /// The first.
        first: ProducerId,
        /// How many.
        count: u32,
    },
    /// The reassignments that were started or cancelled, or would be in a dry run.
    Moves(Vec<PlannedMove>),
    /// Users, access rules and quotas are as requested.
    PolicyAltered {
        /// Rules that ended.
        removed_rules: Vec<Rule>,
        /// New rules.
        added_rules: Vec<Rule>,
    },
}
