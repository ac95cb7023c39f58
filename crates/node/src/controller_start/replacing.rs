//! Replaces an unusable replica of the controller group.
//!
//! A starting broker first gets its start number, and checks whether the replica is usable: it is
//! not if its log is damaged or its data directory is an old copy. In that case the broker asks the
//! cluster for a new replica. A log that the other voters need is kept until they form a majority
//! without it: they must answer first; a replica that is not at fault takes part until they can do
//! without its vote; and its files stay until it has no vote.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::describe;
use highwater_consensus::{FoundLog, Members, ReplicaId, ShardOperation};
use highwater_controller::{CONTROLLER_GROUP, ControllerLogs, Start};
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::{BrokerId, FindingReason};
use highwater_storage::{Part, RecoveredLog, Starts};
use tracing::{info, warn};
use uuid::Uuid;

use super::{ControllerStart, JOIN_PAUSE};
use crate::joining::Registered;
use crate::stale_directory::{Testimony, Verdict};
use crate::{Error, blocking, joining};

/// Why a replica in an old copy of the data directory is of no use.
const STALE_DIRECTORY: &str = "the data directory was set back to an old copy";
/// Logged while no broker provides another replica.
const WAITING: &str = "waiting for another replica of the controller, which needs a majority of \
    the other controllers; if that is permanently lost, see `highwater-broker recover --help`";
/// How long a broker may take to say which cluster it belongs to.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// A controller replica that is being replaced, and its log if the replica never started.
pub(super) struct Replaced {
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
        Ok(())
    }

    /// Resumes in this broker's cluster with the stored replica, or with a replacement if that one
    /// is unusable.
    pub(super) async fn go_on(
        &mut self,
        cluster_id: Uuid,
        logs: ControllerLogs,
        replaced: &mut Vec<Replaced>,
        findings: &mut Vec<HealthFinding>,
    ) -> Result<ReplicaId, Error> {
        let testimony = logs.newest.as_ref().map(|newest| {
            let members = Members::as_of(&newest.applied);
            let wanted = self.config.cluster.controller_voters;
            Testimony::new(self.peers, &logs.registrations, &members, wanted)
        });
        let unusable = self.unusable_because(&logs, testimony.as_ref()).await?;
        let newest = logs.newest.map(Replaced::found);
        let reason = match (&newest, unusable) {
            (Some(own), None) => return self.resume(cluster_id, own).await,
            (None, None) => "it is not there".to_owned(),
            (_, Some(reason)) => reason,
        };
        let lost = newest.as_ref().map_or(ReplicaId(0), |lost| lost.replica);
        self.lose(lost, &reason);
        loop {
            if let Some(replica) = self.ask_for_another(&reason).await? {
                if !self.follows() {
                    findings.push(self.told(&reason));
                }
                replaced.extend(newest);
                return Ok(replica);
            }
            // Too few other voters are up to do without this replica. They may need it if it was
            // mistaken for an old copy.
            if let (Some(own), Some(testimony)) = (&newest, &testimony)
                && reason == STALE_DIRECTORY
                && !self.is_copy(testimony).await?
            {
                self.me.lost_controller_replica = None;
                return self.resume(cluster_id, own).await;
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }

    /// Why the stored replica must not start; `None` if it may. `testimony` comes from its log.
    ///
    /// # Errors
    /// [`Error::ControllerDamaged`] if no other broker could replace it.
    async fn unusable_because(
        &mut self,
        logs: &ControllerLogs,
        testimony: Option<&Testimony>,
    ) -> Result<Option<String>, Error> {
        if self.follows() {
            return Ok(Some("the cluster has a new id".to_owned()));
        }
        if let Some(damage) = &logs.damage {
            if self.is_alone(logs) {
                return Err(Error::ControllerDamaged {
                    data_dir: self.data_dir(),
                    reason: damage.clone(),
                });
            }
            return Ok(Some(format!("it is damaged: {damage}")));
        }
        let is_copy = match testimony {
            Some(testimony) => self.is_copy(testimony).await?,
            None => self.me.is_set_back,
        };
        Ok(is_copy.then(|| STALE_DIRECTORY.to_owned()))
    }

    /// Whether the data directory is an old copy of itself, as far as the others can tell now.
    ///
    /// If the directory is already marked as a copy, its start number proves nothing. It then
    /// counts as a copy only if the others know of a start that its own controller log lacks. This
    /// clears a wrong mark from older versions, which compared the number of a replacement
    /// directory with that of the lost one.
    async fn is_copy(&mut self, testimony: &Testimony) -> Result<bool, Error> {
        let newest = if self.me.is_set_back {
            testimony.last_start
        } else {
            self.me.start.number.saturating_sub(1)
        };
        let verdict = testimony.check(self.peers, newest).await;
        if let Verdict::Copy { known } = verdict
            && !self.me.is_set_back
        {
            self.note_stale_directory(known).await?;
        }
        if verdict == Verdict::Whole && self.me.is_set_back && testimony.last_start > 0 {
            warn!("the data directory was mistaken for an old copy; its replicas stay in use");
            self.me.is_set_back = false;
            self.write_starts().await?;
        }
        Ok(self.me.is_set_back)
    }

    /// Whether this start takes the broker into a cluster that another one has recovered.
    fn follows(&self) -> bool {
        self.new_cluster_id
            .is_some_and(|new| new.part == Part::Follows)
    }

    /// Whether no other broker can have a replica of the controller group.
    fn is_alone(&self, logs: &ControllerLogs) -> bool {
        let seeds = self.config.cluster.seeds();
        let mut seeds = seeds.iter();
        let mut brokers = logs.registrations.brokers();
        seeds.all(|seed| seed.broker == self.me.id) && brokers.all(|broker| broker.id == self.me.id)
    }

    /// Marks the data directory as stale: the cluster knows of its start `known`. This is recorded
    /// before it is reported, so that no later start treats the directory as intact.
    async fn note_stale_directory(&mut self, known: u64) -> Result<(), Error> {
        warn!(
            start_number = self.me.start.number,
            known, "the data directory is an old copy of itself"
        );
        self.me.start.number = known.saturating_add(1);
        self.me.is_set_back = true;
        self.write_starts().await
    }

    async fn write_starts(&self) -> Result<(), Error> {
        let store = Arc::clone(self.store);
        let starts = Starts {
            number: self.me.start.number,
            is_set_back: self.me.is_set_back,
        };
        blocking("counting the start", move || store.note_starts(starts)).await
    }

    /// The health finding for a replica that had to be replaced.
    pub(super) fn told(&self, reason: &str) -> HealthFinding {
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

    /// Asks the cluster for a new controller replica, and starts it. Waits without a timeout,
    /// because a majority of the controllers must be up.
    async fn replace(&mut self, lost: ReplicaId, reason: &str) -> Result<ReplicaId, Error> {
        self.lose(lost, reason);
        loop {
            if let Some(replica) = self.ask_for_another(reason).await? {
                return Ok(replica);
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }

    /// Starts asking the cluster to replace this replica; 0: its id is unknown.
    fn lose(&mut self, lost: ReplicaId, reason: &str) {
        warn!(
            reason,
            "the controller's log cannot be used; asking the other brokers for another replica in \
             its place"
        );
        self.readiness.waits(format!(
            "it waits for another replica of the controller, because {reason}. That needs a \
             majority of the other controllers"
        ));
        self.me.lost_controller_replica = Some(lost);
    }

    /// Asks each peer once for a replacement replica and starts it; `None` if no peer can provide
    /// one now.
    async fn ask_for_another(&mut self, reason: &str) -> Result<Option<ReplicaId>, Error> {
        for seed in self.seeds() {
            // A request to join names no cluster, so another cluster would carry it out.
            let described = describe(self.peers, seed, ANSWER_TIMEOUT).await;
            let mut strangers = self.peers.answering_for_others().into_iter();
            if let Some((_, other)) = strangers.find(|(broker, _)| *broker == seed) {
                return Err(self.unusable(&format!(
                    "{reason}, and seed {seed} belongs to another cluster, {other}"
                )));
            }
            if !matches!(described, Ok(Some(_))) {
                warn!(%seed, "{WAITING}");
                continue;
            }
            match joining::join(self.peers, seed, &self.me).await {
                Ok(joined) => match joined.registered {
                    Registered::With(replica) => {
                        self.start(replica, None).await?;
                        self.make_durable().await?;
                        return Ok(Some(replica));
                    }
                    Registered::SupersededBy(known) => self.note_stale_directory(known).await?,
                },
                Err(error) if error.is_retriable() => warn!(%seed, %error, "{WAITING}"),
                Err(error) => return Err(Error::Join(error)),
            }
        }
        Ok(None)
    }

    /// The brokers that may know the cluster.
    fn seeds(&self) -> Vec<BrokerId> {
        let others = self.peers.routes().others();
        others.into_keys().collect()
    }

    /// Registers this start. If the replica turns out to be unusable, it is replaced first. Returns
    /// the replica that the broker is registered with.
    pub(super) async fn register(
        &mut self,
        mut own: ReplicaId,
        replaced: &mut Vec<Replaced>,
        findings: &mut Vec<HealthFinding>,
    ) -> Result<ReplicaId, Error> {
        loop {
            let registering = joining::register(self.controller, &self.me, own, self.readiness);
            let (lost, reason) = tokio::select! {
                registered = registering => match registered? {
                    Registered::With(replica) if replica == own => break,
                    // An earlier start abandoned this replica, and its replacement is missing. The
                    // replacement's promises are lost, so it is abandoned too.
                    Registered::With(replica) => {
                        self.await_majority_without(own).await?;
                        (replica, "another replica took its place".to_owned())
                    }
                    // Only its own log can know of that start, so the counter was damaged.
                    Registered::SupersededBy(known) if self.seeds().is_empty() => {
                        self.me.start.number = known.saturating_add(1);
                        self.write_starts().await?;
                        continue;
                    }
                    Registered::SupersededBy(known) => {
                        self.note_stale_directory(known).await?;
                        (own, STALE_DIRECTORY.to_owned())
                    }
                },
                () = self.quarantined() => {
                    (own, "it failed; the log of this process says more".to_owned())
                }
            };
            self.detach(own).await?;
            findings.push(self.told(&reason));
            let old = Replaced {
                replica: own,
                found: None,
            };
            own = self.replace(lost, &reason).await?;
            replaced.push(old);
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
            tokio::time::sleep(JOIN_PAUSE).await;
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
