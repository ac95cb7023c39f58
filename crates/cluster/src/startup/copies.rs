//! Keeps a process that runs on a copy of a data directory away from the original cluster.
//!
//! Before a start is counted or opens peer traffic, it checks which processes run at the addresses
//! that it knows. A copy that this check misses is refused by the brokers that it calls
//! (`peer::duplicates`).

use highwater_proto::BrokerId;
use uuid::Uuid;

use super::{
    Decision, Description, Directory, PeerView, Purpose, Query, Refusal, RegisteredBroker,
};
use crate::peer::Address;

/// How the seeds mix a cluster with its copies. The messages are for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyConflict {
    #[error(
        "it is a copy: its cluster is running, with broker {broker} at {address}, and \
         cluster.seeds names none of the running brokers. To try a copy, make it a cluster of its \
         own first: see `highwater-broker fork --help`"
    )]
    OriginalRuns { broker: BrokerId, address: Address },
    #[error(
        "broker {broker} at {address} has gone over to cluster {cluster_id}, and this data \
         directory has not. If both are copies, run `highwater-broker fork --data-dir DIR \
         --cluster-id {cluster_id}` on this one. If the controller was recovered, see \
         `highwater-broker recover --help`. Otherwise correct cluster.seeds"
    )]
    NotForked {
        broker: BrokerId,
        address: Address,
        cluster_id: Uuid,
    },
    #[error(
        "it was forked into cluster {cluster_id}, and broker {broker} at {address} was not. If \
         that is the original, name only the copies in cluster.seeds. If it is a copy, stop it and \
         run `highwater-broker fork --data-dir DIR --cluster-id {cluster_id}` on it"
    )]
    SeedNotForked {
        broker: BrokerId,
        address: Address,
        cluster_id: Uuid,
    },
}

/// The queries or the refusal that come next; `None` if the start may proceed.
pub(super) fn check(directory: &Directory, peers: &PeerView) -> Option<Decision> {
    let cluster_id = directory.cluster_id?;
    let mut queries = seed_queries(directory);
    let conflict = if directory.is_forking() {
        // The addresses in a fork's log are those of the original, so only the seeds are asked.
        if let Some(ask) = peers.ask_missing(queries) {
            return Some(ask);
        }
        others(directory)
            .filter(|broker| !has_moved(directory, broker))
            .find_map(|broker| fork_conflict(directory, peers, broker))
    } else {
        let mut brokers = directory.brokers.iter();
        if let Some(own) = brokers.find(|broker| broker.directory_id == directory.id)
            && let Some(address) = own.address.clone()
        {
            let query = query_at(Purpose::OwnAddress, own, address.clone());
            if let Some(ask) = peers.ask_missing(vec![query]) {
                return Some(ask);
            }
            if let Some(process) = process(peers, Purpose::OwnAddress, own) {
                if process.run_id == directory.run_id {
                    return None;
                }
                // A process reports no cluster until it has passed this check.
                if process.cluster_id.is_none_or(|id| id == cluster_id) {
                    return Some(Decision::Refuse(Refusal::Duplicate { address }));
                }
            }
        }
        for broker in others(directory) {
            if let Some(address) = broker.address.clone() {
                queries.push(query_at(Purpose::RegisteredAddress, broker, address));
            }
        }
        if let Some(ask) = peers.ask_missing(queries) {
            return Some(ask);
        }
        running_original(directory, peers)
    };
    conflict.map(|conflict| Decision::Refuse(Refusal::Copies(conflict)))
}

/// The queries for the other registered brokers at their addresses in `cluster.seeds`.
pub fn seed_queries(directory: &Directory) -> Vec<Query> {
    let query = |broker: &RegisteredBroker| {
        let address = seed_address(directory, broker)?;
        Some(query_at(Purpose::SeedAddress, broker, address))
    };
    others(directory).filter_map(query).collect()
}

/// Whether the responses to [`seed_queries`] show that a broker without a controller will never
/// get one, because its seeds are on the other side of a fork or a recovery.
pub fn seed_conflict(directory: &Directory, peers: &PeerView) -> Option<CopyConflict> {
    let cluster_id = directory.cluster_id?;
    let mut conflicts = Vec::new();
    for broker in others(directory) {
        let seed = process(peers, Purpose::SeedAddress, broker);
        if seed.is_some_and(|seed| seed.cluster_id == Some(cluster_id)) {
            return None;
        }
        if let Some(conflict) = fork_conflict(directory, peers, broker) {
            conflicts.push((broker, conflict));
        }
    }
    // One broker that changed its cluster at its usual address says nothing about those that are
    // down.
    let is_majority = 2 * conflicts.len() > others(directory).count() + 1;
    for (broker, conflict) in conflicts {
        if is_majority || (has_moved(directory, broker) && !directory.is_forking()) {
            return Some(conflict);
        }
    }
    None
}

/// Tells a copy from a broker that has only changed its address. A broker that moved has a current
/// directory, and none of its seeds runs twice.
fn running_original(directory: &Directory, peers: &PeerView) -> Option<CopyConflict> {
    let mut conflict = None;
    for broker in others(directory) {
        let Some(registered) = process(peers, Purpose::RegisteredAddress, broker) else {
            continue;
        };
        if registered.cluster_id != directory.cluster_id {
            continue;
        }
        let seed = process(peers, Purpose::SeedAddress, broker);
        if seed.is_some_and(|seed| seed.run_id == registered.run_id) {
            // The seeds name the running cluster, so the operator means this broker to be in it.
            return None;
        }
        let is_stale = registered.known_start > directory.last_logged_start;
        if conflict.is_none() && has_moved(directory, broker) && (is_stale || seed.is_some()) {
            conflict = Some(CopyConflict::OriginalRuns {
                broker: broker.id,
                address: broker.address.clone()?,
            });
        }
    }
    conflict
}

/// The conflict if the seed has the data directory of `broker`, but another cluster id than ours.
fn fork_conflict(
    directory: &Directory,
    peers: &PeerView,
    broker: &RegisteredBroker,
) -> Option<CopyConflict> {
    let own_cluster = directory.cluster_id?;
    let seed_cluster = process(peers, Purpose::SeedAddress, broker)?.cluster_id?;
    if seed_cluster == own_cluster {
        return None;
    }
    let address = seed_address(directory, broker)?;
    if directory.is_forking() {
        return Some(CopyConflict::SeedNotForked {
            broker: broker.id,
            address,
            cluster_id: own_cluster,
        });
    }
    Some(CopyConflict::NotForked {
        broker: broker.id,
        address,
        cluster_id: seed_cluster,
    })
}

fn others(directory: &Directory) -> impl Iterator<Item = &RegisteredBroker> {
    let brokers = directory.brokers.iter();
    brokers.filter(|broker| broker.directory_id != directory.id)
}

fn seed_address(directory: &Directory, broker: &RegisteredBroker) -> Option<Address> {
    directory.seed(broker.id).map(Address::from)
}

/// Whether `cluster.seeds` has another address for the broker than the controller log.
fn has_moved(directory: &Directory, broker: &RegisteredBroker) -> bool {
    let seed = seed_address(directory, broker);
    seed.is_some() && seed != broker.address
}

fn query_at(purpose: Purpose, broker: &RegisteredBroker, address: Address) -> Query {
    Query {
        purpose,
        broker: broker.id,
        address: Some(address),
    }
}

/// The process that responded, if it has the data directory of `broker` or a copy of it.
fn process<'a>(
    peers: &'a PeerView,
    purpose: Purpose,
    broker: &RegisteredBroker,
) -> Option<&'a Description> {
    let description = peers.description(purpose, broker.id);
    description.filter(|process| process.directory_id == broker.directory_id)
}
