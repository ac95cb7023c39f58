//! The cluster's backup in object storage: its points, and restores from them.

use highwater_proto::description::{
    BackupStatus, Point, Pruning, Release, RestorePlan, VerifiedPoint,
};
use highwater_proto::{Reason, boxed, v1};

use super::{Admin, decode};
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

/// What [`Admin::restore`] is to bring back.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Restore(v1::RestoreRequest);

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

impl Admin {
    /// The bucket, the kept points, and the restores under way.
    ///
    /// # Errors
    /// `UNSUPPORTED` from a broker that is too old.
    #[boxed]
    pub async fn backup_status(&self) -> Result<BackupStatus, Error> {
        let request = v1::DescribeRemoteRequest {};
        let status = self.call(Route::Any(Repeat::Safe), &request).await?;
        decode(status)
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
    #[boxed]
    pub async fn backed_up_clusters(&self) -> Result<Vec<Point>, Error> {
        self.list_points("", true, "").await
    }

    /// Has the next point taken now. The first in [`Admin::backup_status`] with a higher number
    /// than the one returned has all that was acknowledged before the call, if it is exact.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the cluster takes no points.
    #[boxed]
    pub async fn request_point(&self) -> Result<u64, Error> {
        let request = v1::RequestPointRequest {};
        let response = self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(response.after_number)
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
            let done = self.call(Route::Any(Repeat::Safe), &request).await;
            let may_go_on = number.is_none() && all.point.number != 0;
            let done = match done {
                Err(error) if may_go_on && error.reason() == Reason::PolicyViolation => {
                    all.point.number = 0;
                    continue;
                }
                done => done?,
            };
            position = done.position;
            let mut done: VerifiedPoint = decode(done)?;
            all.point = done.point;
            all.objects += done.objects;
            all.bytes += done.bytes;
            all.lost.append(&mut done.lost);
            progress(&all);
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
    #[boxed]
    pub async fn restore(&self, restore: Restore) -> Result<RestorePlan, Error> {
        self.ask_to_restore(restore.0, Repeat::Unsafe).await
    }

    /// What [`Admin::restore`] would do. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::restore`].
    #[boxed]
    pub async fn plan_restore(&self, mut restore: Restore) -> Result<RestorePlan, Error> {
        restore.0.validate_only = true;
        self.ask_to_restore(restore.0, Repeat::Safe).await
    }

    /// Ends the hold that a restore or a recovery has begun, so that records expire and objects are
    /// deleted again. It needs an exact point that was taken during the hold.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` without a hold or such a point, and while the old cluster still runs.
    #[boxed]
    pub async fn release_hold(&self) -> Result<Release, Error> {
        self.ask_to_release(false, Repeat::Unsafe).await
    }

    /// What [`Admin::release_hold`] would delete. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::release_hold`], but it needs no point.
    #[boxed]
    pub async fn plan_release(&self) -> Result<Release, Error> {
        self.ask_to_release(true, Repeat::Safe).await
    }

    /// Begins the backup again from the brokers' disks, in the bucket that their `remote.url` names
    /// by now. Returns how many points that gives up.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the cluster has no backup; as [`Admin::points`].
    #[boxed]
    pub async fn reset_backup(&self) -> Result<u64, Error> {
        self.ask_to_reset(false, Repeat::Unsafe).await
    }

    /// How many points [`Admin::reset_backup`] would give up. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::reset_backup`].
    #[boxed]
    pub async fn plan_backup_reset(&self) -> Result<u64, Error> {
        self.ask_to_reset(true, Repeat::Safe).await
    }

    /// Frees space in the bucket: gives up all points but the newest, and the uploaded records of
    /// deleted topics.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` during a hold and without an exact point; as [`Admin::points`].
    #[boxed]
    pub async fn prune_backup(&self) -> Result<Pruning, Error> {
        self.ask_to_prune(false, Repeat::Unsafe).await
    }

    /// What [`Admin::prune_backup`] would give up. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::prune_backup`].
    #[boxed]
    pub async fn plan_pruning(&self) -> Result<Pruning, Error> {
        self.ask_to_prune(true, Repeat::Safe).await
    }

    async fn ask_to_reset(&self, validate_only: bool, repeat: Repeat) -> Result<u64, Error> {
        let request = v1::ResetBackupRequest { validate_only };
        let response = self.call(Route::Any(repeat), &request).await?;
        Ok(response.dropped_points)
    }

    async fn ask_to_prune(&self, validate_only: bool, repeat: Repeat) -> Result<Pruning, Error> {
        let request = v1::PruneBackupRequest { validate_only };
        let pruned = self.call(Route::Any(repeat), &request).await?;
        decode(pruned)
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
        let listed = self.call(Route::Any(Repeat::Safe), &request).await?;
        decode(listed.points)
    }

    async fn ask_to_restore(
        &self,
        request: v1::RestoreRequest,
        repeat: Repeat,
    ) -> Result<RestorePlan, Error> {
        let plan = self.call(Route::Any(repeat), &request).await?;
        decode(plan)
    }

    async fn ask_to_release(&self, validate_only: bool, repeat: Repeat) -> Result<Release, Error> {
        let request = v1::ReleaseHoldRequest { validate_only };
        let release = self.call(Route::Any(repeat), &request).await?;
        decode(release)
    }
}
