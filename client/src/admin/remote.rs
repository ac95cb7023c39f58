//! The cluster's backup in object storage: its points, and restores from them.

use std::time::Duration;

use highwater_proto::{Reason, v1};

use super::Admin;
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

/// A picture of a cluster in its bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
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
    /// What it has of the topic that [`Admin::points_with_topic`] asks for.
    pub topic: Option<TopicInPoint>,
}

/// What a point has of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicInPoint {
    /// The topic's UUID. A topic that was deleted and created again has another one.
    pub topic_id: String,
    /// The offsets from the start to the end of each partition, summed up.
    pub records: u64,
}

/// The backup that was taken before a topic was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FinalBackup {
    /// The newest point, if it has the topic.
    pub point: Option<u64>,
    /// Why the backup failed, for people.
    pub failure: Option<String>,
    /// Partitions, each with the offsets that the point lacks. If the point cannot be read, all
    /// records count as such.
    pub unsaved: Vec<(u32, std::ops::Range<u64>)>,
}

/// What [`Admin::prune_backup`] gives up.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pruning {
    /// How many points.
    pub dropped_points: u64,
    /// The deleted topics, by name, or by UUID if no point that stays has them.
    pub topics: Vec<String>,
}

/// The state of the backup, from [`Admin::backup_status`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct RestoreProgress {
    /// The topic; [`GROUPS_TOPIC`](crate::GROUPS_TOPIC) stands for the groups.
    pub topic: String,
    /// The number of the point.
    pub point: u64,
    /// Its partitions in the point.
    pub partitions: u32,
    /// Those of them that have a leader.
    pub ready_partitions: u32,
}

/// What [`Admin::verify_point`] has checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct LostRecords {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: u32,
    /// The offsets in the object.
    pub offsets: std::ops::Range<u64>,
    /// Its path in the bucket.
    pub path: String,
    /// What was found, for a person.
    pub reason: String,
}

/// What [`Admin::restore`] is to bring back.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Restore(v1::RestoreRequest);

/// A restore that has begun, or could.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
#[non_exhaustive]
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
#[non_exhaustive]
pub struct Release {
    /// As [`BackupStatus::hold`].
    pub hold: Option<String>,
    /// Ids of clusters, each with how many of its points are deleted then.
    pub dropped_points: Vec<(String, u64)>,
    /// The restored topics whose records expire by age again.
    pub topics: Vec<String>,
}

impl Restore {
    /// All that a point of another cluster has, into this empty one.
    pub fn cluster(cluster_id: impl Into<String>) -> Self {
        Self(v1::RestoreRequest {
            cluster_id: cluster_id.into(),
            ..Default::default()
        })
    }

    /// A topic from a point of this cluster, also one that was deleted.
    pub fn topic(name: impl Into<String>) -> Self {
        Self(v1::RestoreRequest {
            topic: name.into(),
            ..Default::default()
        })
    }

    /// From this point. The default is the newest that has what is asked for, if that is exact.
    pub fn point(mut self, number: u64) -> Self {
        self.0.point = number;
        self
    }

    /// Gives the topic another name.
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.0.new_name = name.into();
        self
    }

    /// Sets a config of the topic.
    pub fn config(mut self, name: impl Into<String>, value: impl ToString) -> Self {
        self.0.configs.insert(name.into(), value.to_string());
        self
    }

    /// Gives no partition more replicas than this.
    pub fn max_replicas(mut self, count: u32) -> Self {
        self.0.max_replicas = count;
        self
    }

    /// Restores only the records of the topic that were uploaded after the point. Transactions
    /// among them may be incomplete.
    pub fn after_point(mut self) -> Self {
        self.0.after_point = true;
        self
    }

    /// Restores the cluster for a drill: it never writes to the bucket or deletes from it.
    pub fn trial(mut self) -> Self {
        self.0.trial = true;
        self
    }
}

impl From<v1::Point> for Point {
    fn from(point: v1::Point) -> Self {
        Self {
            cluster_id: point.cluster_id,
            number: point.number,
            time_ms: point.time_ms,
            is_exact: point.exact,
            flaws: point.flaws,
            topic: point.topic.map(|it| TopicInPoint {
                topic_id: it.topic_id,
                records: it.records,
            }),
        }
    }
}

impl From<v1::FinalBackup> for FinalBackup {
    fn from(backup: v1::FinalBackup) -> Self {
        let unsaved = backup.unsaved.iter();
        Self {
            point: Some(backup.point).filter(|number| *number > 0),
            unsaved: unsaved
                .map(|it| (it.partition, it.start_offset..it.end_offset))
                .collect(),
            failure: Some(backup.failure).filter(|text| !text.is_empty()),
        }
    }
}

impl Admin {
    /// The bucket, the kept points, and the restores under way.
    ///
    /// # Errors
    /// `UNSUPPORTED` from a broker that is too old.
    pub async fn backup_status(&self) -> Result<BackupStatus, Error> {
        let request = v1::DescribeRemoteRequest {};
        let status = self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        let restores = status.restores.into_iter().map(|it| RestoreProgress {
            topic: it.topic,
            point: it.point,
            partitions: it.partitions,
            ready_partitions: it.ready_partitions,
        });
        Ok(BackupStatus {
            url: status.url,
            is_in_use: status.in_use,
            point_interval: Duration::from_millis(status.point_interval_ms),
            points: status.points.into_iter().map(Into::into).collect(),
            hold: Some(status.hold).filter(|hold| !hold.is_empty()),
            restores: restores.collect(),
        })
    }

    /// The newest points of a cluster in the bucket, or with `None` those that this one keeps.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` without a bucket; `BROKER_NOT_AVAILABLE` if it cannot be read.
    pub async fn points(&self, cluster_id: Option<&str>) -> Result<Vec<Point>, Error> {
        self.list_points(cluster_id.unwrap_or_default(), false, "")
            .await
    }

    /// Those of [`Admin::points`] that have a topic of this name.
    ///
    /// # Errors
    /// As [`Admin::points`].
    pub async fn points_with_topic(
        &self,
        cluster_id: Option<&str>,
        topic: &str,
    ) -> Result<Vec<Point>, Error> {
        self.list_points(cluster_id.unwrap_or_default(), false, topic)
            .await
    }

    /// The newest point of each cluster in the bucket.
    ///
    /// # Errors
    /// As [`Admin::points`].
    pub async fn backed_up_clusters(&self) -> Result<Vec<Point>, Error> {
        self.list_points("", true, "").await
    }

    /// Has the next point taken now. The first in [`Admin::backup_status`] with a higher number
    /// than the one returned has all that was acknowledged before the call, if it is exact.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the cluster takes no points.
    pub async fn request_point(&self) -> Result<u64, Error> {
        let request = v1::RequestPointRequest {};
        Ok(self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?
            .after_number)
    }

    /// Checks that the bucket has the objects of a point, by default the newest of this cluster. If
    /// it `reads`, every byte is checked. `progress` hears of the result so far.
    ///
    /// Without a `number`, it goes on in the newest point if its own is dropped meanwhile. The
    /// result names that one, though the partitions that were done by then are not checked again.
    ///
    /// # Errors
    /// `DATA_LOSS` if the point's own lists are lost; as [`Admin::points`].
    pub async fn verify_point(
        &self,
        cluster_id: Option<&str>,
        number: Option<u64>,
        reads: bool,
        mut progress: impl FnMut(&VerifiedPoint),
    ) -> Result<VerifiedPoint, Error> {
        let (mut all, mut position) = (VerifiedPoint::default(), None);
        all.point.number = number.unwrap_or(0);
        loop {
            let request = v1::VerifyPointRequest {
                cluster_id: cluster_id.unwrap_or_default().to_owned(),
                point: all.point.number,
                read: reads,
                position,
            };
            let done = self.cluster.call(Route::Any(Repeat::Safe), &request).await;
            let may_go_on = number.is_none() && all.point.number != 0;
            let done = match done {
                Err(error) if may_go_on && error.reason() == Reason::PolicyViolation => {
                    all.point.number = 0;
                    continue;
                }
                done => done?,
            };
            all.point = done.point.unwrap_or_default().into();
            (all.objects, all.bytes) = (all.objects + done.objects, all.bytes + done.bytes);
            all.lost.extend(done.lost.into_iter().map(|it| LostRecords {
                topic: it.topic,
                partition: it.partition,
                offsets: it.start_offset..it.end_offset,
                path: it.path,
                reason: it.reason,
            }));
            progress(&all);
            position = done.position;
            if position.is_none() {
                return Ok(all);
            }
        }
    }

    /// Begins a restore. It goes on by itself, also after a crash: [`Admin::backup_status`] shows
    /// how far it is.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` says why it cannot be made; those of [`Admin::create_topic`].
    pub async fn restore(&self, restore: Restore) -> Result<RestorePlan, Error> {
        self.ask_to_restore(restore.0, Repeat::Unsafe).await
    }

    /// What [`Admin::restore`] would do. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::restore`].
    pub async fn plan_restore(&self, mut restore: Restore) -> Result<RestorePlan, Error> {
        restore.0.validate_only = true;
        self.ask_to_restore(restore.0, Repeat::Safe).await
    }

    /// Ends the hold that a restore or a recovery has begun, so that records expire and objects are
    /// deleted again. It needs an exact point that was taken during the hold.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` without a hold or such a point, and while the old cluster still runs.
    pub async fn release_hold(&self) -> Result<Release, Error> {
        self.ask_to_release(false, Repeat::Unsafe).await
    }

    /// What [`Admin::release_hold`] would delete. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::release_hold`], but it needs no point.
    pub async fn plan_release(&self) -> Result<Release, Error> {
        self.ask_to_release(true, Repeat::Safe).await
    }

    /// Begins the backup again from the brokers' disks, in the bucket that their `remote.url` names
    /// by now. Returns how many points that gives up.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the cluster has no backup; as [`Admin::points`].
    pub async fn reset_backup(&self) -> Result<u64, Error> {
        self.ask_to_reset(false, Repeat::Unsafe).await
    }

    /// How many points [`Admin::reset_backup`] would give up. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::reset_backup`].
    pub async fn plan_backup_reset(&self) -> Result<u64, Error> {
        self.ask_to_reset(true, Repeat::Safe).await
    }

    /// Frees space in the bucket: gives up all points but the newest, and the uploaded records of
    /// deleted topics.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` during a hold and without an exact point; as [`Admin::points`].
    pub async fn prune_backup(&self) -> Result<Pruning, Error> {
        self.ask_to_prune(false, Repeat::Unsafe).await
    }

    /// What [`Admin::prune_backup`] would give up. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::prune_backup`].
    pub async fn plan_pruning(&self) -> Result<Pruning, Error> {
        self.ask_to_prune(true, Repeat::Safe).await
    }

    async fn ask_to_reset(&self, validate_only: bool, repeat: Repeat) -> Result<u64, Error> {
        let request = v1::ResetBackupRequest { validate_only };
        Ok(self
            .cluster
            .call(Route::Any(repeat), &request)
            .await?
            .dropped_points)
    }

    async fn ask_to_prune(&self, validate_only: bool, repeat: Repeat) -> Result<Pruning, Error> {
        let request = v1::PruneBackupRequest { validate_only };
        let pruned = self.cluster.call(Route::Any(repeat), &request).await?;
        Ok(Pruning {
            dropped_points: pruned.dropped_points,
            topics: pruned.topics,
        })
    }

    async fn list_points(
        &self,
        cluster: &str,
        newest_of_each: bool,
        topic: &str,
    ) -> Result<Vec<Point>, Error> {
        let request = v1::ListPointsRequest {
            cluster_id: cluster.to_owned(),
            newest_of_each,
            topic: topic.to_owned(),
        };
        let listed = self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        Ok(listed.points.into_iter().map(Into::into).collect())
    }

    async fn ask_to_restore(
        &self,
        request: v1::RestoreRequest,
        repeat: Repeat,
    ) -> Result<RestorePlan, Error> {
        let plan = self.cluster.call(Route::Any(repeat), &request).await?;
        let topics = plan.topics.into_iter().map(|it| RestoredTopic {
            name: it.name,
            partitions: it.partitions,
            bytes: it.bytes,
            is_backed_up: it.backed_up,
            records: it.records,
            groups: it.groups,
            queues: it.queues,
        });
        Ok(RestorePlan {
            point: plan.point.unwrap_or_default().into(),
            topics: topics.collect(),
            notes: plan.notes,
        })
    }

    async fn ask_to_release(&self, validate_only: bool, repeat: Repeat) -> Result<Release, Error> {
        let request = v1::ReleaseHoldRequest { validate_only };
        let release = self.cluster.call(Route::Any(repeat), &request).await?;
        let dropped = release
            .dropped
            .into_iter()
            .map(|it| (it.cluster_id, it.count));
        Ok(Release {
            hold: Some(release.hold).filter(|hold| !hold.is_empty()),
            dropped_points: dropped.collect(),
            topics: release.topics,
        })
    }
}
