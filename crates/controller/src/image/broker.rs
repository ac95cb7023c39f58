//! A broker's metadata.

use highwater_consensus::ReplicaId;
use highwater_proto::BrokerId;
use uuid::Uuid;

/// An address of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Name of the listener.
    pub name: String,
    /// Host that it is reached at.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// A broker of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// Its number, given by its operator.
    pub id: BrokerId,
    /// UUID of its data directory.
    pub incarnation_id: Uuid,
    /// Its replica of the controller group, never used again.
    pub controller_replica: ReplicaId,
    /// Its addresses.
    pub listeners: Vec<Listener>,
    /// Its rack, if configured.
    pub rack: Option<String>,
    /// Its lifecycle state.
    pub state: BrokerState,
    /// Its last start.
    pub start: Start,
}

/// A start of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Start {
    /// The data directory's start count, used to detect a stale copy of it. 0 if unknown.
    pub number: u64,
    /// Chosen randomly at startup.
    pub run_id: u64,
    /// The highest feature level that the program understands. 0: not known, because a program of
    /// level 1 sent, forwarded or stored the registration.
    pub feature_level: u32,
}

/// A broker's lifecycle state, set by an operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BrokerState {
    /// In normal service.
    #[default]
    Active,
    /// It is being decommissioned: it gets no replicas, those that it has go to others, and then it
    /// is removed.
    Draining,
    /// Its data directory is permanently lost; the next broker with its id replaces it.
    Replaceable,
}
