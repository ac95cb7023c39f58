//! The cluster, its brokers and their health findings.

use std::time::Duration;

use uuid::Uuid;

use crate::wire::{Wire, enumerations, records, zero_as_none};
use crate::{BASE_FEATURE_LEVEL, FindingReason, v1};

/// The brokers of a cluster and what needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// UUID of the cluster. `None` until the cluster is bootstrapped.
    pub id: Option<Uuid>,
    /// The brokers by id.
    pub brokers: Vec<BrokerDescription>,
    /// Id of the broker that leads the controller. `None` during an election, and while too few
    /// brokers are up.
    pub controller: Option<u32>,
    /// Ids of the brokers that vote in the controller.
    pub controller_voters: Vec<u32>,
    /// Number of its topics, including those that this user may not describe.
    pub topic_count: u32,
    /// Number of the partitions of those topics.
    pub partition_count: u32,
    /// Version of the broker that answered.
    pub version: String,
    /// Feature level of the cluster, which decides what brokers of different versions use.
    pub feature_level: u32,
    /// Whether it balances itself and replaces dead brokers, while the broker that answered leads
    /// the controller.
    pub is_balancing: bool,
    /// What needs attention, as far as the broker that answered knows. `Admin::health` asks
    /// all brokers, and also finds missing leaders and brokers.
    pub findings: Vec<Finding>,
}

/// A broker of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerDescription {
    /// Id of the broker.
    pub id: u32,
    /// Where clients reach it, as `host:port`.
    pub address: String,
    /// Its rack, if it is configured.
    pub rack: Option<String>,
    /// Whether the other brokers receive its heartbeats.
    pub is_up: bool,
    /// The host of `address`, without the brackets of an IPv6 address.
    pub host: String,
    /// The port of `address`.
    pub port: u32,
    /// Whether it stays in the cluster.
    pub state: BrokerState,
    /// Whether it hands its leaderships to other brokers and is given none.
    pub is_in_maintenance: bool,
}

/// Whether a broker stays in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BrokerState {
    /// It stays.
    Active,
    /// It is being decommissioned.
    Draining,
    /// An empty data directory may take its place.
    Replaceable,
    /// The broker named a state that this version of the client does not know.
    Unknown,
}

/// What one broker reports about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerStatus {
    /// Id of the broker.
    pub id: u32,
    /// Size of its logs in bytes.
    pub log_bytes: u64,
    /// Free bytes on the file system of its data directory.
    pub free_bytes: u64,
    /// Bytes of memory that requests and responses hold.
    pub request_memory_bytes: u64,
    /// Bytes that they may hold (`requests.memory_bytes`).
    pub request_memory_limit_bytes: u64,
    /// The cluster as this broker sees it, with the broker's version and findings.
    pub cluster: ClusterDescription,
    /// The brokers that are down, as this one sees it.
    pub missing: Vec<MissingBroker>,
}

/// A broker that another one counts as down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingBroker {
    /// Id of the broker.
    pub id: u32,
    /// Time since its last heartbeat arrived.
    pub unheard_for: Duration,
    /// Why it counts as down, for people.
    pub cause: String,
}

/// A health problem that needs attention.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Finding {
    /// Id of the broker concerned; `None` if it is about the cluster or names no broker.
    pub broker: Option<u32>,
    /// Whether something does not work. Otherwise it is a warning.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "state", serialize_with = "super::json::severity")
    )]
    pub is_critical: bool,
    /// Stable name, such as `DISK_FULL` or `CLOCK_SKEW`. [`Finding::is`] compares it.
    pub reason: String,
    /// What is wrong, where, and what to do, for people.
    pub message: String,
    /// When the broker first found it, in milliseconds since the Unix epoch, if it tracks that.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub since_ms: Option<i64>,
}

/// How much attention something needs. Worse states compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum HealthState {
    /// Nothing needs attention.
    Ok,
    /// It works, but needs attention.
    Warning,
    /// Something does not work.
    Critical,
}

impl HealthState {
    /// The state of the worst finding.
    #[must_use]
    pub fn of(findings: &[Finding]) -> Self {
        let states = findings.iter().map(Finding::state);
        states.max().unwrap_or(Self::Ok)
    }

    pub(super) fn of_finding(is_critical: bool) -> Self {
        if is_critical {
            Self::Critical
        } else {
            Self::Warning
        }
    }

    /// `ok`, `warning` or `critical`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

impl Finding {
    /// Whether it has this reason.
    #[must_use]
    pub fn is(&self, reason: FindingReason) -> bool {
        self.reason == reason.name()
    }

    /// Its reason; `None` for one that only newer brokers know.
    #[must_use]
    pub fn known_reason(&self) -> Option<FindingReason> {
        FindingReason::from_name(&self.reason)
    }

    /// Whether it is a warning or critical.
    #[must_use]
    pub fn state(&self) -> HealthState {
        HealthState::of_finding(self.is_critical)
    }
}

impl BrokerState {
    /// Its name in lower case.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Draining => "draining",
            Self::Replaceable => "replaceable",
            Self::Unknown => "unknown",
        }
    }
}

impl ClusterDescription {
    /// Whether the brokers can be downgraded to the previous release.
    #[must_use]
    pub fn can_downgrade(&self) -> bool {
        self.feature_level <= BASE_FEATURE_LEVEL
    }

    /// The finding that the broker which answered takes no records, because its disk is full.
    #[must_use]
    pub fn full_disk(&self) -> Option<&Finding> {
        self.findings
            .iter()
            .find(|it| it.is(FindingReason::DiskFull))
    }
}

/// `host:port`, with brackets around an IPv6 address.
#[must_use]
pub fn join_address(host: &str, port: u32) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

records! {
    Finding as v1::HealthFinding {
        is_critical: state with severity, reason, message, since_ms; without broker
    }
    MissingBroker as v1::MissingBroker { id: broker_id, unheard_for: unheard_ms, cause }
}

enumerations! {
    BrokerState as v1::BrokerState {
        Active, Draining, Replaceable, Unknown: Unspecified
    } else |_| Ok(BrokerState::Unknown);
    HealthState as v1::HealthState { Ok, Warning, Critical } else |_| Ok(HealthState::Warning);
}

/// Maps [`Finding::is_critical`] to a health state.
mod severity {
    use super::{HealthState, Wire};

    pub(super) fn encode(is_critical: &bool) -> i32 {
        HealthState::of_finding(*is_critical).encode()
    }

    pub(super) fn decode(state: i32) -> Result<bool, String> {
        Ok(HealthState::decode(state)? == HealthState::Critical)
    }
}

/// The message has no `address`.
impl Wire<v1::Broker> for BrokerDescription {
    fn encode(&self) -> v1::Broker {
        v1::Broker {
            broker_id: self.id,
            host: self.host.clone(),
            port: self.port,
            rack: zero_as_none::encode(&self.rack),
            alive: self.is_up,
            state: self.state.encode(),
            in_maintenance: self.is_in_maintenance,
        }
    }

    fn decode(broker: v1::Broker) -> Result<Self, String> {
        Ok(Self {
            id: broker.broker_id,
            address: join_address(&broker.host, broker.port),
            host: broker.host,
            port: broker.port,
            rack: zero_as_none::decode(broker.rack)?,
            is_up: broker.alive,
            state: Wire::decode(broker.state)?,
            is_in_maintenance: broker.in_maintenance,
        })
    }
}

/// The message has the fields of the broker and of the cluster side by side.
impl Wire<v1::DescribeClusterResponse> for BrokerStatus {
    fn encode(&self) -> v1::DescribeClusterResponse {
        let cluster = &self.cluster;
        v1::DescribeClusterResponse {
            broker_id: self.id,
            log_bytes: self.log_bytes,
            free_bytes: self.free_bytes,
            request_memory_bytes: self.request_memory_bytes,
            request_memory_limit_bytes: self.request_memory_limit_bytes,
            missing: self.missing.encode(),
            cluster_id: zero_as_none::encode(&cluster.id),
            brokers: cluster.brokers.encode(),
            controller_broker_id: cluster.controller,
            controller_voter_broker_ids: cluster.controller_voters.clone(),
            topic_count: cluster.topic_count,
            partition_count: cluster.partition_count,
            version: cluster.version.clone(),
            feature_level: cluster.feature_level,
            balancing: cluster.is_balancing,
            health: HealthState::of(&cluster.findings).encode(),
            findings: cluster.findings.encode(),
        }
    }

    fn decode(status: v1::DescribeClusterResponse) -> Result<Self, String> {
        let mut findings: Vec<Finding> = Wire::decode(status.findings)?;
        for finding in &mut findings {
            finding.broker = Some(status.broker_id);
        }
        Ok(Self {
            id: status.broker_id,
            log_bytes: status.log_bytes,
            free_bytes: status.free_bytes,
            request_memory_bytes: status.request_memory_bytes,
            request_memory_limit_bytes: status.request_memory_limit_bytes,
            missing: Wire::decode(status.missing)?,
            cluster: ClusterDescription {
                id: zero_as_none::decode(status.cluster_id)?,
                brokers: Wire::decode(status.brokers)?,
                controller: status.controller_broker_id,
                controller_voters: status.controller_voter_broker_ids,
                topic_count: status.topic_count,
                partition_count: status.partition_count,
                version: status.version,
                feature_level: status.feature_level,
                is_balancing: status.balancing,
                findings,
            },
        })
    }
}
