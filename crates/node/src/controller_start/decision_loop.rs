//! Carries out the decisions of [`startup::decide`] until the controller replica runs.

use std::time::Duration;

use highwater_cluster::startup::{
    self, Decision, Freshness, Obstacle, PeerView, Purpose, RETRY_PAUSE, Unusable, WaitReason,
};
use highwater_consensus::{FoundLog, ReplicaId};
use highwater_controller::FOUNDING_REPLICA;
use highwater_net::health::Readiness;
use highwater_proto::BrokerId;
use highwater_storage::RecoveredLog;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use uuid::Uuid;

use super::ControllerStart;
use super::replacing::{Replaced, WAITING};
use crate::joining::{self, Registered};
use crate::{Error, peer_queries};

/// How often an unchanged reason for waiting is logged again.
const REMINDER_INTERVAL: Duration = Duration::from_secs(10);

impl ControllerStart<'_> {
    /// Starts a controller replica and returns its id. `log` is the stored replica's log. There is
    /// no timeout, because the brokers that this one needs may be down for any time.
    pub(super) async fn start_replica(
        &mut self,
        mut log: Option<RecoveredLog>,
    ) -> Result<ReplicaId, Error> {
        let began = Instant::now();
        let mut view = PeerView::default();
        let mut waits = WaitLog::default();
        loop {
            view.elapsed = began.elapsed();
            view.listened_for = self.peers.has_listened_for();
            view.callers = self.peers.callers();
            view.routable = self.peers.routes().others().into_keys().collect();
            match startup::decide(&self.directory, &view) {
                Decision::Ask { queries, delay } => {
                    if !delay.is_zero() {
                        sleep(delay).await;
                    }
                    peer_queries::send(self.peers, &queries, &mut view).await;
                }
                Decision::Wait { reason, pause } => {
                    waits.report(reason, self.readiness);
                    sleep(pause).await;
                    view.clear();
                }
                Decision::Begin => {
                    self.open_peer_traffic();
                    self.begin().await?;
                }
                Decision::Recover => {
                    self.open_peer_traffic();
                    let replica = self.recover(log).await?;
                    self.begin().await?;
                    return Ok(replica);
                }
                Decision::Bootstrap => return self.bootstrap(log).await,
                Decision::Join { seed, cluster_id } => {
                    if let Some(replica) = self.join(seed, cluster_id, &mut log).await? {
                        return Ok(replica);
                    }
                    waits = WaitLog::default();
                    sleep(RETRY_PAUSE).await;
                    view.clear();
                }
                Decision::Resume(freshness) => return self.resume(log, freshness).await,
                Decision::Abandon(unusable) => {
                    if let Unusable::Stale {
                        known_start: Some(known),
                    } = unusable
                    {
                        self.mark_stale(known).await?;
                    }
                    self.abandon(self.directory.controller_replica, unusable);
                    view.clear();
                }
                Decision::Replace { peer } => match self.request_replacement(peer).await? {
                    Some(replica) => {
                        self.replaced.extend(log.map(Replaced::found));
                        return Ok(replica);
                    }
                    None => view.record(Purpose::Replacement, peer, Err("declined".to_owned())),
                },
                Decision::Refuse(refusal) => return Err(Error::refused(self.config, refusal)),
            }
        }
    }

    /// Lets a member of a cluster call its peers and accept their calls.
    fn open_peer_traffic(&self) {
        let Some(cluster_id) = self.directory.cluster_id else {
            return;
        };
        // The addresses in the log of a fork are those of the original.
        if !self.directory.is_forking() {
            for broker in &self.directory.brokers {
                if let Some(address) = &broker.address {
                    self.peers.routes().set_address(broker.id, address.clone());
                }
            }
        }
        self.peers.enter_cluster(cluster_id);
    }

    async fn begin(&mut self) -> Result<(), Error> {
        (self.on_begin)();
        self.count_start().await
    }

    async fn bootstrap(&mut self, log: Option<RecoveredLog>) -> Result<ReplicaId, Error> {
        self.start(FOUNDING_REPLICA, log.map(FoundLog::new)).await?;
        self.await_leadership().await?;
        let cluster_id = Uuid::new_v4();
        self.adopt(cluster_id).await?;
        info!(%cluster_id, "cluster bootstrapped");
        self.commit_cluster_id(cluster_id).await?;
        Ok(FOUNDING_REPLICA)
    }

    /// Joins the cluster of `seed`; `None` if the cluster cannot accept this broker now.
    async fn join(
        &mut self,
        seed: BrokerId,
        cluster_id: Uuid,
        log: &mut Option<RecoveredLog>,
    ) -> Result<Option<ReplicaId>, Error> {
        let joined = match joining::join(self.peers, seed, &self.me).await {
            Ok(joined) => joined,
            Err(error) if error.is_retriable() => {
                self.readiness.waits(format!(
                    "it waits for cluster {cluster_id} to take it in: {error}"
                ));
                warn!(%seed, %cluster_id, %error, "waiting for the cluster to accept this broker");
                return Ok(None);
            }
            Err(error) => return Err(Error::Join(error)),
        };
        let stored = self.directory.controller_replica;
        let replica = match joined.registered {
            Registered::With(replica) if stored.is_none_or(|id| id == replica) => replica,
            _ => {
                return Err(self.unusable(&format!(
                    "it belongs to another broker of cluster {cluster_id}, or to one that was \
                     removed, or is an old copy: start with an empty data directory",
                )));
            }
        };
        self.start(replica, log.take().map(FoundLog::new)).await?;
        self.make_durable().await?;
        self.adopt(joined.cluster_id).await?;
        info!(cluster_id = %joined.cluster_id, "cluster joined");
        Ok(Some(replica))
    }

    /// Starts the replica that is stored in the data directory.
    async fn resume(
        &mut self,
        log: Option<RecoveredLog>,
        freshness: Freshness,
    ) -> Result<ReplicaId, Error> {
        match freshness {
            Freshness::Confirmed => {}
            Freshness::WronglyMarked => {
                warn!("the data directory was mistaken for an old copy; its replicas stay in use");
                self.me.is_set_back = false;
                self.me.lost_controller_replica = None;
                self.write_starts().await?;
            }
            Freshness::Unconfirmed { responses, needed } => warn!(
                answers = responses,
                needed,
                "too few of the other brokers respond to tell whether the data directory is an old \
                 copy of itself"
            ),
        }
        let log = log.expect("`decide` resumes only a stored replica");
        let replica = ReplicaId(log.log.id().0);
        self.start(replica, Some(FoundLog::new(log))).await?;
        if self.is_sole_voter(replica).await? {
            self.await_leadership().await?;
            // The image of a fork has the original's id at first.
            let is_forking = self.directory.new_cluster_id.is_some()
                && self.cluster.image().cluster_id().is_some();
            if let Some(cluster_id) = self.directory.cluster_id
                && replica == FOUNDING_REPLICA
                && !is_forking
            {
                self.commit_cluster_id(cluster_id).await?;
            }
        }
        Ok(replica)
    }
}

/// Reports what a start waits for, without repeating itself at every poll.
#[derive(Default)]
struct WaitLog {
    obstacles: Vec<Obstacle>,
    reported_at: Option<Instant>,
}

impl WaitLog {
    fn report(&mut self, reason: WaitReason, readiness: &Readiness) {
        let obstacles = match reason {
            WaitReason::Cluster(obstacles) => obstacles,
            WaitReason::Callers => return,
            WaitReason::Replacement => {
                warn!("{WAITING}");
                return;
            }
        };
        let is_due = self
            .reported_at
            .is_none_or(|at| at.elapsed() >= REMINDER_INTERVAL);
        if !is_due && obstacles == self.obstacles {
            return;
        }
        let messages: Vec<_> = obstacles.iter().map(ToString::to_string).collect();
        readiness.waits(format!("it waits for a cluster: {}", messages.join("; ")));
        for obstacle in &obstacles {
            if obstacle.is_expected() {
                info!("waiting for a cluster: {obstacle}");
            } else {
                warn!("waiting for a cluster: {obstacle}");
            }
        }
        self.obstacles = obstacles;
        self.reported_at = Some(Instant::now());
    }
}
