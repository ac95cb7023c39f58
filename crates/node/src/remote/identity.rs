//! Gives the cluster its bucket, and checks that this broker has the same one.
//!
//! The active controller's broker writes an object with a random name, and the controller's log
//! records that name. A bucket without it is another one or was emptied, unless it has the root of
//! the newest point: then the identity is written again, and all other objects are checked.

use std::sync::Arc;
use std::time::Duration;

use highwater_backup::{Root, collector};
use highwater_config::RemoteConfig;
use highwater_consensus::machine::Role;
use highwater_controller::{ClusterImage, Command};
use highwater_remote::{Bucket, Error};
use tracing::info;
use uuid::Uuid;

use super::Parts;

/// Looks from one check of the identity to the next, while all is well.
const LOOKS_BETWEEN_CHECKS: u32 = 10;
/// How long a check may take. Other requests may carry whole chunks, and get longer.
const CHECK_LIMIT: Duration = Duration::from_secs(10);

/// How this broker stands to the cluster's bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The cluster has none, as far as this broker has heard.
    Unbound,
    Found,
    /// It does not answer, or the cluster cannot take it, for this reason.
    Unavailable(String),
    /// The broker has none, or one without this identity.
    Mismatch(Uuid),
}

impl Parts {
    /// Tells the standing until it is dropped.
    pub(super) async fn check_identity(&self) {
        let (standing, mut images) = (&self.standing, self.cluster.watch());
        let (proposed, mut is_unproven) = (Uuid::new_v4(), self.config.remote.enable_by_default);
        loop {
            let image = images.borrow_and_update().clone();
            let found = match (image.bucket(), &self.bucket) {
                (Some(identity), Some(bucket)) => {
                    match in_time(self.confirm(bucket, &image, identity)).await {
                        Ok(()) => Standing::Found,
                        Err(Error::Mismatch) => Standing::Mismatch(identity),
                        Err(error) => Standing::Unavailable(error.to_string()),
                    }
                }
                (Some(identity), None) => Standing::Mismatch(identity),
                (None, Some(bucket)) if self.is_wanted(&image) => {
                    let bound = self.bind(bucket, &image, proposed).await;
                    bound.map_or_else(Standing::Unavailable, |()| Standing::Unbound)
                }
                (None, bucket) => {
                    // A mistake shows before the first topic needs the bucket.
                    if let Some(bucket) = bucket.as_ref().filter(|_| is_unproven) {
                        if let Err(error) = in_time(bucket.probe()).await {
                            standing.send_replace(Standing::Unavailable(error.to_string()));
                            tokio::time::sleep(self.period()).await;
                            continue;
                        }
                        is_unproven = false;
                    }
                    standing.send_replace(Standing::Unbound);
                    match images.changed().await {
                        Ok(()) => continue,
                        Err(_) => return,
                    }
                }
            };
            let is_found = found == Standing::Found;
            self.peers.set_reads_bucket(is_found);
            standing.send_replace(found);
            let looks = if is_found { LOOKS_BETWEEN_CHECKS } else { 1 };
            // A reset gives the bucket another identity.
            let reset = images.wait_for(|now| now.bucket() != image.bucket());
            let pause = tokio::time::timeout(self.period() * looks, reset).await;
            if pause.is_ok_and(|changed| changed.is_err()) {
                return;
            }
        }
    }

    async fn confirm(
        &self,
        bucket: &Arc<Bucket>,
        image: &ClusterImage,
        identity: Uuid,
    ) -> Result<(), Error> {
        let confirmed = bucket.confirm(identity).await;
        if image.backup().is_trial() {
            return confirmed;
        }
        let cluster = image.cluster_id().unwrap_or_default();
        match confirmed {
            Err(Error::Mismatch) if self.has_newest_point(bucket, image).await => {
                if !self.report_wide_loss("its identity is lost").await {
                    return Err(Error::Mismatch);
                }
                bucket.write_identity(identity, cluster).await?;
                info!(%identity, "the bucket had lost its identity, which was written again");
            }
            other => other?,
        }
        bucket
            .close_folders(collector::lineage(cluster, image.backup()))
            .await
    }

    /// Only the active controller's broker is sure which point is the newest.
    async fn has_newest_point(&self, bucket: &Arc<Bucket>, image: &ClusterImage) -> bool {
        let is_active = matches!(
            self.cluster.role(),
            Some(Role::Leader { serving: true, .. })
        );
        let Some(newest) = image.backup().kept.last().filter(|_| is_active) else {
            return false;
        };
        let id = newest.id;
        bucket
            .work(None, move |objects| Root::read(objects, id))
            .await
            .is_ok()
    }

    /// An empty cluster writes nothing: it may be about to be restored, or be a drill.
    fn is_wanted(&self, image: &ClusterImage) -> bool {
        image.wants_bucket(self.config.remote.enable_by_default)
    }

    /// Only the active controller's broker can.
    async fn bind(
        &self,
        bucket: &Bucket,
        image: &ClusterImage,
        identity: Uuid,
    ) -> Result<(), String> {
        if !matches!(self.cluster.role(), Some(Role::Leader { .. })) {
            let reason = "the cluster has not taken it yet, which needs the same remote.url on \
                          the active controller's broker";
            return Err(reason.to_owned());
        }
        let cluster = image.cluster_id().unwrap_or_default();
        // First, so that the cluster is not bound to a bucket that does not work.
        bucket
            .write_identity(identity, cluster)
            .await
            .map_err(|error| error.to_string())?;
        let bound = self.controller.ask(Command::BindBucket { identity }).await;
        bound.map_err(|error| error.message)?;
        info!(
            url = self.config.remote.url,
            "the cluster has object storage"
        );
        Ok(())
    }
}

/// How much later than one broker another may tell its peers that the bucket has failed, or is
/// back.
pub(crate) fn longest_notice(config: &RemoteConfig) -> Duration {
    Duration::from_millis(config.check_ms) * LOOKS_BETWEEN_CHECKS * 2 + CHECK_LIMIT
}

async fn in_time(check: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    let answer = tokio::time::timeout(CHECK_LIMIT, check).await;
    answer.unwrap_or_else(|_| {
        Err(super::unavailable(format!(
            "no response in {CHECK_LIMIT:?}"
        )))
    })
}
