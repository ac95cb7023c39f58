//! Why the controller refuses a command.

use highwater_consensus::machine::Refusal;
use highwater_proto::{BrokerId, PartitionIndex, Reason, TopicId};
use highwater_topic::config_keys::ConfigError;
use uuid::Uuid;

/// Why the controller refused a command. All but [`Refusal::Indefinite`] are definite: the command
/// wrote nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The cluster is not founded yet.
    #[error("the cluster is not bootstrapped yet")]
    NotFounded,
    /// This controller belongs to another cluster.
    #[error("this is cluster {actual}, not {asked}")]
    OtherCluster {
        /// The cluster asked for.
        asked: Uuid,
        /// The cluster that it is.
        actual: Uuid,
    },
    /// The broker id belongs to another data directory.
    #[error(
        "broker id {id} belongs to the data directory {registered}, and this is another one. If \
         that directory is unrecoverable, `highwater cluster replace {id}` lets this one take its \
         place; otherwise start it with an id that no broker of the cluster ever had"
    )]
    BrokerIdTaken {
        /// The id.
        id: BrokerId,
        /// UUID of the data directory that has it.
        registered: Uuid,
    },
    /// The broker is not registered.
    #[error("broker {id} is not registered")]
    UnknownBroker {
        /// The id.
        id: BrokerId,
    },
    /// The data directory is that of a broker that was removed or replaced.
    #[error(
        "broker {id}, to which this data directory belonged, was removed from the cluster or \
         replaced. The directory is no longer valid: start with an empty one"
    )]
    DirectoryRetired {
        /// The id that the broker had.
        id: BrokerId,
    },
    /// The broker's program is too old for the level that the cluster has or should get.
    #[error("broker {id} runs a version without feature level {level}: upgrade it")]
    BrokerOutdated {
        /// The id.
        id: BrokerId,
        /// The level.
        level: u32,
    },
    /// The active controller's own program is too old for the level.
    #[error("the active controller runs a version without feature level {level}: upgrade it")]
    UnknownFeatureLevel {
        /// The level.
        level: u32,
    },
    /// The change needs a higher feature level than the cluster has.
    #[error(
        "this request needs feature level {level}, which the cluster has not reached. Once all \
         brokers are upgraded, run: highwater cluster upgrade"
    )]
    FeatureNotEnabled {
        /// The level that is needed.
        level: u32,
    },
    /// The broker is up, and must not be for this.
    #[error("broker {id} is up: its data directory is not lost. Stop it first")]
    BrokerIsUp {
        /// The id.
        id: BrokerId,
    },
    /// The broker is not being decommissioned.
    #[error("broker {id} is not being decommissioned")]
    NotDraining {
        /// The id.
        id: BrokerId,
    },
    /// The broker still holds replicas.
    #[error("broker {id} still holds replicas")]
    StillHolds {
        /// The id.
        id: BrokerId,
    },
    /// The cluster cannot do without the broker.
    #[error("broker {id} cannot be decommissioned: {problem}")]
    CannotDrain {
        /// The id.
        id: BrokerId,
        /// Why.
        problem: String,
    },
    /// No partition has this number.
    #[error("topic `{topic}` has no partition {partition}")]
    UnknownPartition {
        /// Name of the topic.
        topic: String,
        /// The number.
        partition: PartitionIndex,
    },
    /// The requested reassignment is invalid.
    #[error("partition {partition} of topic `{topic}` cannot be moved: {problem}")]
    InvalidReplicas {
        /// Name of the topic.
        topic: String,
        /// The partition.
        partition: PartitionIndex,
        /// The rule.
        problem: String,
    },
    /// The brokers that were named for new partitions cannot hold them.
    #[error("the replica assignment is invalid: {problem}")]
    InvalidAssignment {
        /// The rule.
        problem: String,
    },
    /// The replica that a recovery keeps has yet to begin its new group.
    #[error(
        "the recovery of partition {partition} of topic `{topic}` is not complete: try again in a \
         moment. If the kept replica has failed, first run the repair that `highwater cluster \
         health` names"
    )]
    BeingRecovered {
        /// Name of the topic.
        topic: String,
        /// The partition.
        partition: PartitionIndex,
    },
    /// The replicas are being changed already.
    #[error(
        "the replicas of partition {partition} of topic `{topic}` are being changed already: wait \
         until that is over, or cancel it"
    )]
    AlreadyMoving {
        /// Name of the topic.
        topic: String,
        /// The partition.
        partition: PartitionIndex,
    },
    /// The partition cannot be recovered as requested.
    #[error("partition {partition} of topic `{topic}` cannot be recovered: {problem}")]
    CannotRecover {
        /// Name of the topic.
        topic: String,
        /// The partition.
        partition: PartitionIndex,
        /// The rule.
        problem: String,
    },
    /// A point, a restore or a release is refused.
    #[error("{problem}")]
    Backup {
        /// Why, and what to do.
        problem: String,
    },
    /// The pending erasures leave no room for another.
    #[error(
        "{pending} erasures are pending, and at most 100 with about 190,000 keys in all can be. \
         Wait until some are complete: `highwater erase status` shows what they wait for"
    )]
    TooManyErasures {
        /// How many are pending.
        pending: usize,
    },
    /// There is no change of replicas to undo.
    #[error(
        "no change of replicas is under way that could be cancelled. Those of a \
         decommissioning end with `highwater cluster cancel --broker BROKER`"
    )]
    NothingToCancel,
    /// The change of replicas is part of the decommissioning of a broker.
    #[error(
        "partition {partition} of topic `{topic}` is moved because broker {broker} is being \
         decommissioned: cancel the decommissioning instead"
    )]
    MovedByDraining {
        /// Name of the topic.
        topic: String,
        /// The partition.
        partition: PartitionIndex,
        /// The broker.
        broker: BrokerId,
    },
    /// The reassignment replaces an unusable replica.
    #[error(
        "partition {partition} of topic `{topic}` gets a new replica on broker {broker} in place \
         of one that is corrupt or lost. The move would restart if cancelled. Let it finish, or \
         remove the broker: highwater cluster decommission {broker}"
    )]
    Rebuilt {
        /// Name of the topic.
        topic: String,
        /// The partition.
        partition: PartitionIndex,
        /// The broker.
        broker: BrokerId,
    },
    /// The name breaks a rule.
    #[error("`{name}` cannot be the name of a topic: {problem}")]
    InvalidName {
        /// The name, cut to 64 characters.
        name: String,
        /// The rule.
        problem: &'static str,
    },
    /// A topic of this name, or of one that differs in `.` and `_` only, exists.
    #[error("{}", describe_existing(.name, .existing))]
    TopicAlreadyExists {
        /// The name asked for.
        name: String,
        /// The name of the topic that exists.
        existing: String,
    },
    /// The id for a new topic was used before.
    #[error("topic id {id} cannot be used")]
    TopicIdUsed {
        /// The id.
        id: TopicId,
    },
    /// No topic has this name.
    #[error("there is no topic `{name}`")]
    UnknownTopic {
        /// The name, cut to 64 characters.
        name: String,
    },
    /// The topic of this name has another id: it was deleted and created again.
    #[error("topic `{name}` has the id {actual}, not {asked}: it was deleted and created again")]
    OtherTopicId {
        /// The name.
        name: String,
        /// The id asked for.
        asked: TopicId,
        /// The id that it has.
        actual: TopicId,
    },
    /// The number of partitions is out of bounds.
    #[error("the number of partitions cannot be {asked}: {problem}")]
    InvalidPartitions {
        /// Asked for.
        asked: u32,
        /// The rule.
        problem: String,
    },
    /// The cluster has reached its partition limit.
    #[error(
        "{asked} more partitions would exceed the cluster's limit of {limit} \
         (topics.max_partitions)"
    )]
    TooManyPartitions {
        /// More partitions asked for.
        asked: u32,
        /// The limit.
        limit: usize,
    },
    /// The cluster has reached its limit of groups with configs.
    #[error(
        "{limit} groups have configs, and groups.max_configured allows no more: unset those of \
         groups that are not used any more, or raise the limit"
    )]
    TooManyConfiguredGroups {
        /// The limit.
        limit: usize,
    },
    /// The configs of all groups have reached their size limit.
    #[error(
        "the configs of all groups would take more than {limit} bytes: unset those of groups that \
         are not used any more"
    )]
    GroupConfigsTooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// There are not so many brokers.
    #[error(
        "replication factor {asked} needs as many brokers and the cluster has {brokers}: ask for \
         at most {brokers}, or add brokers"
    )]
    InvalidReplicationFactor {
        /// Asked for.
        asked: u32,
        /// Brokers registered.
        brokers: usize,
    },
    /// A config is refused.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// More in-sync replicas are asked for than there are replicas.
    #[error(
        "min.insync.replicas={min_insync_replicas} can never be met with replication factor \
         {replication_factor}"
    )]
    MinInsyncReplicas {
        /// Asked for.
        min_insync_replicas: u32,
        /// Replicas of each partition.
        replication_factor: u32,
    },
    /// A config is to be set and unset at once.
    #[error("topic config `{name}` is both set and unset")]
    SetAndUnset {
        /// The config.
        name: String,
    },
    /// A change of users, access rules or quotas is refused.
    #[error(transparent)]
    Policy(#[from] highwater_access::Error),
    /// Every producer id was given out.
    #[error("producer ids are exhausted")]
    ProducerIdsExhausted,
    /// The Raft layer turned the command away.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

fn describe_existing(name: &str, existing: &str) -> String {
    if name == existing {
        return format!("topic `{name}` exists already");
    }
    format!("topic `{name}` differs from the existing `{existing}` in `.` and `_` only")
}

impl Error {
    /// The reason reported to clients.
    pub fn reason(&self) -> Reason {
        match self {
            Self::NotFounded => Reason::BrokerNotAvailable,
            Self::OtherCluster { .. }
            | Self::BrokerIdTaken { .. }
            | Self::UnknownBroker { .. }
            | Self::DirectoryRetired { .. }
            | Self::SetAndUnset { .. } => Reason::InvalidRequest,
            Self::BrokerIsUp { .. }
            | Self::NotDraining { .. }
            | Self::StillHolds { .. }
            | Self::CannotDrain { .. }
            | Self::CannotRecover { .. }
            | Self::Backup { .. }
            | Self::MovedByDraining { .. }
            | Self::Rebuilt { .. } => Reason::PolicyViolation,
            Self::UnknownPartition { .. } => Reason::UnknownTopicOrPartition,
            Self::InvalidAssignment { .. } | Self::InvalidReplicas { .. } => {
                Reason::InvalidReplicaAssignment
            }
            Self::AlreadyMoving { .. } | Self::BeingRecovered { .. } => {
                Reason::ReassignmentInProgress
            }
            Self::NothingToCancel => Reason::NoReassignmentInProgress,
            Self::InvalidName { .. } => Reason::InvalidTopic,
            Self::TopicAlreadyExists { .. } => Reason::TopicAlreadyExists,
            Self::TopicIdUsed { .. } | Self::ProducerIdsExhausted => Reason::UnknownServerError,
            Self::UnknownTopic { .. } => Reason::UnknownTopicOrPartition,
            Self::OtherTopicId { .. } => Reason::UnknownTopicId,
            Self::InvalidPartitions { .. } => Reason::InvalidPartitions,
            Self::TooManyPartitions { .. }
            | Self::TooManyErasures { .. }
            | Self::TooManyConfiguredGroups { .. }
            | Self::GroupConfigsTooLarge { .. } => Reason::LimitExceeded,
            Self::InvalidReplicationFactor { .. } => Reason::InvalidReplicationFactor,
            Self::FeatureNotEnabled { .. }
            | Self::BrokerOutdated { .. }
            | Self::UnknownFeatureLevel { .. }
            | Self::Config(ConfigError::Unsupported { .. }) => Reason::Unsupported,
            Self::Config(_) | Self::MinInsyncReplicas { .. } => Reason::InvalidConfig,
            Self::Policy(error) => error.reason(),
            Self::Refused(refusal) => refusal.reason(Reason::NotController, Reason::NotController),
        }
    }
}
