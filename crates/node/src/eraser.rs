//! The task that does this broker's part of each round of an erasure, and reports to the
//! controller.
//!
//! For each of its replicas, it waits for the leader's [check](rounds), and then reads the log. In
//! a `Rewrite` round it [rewrites](replica) the segments with a match. In a `Confirm` round it
//! reports the first match, or else purges the disk. It stores nothing: after a restart, it begins
//! the round again.

mod replica;
pub(super) mod rounds;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_backup::erasure::selection;
use highwater_cluster::ControllerClient;
use highwater_cluster::peer::{Peers, Throttle};
use highwater_consensus::{Shards, now_ms};
use highwater_controller::erasure::{Erasure, ErasureCommand, Report};
use highwater_controller::{ClusterImage, ClusterView};
use highwater_machines::{GroupMachine, Hosted, HostedPartition};
use highwater_partition::erasure::Pass;
use highwater_proto::description::ErasureStep;
use highwater_proto::task::spawn_blocking;
use highwater_proto::{BrokerId, TopicIdPartition};
use highwater_storage::{LogId, Offset, Purge, Store};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use self::replica::Outcome;
use super::purger;

/// The time between attempts at what had to wait.
const PERIOD: Duration = Duration::from_millis(500);
/// How long one checkpoint of a purge may take.
const CHECKPOINT_PATIENCE: Duration = Duration::from_secs(60);

/// See the module's documentation.
pub(super) struct Eraser {
    pub(super) cluster: Arc<ClusterView>,
    pub(super) hosted: Arc<Hosted>,
    pub(super) shards: Shards<GroupMachine>,
    pub(super) store: Arc<Store>,
    pub(super) controller: ControllerClient,
    pub(super) peers: Peers,
    /// That of compaction, which competes with producers in the same way.
    pub(super) throttle: Arc<Throttle>,
    /// `storage.purge_copy_bytes`.
    pub(super) max_copy_bytes: u64,
}

/// What this broker has done in one round.
#[derive(Default)]
struct Work {
    /// The logs that have no selected record.
    clean: HashSet<LogId>,
    /// How far the other logs were read.
    positions: HashMap<LogId, Offset>,
    purge: Option<Purge>,
    /// Whether a record was found, once the round is over here.
    has_match: Option<bool>,
}

/// What a round waits for, as a sentence for the operator.
type Obstacle = String;

impl Eraser {
    /// Runs until `stop`, and leaves no thread behind that writes to the data directory.
    pub(super) async fn run(self, stop: CancellationToken) {
        tokio::join!(stop.run_until_cancelled(self.lead()), self.work(&stop));
    }

    async fn work(&self, stop: &CancellationToken) {
        let mut rounds: HashMap<u64, Work> = HashMap::new();
        while let Some(image) = stop.run_until_cancelled(self.next_attempt()).await {
            let mut earlier = std::mem::take(&mut rounds);
            for erasure in on_brokers(&image) {
                let mut work = earlier.remove(&erasure.round_id()).unwrap_or_default();
                let outcome = self.advance(&image, erasure, &mut work, stop).await;
                let notes = self.hosted.erasure_notes();
                notes.update(erasure, |note| note.on_disk = outcome.err());
                rounds.insert(erasure.round_id(), work);
            }
            for purge in earlier.into_values().filter_map(|work| work.purge) {
                self.store.abandon_purge(purge);
            }
        }
    }

    /// Waits until there may be something to do. A cluster without erasures sets no timer.
    async fn next_attempt(&self) -> Arc<ClusterImage> {
        let has_work = |image: &Arc<ClusterImage>| on_brokers(image).next().is_some();
        drop(self.cluster.watch().wait_for(has_work).await);
        tokio::time::sleep(PERIOD).await;
        self.cluster.image()
    }

    fn me(&self) -> BrokerId {
        self.peers.me().broker
    }

    async fn advance(
        &self,
        image: &ClusterImage,
        erasure: &Erasure,
        work: &mut Work,
        stop: &CancellationToken,
    ) -> Result<(), Obstacle> {
        if erasure.progress.reported.contains(&self.me()) {
            // If the last awaited broker was removed, it takes another report to end the round.
            if !image.awaited_by(erasure).is_empty() {
                return Ok(());
            }
        } else if work.has_match.is_none() {
            let has_match = self.search_replicas(image, erasure, work, stop).await?;
            if !has_match && erasure.progress.step == ErasureStep::Confirm {
                self.check_no_copies(image, erasure).await?;
                self.purge(erasure, work, stop).await?;
            }
            let step = erasure.progress.step;
            info!(
                id = erasure.id,
                ?step,
                has_match,
                "a step of an erasure has ended here"
            );
            work.has_match = Some(has_match);
        }
        let report = ErasureCommand::Report(Report {
            id: erasure.id,
            round: erasure.progress.round,
            broker: self.me(),
            has_match: work.has_match == Some(true),
            at_ms: now_ms(),
        });
        match stop
            .run_until_cancelled(self.controller.ask(report.into()))
            .await
        {
            Some(Err(error)) => Err(format!("the controller cannot be told: {}", error.message)),
            _ => Ok(()),
        }
    }

    /// Returns whether a selected record is left. One replica that must wait does not hold up the
    /// others.
    async fn search_replicas(
        &self,
        image: &ClusterImage,
        erasure: &Erasure,
        work: &mut Work,
        stop: &CancellationToken,
    ) -> Result<bool, Obstacle> {
        let mut obstacle = None;
        for (id, replica) in self.replicas(image, erasure) {
            if stop.is_cancelled() {
                return Err("the broker is stopping".to_owned());
            }
            if work.clean.contains(&replica) {
                continue;
            }
            match self.search(erasure, id, replica, work, stop).await {
                Ok(Outcome::Match) => return Ok(true),
                Ok(Outcome::Clean) => {
                    work.clean.insert(replica);
                }
                Err(why) => {
                    let topic = erasure.topic(id.topic).map_or("", |topic| &topic.name);
                    let why = format!("partition {} of topic {topic}: {why}", id.index);
                    debug!(id = erasure.id, why, "an erasure waits");
                    obstacle.get_or_insert(why);
                }
            }
        }
        obstacle.map_or(Ok(false), Err)
    }

    /// The replicas that the controller has placed here, of the partitions with records to erase.
    fn replicas(&self, image: &ClusterImage, erasure: &Erasure) -> Vec<(TopicIdPartition, LogId)> {
        let mut replicas = Vec::new();
        for topic in erasure.topics.iter().filter_map(|it| image.topic(it.id)) {
            for (index, partition) in topic.numbered() {
                let topic = topic.id;
                let id = TopicIdPartition { topic, index };
                if erasure.end_offset(id).is_some() {
                    let own = partition.everybody().filter(|it| it.broker == self.me());
                    replicas.extend(own.map(|replica| (id, LogId(replica.id.0))));
                }
            }
        }
        replicas
    }

    async fn search(
        &self,
        erasure: &Erasure,
        id: TopicIdPartition,
        log: LogId,
        work: &mut Work,
        stop: &CancellationToken,
    ) -> Result<Outcome, Obstacle> {
        let hosted = self.hosted.load();
        let here = hosted.get(id.topic, id.index);
        let Some(here) = here.filter(|here| here.reader.id() == log) else {
            return Err("its replica is not running: see highwater cluster health".to_owned());
        };
        if hosted.replaced(id.topic, id.index).is_some() {
            return Err("its replica is being rebuilt".to_owned());
        }
        self.check_turn(erasure, here)?;
        let Some(selection) = selection(erasure, id) else {
            return Ok(Outcome::Clean);
        };
        let high_watermark = here.shared.high_watermark();
        let position = work.positions.entry(log).or_default();
        let pass = Pass::new(here.reader.clone(), selection, *position, high_watermark);
        self.run_pass(erasure, here, pass, position, stop).await
    }

    /// A replica is read once it has applied its leader's check of this round.
    fn check_turn(&self, erasure: &Erasure, here: &HostedPartition) -> Result<(), Obstacle> {
        if here.shared.remote().is_checked(erasure.round_id()) {
            return Ok(());
        }
        rounds::check_readers_had_time(erasure, here, &self.peers)?;
        Err("its leader has not finished yet, or it has no leader".to_owned())
    }

    /// Fails while the data directory has files that no running replica owns.
    async fn check_no_copies(
        &self,
        image: &ClusterImage,
        erasure: &Erasure,
    ) -> Result<(), Obstacle> {
        let concerns = |topic| erasure.topics.is_empty() || erasure.topic(topic).is_some();
        let mut removed = image.removed_replicas().map(|(_, replica)| replica);
        let mut deleted = image.deleted_topics();
        if removed.any(|it| it.broker == self.me() && concerns(it.topic_id))
            || deleted.any(|it| it.waiting.contains(&self.me()) && concerns(it.topic.id))
        {
            return Err("a replica that was moved or deleted is still being removed".to_owned());
        }
        let store = Arc::clone(&self.store);
        let listed = spawn_blocking(move || store.quarantined_files()).await;
        let files = listed.map_err(to_obstacle)?.map_err(to_obstacle)?;
        match files.first() {
            Some(file) => Err(format!(
                "the data directory has files that were moved aside and may hold the records, such \
                 as {file}: delete them, or move them elsewhere"
            )),
            None => Ok(()),
        }
    }

    /// The purge's checkpoints also make the rewritten segments durable.
    async fn purge(
        &self,
        erasure: &Erasure,
        work: &mut Work,
        stop: &CancellationToken,
    ) -> Result<(), Obstacle> {
        // The keys of an erasure are taken out of trimmed batches too, so it needs no large copies.
        let max_copy_bytes = if erasure.topics.is_empty() {
            u64::MAX
        } else {
            self.max_copy_bytes
        };
        let begin = || self.store.begin_purge(max_copy_bytes);
        let purge = work.purge.take().unwrap_or_else(begin);
        let completing =
            purger::complete(&self.store, &self.shards, purge, CHECKPOINT_PATIENCE, stop);
        let (purge, outcome) = completing.await.map_err(to_obstacle)?;
        if let Err(delay) = outcome {
            work.purge = Some(purge);
            return Err(format!("the disk cannot be purged yet: {delay}"));
        }
        Ok(())
    }
}

fn on_brokers(image: &ClusterImage) -> impl Iterator<Item = &Erasure> {
    image.erasures().pending().filter(|it| it.is_on_brokers())
}

fn to_obstacle(error: impl ToString) -> Obstacle {
    error.to_string()
}
