//! Tells operators what is wrong with object storage.

use std::path::Path;

use highwater_machines::HostedPartition;
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::FindingReason;
use highwater_remote::Bucket;
use tokio::time::Instant;
use tracing::{info, warn};
use uuid::Uuid;

use super::Parts;
use super::identity::Standing;

/// A bucket that fails for so many looks is a finding.
const PATIENT_LOOKS: u32 = 10;
/// Partitions whose lost objects are named.
const MOST_NAMED: usize = 20;
/// The findings with which records are still uploaded and read.
const MILD: [FindingReason; 6] = [
    FindingReason::RemoteConfigDiffers,
    FindingReason::RemoteNotEvicting,
    FindingReason::SecretExposed,
    FindingReason::RemoteHeld,
    FindingReason::RemotePointOld,
    FindingReason::RemoteShared,
];

/// What is remembered between reports.
#[derive(Default)]
pub(super) struct Troubles {
    /// Since when the bucket does not answer.
    unavailable_since: Option<Instant>,
    /// When uploads first failed, and the bytes that were free then.
    behind_since: Option<(Instant, u64)>,
    /// The reasons of the last report.
    reported: Vec<FindingReason>,
}

impl Troubles {
    /// `failed` says since when a job keeps failing, and why.
    pub(super) fn report(
        &mut self,
        parts: &Parts,
        standing: &Standing,
        mut failed: Option<(Instant, String)>,
        of_backup: Vec<HealthFinding>,
    ) {
        let hosted = parts.hosted.load();
        let mut findings = Vec::new();
        let mut lacks_bucket = false;
        match standing {
            Standing::Unavailable(reason) => {
                let since = *self.unavailable_since.get_or_insert_with(Instant::now);
                failed = Some((
                    failed.map_or(since, |(first, _)| first.min(since)),
                    reason.clone(),
                ));
            }
            Standing::Mismatch(identity) => {
                lacks_bucket = hosted.iter().any(|here| here.shared.needs_remote());
                findings.push(mismatch(&parts.config.remote.url, *identity, lacks_bucket));
                (self.unavailable_since, failed) = (None, None);
            }
            Standing::Found | Standing::Unbound => self.unavailable_since = None,
        }
        parts.peers.set_lacks_bucket(lacks_bucket);
        findings.extend(self.behind(parts, failed));
        findings.extend(
            hosted
                .iter()
                .filter_map(|here| missing(here))
                .take(MOST_NAMED),
        );
        if *standing == Standing::Found {
            let kept = hosted.iter().filter_map(|here| not_evicting(parts, here));
            findings.extend(kept.take(MOST_NAMED));
        }
        let open = parts.bucket.iter().flat_map(|it| it.exposed_folders());
        findings.extend(open.map(|folder| exposed(&folder)));
        findings.extend(of_backup);
        findings.extend(parts.restore_wait_finding());
        for new in findings
            .iter()
            .filter(|it| !self.reported.contains(&it.reason))
        {
            warn!("{}", new.message);
        }
        if findings.is_empty() && !self.reported.is_empty() {
            info!("object storage needs no more attention");
        }
        self.reported = findings.iter().map(|it| it.reason).collect();
        let failures = findings.iter().filter(|it| !MILD.contains(&it.reason));
        (parts.metrics.findings).set(failures.count().try_into().unwrap_or(i64::MAX));
        parts.health.set_remote(findings);
    }

    fn behind(
        &mut self,
        parts: &Parts,
        failed: Option<(Instant, String)>,
    ) -> Option<HealthFinding> {
        let Some((since, reason)) = failed else {
            self.behind_since = None;
            return None;
        };
        let space = parts.health.store().space();
        let (first, was_free) = *self
            .behind_since
            .get_or_insert((Instant::now(), space.free_bytes));
        if since.elapsed() < parts.period() * PATIENT_LOOKS {
            return None;
        }
        let room = space.free_bytes.saturating_sub(space.floor_bytes);
        let taken = was_free.saturating_sub(space.free_bytes);
        let minutes = room
            .saturating_mul(first.elapsed().as_secs())
            .checked_div(taken * 60);
        let outlook = minutes.map_or_else(String::new, |minutes| {
            format!(", which at the present rate is full in about {minutes} minutes")
        });
        let message = format!(
            "the object storage {} has failed for {} s: {reason}. Evicted records may be \
             unreadable, and {} bytes wait on this broker's disk{outlook}. Check the service, the \
             network and the credentials; the broker keeps trying. If the bucket is full, delete \
             topics and run highwater remote prune",
            parts.config.remote.url,
            since.elapsed().as_secs(),
            parts.metrics.waiting_bytes.get(),
        );
        Some(finding(
            HealthState::Warning,
            FindingReason::RemoteBehind,
            message,
        ))
    }
}

fn mismatch(url: &str, identity: Uuid, lacks_records: bool) -> HealthFinding {
    let path = Bucket::identity_path(identity);
    let cause = match url {
        "" => "the cluster has object storage, and this broker has no remote.url".to_owned(),
        _ => format!(
            "{url} lacks the object {path}: it is another bucket or none, a directory that is \
             not shared or mounted, or was emptied"
        ),
    };
    let (state, effect) = match lacks_records {
        true => (
            HealthState::Critical,
            ", cannot serve evicted records, and hands over what it leads",
        ),
        false => (HealthState::Warning, ""),
    };
    let message = format!(
        "{cause}. The broker uploads and evicts nothing{effect}. Give it the remote.url of the \
         cluster's bucket, or bring that bucket's objects back. If they are lost permanently, \
         highwater remote reset begins the backup again from the brokers' disks"
    );
    finding(state, FindingReason::RemoteMismatch, message)
}

fn missing(here: &HostedPartition) -> Option<HealthFinding> {
    let lost = here.shared.lost_object()?;
    let offsets = &lost.object.span.offsets;
    let local_start = here.log.local_start();
    let is_evicted = offsets.start.max(here.shared.log_start()) < local_start;
    let (state, effect, given_up) = if is_evicted {
        (
            HealthState::Critical,
            "This broker cannot serve them",
            offsets.end.min(local_start),
        )
    } else {
        (
            HealthState::Warning,
            "This broker keeps them and all later ones on its disk",
            offsets.end,
        )
    };
    let writer = if lost.object.level == 0 {
        "A replica"
    } else {
        "A leader"
    };
    let message = format!(
        "the object {} with offsets {} to {} of partition {} of topic {} is lost: {}. {effect}. \
         Turn off any lifecycle rule of the bucket, and bring the object back from an earlier \
         version or a copy. {writer} that has these records writes it again. To give up \
         all records below offset {given_up}, trim the partition to it",
        lost.object,
        offsets.start,
        offsets.end.0 - 1,
        here.index,
        here.topic.name,
        lost.reason,
    );
    Some(finding(state, FindingReason::RemoteMissing, message))
}

/// Replicas compact independently, so no chunk can stand for the records that were compacted.
fn not_evicting(parts: &Parts, here: &HostedPartition) -> Option<HealthFinding> {
    let has_limit = here.shared.config().tiering.has_local_limit();
    if !has_limit || !parts.is_tiered(here) || parts.can_upload(here) {
        return None;
    }
    let cleaned = here.reader.cleaned();
    let segments = here.reader.segments();
    let untouched = segments.iter().find(|it| {
        it.base_offset >= cleaned.clean_offset && it.base_offset > here.shared.log_start()
    });
    let end = untouched.map_or(here.shared.high_watermark(), |it| it.base_offset);
    let message = format!(
        "partition {} of topic {} ignores its local limits and stays whole on the disks, because \
         its oldest records were once compacted. It is still backed up. It is evicted again once \
         retention or a trim has removed the records below offset {end}",
        here.index, here.topic.name,
    );
    Some(finding(
        HealthState::Warning,
        FindingReason::RemoteNotEvicting,
        message,
    ))
}

fn exposed(folder: &Path) -> HealthFinding {
    let folder = folder.display();
    let message = format!(
        "{folder} holds the cluster's records and users, and is open to all users of this \
         machine. The broker cannot close it: run chmod o-rwx {folder}, or change the options of \
         its mount"
    );
    finding(HealthState::Warning, FindingReason::SecretExposed, message)
}
