//! The task that compacts the logs of this broker, one at a time and the dirtiest first.
//!
//! The rules are in [`crate::partition::compaction`]. Reading and writing happen on blocking
//! threads; a shard only swaps the finished segments in.

mod agreement;
mod pass;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::{ApiError, BrokerId};
use highwater_storage::{LogId, Store};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use crate::cluster::ControllerClient;
use crate::config::Config;
use crate::controller::Feature;
use crate::metrics;
use crate::partition::PartitionRole;
use crate::partition::compaction::{Activity, Error, Status, Survey};
use crate::partition::retention::SegmentAges;
use crate::peer::{Peers, Throttle};
use crate::raft::{ShardOperation, Shards};
use crate::replica::{GroupMachine, Hosted, HostedPartition};

/// Looks that a replica sits out after a failed pass, which may have read the whole log.
const LOOKS_AFTER_FAILURE: u32 = 4;

/// See the module's documentation.
pub(super) struct Cleaner {
    pub(super) config: Arc<Config>,
    pub(super) hosted: Arc<Hosted>,
    pub(super) shards: Shards<GroupMachine>,
    pub(super) store: Arc<Store>,
    pub(super) controller: ControllerClient,
    pub(super) peers: Peers,
    pub(super) metrics: metrics::Compaction,
    pub(super) throttle: Throttle,
}

/// A replica of a compacted topic, and what the cleaner remembers of it.
struct Tracked {
    partition: Arc<HostedPartition>,
    ages: SegmentAges,
    /// Why the last pass that was due did not complete.
    setback: Option<Activity>,
    not_before: Instant,
    awaited_brokers: Vec<BrokerId>,
}

impl Cleaner {
    /// Runs until `stop`, and leaves no thread behind that writes to the data directory.
    pub(super) async fn run(self, stop: CancellationToken) {
        let mut replicas = Vec::new();
        while stop
            .run_until_cancelled(tokio::time::sleep(self.period()))
            .await
            .is_some()
        {
            replicas = self.track(replicas);
            stop.run_until_cancelled(self.agree(&mut replicas)).await;
            for replica in self.due(&mut replicas) {
                self.clean(replica, &stop).await;
            }
            self.measure(&replicas);
        }
    }

    fn period(&self) -> Duration {
        Duration::from_millis(self.config.compaction.check_ms.into())
    }

    /// The replicas of compacted topics that are here now.
    fn track(&self, before: Vec<Tracked>) -> Vec<Tracked> {
        let mut before: HashMap<LogId, _> = before
            .into_iter()
            .map(|one| (one.partition.reader.id(), one))
            .collect();
        let mut tracked = Vec::new();
        for partition in self.hosted.load().iter() {
            let shared = &partition.shared;
            if !shared.config().cleanup.compact || shared.role() == PartitionRole::Quarantined {
                continue;
            }
            let partition = Arc::clone(partition);
            tracked.push(match before.remove(&partition.reader.id()) {
                Some(known) => Tracked { partition, ..known },
                None => Tracked {
                    partition,
                    ages: SegmentAges::default(),
                    setback: None,
                    not_before: Instant::now(),
                    awaited_brokers: Vec::new(),
                },
            });
        }
        for gone in before.into_values() {
            gone.partition.shared.set_compaction(None);
        }
        tracked
    }

    /// Looks at all replicas, and returns those that are to be cleaned, the dirtiest first.
    fn due<'a>(&self, replicas: &'a mut [Tracked]) -> Vec<&'a mut Tracked> {
        let mut due = Vec::new();
        for replica in replicas {
            let survey = self.survey(replica);
            let HostedPartition { group, reader, .. } = &*replica.partition;
            if survey.should_roll(self.config.compaction.active_segment_ms)
                && let Err(error) = self
                    .shards
                    .operate(*group, ShardOperation::Roll { group: *group })
            {
                debug!(group = group.0, %error, "a segment could not be closed now");
            }
            // It takes two checkpoints to make a cleaning final and to free the old files.
            if reader.durable_clean_offset() < reader.cleaned().clean_offset {
                self.shards.request_checkpoint();
            }
            if survey.activity() == Activity::Queued && replica.not_before <= Instant::now() {
                due.push((survey.dirty_ratio(), replica));
            }
        }
        due.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        due.into_iter().map(|(_, replica)| replica).collect()
    }

    /// Looks at a replica and publishes how it stands.
    fn survey(&self, replica: &mut Tracked) -> Survey {
        let HostedPartition { shared, reader, .. } = &*replica.partition;
        let survey = Survey::of(shared, reader, &mut replica.ages, self.peers.clock().now());
        let activity = survey.activity();
        replica.setback.take_if(|_| activity != Activity::Queued);
        replica.publish(&survey, replica.setback.clone().unwrap_or(activity));
        survey
    }

    async fn clean(&self, replica: &mut Tracked, stop: &CancellationToken) {
        let survey = self.survey(replica);
        let partition = &replica.partition;
        let outcome = match stop
            .run_until_cancelled(self.permit(partition, &survey))
            .await
        {
            None => return,
            Some(Err(activity)) => Err(Error::NotDue(activity)),
            Some(Ok(())) => {
                replica.publish(&survey, Activity::Cleaning);
                self.run_pass(partition, survey, stop).await
            }
        };
        replica.setback = match outcome {
            Ok(()) | Err(Error::Overtaken) => None,
            Err(Error::NotDue(activity)) => Some(activity),
            Err(error) => {
                warn!(?partition, %error, "compaction failed and will be tried again");
                self.metrics.failures.inc();
                replica.not_before = Instant::now() + LOOKS_AFTER_FAILURE * self.period();
                Some(Activity::Failed(error.to_string()))
            }
        };
        self.survey(replica);
    }

    /// Makes sure that all brokers can read a compacted log, and that the topic's configuration is
    /// current: a broker that was cut off must not delete by a policy that has been revoked.
    async fn permit(&self, partition: &HostedPartition, survey: &Survey) -> Result<(), Activity> {
        if !self.config.compaction.enabled {
            return Err(Activity::Disabled);
        }
        let blocked = |error: ApiError| Activity::Blocked(error.message.clone());
        let image = self.controller.read_barrier().await.map_err(blocked)?;
        let current = image.topic(partition.topic.id).map(|topic| &*topic.config);
        if current != Some(survey.config()) || !survey.config().cleanup.compact {
            return Err(Activity::Queued);
        }
        self.controller
            .require(Feature::Compaction)
            .await
            .map_err(blocked)
    }

    fn measure(&self, replicas: &[Tracked]) {
        let (mut dirty_bytes, mut stuck) = (0, 0);
        for status in replicas
            .iter()
            .filter_map(|one| one.partition.shared.compaction())
        {
            dirty_bytes += status.dirty_bytes;
            stuck += i64::from(status.activity.is_stuck());
        }
        self.metrics.dirty_bytes.set(dirty_bytes.cast_signed());
        self.metrics.stuck_replicas.set(stuck);
    }
}

impl Tracked {
    fn publish(&self, survey: &Survey, activity: Activity) {
        self.partition.shared.set_compaction(Some(Status {
            activity,
            clean_offset: survey.clean_offset(),
            dirty_bytes: survey.dirty_bytes(),
            awaited_brokers: self.awaited_brokers.clone(),
        }));
    }
}
