//! Looks for the backups of other clusters in the bucket, for as long as this cluster is unused.

use highwater_backup::{self as backup, Objects};
use highwater_cluster::FoundBackup;
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::FindingReason;
use tracing::debug;

use super::Parts;

/// Ticks from one listing to the next, while the bucket answers.
const TICKS_BETWEEN_LISTINGS: u32 = 10;

impl Parts {
    /// Tells the controller client what the bucket holds, so that it can wait for a restore.
    pub(super) async fn watch_other_backups(&self) {
        let Some(bucket) = &self.bucket else {
            return;
        };
        while self.cluster.image().is_unused() {
            let found = bucket.work(None, find_backup).await;
            let found = found.unwrap_or_else(|error| {
                debug!(%error, "cannot list the backups in the bucket");
                FoundBackup::Unknown
            });
            self.controller.set_found_backup(found);
            match found {
                // An outage of the bucket must not end the wait.
                FoundBackup::Of(_) => return,
                FoundBackup::None => {
                    tokio::time::sleep(self.period() * TICKS_BETWEEN_LISTINGS).await;
                }
                FoundBackup::Pending | FoundBackup::Unknown => {
                    tokio::time::sleep(self.period()).await;
                }
            }
        }
    }

    pub(super) fn restore_wait_finding(&self) -> Option<HealthFinding> {
        let message = self.controller.restore_wait_message()?;
        let reason = FindingReason::RemoteHeld;
        Some(finding(HealthState::Warning, reason, message))
    }
}

/// An unused cluster has written nothing, so every backup belongs to another one.
fn find_backup(objects: &dyn Objects) -> Result<FoundBackup, backup::Error> {
    for cluster in backup::clusters(objects)? {
        if !backup::points_of(objects, cluster)?.is_empty() {
            return Ok(FoundBackup::Of(cluster));
        }
    }
    Ok(FoundBackup::None)
}
