//! Rebuilds this broker's damaged or lost replicas from the other replicas.
//!
//! Damage is found when a log is opened or read, or when its leader expects entries that are
//! missing. If only applied entries are damaged, the replica goes on and [`range_repair`] fetches
//! them. Otherwise it is quarantined. One task examines this broker's quarantined replicas,
//! chooses a remedy with [`repair_plan`], asks the controller to replace those that can be rebuilt,
//! and reports all of them to [`Health`]. The reassignment does the rest, and finally deletes the
//! remains of the old replica.

mod lost_cache;
mod prospect;
mod range_repair;
mod recovered;
mod repair_plan;
mod segment_repair;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::Peers;
use highwater_cluster::{ControllerClient, Partitions};
use highwater_consensus::machine::Role;
use highwater_consensus::{Failure, FailureKind, ReplicaId, ShardOperation, Shards};
use highwater_controller::{ClusterImage, ClusterView, Command, Partition, Topic};
use highwater_machines::{GroupMachine, Hosted, HostedPartition};
use highwater_net::health::{
    Health, HealthFinding, HealthState, Help, LogFinding, Trouble, finding,
};
use highwater_partition::PartitionRole;
use highwater_proto::{BrokerId, CollectTree as _, FindingReason, PartitionIndex, TopicId};
use highwater_storage::LogId;
use tokio::time::Instant;
use tracing::{debug, error, info, warn};

pub(super) use self::range_repair::RangeRepairs;
use self::repair_plan::{Case, RepairPlan, undoes_move};
use super::tasks::every;

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Replicas of this broker that are rebuilt at once. A whole directory may be damaged, and the
/// others have other work.
const AT_ONCE: usize = 16;
/// The least time between two rounds that undo moves for failed logs. The next copy may fail too.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// See the module's documentation.
#[derive(Clone)]
pub(super) struct ReplicaRepair {
    pub(super) me: BrokerId,
    pub(super) shards: Shards<GroupMachine>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) hosted: Arc<Hosted>,
    pub(super) peers: Peers,
    pub(super) controller: ControllerClient,
    pub(super) health: Arc<Health>,
}

/// A replica here that failed.
struct Patient<'a> {
    topic: &'a Topic,
    index: PartitionIndex,
    partition: &'a Partition,
    replica: ReplicaId,
    failure: Failure,
    /// Whether its log names other voters.
    has_peers: bool,
    /// Whether a repair has taken it out of its group.
    is_repaired: bool,
}

impl ReplicaRepair {
    /// Works until it is dropped.
    pub(super) async fn run(self) {
        let mut looks = every(INTERVAL);
        let mut had_controller_failed = false;
        let mut retried_at = Instant::now();
        let mut failed_logs = BTreeSet::new();
        loop {
            looks.tick().await;
            let controller = self.controller_failure();
            if let Some(failure) = controller.as_ref().filter(|_| !had_controller_failed) {
                error!("{}", failure.message);
            }
            had_controller_failed = controller.is_some();
            let may_retry = retried_at.elapsed() >= RETRY_INTERVAL;
            if may_retry {
                retried_at = Instant::now();
            }
            self.look(controller, may_retry, &mut failed_logs).await;
        }
    }

    /// `failed_logs` are the replicas whose logs had failed a write at the last look.
    async fn look(
        &self,
        controller: Option<HealthFinding>,
        may_retry: bool,
        failed_logs: &mut BTreeSet<ReplicaId>,
    ) {
        let image = self.cluster.image();
        self.stop_damaged(&image);
        let mut findings = self.being_rebuilt(&image);
        // What cannot be rebuilt now takes no room: without a majority it may wait for ever.
        let down = self.controller.absence().down;
        let mut room = AT_ONCE.saturating_sub(image.rebuilds_in_progress(self.me, &down));
        findings.extend(self.lost(&image));
        findings.extend(self.damaged_alone(&image));
        let patients = self.patients(&image).await;
        self.check_directory(&patients, failed_logs);
        for patient in patients {
            let Some(repair_plan) = self.case(&patient).repair_plan() else {
                continue;
            };
            let stuck = self.why_stuck(patient.topic, patient.index);
            let repair_command = self.health.repair_command();
            let told = tell(&patient, repair_plan, &repair_command, stuck.as_deref());
            findings.insert(LogId(patient.replica.0), told);
            if repair_plan == RepairPlan::Rebuild && room > 0 {
                room -= 1;
                self.rebuild(&patient).await;
            } else if undoes_move(patient.failure.failure_kind, may_retry)
                && patient.partition.waits_for(patient.replica)
            {
                // Its move would never end. Undoing that needs no room.
                self.rebuild(&patient).await;
            }
        }
        self.health.set_failed_replicas(findings);
        let mut told = recovered::findings(&image, self.me);
        told.extend(controller);
        let hosted = self.hosted.load();
        for here in hosted.replicas() {
            if here.reader.lost_tail().is_some() {
                // A sole replica would settle its loss only when it is used.
                here.elect_if_needed();
            }
        }
        told.extend(lost_cache::findings(hosted.replicas().map(AsRef::as_ref)));
        self.health.set_told(told);
    }

    /// When a further log has failed, the whole directory may refuse writes. A checkpoint finds
    /// that out, also if no log is left that writes to the journal.
    fn check_directory(&self, patients: &[Patient<'_>], failed_logs: &mut BTreeSet<ReplicaId>) {
        let failed = patients.iter();
        let failed = failed.filter(|it| it.failure.failure_kind == FailureKind::LogFailed);
        let known = std::mem::replace(failed_logs, failed.map(|it| it.replica).collect_tree());
        if !failed_logs.is_subset(&known) {
            self.shards.request_checkpoint();
        }
    }

    /// Why a partition gets no leader that could rebuild a replica, if it gets none.
    fn why_stuck(&self, topic: &Topic, index: PartitionIndex) -> Option<String> {
        let (cluster, hosted) = (Arc::clone(&self.cluster), Arc::clone(&self.hosted));
        let partitions = Partitions::new(self.me, cluster, hosted, &self.peers);
        let election = partitions.election(topic.id, index, topic.partition(index)?)?;
        election.why_stuck(&topic.name)
    }

    /// What is wrong with this broker's replica of the controller.
    fn controller_failure(&self) -> Option<HealthFinding> {
        let has_failed = self.cluster.role() == Some(Role::Quarantined);
        has_failed.then(|| {
            let message = "this broker's controller replica failed, so the broker receives no \
                 metadata changes; its log says why. Restart the broker: it gets a new replica if \
                 the other controllers are a majority";
            finding(
                HealthState::Critical,
                FindingReason::ControllerFailed,
                message.to_owned(),
            )
        })
    }

    /// Local replicas that are marked as lost and have no replacement yet.
    fn lost(&self, image: &ClusterImage) -> BTreeMap<LogId, HealthFinding> {
        let mut findings = BTreeMap::new();
        for topic in image.topics() {
            for (index, partition) in topic.numbered() {
                let mut here = partition.replicas.iter();
                let here = here.find(|at| at.broker == self.me && partition.lost.contains(&at.id));
                let is_replaced = partition.replica_on(self.me).is_some();
                let Some(here) = here.filter(|_| !is_replaced) else {
                    continue;
                };
                let stuck = self.why_stuck(topic, index);
                let is_repairable = partition.lost.len() * 2 < partition.replicas.len();
                let help = if is_repairable {
                    Help::Rebuild.unless_stuck(stuck.as_deref())
                } else {
                    restore_majority(topic, partition)
                };
                let told = LogFinding {
                    log: LogId(here.id.0),
                    partition: Some((&topic.name, index)),
                    trouble: Trouble::Lost,
                    help,
                };
                findings.insert(told.log, told.into());
            }
        }
        findings
    }

    /// Stops replicas whose logs refuse appends because a reader found damage, if other replicas
    /// can continue: a damaged leader would keep clients from their data.
    fn stop_damaged(&self, image: &ClusterImage) {
        if self.health.damaged_logs().is_empty() {
            return;
        }
        let damaged = self.health.store().health().damaged_logs;
        let damaged: BTreeMap<_, _> = damaged.into_iter().collect_tree();
        for hosted in self.hosted.load().replicas() {
            let Some((_, partition)) = placed(image, hosted.topic.id, hosted.index) else {
                continue;
            };
            let is_running = hosted.shared.role() != PartitionRole::Quarantined;
            let Some(here) = partition.replica_on(self.me).filter(|_| is_running) else {
                continue;
            };
            self.health.log_resumed(hosted.reader.id());
            let reason = damaged.get(&LogId(here.id.0));
            if let Some(reason) = reason.filter(|_| partition.replicas.len() > 1) {
                let operation = ShardOperation::Fail {
                    replica: here.id,
                    reason: format!("a reader found corruption: {reason}"),
                };
                if let Err(error) = self.shards.operate(hosted.group, operation) {
                    debug!(group = hosted.group.0, %error, "cannot stop a corrupt replica yet");
                }
            }
        }
    }

    /// Sole replicas in which a reader found damage. They fail only with the next write.
    fn damaged_alone(&self, image: &ClusterImage) -> BTreeMap<LogId, HealthFinding> {
        let mut findings = BTreeMap::new();
        let damaged: BTreeMap<_, _> = self.health.damaged_logs().into_iter().collect_tree();
        if damaged.is_empty() {
            return findings;
        }
        let repair_command = &self.health.repair_command();
        for here in self.hosted.load().replicas() {
            let log = here.reader.id();
            let is_alone = placed(image, here.topic.id, here.index)
                .is_some_and(|(_, partition)| partition.replicas.len() == 1);
            if let Some(reason) = damaged
                .get(&log)
                .filter(|_| is_alone && here.is_sole_replica)
            {
                let told = LogFinding {
                    log,
                    partition: Some((&here.topic.name, here.index)),
                    trouble: Trouble::Damaged(reason),
                    help: Help::AcceptLoss { repair_command },
                };
                findings.insert(log, told.into());
            }
        }
        findings
    }

    /// Local replicas that are being replaced on this broker.
    fn being_rebuilt(&self, image: &ClusterImage) -> BTreeMap<LogId, HealthFinding> {
        let mut findings = BTreeMap::new();
        for (topic, index, partition) in image.reassigned() {
            let comes = partition.adding().any(|new| new.broker == self.me);
            let mut removing = partition.removing();
            let Some(old) = removing.find(|old| comes && old.broker == self.me) else {
                continue;
            };
            let stuck = self.why_stuck(topic, index);
            let told = LogFinding {
                log: LogId(old.id.0),
                partition: Some((&topic.name, index)),
                trouble: Trouble::Replaced,
                help: Help::Rebuild.unless_stuck(stuck.as_deref()),
            };
            findings.insert(told.log, told.into());
        }
        findings
    }

    /// The failed local replicas.
    async fn patients<'a>(&self, image: &'a ClusterImage) -> Vec<Patient<'a>> {
        let hosted = self.hosted.load();
        let mut failed: Vec<(TopicId, PartitionIndex, ReplicaId, Failure, bool)> = Vec::new();
        for (topic, index, replica, reason) in hosted.lost() {
            let failure = Failure {
                failure_kind: FailureKind::Damaged,
                reason: reason.to_owned(),
            };
            failed.push((topic, index, replica, failure, false));
        }
        let is_quarantined = |partition: &&Arc<HostedPartition>| {
            partition.shared.role() == PartitionRole::Quarantined
        };
        for partition in hosted.replicas().filter(is_quarantined) {
            let status = self.shards.status(partition.group).await;
            if let Ok(Some(status)) = status
                && let Some(failure) = status.failure
            {
                let (topic, replica) = (partition.topic.id, status.replica);
                let has_peers = !status.members.is_sole_voter(replica);
                failed.push((topic, partition.index, replica, failure, has_peers));
            }
        }
        let patients = failed
            .into_iter()
            .filter_map(|(id, index, replica, failure, has_peers)| {
                let (topic, partition) = placed(image, id, index)?;
                // The image may name its successor already.
                let is_current = partition.replica_on(self.me)?.id == replica;
                let here = hosted.replica(id, index);
                is_current.then_some(Patient {
                    is_repaired: here.is_some_and(|here| here.is_out_of_group()),
                    topic,
                    index,
                    partition,
                    replica,
                    failure,
                    has_peers,
                })
            });
        patients.collect()
    }

    fn case(&self, patient: &Patient<'_>) -> Case {
        let partition = patient.partition;
        let leader = self.peers.leaders().get(partition.group);
        let leader = leader.filter(|leader| {
            let holder = partition.replicas.iter().find(|at| at.id == leader.replica);
            holder.is_some_and(|at| self.peers.liveness().borrow().contains(&at.broker))
        });
        let others = |id: &&ReplicaId| {
            **id != patient.replica && partition.replicas.iter().any(|at| at.id == **id)
        };
        Case {
            failure_kind: patient.failure.failure_kind,
            replicas: partition.replicas.len(),
            is_changing: partition.is_changing(),
            keep_up_elsewhere: leader.map(|leader| leader.in_sync.iter().filter(others).count()),
        }
    }

    async fn rebuild(&self, patient: &Patient<'_>) {
        let (topic, partition, replica) = (&patient.topic.name, patient.index, patient.replica.0);
        let command = Command::ReplaceReplica {
            topic_id: patient.topic.id,
            partition: patient.index,
            replica: patient.replica,
        };
        match self.controller.ask(command).await {
            Ok(_) => {
                let reason = &patient.failure.reason;
                info!(
                    topic,
                    %partition,
                    replica,
                    reason,
                    "a failed replica is being rebuilt from the others"
                );
            }
            Err(error) => {
                warn!(topic, %partition, replica, %error, "a failed replica cannot be rebuilt yet");
            }
        }
    }
}

/// A partition of the image, and its topic.
fn placed(
    image: &ClusterImage,
    topic: TopicId,
    index: PartitionIndex,
) -> Option<(&Topic, &Partition)> {
    let topic = image.topic(topic)?;
    Some((topic, topic.partition(index)?))
}

/// The health finding for a failed replica.
fn tell(
    patient: &Patient<'_>,
    repair_plan: RepairPlan,
    repair_command: &str,
    stuck: Option<&str>,
) -> HealthFinding {
    let reason = &patient.failure.reason;
    let trouble = match patient.failure.failure_kind {
        FailureKind::Damaged => Trouble::Damaged(reason),
        _ => Trouble::Failed(reason),
    };
    let log = LogId(patient.replica.0);
    let is_moving = patient.partition.adding().next().is_some();
    // An only replica names others until its recovery is durable, or if it has lost their removal.
    let names_others = patient.has_peers || patient.partition.is_in_unclean_recovery();
    let repair_command = &match is_moving || names_others {
        true => format!("{repair_command} --include-replicated --log {log}"),
        false => repair_command.to_owned(),
    };
    let help = match repair_plan {
        RepairPlan::Rebuild => Help::Rebuild,
        RepairPlan::AwaitChange => Help::RebuildLater,
        RepairPlan::AwaitMajority => restore_majority(patient.topic, patient.partition),
        RepairPlan::AcceptLoss if patient.is_repaired => Help::RecoverRepaired {
            topic: &patient.topic.name,
        },
        RepairPlan::AcceptLoss if is_moving => Help::AwaitMove {
            topic: &patient.topic.name,
            index: patient.index,
            repair_command,
        },
        RepairPlan::AcceptLoss => Help::AcceptLoss { repair_command },
        RepairPlan::ReplaceDisk => Help::CheckDisk,
        RepairPlan::Investigate => Help::Report,
    };
    let partition = Some((&*patient.topic.name, patient.index));
    LogFinding {
        log,
        partition,
        trouble,
        help: help.unless_stuck(stuck),
    }
    .into()
}

fn restore_majority<'a>(topic: &'a Topic, partition: &Partition) -> Help<'a> {
    Help::RestoreMajority {
        topic: &topic.name,
        replicas: partition.replicas.len(),
        replication_factor: (!topic.is_internal()).then_some(topic.replication_factor),
    }
}
