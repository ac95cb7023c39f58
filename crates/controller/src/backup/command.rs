//! The controller's commands about the backup.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_access::Actor;
use highwater_proto::{BrokerId, TopicId};
use highwater_topic::config_keys::Overrides;
use uuid::Uuid;

use super::{Damage, KeptPoint};
use crate::erasure::{ErasedTopic, Erasure};

/// A request about points, holds or restores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupCommand {
    /// Have the next point taken now.
    RequestPoint,
    /// Give the next point its number. Only the controller's own broker sends it.
    BeginPoint {
        /// See [`PointId::tenure`](super::PointId::tenure).
        tenure: u64,
    },
    /// The root of the point that was begun last is in the bucket. Likewise.
    KeepPoint {
        /// The point.
        point: KeptPoint,
        /// `remote.points_kept`.
        window: u64,
    },
    /// Take the place of the cluster that took a point.
    RestoreCluster(RestoreCluster),
    /// Create a topic from a kept point.
    RestoreTopic(RestoreTopic),
    /// End the hold.
    Release {
        /// For each cluster, the number below which its points count as this one's from now on.
        adopted: BTreeMap<Uuid, u64>,
    },
    /// The bucket has lost objects.
    ReportDamage(Damage),
    /// Give up all points, and have every partition write what the bucket lacks.
    Reset {
        /// The identity that was just written to the bucket.
        identity: Uuid,
    },
    /// Give up all points but the newest, and the uploaded records of deleted topics.
    Prune {
        /// The topics. Those that exist, or that a restore reads, are ignored.
        topics: BTreeSet<TopicId>,
    },
}

/// The restore of all that a point has, into an empty cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreCluster {
    /// The point.
    pub point: KeptPoint,
    /// The controller's snapshot in it.
    pub image: Bytes,
    /// The most replicas that a partition gets.
    pub max_replicas: Option<u32>,
    /// Whether it is a drill.
    pub is_trial: bool,
    /// The erasures that the bucket lists as pending. The point may be older than they are.
    pub erasures: Arc<Vec<Erasure>>,
    /// The requester.
    pub by: Actor,
    /// As [`CreateTopic::avoid`](crate::CreateTopic::avoid).
    pub avoid: BTreeSet<BrokerId>,
    /// Check only.
    pub validate_only: bool,
}

/// A new topic whose partitions begin with what a kept point has of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreTopic {
    /// The number of the point.
    pub point: u64,
    /// The topic in the point.
    pub source: TopicId,
    /// That topic as an erasure would include it which [has missed](Erasure::has_missed) it.
    pub erasable: Option<Box<ErasedTopic>>,
    /// The identity of the new topic, random.
    pub topic_id: TopicId,
    /// Its name.
    pub name: String,
    /// The number of partitions in the point.
    pub partitions: u32,
    /// Replicas of each.
    pub replication_factor: u32,
    /// Its configs.
    pub configs: Overrides,
    /// As [`TopicRestore::with_groups`](super::TopicRestore::with_groups).
    pub with_groups: bool,
    /// As [`TopicRestore::holds_retention`](super::TopicRestore::holds_retention).
    pub holds_retention: bool,
    /// As [`TopicRestore::later`](super::TopicRestore::later).
    pub later: Vec<Range<u64>>,
    /// As [`TopicRestore::started_ms`](super::TopicRestore::started_ms).
    pub started_ms: Option<i64>,
    /// As [`CreateTopic::avoid`](crate::CreateTopic::avoid).
    pub avoid: BTreeSet<BrokerId>,
    /// Check only.
    pub validate_only: bool,
}

impl BackupCommand {
    /// The brokers that should get no replicas, if it places any.
    pub fn avoid_mut(&mut self) -> Option<&mut BTreeSet<BrokerId>> {
        match self {
            Self::RestoreCluster(restore) => Some(&mut restore.avoid),
            Self::RestoreTopic(restore) => Some(&mut restore.avoid),
            _ => None,
        }
    }
}

impl From<BackupCommand> for crate::Command {
    fn from(command: BackupCommand) -> Self {
        Self::Backup(command)
    }
}
