//! Startup steps and background tasks.
//!
//! Startup opens the data directory, starts the shards, elects the controller, founds the cluster
//! if none exists, registers this broker, and starts its replicas. After that, the `reconciler`
//! follows the cluster image and `upkeep` runs the periodic tasks.

#![expect(missing_docs, reason = "only the broker's own crates use it")]

mod auth_comparison;
mod balancing;
mod cleaner;
mod controller_membership;
mod controller_service;
mod controller_start;
mod copies;
mod creation;
mod data_directory;
mod due_moves;
mod engine;
mod eraser;
mod error;
mod group_upkeep;
mod joining;
mod journal_mark;
mod leadership;
mod live_config;
mod peer_queries;
mod purger;
mod queue_controls;
mod queue_retention;
mod reassignment;
mod reconciler;
mod remote;
mod removal;
mod replica_repair;
mod room;
mod scrubber;
mod start;
mod strangers;
mod tasks;
mod timekeeping;
mod transaction_cleanup;
mod transaction_upkeep;
mod trim_ahead;
mod upkeep;

use std::sync::Arc;
use std::time::Duration;

pub use creation::LostLog;
use engine::Engine;
pub use error::{Error, open_hint};
use futures::future::BoxFuture;
use highwater_cluster::peer::Peers;
use highwater_cluster::{
    ControllerClient, Coordination, DiskSurvey, QueueLeaders, Relay, TransactionSteps,
};
use highwater_config::{Config, LiveConfig};
use highwater_consensus::Clock;
use highwater_consensus::Shards;
use highwater_controller::{ClusterImage, ClusterView, Registration};
use highwater_machines::{GroupMachine, Hosted};
use highwater_net::Listener;
use highwater_net::health::{Health, HealthState, Readiness, finding};
use highwater_net::metrics::Metrics;
use highwater_proto::FindingReason;
use highwater_proto::boxed;
use highwater_proto::task::spawn_blocking;
use highwater_storage::Identity;
use highwater_storage::fs::Fs;
use start::Running;
use tasks::Tasks;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

/// How long a stop waits for other brokers to take over what this one leads.
const HANDOVER_LIMIT: Duration = Duration::from_secs(5);

/// A running node. [`Node::stop`] waits until everything has ended; dropping it stops the node
/// without waiting.
pub struct Node {
    pub hosted: Arc<Hosted>,
    pub coordination: Arc<Coordination>,
    pub cluster: Arc<ClusterView>,
    pub reconciled: watch::Receiver<Arc<ClusterImage>>,
    pub controller: ControllerClient,
    pub health: Arc<Health>,
    pub shards: Shards<GroupMachine>,
    pub peers: Peers,
    pub transaction_steps: TransactionSteps,
    pub queue_leaders: QueueLeaders,
    pub disks: DiskSurvey,
    pub relay: Relay,
    /// `None` without a `remote.url`.
    pub bucket: Option<Arc<highwater_remote::Bucket>>,
    /// Cancelled when the cluster has removed this broker.
    removed: CancellationToken,
    /// The address of the process that took this broker's place, once one has.
    displaced: watch::Receiver<Option<String>>,
    engine: Engine,
    tasks: Tasks,
}

impl Node {
    /// Starts the node. Peers connect through `peer_listener`; without it there are no peers.
    /// `readiness` reports what startup is waiting for. `describe` builds this broker's
    /// registration from its data directory's UUID.
    ///
    /// # Errors
    /// Why the start failed and how to fix it.
    pub fn start<'a>(
        config: &'a LiveConfig,
        fs: Arc<dyn Fs>,
        clock: Clock,
        metrics: &'a Metrics,
        peer_listener: Option<Listener>,
        readiness: &'a Readiness,
        describe: Box<dyn FnOnce(&Identity) -> Registration + Send + 'a>,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            let mut recovered = data_directory::open(&config.get(), fs).await?;
            let running = Running::start(config, &recovered, clock, metrics, peer_listener)?;
            let me = describe(&recovered.identity);
            running.join(&mut recovered, me, readiness).await?;
            Ok(running.serve(recovered).await)
        })
    }

    /// Runs background work that uses the data directory. [`Node::stop`] cancels its token, and
    /// waits for it to end.
    pub fn spawn_until<W>(&self, work: impl FnOnce(CancellationToken) -> W)
    where
        W: Future<Output = ()> + Send + 'static,
    {
        self.tasks.spawn_until(work);
    }

    /// Waits until the cluster has removed this broker.
    pub async fn removed(&self) {
        self.removed.cancelled().await;
    }

    /// Waits until another process has taken this broker's place, and returns its address.
    pub async fn displaced(&self) -> String {
        let mut displaced = self.displaced.clone();
        loop {
            if let Some(address) = displaced.borrow_and_update().clone() {
                return address;
            }
            if displaced.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Announces this broker's stop and transfers its leaderships, if there are other brokers.
    #[boxed]
    pub async fn hand_over(&self) {
        let handover = tokio::time::timeout(HANDOVER_LIMIT, self.shards.transfer_all_away());
        let ((), handed_over) = tokio::join!(self.peers.announce_stop(), handover);
        if handed_over.is_err() {
            warn!("not every leadership could be handed over");
        }
    }

    /// Transfers any remaining leaderships, stops the tasks and the shards, writes a final
    /// checkpoint and releases the data directory.
    pub async fn stop(self) {
        self.hand_over().await;
        self.tasks.stop().await;
        self.hosted.clear();
        let engine = self.engine;
        if let Err(error) = spawn_blocking(move || engine.stop()).await {
            warn!(%error, "the shards did not stop cleanly");
        }
    }
}

/// Signals when the cluster has removed this broker.
async fn note_removal(
    config: Arc<Config>,
    peers: Peers,
    cluster: Arc<ClusterView>,
    health: Arc<Health>,
    told: CancellationToken,
) {
    removal::removed(&peers, &cluster).await;
    let message = Error::removed(&config).to_string();
    error!("{message}");
    health.set_removed(finding(
        HealthState::Critical,
        FindingReason::BrokerRemoved,
        message,
    ));
    told.cancel();
}

/// Signals when another process has taken this broker's place.
async fn note_displacement(
    config: Arc<Config>,
    peers: Peers,
    health: Arc<Health>,
    told: watch::Sender<Option<String>>,
) {
    let address = copies::displaced(&peers).await;
    let message = Error::duplicate(&config, address.clone()).to_string();
    error!("{message}");
    health.set_removed(finding(
        HealthState::Critical,
        FindingReason::DuplicateBroker,
        message,
    ));
    told.send_replace(Some(address));
}

/// Runs work on the blocking thread pool.
async fn blocking<T: Send + 'static>(
    what: &'static str,
    work: impl FnOnce() -> highwater_storage::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let done = spawn_blocking(work).await;
    let done = done.map_err(|error| Error::Panicked {
        what,
        reason: error.to_string(),
    })?;
    Ok(done?)
}
