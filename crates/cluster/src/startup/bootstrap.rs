//! Whether a broker without a cluster bootstraps one, joins one, or waits.
//!
//! A cluster is bootstrapped only once, by the first seed. All seeds, including the first at its
//! own address, must have responded with the same seed list and without a cluster or cluster data.
//! So a broker bootstraps nothing if it was started twice, with the wrong id or with a different
//! list, or if it cannot check the other seeds. As soon as any seed has a cluster, the broker
//! joins that cluster.
//!
//! Seeds that lost their disks are also empty, while other brokers may still hold the cluster.
//! Those brokers keep calling the seeds, and such a call to any seed prevents the bootstrap.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_config::Seed;
use highwater_controller::FOUNDING_REPLICA;

use super::{Decision, Description, Directory, Obstacle, PeerView, Purpose, Query, WaitReason};

/// How long a broker listens before it bootstraps: four heartbeats. Any broker that knows its
/// address calls at least once in that time.
const LISTEN_TIME: Duration = Duration::from_millis(400);
/// Seeds often start together, so they are polled faster for this long.
const FAST_POLL_TIME: Duration = Duration::from_secs(2);
const FAST_POLL_PAUSE: Duration = Duration::from_millis(50);
const POLL_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn decide(directory: &Directory, peers: &PeerView) -> Decision {
    let query = |seed: &Seed| Query::routed(Purpose::Bootstrap, seed.broker);
    if let Some(ask) = peers.ask_missing(directory.seeds.iter().map(query).collect()) {
        return ask;
    }
    let mut responses = Vec::new();
    for seed in &directory.seeds {
        if let Some(description) = peers.description(Purpose::Bootstrap, seed.broker) {
            responses.push((seed, description));
        }
    }
    let mut obstacles = Vec::new();
    if directory.has_other_seeds() {
        let contradictions = contradictions(directory, &responses);
        if !contradictions.is_empty() {
            return wait(peers, contradictions);
        }
        for &(seed, description) in &responses {
            let Some(cluster_id) = description.cluster_id else {
                continue;
            };
            if has_begun_bootstrap(directory) {
                let seed = seed.clone();
                return wait(peers, vec![Obstacle::ClusterAppeared { seed, cluster_id }]);
            }
            let seed = seed.broker;
            return Decision::Join { seed, cluster_id };
        }
        obstacles = bootstrap_obstacles(directory, peers);
    }
    obstacles.extend(calling_cluster(directory, peers, &responses));
    if !obstacles.is_empty() {
        return wait(peers, obstacles);
    }
    match peers.listened_for {
        // The seeds are asked again after the pause, because they may be called meanwhile.
        Some(listened) if listened < LISTEN_TIME => Decision::Wait {
            reason: WaitReason::Callers,
            pause: LISTEN_TIME - listened,
        },
        _ => Decision::Bootstrap,
    }
}

fn wait(peers: &PeerView, obstacles: Vec<Obstacle>) -> Decision {
    let pause = if peers.elapsed < FAST_POLL_TIME {
        FAST_POLL_PAUSE
    } else {
        POLL_PAUSE
    };
    let reason = WaitReason::Cluster(obstacles);
    Decision::Wait { reason, pause }
}

/// Whether an earlier start decided to bootstrap, and was interrupted.
fn has_begun_bootstrap(directory: &Directory) -> bool {
    directory.controller_replica == Some(FOUNDING_REPLICA)
}

/// Finds an existing cluster that no seed belongs to, but whose brokers have called a seed.
fn calling_cluster(
    directory: &Directory,
    peers: &PeerView,
    responses: &[(&Seed, &Description)],
) -> Option<Obstacle> {
    let first = directory.seeds.first();
    let is_first = first.is_none_or(|first| first.broker == directory.broker);
    let reported = responses.iter().filter_map(|(_, seed)| seed.caller);
    for caller in peers.callers.iter().copied().chain(reported) {
        // Seeds report their own cluster, so a seed that called earlier has since lost its disk.
        // A seed that is calling now may just have bootstrapped a cluster, which matters only to a
        // broker that is about to bootstrap another.
        if directory.seed(caller.broker).is_none() || (is_first && caller.is_calling) {
            return Some(Obstacle::Called {
                by: caller.broker,
                cluster_id: caller.cluster_id,
            });
        }
    }
    None
}

/// Inconsistencies that block both bootstrapping and joining until an operator resolves them.
fn contradictions(directory: &Directory, responses: &[(&Seed, &Description)]) -> Vec<Obstacle> {
    let mut obstacles = Vec::new();
    let mut owners = BTreeMap::from([(directory.id, directory.broker)]);
    let mut first_cluster = None;
    for &(seed, description) in responses {
        let seed = seed.clone();
        if description.broker != seed.broker {
            let found = description.broker;
            obstacles.push(Obstacle::OtherBroker { seed, found });
            continue;
        }
        if seed.broker == directory.broker && description.directory_id != directory.id {
            let found = description.directory_id;
            obstacles.push(Obstacle::DuplicateId { seed, found });
            continue;
        }
        let other = *owners
            .entry(description.directory_id)
            .or_insert(seed.broker);
        if other != seed.broker {
            obstacles.push(Obstacle::SameDirectory { seed, other });
            continue;
        }
        if let Some(found) = description.cluster_id {
            let other = *first_cluster.get_or_insert(found);
            if other != found {
                obstacles.push(Obstacle::TwoClusters { seed, found, other });
            }
        }
    }
    obstacles
}

/// What prevents this broker from bootstrapping, given that no seed has a cluster.
fn bootstrap_obstacles(directory: &Directory, peers: &PeerView) -> Vec<Obstacle> {
    let mut obstacles = Vec::new();
    for seed in &directory.seeds {
        obstacles.extend(seed_obstacle(directory, peers, seed.clone()));
    }
    if let Some(first) = directory.seeds.first()
        && first.broker != directory.broker
    {
        if has_begun_bootstrap(directory) {
            let first = first.broker;
            obstacles.push(Obstacle::BegunWithOtherSeeds { first });
        }
        if directory.seed(directory.broker).is_some() {
            let first = first.clone();
            obstacles.push(Obstacle::NotFirst { first });
        } else {
            obstacles.push(Obstacle::NoCluster);
        }
    }
    obstacles
}

fn seed_obstacle(directory: &Directory, peers: &PeerView, seed: Seed) -> Option<Obstacle> {
    let Some(description) = peers.description(Purpose::Bootstrap, seed.broker) else {
        let cause = peers.failure(Purpose::Bootstrap, seed.broker);
        let cause = cause.cloned().unwrap_or_default();
        return Some(Obstacle::Unreachable { seed, cause });
    };
    // A broker that is not a seed may be given only some of the seeds.
    if directory.seed(directory.broker).is_some() && description.seeds != directory.seeds {
        let found = description.seeds.clone();
        return Some(Obstacle::OtherSeeds { seed, found });
    }
    let may_have_log = seed.broker == directory.broker && has_begun_bootstrap(directory);
    if !description.is_empty && !may_have_log {
        return Some(Obstacle::NotEmpty { seed });
    }
    None
}
