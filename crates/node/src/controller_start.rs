//! Starts this broker's controller replica: an existing one, the first of a new cluster, or a new
//! one that joins a cluster or replaces an unusable replica.
//!
//! A data directory that records a cluster id durably holds that replica's log: the log is created
//! first, and no group message is accepted or sent before the id is recorded. An interrupted
//! bootstrap therefore resumes (the seeds are queried again, and the log shows the decision). An
//! interrupted join is repeated with the same replica id, which has made no promises yet.
//!
//! A replica with a damaged log or a stale data directory never starts under its old id: it could
//! vote although it has lost entries that it acknowledged. The broker gets a new replica, which
//! catches up from the others and replaces the old one in the group. Partition data stays in place
//! meanwhile.

mod controller_recovery;
mod decision_loop;
pub(super) mod fork;
mod replacing;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_cluster::ControllerClient;
use highwater_cluster::peer::Peers;
use highwater_cluster::startup::Directory;
use highwater_config::Config;
use highwater_consensus::machine::Role;
use highwater_consensus::{FoundLog, LogSource, Members, ReplicaId, ShardOperation, Shards};
use highwater_controller::{
    CONTROLLER_GROUP, ClusterView, Command, ControllerLogs, ControllerReplica, DIRECTORY,
    FOUNDING_REPLICA, LATEST_FEATURE_LEVEL, Limits, Registration, membership,
};
use highwater_machines::GroupMachine;
use highwater_net::health::{HealthFinding, Readiness};
use highwater_storage::{LogSpec, Part, Store};
use tokio::time::Instant;
use tracing::warn;
use uuid::Uuid;

use self::replacing::Replaced;
use super::{Error, joining};

/// The controller's log is rolled at this size; its snapshot replaces what is older.
const SEGMENT_BYTES: u64 = 4 << 20;
/// How long the only voter may take to elect itself, which takes one sync.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long startup waits for the expected number of voters. The cause of a shortfall is reported
/// elsewhere.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before a start asks again to raise the feature level.
const RAISE_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Polling interval for that wait.
const VOTERS_PAUSE: Duration = Duration::from_millis(20);

/// The inputs and the state of the controller replica's start.
pub(super) struct ControllerStart<'a> {
    pub(super) config: &'a Config,
    pub(super) shards: &'a Shards<GroupMachine>,
    pub(super) cluster: &'a Arc<ClusterView>,
    pub(super) peers: &'a Peers,
    pub(super) controller: &'a ControllerClient,
    pub(super) store: &'a Arc<Store>,
    pub(super) directory: Directory,
    pub(super) me: Registration,
    /// Reports what startup is waiting for.
    pub(super) readiness: &'a Readiness,
    /// Called once, when peer traffic is open and a requested controller recovery is durable.
    pub(super) on_begin: &'a (dyn Fn() + Sync),
    /// The replicas whose logs are deleted at the end of the start.
    pub(super) replaced: Vec<Replaced>,
    pub(super) findings: Vec<HealthFinding>,
}

impl ControllerStart<'_> {
    /// Starts the replica, bootstrapping or joining a cluster first if needed, and waits until this
    /// broker is registered. `logs` are the controller logs in the data directory. Returns any
    /// health findings.
    ///
    /// # Errors
    /// Why the start failed and how to fix it.
    pub(super) async fn run(mut self, logs: ControllerLogs) -> Result<Vec<HealthFinding>, Error> {
        self.replaced
            .extend(logs.older.into_iter().map(Replaced::found));
        let own = self.start_replica(logs.newest).await?;
        let own = self.register(own).await?;
        let new_cluster_id = self.directory.new_cluster_id;
        if let Some(new) = new_cluster_id.filter(|new| new.part == Part::Stays) {
            // The fork drops the addresses that were registered before it.
            self.await_fork(new.cluster).await;
            self.register(own).await?;
            self.make_durable().await?;
        }
        let image = self.cluster.image();
        joining::check_feature_level(image.feature_level(), self.peers.me().feature_level)
            .map_err(Error::Join)?;
        let known = image.cluster_id();
        let own = self.peers.cluster_id();
        if known != own {
            let shown = |id: Option<Uuid>| id.map_or("none".to_owned(), |id| id.to_string());
            return Err(self.unusable(&format!(
                "it is that of cluster {}, and the data directory belongs to {}",
                shown(known),
                shown(own)
            )));
        }
        // A controller recovery has changed the id already.
        if let Some(new) = new_cluster_id.filter(|new| new.part != Part::Begins) {
            self.change_cluster_id(new).await?;
        }
        let replaced = std::mem::take(&mut self.replaced);
        self.await_voters(&replaced).await?;
        self.raise_to_base_level().await?;
        self.delete(replaced).await?;
        Ok(self.findings)
    }

    /// Raises the feature level of a cluster that an earlier release created.
    async fn raise_to_base_level(&self) -> Result<(), Error> {
        loop {
            match self.controller.raise_to_base_level().await {
                Err(error) if error.is_retriable() => {
                    warn!(%error, "cannot raise the feature level yet; trying again");
                    tokio::time::sleep(RAISE_RETRY_DELAY).await;
                }
                result => return result.map_err(Error::Join),
            }
        }
    }

    /// Waits until there are as many voters as the seeds allow, none of them in `replaced`: a
    /// cluster that reports ready must survive the loss of any one broker.
    async fn await_voters(&self, replaced: &[Replaced]) -> Result<(), Error> {
        let seeds = Vec::from_iter(self.config.cluster.seeds().iter().map(|seed| seed.broker));
        let configured = self.config.cluster.controller_voters;
        let wanted = membership::expected_voters(&self.cluster.image(), configured, &seeds);
        let deadline = Instant::now() + VOTERS_TIMEOUT;
        loop {
            let status = self.shards.status(CONTROLLER_GROUP).await?;
            let image = self.cluster.image();
            let is_held = |id: &&ReplicaId| image.controller_replicas().any(|at| at.id == **id);
            let members = status.map(|status| status.members).unwrap_or_default();
            // One that is to be replaced still counts in the group.
            let voters = members.voters.iter().filter(is_held).count();
            let mut replaced = replaced.iter();
            if voters >= wanted && replaced.all(|old| !members.votes(old.replica)) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                warn!(
                    voters,
                    wanted, "the cluster has fewer controllers than it should"
                );
                return Ok(());
            }
            tokio::time::sleep(VOTERS_PAUSE).await;
        }
    }

    /// Starts the replica from `log`, or with a new log. A new log receives all entries from the
    /// first, as every replica of the group did.
    async fn start(&self, replica: ReplicaId, log: Option<FoundLog>) -> Result<(), Error> {
        self.start_from(
            replica,
            match log {
                Some(log) => LogSource::Recovered(log),
                None => LogSource::New {
                    spec: LogSpec {
                        directory: format!("{DIRECTORY}{}", replica.0),
                        max_segment_bytes: SEGMENT_BYTES,
                        write_caching: false,
                    },
                    members: Members::of_voters([FOUNDING_REPLICA]),
                    snapshot: Bytes::new(),
                    term: highwater_storage::Term(0),
                },
            },
        )
        .await
    }

    async fn start_from(&self, replica: ReplicaId, origin: LogSource) -> Result<(), Error> {
        let topics = &self.config.topics;
        let limits = Limits {
            max_partitions_per_topic: topics.max_partitions_per_topic,
            max_partitions: topics.max_partitions as usize,
            max_configured_groups: self.config.groups.max_configured,
            ..Limits::default()
        };
        let view = Arc::clone(self.cluster);
        let started = self
            .shards
            .perform(CONTROLLER_GROUP, |answer| ShardOperation::Start {
                group: CONTROLLER_GROUP,
                replica,
                origin,
                build: Box::new(move |_reader, applied| {
                    ControllerReplica::new(&applied.snapshot, limits, view)
                        .map(|replica| GroupMachine::Controller(Box::new(replica)))
                        .map_err(|error| error.to_string())
                }),
                answer,
            });
        started.await?;
        self.shards.operate(
            CONTROLLER_GROUP,
            ShardOperation::ElectIfNeeded {
                group: CONTROLLER_GROUP,
            },
        )?;
        Ok(())
    }

    async fn is_sole_voter(&self, replica: ReplicaId) -> Result<bool, Error> {
        let status = self.shards.status(CONTROLLER_GROUP).await?;
        Ok(status.is_some_and(|status| status.members.is_sole_voter(replica)))
    }

    /// Waits until this broker's replica has failed.
    async fn quarantined(&self) {
        let mut role = self.cluster.watch_role();
        let failed = role
            .wait_for(|role| *role == Some(Role::Quarantined))
            .await
            .is_ok();
        if !failed {
            std::future::pending::<()>().await;
        }
    }

    async fn await_leadership(&self) -> Result<(), Error> {
        let mut role = self.cluster.watch_role();
        let settled = role.wait_for(|role| {
            matches!(
                role,
                Some(Role::Leader { serving: true, .. } | Role::Quarantined)
            )
        });
        match tokio::time::timeout(ELECTION_TIMEOUT, settled).await {
            Ok(Ok(role)) if *role == Some(Role::Quarantined) => {
                Err(self.unusable("it failed; the log of this process says more"))
            }
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(self.unusable("it did not become the leader in time")),
        }
    }

    /// Commits the first entry of a new cluster, or verifies the id of the existing one.
    async fn commit_cluster_id(&self, cluster_id: Uuid) -> Result<(), Error> {
        let found = Command::Found {
            cluster_id,
            feature_level: LATEST_FEATURE_LEVEL,
            founder: self.me.clone(),
        };
        let founded = self.controller.execute_here(found).await;
        founded.map(drop).map_err(Error::Join)
    }

    /// Waits until the log that was created is on disk.
    async fn make_durable(&self) -> Result<(), Error> {
        // When the shard answers again, the turn that created the log is over, and its writes wait
        // for the next sync.
        self.shards.status(CONTROLLER_GROUP).await?;
        let store = Arc::clone(self.store);
        super::blocking("syncing the controller's log", move || store.sync()).await?;
        Ok(())
    }

    /// Binds the data directory and this broker to the cluster.
    async fn adopt(&mut self, cluster_id: Uuid) -> Result<(), Error> {
        let (store, id) = (Arc::clone(self.store), u64::from(self.me.id.0));
        super::blocking("writing the identity", move || store.adopt(cluster_id, id)).await?;
        if !self.peers.enter_cluster(cluster_id) {
            return Err(self.unusable("this broker belongs to another cluster already"));
        }
        self.directory.cluster_id = Some(cluster_id);
        Ok(())
    }

    fn data_dir(&self) -> String {
        self.config.data_dir.display().to_string()
    }

    fn unusable(&self, reason: &str) -> Error {
        Error::Controller {
            data_dir: self.data_dir(),
            reason: reason.to_owned(),
        }
    }
}
