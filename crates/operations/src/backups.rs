//! The cluster's backup in its bucket: its points, and the end of a hold.

mod deletion;
mod give_up;
mod history;
mod later_records;
mod restore;
mod restore_erasures;
mod restore_plan;

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_backup::{self as backup, Lost, Objects, Position, Root, Scope, Verified, collector};
use highwater_cluster::peer::Peers;
use highwater_cluster::{ControllerClient, Partitions, api_error};
use highwater_config::Config;
use highwater_consensus::now_ms;
use highwater_controller::backup::{Backup, BackupCommand, Damage, HoldCause, KeptPoint, PointId};
use highwater_controller::{ClusterImage, Feature};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::audited;
use highwater_proto::description::{
    BackupStatus, LostRecords, Point, Release, RestoreProgress, VerifiedPoint,
};
use highwater_proto::{ApiError, CollectTree as _, Reason, boxed};
use highwater_remote::Bucket;
use tracing::warn;
use uuid::Uuid;

pub use self::restore::Restore;
use super::confirmation::confirm;

/// Points that are listed at most.
const MOST_LISTED: usize = 200;
/// How long one call verifies, far below the time limit of any client.
const CALL_TIME: Duration = Duration::from_secs(3);
/// A cluster that has taken no point for so many intervals counts as stopped.
const SILENT_INTERVALS: u64 = 3;

/// The flaw of a point that the controller has marked.
const DAMAGED: &str = "the bucket has lost objects that it may name, or they were pruned";

/// Reads the bucket, and asks the controller for points, restores and releases.
#[derive(Clone)]
pub struct Backups {
    pub config: Arc<Config>,
    pub controller: ControllerClient,
    pub partitions: Partitions,
    pub peers: Peers,
    /// `None` without a `remote.url`.
    pub bucket: Option<Arc<Bucket>>,
}

/// What one call has verified.
struct Verification {
    root: Root,
    verified: Verified,
    /// What is lost, with the name of its topic.
    lost: Vec<(String, Lost)>,
}

impl Backups {
    /// # Errors
    /// The caller lacks permission.
    #[boxed]
    pub async fn status(&self, caller: &Caller) -> Result<BackupStatus, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        self.controller.catch_up().await;
        let image = self.partitions.cluster.image();
        let backup = image.backup();
        let restores = backup.restores.values().filter_map(|restore| {
            Some(RestoreProgress {
                topic: image.topic(restore.topic)?.name.clone(),
                point: restore.point,
                partitions: restore.partitions,
                ready_partitions: self.partitions.ready_of(&image, restore),
            })
        });
        let may_see = |it: &RestoreProgress| {
            caller.may(Permission::Alter, Resource::Cluster).is_ok()
                || caller
                    .may(Permission::Describe, Resource::Topic(&it.topic))
                    .is_ok()
        };
        let points = backup.kept.iter().map(|kept| Point {
            is_exact: backup.is_restorable(kept),
            ..describe_kept(kept)
        });
        let config = &self.config.remote;
        Ok(BackupStatus {
            url: config.url.clone(),
            is_in_use: image.bucket().is_some(),
            point_interval: Duration::from_millis(config.point_interval_ms),
            points: points.collect(),
            hold: backup
                .hold
                .as_ref()
                .map(|hold| hold.cause.name().to_owned()),
            restores: restores.filter(may_see).collect(),
        })
    }

    /// The points of a cluster, or without one those that this cluster keeps. With
    /// `newest_of_each`, the newest of every cluster in the bucket.
    ///
    /// # Errors
    /// `BROKER_NOT_AVAILABLE` if the bucket cannot be read.
    #[boxed]
    pub async fn points(
        &self,
        caller: &Caller,
        cluster: Option<Uuid>,
        newest_of_each: bool,
    ) -> Result<Vec<Point>, ApiError> {
        let roots = self.roots(caller, cluster, newest_of_each).await?;
        Ok(roots.iter().map(describe_point).collect())
    }

    async fn roots(
        &self,
        caller: &Caller,
        cluster: Option<Uuid>,
        newest_of_each: bool,
    ) -> Result<Vec<Root>, ApiError> {
        let image = self.admit(caller).await?;
        self.work(move |objects| {
            let mut ids = Vec::new();
            if newest_of_each {
                for cluster in backup::clusters(objects).map_err(of_bucket)? {
                    ids.extend(candidates(objects, &image, Some(cluster))?.pop());
                }
            } else {
                ids = candidates(objects, &image, cluster)?;
            }
            let mut roots = Vec::new();
            for id in &ids[ids.len().saturating_sub(MOST_LISTED)..] {
                match Root::read(objects, *id) {
                    // The collector may have been faster.
                    Err(backup::Error::Lost { .. })
                        if !backup::points_of(objects, id.cluster)
                            .map_err(of_bucket)?
                            .contains(id)
                            && cluster.is_some() => {}
                    Err(error @ backup::Error::Lost { .. }) => roots.push(Root::lost(*id, &error)),
                    root => roots.push(with_damage(root.map_err(of_bucket)?, image.backup())),
                }
            }
            Ok(roots)
        })
        .await
    }

    /// Has the next point taken now. Returns a number below that of every point which has what was
    /// acknowledged before.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the cluster takes no points.
    #[boxed]
    pub async fn request_point(&self, caller: &Caller) -> Result<u64, ApiError> {
        let image = self.admit(caller).await?;
        let by_default = self.config.remote.enable_by_default;
        if image.bucket().is_none() && !image.wants_bucket(by_default) {
            return Err(refused(
                "no topic is uploaded: create one, or set remote.storage.enable=true for one",
            ));
        }
        let audit = caller.change("backup_requested", |event| event).routine();
        audited(
            [audit],
            self.controller.ask(BackupCommand::RequestPoint.into()),
        )
        .await?;
        Ok(image.backup().begun)
    }

    /// Checks a point's objects for a moment, from a position on. What is lost in one of this
    /// cluster's points is reported to the controller, so that the leaders write it again.
    /// Also returns the position at which to continue, unless all objects are checked.
    ///
    /// # Errors
    /// `DATA_LOSS` if what lists them is lost; as [`points`](Self::points).
    pub async fn verify(
        &self,
        caller: &Caller,
        (cluster, number): (Option<Uuid>, Option<u64>),
        reads: bool,
        from: Position,
    ) -> Result<(VerifiedPoint, Option<Position>), ApiError> {
        let image = self.admit(caller).await?;
        // A caller that goes on names the point, unless that has been dropped.
        let from = number.map_or(from.in_another_point(), |_| from);
        let known = Arc::clone(&image);
        let checking = self.work(move |objects| {
            let mut ids = numbered(candidates(objects, &known, cluster)?, number)?;
            let id = ids.pop().ok_or_else(no_point)?;
            Ok((
                id,
                verify_point(
                    objects,
                    id,
                    Scope {
                        from,
                        reads,
                        topic: None,
                    },
                ),
            ))
        });
        let (id, outcome) = checking.await?;
        let lost = match &outcome {
            Ok(done) if done.lost.is_empty() => None,
            Ok(done) => Some(done.lost.iter().map(|(_, lost)| lost.clone()).collect()),
            Err(backup::Error::Lost { .. }) => Some(Vec::new()),
            Err(backup::Error::Unavailable(_)) => None,
        };
        if let Some(lost) = lost {
            self.report_lost(id, &lost, reads).await;
        }
        let done = outcome.map_err(of_bucket)?;
        let root = with_damage(done.root, self.partitions.cluster.image().backup());
        let verified = VerifiedPoint {
            point: describe_point(&root),
            objects: done.verified.objects,
            bytes: done.verified.bytes,
            lost: done.lost.into_iter().map(describe_lost).collect(),
        };
        Ok((verified, done.verified.position))
    }

    /// Does nothing unless the point is kept: the collector may have deleted its objects.
    async fn report_lost(&self, point: PointId, lost: &[Lost], reads: bool) {
        self.controller.catch_up().await;
        let image = self.partitions.cluster.image();
        let backup = image.backup();
        let is_kept = backup.kept.iter().any(|it| it.id == point);
        if !is_kept || backup.is_trial() || !image.has_feature(Feature::SafeDefaults) {
            return;
        }
        let is_live = |it: &&Lost| image.topic(it.partition.topic).is_some();
        let damage = Damage {
            groups: lost
                .iter()
                .filter(is_live)
                .map(|it| it.group)
                .collect_tree(),
            ..backup::damage_of(backup, point.number, lost, reads)
        };
        if let Err(error) = self
            .controller
            .ask(BackupCommand::ReportDamage(damage).into())
            .await
        {
            warn!(%error, "the controller has not learned of lost objects");
        }
    }

    /// Ends the hold, and takes over the points that others have left.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if there is nothing to release, or the other cluster still runs.
    #[boxed]
    pub async fn release(&self, caller: &Caller, validate_only: bool) -> Result<Release, ApiError> {
        let image = self.admit(caller).await?;
        let hold = image.backup().hold.as_ref().map(|hold| hold.cause);
        (image.check_not_trial()).map_err(|error| api_error::of_controller(&error))?;
        let held = image.backup().retention_holds.iter();
        let topics: Vec<_> = held
            .filter_map(|id| Some(image.topic(*id)?.name.clone()))
            .collect();
        let surveying = self.work(move |objects| {
            let (own, backup) = (image.cluster_id().unwrap_or_default(), image.backup());
            // First, so that a point which is taken meanwhile is not adopted.
            let adopted = collector::adoption(objects, own, backup).map_err(of_bucket)?;
            Ok((adopted, dropped_by_release(objects, own, backup)?))
        });
        let (adopted, dropped) = surveying.await?;
        if hold.is_none() && adopted.is_empty() && topics.is_empty() {
            return Err(refused(
                "there is no deletion freeze, and no restore point of another cluster to take over",
            ));
        }
        if !validate_only {
            let audit = caller.change("hold_released", |event| {
                let event = event.with_some("hold", hold.map(HoldCause::name));
                event.with_all("topic", &topics)
            });
            audited(
                [audit],
                self.controller
                    .ask(BackupCommand::Release { adopted }.into()),
            )
            .await?;
        }
        let dropped = dropped
            .into_iter()
            .map(|(cluster, count)| (cluster.to_string(), count));
        Ok(Release {
            hold: hold.map(|cause| cause.name().to_owned()),
            dropped_points: dropped.collect(),
            topics,
        })
    }

    /// All but the status is for administrators: points name every topic, and hold the users.
    async fn admit(&self, caller: &Caller) -> Result<Arc<ClusterImage>, ApiError> {
        confirm(
            &self.controller,
            caller,
            Permission::Alter,
            Resource::Cluster,
        )
        .await?;
        self.bucket()?;
        self.controller.image_to_change().await
    }

    fn bucket(&self) -> Result<&Arc<Bucket>, ApiError> {
        let bucket = self.bucket.as_ref();
        bucket.ok_or_else(|| {
            refused("this broker has no object storage: give all brokers a remote.url")
        })
    }

    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Objects) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let done = self.bucket()?.work(None, |objects| Ok(work(objects)));
        done.await.map_err(of_bucket)?
    }
}

fn verify_point(
    objects: &dyn Objects,
    id: PointId,
    scope: Scope,
) -> Result<Verification, backup::Error> {
    let root = Root::read(objects, id)?;
    let (image, _) = root.image(objects)?;
    let began = Instant::now();
    let mut verified = backup::verify(objects, &root, scope, || began.elapsed() >= CALL_TIME)?;
    let lost = verified
        .lost
        .drain(..)
        .map(|lost| (topic_of(&image, &lost), lost))
        .collect();
    Ok(Verification {
        root,
        verified,
        lost,
    })
}

fn describe_kept(kept: &KeptPoint) -> Point {
    Point {
        cluster_id: kept.id.cluster.to_string(),
        number: kept.id.number,
        time_ms: kept.time_ms,
        is_exact: kept.is_exact,
        flaws: Vec::new(),
        topic: None,
    }
}

fn describe_point(root: &Root) -> Point {
    Point {
        flaws: root.flaws.clone(),
        ..describe_kept(&root.kept())
    }
}

fn describe_lost((topic, lost): (String, Lost)) -> LostRecords {
    LostRecords {
        topic,
        partition: lost.partition.index.0,
        start_offset: lost.offsets.start.0,
        end_offset: lost.offsets.end.0,
        path: lost.path,
        reason: lost.reason,
    }
}

/// The name of the topic that has lost an object.
fn topic_of(image: &ClusterImage, lost: &Lost) -> String {
    let topic = image.topic(lost.partition.topic);
    topic.map_or_else(|| lost.partition.topic.to_string(), |it| it.name.clone())
}

fn is_damaged(backup: &Backup, point: PointId) -> bool {
    backup.damaged.contains(&point.number) && backup.kept.iter().any(|it| it.id == point)
}

/// Adds the flaw that the controller knows of.
fn with_damage(mut root: Root, backup: &Backup) -> Root {
    if is_damaged(backup, root.id) {
        root.flaws.push(DAMAGED.to_owned());
    }
    root
}

/// How many points that others have taken are not kept. Refuses while another cluster
/// takes any.
fn dropped_by_release(
    objects: &dyn Objects,
    own: Uuid,
    backup: &Backup,
) -> Result<Vec<(Uuid, u64)>, ApiError> {
    let mut dropped = Vec::new();
    for cluster in collector::lineage(own, backup) {
        let ids = backup::points_of(objects, cluster).map_err(of_bucket)?;
        let ids = Vec::from_iter(ids.iter().filter(|id| cluster != own || !backup.owns(**id)));
        if let Some(newest) = ids.last() {
            let root = Root::read(objects, **newest).map_err(of_bucket)?;
            let age_ms = u64::try_from(now_ms().saturating_sub(root.time_ms)).unwrap_or(0);
            let silent_ms = root.interval_ms.saturating_mul(SILENT_INTERVALS);
            if age_ms < silent_ms {
                return Err(refused(format!(
                    "{newest} is only {} s old, so the cluster that took it may still run and need \
                     its objects. Stop it, and try again in {} s",
                    age_ms / 1_000,
                    (silent_ms - age_ms).div_ceil(1_000),
                )));
            }
        }
        let is_kept = |id: &&PointId| backup.kept.iter().any(|kept| kept.id == **id);
        let count = ids.into_iter().filter(|id| !is_kept(id)).count() as u64;
        dropped.extend((count > 0).then_some((cluster, count)));
    }
    Ok(dropped)
}

/// The points of a cluster, the oldest first. Those of this one are the kept ones.
fn candidates(
    objects: &dyn Objects,
    image: &ClusterImage,
    cluster: Option<Uuid>,
) -> Result<Vec<PointId>, ApiError> {
    match cluster {
        Some(cluster) => backup::points_of(objects, cluster).map_err(of_bucket),
        None => Ok(image.backup().kept.iter().map(|it| it.id).collect()),
    }
}

/// Those with this number, if one is given.
fn numbered(mut ids: Vec<PointId>, number: Option<u64>) -> Result<Vec<PointId>, ApiError> {
    let Some(number) = number.filter(|_| !ids.is_empty()) else {
        return Ok(ids);
    };
    ids.retain(|id| id.number == number);
    match ids.len() {
        1 => Ok(ids),
        0 => Err(refused(format!(
            "there is no restore point {number}: highwater remote points lists them"
        ))),
        _ => Err(refused(format!(
            "a cluster and its copy have each taken a restore point {number}: choose another number"
        ))),
    }
}

fn no_point() -> ApiError {
    refused(
        "that cluster has no restore point in this bucket: highwater remote clusters lists the \
         clusters that have some",
    )
}

fn refused(message: impl Into<String>) -> ApiError {
    ApiError::new(Reason::PolicyViolation, message)
}

fn of_bucket(error: backup::Error) -> ApiError {
    match error {
        backup::Error::Lost { .. } => ApiError::new(
            Reason::DataLoss,
            format!("{error}. Use another restore point"),
        ),
        backup::Error::Unavailable(reason) => ApiError::new(
            Reason::BrokerNotAvailable,
            format!("the object storage cannot be used now: {reason}"),
        ),
    }
}
