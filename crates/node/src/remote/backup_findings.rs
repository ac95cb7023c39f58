//! Tells operators what is wrong with the backup. Only the active controller's broker knows most of
//! it.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_backup::collector::Sharing;
use highwater_consensus::now_ms;
use highwater_controller::ClusterImage;
use highwater_controller::backup::{Backup, HoldCause};
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::{BrokerId, FindingReason};
use highwater_storage::mutex::lock;

use super::Jobs;
use super::director::Notes;
use super::restore::Stuck;

/// The newest exact point is a finding once it is so many intervals old, or so many have failed.
const PATIENT_INTERVALS: u32 = 3;

impl Jobs {
    pub(super) fn backup_findings(&self) -> Vec<HealthFinding> {
        let image = self.parts.cluster.image();
        let backup = image.backup();
        let metrics = &self.parts.metrics;
        let time_ms = backup.newest_restorable().map_or(0, |it| it.time_ms);
        metrics.point_time.set(time_ms / 1_000);
        let mut findings = Vec::from_iter(lock(&self.restore_failure).as_ref().map(stuck_restore));
        if let Some(notes) = &*lock(&self.notes) {
            let interval = Duration::from_millis(self.parts.config.remote.point_interval_ms);
            findings
                .extend(old_point(backup, notes, interval).filter(|_| image.bucket().is_some()));
            findings.extend(match &backup.hold {
                Some(hold) => Some(held(hold.cause)),
                None => shared(&notes.sharing, backup),
            });
            findings.extend(held_topics(&image));
            findings.extend(uncollected(notes));
            findings.extend(damaged(backup));
            findings.extend(differing(&notes.defaults));
        }
        findings
    }
}

fn warning(reason: FindingReason, message: String) -> HealthFinding {
    finding(HealthState::Warning, reason, message)
}

fn stuck_restore(stuck: &Stuck) -> HealthFinding {
    let message = format!("a restore cannot go on: {stuck}");
    finding(
        HealthState::Critical,
        FindingReason::RemoteRestoreStuck,
        message,
    )
}

fn old_point(backup: &Backup, notes: &Notes, interval: Duration) -> Option<HealthFinding> {
    let newest = backup.newest_restorable();
    let directed = notes.since.elapsed();
    let age = newest.map_or(directed, |it| {
        Duration::from_millis(now_ms().saturating_sub(it.time_ms).try_into().unwrap_or(0))
    });
    let is_old = age > interval * PATIENT_INTERVALS && directed > interval;
    if !is_old && notes.failures < PATIENT_INTERVALS || backup.is_trial() {
        return None;
    }
    let state = match newest {
        Some(_) => format!(
            "the newest consistent restore point is {} s old",
            age.as_secs()
        ),
        None => "the backup has no consistent restore point".to_owned(),
    };
    let flaw =
        (notes.flaw.as_deref()).unwrap_or("the bucket does not respond, or is still being written");
    let message = format!(
        "{state}: {flaw}. A restore would lack later records. Every partition needs a leader whose \
         broker can write to the bucket; highwater remote points shows what each restore point \
         lacks. If the bucket is full, delete topics and run highwater remote prune"
    );
    Some(warning(FindingReason::RemotePointOld, message))
}

fn held(cause: HoldCause) -> HealthFinding {
    let message = match cause {
        HoldCause::Upgrade => {
            "the cluster had its bucket at feature level 7, so nothing is deleted from it yet. \
             Once no fork and no copy of the data directories of that level needs its objects, \
             run highwater remote release"
        }
        HoldCause::Recovery => {
            "a log may have gone back in a recovery, so nothing is deleted from the bucket. The \
             last restore points may have records that the brokers lack: get them with highwater \
             remote restore --topic TOPIC --point NUMBER --as NEW, then run highwater remote \
             release"
        }
        HoldCause::NewClusterId => {
            "the cluster has a new id, so nothing is deleted from the bucket. Once no cluster with \
             the old id runs, run highwater remote release"
        }
        HoldCause::Restore => {
            "the cluster was restored, so no record or offset expires, and nothing is deleted from \
             the bucket. Check the data and its retention, then run highwater remote release"
        }
        HoldCause::Trial => {
            "the cluster is a trial restore: nothing is uploaded, backed up or expired. Its older \
             records are readable only while the original keeps them. Stop it after the drill"
        }
    };
    warning(FindingReason::RemoteHeld, message.to_owned())
}

fn held_topics(image: &ClusterImage) -> Option<HealthFinding> {
    let holds = &image.backup().retention_holds;
    let first = &image.topic(*holds.first()?)?.name;
    let topics = match holds.len() {
        1 => format!("topic {first} was"),
        count => format!("topic {first} and {} more were", count - 1),
    };
    let message = format!(
        "{topics} restored, so none of the records there expire by age. Check the data and its \
         retention.ms, then run highwater remote release"
    );
    Some(warning(FindingReason::RemoteHeld, message))
}

fn damaged(backup: &Backup) -> Option<HealthFinding> {
    if backup.suspects.is_empty() {
        return None;
    }
    let message = format!(
        "the bucket has lost objects of {} partitions, or the backup was reset. The leaders write \
         again what their disks have, and until then no restore point is consistent. highwater \
         remote verify says which records are missing. Turn off any lifecycle rule of the bucket",
        backup.suspects.len()
    );
    Some(warning(FindingReason::RemoteMissing, message))
}

fn differing(defaults: &BTreeMap<BrokerId, bool>) -> Option<HealthFinding> {
    let (enabled, _) = defaults.iter().find(|(_, is_enabled)| **is_enabled)?;
    let (disabled, _) = defaults.iter().find(|(_, is_enabled)| !**is_enabled)?;
    let message = format!(
        "remote.enable_by_default is true on broker {enabled} and false on broker {disabled}. \
         Restore points have all topics, but broker {disabled} uploads and evicts only those that \
         ask for it. Give all brokers the same value"
    );
    Some(warning(FindingReason::RemoteConfigDiffers, message))
}

fn shared(sharing: &Sharing, backup: &Backup) -> Option<HealthFinding> {
    // A release may have adopted them since the last look.
    let foreign = sharing.foreign.iter().rfind(|id| !backup.owns(**id));
    let cause = match (sharing.claims.first(), foreign) {
        (_, Some(point)) => format!(
            "the bucket has {point}, which this cluster did not take: a copy of it runs, or it was \
             started from a backup of its directories. Stop the other, then run highwater remote \
             release"
        ),
        (Some(claim), None) => format!(
            "a fork or a restored cluster needs this cluster's objects, and says so with {claim}. \
             Delete that object once that cluster is permanently gone"
        ),
        (None, None) => return None,
    };
    let message = format!("nothing is deleted from the bucket, because {cause}");
    Some(warning(FindingReason::RemoteShared, message))
}

fn uncollected(notes: &Notes) -> Option<HealthFinding> {
    const ADVICE: &str = "Turn off any lifecycle rule of the bucket, and bring back what is lost \
                          from an earlier version or a copy";
    let (reason, message) = match (&notes.stuck, &notes.absent.example) {
        (Some(error @ highwater_backup::Error::Lost { .. }), _) => (
            FindingReason::RemoteMissing,
            format!(
                "nothing is deleted from the bucket while a kept restore point cannot be read: \
                 {error}. {ADVICE}, or delete the older restore points with highwater remote prune"
            ),
        ),
        (Some(error), _) => (
            FindingReason::RemoteBehind,
            format!(
                "objects that no restore point needs cannot be deleted: {error}. If the bucket \
                 refuses, allow the brokers to list and delete objects"
            ),
        ),
        (None, Some(path)) => (
            FindingReason::RemoteMissing,
            format!(
                "the bucket lacks {} of the objects that kept restore points refer to, such as \
                 {path}. highwater remote verify says which records they held. {ADVICE}. After \
                 highwater cluster upgrade, the brokers write again what their disks have",
                notes.absent.count
            ),
        ),
        (None, None) => return None,
    };
    Some(warning(reason, message))
}
