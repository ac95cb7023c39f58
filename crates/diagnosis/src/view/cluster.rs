//! The cluster, its brokers and its health.

use std::collections::BTreeSet;

use highwater_client::{BrokerReport, BrokerStatus, ClusterHealth, Finding, HealthState};
use highwater_proto::CollectTree as _;
use serde::Serialize;

/// The cluster.
#[derive(Debug, Serialize)]
pub struct Info {
    pub cluster_id: String,
    pub version: String,
    pub feature_level: u32,
    pub can_downgrade: bool,
    pub health: &'static str,
    pub controller: Option<u32>,
    pub brokers: usize,
    pub brokers_up: usize,
    pub topics: usize,
    pub partitions: usize,
    pub log_bytes: u64,
    pub least_free_bytes: u64,
    /// Whether it moves replicas unasked; `None` if the controller's leader does not answer.
    pub balancing: Option<bool>,
}

/// A broker.
#[derive(Debug, Serialize)]
pub struct Broker {
    pub broker: u32,
    pub host: String,
    pub port: u32,
    #[serde(skip)]
    pub address: String,
    pub rack: Option<String>,
    pub alive: bool,
    /// Its lifecycle state.
    pub state: &'static str,
    pub maintenance: bool,
    pub controller: bool,
    /// Whether it votes in the controller; `None` if no broker tells.
    pub voter: Option<bool>,
    /// The broker itself reports the remaining fields.
    pub version: Option<String>,
    pub health: Option<&'static str>,
    pub log_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
}

/// What needs attention.
#[derive(Debug, Serialize)]
pub struct Health {
    pub health: &'static str,
    pub answered_by: Vec<u32>,
    pub findings: Vec<Finding>,
}

impl From<&ClusterHealth> for Info {
    fn from(cluster: &ClusterHealth) -> Self {
        let topology = &cluster.topology;
        let described = || cluster.answers().map(|one| &one.cluster);
        let versions: BTreeSet<&str> = described().map(|one| one.version.as_str()).collect_tree();
        let newest = described().max_by_key(|one| one.feature_level);
        let leader = cluster
            .answers()
            .find(|one| Some(one.id) == topology.controller);
        Self {
            cluster_id: topology.cluster_id.clone(),
            version: Vec::from_iter(versions).join(", "),
            feature_level: newest.map_or(0, |one| one.feature_level),
            can_downgrade: newest.is_some_and(|one| one.can_downgrade()),
            balancing: leader.map(|one| one.cluster.is_balancing),
            health: cluster.state().name(),
            controller: topology.controller,
            brokers: topology.brokers.len(),
            brokers_up: topology.brokers.iter().filter(|one| one.is_up).count(),
            topics: topology.topics.len(),
            partitions: topology.topics.iter().map(|one| one.partitions.len()).sum(),
            log_bytes: cluster.answers().map(|one| one.log_bytes).sum(),
            least_free_bytes: cluster
                .answers()
                .map(|one| one.free_bytes)
                .min()
                .unwrap_or(0),
        }
    }
}

impl From<&ClusterHealth> for Health {
    fn from(cluster: &ClusterHealth) -> Self {
        Self {
            health: cluster.state().name(),
            answered_by: cluster.answers().map(|answer| answer.id).collect(),
            findings: cluster.findings.clone(),
        }
    }
}

/// The brokers by id.
#[must_use]
pub fn brokers(cluster: ClusterHealth) -> Vec<Broker> {
    // The controller's leader is the first to know of a change.
    let leads = |answer: &&BrokerStatus| cluster.topology.controller == Some(answer.id);
    let telling = cluster
        .answers()
        .filter(|it| !it.cluster.controller_voters.is_empty());
    let voters = telling
        .max_by_key(leads)
        .map(|it| it.cluster.controller_voters.clone());
    let view = |BrokerReport { broker, status, .. }| {
        let status = status.as_ref().ok();
        Broker {
            broker: broker.id,
            host: broker.host,
            port: broker.port,
            address: broker.address,
            rack: broker.rack,
            alive: broker.is_up,
            state: broker.state.name(),
            maintenance: broker.is_in_maintenance,
            controller: cluster.topology.controller == Some(broker.id),
            voter: voters.as_ref().map(|voters| voters.contains(&broker.id)),
            version: status.map(|status| status.cluster.version.clone()),
            health: status.map(|status| HealthState::of(&status.cluster.findings).name()),
            log_bytes: status.map(|status| status.log_bytes),
            free_bytes: status.map(|status| status.free_bytes),
        }
    };
    cluster.brokers.into_iter().map(view).collect()
}
