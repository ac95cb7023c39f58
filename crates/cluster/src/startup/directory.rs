//! What a starting broker knows without asking its peers.

use highwater_config::Seed;
use highwater_consensus::{Members, ReplicaId};
use highwater_controller::Broker;
use highwater_proto::BrokerId;
use highwater_storage::{NewClusterId, Part, Starts};
use uuid::Uuid;

use super::Unusable;
use crate::peer::Address;

/// The data directory of a starting broker, with the settings that the start depends on.
#[derive(Clone, Debug)]
pub struct Directory {
    /// The configured broker id.
    pub broker: BrokerId,
    /// The random id of this process.
    pub run_id: u64,
    /// `cluster.seeds`, sorted by broker id.
    pub seeds: Vec<Seed>,
    /// `cluster.controller_voters`.
    pub wanted_voters: usize,
    /// The UUID of the directory, which its copies share.
    pub id: Uuid,
    /// The broker id that the directory records.
    pub owner: Option<u64>,
    /// The cluster that the directory belongs to, or moves to with `new_cluster_id`.
    pub cluster_id: Option<Uuid>,
    /// A fork or a controller recovery that no start has completed yet.
    pub new_cluster_id: Option<NewClusterId>,
    /// The controller replica whose log is stored and has not been started.
    pub controller_replica: Option<ReplicaId>,
    /// Why the controller log cannot be read.
    pub controller_damage: Option<String>,
    /// Whether the directory has logs of other Raft groups.
    pub has_other_logs: bool,
    /// The brokers in the controller log, including this broker.
    pub brokers: Vec<RegisteredBroker>,
    /// The last start of this directory in the controller log; 0 if there is none.
    pub last_logged_start: u64,
    /// The start counter; `None` until this start has been counted.
    pub starts: Option<Starts>,
    /// Why this start has given up its controller replica, if it has.
    pub abandoned: Option<Unusable>,
}

/// A broker as the local controller log records it.
#[derive(Clone, Debug)]
pub struct RegisteredBroker {
    pub id: BrokerId,
    pub directory_id: Uuid,
    pub address: Option<Address>,
    /// Whether the broker's controller replica votes.
    pub is_voter: bool,
}

impl RegisteredBroker {
    pub fn new(broker: &Broker, controllers: &Members) -> Self {
        Self {
            id: broker.id,
            directory_id: broker.incarnation_id,
            address: Address::of(broker),
            is_voter: controllers.votes(broker.controller_replica),
        }
    }
}

impl Directory {
    /// An empty directory, before its first start is counted.
    pub fn empty(broker: BrokerId, id: Uuid, run_id: u64, seeds: Vec<Seed>) -> Self {
        Self {
            broker,
            run_id,
            seeds,
            wanted_voters: 3,
            id,
            owner: None,
            cluster_id: None,
            new_cluster_id: None,
            controller_replica: None,
            controller_damage: None,
            has_other_logs: false,
            brokers: Vec::new(),
            last_logged_start: 0,
            starts: None,
            abandoned: None,
        }
    }

    /// Whether `fork` was run on the directory, and no start has completed since.
    pub fn is_forking(&self) -> bool {
        self.new_cluster_id.is_some_and(|new| new.is_fork)
    }

    /// Whether the directory moves to a new cluster id, with this part in the new cluster.
    pub(super) fn has_part(&self, part: Part) -> bool {
        self.new_cluster_id.is_some_and(|new| new.part == part)
    }

    pub(super) fn seed(&self, broker: BrokerId) -> Option<&Seed> {
        self.seeds.iter().find(|seed| seed.broker == broker)
    }

    pub(super) fn has_other_seeds(&self) -> bool {
        self.seeds.iter().any(|seed| seed.broker != self.broker)
    }
}
