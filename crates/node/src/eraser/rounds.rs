//! A leader's part of a round: it logs that its partition's chunks hold no selected record.
//!
//! In a cluster with a bucket, the partition's upload job does that, after it has replaced the
//! chunks. Without a bucket there is nothing to check, and the eraser logs it at once.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use highwater_cluster::peer::Peers;
use highwater_controller::ClusterImage;
use highwater_controller::erasure::Erasure;
use highwater_machines::HostedPartition;
use highwater_partition::remote::ErasureChecked;
use highwater_partition::{Command, PartitionRole};
use highwater_storage::{Offset, Term};
use tracing::debug;

use super::{Eraser, Obstacle, on_brokers};
use crate::upkeep::{may_lead, tell};

/// Partitions whose checks are logged at a time.
const AT_ONCE: usize = 256;

impl Eraser {
    /// Works until it is dropped.
    pub(super) async fn lead(&self) {
        loop {
            let image = self.next_attempt().await;
            // A trial restore leaves the bucket as it is, and only erases from its disks.
            if image.bucket().is_some() && !image.backup().is_trial() {
                continue;
            }
            let hosted = self.hosted.load();
            let mut checks = Vec::new();
            for here in hosted.iter() {
                for erasure in unchecked(&image, here, &self.peers) {
                    match here.shared.role() {
                        PartitionRole::Serving { term } => {
                            let end = here.shared.remote().end();
                            checks.push(note_checked(here, erasure, term, end));
                        }
                        _ => here.elect_if_needed(),
                    }
                }
            }
            stream::iter(checks).buffer_unordered(AT_ONCE).count().await;
        }
    }
}

/// The erasures whose current round this replica should check, if it leads.
pub(crate) fn unchecked<'a>(
    image: &'a ClusterImage,
    here: &HostedPartition,
    peers: &Peers,
) -> Vec<&'a Erasure> {
    let is_due = |erasure: &&Erasure| {
        erasure.end_offset(here.id()).is_some()
            && may_lead(here)
            && !here.shared.remote().is_checked(erasure.round_id())
            && check_readers_had_time(erasure, here, peers).is_ok()
    };
    on_brokers(image).filter(is_due).collect()
}

/// Logs the check. If that fails, the round stays unchecked, and the leader tries again.
pub(crate) async fn note_checked(
    here: &HostedPartition,
    erasure: &Erasure,
    term: Term,
    uploaded_end: Offset,
) {
    let command = Command::NoteErasureChecked(ErasureChecked {
        round: erasure.round_id(),
        term,
        uploaded_end,
    });
    if let Err(error) = tell(here, command).await {
        debug!(partition = ?here, ?error, "the check of an erasure could not be logged");
    }
}

/// An erasure also removes the tombstones of its keys. Readers of a compacted topic get as long to
/// see them as for any other tombstone, or they would keep their rows forever.
pub(super) fn check_readers_had_time(
    erasure: &Erasure,
    here: &HostedPartition,
    peers: &Peers,
) -> Result<(), Obstacle> {
    let config = here.shared.config();
    if !config.cleanup.compact {
        return Ok(());
    }
    let Some(now) = peers.clock().now() else {
        return Err("this broker's clock is untrusted: see highwater cluster health".to_owned());
    };
    let due_ms = erasure
        .requested_ms
        .saturating_add_unsigned(config.compaction.delete_retention_ms);
    if now.0 >= due_ms {
        return Ok(());
    }
    let left = Duration::from_millis(due_ms.abs_diff(now.0));
    Err(format!(
        "readers get another {} min to see the tombstones (delete.retention.ms)",
        left.as_secs().div_ceil(60)
    ))
}
