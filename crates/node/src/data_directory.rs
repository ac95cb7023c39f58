//! Inspects the data directory at startup: its contents and its problems.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cluster::startup::{Directory, RegisteredBroker};
use highwater_cluster::trusted_clock::LastTime;
use highwater_config::Config;
use highwater_consensus::{Members, ReplicaId};
use highwater_controller::{ClusterImage, ControllerLogs, is_controller_log};
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::task::spawn_blocking;
use highwater_proto::{BrokerId, CollectTree as _, FindingReason};
use highwater_storage::fs::Fs;
use highwater_storage::{Identity, LogId, LostTail, NewClusterId, Opened, RecoveredLog, Store};
use rand::RngExt as _;
use tracing::{info, warn};

use super::Error;

/// What the data directory held.
pub(super) struct Recovered {
    pub(super) store: Arc<Store>,
    pub(super) identity: Identity,
    pub(super) logs: BTreeMap<LogId, RecoveredLog>,
    pub(super) controller: ControllerLogs,
    pub(super) new_cluster_id: Option<NewClusterId>,
    pub(super) findings: Vec<HealthFinding>,
    pub(super) damaged: BTreeMap<LogId, String>,
    pub(super) last_time: LastTime,
}

impl Recovered {
    /// If the directory has turned out to be an old copy, each log has lost an unknown end. Those
    /// that no other broker holds continue, and skip the offsets that were used since the copy.
    ///
    /// The others are left alone: a log that changes while no replica runs on it stops checkpoints.
    pub(super) fn note_lost_tails_if_set_back(&mut self, image: &ClusterImage, config: &Config) {
        let is_set_back = |it: &HealthFinding| it.reason == FindingReason::DirectorySetBack;
        if !self.findings.iter().any(is_set_back) {
            return;
        }
        let me = BrokerId(config.broker_id);
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        for replica in partitions.filter_map(|partition| partition.replica_on(me)) {
            if let Some(found) = self.logs.get_mut(&LogId(replica.id.0)) {
                let lost = LostTail::of_unknown_length(found.log.next_offset());
                found.log.note_lost_tail(lost);
            }
        }
    }

    /// The facts from which the start of the process `run_id` is decided.
    pub(super) fn directory(&self, config: &Config, run_id: u64) -> Directory {
        let log = self.controller.newest.as_ref();
        let members = log
            .map(|log| Members::as_of(&log.applied))
            .unwrap_or_default();
        let registrations = &self.controller.registrations;
        Directory {
            broker: BrokerId(config.broker_id),
            run_id,
            seeds: config.cluster.seeds(),
            wanted_voters: config.cluster.controller_voters,
            id: self.identity.incarnation,
            owner: self.identity.broker_id,
            cluster_id: self.identity.cluster,
            new_cluster_id: self.new_cluster_id,
            controller_replica: log.map(|log| ReplicaId(log.log.id().0)),
            controller_damage: self.controller.damage.clone(),
            has_other_logs: !self.logs.is_empty(),
            brokers: registrations
                .brokers()
                .map(|broker| RegisteredBroker::new(broker, &members))
                .collect(),
            last_logged_start: registrations.last_start(self.identity.incarnation),
            starts: None,
            abandoned: None,
        }
    }
}

/// Opens the data directory on a thread that may block.
pub(super) async fn open(config: &Config, fs: Arc<dyn Fs>) -> Result<Recovered, Error> {
    let storage = config.storage.to_storage();
    let opened = spawn_blocking(move || -> highwater_storage::Result<_> {
        let mut random = rand::rng();
        let seed: u64 = random.random();
        let mut generator: rand::rngs::StdRng = rand::SeedableRng::seed_from_u64(seed);
        let mut opened = Store::open(fs, Box::new(move || generator.random()), storage)?;
        let logs = std::mem::take(&mut opened.logs);
        let (controller, logs) = logs.into_iter().partition(is_controller_log);
        opened.logs = logs;
        let new_cluster_id = opened.store.new_cluster_id()?;
        if let Some(new_cluster_id) = new_cluster_id {
            // From now on, brokers of the old cluster count as foreign.
            opened.identity.cluster = Some(new_cluster_id.cluster);
        }
        let controller = ControllerLogs::of(controller);
        let last_time = match opened.store.last_time_ms() {
            Some(last_ms) => LastTime::At(last_ms),
            None if opened.logs.is_empty() && controller.newest.is_none() => LastTime::Empty,
            None => LastTime::Unknown,
        };
        Ok((opened, controller, new_cluster_id, last_time))
    });
    let data_dir = config.data_dir.display().to_string();
    let (opened, controller, new_cluster_id, last_time): (Opened, ControllerLogs, _, _) = opened
        .await
        .map_err(|error| Error::Panicked {
            what: "opening the data directory",
            reason: error.to_string(),
        })?
        .map_err(|source| Error::Open {
            data_dir: data_dir.clone(),
            source,
        })?;
    let findings = findings(&opened, &data_dir);
    let mut damaged = BTreeMap::new();
    for recovered in &opened.logs {
        if let Some(damage) = &recovered.damage {
            warn!(log = %recovered.log.id(), reason = damage.reason, "a log is corrupt");
            damaged.insert(recovered.log.id(), damage.reason.clone());
        }
    }
    info!(data_dir, logs = opened.logs.len(), "data directory opened");
    Ok(Recovered {
        controller,
        new_cluster_id,
        store: opened.store,
        identity: opened.identity,
        logs: opened
            .logs
            .into_iter()
            .map(|recovered| (recovered.log.id(), recovered))
            .collect_tree(),
        findings,
        damaged,
        last_time,
    })
}

/// Health findings from opening the data directory.
fn findings(opened: &Opened, data_dir: &str) -> Vec<HealthFinding> {
    let mut findings = Vec::new();
    for directory in &opened.unknown_directories {
        warn!(directory, "a directory belongs to no log; it is kept");
        findings.push(finding(
            HealthState::Warning,
            FindingReason::UnknownDirectory,
            format!(
                "directory {directory} in {data_dir} belongs to no log. It is kept, and \
                 `highwater-broker repair` needs it if its partition is down. Otherwise remove it \
                 by hand when it is not needed"
            ),
        ));
    }
    if let Some(first) = opened.quarantined_files.first() {
        findings.push(finding(
            HealthState::Warning,
            FindingReason::FilesQuarantined,
            format!(
                "{} of the segment files did not fit their logs and were moved aside, such as \
                 {data_dir}/{first}. They may hold records that the logs lack. Move or delete \
                 them when you no longer need them. This stays until the next start",
                opened.quarantined_files.len()
            ),
        ));
    }
    if let Some(damage) = &opened.damage {
        findings.push(finding(
            HealthState::Critical,
            FindingReason::JournalDamaged,
            format!(
                "the journal in {data_dir} is corrupt: {damage}. Separate findings say what each \
                 log may lack. A partition that was created in the lost part does not start. Check \
                 the disk. This stays until the next start"
            ),
        ));
    }
    findings
}
