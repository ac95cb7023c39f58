//! Repairs the damaged ranges of replicas that go on running.
//!
//! Each range is fetched from whichever other replica has it. Where that fails (brokers of a
//! version that serves no ranges, a disk without room for the copy), the replica hands its
//! leadership to a whole one, and is rebuilt as soon as the others can do without its vote.

mod fetching;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{Failure, FailureKind, RepairStep, ReplicaId, ShardOperation};
use highwater_controller::{Partition, ReplicaAssignment};
use highwater_machines::HostedPartition;
use highwater_net::health::{Prospect, RangeFinding};
use highwater_net::metrics;
use highwater_partition::PartitionRole;
use highwater_proto::BrokerId;
use highwater_proto::task::spawn_blocking;
use highwater_storage::{DamageKind, DamagedRange, LogId, RaftIndex};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::prospect::{Source, prospect};
use super::segment_repair::SegmentRepair;
use super::{AT_ONCE, INTERVAL, Patient, ReplicaRepair, placed};
use crate::tasks::every;

/// Attempts that may fail for a passing cause, before a rebuild or a critical finding.
const ATTEMPTS: u32 = 3;
/// The pause after the disk has failed a repair: each attempt reads and copies a whole segment.
const AFTER_DISK_ERROR: Duration = Duration::from_secs(30);

/// The task. See the module's documentation.
pub(crate) struct RangeRepairs {
    pub(crate) replicas: ReplicaRepair,
    pub metrics: metrics::Scrub,
    pub stop: CancellationToken,
}

/// What is remembered of one replica between attempts.
#[derive(Default)]
struct Progress {
    /// One for each segment that was read, and still lacks frames.
    repairs: Vec<SegmentRepair>,
    /// Until when the disk is left alone.
    paused_until: Option<Instant>,
    /// Attempts in a row that left damage.
    failures: u32,
    /// Why the last of them did.
    setback: String,
    /// The other replicas, as of the first range that it left.
    sources: Vec<(BrokerId, Source)>,
    prospect: Prospect,
}

/// Why a range was not repaired.
enum Setback {
    /// The other replicas did not give it.
    Sources {
        sources: Vec<(BrokerId, Source)>,
        why: String,
        /// One gave frames that do not fit.
        is_misfit: bool,
    },
    /// It cannot be put in place here.
    Here(String),
}

impl Setback {
    /// Whether all other replicas have answered, and none with frames.
    fn has_no_source(&self) -> bool {
        matches!(self, Self::Sources { sources, is_misfit: false, .. }
            if sources.iter().all(|(_, at)| *at != Source::Unreachable))
    }
}

impl RangeRepairs {
    /// Runs until the stop, and leaves no thread behind that writes to the data directory.
    pub(crate) async fn run(self) {
        let mut looks = every(INTERVAL);
        let mut known = BTreeMap::<LogId, Progress>::new();
        while self.stop.run_until_cancelled(looks.tick()).await.is_some() {
            let hosted = self.replicas.hosted.load();
            let is_damaged = |here: &&Arc<HostedPartition>| {
                here.shared.role() != PartitionRole::Quarantined
                    && !here.reader.damaged_ranges().is_empty()
            };
            let damaged: Vec<_> = hosted.replicas().filter(is_damaged).collect();
            let mut before = std::mem::take(&mut known);
            for log in damaged.iter().map(|here| here.reader.id()) {
                known.insert(log, before.remove(&log).unwrap_or_default());
            }
            if !before.is_empty() {
                // Dropping them removes files.
                drop(spawn_blocking(move || drop(before)).await);
            }
            self.tell(&damaged, &known);
            for here in &damaged {
                let progress = known.entry(here.reader.id()).or_default();
                self.attempt(here, progress).await;
            }
            self.tell(&damaged, &known);
        }
    }

    fn tell(&self, damaged: &[&Arc<HostedPartition>], known: &BTreeMap<LogId, Progress>) {
        let repair_command = self.replicas.health.repair_command();
        let (mut findings, mut count) = (BTreeMap::new(), 0);
        for here in damaged {
            let ranges = here.reader.damaged_ranges();
            count += ranges.len();
            if let Some((range, progress)) = ranges.first().zip(known.get(&here.reader.id())) {
                let found = RangeFinding {
                    topic: &here.topic.name,
                    is_internal: here.topic.is_internal,
                    partition: here.index,
                    log: here.reader.id(),
                    range,
                    range_count: ranges.len(),
                    prospect: &progress.prospect,
                    setback: &progress.setback,
                    repair_command: &repair_command,
                };
                findings.insert(found.log, found.into());
            }
        }
        self.replicas.health.set_damaged_ranges(findings);
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        self.metrics.damaged_ranges.set(count);
    }

    /// Tries to repair each range of a replica, and falls back on a rebuild.
    async fn attempt(&self, here: &HostedPartition, progress: &mut Progress) {
        let image = self.replicas.cluster.image();
        let Some((topic, partition)) = placed(&image, here.topic.id, here.index) else {
            return;
        };
        if here.is_sole_replica {
            progress.prospect = Prospect::Alone;
            return;
        }
        let Some((range, setback)) = self.repair_all(here, partition, progress).await else {
            *progress = Progress::default();
            return;
        };
        let (first, last) = (range.missing.from, range.missing.to.previous());
        let survey = |index| self.survey(here, partition, range.missing, index);
        (progress.sources, progress.setback) = match setback {
            Setback::Sources { sources, why, .. } => (sources, why),
            Setback::Here(why) => (survey(first).await, why),
        };
        // Their damage may have other bounds, so that they hold a part of the range.
        for end in [first, last] {
            if progress
                .sources
                .iter()
                .all(|(_, at)| *at == Source::Damaged)
            {
                progress.sources = survey(end).await;
            }
        }
        progress.failures = progress.failures.saturating_add(1);
        if progress.failures == ATTEMPTS {
            let reason = &progress.setback;
            warn!(partition = ?here, reason, "a corrupt range cannot be fetched");
        }
        self.hand_over(here, partition, &progress.sources);
        if progress.failures < ATTEMPTS {
            return;
        }
        let patient = Patient {
            topic,
            index: here.index,
            partition,
            replica: ReplicaId(here.reader.id().0),
            failure: Failure {
                failure_kind: FailureKind::Damaged,
                reason: range.reason.to_string(),
            },
            has_peers: partition.replicas.len() > 1,
            is_repaired: false,
        };
        progress.prospect = prospect(self.replicas.case(&patient), &progress.sources);
        // Only the leader serves readers. With no whole replica to take over, they would wait for
        // ever, even for records that a follower has.
        here.reader.set_damage_lost(matches!(
            progress.prospect,
            Prospect::Scattered(_)
                | Prospect::NoSource
                | Prospect::Alone
                | Prospect::AloneAndMoving
        ));
        // A new replica is filled by the leader.
        let leader = self.replicas.peers.leaders().get(partition.group);
        let mut whole = whole(partition, &progress.sources);
        if progress.prospect == Prospect::Rebuild
            && leader.is_some_and(|leader| whole.any(|at| at.id == leader.replica))
            && self.replicas.being_rebuilt(&image).len() < AT_ONCE
        {
            let rebuilding = self.replicas.rebuild(&patient);
            self.stop.run_until_cancelled(rebuilding).await;
        }
    }

    /// Returns the first range that is left, and why.
    async fn repair_all(
        &self,
        here: &HostedPartition,
        partition: &Partition,
        progress: &mut Progress,
    ) -> Option<(DamagedRange, Setback)> {
        let mut ranges = here.reader.damaged_ranges();
        ranges.retain(|range| range.kind != DamageKind::Refilled);
        progress.repairs.retain(|one| one.is_needed(&ranges));
        let mut left = None;
        for range in ranges {
            // An earlier one may have been in the same segment.
            let has_failed = left.is_some()
                && progress
                    .repairs
                    .last()
                    .is_some_and(|last| last.covers(&range));
            if has_failed
                || self.stop.is_cancelled()
                || !here.reader.damaged_ranges().contains(&range)
            {
                continue;
            }
            if let Err(setback) = self.repair(here, partition, &range, progress).await {
                left.get_or_insert((range, setback));
            }
        }
        left
    }

    async fn repair(
        &self,
        here: &HostedPartition,
        partition: &Partition,
        range: &DamagedRange,
        progress: &mut Progress,
    ) -> Result<(), Setback> {
        if progress.paused_until.is_some_and(|at| Instant::now() < at) {
            return Err(Setback::Here(progress.setback.clone()));
        }
        let commit = seal(here, range).await?;
        let begun = progress.repairs.iter().position(|one| one.covers(range));
        let repair = match begun {
            Some(at) => progress.repairs.swap_remove(at),
            None if range.kind == DamageKind::Gap => begin_refill(here, range).await?,
            None => {
                let (reader, range) = (here.reader.clone(), range.clone());
                match on_disk(progress, move || reader.begin_repair(&range)).await? {
                    Some(patch) => SegmentRepair::Patch(patch),
                    None => return Ok(()),
                }
            }
        };
        let (mut repair, mut fetched) = self
            .fetch_all(here, partition, repair, commit, progress)
            .await?;
        if let (
            SegmentRepair::Patch(_),
            Err(Setback::Sources {
                is_misfit: true, ..
            }),
        ) = (&repair, &fetched)
        {
            // Compaction has made the replicas differ.
            (repair, fetched) = match begin_refill(here, range).await {
                Ok(refill) => {
                    self.fetch_all(here, partition, refill, commit, progress)
                        .await?
                }
                Err(setback) => (repair, Err(setback)),
            };
        }
        if fetched.is_err() {
            if let SegmentRepair::Patch(patch) = &mut repair {
                if patch.can_finish() {
                    return install(here, repair, progress).await.and(fetched);
                }
                patch.start_over();
            }
            progress.repairs.push(repair);
            return fetched;
        }
        install(here, repair, progress).await?;
        self.metrics.repaired_segments.inc();
        info!(
            partition = ?here,
            damage = &*range.reason,
            "a corrupt segment was repaired from another replica"
        );
        Ok(())
    }

    fn keeps_up(&self, partition: &Partition, replica: ReplicaId) -> bool {
        let leader = self.replicas.peers.leaders().get(partition.group);
        leader.is_some_and(|leader| leader.in_sync.contains(&replica))
    }

    /// Lets a whole replica lead, so that readers and new replicas get everything.
    fn hand_over(
        &self,
        here: &HostedPartition,
        partition: &Partition,
        sources: &[(BrokerId, Source)],
    ) {
        let successor = whole(partition, sources).find(|at| self.keeps_up(partition, at.id));
        if let Some(successor) = successor.filter(|_| here.shared.role().is_serving()) {
            let (group, to) = (here.group, successor.id);
            let transfer = ShardOperation::TransferLeader { group, to };
            if let Err(error) = here.shards.operate(group, transfer) {
                debug!(partition = ?here, %error, "a corrupt leader cannot step down yet");
            }
        }
    }
}

/// The replicas that were found whole.
fn whole<'a>(
    partition: &'a Partition,
    sources: &'a [(BrokerId, Source)],
) -> impl Iterator<Item = &'a ReplicaAssignment> {
    let whole = sources.iter().filter(|(_, at)| *at == Source::Whole);
    whole.filter_map(|(broker, _)| partition.replica_on(*broker))
}

async fn begin_refill(
    here: &HostedPartition,
    range: &DamagedRange,
) -> Result<SegmentRepair, Setback> {
    let begun = here.repair(|answer| RepairStep::BeginRefill(range.clone(), answer));
    let refill = begun.await.map_err(Setback::Here)?;
    Ok(SegmentRepair::Refill(Box::new(refill)))
}

/// Puts a repair in place that lacks nothing.
async fn install(
    here: &HostedPartition,
    repair: SegmentRepair,
    progress: &mut Progress,
) -> Result<(), Setback> {
    match repair {
        SegmentRepair::Patch(patch) => on_disk(progress, move || patch.finish()).await,
        SegmentRepair::Refill(refill) => {
            let refilled = Box::new(on_disk(progress, move || refill.finish()).await?);
            let installed = here.repair(|answer| RepairStep::InstallRefilled(refilled, answer));
            installed.await.map_err(Setback::Here)
        }
    }
}

/// Closes the active segment if `range` is in it, and returns the replica's commit index.
async fn seal(here: &HostedPartition, range: &DamagedRange) -> Result<RaftIndex, Setback> {
    let busy = || Setback::Here("the replica does not respond".to_owned());
    let (group, segments) = (here.group, here.reader.segments());
    if (segments.last()).is_some_and(|last| !last.sealed && last.first_index < range.missing.to) {
        let rolled = here.shards.operate(group, ShardOperation::Roll { group });
        rolled.map_err(|_| busy())?;
    }
    // A shard takes its operations in order.
    let status = here.shards.status(group).await.ok().flatten();
    let status = status.filter(|status| status.replica.0 == here.reader.id().0);
    status.map(|status| status.commit).ok_or_else(busy)
}

/// Runs work that blocks, and pauses the repairs of the replica if it fails.
async fn on_disk<T: Send + 'static>(
    progress: &mut Progress,
    work: impl FnOnce() -> highwater_storage::Result<T> + Send + 'static,
) -> Result<T, Setback> {
    let why = match spawn_blocking(work).await {
        Ok(Ok(done)) => return Ok(done),
        Ok(Err(error)) => error.to_string(),
        Err(panic) => panic.to_string(),
    };
    progress.paused_until = Some(Instant::now() + AFTER_DISK_ERROR);
    Err(Setback::Here(why))
}
