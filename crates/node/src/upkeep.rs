//! Periodic work: retention, rolling active segments, expiring idempotent producers, and releasing
//! the resources of idle partitions. While the clock is not trusted, nothing is deleted because of
//! its age.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::ControllerClient;
use highwater_cluster::trusted_clock::TrustedClock;
use highwater_config::Config;
use highwater_consensus::machine::Timestamp;
use highwater_consensus::{Acks, GroupId, Reply, ShardOperation, Shards};
use highwater_controller::ClusterView;
use highwater_machines::{self as replica, GroupMachine, Hosted, HostedPartition};
use highwater_net::health::Health;
use highwater_partition::retention::{
    Appended, SegmentAges, expired_below, new_log_start, should_roll, wants_note,
};
use highwater_partition::{Command, PartitionRole, Response, TrimTo};
use highwater_proto::task::spawn_blocking;
use highwater_topic::TopicConfig;
use tokio::time::Instant;
use tracing::{debug, info};

use super::queue_retention::{note_losses, spare_jobs};
use super::tasks::every;

/// How long a partition is idle before its files are closed, at most twice that. What was written
/// by then is checkpointed first, so that a start of many idle partitions has nothing to do for
/// them.
const IDLE_MS: u32 = 60_000;
/// Interval between checks of size-limited partitions while there are writes: records arrive faster
/// than they age.
const SIZE_CHECK_MS: u32 = 1_000;
/// Memory of a command, for the mailbox.
const COMMAND_BYTES: usize = 64;
/// How long a partition may take to answer. Unfinished work is retried at the next check.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
/// Maximum partitions per check that record the time in their log. Leaves mailbox capacity for
/// produce requests.
const NOTES_AT_ONCE: usize = 1_000;

/// What decides whether anything may expire.
pub(super) struct Expiry {
    pub(super) clock: Arc<TrustedClock>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) controller: ControllerClient,
}

impl Expiry {
    /// Whether all records and offsets stay, as after a restore: an old backup would be emptied.
    pub(super) fn is_held(&self) -> bool {
        !self.controller.config().upkeep.retention || self.cluster.image().backup().stops_expiry()
    }

    /// The time by which a partition's records expire. `None` while the clock is not trusted, and
    /// in a restored topic until its release: the records may be older than its retention.
    fn now_for(&self, partition: &HostedPartition) -> Option<Timestamp> {
        let image = self.cluster.image();
        let is_held = image.backup().retention_holds.contains(&partition.topic.id);
        self.clock.now().filter(|_| !is_held)
    }
}

/// Runs until it is dropped.
pub(super) async fn run(
    config: Arc<Config>,
    hosted: Arc<Hosted>,
    health: Arc<Health>,
    shards: Shards<GroupMachine>,
    expiry: Expiry,
) {
    let store = health.store();
    let timer = |period_ms: u32| every(Duration::from_millis(u64::from(period_ms)));
    let mut retention = timer(config.upkeep.retention_check_ms);
    let mut size = timer(config.upkeep.retention_check_ms.min(SIZE_CHECK_MS));
    let mut written_bytes = store.written_bytes();
    let mut producers = timer(config.upkeep.producer_check_ms);
    let mut idle = timer(IDLE_MS);
    let mut ages = HashMap::new();
    loop {
        tokio::select! {
            _ = retention.tick() => retain(&hosted, &mut ages, &expiry).await,
            _ = size.tick() => {
                let written_before = std::mem::replace(&mut written_bytes, store.written_bytes());
                if written_before != written_bytes {
                    retain_by_size(&hosted, &mut ages, &expiry).await;
                }
            }
            _ = producers.tick() => expire_producers(&hosted, &expiry.clock).await,
            _ = idle.tick() => rest(&health, &shards).await,
        }
    }
}

/// Closes idle files, and requests a checkpoint of everything changed since the last call.
async fn rest(health: &Arc<Health>, shards: &Shards<GroupMachine>) {
    let closing = Arc::clone(health);
    // Only a panic, which has been logged, makes it fail.
    drop(spawn_blocking(move || closing.store().close_unused_segments()).await);
    if health.store().is_behind() {
        shards.request_checkpoint();
    }
}

/// Rolls the segments that are due, and removes those beyond the retention time or size. Records
/// the time in the logs that are due for it.
async fn retain(hosted: &Hosted, ages: &mut HashMap<GroupId, SegmentAges>, expiry: &Expiry) {
    let partitions = hosted.load();
    let mut kept = HashMap::new();
    let mut notes = 0;
    for partition in partitions.iter() {
        let mut seen = ages.remove(&partition.group).unwrap_or_default();
        // Each removal waits for its answer: the clock may have been set since the one before.
        let now = expiry.clock.now();
        if let Some(now) = now.filter(|_| notes < NOTES_AT_ONCE) {
            notes += usize::from(note_time(partition, now));
        }
        if !expiry.is_held() {
            retain_one(
                partition,
                &expiry.cluster,
                &mut seen,
                expiry.now_for(partition),
            )
            .await;
        }
        kept.insert(partition.group, seen);
    }
    *ages = kept;
}

/// Records the time in a partition's log, if that is due.
fn note_time(partition: &HostedPartition, now: Timestamp) -> bool {
    let shared = &partition.shared;
    let high_watermark = shared.high_watermark();
    let is_due =
        may_lead(partition) && wants_note(&shared.marks(), &shared.config(), now, high_watermark);
    if is_due {
        // The reply is ignored: a lost command is repeated after the next check.
        let (reply, _) = Reply::once();
        let note = Command::NoteTime { trusted: now };
        partition.send(note, COMMAND_BYTES, Acks::default(), reply);
    }
    is_due
}

/// Applies retention to the partitions that have a size limit.
async fn retain_by_size(
    hosted: &Hosted,
    ages: &mut HashMap<GroupId, SegmentAges>,
    expiry: &Expiry,
) {
    let partitions = hosted.load();
    if expiry.is_held() {
        return;
    }
    let limited =
        |partition: &&Arc<HostedPartition>| partition.shared.config().size_limit_bytes().is_some();
    for partition in partitions.iter().filter(limited) {
        let seen = ages.entry(partition.group).or_default();
        retain_one(partition, &expiry.cluster, seen, expiry.now_for(partition)).await;
    }
}

/// Without a trusted clock, only retention by size applies.
async fn retain_one(
    partition: &HostedPartition,
    cluster: &ClusterView,
    ages: &mut SegmentAges,
    now: Option<Timestamp>,
) {
    // Most partitions need no answer, and thousands in a row would hold up the thread.
    tokio::task::coop::consume_budget().await;
    let shared = &partition.shared;
    let config = shared.config();
    let committed = shared.high_watermark();
    let (mut segments, queues) = (partition.reader.segments(), shared.queues());
    if partition.reader.is_as_proposed(shared.log_start()) {
        queues.event_bytes().leave_out(&mut segments);
    }
    if let Some(now) = now {
        ages.observe(&segments, committed, now);
    }
    let marks = &shared.marks();
    let appended = Appended { ages, marks };
    if now.is_some_and(|now| should_roll(&segments, appended, &config, now)) {
        let roll = ShardOperation::Roll {
            group: partition.group,
        };
        if let Err(error) = partition.shards.operate(partition.group, roll) {
            debug!(?partition, %error, "a segment could not be rolled now");
        }
    }
    let log_start = shared.log_start();
    let stable = shared.last_stable_offset();
    let start_by = |limits: &TopicConfig, now| {
        let by_segments = new_log_start(&segments, appended, limits, now, log_start, stable);
        let leads = may_lead(partition);
        by_segments.or_else(|| leads.then(|| partition.log.start_by_retention(limits, now))?)
    };
    let start_at = |now| {
        let Some(local) = config.limits_of_uploaded() else {
            return start_by(&config, now);
        };
        // No segment ends for the sake of these limits, so the marks count on the disk too.
        let uploaded = start_by(&local, now).max(expired_below(marks, &local, now));
        let uploaded = uploaded.map(|start| start.min(shared.remote().end()));
        start_by(&config, now).max(uploaded.filter(|start| *start > log_start))
    };
    let mut offset = start_at(now);
    if let Some(now) = now.filter(|_| queues.count() > 0) {
        // Limits of size win over queues.
        let by_size = start_at(None);
        let by_age = offset.filter(|_| offset > by_size);
        offset = spare_jobs(partition, cluster, by_age, now).max(by_size);
    }
    let Some(offset) = offset.filter(|_| may_lead(partition)) else {
        return;
    };
    let to = TrimTo::Offset(offset);
    match tell(partition, Command::Trim { to }).await {
        Ok(_) => {
            info!(?partition, %log_start, to = %offset, "retention removed records");
            note_losses(partition, &queues, offset);
        }
        Err(error) => debug!(?partition, ?error, "retention was refused for now"),
    }
}

async fn expire_producers(hosted: &Hosted, clock: &TrustedClock) {
    let partitions = hosted.load();
    for partition in partitions.iter() {
        if !partition.shared.role().is_serving() {
            // An unstarted partition has met no producer since the start. It is woken, for the next
            // check, only if those that it holds keep the broker at its limit.
            let limits = hosted.producer_budget().limits();
            if limits.is_above_share(partition.shared.producer_count()) {
                partition.elect_if_needed();
            }
            continue;
        }
        let Some(trusted) = clock.now() else {
            return;
        };
        if let Err(error) = tell(partition, Command::ExpireProducers { trusted }).await {
            debug!(?partition, ?error, "producers could not be expired now");
        }
    }
}

pub(super) async fn tell(
    partition: &HostedPartition,
    command: Command,
) -> Result<Response, replica::Error> {
    let by = Instant::now() + ANSWER_LIMIT;
    partition.execute(command, COMMAND_BYTES, by).await
}

/// Whether a command makes sense: this broker leads the partition, or will when it is asked.
pub(super) fn may_lead(partition: &HostedPartition) -> bool {
    matches!(
        partition.shared.role(),
        PartitionRole::Serving { .. }
            | PartitionRole::Opening { .. }
            | PartitionRole::Following { leader: None, .. }
    )
}
