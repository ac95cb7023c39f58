//! Gives up points: all of them to begin the backup again, or the old ones to free space.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_backup::{Error, Objects, Root, collector};
use highwater_cluster::api_error;
use highwater_controller::backup::BackupCommand;
use highwater_controller::{ClusterImage, Feature, Topic};
use highwater_net::access::Caller;
use highwater_net::audit::audited;
use highwater_proto::description::Pruning;
use highwater_proto::{ApiError, CollectTree as _, SortIndirect as _, TopicId, boxed};
use uuid::Uuid;

use super::{Backups, of_bucket, refused};

impl Backups {
    /// Makes this broker's bucket that of the cluster, whatever it holds. Returns how many points
    /// are given up.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the cluster has no backup; `BROKER_NOT_AVAILABLE` if the bucket cannot
    /// be written.
    #[boxed]
    pub async fn reset(&self, caller: &Caller, validate_only: bool) -> Result<u64, ApiError> {
        let image = self.admit(caller).await?;
        check_backup(&image)?;
        let dropped = image.backup().dropped_by_reset().len() as u64;
        if validate_only {
            return Ok(dropped);
        }
        let audit = caller.change("backup_reset", |event| event.with("points", dropped));
        let resetting = async {
            // With a new identity, a broker that still has the old bucket stops using it.
            let identity = Uuid::new_v4();
            let cluster = image.cluster_id().unwrap_or_default();
            let written = self.bucket()?.write_identity(identity, cluster).await;
            written.map_err(|error| of_bucket(Error::Unavailable(error.to_string())))?;
            self.controller
                .ask(BackupCommand::Reset { identity }.into())
                .await
        };
        audited([audit], resetting).await?;
        Ok(dropped)
    }

    /// Gives up all points but the newest, and the uploaded records of deleted topics.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` during a hold and without an exact point; as [`points`](Self::points).
    #[boxed]
    pub async fn prune(&self, caller: &Caller, validate_only: bool) -> Result<Pruning, ApiError> {
        let image = self.admit(caller).await?;
        check_backup(&image)?;
        image
            .check_prunable()
            .map_err(|error| api_error::of_controller(&error))?;
        let dropped_points = image.backup().prunable().len() as u64;
        let deleted = self
            .work(move |objects| deleted_topics(objects, &image).map_err(of_bucket))
            .await?;
        let mut names: Vec<_> = deleted.values().cloned().collect();
        names.sort_indirect();
        if !validate_only {
            let audit = caller.change("backup_pruned", |event| {
                event
                    .with("points", dropped_points)
                    .with_all("topic", &names)
            });
            let topics = deleted.into_keys().collect_tree();
            audited(
                [audit],
                self.controller.ask(BackupCommand::Prune { topics }.into()),
            )
            .await?;
        }
        Ok(Pruning {
            dropped_points,
            topics: names,
        })
    }
}

fn check_backup(image: &ClusterImage) -> Result<(), ApiError> {
    image
        .check_not_trial()
        .map_err(|error| api_error::of_controller(&error))?;
    if image.bucket().is_none() {
        return Err(refused(
            "the cluster has no backup yet: it begins with the first uploaded topic",
        ));
    }
    image
        .check_feature_level(Feature::SafeDefaults.level())
        .map_err(|error| api_error::of_controller(&error))
}

/// The deleted topics that have uploaded objects, with their names as far as the newest exact point
/// knows them.
fn deleted_topics(
    objects: &dyn Objects,
    image: &ClusterImage,
) -> Result<BTreeMap<TopicId, String>, Error> {
    let own = image.cluster_id().unwrap_or_default();
    let mut uploaded = collector::uploaded_topics(objects, own, image.backup())?;
    let newest = image.backup().newest_exact();
    // A point that cannot be read is a reason to prune.
    let earlier = newest.and_then(|it| Root::read(objects, it.id).ok()?.image(objects).ok());
    // A compacted topic has its records in the point's own objects.
    if let Some((earlier, _)) = &earlier {
        let is_compacted = |topic: &&Arc<Topic>| topic.config.cleanup.compact;
        uploaded.extend(earlier.client_topics().filter(is_compacted).map(|it| it.id));
    }
    let named = |id: TopicId| {
        let topic = earlier.as_ref().and_then(|(earlier, _)| earlier.topic(id));
        (
            id,
            topic.map_or_else(|| id.to_string(), |it| it.name.clone()),
        )
    };
    Ok(uploaded
        .into_iter()
        .filter(|id| image.may_prune(*id))
        .map(named)
        .collect_tree())
}
