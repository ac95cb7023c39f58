//! The controller: what the cluster consists of, decided by one Raft group that every broker
//! follows.
//!
//! [`ControllerMachine`] holds the rules and is pure. What it has applied is a [`ClusterImage`], an
//! immutable value that shares with its successor whatever did not change. [`ControllerReplica`] is
//! the shell that a shard runs: it publishes the image through [`ClusterView`], from which metadata
//! is served and from which [`reconcile`] tells a broker what to start and to delete.
//!
//! Everything random (topic ids) and every time comes in with the command. Ids of groups, replicas
//! and producers are counted and never reused, even after a deletion.

pub mod backup;
mod balance;
mod command;
mod coordinators;
mod delta;
mod encoding;
pub mod erasure;
mod error;
mod event;
mod feature;
mod group_configs;
mod image;
mod logs;
mod machine;
pub mod membership;
mod name;
mod partition;
mod placement;
mod racks;
pub mod reassignment;
pub mod reconcile;
mod registrations;
mod replica;
mod shared_map;
mod snapshot;
#[cfg(test)]
mod testing;
pub mod wire;

pub use balance::{Absence, BalancePlan, Balancer, Cause, Disks, Obstacle};
pub use command::{
    AddPartitions, AlterTopic, CancelMoves, Command, CreateTopic, Decommission, DeleteTopic,
    MembersReport, MoveReplicas, PartitionMove, PlannedMove, RecoverPartition, RecoveryReport,
    Registration, Response, SetReplicationFactor, Trace,
};
pub use delta::Delta;
pub use error::Error;
pub use feature::{BASE_FEATURE_LEVEL, Feature, LATEST_FEATURE_LEVEL};
pub use group_configs::AlterGroupConfigs;
pub use highwater_proto::{BrokerId, is_topic_name};
pub use image::{
    Broker, BrokerState, CONTROLLER_GROUP, ClusterImage, DeletedTopic, FIRST_PARTITION_GROUP,
    FOUNDING_REPLICA, Listener, Start, Topic,
};
pub use logs::{ControllerLogs, DIRECTORY, is_controller_log};
pub use machine::{
    AWAY_AFTER, ControllerMachine, Limits, MOVES_UNDER_WAY, PRODUCER_ID_BLOCK,
    default_replication_factor,
};
pub use name::{OFFSETS_TOPIC, SCHEMAS_TOPIC, SCHEMAS_TOPIC_ID};
pub use partition::{Partition, Reassignment, Recovery, RemovedReplica, ReplicaAssignment};
pub use racks::Racks;
pub use registrations::Registrations;
pub use replica::{ClusterView, ControllerReplica};
pub use shared_map::{Key, SharedMap};
pub use snapshot::BadSnapshot;
