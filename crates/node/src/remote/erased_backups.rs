//! The last step of an erasure, on the active controller's broker.
//!
//! Once no older point is kept, the collector makes a pass. The erasure is complete if a scan of
//! the bucket then finds none of its records. So whatever keeps an object alive delays the erasure,
//! and cannot go unnoticed.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use highwater_backup::collector::lineage;
use highwater_backup::erasure::{announce, scan, withdraw};
use highwater_backup::{Error, Objects};
use highwater_consensus::now_ms;
use highwater_controller::ClusterImage;
use highwater_controller::erasure::{Erasure, ErasureCommand};
use highwater_proto::description::ErasureCheck;
use tracing::{debug, info};

use super::Jobs;
use crate::tasks::every;

/// For each round that waits: the path of the object at which its last scan has found a record.
pub(super) type ScanPositions = HashMap<u64, String>;

/// The rounds of the erasures that wait only for the collector.
pub(super) fn ready_rounds(image: &ClusterImage) -> BTreeSet<u64> {
    ready(image).map(Erasure::round_id).collect()
}

fn ready(image: &ClusterImage) -> impl Iterator<Item = &Erasure> {
    let waiting = image.erasures().in_backups();
    waiting.filter(|erasure| image.old_points_of(erasure) == 0)
}

impl Jobs {
    /// Lists the pending erasures in the bucket, in case the broker that took a request could not.
    /// Works until it is dropped.
    pub(super) async fn announce_erasures(&self) {
        let mut looks = every(self.parts.period());
        let mut announced = HashSet::new();
        loop {
            looks.tick().await;
            let image = self.parts.cluster.image();
            if !self.may_write(&image) {
                continue;
            }
            let cluster = image.cluster_id().unwrap_or_default();
            // One without older points may be withdrawn at any moment.
            let ready = ready_rounds(&image);
            let pending = image.erasures().pending();
            for erasure in pending.filter(|it| !ready.contains(&it.round_id())) {
                let key = (image.bucket(), erasure.id);
                if announced.contains(&key) {
                    continue;
                }
                let erasure = erasure.clone();
                let work = move |objects: &dyn Objects| announce(objects, cluster, &erasure);
                if let Err(error) = self.bucket.work(None, work).await {
                    debug!(%error, "an erasure cannot be listed in the bucket");
                    continue;
                }
                announced.insert(key);
            }
        }
    }

    /// Tells the erasures that wait for the collector why its pass has not ended.
    pub(super) fn note_for_erasures(&self, why: &str) {
        let notes = self.parts.hosted.erasure_notes();
        for erasure in ready(&self.parts.cluster.image()) {
            notes.update(erasure, |note| note.in_bucket = Some(why.to_owned()));
        }
    }

    /// Completes the erasures that were ready in `image`, with which a whole pass of the collector
    /// has run. Returns whether all are complete.
    pub(super) async fn complete_erasures(
        &self,
        image: &Arc<ClusterImage>,
        positions: &mut ScanPositions,
    ) -> bool {
        let rounds = ready_rounds(image);
        positions.retain(|round, _| rounds.contains(round));
        let mut are_complete = true;
        for erasure in ready(image) {
            let position = positions.entry(erasure.round_id()).or_default();
            let problem = self.complete(image, erasure, position).await.err();
            are_complete &= problem.is_none();
            let notes = self.parts.hosted.erasure_notes();
            notes.update(erasure, |note| note.in_bucket = problem);
        }
        are_complete
    }

    async fn complete(
        &self,
        image: &Arc<ClusterImage>,
        erasure: &Erasure,
        position: &mut String,
    ) -> Result<(), String> {
        let work = {
            let image = Arc::clone(image);
            let erasure = erasure.clone();
            let from = position.clone();
            move |objects: &dyn Objects| find_or_withdraw(objects, &image, &erasure, &from)
        };
        let found = self.bucket.work(None, work).await;
        if let Some(path) = found.map_err(|error| error.to_string())? {
            position.clone_from(&path);
            return Err(format!(
                "the object {path} still holds erased records. If a topic was restored from this \
                 one earlier, erase the keys from that topic too, or delete it"
            ));
        }
        let command = ErasureCommand::Complete {
            id: erasure.id,
            round: erasure.progress.round,
            at_ms: now_ms(),
        };
        let completing = self.parts.controller.ask(command.into());
        completing.await.map_err(|error| error.message)?;
        info!(id = erasure.id, "an erasure is complete");
        Ok(())
    }
}

/// Returns the path of an object with an erased record. Without one, no restore needs the erasure.
fn find_or_withdraw(
    objects: &dyn Objects,
    image: &ClusterImage,
    erasure: &Erasure,
    from: &str,
) -> Result<Option<String>, Error> {
    let has_match = |found: &ErasureCheck| found.matches > 0;
    let found = scan(objects, image, erasure, from, has_match)?;
    if found.first_match.is_none() {
        let own = image.cluster_id().unwrap_or_default();
        withdraw(objects, &lineage(own, image.backup()), erasure)?;
    }
    Ok(found.first_match)
}
