//! Whether a broker without a cluster founds one, joins one, or waits.
//!
//! A cluster is founded only once, by the first seed. All seeds, including the founder at its own
//! address, must have answered with the same seed list and without a cluster or cluster data. So a
//! broker founds nothing if it was started twice, with the wrong id or with a different list, or if
//! it cannot check the other seeds. As soon as any seed has a cluster, the broker joins it.
//!
//! Seeds that lost their disks are also empty, while non-seed brokers may still hold the cluster.
//! Those brokers keep calling the seeds, and such a call to any seed prevents founding.

use std::collections::BTreeMap;

use highwater_cluster::peer::Stranger;
use highwater_config::Seed;
use highwater_proto::BrokerId;
use uuid::Uuid;

use super::obstacle::Obstacle;

/// This broker.
#[derive(Clone, Debug)]
pub(crate) struct Myself {
    pub broker: BrokerId,
    pub incarnation_id: Uuid,
    /// By broker id.
    pub seeds: Vec<Seed>,
    /// Whether the data directory holds a founder's initial log, because an earlier start decided
    /// to found a cluster.
    pub(crate) has_begun: bool,
}

/// The result of querying a seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    /// The seed did not answer.
    Unreachable {
        /// Why.
        cause: String,
    },
    /// The seed described itself.
    Answered(Answer),
}

/// The answer of the broker at a seed address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub broker: BrokerId,
    pub incarnation_id: Uuid,
    pub cluster_id: Option<Uuid>,
    /// A cluster member that called the seed while the seed had no cluster.
    pub(crate) caller: Option<Stranger>,
    /// By broker id.
    pub seeds: Vec<Seed>,
    pub(crate) is_empty: bool,
}

/// What a broker without a cluster does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Found one.
    Found,
    /// Join the one that this seed belongs to.
    Join {
        /// The seed to ask.
        seed: BrokerId,
        /// Its cluster.
        cluster_id: Uuid,
    },
    /// Ask again later.
    Wait(Vec<Obstacle>),
}

/// Decides from each seed's last answer and from the brokers that have called this one.
pub(crate) fn decide(
    me: &Myself,
    seen: &BTreeMap<BrokerId, Seen>,
    callers: &[Stranger],
) -> Decision {
    let is_alone = me.seeds.iter().all(|seed| seed.broker == me.broker);
    if is_alone {
        return match called(me, seen, callers) {
            None => Decision::Found,
            Some(called) => Decision::Wait(vec![called]),
        };
    }
    let contradictions = contradictions(me, seen);
    if !contradictions.is_empty() {
        return Decision::Wait(contradictions);
    }
    if let Some((seed, cluster_id)) = clusters(me, seen).next() {
        if me.has_begun {
            let seed = seed.clone();
            return Decision::Wait(vec![Obstacle::FoundedMeanwhile { seed, cluster_id }]);
        }
        return Decision::Join {
            seed: seed.broker,
            cluster_id,
        };
    }
    let mut obstacles = obstacles(me, seen);
    obstacles.extend(called(me, seen, callers));
    if !obstacles.is_empty() {
        return Decision::Wait(obstacles);
    }
    Decision::Found
}

/// Finds an existing cluster that has no seed, but one of whose brokers has called a seed.
fn called(me: &Myself, seen: &BTreeMap<BrokerId, Seen>, callers: &[Stranger]) -> Option<Obstacle> {
    let is_first = me
        .seeds
        .first()
        .is_none_or(|first| first.broker == me.broker);
    let of_seeds = answers(me, seen).filter_map(|(_, answer)| answer.caller);
    let mut callers = callers.iter().copied().chain(of_seeds);
    // Seeds report their own cluster. One that called from a cluster earlier has since lost its
    // disk. One that is calling now may just have founded this cluster, which matters only to a
    // broker about to found another.
    let counts = |caller: &Stranger| !me.has_seed(caller.broker) || is_first && caller.is_calling;
    callers.find(counts).map(|caller| Obstacle::Called {
        by: caller.broker,
        cluster_id: caller.cluster_id,
    })
}

/// The seeds that answered.
fn answers<'a>(
    me: &'a Myself,
    seen: &'a BTreeMap<BrokerId, Seen>,
) -> impl Iterator<Item = (&'a Seed, &'a Answer)> {
    me.seeds
        .iter()
        .filter_map(|seed| match seen.get(&seed.broker)? {
            Seen::Answered(answer) => Some((seed, answer)),
            Seen::Unreachable { .. } => None,
        })
}

/// The seeds that have a cluster.
fn clusters<'a>(
    me: &'a Myself,
    seen: &'a BTreeMap<BrokerId, Seen>,
) -> impl Iterator<Item = (&'a Seed, Uuid)> {
    answers(me, seen).filter_map(|(seed, answer)| Some((seed, answer.cluster_id?)))
}

/// Inconsistencies that block both founding and joining until an operator resolves them.
fn contradictions(me: &Myself, seen: &BTreeMap<BrokerId, Seen>) -> Vec<Obstacle> {
    let mut found = Vec::new();
    let mut directories = BTreeMap::from([(me.incarnation_id, me.broker)]);
    let mut cluster = None;
    for (seed, answer) in answers(me, seen) {
        let seed = seed.clone();
        if answer.broker != seed.broker {
            let found_broker = answer.broker;
            found.push(Obstacle::OtherBroker {
                seed,
                found: found_broker,
            });
            continue;
        }
        if seed.broker == me.broker && answer.incarnation_id != me.incarnation_id {
            found.push(Obstacle::Impostor {
                seed,
                found: answer.incarnation_id,
            });
            continue;
        }
        let other = *directories
            .entry(answer.incarnation_id)
            .or_insert(seed.broker);
        if other != seed.broker {
            found.push(Obstacle::SameDirectory { seed, other });
            continue;
        }
        if let Some(cluster_id) = answer.cluster_id {
            let first = *cluster.get_or_insert(cluster_id);
            if first != cluster_id {
                found.push(Obstacle::TwoClusters {
                    seed,
                    found: cluster_id,
                    other: first,
                });
            }
        }
    }
    found
}

/// The obstacles to founding a cluster if no seed has one.
fn obstacles(me: &Myself, seen: &BTreeMap<BrokerId, Seen>) -> Vec<Obstacle> {
    let mut found = Vec::new();
    for seed in &me.seeds {
        let obstacle = match seen.get(&seed.broker) {
            None => Some(Obstacle::Unreachable {
                seed: seed.clone(),
                cause: "it was not asked yet".to_owned(),
            }),
            Some(Seen::Unreachable { cause }) => Some(Obstacle::Unreachable {
                seed: seed.clone(),
                cause: cause.clone(),
            }),
            Some(Seen::Answered(answer)) => obstacle_of(me, seed, answer),
        };
        found.extend(obstacle);
    }
    let Some(first) = me.seeds.first() else {
        return found;
    };
    if first.broker != me.broker {
        if me.has_begun {
            let first = first.broker;
            found.push(Obstacle::BegunWithOtherSeeds { first });
        }
        // The first seed reports the other obstacles too; repeating them helps readers of this
        // broker's log.
        found.push(if me.is_seed() {
            let first = first.clone();
            Obstacle::NotFirst { first }
        } else {
            Obstacle::NoCluster
        });
    }
    found
}

fn obstacle_of(me: &Myself, seed: &Seed, answer: &Answer) -> Option<Obstacle> {
    // A broker that comes later may be given some of the seeds only.
    if me.is_seed() && answer.seeds != me.seeds {
        return Some(Obstacle::OtherSeeds {
            seed: seed.clone(),
            found: answer.seeds.clone(),
        });
    }
    let may_hold = seed.broker == me.broker && me.has_begun;
    (!answer.is_empty && !may_hold).then(|| Obstacle::NotEmpty { seed: seed.clone() })
}

impl Myself {
    fn is_seed(&self) -> bool {
        self.has_seed(self.broker)
    }

    fn has_seed(&self, broker: BrokerId) -> bool {
        self.seeds.iter().any(|seed| seed.broker == broker)
    }
}

#[cfg(test)]
mod tests;
