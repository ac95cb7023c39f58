//! The task that keeps this broker's partitions in object storage.
//!
//! It looks at every partition in turn, and starts a job where a leader has records to [`upload`],
//! has lost objects to [`repair`] or has keys to [`erase`], or where a replica has records to
//! [`evict`]. No job starts unless the [`identity`] shows that the bucket is the cluster's.
//!
//! Beside that, the [`director`] has all brokers take the [`steps`] of the backup's points, and
//! [`restore`] fills the replicas that begin with one.

mod backlog;
mod backup_findings;
mod collection;
mod director;
mod erase;
mod erased_backups;
mod evict;
mod findings;
mod identity;
mod other_backups;
mod read_back;
mod repair;
mod restore;
mod restore_offsets;
mod steps;
mod upload;
mod wide_loss;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_cluster::peer::{Peers, Throttle};
use highwater_cluster::{ControllerClient, Coordination};
use highwater_config::Config;
use highwater_consensus::{ShardOperation, Shards};
use highwater_controller::ClusterView;
use highwater_machines::{GroupMachine, Hosted, HostedPartition};
use highwater_net::health::Health;
use highwater_net::metrics;
use highwater_partition::retention::SegmentAges;
use highwater_proto::TopicId;
use highwater_remote::{Bucket, Error, unavailable};
use highwater_storage::mutex::lock;
use highwater_storage::{LogId, Offset};
use highwater_topic::TopicConfig;
use tokio::sync::{Semaphore, watch};
use tokio::task::{self, JoinSet};
use tokio::time::Instant;
use tracing::debug;

use self::backlog::Backlog;
use self::findings::Troubles;
pub(super) use self::identity::{Standing, longest_notice};
use self::read_back::ReadBack;
pub(super) use self::steps::PointSteps;
use self::upload::Waiting;
use super::eraser::rounds;
use super::tasks::every;

/// The most looks that a job waits after failures. Each failed upload may leave objects behind.
const LONGEST_BACKOFF: u32 = 256;
/// Looks from one checkpoint for evicted segments to the next.
const LOOKS_BETWEEN_CHECKPOINTS: u32 = 30;

/// The task's dependencies.
pub(super) struct Parts {
    pub(super) config: Arc<Config>,
    /// `None` without a `remote.url`.
    pub(super) bucket: Option<Arc<Bucket>>,
    pub(super) shards: Shards<GroupMachine>,
    pub(super) hosted: Arc<Hosted>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) controller: ControllerClient,
    pub(super) peers: Peers,
    pub(super) health: Arc<Health>,
    pub(super) metrics: metrics::Remote,
    pub(super) coordination: Arc<Coordination>,
    pub(super) transactions: highwater_cluster::TransactionSteps,
    pub(super) point_steps: PointSteps,
    pub(super) standing: watch::Sender<Standing>,
}

/// What the jobs share.
struct Jobs {
    parts: Arc<Parts>,
    bucket: Arc<Bucket>,
    /// Partitions that upload at a time.
    turns: Semaphore,
    /// KiB for chunks on their way.
    memory: Arc<Semaphore>,
    throttle: Throttle,
    /// The offsets below which the next point wants the records of these logs to be uploaded.
    wanted: Mutex<HashMap<LogId, Offset>>,
    read_back: Mutex<ReadBack>,
    /// What the last repair of each log has found, while that matters.
    repairs: Mutex<HashMap<LogId, repair::Checked>>,
    /// For each log and erasure: the objects that are known to hold none of its records.
    clean_objects: Mutex<HashMap<(LogId, u64), HashSet<u64>>>,
    /// The coordinators that have got their groups' offsets in a topic that is being restored.
    restored_offsets: Mutex<HashSet<(LogId, TopicId)>>,
    session: tokio::sync::Mutex<Option<steps::Session>>,
    /// `None` unless this broker directs.
    notes: Mutex<Option<director::Notes>>,
    restore_failure: Mutex<Option<restore::Stuck>>,
}

/// What is remembered of a replica between looks.
#[derive(Default)]
struct Tracked {
    ages: SegmentAges,
    waiting: Waiting,
    upload: Slot,
    evict: Slot,
}

/// One kind of job of a replica.
#[derive(Default)]
struct Slot {
    is_running: bool,
    /// Failures in a row.
    failures: u32,
    /// Looks to let pass.
    backoff: u32,
    /// When the first of those failures was, and what the last one said.
    failed: Option<(Instant, String)>,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Upload,
    Evict,
}

/// The replicas and their jobs.
struct Offloading {
    jobs: Arc<Jobs>,
    tracked: HashMap<LogId, Tracked>,
    /// An upload ends with the bytes that it left waiting, if it knows them.
    running: JoinSet<Result<Option<upload::Rest>, Error>>,
    owners: HashMap<task::Id, (LogId, Kind)>,
    /// Whether evicted segments may wait for a checkpoint.
    has_evicted: bool,
    /// Looks until the next may be asked for.
    checkpoint_in: u32,
    backlog: Backlog,
}

impl Parts {
    /// Works until it is dropped.
    pub(super) async fn run(self) {
        let parts = Arc::new(self);
        tokio::join!(
            parts.check_identity(),
            parts.watch_other_backups(),
            parts.look_after()
        );
    }

    fn period(&self) -> Duration {
        Duration::from_millis(self.config.remote.check_ms)
    }

    fn is_tiered(&self, here: &HostedPartition) -> bool {
        let by_default = self.config.remote.enable_by_default;
        here.shared.config().is_tiered(by_default)
    }

    /// Whether its log is one that chunks are cut from, and that may be evicted.
    fn can_upload(&self, here: &HostedPartition) -> bool {
        self.is_tiered(here) && here.reader.is_as_proposed(here.shared.log_start())
    }

    async fn look_after(self: &Arc<Self>) {
        // A cluster without a bucket pays nothing.
        let mut standing = self.standing.subscribe();
        tokio::select! {
            () = async { drop(standing.wait_for(|it| *it != Standing::Unbound).await) } => {}
            () = self.controller.until_backup_is_found() => {}
        }
        match self.bucket.clone().map(|it| Offloading::new(self, it)) {
            Some(offloading) => {
                let jobs = Arc::clone(&offloading.jobs);
                tokio::join!(self.look(Some(offloading)), jobs.direct(), jobs.restore());
            }
            None => self.look(None).await,
        }
    }

    async fn look(&self, mut offloading: Option<Offloading>) {
        let (mut looks, mut troubles) = (every(self.period()), Troubles::default());
        loop {
            looks.tick().await;
            let standing = self.standing.borrow().clone();
            let (mut failed, mut of_backup) = (None, Vec::new());
            if let Some(offloading) = &mut offloading {
                if !self.cluster.image().backup().is_trial() {
                    offloading.look(standing == Standing::Found).await;
                }
                offloading.jobs.forget_old_session();
                failed = offloading.oldest_failure();
                of_backup = offloading.jobs.backup_findings();
                if failed.is_none() && standing == Standing::Found {
                    of_backup.extend(offloading.backlog.finding(&self.config.remote.url));
                }
            }
            troubles.report(self, &standing, failed, of_backup);
        }
    }
}

impl Offloading {
    fn new(parts: &Arc<Parts>, bucket: Arc<Bucket>) -> Self {
        let config = &parts.config.remote;
        let jobs = Arc::new(Jobs {
            parts: Arc::clone(parts),
            bucket,
            turns: Semaphore::new(config.max_requests / 2),
            memory: Semaphore::new(upload::kib(config.upload_memory_bytes) as usize).into(),
            throttle: Throttle::new(config.upload_bytes_per_second),
            wanted: Mutex::default(),
            read_back: Mutex::new(ReadBack::new(parts.period())),
            repairs: Mutex::default(),
            clean_objects: Mutex::default(),
            restored_offsets: Mutex::default(),
            session: tokio::sync::Mutex::default(),
            notes: Mutex::default(),
            restore_failure: Mutex::default(),
        });
        parts.point_steps.jobs.get_or_init(|| Arc::downgrade(&jobs));
        parts.peers.set_bucket_check(Arc::<Jobs>::downgrade(&jobs));
        Self {
            jobs,
            tracked: HashMap::new(),
            running: JoinSet::new(),
            owners: HashMap::new(),
            has_evicted: false,
            checkpoint_in: 0,
            backlog: Backlog::default(),
        }
    }

    async fn look(&mut self, has_bucket: bool) {
        self.conclude();
        let parts = Arc::clone(&self.jobs.parts);
        self.checkpoint_in = self.checkpoint_in.saturating_sub(1);
        if self.has_evicted && self.checkpoint_in == 0 {
            parts.shards.request_checkpoint();
            (self.has_evicted, self.checkpoint_in) = (false, LOOKS_BETWEEN_CHECKPOINTS);
        }
        let (hosted, mut before) = (parts.hosted.load(), std::mem::take(&mut self.tracked));
        let shortage = evict::for_room(&parts, &hosted);
        let image = parts.cluster.image();
        let mut waiting_bytes = 0;
        let mut overdue_bytes = 0;
        for here in hosted.iter() {
            tokio::task::coop::consume_budget().await;
            let is_tiered = parts.is_tiered(here);
            let has_lost = here.shared.lost_object().is_some();
            let log = here.reader.id();
            let known = before.remove(&log);
            let repair = self.jobs.repair_due(&image, here);
            let erases = !rounds::unchecked(&image, here, &parts.peers).is_empty();
            let has_work = is_tiered || has_lost || repair.is_some() || erases;
            if !has_work && known.as_ref().is_none_or(Tracked::is_idle) {
                continue;
            }
            let mut tracked = known.unwrap_or_default();
            let (mut unwanted, mut upload) = (Offset(0), None);
            if is_tiered {
                let for_room = shortage.get(&log).copied();
                unwanted = evict::unwanted(&parts, here, &mut tracked.ages, for_room);
                let bytes = tracked.waiting.observe(here);
                waiting_bytes += bytes;
                if tracked.upload.is_running {
                    overdue_bytes += bytes.saturating_sub(parts.config.remote.chunk_bytes);
                }
                let wanted = lock(&self.jobs.wanted).get(&log).copied();
                let below = unwanted.max(wanted.unwrap_or_default());
                upload = tracked.waiting.due(&parts, here, below);
            }
            let below = unwanted.min(here.shared.remote().end());
            let evicts = below > evict::kept_from(here);
            // All three give out names, which must be recorded in rising order.
            let writes = upload.is_some() || repair.is_some() || erases;
            if tracked.upload.is_free(writes, has_bucket) {
                let job = Arc::clone(&self.jobs).write_objects(Arc::clone(here), repair, upload);
                self.start((log, Kind::Upload), &mut tracked.upload, job);
            }
            if tracked.evict.is_free(evicts || has_lost, has_bucket) {
                let (jobs, here) = (Arc::clone(&self.jobs), Arc::clone(here));
                let is_urgent = shortage.contains_key(&log);
                let job = async move { jobs.evict(&here, below, is_urgent).await.map(|()| None) };
                self.start((log, Kind::Evict), &mut tracked.evict, job);
            }
            self.tracked.insert(log, tracked);
        }
        lock(&self.jobs.wanted).retain(|log, _| self.tracked.contains_key(log));
        lock(&self.jobs.read_back).forget_old(Instant::now());
        self.jobs.forget_repairs(&image, &hosted);
        self.jobs.forget_clean_objects(&image);
        self.backlog.observe(overdue_bytes, Instant::now());
        parts.metrics.waiting_bytes.set(waiting_bytes.cast_signed());
    }

    fn start(
        &mut self,
        owner: (LogId, Kind),
        slot: &mut Slot,
        job: impl Future<Output = Result<Option<upload::Rest>, Error>> + Send + 'static,
    ) {
        slot.is_running = true;
        self.owners.insert(self.running.spawn(job).id(), owner);
    }

    /// Takes note of the jobs that have ended.
    fn conclude(&mut self) {
        while let Some(ended) = self.running.try_join_next_with_id() {
            let (id, outcome) =
                ended.unwrap_or_else(|panic| (panic.id(), Err(unavailable(&panic))));
            let Some((log, kind)) = self.owners.remove(&id) else {
                continue;
            };
            let Some(tracked) = self.tracked.get_mut(&log) else {
                continue;
            };
            let slot = match kind {
                Kind::Upload => &mut tracked.upload,
                Kind::Evict => &mut tracked.evict,
            };
            match outcome {
                Ok(rest) => {
                    *slot = Slot::default();
                    self.has_evicted |= matches!(kind, Kind::Evict);
                    tracked.waiting.note(rest);
                }
                Err(error) => {
                    debug!(%log, ?kind, %error, "a job of object storage failed");
                    slot.fail(&error);
                }
            }
        }
    }

    /// Since when a job or a load keeps failing, and why.
    fn oldest_failure(&self) -> Option<(Instant, String)> {
        let slots = self.tracked.values().flat_map(|it| [&it.upload, &it.evict]);
        let of_jobs = slots.filter_map(|slot| slot.failed.as_ref()).min().cloned();
        let of_load = self.jobs.bucket.failing_load();
        let of_load = of_load.map(|(since, reason)| (since.into(), reason));
        of_jobs.into_iter().chain(of_load).min()
    }
}

impl Jobs {
    /// A repair or an erasure that fails does not keep new records from being uploaded.
    async fn write_objects(
        self: Arc<Self>,
        here: Arc<HostedPartition>,
        repair: Option<repair::Task>,
        upload: Option<Offset>,
    ) -> Result<Option<upload::Rest>, Error> {
        let repaired = match repair {
            Some(task) => self.repair(&here, task).await,
            None => Ok(()),
        };
        let erased = self.erase(&here).await;
        let rest = match upload {
            Some(due) => self.upload(here, due).await?,
            None => None,
        };
        repaired.and(erased).map(|()| rest)
    }
}

impl Tracked {
    fn is_idle(&self) -> bool {
        !self.upload.is_running && !self.evict.is_running
    }
}

impl Slot {
    /// Whether a job that `is_wanted` may start at this look.
    fn is_free(&mut self, is_wanted: bool, has_bucket: bool) -> bool {
        if !is_wanted && !self.is_running {
            *self = Self::default();
        }
        // A bucket that comes back is used at once.
        self.backoff = if has_bucket {
            self.backoff.saturating_sub(1)
        } else {
            0
        };
        is_wanted && has_bucket && !self.is_running && self.backoff == 0
    }

    fn fail(&mut self, error: &Error) {
        self.is_running = false;
        self.failures = self.failures.saturating_add(1);
        self.backoff = 2_u32.saturating_pow(self.failures).min(LONGEST_BACKOFF);
        let since = self
            .failed
            .take()
            .map_or_else(Instant::now, |(since, _)| since);
        // The other errors have findings of their own.
        if let Error::Unavailable(reason) = error {
            self.failed = Some((since, reason.clone()));
        }
    }
}

/// The size at which a topic's segments end. Eviction removes whole ones, as retention does.
pub(super) fn max_segment_bytes(config: &Config, topic: &TopicConfig) -> u64 {
    let remote = &config.remote;
    match !remote.url.is_empty() && topic.is_tiered(remote.enable_by_default) {
        true => topic
            .max_segment_bytes()
            .min(topic.local().max_segment_bytes()),
        false => topic.max_segment_bytes(),
    }
}

/// Sends an operation that the next look repeats if it is lost.
fn operate(here: &HostedPartition, operation: ShardOperation<GroupMachine>) {
    if let Err(error) = here.shards.operate(here.group, operation) {
        debug!(partition = ?here, %error, "a shard is too busy for object storage");
    }
}
