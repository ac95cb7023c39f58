//! Whether the seeds of a starting broker mix a cluster with its copies, as pure logic.

use highwater_cluster::peer::Address;
use highwater_proto::BrokerId;
use uuid::Uuid;

/// The broker that starts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Myself {
    pub(super) cluster_id: Uuid,
    /// Its last start that its log of the controller has.
    pub(super) last_start: u64,
    /// Whether `fork` was run on its data directory, and no start has completed since.
    pub(super) is_forking: bool,
}

/// Who answers for another broker that the controller's log names.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    pub(super) broker: BrokerId,
    /// Whether `cluster.seeds` has another address for it than the log.
    pub(super) is_seed_elsewhere: bool,
    pub(super) at_seed: Option<Process>,
    pub(super) at_recorded: Option<Process>,
}

/// A process with that broker's data directory, or with a copy of it.
#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) address: Address,
    pub(super) run_id: u64,
    /// `None` early in its start.
    pub(super) cluster_id: Option<Uuid>,
    /// The last start of the asking data directory that it knows of.
    pub(super) known_start: u64,
}

/// What the operator has to correct.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Mistake {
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

/// Judges a fork, or a broker that is not where it last ran, before it calls anybody.
pub(super) fn before_start(me: &Myself, others: &[Sighting]) -> Option<Mistake> {
    if me.is_forking {
        let mut unmoved = others.iter().filter(|other| !other.is_seed_elsewhere);
        return unmoved.find_map(|other| me.parted_from(other));
    }
    // A broker that only moved has a current directory, and no seed of it runs twice.
    let running: Vec<_> = others
        .iter()
        .filter_map(|other| Some((other, other.at_recorded.as_ref()?)))
        .filter(|(_, process)| process.cluster_id == Some(me.cluster_id))
        .collect();
    let is_seed_of_cluster = |other: &Sighting| match (&other.at_seed, &other.at_recorded) {
        (Some(seed), Some(recorded)) => seed.run_id == recorded.run_id,
        _ => false,
    };
    if running.iter().any(|(other, _)| is_seed_of_cluster(other)) {
        return None;
    }
    let mut running = running.into_iter();
    let (other, process) = running.find(|(other, process)| {
        let is_outdated = process.known_start > me.last_start;
        other.is_seed_elsewhere && (is_outdated || other.at_seed.is_some())
    })?;
    Some(Mistake::OriginalRuns {
        broker: other.broker,
        address: process.address.clone(),
    })
}

/// Judges a broker that finds no controller.
pub(super) fn while_waiting(me: &Myself, others: &[Sighting]) -> Option<Mistake> {
    let mut seeds = others.iter().filter_map(|other| other.at_seed.as_ref());
    if seeds.any(|seed| seed.cluster_id == Some(me.cluster_id)) {
        return None;
    }
    let mut parted = others
        .iter()
        .filter_map(|other| Some((other, me.parted_from(other)?)));
    // One broker that left at its usual address says nothing of those that are down.
    let is_majority = 2 * parted.clone().count() > others.len() + 1;
    let found = parted.find(|(other, _)| is_majority || other.is_seed_elsewhere && !me.is_forking);
    found.map(|(_, mistake)| mistake)
}

impl Myself {
    /// The mistake, if this seed has a data directory of this cluster and another cluster id.
    fn parted_from(&self, other: &Sighting) -> Option<Mistake> {
        let seed = other.at_seed.as_ref()?;
        let cluster_id = seed.cluster_id.filter(|id| *id != self.cluster_id)?;
        let (broker, address) = (other.broker, seed.address.clone());
        Some(if self.is_forking {
            Mistake::SeedNotForked {
                broker,
                address,
                cluster_id: self.cluster_id,
            }
        } else {
            Mistake::NotForked {
                broker,
                address,
                cluster_id,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Option<Uuid> = Some(Uuid::from_u128(1));
    const OTHER: Option<Uuid> = Some(Uuid::from_u128(2));
    const ME: Myself = Myself {
        cluster_id: Uuid::from_u128(1),
        last_start: 4,
        is_forking: false,
    };
    const FORK: Myself = Myself {
        is_forking: true,
        ..ME
    };

    fn process(run_id: u64, cluster_id: Option<Uuid>, known_start: u64) -> Option<Process> {
        let host = "somewhere".to_owned();
        Some(Process {
            address: Address { host, port: 1 },
            run_id,
            cluster_id,
            known_start,
        })
    }

    fn moved(at_seed: Option<Process>, at_recorded: Option<Process>) -> Sighting {
        Sighting {
            broker: BrokerId(2),
            is_seed_elsewhere: true,
            at_seed,
            at_recorded,
        }
    }

    fn unmoved(process: Option<Process>) -> Sighting {
        Sighting {
            is_seed_elsewhere: false,
            ..moved(process.clone(), process)
        }
    }

    #[test]
    fn a_broker_may_move_alone_first_or_with_all_others() {
        let running = || process(7, OWN, 4);
        for other in [
            unmoved(running()),
            moved(None, running()),
            moved(running(), running()),
            moved(running(), None),
            moved(None, None),
        ] {
            assert_eq!(before_start(&ME, &[other.clone(), other]), None);
        }
    }

    #[test]
    fn an_old_copy_is_rebuilt_only_if_its_seeds_name_the_running_cluster() {
        let running = || process(7, OWN, 5);
        assert_eq!(before_start(&ME, &[unmoved(running())]), None);
        let by_another_name = [moved(running(), running()), moved(None, running())];
        assert_eq!(before_start(&ME, &by_another_name), None);
        let found = before_start(&ME, &[moved(None, running())]);
        assert!(matches!(found, Some(Mistake::OriginalRuns { .. })));
    }

    #[test]
    fn a_current_copy_is_known_by_a_seed_that_runs_twice() {
        for cluster_id in [None, OWN, OTHER] {
            let twice = moved(process(8, cluster_id, 4), process(7, OWN, 4));
            let found = before_start(&ME, &[twice]);
            assert!(matches!(found, Some(Mistake::OriginalRuns { .. })));
        }
    }

    #[test]
    fn a_fork_does_not_start_with_the_seeds_of_its_original() {
        let found = before_start(&FORK, &[unmoved(process(7, OTHER, 4))]);
        assert!(matches!(found, Some(Mistake::SeedNotForked { .. })));
        assert_eq!(before_start(&FORK, &[unmoved(process(7, OWN, 4))]), None);
    }

    #[test]
    fn the_copy_that_was_left_out_is_the_one_that_ends() {
        let parted = || process(7, OTHER, 4);
        let one = [moved(parted(), None), moved(None, None)];
        let both = [unmoved(parted()), unmoved(parted())];
        for others in [&one, &both] {
            let found = while_waiting(&ME, others);
            assert!(matches!(found, Some(Mistake::NotForked { .. })));
        }
        assert_eq!(while_waiting(&FORK, &one), None);
        let found = while_waiting(&FORK, &both);
        assert!(matches!(found, Some(Mistake::SeedNotForked { .. })));
    }

    #[test]
    fn a_broker_waits_while_its_cluster_can_come_back() {
        let parted = || process(7, OTHER, 4);
        let one_left = [unmoved(parted()), unmoved(None)];
        assert_eq!(while_waiting(&ME, &one_left), None);
        let one_stays = [moved(parted(), None), moved(process(8, OWN, 4), None)];
        assert_eq!(while_waiting(&ME, &one_stays), None);
    }
}
