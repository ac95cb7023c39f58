//! Replaces an unusable replica of the controller group.
//!
//! The broker asks the cluster for a new replica. A log that the other voters need is kept until
//! they form a majority without it: they must answer first; a replica that is not at fault takes
//! part until they can do without its vote; and its files stay until it has no vote.

use std::sync::Arc;

use highwater_cluster::startup::{RETRY_PAUSE, Unusable};
use highwater_consensus::{FoundLog, ReplicaId, ShardOperation};
use highwater_controller::{CONTROLLER_GROUP, Start};
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::{BrokerId, FindingReason};
use highwater_storage::{RecoveredLog, Starts};
use tracing::{info, warn};

use super::ControllerStart;
use crate::joining::Registered;
use crate::{Error, blocking, joining};

/// Logged while no broker provides another replica.
pub(super) const WAITING: &str = "waiting for another replica of the controller, which needs a \
    majority of the other controllers; if that is permanently lost, see `highwater-broker recover \
    --help`";

/// A controller replica that is being replaced, and its log if the replica never started.
pub(crate) struct Replaced {
    pub(super) replica: ReplicaId,
    pub(super) found: Option<FoundLog>,
}

impl Replaced {
    pub(super) fn found(log: RecoveredLog) -> Self {
        Self {
            replica: ReplicaId(log.log.id().0),
            found: Some(FoundLog::new(log)),
        }
    }
}

impl ControllerStart<'_> {
    /// Assigns this start its number.
    pub(super) async fn count_start(&mut self) -> Result<(), Error> {
        let store = Arc::clone(self.store);
        let starts = blocking("counting the start", move || store.begin_start()).await?;
        self.me.start = Start {
            number: starts.number,
            run_id: self.peers.me().run_id,
            feature_level: self.peers.me().feature_level,
        };
        self.me.is_set_back = starts.is_set_back;
        self.directory.starts = Some(starts);
        Ok(())
    }

    /// Marks the data directory as stale: the cluster knows of its start `known`. This is recorded
    /// before it is reported, so that no later start treats the directory as intact.
    pub(super) async fn mark_stale(&mut self, known: u64) -> Result<(), Error> {
        warn!(
            start_number = self.me.start.number,
            known, "the data directory is an old copy of itself"
        );
        self.me.start.number = known.saturating_add(1);
        self.me.is_set_back = true;
        self.write_starts().await
    }

    pub(super) async fn write_starts(&mut self) -> Result<(), Error> {
        let store = Arc::clone(self.store);
        let starts = Starts {
            number: self.me.start.number,
            is_set_back: self.me.is_set_back,
        };
        self.directory.starts = Some(starts);
        blocking("counting the start", move || store.note_starts(starts)).await
    }

    /// The health finding for a replica that had to be replaced.
    fn replacement_finding(&self, reason: &Unusable) -> HealthFinding {
        if self.me.is_set_back {
            let message = format!(
                "the data directory {} was set back to an old copy. Its replicas are rebuilt from \
                 the others; no action is needed. Partitions that no other broker holds continue \
                 with what the copy holds: what was acknowledged since it was made is lost. This \
                 stays until the next start",
                self.data_dir()
            );
            return finding(
                HealthState::Warning,
                FindingReason::DirectorySetBack,
                message,
            );
        }
        let message = format!(
            "the controller's log in {} could not be used: {reason}. Another replica took its \
             place and was filled by the other brokers. Check the disk. This stays until the next \
             start",
            self.data_dir()
        );
        finding(
            HealthState::Warning,
            FindingReason::ControllerReplicaReplaced,
            message,
        )
    }

    /// Gives up the replica `lost`, which is `None` if its id is unknown.
    pub(super) fn abandon(&mut self, lost: Option<ReplicaId>, reason: Unusable) {
        warn!(
            reason = reason.to_string(),
            "the controller's log cannot be used; asking the other brokers for another replica in \
             its place"
        );
        self.readiness.waits(format!(
            "it waits for another replica of the controller, because {reason}. That needs a \
             majority of the other controllers"
        ));
        self.me.lost_controller_replica = Some(lost.unwrap_or(ReplicaId(0)));
        self.directory.abandoned = Some(reason);
    }

    /// Asks `peer` for a new replica and starts it; `None` if the peer cannot provide one now.
    pub(super) async fn request_replacement(
        &mut self,
        peer: BrokerId,
    ) -> Result<Option<ReplicaId>, Error> {
        let registered = match joining::join(self.peers, peer, &self.me).await {
            Ok(joined) => joined.registered,
            Err(error) if error.is_retriable() => {
                warn!(%peer, %error, "{WAITING}");
                return Ok(None);
            }
            Err(error) => return Err(Error::Join(error)),
        };
        let replica = match registered {
            Registered::With(replica) => replica,
            Registered::SupersededBy(known) => {
                self.mark_stale(known).await?;
                return Ok(None);
            }
        };
        self.start(replica, None).await?;
        self.make_durable().await?;
        if let Some(reason) = self.directory.abandoned.take()
            && reason != Unusable::NewClusterId
        {
            self.findings.push(self.replacement_finding(&reason));
        }
        Ok(Some(replica))
    }

    /// Registers this start. If the replica turns out to be unusable, it is replaced first. Returns
    /// the replica that the broker is registered with.
    pub(super) async fn register(&mut self, mut own: ReplicaId) -> Result<ReplicaId, Error> {
        loop {
            let registering = joining::register(self.controller, &self.me, own, self.readiness);
            let (lost, reason) = tokio::select! {
                registered = registering => match registered? {
                    Registered::With(replica) if replica == own => break,
                    // An earlier start abandoned this replica, and its replacement is missing. The
                    // replacement's promises are lost, so it is abandoned too.
                    Registered::With(replica) => {
                        self.await_majority_without(own).await?;
                        (replica, Unusable::Superseded)
                    }
                    // Only its own log can know of that start, so the counter was damaged.
                    Registered::SupersededBy(known) if self.peers.routes().others().is_empty() => {
                        self.me.start.number = known.saturating_add(1);
                        self.write_starts().await?;
                        continue;
                    }
                    Registered::SupersededBy(known) => {
                        self.mark_stale(known).await?;
                        (own, Unusable::Stale { known_start: None })
                    }
                },
                () = self.quarantined() => (own, Unusable::Failed),
            };
            self.detach(own).await?;
            self.replaced.push(Replaced {
                replica: own,
                found: None,
            });
            // A replica that has run in this process cannot be resumed.
            self.directory.controller_replica = None;
            self.abandon(Some(lost), reason);
            own = self.start_replica(None).await?;
        }
        let image = self.cluster.image();
        let registered = image
            .broker(self.me.id)
            .map_or(0, |broker| broker.start.number);
        if self.me.is_set_back || registered > self.me.start.number {
            self.me.start.number = registered.max(self.me.start.number);
            self.me.is_set_back = false;
            self.write_starts().await?;
        }
        Ok(own)
    }

    /// Waits until the other voters are a majority of the group without `own`, which takes part
    /// meanwhile.
    async fn await_majority_without(&self, own: ReplicaId) -> Result<(), Error> {
        let routes = self.peers.routes();
        let up = self.peers.liveness();
        let mut is_told = false;
        loop {
            let status = self.shards.status(CONTROLLER_GROUP).await?;
            let members = status.map(|status| status.members).unwrap_or_default();
            let is_there = |id: &ReplicaId| {
                let broker = routes.broker_of(*id);
                *id != own && broker.is_some_and(|broker| up.borrow().contains(&broker))
            };
            let has_majority = members.have_majority(is_there);
            // A replica that the group has removed keeps an outdated list of members.
            if has_majority || self.controller.has_majority_elsewhere().await {
                return Ok(());
            }
            if !is_told {
                warn!(
                    replica = own.0,
                    "this controller replica will be replaced once the other controllers are a \
                     majority without it"
                );
                is_told = true;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Stops the replica, so that another one of the group can start.
    async fn detach(&self, replica: ReplicaId) -> Result<(), Error> {
        let group = CONTROLLER_GROUP;
        let detached = self.shards.ask(group, |answer| ShardOperation::Detach {
            group,
            replica,
            answer,
        });
        Ok(detached.await?)
    }

    /// Deletes the logs of replaced replicas; the new replica's image has their contents. The log
    /// of a replica that still has a vote stays until a later start: if the other voters are lost
    /// first, it may be the only copy.
    pub(super) async fn delete(&self, replaced: Vec<Replaced>) -> Result<(), Error> {
        if replaced.is_empty() {
            return Ok(());
        }
        self.make_durable().await?;
        let status = self.shards.status(CONTROLLER_GROUP).await?;
        let members = status.map(|status| status.members).unwrap_or_default();
        for Replaced { replica, found } in replaced {
            if members.votes(replica) {
                warn!(
                    replica = replica.0,
                    "the log of a replaced controller replica is kept: the controllers still \
                     count its vote"
                );
                continue;
            }
            self.shards
                .perform(CONTROLLER_GROUP, |answer| ShardOperation::Delete {
                    group: CONTROLLER_GROUP,
                    replica,
                    found,
                    answer,
                })
                .await?;
            info!(
                replica = replica.0,
                "the log of a replaced controller replica is deleted"
            );
        }
        Ok(())
    }
}
