//! Descriptions of the cluster, independent of the protocol's messages.

use highwater_proto::v1;

use super::Admin;
use crate::{Error, metadata};

/// The brokers of a cluster and what needs attention, from [`Admin::cluster`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterDescription {
    /// The brokers by id.
    pub brokers: Vec<BrokerDescription>,
    /// Id of the broker that leads the controller. `None` during an election, and while too few
    /// brokers are up.
    pub controller: Option<u32>,
    /// Version of the broker that answered.
    pub version: String,
    /// Feature level of the cluster, which decides what brokers of different versions use.
    pub feature_level: u32,
    /// What needs attention, as far as the broker that answered knows. Empty if the cluster is
    /// healthy.
    pub findings: Vec<Finding>,
}

/// A broker of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerDescription {
    /// Id of the broker.
    pub id: u32,
    /// Where clients reach it, as `host:port`.
    pub address: String,
    /// Its rack, if it is configured.
    pub rack: Option<String>,
    /// Whether the other brokers receive its heartbeats.
    pub is_up: bool,
}

/// What one broker reports about itself, from [`Admin::broker_status`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
}

/// A health problem that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// Whether something does not work. Otherwise it is a warning.
    pub is_critical: bool,
    /// Stable name, such as `DISK_FULL` or `CLOCK_SKEW`.
    pub reason: String,
    /// What is wrong, where, and what to do, for people.
    pub message: String,
}

impl Admin {
    /// Describes the cluster: its brokers, its version, and what needs attention.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub async fn cluster(&self) -> Result<ClusterDescription, Error> {
        Ok(self.raw().describe_cluster().await?.into())
    }

    /// Asks one broker about its disk, its memory and its view of the cluster.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub async fn broker_status(&self, broker: &BrokerDescription) -> Result<BrokerStatus, Error> {
        Ok(self.raw().describe_broker(&broker.address).await?.into())
    }
}

impl From<v1::DescribeClusterResponse> for BrokerStatus {
    fn from(answer: v1::DescribeClusterResponse) -> Self {
        Self {
            id: answer.broker_id,
            log_bytes: answer.log_bytes,
            free_bytes: answer.free_bytes,
            request_memory_bytes: answer.request_memory_bytes,
            request_memory_limit_bytes: answer.request_memory_limit_bytes,
            cluster: answer.into(),
        }
    }
}

impl From<v1::DescribeClusterResponse> for ClusterDescription {
    fn from(cluster: v1::DescribeClusterResponse) -> Self {
        Self {
            brokers: cluster.brokers.into_iter().map(Into::into).collect(),
            controller: cluster.controller_broker_id,
            version: cluster.version,
            feature_level: cluster.feature_level,
            findings: cluster.findings.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::Broker> for BrokerDescription {
    fn from(broker: v1::Broker) -> Self {
        Self {
            id: broker.broker_id,
            address: metadata::address_of(&broker),
            rack: Some(broker.rack).filter(|rack| !rack.is_empty()),
            is_up: broker.alive,
        }
    }
}

impl From<v1::HealthFinding> for Finding {
    fn from(finding: v1::HealthFinding) -> Self {
        Self {
            is_critical: finding.state() == v1::HealthState::Critical,
            reason: finding.reason,
            message: finding.message,
        }
    }
}
