//! Whether a member of a cluster resumes its controller replica or replaces it.
//!
//! A replica with a damaged log or a stale data directory must not start: it could vote although it
//! has lost entries that it acknowledged.
//!
//! A directory counts its starts and registers each with the cluster. If the cluster already knows
//! the number of this start, the directory is stale: an old copy of itself. The controller detects
//! this reliably, but only once the local replica takes part in its group. So the peers are asked
//! first. Each responds from its own controller log, even if it is not the leader or is still
//! starting. A majority of the voters, excluding this broker, knows the last start. If they do not
//! respond in time, the start continues: fewer responses prove nothing, and a cluster must be able
//! to start without its lost brokers.

use std::time::Duration;

use highwater_controller::membership;
use highwater_proto::BrokerId;
use highwater_storage::{Part, Starts};
use uuid::Uuid;

use super::{
    Decision, Description, Directory, PeerView, Purpose, Query, RETRY_PAUSE, Refusal, WaitReason,
};

/// How long the voters have to report the directory's last start.
const STALE_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause before the voters that did not respond are asked again.
const STALE_CHECK_PAUSE: Duration = Duration::from_millis(100);

/// Why a controller replica must be replaced.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("the cluster has a new id")]
    NewClusterId,
    #[error("it is corrupt: {0}")]
    Damaged(String),
    #[error("it is not there")]
    Missing,
    #[error("the data directory was set back to an old copy")]
    Stale {
        /// The later start that a peer knows, if the directory has yet to be marked as stale.
        known_start: Option<u64>,
    },
    #[error("another replica took its place")]
    Superseded,
    #[error("it failed; the log of this process says more")]
    Failed,
}

/// What the peers have shown about a directory whose replica resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Enough voters know no later start.
    Confirmed,
    /// The same, although the directory is marked as stale. The mark must be removed.
    WronglyMarked,
    /// Too few voters responded in time, and none of them knows a later start.
    Unconfirmed { responses: usize, needed: usize },
}

pub(super) fn decide(
    directory: &Directory,
    peers: &PeerView,
    cluster_id: Uuid,
    starts: Starts,
) -> Decision {
    if let Some(unusable) = &directory.abandoned {
        if let Some(decision) = find_replacement(peers, cluster_id, unusable) {
            return decision;
        }
        // Too few other voters are up to do without this replica. They may need it, if the
        // directory was only mistaken for a stale one.
        if matches!(unusable, Unusable::Stale { .. }) && directory.controller_replica.is_some() {
            let decision = check_staleness(directory, peers, cluster_id, starts);
            if !matches!(decision, Decision::Abandon(_)) {
                return decision;
            }
        }
        return Decision::Wait {
            reason: WaitReason::Replacement,
            pause: RETRY_PAUSE,
        };
    }
    if directory.has_part(Part::Follows) {
        return Decision::Abandon(Unusable::NewClusterId);
    }
    if let Some(damage) = directory.controller_damage.clone() {
        let mut brokers = directory.brokers.iter();
        if directory.has_other_seeds() || brokers.any(|broker| broker.id != directory.broker) {
            return Decision::Abandon(Unusable::Damaged(damage));
        }
        return Decision::Refuse(Refusal::ControllerDamaged { damage });
    }
    if directory.controller_replica.is_some() {
        check_staleness(directory, peers, cluster_id, starts)
    } else if starts.is_set_back {
        Decision::Abandon(Unusable::Stale { known_start: None })
    } else {
        Decision::Abandon(Unusable::Missing)
    }
}

/// Tries the peers one after the other; `None` once all have failed.
fn find_replacement(peers: &PeerView, cluster_id: Uuid, unusable: &Unusable) -> Option<Decision> {
    for &peer in &peers.routable {
        if let Some(ask) = peers.ask_missing(vec![Query::routed(Purpose::Replacement, peer)]) {
            return Some(ask);
        }
        let Some(description) = peers.description(Purpose::Replacement, peer) else {
            continue;
        };
        // The request for a replica names no cluster, so another cluster would carry it out.
        if let Some(other) = description.cluster_id
            && other != cluster_id
        {
            return Some(Decision::Refuse(Refusal::OtherCluster {
                unusable: unusable.clone(),
                peer,
                cluster_id: other,
            }));
        }
        if is_member(description, peer, cluster_id) {
            return Some(Decision::Replace { peer });
        }
    }
    None
}

/// Resumes the replica or abandons it as stale, after asking the voters.
fn check_staleness(
    directory: &Directory,
    peers: &PeerView,
    cluster_id: Uuid,
    starts: Starts,
) -> Decision {
    let (voters, needed) = voters_to_ask(directory);
    let mut queries = Vec::new();
    let mut responses = 0;
    let mut known_start = 0;
    for voter in voters {
        match peers.description(Purpose::LastStart, voter) {
            Some(description) if is_member(description, voter, cluster_id) => {
                responses += 1;
                known_start = known_start.max(description.known_start);
            }
            _ => queries.push(Query::routed(Purpose::LastStart, voter)),
        }
    }
    // Marking a directory raises its counter above all known starts, so the counter then proves
    // nothing. A marked directory is stale only if its own log lacks a start that a peer knows.
    // This also clears the wrong marks that releases up to 0.1.0 gave to replacement directories.
    let previous_start = if starts.is_set_back {
        directory.last_logged_start
    } else {
        starts.number.saturating_sub(1)
    };
    let is_stale = known_start > previous_start;
    let is_confirmed = !is_stale && responses >= needed;
    if !is_stale && !is_confirmed {
        let delay = match peers.asking_for(Purpose::LastStart) {
            None => Some(Duration::ZERO),
            Some(time) if time < STALE_CHECK_TIMEOUT => Some(STALE_CHECK_PAUSE),
            Some(_) => None,
        };
        if let Some(delay) = delay {
            return Decision::Ask { queries, delay };
        }
    }
    if starts.is_set_back {
        if is_confirmed && directory.last_logged_start > 0 {
            return Decision::Resume(Freshness::WronglyMarked);
        }
        Decision::Abandon(Unusable::Stale { known_start: None })
    } else if is_stale {
        let known_start = Some(known_start);
        Decision::Abandon(Unusable::Stale { known_start })
    } else if is_confirmed {
        Decision::Resume(Freshness::Confirmed)
    } else {
        Decision::Resume(Freshness::Unconfirmed { responses, needed })
    }
}

/// The other voters, and how many of them must respond. If the controller log lists too few
/// voters, all brokers count as voters.
fn voters_to_ask(directory: &Directory) -> (Vec<BrokerId>, usize) {
    let brokers = &directory.brokers;
    let listed = brokers.iter().filter(|broker| broker.is_voter).count();
    let asks_all = listed < membership::voters(directory.wanted_voters, brokers.len());
    let mut voters: Vec<_> = brokers
        .iter()
        .filter(|broker| asks_all || broker.is_voter)
        .map(|broker| broker.id)
        .collect();
    let majority = voters.len() / 2 + 1;
    voters.retain(|voter| *voter != directory.broker);
    let needed = majority.min(voters.len());
    (voters, needed)
}

/// Whether the process that responded is the broker that was asked, and is in this cluster.
fn is_member(description: &Description, asked: BrokerId, cluster_id: Uuid) -> bool {
    description.broker == asked && description.cluster_id == Some(cluster_id)
}
