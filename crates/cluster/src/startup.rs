//! Decides how a broker starts, from its data directory and from what its peers report. Pure.
//!
//! The caller runs [`decide`] in a loop and carries out each [`Decision`], until the broker's
//! controller replica runs or the start is refused. The rules apply in this order:
//!
//! 1. `copies`: a copy of a data directory must not disturb the original cluster.
//! 2. `bootstrap`: a directory without a cluster bootstraps one, joins one, or waits.
//! 3. `replica`: a directory with a cluster resumes its controller replica, or replaces it.

mod bootstrap;
mod copies;
mod directory;
mod obstacle;
mod peer_view;
mod replica;

use std::time::Duration;

pub use copies::{CopyConflict, seed_conflict, seed_queries};
pub use directory::{Directory, RegisteredBroker};
use highwater_proto::BrokerId;
use highwater_storage::Part;
pub use obstacle::Obstacle;
pub use peer_view::{Description, PeerView, Purpose, Query};
pub use replica::{Freshness, Unusable};
use uuid::Uuid;

use crate::peer::Address;

/// The pause before a cluster that could not accept a request is asked again.
pub const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The next step of a start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Send the queries after `delay`, and record the responses. Queries change nothing on a peer.
    Ask {
        queries: Vec<Query>,
        delay: Duration,
    },
    /// Pause, and then discard all responses.
    Wait { reason: WaitReason, pause: Duration },
    /// Open peer traffic if the directory has a cluster, and count this start.
    Begin,
    /// Like `Begin`, but also recover the controller from the local replica, as the operator asked.
    Recover,
    /// Create a new cluster.
    Bootstrap,
    /// Ask `seed` to add this broker to its cluster.
    Join { seed: BrokerId, cluster_id: Uuid },
    /// Start the stored controller replica.
    Resume(Freshness),
    /// Give up the stored controller replica, by setting [`Directory::abandoned`].
    Abandon(Unusable),
    /// Ask `peer` for a new controller replica in place of the abandoned one.
    Replace { peer: BrokerId },
    /// End the start with an error.
    Refuse(Refusal),
}

/// What a start waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// A cluster to join, or the conditions for bootstrapping one.
    Cluster(Vec<Obstacle>),
    /// Calls from an existing cluster, which would forbid the bootstrap.
    Callers,
    /// A majority of the other controllers, which must grant a new replica.
    Replacement,
}

/// Why a broker must not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Another process runs at `address` with the same data directory, or with a copy of it.
    Duplicate { address: Address },
    /// The seeds mix a cluster with its copies.
    Copies(CopyConflict),
    /// The data directory belongs to the broker with this id.
    OtherBroker { owner: u64 },
    /// The controller log is damaged, and no other broker can replace it.
    ControllerDamaged { damage: String },
    /// The directory has logs, but neither a cluster nor a controller log.
    NoControllerLog,
    /// A recovery was requested, but the directory has no controller log.
    NothingToRecover,
    /// The controller replica must be replaced, but `peer` belongs to another cluster.
    OtherCluster {
        unusable: Unusable,
        peer: BrokerId,
        cluster_id: Uuid,
    },
}

/// Returns the next step of a start.
pub fn decide(directory: &Directory, peers: &PeerView) -> Decision {
    let Some(starts) = directory.starts else {
        return before_begin(directory, peers);
    };
    if let Some(cluster_id) = directory.cluster_id {
        return replica::decide(directory, peers, cluster_id, starts);
    }
    if let Some(damage) = directory.controller_damage.clone() {
        return Decision::Refuse(Refusal::ControllerDamaged { damage });
    }
    if directory.controller_replica.is_none() && directory.has_other_logs {
        return Decision::Refuse(Refusal::NoControllerLog);
    }
    bootstrap::decide(directory, peers)
}

/// The checks that must pass before the start is counted and before peer traffic is opened.
fn before_begin(directory: &Directory, peers: &PeerView) -> Decision {
    if let Some(decision) = copies::check(directory, peers) {
        return decision;
    }
    if let Some(owner) = directory.owner
        && owner != u64::from(directory.broker.0)
    {
        return Decision::Refuse(Refusal::OtherBroker { owner });
    }
    if !directory.has_part(Part::Begins) {
        return Decision::Begin;
    }
    if let Some(damage) = directory.controller_damage.clone() {
        return Decision::Refuse(Refusal::ControllerDamaged { damage });
    }
    if directory.controller_replica.is_none() {
        return Decision::Refuse(Refusal::NothingToRecover);
    }
    Decision::Recover
}

#[cfg(test)]
mod tests;
