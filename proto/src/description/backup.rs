//! The backup in object storage: its points (backup snapshots), and restores from them.

use std::ops::Range;
use std::time::Duration;

use crate::v1;
use crate::wire::{Wire, or_default, records, zero_as_none};

/// A picture of a cluster in its bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Point {
    /// The cluster that took it.
    pub cluster_id: String,
    /// Its number. Later points have higher ones.
    pub number: u64,
    /// It has what was acknowledged before this time, in milliseconds since 1970.
    pub time_ms: i64,
    /// Whether it has all partitions and groups as of that time, with transactions whole, and the
    /// bucket is not known to have lost any of its objects.
    pub is_exact: bool,
    /// Why it is not exact, for people. Empty in a [`BackupStatus`].
    pub flaws: Vec<String>,
    /// What it has of the topic that `Admin::points_with_topic` asks for.
    pub topic: Option<TopicInPoint>,
}

/// What a point has of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInPoint {
    /// The topic's UUID. A topic that was deleted and created again has another one.
    pub topic_id: String,
    /// The offsets from the start to the end of each partition, summed up.
    pub records: u64,
}

/// The backup that was taken before a topic was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalBackup {
    /// The newest point, if it has the topic.
    pub point: Option<u64>,
    /// Why the backup failed, for people.
    pub failure: Option<String>,
    /// Partitions, each with the offsets that the point lacks. If the point cannot be read, all
    /// records count as such.
    pub unsaved: Vec<(u32, Range<u64>)>,
}

/// What `Admin::prune_backup` gives up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pruning {
    /// How many points.
    pub dropped_points: u64,
    /// The deleted topics, by name, or by UUID if no point that stays has them.
    pub topics: Vec<String>,
}

/// The state of the backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupStatus {
    /// The `remote.url` of the broker that answered; empty if it has none.
    pub url: String,
    /// Whether the cluster uses its bucket. It begins to with its first topic that is uploaded.
    pub is_in_use: bool,
    /// The time from one point to the next.
    pub point_interval: Duration,
    /// The points that are kept, the oldest first.
    pub points: Vec<Point>,
    /// Why nothing is deleted from the bucket: `upgrade`, `recovery`, `new_cluster_id`, `restore`
    /// or `trial`.
    pub hold: Option<String>,
    /// The topics that were restored and are in no exact point yet.
    pub restores: Vec<RestoreProgress>,
}

/// How far the restore of a topic is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreProgress {
    /// The topic; `__consumer_groups` stands for the groups.
    pub topic: String,
    /// The number of the point.
    pub point: u64,
    /// Its partitions in the point.
    pub partitions: u32,
    /// Those of them that have a leader.
    pub ready_partitions: u32,
}

/// What `Admin::verify_point` has checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifiedPoint {
    /// The point.
    pub point: Point,
    /// Its objects with records.
    pub objects: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Those that are absent or damaged.
    pub lost: Vec<LostRecords>,
}

/// An object that a point names and the bucket lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRecords {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: u32,
    /// The first offset in the object.
    pub start_offset: u64,
    /// The offset after the last.
    pub end_offset: u64,
    /// Its path in the bucket.
    pub path: String,
    /// What was found, for a person.
    pub reason: String,
}

/// A restore that has begun, or could.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorePlan {
    /// Its point.
    pub point: Point,
    /// Its topics, by name.
    pub topics: Vec<RestoredTopic>,
    /// What else to know before the restore, for people.
    pub notes: Vec<String>,
}

/// A topic of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredTopic {
    /// Its name.
    pub name: String,
    /// Its partitions.
    pub partitions: u32,
    /// Bytes of its records in the point.
    pub bytes: u64,
    /// Whether it was backed up. If not, it lacks records and keeps its end offsets.
    pub is_backed_up: bool,
    /// As [`TopicInPoint::records`].
    pub records: u64,
    /// In the restore of one topic: the consumer groups whose committed offsets come back with it.
    pub groups: Vec<String>,
    /// Likewise the share groups whose queues come back.
    pub queues: Vec<String>,
}

/// What the end of a hold means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// As [`BackupStatus::hold`].
    pub hold: Option<String>,
    /// Ids of clusters, each with how many of its points are deleted then.
    pub dropped_points: Vec<(String, u64)>,
    /// The restored topics whose records expire by age again.
    pub topics: Vec<String>,
}

records! {
    Point as v1::Point { cluster_id, number, time_ms, is_exact: exact, flaws, topic }
    TopicInPoint as v1::TopicInPoint { topic_id, records }
    FinalBackup as v1::FinalBackup { point with zero_as_none, failure with zero_as_none, unsaved }
    Pruning as v1::PruneBackupResponse { dropped_points, topics }
    BackupStatus as v1::DescribeRemoteResponse {
        url, is_in_use: in_use, point_interval: point_interval_ms, points, hold with zero_as_none,
        restores
    }
    RestoreProgress as v1::RestoreProgress { topic, point, partitions, ready_partitions }
    VerifiedPoint as v1::VerifyPointResponse {
        point with or_default, objects, bytes, lost; ignoring position
    }
    LostRecords as v1::LostRecords { topic, partition, start_offset, end_offset, path, reason }
    RestorePlan as v1::RestoreResponse { point with or_default, topics, notes }
    RestoredTopic as v1::RestoredTopic {
        name, partitions, bytes, is_backed_up: backed_up, records, groups, queues
    }
    Release as v1::ReleaseHoldResponse { hold with zero_as_none, dropped_points: dropped, topics }
}

impl Wire<v1::UnsavedRecords> for (u32, Range<u64>) {
    fn encode(&self) -> v1::UnsavedRecords {
        let (partition, offsets) = self;
        v1::UnsavedRecords {
            partition: *partition,
            start_offset: offsets.start,
            end_offset: offsets.end,
        }
    }

    fn decode(unsaved: v1::UnsavedRecords) -> Result<Self, String> {
        Ok((unsaved.partition, unsaved.start_offset..unsaved.end_offset))
    }
}
